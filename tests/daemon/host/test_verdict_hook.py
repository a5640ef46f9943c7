"""The hook verdict-changed: its damping, and its independence of the other hooks."""

import asyncio
import itertools
from pathlib import Path

import pytest

from cli.members import group, row, seen
from daemon.support.in_process_daemon import at_work, first
from testbed.lan.waiting import until
from testbed.shell import run
from vyos_agent.daemon.host import hooks, verdict_hook
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.verdict_hook import VerdictDamper
from vyos_api.agent.control_protocol import StatusAnswer
from vyos_api.status import from_daemon, group_verdict
from vyos_api.status.group_verdict import GroupVerdict
from vyos_cluster.views import verdict


def runs(timeline: str, failures: int = 0) -> list[str]:
    """Return the reported sentences for a timeline of words SENTENCE:SECONDS. The first `failures` runs fail."""
    return list(runs_by_second(timeline, failures).values())


def runs_by_second(timeline: str, failures: int = 0) -> dict[int, str]:
    """Like `runs`, with the time of each run."""
    verdicts = []
    for word in timeline.split():
        sentence, _, duration_s = word.partition(":")
        verdicts += [GroupVerdict(sentence, outline=sentence, is_healthy=sentence in ("ok", "moved"))] * int(duration_s)
    damper = VerdictDamper(verdicts[0], 0)
    reported = {}
    for now_s, current in enumerate(verdicts):
        damper.observe(current, now_s)
        if damper.is_due(now_s):
            damper.begin_run(now_s)
            reported[now_s] = damper.verdict.sentence
            if len(reported) <= failures:
                damper.run_failed(now_s)
    return reported


@pytest.mark.parametrize(
    ("timeline", "reported"),
    [
        ("starting:30 syncing:20 ok:600", ""),
        ("starting:3 ok:5 moved:600", ""),
        ("starting:30 down:600", "down"),
        ("ok:2 down:20", "down"),
        ("ok:600 down:5 ok:600 down:5 ok:600", ""),
        ("ok:600 down:15 ok:15", "down ok"),
        ("ok:600 down:600 starting:30 syncing:20 ok:600", "down ok"),
        ("ok:600 down:600 worse:600", "down worse"),
        ("ok:600 moved:15", "moved"),
    ],
)
def test_only_lasting_changes_are_reported(timeline: str, reported: str) -> None:
    assert runs(timeline) == reported.split()


@pytest.mark.parametrize(
    ("timeline", "reported"),
    [
        ("ok:100 down:100 ok:100", {110: "down", 210: "ok"}),
        ("ok:100 moved:100", {110: "moved"}),
        ("down:200", {60: "down"}),
        ("ok:100 down:101 worse:100", {110: "down", 260: "worse"}),
    ],
)
def test_news_takes_ten_seconds_and_other_changes_a_minute(timeline: str, reported: dict[int, str]) -> None:
    assert runs_by_second(timeline) == reported


def test_many_changes_are_reported_four_times_and_then_once_a_minute() -> None:
    times_s = list(runs_by_second("ok:60 down:11 ok:11 down:11 ok:11 down:60 ok:60 down:60"))
    assert times_s == [70, 81, 92, 103, 130, 190, 250]


def test_fast_flapping_is_one_fault() -> None:
    assert runs(f"ok:60 {'down:3 ok:3 ' * 100} ok:60") == ["down", "ok"]


@pytest.mark.parametrize("last", ["ok", "down", "worse"])
def test_slow_flapping_is_limited_and_ends_with_the_last_verdict(last: str) -> None:
    reported = runs(f"ok:60 {'down:15 ok:15 ' * 20} {last}:120")
    assert len(reported) <= 4 + 12, "four at once, and one in each of the twelve minutes"
    assert reported[-1] == last


def test_failed_run_is_retried_a_few_times_unless_it_is_outdated() -> None:
    assert runs("ok:60 down:9000", failures=1) == ["down"] * 2
    times_s = runs_by_second("ok:60 down:9000", failures=99)
    assert [(later_s - run_s) / 60 for run_s, later_s in itertools.pairwise(times_s)] == [1, 2, 4, 8, 16]
    assert runs("ok:60 down:20 ok:9000", failures=1) == ["down", "ok"]


