"""Send and receive frames: by multicast or unicast on each interface, and to the node addresses if configured.

Missing interfaces are joined when they appear, and sockets that cannot be opened are retried. This module does not
interpret the frames.

A cluster has one `Heartbeats`, and further ones while its endpoints change (`StagedHeartbeats`). When frames arrive,
`wake` makes the cluster take a turn, in which it calls `drain`. Opening and closing a multicast socket waits for the
kernel's RTNL lock, so `Links` does that in its thread.
"""

from __future__ import annotations

import asyncio
import errno
import functools
import logging
import select
from collections.abc import Callable, Mapping

from vyos_agent.core.events import Datagram
from vyos_agent.core.model import UNICAST, LinkName
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process.readers import BatchingReader
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_agent.daemon.transport.memberships import Membership, Memberships
from vyos_agent.daemon.transport.multicast import Multicast, OpenSocket, open_socket
from vyos_agent.daemon.transport.sources import Sources
from vyos_agent.daemon.transport.unicast import Unicast
from vyos_agent.guardian.plan import PreparedDatagram
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

RETRY_S = 1.0
"""Delay before a failed socket is opened again."""
LATE_MS = 50
"""How late a frame may be before it counts as missing."""


class Heartbeats:
    """The sockets of one endpoint. Call `apply` when the configuration changes, and `listen` to receive frames."""

    def __init__(
        self,
        desired: DesiredCluster,
        endpoints: Endpoints,
        links: Links,
        addresses: NodeAddresses,
        hub: Unicast,
        memberships: Memberships,
        wake: Callable[[], None],
        open_socket: OpenSocket = open_socket,
        poll: Callable[[], select.poll] = select.poll,
    ) -> None:
        self._desired = desired
        self.endpoints = endpoints
        self._links = links
        self._addresses = addresses
        self._sources = Sources()
        self._memberships = memberships
        self._heard_ms: dict[LinkName, int] = {}
        """When each interface's multicast socket last received a frame, or was first read."""
        self._wake = wake
        self._open_socket = open_socket
        self._multicast = Multicast(endpoints, poll)
        self._unicast = hub.open(desired.core.cluster_id, desired.config.cluster, self._frames_came)
        self.unicast_accepted = True
        """Whether the kernel accepted the latest unicast frame for at least one member."""
        self._listening = False
        self._readers: dict[str, BatchingReader] = {}
        self._opening = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._retry: asyncio.TimerHandle | None = None
        self._unopened: dict[str, str] = {}
        """The error for each interface whose multicast socket could not be opened."""
        self._loop = asyncio.get_running_loop()

    # -- lifecycle

    async def apply(self, desired: DesiredCluster, endpoints: Endpoints) -> None:
        """Open the sockets of these endpoints. Sockets that are no longer needed remain open until `settle`."""
        self._desired = desired
        self.endpoints = endpoints
        await self._open_sockets()
        self._unicast.configure(endpoints.port, endpoints.targets(desired.core.me))
        self._choose_sources()

    def settle(self) -> None:
        """Close the sockets that are no longer needed, once the core uses the new ones."""
        for name in set(self._multicast.interfaces) - set(self.endpoints.multicast_interfaces):
            self._drop(name)

    def listen(self) -> None:
        """Call `wake` whenever frames arrive."""
        self._listening = True
        for name in self._multicast.interfaces:
            self._listen(name)
        for name in self.endpoints.interfaces:  # an interface may have been replaced in the meantime
            self.link_changed(name, self._links.get(name))

    async def close(self) -> None:
        """Wait for the tasks that may still open a socket, and then close every socket."""
        self._listening = False
        while self._tasks:  # a retry may start another task in the meantime
            await asyncio.gather(*self._tasks)
        self._cancel_retry()
        log = ClusterLogger(logger, self._desired.config.cluster)
        for name in sorted(self._unopened.keys() | self._multicast.failing.keys()):
            log.info("%s: the failing heartbeats to %s are no longer sent", name, self.endpoints.group)
        for name in self._multicast.interfaces:
            self._drop(name)
        self._unicast.close()

    # -- frames

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        """Return the frames that have arrived, oldest first."""
        multicast = self._multicast.drain(at_ms)
        for frame in multicast:
            self._heard_ms[frame.interface] = at_ms
        self._report_if_silent(at_ms)
        unicast = self._unicast.drain(at_ms)
        return tuple(sorted(multicast + unicast, key=lambda frame: frame.at_ms)) if unicast else multicast

    def send(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> bool:
        """Send a frame. Returns whether at least one interface or member address accepted all its parts."""
        targets = self._unicast.targets
        sent = self._multicast.send({link: parts for link, parts in datagrams.items() if link not in targets})
        accepted = {link: self._unicast.send(link, datagrams[link]) for link in targets if link in datagrams}
        self.unicast_accepted = accepted.get(UNICAST, self.unicast_accepted)
        return sent or any(accepted.values())

    def prepared(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> list[PreparedDatagram]:
        """Return the datagrams with which the guardian can send this frame."""
        return [*self._multicast.prepared(datagrams), *self._unicast.prepared(datagrams)]

    @property
    def only_multicast_accepted(self) -> bool:
        """Whether all links are multicast sockets that accepted the latest frame."""
        return not (self._unicast.targets or self._unopened or self._multicast.failing)

    def send_error(self, interface: str) -> str | None:
        """Return why frames cannot be sent on an interface, or None if no error is known."""
        return (
            self._unopened.get(interface)
            or self._multicast.send_error(interface)
            or self._unicast.send_error(interface)
        )

    def source_for(self, interface: str | None, address: str) -> str | None:
        """Return the source address of frames to a member's `address`. `interface` is None for the unicast link."""
        if interface is None:
            return self._sources.for_member(address)
        if interface in self.endpoints.addresses:
            return self.unicast_address(interface)
        link = self._links.get(interface)
        return None if link is None else self._sources.for_group(self.endpoints.group, link.index)

    def unicast_address(self, interface: str) -> str | None:
        """Return this node's configured address on an interface that carries frames by unicast, if it has one."""
        return self.endpoints.addresses[interface].get(self._desired.core.me)

    @property
    def unicast_heard_ms(self) -> int | None:
        """When the latest unicast frame was received."""
        return self._unicast.heard_ms

    @property
    def errors(self) -> dict[str, Mapping[str, int]]:
        """The number of send errors, by transport and errno name."""
        return {"multicast": self._multicast.errors, "unicast": self._unicast.errors}

    # -- sockets

    def link_changed(self, name: str, link: Link | None) -> None:
        """Handle an interface that appeared, disappeared or was replaced."""
        if name in self.endpoints.addresses:
            self._choose_sources()
        elif name in self.endpoints.interfaces and not self._has_right_socket(name, link):
            self._open_later()

    def _has_right_socket(self, name: str, link: Link | None) -> bool:
        """Return whether the multicast socket is bound to the present interface, or both are missing."""
        index = link.index if link else None
        return self._multicast.index(name) == index

    def addresses_changed(self) -> None:
        """Handle a change of the node's own addresses."""
        self._choose_sources()

    def _choose_sources(self) -> None:
        core = self._desired.core
        multicast = self._multicast
        self._sources.update(
            self._addresses.entries,
            indexes={link.index for name in self.endpoints.interfaces if (link := self._links.get(name))},
            shared={address.ip for group in core.groups for address in group.addresses},
            named=self.endpoints.nodes.get(core.me, ()),
        )
        multicast.address(self._sources.for_group, self.endpoints.ttl)
        self._unicast.address(self._unicast_source)

    def _unicast_source(self, name: LinkName, address: str) -> tuple[str, int] | None:
        """Return the source address for a member's address on a link, and the index of the link's interface."""
        if not isinstance(name, str):  # the unicast link, on which the kernel's routes select the interface
            source = self.source_for(None, address)
            return (source, 0) if source else None
        link = self._links.get(name)
        source = self.source_for(name, address)
        return (source, link.index) if link and source else None

    def _report_if_silent(self, at_ms: int) -> None:
        """Send membership reports on the interfaces where two frames in a row are missing."""
        timeout_ms = 2 * self._desired.core.keepalive_ms + LATE_MS
        for name, (index, sock) in self._multicast.attached.items():
            if at_ms >= self._heard_ms.setdefault(name, at_ms) + timeout_ms:
                self._memberships.start_reports(sock, Membership(self._multicast.endpoints.group, index))
            else:
                self._memberships.stop_reports(sock)

    def _frames_came(self) -> None:
        if self._listening:
            self._wake()

    def _listen(self, interface: str) -> None:
        if interface not in self._readers:
            self._readers[interface] = BatchingReader(self._multicast.fileno(interface), self._read)

    def _read(self) -> bool:
        self._wake()
        return self._multicast.has_backlog

    def _drop(self, interface: str) -> None:
        if interface in self._readers:
            self._readers.pop(interface).close()
        sock = self._multicast.detach(interface)
        self._heard_ms.pop(interface, None)
        if sock is not None:
            self._memberships.stop_reports(sock)
            self._links.soon(sock.close)

    def _cancel_retry(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None

    def _open_later(self) -> None:
        self._cancel_retry()
        task = self._loop.create_task(self._open_sockets(), name=f"sockets of {self._desired.config.cluster}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _open_sockets(self) -> None:
        """Open a socket on each heartbeat interface that exists, and replace those of replaced interfaces."""
        async with self._opening:
            self._unopened = {name: text for name, text in self._unopened.items() if self._links.get(name) is not None}
            for name in self.endpoints.multicast_interfaces:
                link = self._links.get(name)
                if self._has_right_socket(name, link):
                    continue
                self._drop(name)
                if link is not None:
                    await self._open(name, link)
            if self._unopened and self._retry is None:
                self._retry = self._loop.call_later(RETRY_S, self._open_later)

    async def _open(self, name: str, link: Link) -> None:
        endpoints = self._multicast.endpoints
        opening = functools.partial(self._open_socket, endpoints, self._desired.core.cluster_id, link.index)
        try:
            sock = await self._links.run(opening)
        except OSError as error:
            self._cannot_open(name, error)
            return
        self._unopened.pop(name, None)
        self._multicast.attach(name, link.index, sock)
        self._choose_sources()
        if self._listening:
            self._listen(name)
        cluster = self._desired.config.cluster
        ClusterLogger(logger, cluster).info("heartbeats on %s (%s port %d)", name, endpoints.group, endpoints.port)

    def _cannot_open(self, name: str, error: OSError) -> None:
        text = error.strerror or str(error)
        if error.errno == errno.EACCES:
            text += f" (a port below 1024, such as {self.endpoints.port}, needs NET_BIND_SERVICE)"
        if self._unopened.get(name) != text:
            self._unopened[name] = text
            log = ClusterLogger(logger, self._desired.config.cluster)
            log.warning("no heartbeats on %s: %s; trying again", name, text)
