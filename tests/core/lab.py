"""Test one production node with scripted peers.

The simulator shows the behaviour of whole clusters. These tests show the reaction of one node to one frame.
A `ScriptedPeer` only does what the test requests, and may send false frames. Time passes only when the test says so.
"""

from __future__ import annotations

import dataclasses
import functools
import heapq
import itertools
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from msgspec import structs

from vyos_agent.core import effects, events, wire
from vyos_agent.core.member_health import Health
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, GroupId, Keyring, MemberId, group_id, wire_id
from vyos_agent.core.node import Node
from vyos_agent.core.wire_entries import GroupEntry, NodeOptions
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import Serving, State

KEY = bytes(range(32))
CLUSTER_ID = b"spec-cluster-uid"
SHARED = Address("192.0.2.123", 24, "eth0")
K = 500
"""`keepaliveInterval`, in milliseconds."""
D = 3000
"""`deadInterval`, in milliseconds."""
INIT = 6000
"""`initDeadInterval`, in milliseconds."""
WAIT = INIT + 2_000 + K
"""How long a member waits for a port that may be blocked ([LINK-4])."""
REPEATS_MS = 36_000
"""After this time, the announcements that follow a disturbance are over ([ARP-5])."""
INCARNATION = 0xA0A0
ASK_MS = 300
"""How long the LAN is asked whether another host has an address."""


def member(name: str) -> MemberId:
    return MemberId(wire_id(name))


def group(
    name: str = "g", members: Iterable[str] = "ab", addresses: Iterable[Address] = (SHARED,), **fields: Any
) -> Group:
    base = Group(name, tuple(members), auto_failback=False, failback_delay_ms=D, addresses=tuple(addresses))
    return structs.replace(base, **fields)


def config(me: str = "a", groups: Sequence[Group] | None = None, **fields: Any) -> Config:
    base = Config(
        cluster_id=CLUSTER_ID,
        generation=1,
        me=me,
        interfaces=("eth0",),
        keepalive_ms=K,
        dead_ms=D,
        init_dead_ms=INIT,
        announce_count=3,
        announce_interval_ms=100,
        announce_refresh_ms=60_000,
        groups=tuple(groups) if groups is not None else (group(),),
        keyring=Keyring(1, {1: KEY}),
    )
    return dataclasses.replace(base, **fields)


