"""Recognize the copies of Service addresses that kube-proxy adds to every node in IPVS mode.

A shared address of a Service is among them. Such a copy does no harm as long as the node does not reply to ARP or NDP
requests for it. Linux replies to NDP only for addresses of the receiving interface. It does the same for ARP if
`arp_ignore` is set, which is what kube-proxy's setting `strictARP` does.
"""

from __future__ import annotations

import socket

INTERFACE = "kube-ipvs0"
"""kube-proxy's dummy interface. The name cannot be configured."""
_ARP_IGNORE = "/proc/sys/net/ipv4/conf/all/arp_ignore"
_STRICT = ("1", "2")
"""Values of `arp_ignore` that limit replies to the addresses of the receiving interface (ip-sysctl.rst)."""


def is_its_interface(index: int) -> bool:
    """Return whether an interface is kube-proxy's. The lookup does not wait for the RTNL lock."""
    try:
        return socket.if_indextoname(index) == INTERFACE
    except OSError:  # it has been removed
        return False


def has_harmless_copies(family: int, index: int) -> bool:
    """Return whether an interface's addresses of one family are copies for which this node does not reply on the LAN.

    This is a `skip` for `Kernel.addresses`. There is a copy for each Service, so maybe thousands. Raises OSError.
    """
    # Not by name: for a missing interface, the kernel would run modprobe, and all threads would wait for it.
    if not is_its_interface(index):
        return False
    with open(_ARP_IGNORE, encoding="ascii") as setting:
        strict = setting.read().strip() in _STRICT
    return strict or family == socket.AF_INET6
