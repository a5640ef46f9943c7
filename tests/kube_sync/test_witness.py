"""Questions to the witness: from the daemon through the control socket and kube-sync to the Lease, and back."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import datetime
import logging
import re
import types
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any, cast

import msgspec
import pytest

import virtual_time
from daemon.support.fakes import Clock
from kube_sync.fake_clock import clock
from kube_sync.fakes import FakeApi, config, config_map
from testbed.lan.waiting import until
from vyos_agent.daemon import witness as desk
from vyos_agent.daemon.control.handlers import handlers
from vyos_agent.daemon.control.server import ControlServer
from vyos_agent.daemon.daemon import Daemon
from vyos_agent.kube_sync import desired
from vyos_agent.kube_sync import witness as carrier
from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem, Lease, WatchedKind, WatchedObject
from vyos_agent.kube_sync.state import SharedState
from vyos_agent.kube_sync.witness import SeenLease, WitnessClient
from vyos_api.agent.control_protocol import WitnessQuestion
from vyos_api.states import WitnessAnswer

__all__ = ["clock"]

GRANTED, REFUSED, UNKNOWN = WitnessAnswer.GRANTED, WitnessAnswer.REFUSED, WitnessAnswer.UNKNOWN
GRANT_MS = 200
START = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
LEASE = Lease(
    name="edge",
    labels={},
    data={},
    uid="lease-1",
    version="1",
    owner="uid-1",
    generation=1,
    holder="",
    duration_ms=0,
    renewed=None,
    transitions=0,
)


def question(request: str = "q1", **more: Any) -> WitnessQuestion:
    return WitnessQuestion(
        **{"cluster": "edge", "uid": "uid-1", "grant_ms": GRANT_MS, "generation": 1} | more, request=request
    )


def lease(**more: Any) -> Lease:
    return dataclasses.replace(LEASE, **more)


class ObservedClient(WitnessClient):
    """A client that records what its watch has shown."""

    shown: Mapping[str, WatchedObject] = {}

    def update_leases(self, objects: Mapping[str, WatchedObject], *list_version: str) -> None:
        super().update_leases(objects, *list_version)
        self.shown = dict(objects)


class LeaseApi(FakeApi):
    """An API with Leases, which lets one of several writers win."""

    def __init__(self) -> None:
        super().__init__()
        self.holders: list[str] = []
        """The holder of each write."""
        self.loses_replies = False

    @property
    def lease(self) -> Lease:
        return cast(Lease, self._objects[WatchedKind.LEASE]["edge"])

    def show(self, stored: Lease, *, silent: bool = False) -> None:
        """Store a version of a Lease. With `silent`, the watches do not show it yet."""
        self._objects[WatchedKind.LEASE][stored.name] = stored
        if not silent:
            self._tell(WatchedKind.LEASE, "MODIFIED", stored)

    async def hold_lease(self, stored: Lease, holder: str, duration_ms: int) -> Lease:
        self._check()
        if self.lease.version != stored.version:
            raise ApiProblem("changed", 409)
        self.holders.append(holder)
        renewed = START + datetime.timedelta(seconds=len(self.holders))
        version = str(int(stored.version) + 1)
        written = dataclasses.replace(
            self.lease, version=version, holder=holder, duration_ms=duration_ms, renewed=renewed
        )
        self.show(written)
        if self.loses_replies:
            await asyncio.sleep(60)
        return written


@contextlib.asynccontextmanager
async def carrying(
    api: LeaseApi, socket: Path, node: str = "node1", quorum: str = "Witness"
) -> AsyncIterator[ObservedClient]:
    """Run the part of kube-sync that carries questions."""
    world = SharedState()
    written = config_map(msgspec.structs.replace(config(node=node), quorum=quorum))
    world.configs = {"edge": desired.config_of(written["metadata"]["labels"], written["data"], node)}
    client = ObservedClient(world, cast(Api, api), node, str(socket), 60, lambda name: lambda: None)
    task = asyncio.create_task(client.run())
    try:
        yield client
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


@pytest.fixture
def api() -> LeaseApi:
    fake = LeaseApi()
    fake.show(LEASE)
    return fake


@pytest.fixture
async def daemon(tmp_path: Path) -> AsyncIterator[desk.WitnessQueue]:
    """Serve the daemon's questions on a control socket."""
    queue = desk.WitnessQueue()
    stub = cast(Daemon, types.SimpleNamespace(witness=queue))

    async def restart() -> None:
        pytest.fail("no test requests a restart")

    server = ControlServer(tmp_path / "control.sock", handlers(stub, file=None, restart=restart))
    await server.start()
    yield queue
    await server.stop()


