"""Ask whether the kernel can resolve a neighbor's MAC address."""

from __future__ import annotations

import contextlib

from pyroute2.netlink import NLM_F_CREATE, NLM_F_REPLACE
from pyroute2.netlink.rtnl import RTM_GETNEIGH, RTM_NEWNEIGH
from pyroute2.netlink.rtnl.ndmsg import (
    NTF_USE,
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
from vyos_agent.netlink.netlink_socket import NetlinkSocket, decoded, encode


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
        fields, attributes = {"family": FAMILIES[address.version], "ifindex": index}, [("NDA_DST", str(address))]
        try:
            with decoded(ndmsg(), netlink.get(encode(ndmsg(), RTM_GETNEIGH, 0, fields, attributes))) as entry:
                state = entry["state"]
        except FileNotFoundError:
            state = 0
        if in_doubt and state & NUD_REACHABLE:  # traffic still passes while the kernel probes
            netlink.change([encode(ndmsg(), RTM_NEWNEIGH, NLM_F_REPLACE, fields | {"state": NUD_PROBE}, attributes)])
        elif not state & (NUD_PERMANENT | NUD_NOARP):  # NTF_USE would make such an entry dynamic
            netlink.change([encode(ndmsg(), RTM_NEWNEIGH, NLM_F_CREATE, fields | {"flags": NTF_USE}, attributes)])
        return bool(state & (NUD_FAILED | NUD_INCOMPLETE))