def messages_on(node: str, *timeline: tuple[str, str, int]) -> list[tuple[int, str | None, bool]]:
    """Return the second, the owner and the health of each message on `node`.

    A step of the timeline has the owner, its condition (serving, starting, or "starting alone"), and the seconds.
    """
    verdicts = []
    for owner, condition, duration_s in timeline:
        standby = "r2" if owner == "r1" else "r1"
        is_starting = condition != "serving"
        is_alone = condition == "starting alone"
        rows = row(owner, "Owner", awaitsServices=is_starting), row(standby, None if is_alone else "Standby")
        own = {"services": [], "undecided": ["ipsec.service"]} if is_starting and node == owner else {}
        peers = {standby if node == owner else owner: "Dead" if is_alone else "Alive"}
        (summary,) = from_daemon.groups(seen(node, group(owner, *rows, **own), **peers))
        verdicts += [group_verdict.of_daemon(summary, has_rejection=False)] * duration_s
    damper = VerdictDamper(verdicts[0], 0)
    sent = []
    for now_s, current in enumerate(verdicts):
        damper.observe(current, now_s)
        if damper.is_due(now_s):
            damper.begin_run(now_s)
            sent.append((now_s, damper.verdict.owner, damper.verdict.is_healthy))
    return sent


@pytest.mark.parametrize("node", ["r1", "r2"])
def test_start_within_its_timeout_sends_nothing_and_a_move_is_reported_once_it_is_served(node: str) -> None:
    assert messages_on(node, ("r1", "starting", 65), ("r1", "serving", 200)) == []
    move = ("r1", "serving", 100), ("r2", "starting", 90), ("r2", "serving", 200)
    assert messages_on(node, *move) == [(190, "r2", True)]


def test_start_does_not_delay_the_news_of_a_dead_owner() -> None:
    assert messages_on("r2", ("r1", "serving", 100), ("r2", "starting alone", 50)) == [(110, "r2", False)]


def test_standby_reports_services_that_stay_down_and_their_repair() -> None:
    sent = messages_on("r2", ("r1", "serving", 100), ("r1", "starting", 300), ("r1", "serving", 100))
    assert sent == [(204, "r1", False), (410, "r1", True)]


async def test_status_is_not_read_without_the_hook(tmp_path: Path) -> None:
    was_read = asyncio.Event()

    async def read_status() -> StatusAnswer:
        was_read.set()
        raise AssertionError

    programs = hooks.Hooks(tmp_path, ChildProcesses())
    watching = asyncio.create_task(verdict_hook.watch(programs, read_status, lambda cluster: ()))
    await programs.scan()
    await programs.scan()
    watching.cancel()
    await programs.close()
    assert not was_read.is_set()


@pytest.mark.usefixtures("own_netns")
async def test_hook_gets_the_sentence_of_status_and_runs_beside_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It starts while acquire runs, which survives. It then hangs, and release runs anyway."""

    def install(name: str, script: str) -> None:
        (tmp_path / name).write_text(f"#!/bin/sh\ncd {tmp_path}\n{script}\n")
        (tmp_path / name).chmod(0o755)

    run("ip", "address", "add", "192.168.0.1/24", "dev", "eth0")
    monkeypatch.setattr(hooks, "SCAN_S", 0.05)
    monkeypatch.setattr(verdict_hook, "POLL_S", 0.05)
    monkeypatch.setattr(verdict_hook, "TRANSIT_S", 0.1)
    install("acquire", "until [ -e message ]; do sleep 0.05; done; touch acquired")
    install("release", "kill -0 $(cat pid) && touch released")
    async with at_work(tmp_path / "state", tmp_path) as desk:
        await desk.configure(first())
        await desk.owns("edge")
        record = 'echo "$VYOS_CLUSTER_HEALTHY $VYOS_CLUSTER_VERDICT" >new; mv new message'
        install("verdict-changed", f"echo $$ >pid; {record}; sleep 600")
        await until((tmp_path / "acquired").exists)
        printed = verdict.of_daemon(from_daemon.groups(await desk.daemon.reports.status(None, 0)), [], [])
        assert (tmp_path / "message").read_text() == f"0 {printed.splitlines()[0]}\n"
        await desk.configure()
        await until((tmp_path / "released").exists)
