"""Read whether IPv6 is disabled on an interface."""

from __future__ import annotations

NEW_INTERFACES = "default"
"""The name under which the kernel has the settings for interfaces that are created later."""


def is_ipv6_disabled(interface: str) -> bool:
    """Return whether an interface rejects IPv6 addresses and drops IPv6 packets. `interface` is its primary name.

    The sysctl is missing if the kernel has no IPv6, or if the interface's MTU is too small for it.
    """
    try:  # reading takes no lock in the kernel
        with open(f"/proc/sys/net/ipv6/conf/{interface}/disable_ipv6", "rb", buffering=0) as setting:
            return setting.read(2) != b"0\n"
    except OSError:
        return True