@pytest.mark.parametrize(
    ("held", "asked", "silent_ms", "why"),
    [
        pytest.param(lease(), question(), GRANT_MS, "", id="free for long enough"),
        pytest.param(lease(), question(), GRANT_MS - 1, "the Lease is too new", id="may be a replaced one"),
        pytest.param(lease(holder="node1", duration_ms=10_000), question(), 0, "", id="a renewal"),
        pytest.param(lease(holder="node2", duration_ms=900), question(), 899, "node2 holds the Lease", id="held"),
        pytest.param(lease(holder="node2", duration_ms=900), question(), 900, "", id="a silent holder"),
        pytest.param(lease(holder="node2"), question(), GRANT_MS - 1, "node2 holds the Lease", id="no duration"),
        pytest.param(lease(renewed=START, duration_ms=1_000), question(), 0, "", id="given back"),
        pytest.param(
            lease(holder="node1", generation=2),
            question(),
            10_000,
            "this member has generation 1, and the newest is 2",
            id="an old configuration",
        ),
        pytest.param(lease(), question(generation=2), 10_000, "", id="a configuration that is newer than the Lease"),
        pytest.param(
            lease(owner="uid-0"), question(), 10_000, "the Lease belongs to another cluster", id="a former cluster"
        ),
    ],
)
def test_conditions_for_becoming_the_holder(held: Lease, asked: WitnessQuestion, silent_ms: int, why: str) -> None:
    denial = SeenLease(held, 1_000).denial_reason(asked, "node1", 1_000 + silent_ms)
    assert denial.startswith(why) if why else denial == ""


@pytest.mark.parametrize(
    ("after", "since_ms"),
    [
        pytest.param(lease(version="2", generation=9), 5, id="the operator's change is no renewal"),
        pytest.param(lease(version="2", renewed=START), 70, id="a renewal"),
        pytest.param(lease(version="2", holder="node2"), 70, id="another holder"),
        pytest.param(lease(version="2", uid="lease-2"), 70, id="a new Lease of this name"),
    ],
)
def test_only_a_renewal_restarts_the_lease_time(after: Lease, since_ms: int) -> None:
    assert SeenLease(LEASE, 5).next(after, 70) == SeenLease(after, since_ms)


def test_older_version_does_not_replace_a_newer_one() -> None:
    newest = SeenLease(lease(version="10", holder="node1", renewed=START), 5)
    assert newest.next(lease(version="9", holder="node2"), 70) == newest


async def ask(daemon: desk.WitnessQueue, asked: WitnessQuestion) -> WitnessAnswer:
    """Ask as the core does, and return the answer."""
    answers: asyncio.Queue[WitnessAnswer] = asyncio.Queue()
    daemon.ask(asked, answers.put_nowait)
    async with asyncio.timeout(10):
        return await answers.get()


async def wait_expired(clock: Clock, *carriers: ObservedClient) -> None:
    """Let each of them see the Lease without a renewal for long enough."""
    await until(lambda: all(client.shown for client in carriers))
    clock.ms += GRANT_MS


async def test_vote_is_granted_renewed_and_refused_to_others(
    api: LeaseApi, daemon: desk.WitnessQueue, clock: Clock, tmp_path: Path
) -> None:
    async with carrying(api, tmp_path / "control.sock") as client:
        await wait_expired(clock, client)
        assert [await ask(daemon, question(f"q{number}")) for number in range(3)] == [GRANTED] * 3
    assert (api.lease.holder, api.lease.duration_ms, api.holders) == ("node1", GRANT_MS, ["node1"] * 3)
    async with carrying(api, tmp_path / "control.sock", "node2") as client:
        await until(lambda: client.shown)
        assert await ask(daemon, question("q4")) is REFUSED, "a new process has not seen the holder silent"
        clock.ms += GRANT_MS
        assert await ask(daemon, question("q5")) is GRANTED
    assert api.holders[3:] == ["node2"]


@pytest.mark.rule("QUORUM-14")
async def test_released_vote_is_available_immediately(
    api: LeaseApi, daemon: desk.WitnessQueue, clock: Clock, tmp_path: Path
) -> None:
    async with carrying(api, tmp_path / "control.sock") as one, carrying(api, tmp_path / "other", "node2") as other:
        await wait_expired(clock, one, other)
        assert await ask(daemon, question("q1")) is GRANTED
        assert (await other.answer(question("q2", grant_ms=0))).answer is REFUSED, "it is another node's vote"
        assert (await other.answer(question("q3"))).answer is REFUSED
        assert await ask(daemon, question("q4", grant_ms=0)) is GRANTED
        assert api.lease.holder == ""
        assert (await other.answer(question("q5"))).answer is GRANTED
    assert api.holders == ["node1", "", "node2"]


async def test_only_one_of_two_simultaneous_requests_gets_the_vote(api: LeaseApi, clock: Clock, tmp_path: Path) -> None:
    async with carrying(api, tmp_path / "a", "node1") as one, carrying(api, tmp_path / "b", "node2") as two:
        await wait_expired(clock, one, two)
        answers = await asyncio.gather(one.answer(question("a")), two.answer(question("b")))
    assert sorted(reply.answer for reply in answers) == [GRANTED, REFUSED]
    assert len(api.holders) == 1


async def test_request_waits_for_the_watch_to_show_the_newest_version(
    api: LeaseApi, clock: Clock, tmp_path: Path
) -> None:
    async with carrying(api, tmp_path / "a") as client:
        await wait_expired(clock, client)
        newer = lease(version="7", generation=2)
        api.show(newer, silent=True)
        reply = asyncio.create_task(client.answer(question()))
        await until(lambda: api.requests >= 2)
        assert not reply.done()
        api.show(newer)
        assert (await reply).answer is REFUSED, "there is a newer configuration"
    assert api.holders == []


