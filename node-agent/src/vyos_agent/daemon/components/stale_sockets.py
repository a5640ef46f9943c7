"""Close the connections of NFS and similar clients on a shared address once another member serves it.

The new owner resets the clients, but the sockets here stay established. An NFS client reconnects from the same port.
If the group then returns, its segments meet the old socket with other sequence numbers, and it hangs for minutes.

All other sockets stay open, because an idle connection goes on if this member adds the address again. For the same
reason, nothing is closed while no other owner is heard.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
from collections.abc import Awaitable, Callable, Collection

from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.kernel.rtnetlink import IpAddress
from vyos_agent.daemon.process import background
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import OWNING

logger = logging.getLogger(__name__)

CloseSockets = Callable[[Collection[IpAddress]], Awaitable[int]]
"""See `tcp_sockets.close_stale`."""


class StaleSocketComponent(Component):
    """The stale sockets of one cluster, including those from before the daemon's start."""

    def __init__(self, member: LocalMember, close_sockets: CloseSockets) -> None:
        self._member = member
        self._close_sockets = close_sockets
        self._elsewhere: set[str] = set()
        """The IP addresses that a peer holds, and whose sockets are closed or being closed."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._has_warned = False

    def observe(self, notice: Notice) -> None:
        if notice is not Change.REPORT:
            return
        groups = self._member.node.report().groups
        held = {address.ip for group in groups for address in group.addresses}
        of_peers = {address.ip for group in groups if group.state not in OWNING for address in group.held_by_peer}
        if moved := of_peers - held - self._elsewhere:
            task = background.start("stale sockets", lambda: self._close(moved))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        self._elsewhere = of_peers - held

    async def close(self, *, keep: bool) -> None:
        for task in self._tasks:
            task.cancel()

    async def _close(self, ips: Collection[str]) -> None:
        log = ClusterLogger(logger, self._member.desired.config.cluster)
        try:
            if count := await self._close_sockets([ipaddress.ip_address(ip) for ip in ips]):
                log.info("closed %d TCP connections on moved addresses, whose clients may reuse their ports", count)
        except OSError as error:
            if not self._has_warned:
                self._has_warned = True
                log.warning("cannot close stale TCP connections, which needs CONFIG_INET_DIAG_DESTROY: %s", error)
