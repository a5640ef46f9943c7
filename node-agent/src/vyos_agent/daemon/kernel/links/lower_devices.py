"""Find the physical devices below an interface. Two VLANs on one cable are not two links."""

from __future__ import annotations

import contextlib

from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg

from vyos_agent.daemon.kernel.links import link_messages
from vyos_agent.netlink.netlink_socket import NetlinkSocket, decoded

_WITH_PARENT = ("vlan", "macvlan", "macvtap", "ipvlan", "macsec", "vxlan")
"""The link kinds that can have a parent. For a veth, for example, IFLA_LINK is the other end of the pair."""
_WITH_PORTS = ("bridge", "bond", "team")

Device = tuple[int | None, int]
"""The ID of a network namespace (None: this one), and the index of an interface in it."""


def lower_devices(index: int) -> set[Device]:
    """Return the lowest devices that an interface sends through, which may be the interface itself. Raises OSError."""
    with contextlib.closing(NetlinkSocket()) as netlink:
        return _below(netlink, netlink.get(link_messages.query(index)))


def _below(netlink: NetlinkSocket, reply: bytes) -> set[Device]:
    reduced = link_messages.reduced(reply, ("IFLA_LINKINFO", "IFLA_LINK", "IFLA_LINK_NETNSID"))
    with decoded(ifinfmsg(), reduced) as link:
        index = link["index"]
        kind = link.get_nested("IFLA_LINKINFO", "IFLA_INFO_KIND")
        parent_namespace = link.get_attr("IFLA_LINK_NETNSID")
        if kind == "vxlan":
            parent = link.get_nested("IFLA_LINKINFO", "IFLA_INFO_DATA", "IFLA_VXLAN_LINK")
        else:
            parent = link.get_attr("IFLA_LINK")

    if kind in _WITH_PARENT and parent:
        if parent_namespace is not None:
            return {(parent_namespace, parent)}
        return _below(netlink, netlink.get(link_messages.query(parent)))
    if kind in _WITH_PORTS:
        ports = netlink.dump(link_messages.ports_query(index))
        return {device for port in ports for device in _below(netlink, port)}
    return {(None, index)}