async def test_answer_to_a_write_does_not_replace_a_newer_version(
    api: LeaseApi, clock: Clock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The watch may show a later change of the operator before the answer arrives, and does not show it again."""
    async with carrying(api, tmp_path / "a") as client:
        await wait_expired(clock, client)
        write = api.hold_lease

        async def overtaken(*what: Any) -> Lease:
            written = await write(*what)
            newer = dataclasses.replace(written, version=f"{written.version}0")
            api.show(newer)
            await until(lambda: client.shown["edge"] == newer)
            return written

        with monkeypatch.context() as patch:
            patch.setattr(api, "hold_lease", overtaken)
            assert (await client.answer(question("q1"))).answer is GRANTED
        monkeypatch.setattr(carrier, "ANSWER_MS", 3_000)
        assert (await client.answer(question("q2"))).answer is GRANTED


@pytest.mark.parametrize("list_version", ["50", "1000000050"], ids=["plain", "with --bump-revision"])
async def test_vote_is_granted_after_the_api_server_was_restored_from_a_backup(
    api: LeaseApi, clock: Clock, tmp_path: Path, list_version: str
) -> None:
    """Its objects then have lower versions than before."""
    api.version = "100"
    api.show(lease(version="90"))
    async with carrying(api, tmp_path / "a") as client:
        await wait_expired(clock, client)
        assert (await client.answer(question("q1"))).answer is GRANTED
        api.down = True
        api.version = list_version
        api.show(lease(version="40"))
        await until(lambda: not api.is_watched(WatchedKind.LEASE), what="the end of the watch")
        api.down = False
        await until(lambda: client.shown["edge"] == api.lease, timeout_s=5)
        assert (await client.answer(question("q2"))).answer is REFUSED, "another node may have the vote"
        clock.ms += GRANT_MS
        assert (await client.answer(question("q3"))).answer is GRANTED


@pytest.mark.parametrize(
    ("listed", "list_version"),
    [pytest.param("90", "200", id="an unchanged Lease"), pytest.param("80", "89", id="a list that a write overtook")],
)
def test_ordinary_list_is_no_restore(listed: str, list_version: str) -> None:
    assert not SeenLease(lease(version="90"), 5).was_rolled_back(lease(version=listed), list_version)


async def test_errors_do_not_grant_the_vote(
    api: LeaseApi, clock: Clock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with carrying(api, tmp_path / "a") as client:
        await wait_expired(clock, client)
        assert (await client.answer(question(cluster="other"))).answer is UNKNOWN
        api.loses_replies = True
        with monkeypatch.context() as patch:
            patch.setattr(carrier, "ANSWER_MS", 300)
            assert (await client.answer(question())).answer is UNKNOWN
        assert api.holders == ["node1"], "the write took place"
        api.loses_replies = False
        assert (await client.answer(question())).answer is GRANTED
        api.down = True
        assert (await client.answer(question())).answer is UNKNOWN


async def test_repeated_answer_is_logged_once(
    api: LeaseApi, clock: Clock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A member repeats its question every few seconds while the others are down, perhaps for days."""
    caplog.set_level(logging.INFO)
    async with carrying(api, tmp_path / "a") as client:
        await wait_expired(clock, client)
        for _ in range(3):
            await client.answer(question())
        await client.answer(question(generation=0))
        await client.answer(question())
    assert re.findall("Granted|Refused", caplog.text) == ["Granted", "Refused", "Granted"]


async def test_no_requests_without_a_cluster_with_a_witness(api: LeaseApi, tmp_path: Path) -> None:
    async with carrying(api, tmp_path / "a", quorum="Majority"):
        await asyncio.sleep(0.3)
        assert api.requests == 0


class TestDesk:
    def test_without_kube_sync_the_answer_is_unknown_after_3_s(self) -> None:
        async def main() -> None:
            assert await ask(desk.WitnessQueue(), question()) is UNKNOWN
            assert virtual_time.now_s() == 3

        virtual_time.run(main())

    async def test_newer_question_replaces_the_previous_one(self) -> None:
        queue, answers = desk.WitnessQueue(), list[tuple[str, WitnessAnswer]]()

        def ask(request: str) -> None:
            queue.ask(question(request), lambda answer: answers.append((request, answer)))

        ask("old")
        ask("new")
        assert [pending.request for pending in await queue.questions(0)] == ["new"]
        queue.answer("old", GRANTED)
        assert answers == []
        queue.answer("new", REFUSED)
        queue.answer("new", GRANTED)
        assert answers == [("new", REFUSED)]
        assert await queue.questions(0.01) == ()

    async def test_stopped_cluster_gets_no_answer(self) -> None:
        queue, answers = desk.WitnessQueue(), list[WitnessAnswer]()
        queue.ask(question(), answers.append)
        queue.forget("uid-1")
        queue.answer("q1", GRANTED)
        assert answers == []
