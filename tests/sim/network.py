"""The LANs between the hosts with their faults, and the frames that an attacker has recorded.

The network also knows which of a host's newest frames reached which other host. No node can know this; the invariants
use it.
"""

from __future__ import annotations

import collections
import dataclasses
import random
import typing
from collections.abc import Callable, Iterable

from sim.machine.sockets import PORT

if typing.TYPE_CHECKING:
    from sim.world import World

NEVER_MS = -(2**62)
TAPE_MAX = 20_000
"""Number of recorded frames that are kept. Short runs keep all frames."""


@dataclasses.dataclass(frozen=True, slots=True)
class Recorded:
    """A datagram as it was sent."""

    source: str
    interface: str
    data: bytes
    at_ms: int
    port: int = PORT


@dataclasses.dataclass(slots=True)
class Weather:
    """Random faults on all links."""

    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    """Share of frames that are delayed by up to `late_ms`, so that later frames overtake them."""
    late_ms: int = 0

    @property
    def calm(self) -> bool:
        return not (self.loss or self.duplicate or self.reorder)


@dataclasses.dataclass(slots=True)
class Pair:
    """Facts about the frames from one host to another."""

    delivered: int = 0
    """Number of the sender's newest frame that reached the receiver's socket."""
    lost_ms: int = NEVER_MS
    """When a frame was last lost, for any reason."""
    was_cut_ms: int = NEVER_MS
    """When a frame was last lost because of a cut, a missing carrier or a full queue, not at random."""


