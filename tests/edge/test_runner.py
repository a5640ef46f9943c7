"""The runner of a real Node: the order of actions in one turn, its timer, and its reaction to errors."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

import pytest

from edge.support import values
from edge.support.observing import instances
from edge.support.waiting import until
from vyos_agent.core import wire
from vyos_agent.core.effects import Announce, Decided
from vyos_agent.core.events import Datagram, Event, Held, Occupied, Stopping
from vyos_agent.core.guardian_plan import Leave
from vyos_agent.core.model import Ending
from vyos_agent.core.node import Node
from vyos_agent.edge.process.clock import now
from vyos_agent.edge.process.timer_wheel import TimerWheel
from vyos_agent.edge.runner import Runner, Task
from vyos_api.node_config import Address
from vyos_api.states_and_reasons import State


class Ports:
    """Record the actions of the runner in order."""

    def __init__(self) -> None:
        self.done: list[str] = []
        self.frames: tuple[Datagram, ...] = ()
        self.sent: list[Mapping[str, tuple[bytes, ...]]] = []
        self.holds: list[Mapping[Address, int]] = []
        self.decisions: list[Decided] = []
        self.accepts = True
        self.error: Exception | None = None

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        self.done.append("drain")
        frames, self.frames = self.frames, ()
        return frames

    def released(self) -> bool:
        return False

    def end_turn(self, run_by_ms: int, frames_can_wait: bool) -> None:
        self.run_by_ms = run_by_ms

    def prepare(self, leave: Leave | None) -> None:
        self.leave = leave

    def send(self, datagrams: Mapping[str, tuple[bytes, ...]]) -> bool:
        self.done.append("send")
        self.sent.append(datagrams)
        return self.accepts

    def hold(self, lifetimes_ms: Mapping[Address, int], at_ms: int) -> None:
        self.done.append("Hold")
        self.holds.append(lifetimes_ms)

    def perform(self, effect: Task, at_ms: int) -> None:
        self.done.append(type(effect).__name__)

    def decided(self, decision: Decided) -> None:
        self.done.append("decided")
        self.decisions.append(decision)

    def changed(self) -> None:
        self.done.append("changed")

    def stopped(self, ending: Ending) -> None:
        self.done.append("stopped")

    def crashed(self, error: Exception) -> None:
        self.error = error


def runner(ports: Ports, **changes: int) -> Runner:
    core = values.desired("r1", **changes).core
    return Runner(Node(core, incarnation=7, epochs={}, now=now()), ports, TimerWheel(lambda lag_ms: None))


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


async def test_later_turns_read_the_sockets_first() -> None:
    ports = Ports()
    r = runner(ports)
    r.turn()
    ports.done.clear()
    r.turn(Held(frozenset()))
    assert ports.done[0] == "drain"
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
    assert "stopped" not in ports.done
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
    assert ports.decisions[-1].after is State.OWNER
    (address,) = ports.holds[-1]
    assert ports.holds[-1][address] >= 1000
    r.turn(Held(frozenset({address})))
    assert "Announce" in ports.done
    r.turn(Stopping())
    assert ports.holds[-1] == {}
    r.turn(Held(frozenset()))
    await until(lambda: r.over)
    assert ports.done[-1] == "stopped"
    count = len(ports.done)
    r.turn()
    assert len(ports.done) == count, "a node that has stopped must take no more turns"


@pytest.mark.rule("LEASE-5")
async def test_no_announcement_without_authority(monkeypatch: pytest.MonkeyPatch) -> None:
    ports = Ports()
    r = runner(ports, keepalive_ms=10, dead_ms=100, init_dead_ms=20)
    monkeypatch.setattr(r.node, "may_hold", lambda at_ms: False)
    r.turn()
    r.turn(Held(frozenset()))
    await until(lambda: ports.holds and ports.holds[-1])
    monkeypatch.setattr(r.node, "step", lambda event, at_ms: (announce,))
    announce = Announce(tuple(ports.holds[-1]))
    r.turn()
    assert "Announce" not in ports.done
    r.end()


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


@pytest.mark.parametrize("observer", ["decided", "changed"])
async def test_failing_observer_does_not_stop_the_runner(
    observer: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    ports = Ports()
    r = runner(ports, keepalive_ms=30, dead_ms=100, init_dead_ms=150)

    def fault(*_: object) -> None:
        raise KeyError("a histogram")

    monkeypatch.setattr(ports, observer, fault)
    r.turn()
    r.turn(Held(frozenset()))
    await until(lambda: ports.holds and ports.holds[-1])
    assert not r.over
    assert ports.error is None
    assert [rec.levelname for rec in caplog.records if "internal error" in rec.getMessage()] == ["ERROR"], (
        "the error must be logged once"
    )
    r.end()
