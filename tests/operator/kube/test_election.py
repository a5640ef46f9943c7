"""The election of the leader, in virtual time, with an API server that hangs, refuses connections or loses answers."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import random
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
from kubernetes.aio import client
from kubernetes.aio.leaderelection import leaderelection
from kubernetes.aio.leaderelection.resourcelock import leaselock

from virtual_time import run
from vyos_operator.kube.election import RETRY_S, Election

HOUR_S = 3600.0
ANSWER_S = 0.01


class Server:
    """An API server with a single Lease."""

    def __init__(self) -> None:
        self.lease: Any = None
        self.version = 0

    def read(self) -> Any:
        if self.lease is None:
            raise rejection(404)
        return copy.deepcopy(self.lease)

    def replace(self, lease: Any) -> None:
        known = str(self.version) if self.lease is not None else None
        if lease.metadata.resource_version != known:
            raise rejection(409)
        self.version += 1
        self.lease = copy.deepcopy(lease)
        self.lease.metadata.resource_version = str(self.version)


class Operator:
    """An operator with its own connection to the server."""

    def __init__(self, server: Server, name: str) -> None:
        self.server = server
        self.configuration = client.Configuration(host="https://192.0.2.1")
        self.network = "works"
        self.late_s: float | None = None
        """If set, a cancelled write still reaches the server after this time."""
        self.began_s: list[float] = []
        self.ended_s: list[float] = []
        self.election = Election(self, "vyos-cluster", name)
        self.task = asyncio.create_task(self.election.lead(self.work))

    async def read_namespaced_lease(self, name: str, namespace: str) -> Any:
        return await self._request(self.server.read)

    async def replace_namespaced_lease(self, name: str, namespace: str, body: Any) -> None:
        sent = copy.deepcopy(body)
        try:
            await self._request(lambda: self.server.replace(sent))
        except asyncio.CancelledError:
            if self.late_s is not None:
                asyncio.get_running_loop().call_later(self.late_s, self.server.replace, sent)
            raise

    async def _request(self, served: Any) -> Any:
        if self.network == "refuses":
            raise aiohttp.ClientConnectionError
        if self.network == "hangs":
            await asyncio.sleep(HOUR_S)
        await asyncio.sleep(ANSWER_S)
        answer = served()
        if self.network == "loses answers":
            await asyncio.sleep(HOUR_S)
        return answer

    async def work(self) -> None:
        self.began_s.append(now())
        try:
            await asyncio.sleep(10 * HOUR_S)
        finally:
            self.ended_s.append(now())

    async def stop(self) -> None:
        self.task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self.task


def rejection(code: int) -> client.ApiException:
    error = client.ApiException(status=code, reason="Refused")
    error.body = f'{{"code": {code}}}'
    return error


def now() -> float:
    return asyncio.get_running_loop().time()


@pytest.fixture(autouse=True)
def _virtual(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the library use the virtual clock, and an Operator as its connection."""
    clock = SimpleNamespace(time=lambda: now() + 0.123)  # the library does not write times without a fraction
    monkeypatch.setattr(leaderelection, "time", clock)
    monkeypatch.setattr(leaselock.client, "CoordinationV1Api", lambda api_client: api_client)


@pytest.mark.parametrize("network", ["hangs", "refuses"])
def test_isolated_leader_stops_before_it_is_replaced(network: str) -> None:
    async def main() -> None:
        server = Server()
        first = Operator(server, "first")
        await asyncio.sleep(1)
        second = Operator(server, "second")
        await asyncio.sleep(60)
        assert first.election.leading
        assert not second.began_s
        lost_s, first.network = now(), network
        await asyncio.sleep(60)
        (ended_s,), (began_s,) = first.ended_s, second.began_s
        assert ended_s - lost_s <= 10
        assert 13 <= began_s - lost_s <= 18, "the Lease lasts 15 s, and both operators try every 2 s"
        first.network = "works"
        await asyncio.sleep(60)
        assert not first.election.leading
        assert second.election.leading
        await first.stop()
        await second.stop()

    run(main())


def test_clean_stop_releases_the_lease() -> None:
    async def main() -> None:
        server = Server()
        first = Operator(server, "first")
        await asyncio.sleep(1)
        second = Operator(server, "second")
        await asyncio.sleep(60)
        stopped_s = now()
        await first.stop()
        assert now() - stopped_s < 1
        await asyncio.sleep(3)
        assert second.began_s[0] - stopped_s <= 3
        await second.stop()
        assert not server.lease.spec.holder_identity

    run(main())


@pytest.mark.parametrize(
    ("stop_s", "late_s"),
    [
        pytest.param(1.5 * ANSWER_S, 0.0, id="first write"),
        pytest.param(RETRY_S + 3.5 * ANSWER_S, 0.0, id="renewal"),
        pytest.param(RETRY_S + 3.5 * ANSWER_S, 1.5 * ANSWER_S, id="renewal that conflicts with the release"),
    ],
)
def test_stop_during_a_write_releases_the_lease(stop_s: float, late_s: float) -> None:
    async def main() -> None:
        server = Server()
        only = Operator(server, "only")
        only.late_s = late_s
        await asyncio.sleep(stop_s)  # in virtual time, until the middle of a write
        await only.stop()
        await asyncio.sleep(1)  # until the cancelled write has arrived
        assert not server.lease.spec.holder_identity

    run(main())


@pytest.mark.parametrize(("network", "error"), [("hangs", "TimeoutError"), ("refuses", "ClientConnectionError")])
def test_failed_release_is_logged(network: str, error: str, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        only = Operator(Server(), "only")
        await asyncio.sleep(1)
        only.network = network
        await only.stop()

    run(main())
    assert f"cannot release the Lease ({error}); a standby takes over within 17 s" in caplog.messages


@pytest.mark.parametrize(("network", "lines"), [("hangs", 1), ("refuses", 1), ("works", 0)])
def test_outage_is_logged_once_with_the_address(network: str, lines: int, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        only = Operator(Server(), "only")
        only.network = network
        await asyncio.sleep(60)
        await only.stop()
        assert caplog.text.count(only.configuration.host) == lines

    run(main())


def test_leader_continues_after_an_outage() -> None:
    async def main() -> None:
        only = Operator(Server(), "only")
        await asyncio.sleep(60)
        only.network = "refuses"
        await asyncio.sleep(600)
        assert len(only.ended_s) == 1
        only.network, ends_s = "works", now()
        await asyncio.sleep(60)
        assert only.began_s[1] - ends_s <= 3
        await only.stop()

    run(main())


@pytest.mark.parametrize("seed", range(6))
def test_at_most_one_leader_at_any_time(seed: int) -> None:
    chance = random.Random(seed)

    async def main() -> None:
        server = Server()
        operators = [Operator(server, name) for name in ("first", "second", "third")]
        leaders = set()
        for _ in range(1000):
            if chance.random() < 0.05:
                network = chance.choice(["works", "works", "works", "hangs", "refuses", "loses answers"])
                chance.choice(operators).network = network
            await asyncio.sleep(chance.uniform(0, 2))
            leading = [number for number, operator in enumerate(operators) if operator.election.leading]
            working = [number for number, o in enumerate(operators) if len(o.began_s) > len(o.ended_s)]
            assert len(leading) <= 1
            assert len(working) <= 1
            leaders.update(working)
        assert len(leaders) > 1, "the Lease must have changed its holder"
        for operator in operators:
            await operator.stop()

    run(main())
