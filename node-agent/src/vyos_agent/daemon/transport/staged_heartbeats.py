"""Keep a cluster's old endpoints and key in use until every member has the new ones.

A member that has not received a change yet still uses the old endpoints (group, port, interfaces, addresses) and
key. Frames are therefore sent and received with both, until the core (core/membership/path_change.py) reports that
every member uses the new ones. The core sees each old link as an additional link of this member. Its frames are
sealed here with the old key and link number.

For example, an edit changes the UDP port on eth0, and reaches r1 first. If r1 simply switched, each member would take
the other for dead. Instead:

1. `apply` opens the new port, and keeps the old one as a *stage* (`OldEndpoints`). The core of r1 now has two links:
   eth0 with the number 0, and the old eth0 with the number 1.
2. r2 knows only link 0. So `outgoing` rewrites the frames of link 1 to link 0, and *seals* them again: it computes
   their authentication code with the old key. `incoming` does the reverse for the frames of r2.
3. r2 gets the edit, and is heard on the new port. `forget` then closes the old one.

An edit needs no stage if the new endpoints *cover* the old ones: the group and the port are the same, the old key is
still in the keyring, and each old link keeps its number and its addresses. A new TTL is such an edit.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.core.model import Config, Keyring, LinkName, VirtualLink, interface_of
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.transport.endpoints import Endpoints, endpoints_of
from vyos_agent.daemon.transport.heartbeats import Heartbeats
from vyos_agent.guardian.plan import PreparedDatagram
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

OLD_MAX = 3
"""Maximum number of old endpoints that stay open. Each needs sockets and one more frame per keepalive."""
NO_LINK = 255
"""A link number that is never assigned to a link."""
LINK = 7
"""The position of the link number in a frame (core/wire.py)."""


@dataclasses.dataclass(slots=True)
class OldEndpoints:
    """Old endpoints with their sockets."""

    endpoints: Endpoints
    number: int
    """Tells the links of this stage from those of other stages on the same interface."""
    heartbeats: Heartbeats
    since_s: float
    """When these endpoints became old, or this daemon started, on the event loop's clock."""

    def label(self, link: LinkName) -> LinkName:
        """Return the name by which the core knows a link of these old endpoints."""
        return VirtualLink(interface_of(link), self.number)

    def outgoing(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> dict[LinkName, tuple[bytes, ...]]:
        """Convert frames for members that have only these endpoints and this key."""
        endpoints = self.endpoints
        converted = {}
        for number, link in enumerate(endpoints.links):
            parts = datagrams.get(self.label(link))
            if parts is not None:
                converted[link] = tuple(wire.reseal(part, number, endpoints.key_id, endpoints.key) for part in parts)
        return converted

    def incoming(self, frame: Datagram, core: Config) -> Datagram | None:
        """Convert a received frame for the core.

        Returns None if it is not sealed with a key of these endpoints, or if the configured endpoints have the same
        link and also receive it.
        """
        label = self.label(frame.interface)
        if label not in core.interfaces:
            return None
        if not (self.sealed(frame.data) or self._rotated(frame.data, core.keyring)):
            return None

        # A frame that was sent for another link must not get the number of the link on which it has arrived.
        links = self.endpoints.links
        sent_for = frame.data[LINK]
        arrived_on = links.index(frame.interface) if frame.interface in links else NO_LINK
        number = core.interfaces.index(label) if sent_for == arrived_on else NO_LINK

        key_id = core.keyring.send_id
        data = wire.reseal(frame.data, number, key_id, core.keyring.keys[key_id])
        return Datagram(data, label, frame.at_ms, frame.source)

    def sealed(self, data: bytes) -> bool:
        """Return whether a frame is sealed with the key of these old endpoints."""
        return len(data) >= wire.FRAME_MIN and wire.opens(data, self.endpoints.key_id, self.endpoints.key)

    def _rotated(self, data: bytes, ring: Keyring) -> bool:
        """Return whether `ring` contains both the key of these endpoints and the frame's key, as in a key rotation."""
        same_secret = ring.keys.get(self.endpoints.key_id) == self.endpoints.key
        return same_secret and _opens(data, ring)


class StagedHeartbeats:
    """The current and the old endpoints of one cluster, with the methods of `Heartbeats`."""

    def __init__(
        self, desired: DesiredCluster, new_heartbeats: Callable[[DesiredCluster, Endpoints], Heartbeats]
    ) -> None:
        self._desired = desired
        self._new_heartbeats = new_heartbeats
        self._loop = asyncio.get_running_loop()
        self._endpoints = endpoints_of(desired)
        self.current = self._new_heartbeats(desired, self._endpoints)
        self._old: list[OldEndpoints] = []
        """The stages, newest first."""
        self._count = 0
        """The `OldEndpoints.number` of the latest stage."""
        self._errors: dict[str, Mapping[str, int]] = {}
        """Send errors of endpoints that are closed."""
        self._listening = False
        self._opening = False
        self._closing: set[asyncio.Task[None]] = set()
        self.core = desired.core
        """The core's configuration, with the links of all endpoints."""

    # -- lifecycle

    async def begin(self, desired: DesiredCluster, saved: Sequence[Endpoints]) -> None:
        """Open the sockets. `saved` has the endpoints in use before a restart, newest first."""
        outdated = [ends for ends in saved if not self._endpoints.covers(ends, desired.core.keyring)]
        old = [self._new_old(ends, self._new_heartbeats(desired, ends)) for ends in outdated]
        await self._open(desired, self._endpoints, self.current, old[:OLD_MAX])

    async def apply(self, desired: DesiredCluster) -> None:
        """Use the endpoints of this configuration, and keep those old ones that they do not cover.

        The caller must then pass `self.core` to the core immediately, because received frames already use its links.
        """
        new = endpoints_of(desired)
        if new.covers(self._endpoints, desired.core.keyring):
            current = self.current
            old = list(self._old)
        else:
            current = self._new_heartbeats(desired, new)
            old = [self._new_old(self._endpoints, self.current), *self._old]
            text = "heartbeats also use the old endpoints until every member has the new configuration"
            ClusterLogger(logger, desired.config.cluster).info(text)

        needed = [stage for stage in old if not new.covers(stage.endpoints, desired.core.keyring)]
        kept = needed[:OLD_MAX]
        await self._open(desired, new, current, kept)
        self._end([stage for stage in old if stage not in kept and stage.heartbeats is not current])

    async def _open(
        self, desired: DesiredCluster, endpoints: Endpoints, current: Heartbeats, old: list[OldEndpoints]
    ) -> None:
        self._opening = True
        try:
            await current.apply(desired, endpoints)
            for stage in old:
                await stage.heartbeats.apply(desired, stage.endpoints)
        finally:
            self._opening = False
        self._desired = desired
        self._endpoints = endpoints
        self.current = current
        self._old = old
        if self._listening:
            self.listen()
        self._update_core()

    def forget(self) -> None:
        """Close the old endpoints and remove their links from `core`."""
        log = ClusterLogger(logger, self._desired.config.cluster)
        log.info("every member has the new configuration: old endpoints closed")
        self._end(self._old)
        self._old = []
        self._update_core()

    def listen(self) -> None:
        """Let each `Heartbeats` notify the cluster whenever frames arrive. The cluster then calls `drain`."""
        self._listening = True
        for heartbeats in self._all:
            heartbeats.listen()

    async def close(self) -> None:
        """Close the current and the old endpoints, and wait for those that are already closing."""
        await asyncio.gather(*(heartbeats.close() for heartbeats in self._all), *self._closing)

    # -- frames

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        """Return the frames that have arrived, oldest first."""
        frames = self.current.drain(at_ms)
        if not self._old:
            return frames

        # Current and old sockets may receive the same frame. It is taken only from the one that it is meant for.
        received = [frame for frame in frames if not self._has_old_key(frame.data)]
        for stage in self._old:
            for frame in stage.heartbeats.drain(at_ms):
                if self._is_duplicate(frame, stage):
                    continue
                converted = stage.incoming(frame, self.core)
                if converted is not None:
                    received.append(converted)
        return tuple(sorted(received, key=lambda frame: frame.at_ms))

    def send(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> bool:
        """Send a frame. Returns whether at least one interface or member address accepted all its parts."""
        if not self._old:
            return self.current.send(datagrams)
        accepted = [heartbeats.send(share) for heartbeats, share in self._shares(datagrams)]
        return any(accepted)

    def prepared(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> list[PreparedDatagram]:
        """Return the datagrams with which the guardian can send this frame."""
        if not self._old:
            return self.current.prepared(datagrams)
        return [datagram for heartbeats, out in self._shares(datagrams) for datagram in heartbeats.prepared(out)]

    @property
    def only_multicast_accepted(self) -> bool:
        """Whether all links are current multicast sockets that accepted the latest frame."""
        return not self._old and self.current.only_multicast_accepted

    def _shares(
        self, datagrams: Mapping[LinkName, tuple[bytes, ...]]
    ) -> Iterator[tuple[Heartbeats, Mapping[LinkName, tuple[bytes, ...]]]]:
        """Yield the current and the old `Heartbeats`, each with the datagrams that it must send."""
        yield self.current, {name: parts for name, parts in datagrams.items() if name in self._endpoints.links}
        for stage in self._old:
            if out := stage.outgoing(datagrams):
                yield stage.heartbeats, out

    @property
    def endpoints(self) -> tuple[Endpoints, ...]:
        """The endpoints and keys in use, newest first."""
        return (self._endpoints, *(stage.endpoints for stage in self._old))

    @property
    def changing(self) -> bool:
        """Whether old endpoints are in use."""
        return bool(self._old) and not self._opening

    @property
    def changing_s(self) -> float:
        """For how long old endpoints have been in use; 0 if none are."""
        return max((self._loop.time() - stage.since_s for stage in self._old), default=0)

    @property
    def uses_old_key(self) -> bool:
        """Whether old endpoints are in use with a key that the configuration no longer has."""
        return any(stage.endpoints.key not in self.core.keyring.keys.values() for stage in self._old)

    @property
    def old_links(self) -> tuple[LinkName, ...]:
        """The old links, as the core names them.

        A link that is still configured does not count as old, because members will always be heard on it.
        """
        ring = self._desired.core.keyring
        return tuple(
            stage.label(link) for stage in self._old for link in self._endpoints.uncovered_links(stage.endpoints, ring)
        )

    def over(self, link: LinkName) -> Heartbeats:
        """Return the sockets that send and receive frames over a link."""
        matching = (stage.heartbeats for stage in self._old if link in map(stage.label, stage.endpoints.links))
        return next(matching, self.current)

    @property
    def unicast_heard_ms(self) -> int | None:
        """When the latest unicast frame was received."""
        heard = [heartbeats.unicast_heard_ms for heartbeats in self._all if heartbeats.unicast_heard_ms is not None]
        return max(heard, default=None)

    @property
    def errors(self) -> dict[str, Mapping[str, int]]:
        """The number of send errors, by transport and errno name."""
        counters = [self._errors, *(heartbeats.errors for heartbeats in self._all)]
        return {kind: _sum(errors[kind] for errors in counters if kind in errors) for kind in self.current.errors}

    def link_changed(self, name: str, link: Link | None) -> None:
        """Handle an interface that appeared, disappeared or was replaced."""
        for heartbeats in self._all:
            heartbeats.link_changed(name, link)

    def addresses_changed(self) -> None:
        """Handle a change of the node's own addresses."""
        for heartbeats in self._all:
            heartbeats.addresses_changed()

    # -- helpers

    @property
    def _all(self) -> list[Heartbeats]:
        return [self.current, *(stage.heartbeats for stage in self._old)]

    def _new_old(self, endpoints: Endpoints, heartbeats: Heartbeats) -> OldEndpoints:
        self._count += 1
        return OldEndpoints(endpoints, self._count, heartbeats, self._loop.time())

    def _update_core(self) -> None:
        core = self._desired.core
        old = self.old_links
        self.core = dataclasses.replace(core, interfaces=(*core.interfaces, *old), former=old)

    def _is_duplicate(self, frame: Datagram, old: OldEndpoints) -> bool:
        """Return whether a stage's unicast frame also arrives at the current endpoints, which accept it."""
        current = self._endpoints
        if frame.interface not in old.endpoints.addresses or old.endpoints.port != current.port:
            return False
        sender_kept_address = frame.source in current.addresses.get(str(frame.interface), {}).values()
        return (
            sender_kept_address
            and _opens(frame.data, self.core.keyring)
            and frame.data[LINK] == current.links.index(frame.interface)
        )

    def _has_old_key(self, data: bytes) -> bool:
        """Return whether a frame that arrived at the current endpoints is sealed with an old key."""
        return not _opens(data, self.core.keyring) and any(stage.sealed(data) for stage in self._old)

    def _end(self, old: Sequence[OldEndpoints]) -> None:
        """Close these stages in the background, and keep their error counts."""
        for stage in old:
            errors = stage.heartbeats.errors
            self._errors = {kind: _sum([self._errors.get(kind, {}), counts]) for kind, counts in errors.items()}
            task = self._loop.create_task(stage.heartbeats.close())
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)


def _opens(data: bytes, ring: Keyring) -> bool:
    """Return whether a frame is sealed with one of these keys."""
    return len(data) >= wire.FRAME_MIN and any(wire.opens(data, key_id, key) for key_id, key in ring.keys.items())


def _sum(counts: Iterable[Mapping[str, int]]) -> dict[str, int]:
    total: collections.Counter[str] = collections.Counter()
    for by_error in counts:
        total.update(by_error)
    return dict(total)
