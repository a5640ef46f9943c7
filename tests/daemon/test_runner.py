"""The runner of a real Node: the order of actions in one turn, its timer, and its reaction to errors."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

import pytest

from daemon.support import values
from daemon.support.observing import instances
from testbed.lan.waiting import until
from vyos_agent.core import wire
from vyos_agent.core.effects import Effect, Hold, Send
from vyos_agent.core.events import Datagram, Event, Held, Occupied, Stopping
from vyos_agent.core.node import Node
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.runner import Runner
from vyos_api.agent.node_config import Address
from vyos_api.states import State


class Ports:
    """Record the actions of the runner in order."""

    def __init__(self) -> None:
        self.done: list[str] = []
        self.frames: tuple[Datagram, ...] = ()
        self.sent: list[Mapping[str, tuple[bytes, ...]]] = []
        self.holds: list[Mapping[Address, int]] = []
        self.error: Exception | None = None

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        self.done.append("drain")
        frames, self.frames = self.frames, ()
        return frames

    def is_congested(self) -> bool:
        return False

    def released(self) -> bool:
        return False

    def send(self, frame: Send) -> bool:
        self.done.append("send")
        self.sent.append(frame.datagrams)
        return True

    def perform(self, effect: Effect, at_ms: int) -> None:
        self.done.append(type(effect).__name__)
        if isinstance(effect, Hold):
            self.holds.append(effect.lifetimes_ms)

    def end_turn(self, at_ms: int) -> None:
        pass

    def crashed(self, error: Exception) -> None:
        self.error = error


def runner(ports: Ports, **changes: int) -> Runner:
    core = values.desired("r1", **changes).core
    return Runner(Node(core, incarnation=7, epochs={}, now=now()), ports, lambda lag_ms: None)


async def test_first_frame_acknowledges_no_peer() -> None:
    """Peers believe a frame that acknowledges theirs, so it must have all facts of the first events."""
    ports = Ports()
    r = runner(ports)
    ports.frames = (Datagram(b"of a peer", "eth0", now()),)
    r.turn(Occupied(frozenset({"192.168.0.123"})))
    assert "send" in ports.done
    assert (len(ports.frames), r.node.drops.total()) == (1, 0)
    r.turn()
    assert (len(ports.frames), r.node.drops.total()) == (0, 1)
    r.end()


async def test_guardian_releases_the_addresses_just_before_the_sockets_are_read() -> None:
    """The frames already acknowledge the guardian's leave frame. The node must not conclude that it was rolled back."""
    ports = Ports()
    r = runner(ports)
    r.turn()
    keyring = r.node.config.keyring
    ((link, datagrams),) = ports.sent[-1].items()
    leave = [wire.leave_frame(data, frozenset(), keyring.keys[keyring.send_id]) for data in datagrams]

    def drain(at_ms: int) -> tuple[Datagram, ...]:
        ports.released = lambda: True  # type: ignore[method-assign]
        return tuple(Datagram(data, link, at_ms) for data in leave)

    ports.drain = drain  # type: ignore[method-assign]
    r.turn()
    assert "Stopped" not in ports.done
    r.end()


async def test_turn_begins_with_the_queued_frames() -> None:
    ports = Ports()
    r = runner(ports)
    r.turn()
    ports.done.clear()
    ports.frames = (Datagram(b"none of ours", "eth0", now()),)
    r.turn()
    assert ports.done[0] == "drain"
    assert r.node.drops.total() == 1
    r.end()


async def test_heartbeats_are_sent_at_the_keepalive_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    ports = Ports()
    r = runner(ports, keepalive_ms=10, dead_ms=100, init_dead_ms=60_000)
    timers = instances(monkeypatch, asyncio.TimerHandle)
    r.turn()
    assert round(timers[-1].when() * 1000) <= now() + 10, "the next frame must be due in 10 ms"
    before = now()
    count = len(ports.sent)
    await until(lambda: len(ports.sent) >= count + 10)
    assert now() - before >= 80, "ten intervals of 10 ms must take about 100 ms"
    pending = [timer for timer in timers if not timer.cancelled()]
    r.end()
    assert any(timer.cancelled() for timer in pending)
    timers.clear()
    await asyncio.sleep(0.03)
    assert len(timers) == 1, "only the sleep may have set a timer"


async def test_single_member_claims_after_the_initial_dead_interval_and_leaves_immediately() -> None:
    ports = Ports()
    r = runner(ports, keepalive_ms=30, dead_ms=100, init_dead_ms=150)
    r.turn()
    r.turn(Held(frozenset()))
    await until(lambda: ports.holds and ports.holds[-1])
    assert r.node.report().groups[0].state is State.OWNER
    (address,) = ports.holds[-1]
    assert ports.holds[-1][address] >= 1000
    r.turn(Held(frozenset({address})))
    assert "Announce" in ports.done
    r.turn(Stopping())
    assert ports.holds[-1] == {}
    r.turn(Held(frozenset()))
    await until(lambda: r.over)
    assert ports.done[-1] == "Stopped"
    count = len(ports.done)
    r.turn()
    assert len(ports.done) == count, "a node that has stopped must take no more turns"


async def test_internal_error_stops_the_runner_and_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    ports = Ports()
    r = runner(ports)
    r.turn()

    def broken(event: Event, at_ms: int) -> tuple[()]:
        raise AssertionError("impossible")

    monkeypatch.setattr(r.node, "step", broken)
    r.turn()
    assert r.over
    assert isinstance(ports.error, AssertionError)
