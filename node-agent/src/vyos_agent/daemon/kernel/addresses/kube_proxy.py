"""Recognize the copies of Service addresses that kube-proxy adds to every node in IPVS mode.

A shared address of a Service is among them. Such a copy does no harm as long as the node does not reply to ARP or NDP
requests for it. Linux replies to NDP only for addresses of the receiving interface. It does the same for ARP if
`arp_ignore` is set, which is what kube-proxy's setting `strictARP` does.
"""

from __future__ import annotations

import socket

from vyos_agent.daemon.kernel.rtnetlink import KernelAddress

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


def without_harmless_copies(entries: list[KernelAddress]) -> list[KernelAddress]:
    """Return the addresses, except kube-proxy's copies for which this node does not reply on the LAN."""
    # Not by name: for a missing interface, the kernel would run modprobe, and all threads would wait for it.
    index = next(filter(is_its_interface, {entry.index for entry in entries}), None)
    if index is None:  # not in IPVS mode
        return entries
    try:
        with open(_ARP_IGNORE, encoding="ascii") as setting:
            strict = setting.read().strip() in _STRICT
    except OSError:
        return entries
    return [entry for entry in entries if entry.index != index or (entry.ip.version == 4 and not strict)]
