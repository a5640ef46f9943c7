"""Two operators: a standby that continues the work of a lost leader, and two leaders at the same time."""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from testbed.lan.proxy import proxy
from vyos_api import names
from vyos_operator.kube import election

from .. import harness
from ..conftest import settled
from ..harness import AGENT_NS, OPERATOR_NS, Api, Json, Make, Operator, spec, until

pytestmark = pytest.mark.apiserver

CONFIG_MAPS, SECRETS = (f"/api/v1/namespaces/{AGENT_NS}/{plural}" for plural in ("configmaps", "secrets"))
LEASE = f"/apis/coordination.k8s.io/v1/namespaces/{OPERATOR_NS}/leases/{election.LEASE}"
BUSY_S = 10
"""What a busy machine may add to a duration. An orderly stop must still be faster than the end of the Lease."""
FORCED = """
import runpy
from vyos_operator.kube.election import Election
async def attempt(self):
    self._until_s = 1e9
    return True
Election._attempt = attempt
runpy.run_module("vyos_operator", run_name="__main__")
"""
"""An operator that is always the leader."""
SLOW_BODIES = """
import asyncio, runpy
from aiohttp import ClientRequest
write = ClientRequest.write_bytes
async def write_later(*arguments):
    await asyncio.sleep(0.5)
    await write(*arguments)
ClientRequest.write_bytes = write_later
runpy.run_module("vyos_operator", run_name="__main__")
"""
"""An operator that sends the body of each request late. aiohttp sends it in a separate task."""


@contextmanager
def running(account: Path, folder: Path, name: str, *program: str) -> Iterator[Operator]:
    """Run an operator, and wait until its watches are complete."""
    with harness.operator(account, folder, program or ("-m", "vyos_operator"), POD_NAME=name) as operator:
        until(lambda: operator.logged("all watches are complete"), f"{name} to be ready")
        until(lambda: operator.health("/readyz") == (200, "ok\n"), f"{name} to report that")
        yield operator


@contextmanager
def leader_and_standby(leaders: Path, standbys: Path, folder: Path) -> Iterator[tuple[Operator, Operator]]:
    """Run two operators with these kubeconfigs."""
    with running(leaders, folder, "first") as first:
        until(lambda: leads(first), "the first operator to lead")
        with running(standbys, folder, "second") as second:
            yield first, second


@pytest.fixture
def pair(account: Path, tmp_path: Path) -> Iterator[tuple[Operator, Operator]]:
    with leader_and_standby(account, account, tmp_path) as operators:
        yield operators


def leads(operator: Operator) -> bool:
    return "vyos_cluster_operator_leader 1.0" in operator.metrics()


def logged_at(operator: Operator, text: str) -> str:
    """Return the time of the first log line with this text."""
    return next(line for line in operator.log.read_text().splitlines() if text in line)[:23]


def holder(api: Api) -> str:
    return str((api.get(LEASE) or {}).get("spec", {}).get("holderIdentity", ""))


def edit(api: Api, make: Make, last: int) -> float:
    """Change the address of the cluster, and return the seconds until the members are configured."""
    began_s = time.monotonic()
    make("edge", spec(address=f"192.168.0.{last}/24/eth0"))
    wanted = api.cluster("edge")["metadata"]["generation"]
    until(lambda: api.config("edge", "node1")["generation"] == wanted, "the edit to be carried out", 40)
    return time.monotonic() - began_s


def test_clean_stop_of_the_leader_causes_no_pause(api: Api, pair: tuple[Operator, Operator], make: Make) -> None:
    first, second = pair
    make("edge")
    api.says("edge", "Accepted", "True", "Accepted")
    assert holder(api) == "first"
    until(lambda: second.logged("standby: first is the leader"), "the second operator to read the Lease")
    assert not leads(second)
    assert not second.logged("written"), "a standby must not write"
    assert first.stop() < BUSY_S
    assert edit(api, make, 124) < election.RETRY_S + BUSY_S
    assert leads(second)
    assert holder(api) == "second"


def test_stop_of_kopf_does_not_cancel_the_release(api: Api, account: Path, tmp_path: Path) -> None:
    """When kopf stops, it cancels all tasks that were created after its start, including those of other libraries."""
    with running(account, tmp_path, "first", "-c", SLOW_BODIES) as only:
        until(lambda: leads(only), "the operator to lead")
    assert holder(api) == ""