class ScriptedPeer:
    """A scripted peer. Its frames acknowledge the newest frame that it received from the node."""

    def __init__(self, lab: Lab, name: str, incarnation: int) -> None:
        self.lab, self.name, self.incarnation = lab, name, incarnation
        self.keepalive_ms, self.dead_ms = lab.node.config.keepalive_ms, lab.node.config.dead_ms
        self.generation = lab.node.config.generation
        self.ring: Keyring | None = None
        """The keys with which it seals its frames. None: the node's own keys."""
        self.sequence = 0
        self.leaving = False
        self.deaf = False
        """Whether it receives no more frames, so that it acknowledges nothing new."""
        self.hears: str | None = None
        """The only link of the node on which it receives frames. None: all links."""
        self.link = 0
        """The link on which it sends its frames."""
        self.heard: tuple[int, int, int] | None = None
        """Incarnation, sequence and time of the newest frame that it received from the node."""
        self.options = NodeOptions()
        self.votes = 0
        """What it promises to the node about its votes."""
        self.groups: dict[GroupId, GroupEntry] = {}
        self.lists: dict[MemberId, wire.PeerEntry] = {}
        """Entries for other members in its peer list."""
        self._sending = 0

    @property
    def id(self) -> MemberId:
        return member(self.name)

    def set_state(self, state: State, name: str = "g", **fields: Any) -> ScriptedPeer:
        """Set what its frames say about a group from now on. Its rank is that of the node's configuration."""
        spec = next(g for g in self.lab.node.config.groups if g.name == name)
        rank = spec.members.index(self.name) if self.name in spec.members else 0
        plain = dict(
            epoch=0,
            rank=rank,
            candidate=state in (State.STANDBY, State.LISTENING),
            ready=state in (State.STANDBY, State.OWNER),
        )
        fields.setdefault("monitors", len(spec.monitors))
        of_health = {field: fields.pop(field) for field in Health.__struct_fields__ if field in fields}
        fields["health"] = Health(**of_health)
        plain |= dict(services_stopped=True)
        self.groups[group_id(spec)] = GroupEntry(group=group_id(spec), state=state, **{**plain, **fields})
        return self

    def frame(self, **fields: Any) -> wire.Frame:
        """Return its next frame."""
        self.sequence += 1
        lists = dict(self.lists)
        if self.heard is not None:
            life, sequence, at_ms = self.heard
            state = wire.PeerState.ALIVE
            me = self.lab.me
            age_ms = min(wire.AGE_MS_MAX, self.lab.now - at_ms + 1)
            lists[me] = wire.PeerEntry(me, life, sequence & wire.LOW_32, age_ms, state, self.votes)
        made = wire.Frame(
            sender=self.id,
            incarnation=self.incarnation,
            sequence=self.sequence,
            dead_ms=self.dead_ms,
            keepalive_ms=self.keepalive_ms,
            generation=self.generation,
            leaving=self.leaving,
            reply_requested=False,
            link=self.link,
            peers=tuple(sorted(lists.values(), key=lambda p: p.member)),
            groups=tuple(self.groups.values()),
            node=self.options,
        )
        return structs.replace(made, **fields)

    def sealed(self, **fields: Any) -> bytes:
        """Return its next frame as a datagram, for the test to deliver."""
        mine = self.lab.node.config
        return wire.seal(self.frame(**fields), mine.cluster_id, self.ring or mine.keyring)

    def send_frame(self, **fields: Any) -> bytes:
        """Send the next frame now, and return the datagram, for example to replay it later."""
        data = self.sealed(**fields)
        self.lab.hear(data, self.lab.node.config.interfaces[self.link] if self.link else None)
        return data

    def entry(self, age_ms: int = 1, *, state: wire.PeerState = wire.PeerState.ALIVE) -> wire.PeerEntry:
        """Return the entry that another member's peer list would have for it now."""
        return wire.PeerEntry(self.id, self.incarnation, self.sequence, age_ms, state)

    def keep_sending(self, every_ms: int | None = None) -> ScriptedPeer:
        """Send a frame now and after each keepalive interval, until `stop_sending` is called."""
        self._sending += 1
        self._again(self._sending, every_ms or self.keepalive_ms)
        return self

    def stop_sending(self) -> ScriptedPeer:
        self._sending += 1
        return self

    def _again(self, turn: int, every_ms: int) -> None:
        if turn == self._sending:
            self.send_frame()
            self.lab.at(self.lab.now + every_ms, lambda: self._again(turn, every_ms))


