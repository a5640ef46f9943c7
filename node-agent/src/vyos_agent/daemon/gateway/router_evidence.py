"""Decide whether a rule for source NAT shows that this node routes the clients of a shared address.

Servers have such rules, too: for Docker, libvirt, Kubernetes or a VPN. If the shared address is 192.168.0.1/24 on eth0,
and eth1 has the default route:

    oifname "eth1" masquerade                       yes: it names the uplink
    ip saddr 192.168.0.0/24 masquerade              yes: it names the LAN
    ip saddr 192.168.0.0/16 masquerade              no: that may be a network of pods, or of a VPN
    ip saddr 10.8.0.0/24 oifname "eth1" masquerade  no: those are other clients
    oifname "eth*" masquerade                       no: it names neither the uplink alone nor any clients

firewalld 2 reaches a zone's statement once for each incoming interface, so its rules name the LAN's port. They count
even if both cards are in one zone, as on some servers: a needless move has no gap, but a missed one is an outage.
"""

from __future__ import annotations

import functools
import ipaddress

from vyos_agent.daemon.kernel.nftables.source_nat import NatSource, is_named
from vyos_api.agent.node_config import Address

USUAL_PREFIX = {4: 24, 6: 64}
"""The size of a usual LAN, by IP version. A shared address that is a /32 does not show the size of its LAN."""


def shows_router(source: NatSource, address: Address) -> bool:
    """Whether source NAT for these packets on the uplink is meant for the clients of a shared address."""
    lan_port = address.interface or ""
    if not is_named(lan_port, source.interface or "*"):
        return False
    if source.outgoing is None:
        return _is_lan(source, address)
    names_clients = source.network.prefixlen > 0 or source.interface is not None
    if not names_clients and any(is_named(lan_port, name) for name in source.outgoing):
        return False  # for example, both cards of a server are in one zone of firewalld 1 that masquerades
    return source.network.overlaps(_subnet(address.ip, address.prefix))


def _is_lan(source: NatSource, address: Address) -> bool:
    """Whether the sources are the shared address and other hosts, and no wider than its subnet or a usual LAN."""
    network = source.network
    widest = min(address.prefix, USUAL_PREFIX[address.version])
    return widest <= network.prefixlen < network.max_prefixlen and ipaddress.ip_address(address.ip) in network


@functools.lru_cache(maxsize=1)  # one address is compared with all sources in a row
def _subnet(ip: str, prefix: int) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    return ipaddress.ip_network((ip, prefix), strict=False)