class Network:
    """The LANs. All hosts with the same interface name share a LAN, and a frame reaches each other host once."""

    def __init__(self, world: World, seed: int | str, delay_ms: tuple[int, int]) -> None:
        self._world = world
        self._rng = random.Random(f"network {seed}")
        self._tape_rng = random.Random(f"tape {seed}")
        self.delay_ms = delay_ms
        self.slow_ms = 0
        """The longest recent delay. Frames from that time may still arrive."""
        self.weather = Weather()
        self.cut: set[tuple[str, str]] = set()
        """(sender, receiver) without a connection on any LAN."""
        self.cut_on: set[tuple[str, str, str]] = set()
        """(sender, receiver, interface) without a connection."""
        self.deaf: set[tuple[str, str]] = set()
        """(host, interface) without a carrier."""
        self.mute: set[tuple[str, str]] = set()
        """(host, interface) that accepts frames but cannot send them, without an address of the multicast family."""
        self.port_loss: dict[tuple[str, str], tuple[float, float]] = {}
        """The shares of sent and of received frames that (host, interface) loses, although it has a carrier."""
        self.no_multicast: set[tuple[str, str]] = set()
        """(host, interface) that passes only unicast frames."""
        self.dropping_heartbeats: set[str] = set()
        """The hosts whose firewall drops incoming heartbeats."""
        self.refusing_heartbeats: set[str] = set()
        """The hosts whose firewall drops outgoing heartbeats, so that sending them fails."""
        self.dropping_icmp: set[str] = set()
        self.refusing_icmp: set[str] = set()
        """The hosts whose firewall drops incoming ICMP, and those on which sending it fails."""
        self.echo_lost_ms = NEVER_MS
        """When an echo request last got no reply, for any reason."""
        self.queued_ms: collections.Counter[str] = collections.Counter()
        """How long all packets of a host wait in the queues of its congested interfaces."""
        self.tape: collections.deque[Recorded] = collections.deque(maxlen=TAPE_MAX)
        self.ways: list[tuple[str, ...]] = []
        """The interfaces that frames go over: of the configuration, and of old ones that somebody has still."""
        self.pairs: dict[tuple[str, str], Pair] = collections.defaultdict(Pair)
        self.frames: collections.Counter[str] = collections.Counter()
        """Number of frames that each host has sent. All parts and links of one turn count as one frame."""

    # -- sending

    def begin_frame(self, source: str) -> None:
        """Count the datagrams that follow as one frame."""
        self.frames[source] += 1

    def send(self, source: str, interface: str, data: bytes, port: int = PORT) -> bool:
        """Multicast a datagram, and return whether the interface accepted it."""
        if (source, interface) in self.deaf:
            return False
        self.tape.append(Recorded(source, interface, data, self._world.now, port))
        if self._world.tape is not None:
            self._world.tape.append((source, interface, data))
        number = self.frames[source]
        for target in self._world.hosts:
            if target != source:
                self._carry(source, target, interface, port, data, number)
        return True

    def _carry(self, source: str, target: str, interface: str, port: int, data: bytes, number: int) -> None:
        weather, rng, now = self.weather, self._rng, self._world.now
        if self.blocked(source, target, interface) or target in self.dropping_heartbeats:
            pair = self.pairs[source, target]
            pair.lost_ms = pair.was_cut_ms = now
            return
        if self._loses(source, target, interface, broadcast=True):
            self.pairs[source, target].lost_ms = now
            return
        delay_ms = rng.randint(*self.delay_ms) + self.queued_ms[source]
        if weather.reorder and rng.random() < weather.reorder:
            delay_ms += rng.randint(0, weather.late_ms)
        self._world.at(now + delay_ms, lambda: self._arrive(source, target, interface, port, data, number))
        if weather.duplicate and rng.random() < weather.duplicate:
            late_ms = rng.randint(*self.delay_ms) + rng.randint(0, weather.late_ms)
            self.deliver(target, interface, data, late_ms, port)

    def _arrive(self, source: str, target: str, interface: str, port: int, data: bytes, number: int) -> None:
        pair, host = self.pairs[source, target], self._world.hosts[target]
        if not host.listens(interface, port):
            return  # not lost: the two have different configurations, and the frame goes the other way, too
        if host.node is None or host.clock.paused:
            return  # not lost by the network
        if (target, interface) in self.deaf or not host.receive(data, interface, port):
            pair.lost_ms = pair.was_cut_ms = self._world.now
            return
        pair.delivered = max(pair.delivered, number)

    def carry_echo(self, source: str, target: str, interface: str, arrive: Callable[[], None]) -> None:
        """Call `arrive` when an echo request or a reply reaches its target, unless it is lost."""
        if self.blocked(source, target, interface) or self._loses(source, target, interface, broadcast=False):
            self.pairs[source, target].lost_ms = self.echo_lost_ms = self._world.now
        elif target in self.dropping_icmp:
            self.echo_lost_ms = self._world.now
        else:
            self._world.at(self._world.now + self._rng.randint(*self.delay_ms) + self.queued_ms[source], arrive)

    def deliver(self, target: str, interface: str, data: bytes, delay_ms: int = 0, port: int = PORT) -> None:
        """Deliver a frame that no host sends now: a duplicate, a recording or a forgery."""

        def arrive() -> None:
            host = self._world.hosts[target]
            if (target, interface) not in self.deaf and host.listens(interface, port):
                host.receive(data, interface, port)

        self._world.at(self._world.now + delay_ms, arrive)

    @property
    def changing(self) -> bool:
        """Whether some member has an old way still, or another one than the others."""
        return len(self.ways) > 1

    # -- facts about pairs of hosts

    def blocked(self, source: str, target: str, interface: str) -> bool:
        """Return whether no frame gets from one host to the other on this LAN."""
        return (
            (source, target) in self.cut
            or (source, target, interface) in self.cut_on
            or not self.deaf.isdisjoint({(source, interface), (target, interface)})
            or not self.mute.isdisjoint({(source, interface), (target, interface)})
        )

    def passes(self, source: str, target: str, interface: str, *, broadcast: bool = False) -> bool:
        """Draw whether a frame that is no heartbeat gets from one port to another."""
        is_cut = not self.carries(source, target, interface) or (source, target, interface) in self.cut_on
        return not (is_cut or self._loses(source, target, interface, broadcast=broadcast))

    def _loses(self, source: str, target: str, interface: str, *, broadcast: bool) -> bool:
        """Draw whether the weather, the port of the sender or that of the receiver loses a frame."""
        if broadcast and not self.no_multicast.isdisjoint({(source, interface), (target, interface)}):
            return True
        sent, _ = self.port_loss.get((source, interface), (0, 0))
        _, received = self.port_loss.get((target, interface), (0, 0))
        return any(share and self._rng.random() < share for share in (self.weather.loss, sent, received))

    def hears(self, target: str, source: str) -> bool:
        """Return whether some LAN carries frames from source to target."""
        if (source, target) in self.cut:
            return False
        return all(any(not self.blocked(source, target, i) for i in way) for way in self.ways)

    def carries(self, source: str, target: str, interface: str | None) -> bool:
        """Return whether ARP messages can pass. A host that is mute only lacks an address for its heartbeats."""
        ends = {(source, interface), (target, interface)}
        return (source, target) not in self.cut and self.deaf.isdisjoint(ends)

    def blocks_probes(self, host: str, interface: str) -> bool:
        """Return whether a port loses all broadcast requests, or all their replies."""
        return 1.0 in self.port_loss.get((host, interface), ()) or (host, interface) in self.no_multicast

    def note_cuts(self) -> None:
        """Note which pairs are cut now, because they may not have sent frames that could be lost."""
        for (source, target), pair in self.pairs.items():
            if not self.hears(target, source):
                pair.was_cut_ms = self._world.now

    def lost_ms(self, x: str, y: str) -> int:
        """Return when a frame between the two was last lost in either direction."""
        return max(self.pairs[x, y].lost_ms, self.pairs[y, x].lost_ms)

    def joined(self, names: Iterable[str]) -> bool:
        """Return whether every two of these hosts hear each other directly or through a common neighbour."""
        who = list(names)
        ear = {(x, y): self.hears(y, x) for x in who for y in who if x != y}
        return all(
            heard or any(ear.get((x, m)) and ear.get((m, y)) for m in who if m not in (x, y))
            for (x, y), heard in ear.items()
        )

    # -- partitions and replays

    def partition(self, *sides: Iterable[str]) -> None:
        """Cut all connections between members of different sides, for example partition("ab", "c")."""
        parts = [list(s) for s in sides]
        self.cut = {(x, y) for s in parts for x in s for t in parts if t is not s for y in t}

    def heal(self) -> None:
        """End all cuts. Missing carriers remain."""
        self.cut.clear()
        self.cut_on.clear()

    def replay(self, count: int, gap_ms: int, targets: Iterable[str], *, source: str | None = None) -> int:
        """Replay random recorded frames of any host, or of `source`, to each target. Return their number."""
        tape = [r for r in self.tape if source in (None, r.source)]
        rng = self._tape_rng
        for i in range(count if tape else 0):
            frame = rng.choice(tape)
            for target in targets:
                interface = rng.choice(self._world.interfaces)
                # Copied from the new way to the old one, frames may cut a member off: docs/protocol.md section 24.
                interface = frame.interface if self.changing else interface
                self.deliver(target, interface, frame.data, i * gap_ms, frame.port)
        return count if tape else 0