class Lab:
    """One node with virtual time and a scripted kernel, and a record of everything that the node did."""

    def __init__(
        self,
        config_: Config | None = None,
        *,
        incarnation: int = INCARNATION,
        epochs: Mapping[str, int] | None = None,
        left_ms: Mapping[Address, int] | None = None,
        netlink_ms: int = 1,
    ) -> None:
        self.now = 100_000
        self.netlink_ms = netlink_ms
        """How long the kernel takes to carry out a Hold."""
        self.heard_on = "eth0"
        """The interface on which frames arrive, unless the test names another one."""
        self.accepts = True
        """Whether the network accepts the node's frames."""
        self.serves: Callable[[str, tuple[str, ...]], Serving | None] = _at_once
        """Returns the host's result for a Serve. None: the job takes time."""
        self.kernel: dict[Address, int] = {address: self.now + ms for address, ms in (left_ms or {}).items()}
        self.refuses: set[Address] = set()
        self.strangers: set[Address] = set()
        """Addresses that another host on the LAN has."""
        self.sent_frames: list[tuple[int, wire.Frame]] = []
        """All frames that the node sent on the first interface, one entry for each part."""
        self.sent: list[tuple[int, dict[str, tuple[bytes, ...]]]] = []
        self.did: list[tuple[int, effects.Effect]] = []
        self.events: list[tuple[int, str]] = []
        """Visible effects in order: "frame", "add", "remove", "announce", "repeat", "start", "stop"."""
        self.scripted_peers: list[ScriptedPeer] = []
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._count = itertools.count()
        self._left_ms: Mapping[Address, int] | None = left_ms or {}
        self.node = Node(config_ or config(), incarnation=incarnation, epochs=epochs or {}, now=self.now)
        self.me = member(self.node.config.me)
        self.over: effects.Stopped | None = None
        self.feed(events.Woke())

    # -- time

    def at(self, when: int, action: Callable[[], None]) -> None:
        heapq.heappush(self._heap, (when, next(self._count), action))

    def run(self, for_ms: int) -> Lab:
        """Advance the time, with all events and timers that are due."""
        until = self.now + for_ms
        while self.over is None:
            due = self._heap[0][0] if self._heap else until + 1
            when = min(due, self.node.deadline)
            if when > until:
                break
            self.now = max(self.now, when)
            if due <= self.node.deadline:
                heapq.heappop(self._heap)[2]()
            else:
                self.feed(events.Woke())
        self.now = until
        return self

    def stall(self, for_ms: int, *frames: bytes) -> None:
        """Stop the process for this time. When it continues, these frames have just arrived."""
        self.now += for_ms
        queued = tuple(events.Datagram(data, "eth0", self.now) for data in frames)
        self.feed(events.Woke(queued))

    # -- the node's environment

    def feed(self, event: events.Event) -> None:
        if self.over is not None:
            return
        for effect in self.node.step(event, self.now):
            self.did.append((self.now, effect))
            self._perform(effect)
        assert self.over is not None or self.node.deadline > self.now

    def hear(self, data: bytes, interface: str | None = None, *, age_ms: int = 0) -> None:
        self.feed(events.Woke((events.Datagram(data, interface or self.heard_on, self.now - age_ms),)))

    def _perform(self, effect: effects.Effect) -> None:
        match effect:
            case effects.Send(datagrams):
                self._send(datagrams)
            case effects.Hold(lifetimes):
                self.at(self.now + self.netlink_ms, lambda: self._netlink(dict(lifetimes)))
            case effects.Serve(running):
                for name, units in running.items():
                    self.events.append((self.now, f"{'start' if units else 'stop'} {name}"))
                    state = self.serves(name, units)
                    if state is not None:
                        result = events.Served(name, state)
                        self.at(self.now, lambda e=result: self.feed(e))  # type: ignore[misc]
            case effects.Announce(addresses):
                self.events += [(self.now, f"announce {address.ip}") for address in addresses]
            case effects.AnnounceAgain(addresses):
                self.events += [(self.now, f"repeat {address.ip}") for address in addresses]
            case effects.AskLan(addresses):
                self.events += [(self.now, f"ask {address.ip}") for address in addresses]
                self.at(self.now + ASK_MS, lambda: self._answer(frozenset(addresses)))
            case effects.Recheck(numbers):
                for name, number in numbers.items():
                    self.at(self.now, functools.partial(self.feed, events.Rechecked(name, number)))
            case effects.Stopped():
                self.over = effect
            case _:
                pass

    def _send(self, datagrams: Mapping[str, tuple[bytes, ...]]) -> None:
        self.sent.append((self.now, dict(datagrams)))
        self.events.append((self.now, "frame"))
        for data in next(iter(datagrams.values())):
            frame = wire.unseal(data, self.node.config.cluster_id, self.node.config.keyring)
            assert isinstance(frame, wire.Frame), frame
            self.sent_frames.append((self.now, frame))
            for scripted_peer in self.scripted_peers:
                if (
                    self.accepts
                    and not scripted_peer.deaf
                    and (scripted_peer.hears is None or scripted_peer.hears in datagrams)
                ):
                    scripted_peer.heard = (frame.incarnation, frame.sequence, self.now)
        self.feed(events.Sent(self.accepts))

    def _netlink(self, lifetimes_ms: dict[Address, int]) -> None:
        if self.over is not None:
            return
        held = self.holds()
        for address in held - lifetimes_ms.keys():
            del self.kernel[address]
            self.events.append((self.now, f"remove {address.ip}"))
        failed = {}
        for address, life_ms in lifetimes_ms.items():
            if not life_ms or not self.node.may_hold(self.now):
                continue
            if address in self.refuses:
                failed[address] = "refused"
                continue
            if address not in held:
                self.events.append((self.now, f"add {address.ip}"))
            self.kernel[address] = self.now + life_ms
        left_ms, self._left_ms = self._left_ms or {}, None
        self.feed(events.Held(self.holds(), failed, dict(left_ms)))

    def _answer(self, addresses: frozenset[Address]) -> None:
        self.feed(events.LanAnswered(addresses, addresses & self.strangers))

    def holds(self) -> frozenset[Address]:
        return frozenset(address for address, end_ms in self.kernel.items() if end_ms > self.now)

    # -- peers

    def scripted_peer(self, name: str, incarnation: int = 0, *, deaf: bool = False) -> ScriptedPeer:
        made = ScriptedPeer(self, name, incarnation or 0xB000 + len(self.scripted_peers))
        made.deaf = deaf
        self.scripted_peers.append(made)
        return made

    def meet(self, *scripted_peers: ScriptedPeer) -> Lab:
        """Let each peer prove itself and keep sending."""
        for scripted_peer in scripted_peers:
            scripted_peer.send_frame()
        self.run(25)
        for scripted_peer in scripted_peers:
            scripted_peer.keep_sending()
        return self.run(1)

    # -- queries for tests

    def state(self, name: str = "g") -> State:
        return next(g.state for g in self.node.report().groups if g.name == name)

    def entry(self, name: str = "g", sender: wire.Frame | None = None) -> GroupEntry:
        """Return the entry for a group in the node's newest frame."""
        frame = sender or self.sent_frames[-1][1]
        return next(e for e in frame.groups if e.group == wire_id(name))

    def listed(self, name: str) -> wire.PeerEntry | None:
        """Return the entry for a peer in the node's newest frame."""
        return next((p for p in self.sent_frames[-1][1].peers if p.member == member(name)), None)

    def peer(self, name: str) -> str:
        return next(p.state for p in self.node.report().peers if p.name == name)

    def peer_table(self) -> Peers:
        """Return the node's internal table of peers. Prefer `peer` and `listed`."""
        return self.node._peers  # noqa: SLF001 - for memory limits, and for states such as that after 2^32 frames

    def drops(self) -> dict[str, int]:
        return {drop.value: count for drop, count in self.node.drops.items()}

    def decided(self) -> list[effects.Decided]:
        return [e for _, e in self.did if isinstance(e, effects.Decided)]

    def lives_ms(self) -> list[tuple[int, int]]:
        """Return the time and the value of each address lifetime that the node set."""
        return [(at, ms) for at, e in self.did if isinstance(e, effects.Hold) for ms in e.lifetimes_ms.values() if ms]

    def when(self, what: str, since: int = 0) -> list[int]:
        """Return the times of this visible effect."""
        return [at for at, seen in self.events if seen.startswith(what) and at >= since]


def _at_once(name: str, units: tuple[str, ...]) -> Serving:
    return Serving.RUNNING if units else Serving.STOPPED


def as_standby(name: str = "b", *, me: str = "a", epoch: int = 5, lab: Lab | None = None) -> tuple[Lab, ScriptedPeer]:
    """Return a node that is the standby of a group, and the peer that owns it."""
    lab = lab or Lab(config(me))
    peer = lab.scripted_peer(name).set_state(State.OWNER, epoch=epoch)
    lab.meet(peer).run(50)
    assert lab.state() is State.STANDBY
    return lab, peer


def as_owner(
    *, config_: Config | None = None, names: str = "b", standby: bool = True
) -> tuple[Lab, list[ScriptedPeer]]:
    """Return a node that owns the group, and its peers, which are standbys."""
    lab = Lab(config_ or config(groups=[group(members="a" + names)]))
    peers = [lab.scripted_peer(name).set_state(State.STANDBY if standby else State.LISTENING) for name in names]
    lab.meet(*peers).run(2 * K)
    assert lab.state() is State.OWNER
    assert lab.holds() == {SHARED}
    return lab, peers
