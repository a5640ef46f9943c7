"""What a daemon does while too many of its clusters are in a handover to begin another."""

from __future__ import annotations

import asyncio
import itertools
from pathlib import Path

import pytest

import virtual_time
from daemon.support.in_process_daemon import at_work, first
from testbed.lan.waiting import TIMEOUT_S
from testbed.netns import ip
from vyos_agent.core.ownership.handover import MovePhase
from vyos_agent.daemon.process import handover_pace
from vyos_agent.daemon.supervisor import Supervisor

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]


def fill_with_hooks(pace: handover_pace.HandoverPace) -> None:
    for number in range(16):
        pace.record(f"c{number}", MovePhase.PREPARING)


@pytest.mark.parametrize(
    ("phase", "at_once"), [(MovePhase.MOVING, 4), (MovePhase.BEFORE_GO, 4), (MovePhase.PREPARING, 16)]
)
async def test_more_handovers_may_wait_for_hooks_than_may_move(
    monkeypatch: pytest.MonkeyPatch, phase: MovePhase, at_once: int
) -> None:
    monkeypatch.setattr(handover_pace, "now", lambda: 0)
    pace = handover_pace.HandoverPace()
    for number in range(at_once):
        await asyncio.wait_for(pace.await_room(), TIMEOUT_S)
        pace.record(f"c{number}", MovePhase.MOVING)
        pace.record(f"c{number}", phase)
    waiting = asyncio.create_task(pace.await_room())
    await asyncio.sleep(0)  # one pass of the loop, in which the task ends if there is room
    assert not waiting.done()
    pace.record("c0", MovePhase.NONE)
    await asyncio.wait_for(waiting, TIMEOUT_S)


@pytest.mark.parametrize(("first_phase", "has_room"), [(MovePhase.PREPARING, False), (MovePhase.MOVING, True)])
async def test_only_a_handover_that_is_stuck_stops_counting(
    monkeypatch: pytest.MonkeyPatch, first_phase: MovePhase, has_room: bool
) -> None:
    monkeypatch.setattr(handover_pace, "CONCURRENT_MAX", 1)
    pace = handover_pace.HandoverPace()
    monkeypatch.setattr(handover_pace, "now", lambda: 0)
    pace.record("edge", first_phase)
    monkeypatch.setattr(handover_pace, "now", lambda: handover_pace.COUNTED_MS)
    pace.record("edge", MovePhase.MOVING)
    waiting = asyncio.create_task(pace.await_room())
    await asyncio.sleep(0)  # one pass of the loop, in which the task ends if there is room
    assert waiting.done() is has_room
    waiting.cancel()


def test_clusters_after_the_deadline_begin_one_after_the_other(monkeypatch: pytest.MonkeyPatch) -> None:
    """All at once would leave no processor time for their addresses."""
    monkeypatch.setattr(handover_pace, "now", lambda: round(1000 * asyncio.get_running_loop().time()))
    begun_ms = []

    async def begin() -> None:
        begun_ms.append(handover_pace.now())

    async def stop() -> int:
        pace = handover_pace.HandoverPace()
        fill_with_hooks(pace)
        began_ms = handover_pace.now()
        with pace.deadline():
            await pace.run_each([begin] * 256)
        return handover_pace.now() - began_ms

    assert virtual_time.run(stop()) < 27_000, "a pod is killed after 30 s"
    assert min(later - earlier for earlier, later in itertools.pairwise(begun_ms)) >= handover_pace.HURRIED_MS


@pytest.mark.parametrize(
    ("phase", "each_s", "most"),
    [(MovePhase.MOVING, 0.4, range(4, 5)), (MovePhase.BEFORE_GO, 2, range(5, 51))],
    ids=["slow processor", "slow host service or mute peer"],
)
def test_stop_hurries_only_past_handovers_that_wait(
    monkeypatch: pytest.MonkeyPatch, phase: MovePhase, each_s: float, most: range
) -> None:
    """With too many that move, the target renews no address, and also loses those that it already has."""
    monkeypatch.setattr(handover_pace, "now", virtual_time.now_ms)
    pace = handover_pace.HandoverPace()
    moving: set[str] = set()
    at_once = []

    async def hand_over() -> None:
        cluster = f"c{len(at_once)}"
        moving.add(cluster)
        at_once.append(len(moving))
        pace.record(cluster, phase)
        await asyncio.sleep(each_s)  # the length of the handover, in virtual time
        pace.record(cluster, MovePhase.NONE)
        moving.remove(cluster)

    async def stop() -> float:
        with pace.deadline():
            await pace.run_each([hand_over] * 256)
        return virtual_time.now_s()

    assert 15 < virtual_time.run(stop()) < 30, "a pod is killed after 30 s"
    assert max(at_once) in most


async def test_edit_that_waits_does_not_hold_up_a_stop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    monkeypatch.setattr(handover_pace, "LEAVING_S", 0.05)
    async with asyncio.timeout(TIMEOUT_S), at_work(tmp_path) as desk:
        await desk.configure(first())
        await desk.owns("edge")
        fill_with_hooks(desk.daemon._shared.pace)  # noqa: SLF001 - the daemon has no public way to its pace
        edit = asyncio.create_task(desk.configure(first(standby=True)))
        await desk.rests()
        assert not edit.done(), "without a stop, the edit must wait"
    assert await edit == []
    assert "192.168.0.123" not in ip("-o", "addr", "show")


async def test_shutdown_waits_only_until_its_deadline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    monkeypatch.setattr(handover_pace, "LEAVING_S", 0.05)
    async with asyncio.timeout(TIMEOUT_S), at_work(tmp_path) as desk:
        await desk.configure(first())
        await desk.owns("edge")
        fill_with_hooks(desk.daemon._shared.pace)  # noqa: SLF001 - the daemon has no public way to its pace
        applied = asyncio.Event()

        async def apply_again(_: Supervisor) -> None:
            applied.set()

        monkeypatch.setattr(Supervisor, "apply_again", apply_again)
        desk.daemon.set_host_shutdown(has_begun=True)
        await applied.wait()
        await desk.rests()
        edit = asyncio.create_task(desk.configure(first(standby=True)))
        await desk.rests()
        assert not edit.done(), "the deadline must end with the step for which it was set"
    await edit
