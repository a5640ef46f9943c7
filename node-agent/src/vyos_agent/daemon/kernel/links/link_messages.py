"""The rtnetlink messages about interfaces: queries and their replies, and requests that create, change or delete one.

Nothing is sent here. `rtnetlink.Kernel` sends the requests, or the guardian does if the daemon has died.
"""

from __future__ import annotations

import functools
import os
import socket
from collections.abc import Collection, Iterable, Mapping

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, nla, nlmsg, rtnl
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP, ifinfmsg

from vyos_agent.netlink.netlink_socket import CACHED_MAX, HEADER, attribute, encode, nested, request
from vyos_api.agent.node_config import NAME_BYTES

IPV4_SETTINGS = {
    "forwarding": 1,
    "rp_filter": 8,
    "arpfilter": 13,
    "arp_announce": 18,
    "arp_ignore": 19,
    "promote_secondaries": 20,
}
"""The settings of an interface that this daemon changes, and their numbers in linux/ip.h."""
DOWN_MAX = 8
"""The most macvlans that are set down instead of deleted. Setting one down takes 13 ms, and deleting 64 takes 60 ms."""
DELETION_GROUP = 0x76796F73
"""The link group ("vyos") in which macvlans are deleted together."""
ATTRIBUTES_AT: int = HEADER.size + ifinfmsg.get_size()
"""The position of the first attribute in a message."""
ATTRIBUTE_TYPES: Mapping[str, int] = {name: kind for kind, (name, *_) in enumerate(ifinfmsg.nla_map)}
"""The number of each IFLA_* attribute."""
_WITHOUT_STATISTICS = ("IFLA_EXT_MASK", 8)
"""RTEXT_FILTER_SKIP_STATS in linux/rtnetlink.h."""
_IN6_ADDR_GEN_MODE_NONE = 1
_IFLA_INFO_KIND = 1
_IFLA_INFO_SLAVE_KIND = 4
STABLE_PARTS: Mapping[int, Collection[int]] = {
    ATTRIBUTE_TYPES["IFLA_LINKINFO"]: (_IFLA_INFO_KIND, _IFLA_INFO_SLAVE_KIND),
    ATTRIBUTE_TYPES["IFLA_AF_SPEC"]: (socket.AF_INET,),
}
"""The drivers' names and the IPv4 settings. The other parts of these attributes have timers and counters."""


class _Ipv4Change(nlmsg):  # type: ignore[misc]  # pyroute2 has no types
    """A request that sets IPV4_SETTINGS. Each is an attribute here, but `ifinfmsg` knows only the array of a reply."""

    fields = ifinfmsg.fields
    nla_map = ((ATTRIBUTE_TYPES["IFLA_AF_SPEC"], "IFLA_AF_SPEC", "Families"),)

    class Families(nla):  # type: ignore[misc]
        nla_map = ((socket.AF_INET, "AF_INET", "Ipv4"),)

        class Ipv4(nla):  # type: ignore[misc]
            nla_map = ((1, "IFLA_INET_CONF", "Settings"),)

            class Settings(nla):  # type: ignore[misc]
                nla_map = tuple((kind, name, "uint32") for name, kind in IPV4_SETTINGS.items())


@functools.lru_cache(CACHED_MAX)  # a takeover reads the interface of each LAN
def query(name: str | int) -> bytes:
    """Encode the query for the interface with this name, alternative name or index."""
    if isinstance(name, int):
        return encode(ifinfmsg(), rtnl.RTM_GETLINK, 0, {"index": name}, [_WITHOUT_STATISTICS])
    encoded = os.fsencode(name)  # a name need not be UTF-8
    kind = "IFLA_IFNAME" if len(encoded) <= NAME_BYTES else "IFLA_ALT_IFNAME"
    return encode(ifinfmsg(), rtnl.RTM_GETLINK, 0, {}, [_WITHOUT_STATISTICS, (kind, encoded)])


def macvlans_query() -> bytes:
    """Encode the query for all macvlans."""
    driver = _nest(IFLA_INFO_KIND="macvlan")
    return encode(ifinfmsg(), rtnl.RTM_GETLINK, NLM_F_DUMP, {}, [_WITHOUT_STATISTICS, ("IFLA_LINKINFO", driver)])


