"""Send frames directly to the members' addresses, for networks that drop multicast.

All clusters of the daemon share one socket per IP version and port, because the kernel delivers a unicast datagram to
one socket only. A kernel filter accepts only frames of these clusters, which are then sorted into one limited queue per
cluster.

`Unicast`, the *hub*, has those sockets. Each cluster gets a `UnicastPort` from it, with its targets and its queue.
"""

from __future__ import annotations

import asyncio
import collections
import errno
import ipaddress
import logging
import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.core.model import UNICAST, LinkName
from vyos_agent.daemon.process import clock
from vyos_agent.daemon.transport import datagrams
from vyos_agent.guardian.plan import Ancillary, PreparedDatagram
from vyos_agent.netlink import socket_buffers, socket_filter
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

QUEUE_MAX = datagrams.FRAMES_MAX
RETRY_S = 1.0

SocketKey = tuple[int, int]
"""IP version and port."""


class UnicastPort:
    """Sends and receives the unicast frames of one cluster."""

    def __init__(self, hub: Unicast, cluster_id: bytes, name: str, wake: Callable[[], None]) -> None:
        self.cluster_id = cluster_id
        self.name = name
        self.wake = wake
        self.queue: collections.deque[Datagram] = collections.deque()
        self.port = 0
        self.targets: Mapping[LinkName, tuple[str, ...]] = {}
        """The other members' addresses on each link."""
        self._links: dict[str, LinkName] = {}
        """The link of each of those addresses."""
        self.heard_ms: int | None = None
        """When the latest unicast frame was received."""
        self.errors: collections.Counter[str] = collections.Counter()
        """The number of send errors, by errno name."""
        self._ancillary: dict[str, Ancillary] = {}
        """The source address and the interface for each target that has them."""
        self._hub = hub
        self._waking = False
        """Whether a call of `wake` is scheduled."""
        self._failing: dict[str, str] = {}
        """The errno name for each address to which the latest send failed."""

    @property
    def used(self) -> bool:
        """Whether the cluster uses unicast."""
        return bool(self._links)

    def configure(self, port: int, targets: Mapping[LinkName, tuple[str, ...]]) -> None:
        """Set the port and the other members' addresses on each link; without addresses, unicast is not used."""
        self.port = port
        self.targets = targets
        self._ancillary = {}
        self._links = {address: link for link, ips in targets.items() for address in ips}
        for address in sorted(self._failing.keys() - self._links.keys()):
            del self._failing[address]
            ClusterLogger(logger, self.name).info("the failing heartbeats to %s are no longer sent", address)
        if not self.used:
            self.queue.clear()
        self._hub.changed()

    def address(self, source_for: Callable[[LinkName, str], tuple[str, int] | None]) -> None:
        """Set each target's source address and interface index (0 for any interface). Call this before `send`."""
        sources = {address: source_for(link, address) for address, link in self._links.items()}
        self._ancillary = {address: (datagrams.packet_info(*source),) for address, source in sources.items() if source}

    def send(self, link: LinkName, parts: Sequence[bytes]) -> bool:
        """Send a frame's parts to every address on a link. Returns whether all parts were sent to any address."""
        accepted = [self._send(address, parts) for address in self.targets[link]]
        return any(accepted)

    def send_error(self, link: LinkName) -> str | None:
        """Return the errno name if the latest send failed for every address on a link."""
        errors = [self._failing.get(address) for address in self.targets.get(link, ())]
        return errors[0] if errors and all(errors) else None

    def prepared(self, frames: Mapping[LinkName, Sequence[bytes]]) -> Iterator[PreparedDatagram]:
        """Yield the datagrams with which the guardian can send a frame's parts to every address."""
        for address, ancillary in self._ancillary.items():
            family = socket.AF_INET if _version(address) == 4 else socket.AF_INET6
            parts = frames.get(self._links[address], ())
            yield from ((int(family), self.port, (address, self.port), ancillary, data) for data in parts)

    def drain(self, now: int) -> tuple[Datagram, ...]:
        """Return the frames that have arrived. Never blocks."""
        if not self.used:
            return ()
        self._hub.sort(now)
        frames = tuple(self.queue)
        self.queue.clear()
        if frames:
            self.heard_ms = now
        return frames

    def take(self, frame: Datagram) -> None:
        """Queue a received frame for the link that its source belongs to, unless the queue is full."""
        link = self._links.get(frame.source, UNICAST)
        if link not in self.targets:
            return
        if not self._waking:  # later, because a cluster's turn may be reading the socket
            self._waking = True
            asyncio.get_running_loop().call_soon(self._wake_if_queued)
        if len(self.queue) < QUEUE_MAX:
            self.queue.append(Datagram(frame.data, link, frame.at_ms, frame.source))

    def _wake_if_queued(self) -> None:
        self._waking = False
        if self.queue:
            self.wake()

    def close(self) -> None:
        """Stop sending and receiving."""
        self.configure(0, {})
        self._hub.forget(self)

    def _send(self, address: str, parts: Sequence[bytes]) -> bool:
        try:
            sock = self._hub.socket(_version(address), self.port)
            if sock is None:
                raise OSError(errno.ENODEV, "no socket")
            if address not in self._ancillary:
                raise OSError(errno.EADDRNOTAVAIL, "the node has no address of its own")
            for data in parts:
                sock.sendmsg([data], self._ancillary[address], 0, (address, self.port))
        except OSError as error:
            name = errno.errorcode.get(error.errno or 0, "EIO")
            self.errors[name] += 1
            if self._failing.get(address) != name:
                self._failing[address] = name
                text = "cannot send heartbeats to %s: %s (logged once per change)"
                ClusterLogger(logger, self.name).warning(text, address, error.strerror)
            return False
        if self._failing.pop(address, None):
            ClusterLogger(logger, self.name).info("heartbeats to %s are sent again", address)
        return True


