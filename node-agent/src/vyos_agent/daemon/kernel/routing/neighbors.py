"""Read the kernel's neighbor table, and ask whether the kernel can resolve a neighbor's MAC address."""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Iterable
from typing import NamedTuple

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_REPLACE
from pyroute2.netlink.rtnl import RTM_GETNEIGH, RTM_NEWNEIGH
from pyroute2.netlink.rtnl.ndmsg import (
    NTF_USE,
    NUD_DELAY,
    NUD_FAILED,
    NUD_INCOMPLETE,
    NUD_NOARP,
    NUD_PERMANENT,
    NUD_PROBE,
    NUD_REACHABLE,
    ndmsg,
)

from vyos_agent.daemon.kernel.routing import routes
from vyos_agent.daemon.kernel.routing.object_kind import FAMILIES
from vyos_agent.daemon.kernel.rtnetlink import IpAddress
from vyos_agent.netlink.netlink_socket import NetlinkSocket, decoded, encode, nested

_STATE = struct.Struct("=24xH2x")
"""The state in struct ndmsg, after the 16 bytes of the header. pyroute2 would need 0.1 ms for each of thousands."""
_NDA_DST = 1
_NDA_LLADDR = 2


class Neighbor(NamedTuple):
    """A host on a LAN. Its addresses are packed, and `mac` is empty if it is not known."""

    address: bytes
    mac: bytes
    active: bool = False
    """Whether the kernel is sending to it."""


def on_interfaces(indexes: Iterable[int]) -> list[Neighbor]:
    """Return the unicast entries of these interfaces, in IPv4 and IPv6. Raises OSError."""
    entries = []
    with contextlib.closing(NetlinkSocket()) as netlink:
        for index in indexes:
            for reply in netlink.dump(encode(ndmsg(), RTM_GETNEIGH, NLM_F_DUMP, {}, [("NDA_IFINDEX", index)])):
                (state,) = _STATE.unpack_from(reply)
                attributes = dict(nested(reply, _STATE.size))
                if not state & NUD_NOARP:
                    active = bool(state & (NUD_REACHABLE | NUD_DELAY | NUD_PROBE))
                    entries.append(Neighbor(attributes[_NDA_DST], attributes.get(_NDA_LLADDR, b""), active))
    return entries


def is_unresolved(address: IpAddress, index: int | None, *, in_doubt: bool) -> bool:
    """Return whether the kernel's last attempt to resolve an address got no reply, and trigger another attempt.

    `index` is the interface; if it is None, the route to the address decides. With `in_doubt`, even a reachable entry
    is probed, which the kernel would trust for up to 45 s. Waits for the RTNL lock. Raises OSError.
    """
    with contextlib.closing(NetlinkSocket()) as netlink:
        if index is None and (route := routes.lookup(netlink, str(address))):
            index = route.link_index
        if index is None:
            return False

        fields = {"family": FAMILIES[address.version], "ifindex": index}
        attributes = [("NDA_DST", str(address))]
        state = _state(netlink, address, index)
        if in_doubt and state & NUD_REACHABLE:  # traffic still passes while the kernel probes
            netlink.change([encode(ndmsg(), RTM_NEWNEIGH, NLM_F_REPLACE, fields | {"state": NUD_PROBE}, attributes)])
        elif not state & (NUD_PERMANENT | NUD_NOARP):  # NTF_USE would make such an entry dynamic
            netlink.change([encode(ndmsg(), RTM_NEWNEIGH, NLM_F_CREATE, fields | {"flags": NTF_USE}, attributes)])
        return bool(state & (NUD_FAILED | NUD_INCOMPLETE))


def is_static(address: IpAddress, index: int) -> bool:
    """Return whether the kernel reaches a neighbor without ARP or neighbor discovery. Raises OSError."""
    with contextlib.closing(NetlinkSocket()) as netlink:
        return bool(_state(netlink, address, index) & (NUD_PERMANENT | NUD_NOARP))


def _state(netlink: NetlinkSocket, address: IpAddress, index: int) -> int:
    fields = {"family": FAMILIES[address.version], "ifindex": index}
    request = encode(ndmsg(), RTM_GETNEIGH, 0, fields, [("NDA_DST", str(address))])
    try:
        with decoded(ndmsg(), netlink.get(request)) as entry:
            return int(entry["state"])
    except FileNotFoundError:
        return 0
