"""The interface that the modules `routes` and `rules` implement. `rtnetlink.KINDS` lists them."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterator
from typing import Any, Protocol

from vyos_agent.netlink.netlink_socket import NetlinkSocket

PROTOCOL = 118
"""The routing protocol of every route and rule that this daemon adds ('v'). linux/rtnetlink.h assigns it to no program,
so routing daemons take such routes for kernel routes, and can redistribute them."""
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}


class ObjectKind(Protocol):
    """The messages for one kind of `node_config.KernelObject`."""

    EVENT_GROUPS: int
    """The netlink groups that report a change of such an object."""
    IGNORED_EVENTS: tuple[tuple[tuple[int, int], ...], ...]
    """Socket filter conditions for the events that need no reaction."""

    def addition(self, obj: Any, index: int | None, *, replace: bool) -> bytes:
        """Encode the request that adds an object on the interface `index`. `replace` overwrites our old object."""

    def removal(self, obj: Any) -> bytes:
        """Encode the request that removes the object with this key, if it is ours. See `guardian.process.GONE`."""

    def listed(self, netlink: NetlinkSocket) -> Iterator[Any]:
        """Yield our objects in the kernel. They need only the fields that `removal` uses. Raises OSError."""

    def may_divert(self, obj: Any, ip: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
        """Return whether the object could change the path to another member, and must be rejected if it does."""


def network_text(family: int, address: str | None, prefix: int) -> str:
    """Format a network from a netlink message. The message has no address if the prefix length is 0."""
    return str(ipaddress.ip_network(f"{address or ('::' if family == socket.AF_INET6 else '0.0.0.0')}/{prefix}"))