class _Opened(NamedTuple):
    sock: socket.socket
    reader: datagrams.DatagramReader


class Unicast:
    """The unicast sockets of all clusters. There is one per daemon, in the event loop's thread."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._ports: list[UnicastPort] = []
        self._receivers: dict[tuple[int, bytes], list[UnicastPort]] = {}
        """The clusters that use unicast, by UDP port and cluster ID."""
        self._sockets: dict[SocketKey, _Opened] = {}
        self._logged: dict[SocketKey, str] = {}
        self._retry: asyncio.TimerHandle | None = None

    def open(self, cluster_id: bytes, name: str, wake: Callable[[], None]) -> UnicastPort:
        """Add a cluster, which does nothing until it is configured. `wake` is called when frames have arrived."""
        unicast_port = UnicastPort(self, cluster_id, name, wake)
        self._ports.append(unicast_port)
        return unicast_port

    def forget(self, unicast_port: UnicastPort) -> None:
        """Remove a cluster, and close the sockets that no other cluster uses."""
        if unicast_port in self._ports:
            self._ports.remove(unicast_port)
        self.changed()

    def close(self) -> None:
        """Close the sockets."""
        self._cancel_retry()
        self._ports.clear()
        for key in list(self._sockets):
            self._drop(key)

    def socket(self, version: int, port: int) -> socket.socket | None:
        """Return the socket for an IP version and port."""
        opened = self._sockets.get((version, port))
        return opened.sock if opened is not None else None

    def changed(self) -> None:
        """Open the sockets that the clusters need, close the others, and update the filters."""
        self._cancel_retry()
        self._receivers = {}
        wanted: set[SocketKey] = set()
        for unicast_port in self._ports:
            if unicast_port.used:
                self._receivers.setdefault((unicast_port.port, unicast_port.cluster_id), []).append(unicast_port)
            for addresses in unicast_port.targets.values():
                wanted.update((_version(address), unicast_port.port) for address in addresses)

        for key in self._sockets.keys() - wanted:
            self._drop(key)
        for key in self._logged.keys() - wanted:
            del self._logged[key]
            logger.info("unicast heartbeats on IPv%d port %d are no longer needed", *key)
        for key in wanted:
            try:
                self._ensure_socket(key)
                if self._logged.pop(key, None):
                    logger.info("unicast heartbeats on IPv%d port %d work again", *key)
            except OSError as error:
                text = error.strerror or str(error)
                if self._logged.get(key) != text:
                    self._logged[key] = text
                    logger.warning("no unicast heartbeats on IPv%d port %d: %s; trying again", *key, text)
                if self._retry is None:
                    self._retry = self._loop.call_later(RETRY_S, self.changed)

    def _cancel_retry(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None

    def sort(self, now: int) -> None:
        """Read the sockets and sort the frames by cluster."""
        for (_, port), (_, reader) in self._sockets.items():
            for frame in reader.frames(now):
                for unicast_port in self._receivers.get((port, frame.data[wire.CLUSTER_ID]), ()):
                    unicast_port.take(frame)

    def _readable(self) -> None:
        self.sort(clock.now())

    def _ensure_socket(self, key: SocketKey) -> None:
        version, port = key
        program = datagrams.of_clusters(user.cluster_id for user in self._ports if user.used and user.port == port)
        if key in self._sockets:
            socket_filter.attach(self._sockets[key].sock, program)
            return
        sock = _bound(version, port, program)
        reader = datagrams.DatagramReader()
        reader.add(UNICAST, sock)
        self._sockets[key] = _Opened(sock, reader)
        self._loop.add_reader(sock.fileno(), self._readable)

    def _drop(self, key: SocketKey) -> None:
        sock, _ = self._sockets.pop(key)
        self._loop.remove_reader(sock.fileno())
        sock.close()


def _bound(version: int, port: int, program: bytes) -> socket.socket:
    v4 = version == 4
    kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
    sock = socket.socket(socket.AF_INET if v4 else socket.AF_INET6, kind)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        datagrams.prepare(sock)
        socket_buffers.set_size(sock, socket_buffers.SEND, socket_buffers.SHARED_SEND_BYTES)
        socket_filter.attach(sock, program)
        if v4:  # groups that other processes joined must not be received
            sock.setsockopt(socket.IPPROTO_IP, datagrams.IP_MULTICAST_ALL, 0)
        else:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            sock.setsockopt(socket.IPPROTO_IPV6, datagrams.IPV6_MULTICAST_ALL, 0)
        sock.bind(("0.0.0.0" if v4 else "::", port))
    except OSError:
        sock.close()
        raise
    return sock


def _version(address: str) -> int:
    return ipaddress.ip_address(address).version
