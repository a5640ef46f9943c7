"""Read whether the kernel forwards the packets that arrive on an interface. Reading takes no lock in the kernel."""

from __future__ import annotations

import contextlib


def forwards(version: int, interface: str) -> bool:
    """Return whether the sysctls let an interface forward an IP version. Raises OSError if it does not exist.

    IPv4 has a switch for each interface. IPv6 has a global one, and since Linux 6.17, an exception for each interface.
    """
    if version == 4:
        return _is_set(f"ipv4/conf/{interface}/forwarding")
    with contextlib.suppress(FileNotFoundError):
        if _is_set(f"ipv6/conf/{interface}/force_forwarding"):
            return True
    return _is_set("ipv6/conf/all/forwarding")


def _is_set(name: str) -> bool:
    with open(f"/proc/sys/net/{name}", "rb", buffering=0) as setting:
        return setting.read(2) != b"0\n"