def ports_query(index: int) -> bytes:
    """Encode the query for the ports of a bridge or a bond."""
    return encode(ifinfmsg(), rtnl.RTM_GETLINK, NLM_F_DUMP, {}, [("IFLA_MASTER", index)])


def reduced(reply: bytes, names: Iterable[str], parts: Mapping[int, Collection[int]] | None = None) -> bytes:
    """Return a reply with only the named attributes. `parts` limits what is nested in some of them, by type.

    An interface has about 40 attributes, and pyroute2 would create an object for each, even if nobody reads it.
    """
    wanted = {ATTRIBUTE_TYPES[name] for name in names}
    values = {kind: value for kind, value in nested(reply, ATTRIBUTES_AT) if kind in wanted}
    for kind, kept in (parts or {}).items():
        if kind in values:
            values[kind] = b"".join(attribute(part, value) for part, value in nested(values[kind]) if part in kept)
    fields = reply[HEADER.size : ATTRIBUTES_AT]
    attributes = b"".join(attribute(kind, value) for kind, value in values.items())
    return request(rtnl.RTM_NEWLINK, 0, fields + attributes)


def macvlan_creation(name: str, mac: str, *, parent: int, group: int, vrf: int | None) -> bytes:
    """Encode the request that creates a macvlan in a link group. `parent` and `vrf` are interface indexes."""
    # Private mode would hide the frames of a second owner from the parent interface.
    driver = _nest(IFLA_INFO_KIND="macvlan", IFLA_INFO_DATA=_nest(IFLA_MACVLAN_MODE="bridge"))
    attributes = [
        ("IFLA_IFNAME", name),
        ("IFLA_LINK", parent),
        ("IFLA_ADDRESS", mac),
        ("IFLA_GROUP", group),
        ("IFLA_MASTER", vrf),
        ("IFLA_LINKINFO", driver),
    ]
    return encode(ifinfmsg(), rtnl.RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, {}, attributes)


def change(index: int, attributes: Mapping[str, object]) -> bytes:
    """Encode the request that sets attributes of an interface. If `index` is 0, IFLA_IFNAME selects the interface."""
    return encode(ifinfmsg(), rtnl.RTM_SETLINK, 0, {"index": index}, list(attributes.items()))


def ipv4_change(index: int, values: Mapping[str, int]) -> bytes:
    """Encode the request that changes IPV4_SETTINGS of an interface. A container's /proc/sys is read-only."""
    families = _nest(AF_INET=_nest(IFLA_INET_CONF=_nest(**values)))
    return encode(_Ipv4Change(), rtnl.RTM_SETLINK, 0, {"index": index}, [("IFLA_AF_SPEC", families)])


def no_link_local(index: int) -> bytes:
    """Encode the request that stops the kernel from giving an interface a link-local address (addrgenmode none)."""
    families = _nest(AF_INET6=_nest(IFLA_INET6_ADDR_GEN_MODE=_IN6_ADDR_GEN_MODE_NONE))
    return change(index, {"IFLA_AF_SPEC": families})


def up_or_down(index: int, *, up: bool) -> bytes:
    """Encode the request that sets an interface up or down."""
    return encode(ifinfmsg(), rtnl.RTM_SETLINK, 0, {"index": index, "flags": IFF_UP if up else 0, "change": IFF_UP})


def deletion_joining(index: int) -> bytes:
    """Encode the request that puts an interface into DELETION_GROUP."""
    return change(index, {"IFLA_GROUP": DELETION_GROUP})


def deletion(joinings: Iterable[bytes]) -> tuple[bytes, ...]:
    """Return the requests that delete interfaces together, given the `deletion_joining` of each."""
    return (*joinings, encode(ifinfmsg(), rtnl.RTM_DELLINK, 0, {}, [("IFLA_GROUP", DELETION_GROUP)]))


def _nest(**attributes: object) -> dict[str, object]:
    """Return the value of an attribute that contains other attributes, in pyroute2's notation."""
    return {"attrs": list(attributes.items())}