@pytest.mark.e2e_long
def test_isolated_leader_stops_writing(api: Api, account: Path, make: Make, tmp_path: Path) -> None:
    """The old leader is cut off, and then comes back with requests that it sent before."""
    port = int(api.server.url.rpartition(":")[2])
    with ExitStack() as stack:
        between = stack.enter_context(proxy(port))
        through = account.with_name("first.conf")
        through.write_text(account.read_text().replace(f":{port}", f":{between.port}"))
        first, second = stack.enter_context(leader_and_standby(through, account, tmp_path))
        make("edge")
        api.says("edge", "Accepted", "True", "Accepted")
        between.freeze()
        between.refuse()
        edit(api, make, 124)
        assert logged_at(first, "no longer the leader") < logged_at(second, "this operator is the leader")
        between.mend()
        between.thaw()
        until(lambda: first.logged("standby: second is the leader"), "the first operator to be a standby")
        assert first.health() == (200, "ok\n")
        before = settled(api)
        edit(api, make, 125)
        assert settled(api) != before
        assert leads(second)
        assert not leads(first)


@pytest.mark.e2e_long
def test_two_simultaneous_leaders_write_the_same_objects(api: Api, account: Path, make: Make, tmp_path: Path) -> None:
    """Two operators that both believe to be the leader agree, and no configuration or key goes back to an older one."""
    api.psk("shared", psk="one")
    reference = {"secretKeyRef": {"name": "shared", "key": "psk"}}
    since = {path: api.version(path) for path in (CONFIG_MAPS, SECRETS)}
    program = ("-c", FORCED)
    with (
        running(account, tmp_path, "first", *program) as first,
        running(account, tmp_path, "second", *program) as second,
    ):
        until(lambda: leads(first) and leads(second), "both to lead")
        agents = make("edge", spec(preSharedSecret=reference))
        agents.owns("node1", "cluster", 1, "FirstClaim")
        agents.rests("node1", "node2")
        api.says("edge", "Programmed", "True", "Programmed")
        make("rival", spec(address="192.168.0.123/24/eth0"))
        api.says("rival", "Accepted", "False", "AddressConflict")
        for number in range(1, 6):
            api.psk("shared", psk=f"secret {number}")
            for step in range(1, 4):
                until(lambda n=number, s=step: progress(api.key_secret("edge")) == 3 * n + s, f"step {step} of a key")
                new, both = number + 1, (number, number + 1)
                agents.keys = {1: (number, both), 2: (new, both), 3: (new, (new,))}[step]
                agents.rests("node1", "node2")
            agents.owns(f"node{1 + number % 2}", "cluster", 1 + number, "PeerDead")
            make("edge", spec(preSharedSecret=reference, keepaliveInterval=f"{500 + number}ms"))
            until(lambda n=number: api.config("edge", "node2")["generation"] == 1 + n, "the edit")
        settled(api)
        assert first.logged("written"), "the first operator did not write"
        assert second.logged("written"), "the second operator did not write"
        for operator in (first, second):
            assert not operator.logged("Traceback")
    assert api.config_map("rival", "node1") is None
    history = api.history(CONFIG_MAPS, since[CONFIG_MAPS])
    for node in ("node1", "node2"):
        mine = [body for body in history if body["metadata"]["name"] == names.config_map("edge", node)]
        assert [json.loads(body["data"][names.CONFIG_KEY])["generation"] for body in mine] == [1, 2, 3, 4, 5, 6]
    keys = [b for b in api.history(SECRETS, since[SECRETS]) if b["metadata"]["name"] == names.key_secret("edge")]
    assert [progress(body) for body in keys] == list(range(3, 3 + len(keys)))
    uid = api.cluster("edge")["metadata"]["uid"]  # the Events of other tests' clusters remain
    moves = [e for e in api.events("edge") if e["reason"] == "PeerDead" and e["regarding"]["uid"] == uid]
    assert len({move["note"] for move in moves}) == 5
    # A leader knows only the Events from before its term, so each of the two may report a move once.
    assert len({(move["reportingInstance"], move["note"]) for move in moves}) == len(moves)


def progress(secret: Json | None) -> int:
    """Return the number of steps of key changes so far, plus 3. Each change has three steps."""
    key_set = json.loads(base64.b64decode((secret or {"data": {names.KEYS_KEY: ""}})["data"][names.KEYS_KEY]) or "null")
    if key_set is None:
        return 0
    send = next(key["id"] for key in key_set["keys"] if key["use"] == "send")
    return int(3 * send + sum(key["id"] - send for key in key_set["keys"]))
