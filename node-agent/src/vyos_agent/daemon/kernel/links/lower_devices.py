"""Find the physical devices below an interface. Two VLANs on one cable are not two links."""

from __future__ import annotations

import contextlib

from pyroute2.netlink import NLM_F_DUMP
from pyroute2.netlink.rtnl import RTM_GETLINK

from vyos_agent.daemon.kernel.links.link_requests import IFINFOMSG, INFO_DATA, INFO_KIND, LinkAttribute
from vyos_agent.netlink.netlink_socket import HEADER, NetlinkSocket, nested, number, request

_WITH_PARENT = ("vlan", "macvlan", "macvtap", "ipvlan", "macsec", "vxlan")
"""The link kinds that can have a parent. For a veth, for example, IFLA_LINK is the other end of the pair."""
_WITH_PORTS = ("bridge", "bond", "team")
_VXLAN_LINK = 3
"""IFLA_VXLAN_LINK in linux/if_link.h."""

Device = tuple[int | None, int]
"""The ID of a network namespace (None: this one), and the index of an interface in it."""


def lower_devices(index: int) -> set[Device]:
    """Return the lowest devices that an interface sends through, which may be the interface itself. Raises OSError."""
    with contextlib.closing(NetlinkSocket()) as netlink:
        return _below(netlink, netlink.get(_request(index)))


def _request(index: int) -> bytes:
    return request(RTM_GETLINK, 0, IFINFOMSG.pack(0, index, 0, 0), {})


def _below(netlink: NetlinkSocket, reply: bytes) -> set[Device]:
    _, index, _, _ = IFINFOMSG.unpack_from(reply, HEADER.size)
    attributes = dict(nested(reply, HEADER.size + IFINFOMSG.size))
    driver = dict(nested(attributes.get(LinkAttribute.LINK_INFO, b"")))
    kind = driver.get(INFO_KIND, b"").rstrip(b"\0").decode()
    parent = number(attributes.get(LinkAttribute.LINK))
    if kind == "vxlan":
        parent = number(dict(nested(driver[INFO_DATA])).get(_VXLAN_LINK))
    if kind in _WITH_PARENT and parent:
        if LinkAttribute.LINK_NAMESPACE in attributes:
            return {(number(attributes[LinkAttribute.LINK_NAMESPACE]), parent)}
        return _below(netlink, netlink.get(_request(parent)))
    if kind in _WITH_PORTS:
        ports = netlink.dump(request(RTM_GETLINK, NLM_F_DUMP, bytes(IFINFOMSG.size), {LinkAttribute.MASTER: index}))
        return {device for port in ports for device in _below(netlink, port)}
    return {(None, index)}
