"""Health checks: verdicts, TCP and HTTP servers of all kinds, executables, and when a check runs."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import itertools
import os
import resource
import socket
import statistics
import subprocess
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from unittest import mock

import pytest

import virtual_time
from daemon.support import values
from testbed.lan.waiting import until
from vyos_agent.core.election.damping import Damping
from vyos_agent.core.events import Checked, Results
from vyos_agent.daemon.health import probes
from vyos_agent.daemon.health import scheduled_check as scheduled_module
from vyos_agent.daemon.health.checks import Checks, ClusterChecks, Problems
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import NO_DIRECTORY, Hooks
from vyos_agent.daemon.host.services import HostServices
from vyos_api.agent.node_config import Check, ExecProbe, HttpProbe, TcpProbe, UnitProbe
from vyos_api.problem_kinds import CHECK_WAITS

LOCAL = "127.0.0.1"


# -- verdicts


def feed(verdict: Damping, results: str, at_ms: int = 0) -> str:
    """Feed results ("+" for success), and return the verdict after each."""
    verdicts = ""
    for result in results:
        verdict.record(result == "+", at_ms)
        verdicts += {None: "?", True: "+", False: "-"}[verdict.passes]
    return verdicts


@pytest.mark.parametrize(
    ("results", "verdicts"),
    [
        ("+", "+"),
        ("--+", "??+"),
        ("---", "??-"),
        ("+--+--+---", "+++++++++-"),
        ("---+-+-++", "??------+"),
    ],
)
def test_consecutive_results_change_the_verdict(results: str, verdicts: str) -> None:
    assert feed(Damping(fall=3, rise=2), results) == verdicts


def test_flapping_check_needs_more_successes_each_time() -> None:
    verdict, needed = Damping(fall=1, rise=2), []
    feed(verdict, "+-")
    for _ in range(8):
        count = 0
        while verdict.passes is False:
            feed(verdict, "+")
            count += 1
        needed.append(count)
        feed(verdict, "-")
    assert needed == [2, 4, 8, 16, 32, 64, 64, 64]


@pytest.mark.parametrize(("calm_s", "verdicts"), [(599, "---+"), (600, "-+++")])
def test_failure_is_forgotten_after_ten_minutes(calm_s: int, verdicts: str) -> None:
    verdict = Damping(fall=1, rise=2)
    feed(verdict, "+-++")
    feed(verdict, "-", at_ms=calm_s * 1000)
    assert feed(verdict, "++++", at_ms=calm_s * 1000) == verdicts


# -- servers


Answer = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@contextlib.asynccontextmanager
async def server(answer: Answer, address: str = LOCAL, port: int = 0) -> AsyncIterator[int]:
    """Run a TCP server, and yield its port."""
    tasks = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        tasks.add(task)
        with contextlib.suppress(OSError, asyncio.CancelledError):
            await answer(reader, writer)
        writer.transport.abort()

    listener = await asyncio.start_server(serve, address, port)
    try:
        yield listener.sockets[0].getsockname()[1]
    finally:
        listener.close()
        for task in tasks:
            task.cancel()


def says(*lines: str, then: str = "") -> Answer:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write("\r\n".join((*lines, "", then)).encode())
        await writer.drain()

    return answer


async def test_tcp_check() -> None:
    async def hangs_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.transport.abort()

    async with server(hangs_up) as port:
        assert await probes.tcp(TcpProbe(LOCAL, port)) == ""
    assert await probes.tcp(TcpProbe(LOCAL, port)) == f"port {port}: Connection refused"
    async with server(hangs_up, "::1") as port:
        assert await probes.tcp(TcpProbe("::1", port)) == ""


@pytest.mark.threat("EDITOR-2")
@pytest.mark.parametrize(
    ("line", "expect", "problem"),
    [
        ("HTTP/1.1 200 OK", None, ""),
        ("HTTP/1.0 302 Found", None, ""),
        ("HTTP/1.1 204 No Content", 204, ""),
        ("HTTP/1.1 200 OK", 204, "200"),
        ("HTTP/1.1 503 Service Unavailable", None, "503"),
        ("HTTP/1.1 401 Unauthorized", 401, ""),
        (f"HTTP/1.1 103 Early Hints\r\nLink: </{'a' * 2_000}>\r\n\r\nHTTP/1.1 200 OK", None, ""),
        ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 \n\nHTTP/1.1 503 Busy", None, "503"),
        ("HTTP/1.1 103 Early Hints\r\n\r\n" * 9 + "HTTP/1.1 200 OK", None, "103"),
        ("SSH-2.0-OpenSSH_9.2", None, "not HTTP"),
        ("", None, "not HTTP"),
        ("HTTP/1.1 " + "2" * 10_000, None, "not HTTP"),
    ],
    ids=lambda value: str(value)[:20],
)
async def test_http_check_status_codes(line: str, expect: int | None, problem: str) -> None:
    async with server(says(line, "Content-Length: 0")) as port:
        result = await probes.http(HttpProbe(LOCAL, port, "/healthz", "www", expect=expect))
    assert problem in result if problem else not result


async def test_http_request() -> None:
    requests = []

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")

    async with server(answer) as port:
        await probes.http(HttpProbe(LOCAL, port, "/a?b=c", "www.example.org:81"))
    assert requests == [
        b"GET /a?b=c HTTP/1.1\r\nHost: www.example.org:81\r\nUser-Agent: vyos-cluster\r\nConnection: close\r\n\r\n"
    ]


async def test_server_that_floods_or_keeps_the_connection_open() -> None:
    """Only the status line counts, and the rest costs neither time nor memory."""

    async def floods(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n")
        while True:
            writer.write(bytes(100_000))
            await writer.drain()

    async def keeps(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.sleep(60)

    for answer in (floods, keeps):
        async with server(answer) as port:
            at = time.monotonic()
            assert await probes.http(HttpProbe(LOCAL, port, "/", "www")) == ""
            assert time.monotonic() - at < 30, "the server keeps the connection for a minute"


async def test_https_check_accepts_self_signed_certificates(tmp_path: Path) -> None:
    """Self-signed certificates are normal inside a router."""
    import ssl

    key, certificate = tmp_path / "key", tmp_path / "certificate"
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=x", "-days", "1"]
    files = ["-keyout", str(key), "-out", str(certificate)]
    await asyncio.to_thread(subprocess.run, [*command, *files], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await writer.drain()
        writer.transport.abort()

    listener = await asyncio.start_server(answer, LOCAL, 0, ssl=context)
    port = listener.sockets[0].getsockname()[1]
    for host in ("www.example.org", "www.example.org:8443", LOCAL, "[::1]:8443", "::1"):
        assert await probes.http(HttpProbe(LOCAL, port, "/", host, tls=True)) == "", host
    assert "port" in await probes.http(HttpProbe(LOCAL, port, "/", ".www", tls=True)), "TLS cannot send this name"
    listener.close()
    async with server(ok) as port:
        assert "port" in await probes.http(HttpProbe(LOCAL, port, "/", "www", tls=True)), "a server without TLS"


# -- the thread of the checks


class Desk:
    """The checks of one cluster, and what they report."""

    def __init__(self, hooks: Path | None = None) -> None:
        self.directory = hooks
        self.hooks = Hooks(hooks, ChildProcesses())
        self.checks = Checks(self.hooks, HostServices(), lambda name: None)
        self.results: Results = {}
        self.problems: Problems = {}
        self.recovering: frozenset[tuple[str, str]] = frozenset()
        self.answers = 0
        self.watch: ClusterChecks = self.checks.open("edge", self._note)

    def _note(self, checked: Checked, problems: Problems) -> None:
        self.results = checked.results
        self.recovering = checked.recovering
        self.problems = problems
        self.answers += 1

    def set(self, *checks: Check) -> None:
        self.watch.set(values.config("r1", values.group("cluster", checks=checks)))

    def passes(self, name: str = "web") -> bool | None:
        return self.results.get("cluster", {}).get(name)

    def problem(self, name: str = "web") -> str:
        return self.problems.get("cluster", {}).get(name, "")


@pytest.fixture
async def desk(tmp_path: Path) -> AsyncIterator[Desk]:
    directory = tmp_path / "hooks"
    directory.mkdir()
    made = Desk(directory)
    yield made
    made.watch.close()
    await made.checks.close()
    await made.hooks.close()


def check(probe: TcpProbe | HttpProbe | ExecProbe | UnitProbe, name: str = "web", **changes: object) -> Check:
    fields = {"interval_ms": 20, "timeout_ms": 200, "fall": 2, "rise": 2, **changes}
    return Check(name, probe, **fields)  # type: ignore[arg-type]


async def ok(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(b"HTTP/1.1 200 OK\r\n\r\n")


@pytest.mark.parametrize(
    ("probe", "named"),
    [(ExecProbe("healthy"), NO_DIRECTORY.fact), (UnitProbe("haproxy.service"), "agents.hostServices.enabled")],
)
async def test_check_without_access_to_the_host_says_so(
    probe: ExecProbe | UnitProbe, named: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={tmp_path}/absent")
    desk = Desk(hooks=None)
    try:
        desk.set(check(probe, timeout_ms=20))  # shorter than the delay between two attempts to connect
        await until(lambda: desk.passes() is False)
        assert named in desk.problem()
    finally:
        desk.watch.close()
        await desk.checks.close()
        await desk.checks.services.close()


async def test_checks_run_although_their_thread_could_not_start_at_first(desk: Desk) -> None:
    start = threading.Thread.start
    errors = [RuntimeError("can't start new thread")]

    def start_at_the_limit_of_pids(thread: threading.Thread) -> None:
        if thread.name == "checks" and errors:
            raise errors.pop()
        start(thread)

    with mock.patch.object(threading.Thread, "start", start_at_the_limit_of_pids):
        desk.set(check(TcpProbe(LOCAL, 1)))
        await until(lambda: desk.passes() is False)
    assert not errors


@pytest.mark.rule("CHECK-11")
async def test_repeat_of_a_failed_check_shows_whether_it_still_fails(desk: Desk) -> None:
    async def is_recovering_after_a_repeat() -> bool:
        done = asyncio.get_running_loop().create_future()
        desk.watch.repeat_failed("cluster", ["web"], lambda: done.set_result(desk.recovering))
        return ("cluster", "web") in await done

    with socket.socket() as backend:
        backend.bind((LOCAL, 0))
        _, port = backend.getsockname()
        desk.set(check(TcpProbe(LOCAL, port), interval_ms=60_000, timeout_ms=10_000, fall=1))
        await until(lambda: desk.passes() is False)
        assert not await is_recovering_after_a_repeat()
        backend.listen()
        assert await is_recovering_after_a_repeat()
    assert not await is_recovering_after_a_repeat()


@pytest.mark.rule("CHECK-12")
@pytest.mark.parametrize(("recovers", "named"), [(True, {"web"}), (False, set())])
async def test_standby_names_a_check_only_if_it_has_recovered(desk: Desk, recovers: bool, named: set[str]) -> None:
    async def recheck() -> frozenset[str]:
        reply = asyncio.get_running_loop().create_future()
        desk.watch.recheck("cluster", reply.set_result)
        return frozenset(await reply)

    with socket.socket() as backend:
        backend.bind((LOCAL, 0))
        _, port = backend.getsockname()
        web = functools.partial(check, TcpProbe(LOCAL, port), interval_ms=60_000, timeout_ms=10_000, rise=1)
        desk.set(web(fall=1))
        await until(lambda: desk.passes() is False)
        if recovers:
            backend.listen()
            desk.set(web(fall=3))  # an edit runs the check at once, and keeps its past
            await until(lambda: desk.passes() is True)
        assert await recheck() == named


async def after_runs(runs: str, **settings: int) -> scheduled_module.ScheduledCheck:
    """Return a stopped check that has had these runs: + for one that passed, and - for one that failed."""
    results = ["" if run == "+" else "down" for run in runs]

    async def probe() -> str | None:
        return results.pop(0)

    spec = check(TcpProbe(LOCAL, 1), interval_ms=60_000, **settings)
    scheduled = scheduled_module.ScheduledCheck("edge/cluster", spec, lambda: None)
    scheduled.start(spec, probe, 0)
    while results:
        await scheduled.recheck()
    scheduled.stop()
    return scheduled


@pytest.mark.rule("CHECK-12")
@pytest.mark.parametrize(
    ("earlier_runs", "is_recent"), [("+++", False), ("+--", True), ("+-++", True), ("+--+++", False)]
)
async def test_failed_run_is_recent_for_fall_runs(earlier_runs: str, is_recent: bool) -> None:
    scheduled = await after_runs(f"{earlier_runs}+", fall=3)
    assert (scheduled.passes, scheduled.has_failed_recently) == (True, is_recent)


@pytest.mark.parametrize(
    ("runs", "is_recovering"), [("--+", True), ("--+-", False), ("--++--++-", True), ("--++--++--", False)]
)
async def test_one_passed_run_excuses_no_later_failure(runs: str, is_recovering: bool) -> None:
    scheduled = await after_runs(runs)
    assert (scheduled.passes, scheduled.is_recovering) == (False, is_recovering)


@pytest.mark.parametrize(
    ("runs", "problem"),
    [
        ("--", "down"),
        ("--+", CHECK_WAITS),
        ("--+-", "down"),
        ("--+-+", "down"),  # alternating results must not change the status in each run
        ("--+-++", CHECK_WAITS),
        ("--+++", ""),
        ("--+-+++--+", CHECK_WAITS),
    ],
)
async def test_check_that_waits_for_its_successes_quotes_no_old_error(runs: str, problem: str) -> None:
    assert (await after_runs(runs, rise=3)).problem == problem


WEB = "Service default/web"
FLAPS = "+" + ("--" + "+" * 40) * 5 + "--"
"""Runs after which a check needs 64 successes."""


@pytest.mark.parametrize(
    ("name", "runs", "needed"),
    [
        pytest.param(WEB, "--" + "+" * 52 + "--", 2, id="a deploy"),
        pytest.param(WEB, "--" + "+" * 45 + "--", 4, id="a pod that flaps"),
        pytest.param(WEB, FLAPS, 52, id="a steady pod ends the wait"),
        pytest.param(WEB, FLAPS + "+" * 55 + "--", 2, id="a deploy after flapping"),
        pytest.param(WEB, FLAPS + "-" * 310, 52, id="a crash loop"),
        pytest.param(WEB, FLAPS + "-" * 610, 2, id="flapping long ago"),
        pytest.param("web", "--" + "+" * 90 + "--", 4, id="a check of the spec"),
        pytest.param("kube-proxy health", "--" + "+" * 90 + "--", 4, id="kube-proxy"),
    ],
)
def test_only_a_pod_that_flaps_earns_a_penalty(
    name: str, runs: str, needed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scheduled_module, "now", virtual_time.now_ms)

    async def probe() -> str:
        second = round(virtual_time.now_s())
        return "down" if runs[second : second + 1] == "-" else ""

    async def count_successes() -> int:
        spec = check(TcpProbe(LOCAL, 1), name, interval_ms=1_000)
        scheduled = scheduled_module.ScheduledCheck("edge/cluster", spec, lambda: None)
        scheduled.start(spec, probe, 0)
        await asyncio.sleep(len(runs) - 0.5)
        successes = 0
        while not scheduled.passes:
            await asyncio.sleep(1)
            successes += 1
        scheduled.stop()
        return successes

    assert virtual_time.run(count_successes()) == needed


@pytest.mark.parametrize(("errors", "passes"), [(2, True), (3, False)])
async def test_probe_that_raises_is_an_ordinary_failed_run(errors: int, passes: bool) -> None:
    probe = mock.AsyncMock(side_effect=["", *[KeyError] * errors])
    spec = check(TcpProbe(LOCAL, 1), interval_ms=60_000, fall=3)
    scheduled = scheduled_module.ScheduledCheck("edge/cluster", spec, lambda: None)
    scheduled.start(spec, probe, 0)
    for _ in range(1 + errors):
        await scheduled.recheck()
    scheduled.stop()
    assert (scheduled.passes, bool(scheduled.problem)) == (passes, not passes)


async def test_tcp_check_without_a_free_descriptor_names_the_cause() -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    _, hard_limit = limits
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, hard_limit))
    try:
        problem = await probes.tcp(TcpProbe(LOCAL, 1))
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert os.strerror(errno.EMFILE) in problem


async def test_doubled_rise_ends_when_the_group_has_no_owner() -> None:
    results = ["", "down", "", "down", ""]

    async def probe() -> str | None:
        return results.pop(0)

    spec = check(TcpProbe(LOCAL, 1), interval_ms=60_000, fall=1, rise=1, on_failure="Release")
    scheduled = scheduled_module.ScheduledCheck("edge/cluster", spec, lambda: None)
    scheduled.start(spec, probe, 0)
    assert [await scheduled.recheck() for _ in range(5)] == [True, False, True, False, True]
    with_owner = scheduled.passes
    scheduled.set_ownerless(is_ownerless=True)
    scheduled.stop()
    assert (with_owner, scheduled.passes) == (False, True)


@pytest.mark.parametrize(
    ("group", "status", "later_ms", "passes"),
    [
        ("cluster", 200, 20_000, True),
        ("other", 200, 0, False),
        ("cluster", 200, 31_000, False),
        ("cluster", 503, 0, False),
    ],
)
async def test_pod_of_a_service_outlasts_only_a_restart_of_kube_proxy(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, group: str, status: int, later_ms: int, passes: bool
) -> None:
    desk.watch.proxy_may_restart = frozenset({group})
    name = "Service default/web"
    async with server(ok) as port:
        probe = HttpProbe(LOCAL, port, "/healthz", "localhost")
        desk.set(check(probe, name), check(probe, fall=10), check(probe, "slow", fall=25))
        await until(lambda: desk.passes(name) and desk.passes() and desk.passes("slow"))
    async with server(says(f"HTTP/1.1 {status} Status", ""), port=port):
        await until(lambda: desk.passes(name) is (status == 200))
    await until(lambda: desk.passes() is False)  # so no success is still in flight when the clock jumps
    monkeypatch.setattr(probes, "now", lambda now=probes.now: now() + later_ms)
    await until(lambda: desk.passes("slow") is False)
    assert desk.passes(name) is passes


async def test_pod_of_a_service_outlasts_a_kube_proxy_that_ends_during_a_request() -> None:
    async def hangs_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")

    async with server(says("HTTP/1.1 200 OK", "")) as port:
        probe = probes.ServiceProbe(HttpProbe(LOCAL, port, "/healthz", "localhost"), may_restart=lambda: True)
        assert await probe() == ""
    async with server(hangs_up, port=port):
        assert await probe() == ""
    assert await probe() == ""


async def test_check_follows_a_server_that_stops_and_restarts(desk: Desk) -> None:
    async with server(ok) as port:
        desk.set(check(TcpProbe(LOCAL, port)))
        await until(lambda: desk.passes() is True)
    await until(lambda: desk.passes() is False)
    assert desk.problem() == f"port {port}: Connection refused"
    async with server(ok, port=port):
        await until(lambda: desk.passes() is True)
    assert desk.problem() == ""


@pytest.mark.parametrize(
    ("results", "reported"),
    [
        (["refused", "refused", "503", "503", "503"], ["refused", "503"]),
        (["refused", "refused", "503", "refused", "503", "refused"], ["refused"]),
        (["refused", "refused", "503", "", "503", "", "503"], ["refused", CHECK_WAITS, "503"]),
        (["", "refused", "", "refused"], [""]),
    ],
)
async def test_failed_check_reports_a_new_cause_that_lasts(results: list[str], reported: list[str]) -> None:
    left: list[str | None] = [*results, None]  # when None is taken, all results have been processed
    problems: list[str] = []

    async def probe() -> str | None:
        return left.pop(0) if left else None

    spec = check(TcpProbe(LOCAL, 1), interval_ms=1)
    scheduled = scheduled_module.ScheduledCheck("edge/cluster", spec, lambda: problems.append(scheduled.problem))
    scheduled.start(spec, probe, 0)
    await until(lambda: not left)
    scheduled.stop()
    assert [problem for problem, _ in itertools.groupby(problems)] == reported


async def assert_runs_time_out(
    desk: Desk, probe: TcpProbe | HttpProbe | ExecProbe, starts_s: Callable[[], list[float]]
) -> None:
    """Assert that each run of a hanging check gets its timeout, and no more. `starts_s()` returns when they began.

    The interval is so short that each run follows the previous one at once. A busy machine makes runs longer, so this
    waits for one that has ended in time.
    """
    began_s = time.monotonic()
    desk.set(check(probe, timeout_ms=200, fall=2))
    await until(lambda: desk.passes() is False)
    assert time.monotonic() - began_s >= 2 * 0.2
    await until(lambda: any(0.15 < later_s - start_s < 0.3 for start_s, later_s in itertools.pairwise(starts_s())))
    assert "0.2 s" in desk.problem()


async def test_hanging_server_fails_the_check_at_the_timeout(desk: Desk) -> None:
    starts_s: list[float] = []

    async def hangs(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        starts_s.append(time.monotonic())
        await asyncio.sleep(60)

    async with server(hangs) as port:
        await assert_runs_time_out(desk, HttpProbe(LOCAL, port, "/", "www"), lambda: starts_s)


async def test_hanging_connect_fails_the_check_at_the_timeout(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    starts_s: list[float] = []

    async def hangs(probe: TcpProbe) -> None:
        starts_s.append(time.monotonic())
        await asyncio.sleep(60)

    monkeypatch.setattr(probes, "tcp", hangs)  # a server cannot see the connections that it does not accept
    await assert_runs_time_out(desk, TcpProbe(LOCAL, 1), lambda: starts_s)


def test_interval_counts_from_the_start_of_a_run() -> None:
    starts_s: list[float] = []

    async def probe() -> str:
        starts_s.append(virtual_time.now_s())
        await asyncio.sleep(0.5)
        return ""

    async def main() -> None:
        spec = check(TcpProbe(LOCAL, 1), interval_ms=2_000, timeout_ms=1_000)
        scheduled_module.ScheduledCheck("edge/cluster", spec, lambda: None).start(spec, probe, 0)
        await asyncio.sleep(7)

    virtual_time.run(main())
    assert starts_s == pytest.approx([0, 2, 4, 6])


async def test_edit_keeps_existing_results(desk: Desk) -> None:
    async with server(ok) as port, server(ok) as other:
        probe = TcpProbe(LOCAL, port)
        desk.set(check(probe), check(probe, "gone"))
        await until(lambda: desk.passes() and desk.passes("gone"))
        answers = desk.answers
        desk.set(check(TcpProbe(LOCAL, other), interval_ms=60_000), check(probe, "new"))
        await until(lambda: desk.answers > answers)
        assert (desk.passes(), desk.passes("gone")) == (True, None)
        await until(lambda: desk.passes("new"))
        desk.set()
        await until(lambda: desk.results == {})


async def test_closed_cluster_reports_nothing(desk: Desk) -> None:
    async with server(ok) as port:
        desk.set(check(TcpProbe(LOCAL, port)))
        await until(desk.passes)
        desk.watch.close()
        answers = desk.answers
    await asyncio.sleep(0.2)
    assert desk.answers == answers


async def test_check_that_runs_only_on_the_owner(desk: Desk) -> None:
    """It passes on the other members."""
    requests: list[float] = []

    async def count(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(time.monotonic())

    async with server(count) as port:
        desk.set(check(TcpProbe(LOCAL, port), when="Owner"))
        await until(desk.passes)
        await asyncio.sleep(0.1)
        assert requests == []
        desk.watch.own("cluster", owns=True)
        await until(lambda: requests)
    await until(lambda: desk.passes() is False)
    desk.watch.own("cluster", owns=False)
    count_before = len(requests)
    async with server(count, port=port):
        await asyncio.sleep(0.1)
    assert len(requests) <= count_before + 1, "only a run that had begun may arrive"


def test_failed_check_of_a_previous_owner_passes_after_30_s_and_then_later(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduled_module, "now", virtual_time.now_ms)

    async def fails() -> str:
        return "down"

    async def main() -> list[float]:
        changed = asyncio.Event()
        spec = check(TcpProbe(LOCAL, 1), when="Owner")
        scheduled = scheduled_module.ScheduledCheck("edge/cluster", spec, changed.set)
        scheduled.start(spec, fails, 0)
        waits_s = []
        for _ in range(9):
            scheduled.own(owns=True)
            await asyncio.sleep(1)
            scheduled.own(owns=False)
            released_s = virtual_time.now_s()
            changed.clear()
            await changed.wait()
            assert (scheduled.passes, scheduled.problem) == (True, "")
            waits_s.append(virtual_time.now_s() - released_s)
        return waits_s

    assert virtual_time.run(main()) == pytest.approx([30, 60, 120, 240, 480, 960, 1_920, 3_600, 3_600], abs=0.1)


def test_edit_of_a_check_does_not_prolong_the_failure_of_a_previous_owner(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduled_module, "now", virtual_time.now_ms)
    probe = mock.AsyncMock(return_value="down")

    async def main() -> None:
        mistyped = check(TcpProbe(LOCAL, 8008), when="Owner")
        scheduled = scheduled_module.ScheduledCheck("edge/cluster", mistyped, lambda: None)
        scheduled.start(mistyped, probe, 0)
        scheduled.own(owns=True)
        await asyncio.sleep(1)
        scheduled.own(owns=False)
        await asyncio.sleep(20)
        scheduled.start(check(TcpProbe(LOCAL, 8080), when="Owner"), probe, 0)
        await asyncio.sleep(5)
        assert scheduled.passes is False, "it must not outrank an owner that is still recovering"
        await asyncio.sleep(10)
        assert scheduled.passes is True
        scheduled.stop()

    virtual_time.run(main())


async def cost(seconds: float) -> tuple[float, float, float]:
    """Return the used share of a core in percent, and how late the event loop is in ms: the median and the most."""
    loop, late_ms = asyncio.get_running_loop(), []
    used, at = time.process_time(), loop.time()
    while loop.time() < at + seconds:
        due = loop.time() + 0.01
        await asyncio.sleep(0.01)
        late_ms.append(1000 * (loop.time() - due))
    return 100 * (time.process_time() - used) / (loop.time() - at), statistics.median(late_ms), max(late_ms)


@pytest.mark.e2e_long
async def test_hundreds_of_checks_need_little_cpu_time(desk: Desk) -> None:
    """200 checks each second, of which one hangs and one floods its output. The limits allow for a busy machine."""
    write(desk, "sleep 4713", "hangs")
    write(desk, "yes", "floods")
    before = await cost(2)
    # The kernel accepts the connections, so that only the checks are measured
    with socket.create_server((LOCAL, 0), backlog=4096) as server:
        tcp = TcpProbe(LOCAL, server.getsockname()[1])
        probes = [ExecProbe("hangs"), ExecProbe("floods"), *[tcp] * 198]
        checks = [check(probe, f"c{i}", interval_ms=1_000) for i, probe in enumerate(probes)]
        groups = [values.group(f"g{i}", checks=tuple(checks[i : i + 8])) for i in range(0, 200, 8)]
        desk.watch.set(values.config("r1", *groups))
        await until(lambda: sum(map(len, desk.results.values())) == 200)
        share, median_ms, most_ms = await cost(5)
    assert (desk.results["g0"]["c0"], desk.results["g0"]["c1"]) == (False, False)
    print(f"200 checks at 1 s: {share:.1f} % of a core, loop late by {median_ms:.1f} ms, at most {most_ms:.1f} ms")
    print("without checks: {:.1f} % of a core, loop late by {:.1f} ms, at most {:.1f} ms".format(*before))
    assert share < 60
    assert median_ms < 100


# -- executables


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="hooks must belong to root")


def write(desk: Desk, text: str, name: str = "check-web") -> Path:
    assert desk.directory is not None
    path = desk.directory / name
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


@needs_root
async def test_executable_check(desk: Desk, tmp_path: Path) -> None:
    log = tmp_path / "log"
    write(desk, f'echo "$*" >> {log}; env | grep VYOS | sort >> {log}; test -e {tmp_path}/works')
    (tmp_path / "works").touch()
    desk.set(check(ExecProbe("check-web"), timeout_ms=30_000))
    await until(desk.passes)
    words = ["CHECK=web", "CLUSTER=edge", "EVENT=check", "GROUP=cluster", "NODE=r1"]
    assert log.read_text().splitlines()[:6] == ["check edge cluster", *(f"VYOS_CLUSTER_{word}" for word in words)]
    (tmp_path / "works").unlink()
    await until(lambda: desk.passes() is False)
    assert desk.problem() == "check-web: exit code 1"


@needs_root
@pytest.mark.parametrize(
    "text", ["yes s3cret", "trap '' TERM; echo s3cret; sleep 4713 & wait; sleep 4713"], ids=["floods", "hangs"]
)
async def test_executable_is_killed_at_the_timeout_and_its_output_is_not_reported(
    desk: Desk, tmp_path: Path, text: str
) -> None:
    starts = tmp_path / "starts"
    starts.touch()
    write(desk, f"date +%s.%N >> {starts}; {text}")
    await assert_runs_time_out(desk, ExecProbe("check-web"), lambda: list(map(float, starts.read_text().split())))
    assert "s3cret" not in desk.problem()


@needs_root
async def test_failed_executable_reports_its_exit_code_and_not_its_output(desk: Desk) -> None:
    write(desk, "echo s3cret; exit 3")
    desk.set(check(ExecProbe("check-web"), timeout_ms=30_000))
    await until(lambda: desk.passes() is False)
    assert "exit code 3" in desk.problem()
    assert "s3cret" not in desk.problem()


@needs_root
async def test_executable_that_cannot_be_run(desk: Desk) -> None:
    desk.set(check(ExecProbe("check-web")))
    await until(lambda: desk.passes() is False)
    assert str(desk.directory) in desk.problem()
    other = Desk()
    other.set(check(ExecProbe("check-web")))
    await until(lambda: other.passes() is False)
    assert NO_DIRECTORY.fact in other.problem()
    other.watch.close()
    await other.checks.close()


def test_run_that_does_not_end_fails_and_is_not_repeated() -> None:
    """A process that waits for a dead disk cannot be killed. Each timeout, plus a second, counts as a failed run."""
    starts_s: list[float] = []

    async def never() -> str:
        starts_s.append(virtual_time.now_s())
        await asyncio.sleep(600)
        return ""

    async def main() -> None:
        changed = asyncio.Event()
        spec = check(ExecProbe("check-web"), timeout_ms=5_000, fall=2)
        scheduled = scheduled_module.ScheduledCheck("edge/cluster", spec, changed.set)
        scheduled.start(spec, never, 0)
        await changed.wait()
        assert (scheduled.passes, virtual_time.now_s()) == (False, pytest.approx(12))
        assert "5 s" in scheduled.problem

    virtual_time.run(main())
    assert starts_s == [0]


async def test_check_that_could_not_run_keeps_its_result(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    """While systemd is restarted, no executable can be run."""
    answers: list[str | None] = ["", None, None, None, None, None, "exit code 1", "exit code 1"]

    async def canned(*arguments: object) -> str | None:
        return answers.pop(0) if len(answers) > 1 else answers[0]

    monkeypatch.setattr(desk.hooks, "check", canned)
    desk.set(check(ExecProbe("check-web")))
    await until(desk.passes)
    await until(lambda: desk.passes() is False)
    assert len(answers) == 1
