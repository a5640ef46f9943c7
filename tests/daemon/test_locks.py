"""A cluster for which another process has a lock waits, and starts by itself when the lock is free."""

from __future__ import annotations

import contextlib
import logging
import os
import re
import shlex
import socket
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from daemon.support import values
from daemon.support.in_process_daemon import Desk, at_work, first, second
from daemon.support.observing import instances
from testbed.lan.waiting import until
from testbed.netns import ip
from testbed.shell import run
from vyos_agent.core.effects import Stopped
from vyos_agent.core.model import Ending
from vyos_agent.core.node import Node
from vyos_agent.daemon import supervisor, waiting_configs
from vyos_agent.daemon.config.configure_request import DesiredClusters, Identity
from vyos_agent.daemon.process import cluster_lock
from vyos_agent.daemon.process.object_locks import ObjectLocks
from vyos_api.agent.node_config import Address, Group, Route
from vyos_api.names import FILE_UID

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

ROUTES = tuple(Route(f"10.{number}.0.0/16", via="192.168.0.1", interface="eth0") for number in (8, 9))
WITH_ROUTE = values.group(objects=ROUTES[:1])
WITH_MACVLAN = msgspec.structs.replace(
    values.group(), addresses=(Address("192.168.0.123", 24, "eth0", mac="00:00:5e:00:01:07"),)
)


@pytest.fixture
async def desk(tmp_path: Path, own_netns: None, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Desk]:
    monkeypatch.setattr(waiting_configs, "LOCKS_POLL_S", 0.02)
    monkeypatch.setattr(supervisor, "RETRY_MS", 20)
    monkeypatch.setattr(supervisor, "RETRY_MAX_MS", 20)
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    async with at_work(tmp_path) as desk:
        yield desk


@contextlib.contextmanager
def locked(group: Group | None) -> Iterator[None]:
    """Hold the locks of a group's routes and macvlans as another daemon does, or else the lock of the cluster."""
    if group is None:
        with cluster_lock.lock("edge"):
            yield
        return
    locks = ObjectLocks(cluster_lock.lock)
    locks.hold([values.desired("r1", group).core])
    try:
        yield
    finally:
        locks.hold([])


def lock_names() -> set[str]:
    return set(re.findall(r"@vyos-cluster/(\S+)", run("ss", "-xa")))


def has_route(route: Route) -> bool:
    return bool(ip("route", "show", route.to))


def rejected(report: dict[str, Any]) -> list[str]:
    return [rejection["cluster"] for rejection in report["refused"]]


@pytest.mark.threat("LOCAL-15")
@pytest.mark.parametrize("group", [None, WITH_ROUTE, WITH_MACVLAN], ids=["cluster", "route", "macvlan"])
async def test_cluster_starts_when_the_lock_is_free(
    desk: Desk, group: Group | None, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    invalid = second(keepalive_ms=0)
    with locked(group):
        rejections = await desk.configure(first(groups=(group or values.group(),)), invalid)
        (message,) = (text for text in rejections if text.startswith("edge@"))
        (command,) = re.findall(r"ss -xap src '.*'", message)
        assert f"pid={os.getpid()}," in run(*shlex.split(command))

        caplog.clear()
        await desk.rests()
        assert await desk.clusters() == {}
        assert [record for record in caplog.records if "edge" in record.getMessage()] == []
    await desk.owns("edge")
    assert rejected(await desk.report()) == ["second"]
    assert len(lock_names()) == (1 if group is None else 2)


@pytest.mark.threat("LOCAL-14")
def test_nobody_can_leave_a_descriptor_in_a_lock() -> None:
    """The daemon would close it with the lock, and hang if it is a socket with SO_LINGER and unsent data."""
    with cluster_lock.lock("edge") as lock, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as stranger:
        stranger.connect(lock.getsockname())
        with pytest.raises(BrokenPipeError):
            socket.send_fds(stranger, [b"x"], [stranger.fileno()])


@pytest.mark.threat("LOCAL-15")
async def test_edit_is_applied_when_the_lock_is_free(desk: Desk) -> None:
    edited = values.group(objects=ROUTES[1:])
    await desk.configure(first(groups=(WITH_ROUTE,)))
    await desk.owns("edge")
    previous_locks = lock_names()
    with locked(edited):
        assert await desk.configure(first(groups=(edited,), generation=2))
        await desk.rests()
        assert list(map(has_route, ROUTES)) == [True, False]
        assert lock_names() > previous_locks
    await until(lambda: list(map(has_route, ROUTES)) == [False, True])
    assert rejected(await desk.report()) == []
    assert (len(lock_names()), lock_names() & previous_locks) == (2, {"edge"})


async def test_edit_that_was_replaced_is_not_applied_later(desk: Desk) -> None:
    with locked(WITH_ROUTE):
        assert await desk.configure(first(groups=(WITH_ROUTE,)))
        assert not await desk.configure(first(generation=2))
    await desk.owns("edge")
    await desk.rests()
    assert not has_route(ROUTES[0])


async def test_file_that_has_become_invalid_stays_rejected(desk: Desk) -> None:
    from_file = values.desired("r1", WITH_ROUTE, uid=FILE_UID, init_dead_ms=1000)
    with locked(WITH_ROUTE):
        await desk.daemon.configure(DesiredClusters((from_file,), (), from_file=True))
        desk.daemon.reject_file("a typo")
    await desk.owns("edge")
    assert [rejection["message"] for rejection in (await desk.report())["refused"]] == ["a typo"]


async def test_previous_configuration_is_restarted_while_an_edit_waits(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes = instances(monkeypatch, Node)
    await desk.configure(first())
    await desk.owns("edge")
    with locked(WITH_ROUTE):
        await desk.configure(first(groups=(WITH_ROUTE,), generation=2))
        monkeypatch.setattr(nodes[0], "step", lambda *_: (Stopped(Ending.ROLLED_BACK),))
        await until(lambda: len(nodes) == 2)
        await desk.owns("edge")
        assert (rejected(await desk.report()), has_route(ROUTES[0])) == (["edge"], False)


async def test_addresses_stay_reserved_while_their_removal_waits(desk: Desk) -> None:
    edited = values.group("cluster", "192.168.0.124/24/eth0", objects=ROUTES[:1])
    from_file = values.desired("r1", cluster="other", uid=FILE_UID)
    await desk.configure(first())
    with locked(edited):
        await desk.configure(first(groups=(edited,), generation=2))
        await desk.daemon.configure(DesiredClusters((from_file,), (), from_file=True))
        assert list(await desk.clusters()) == ["edge"]


@pytest.mark.parametrize("taken", ROUTES, ids=["first", "second"])
async def test_waiting_cluster_holds_none_of_its_locks(desk: Desk, taken: Route) -> None:
    with locked(values.group(objects=(taken,))):
        others_locks = lock_names()
        assert await desk.configure(first(groups=(values.group(objects=ROUTES),)))
        assert lock_names() == others_locks


async def test_file_applies_until_the_configuration_from_kubernetes_does(desk: Desk) -> None:
    from_file = values.desired("r1", uid=FILE_UID, init_dead_ms=1000)
    await desk.daemon.configure(DesiredClusters((from_file,), (), from_file=True))
    with locked(WITH_ROUTE):
        assert await desk.configure(first(groups=(WITH_ROUTE,)))
        assert desk.daemon.takes_file(from_file)
        await desk.daemon.configure(DesiredClusters((from_file,), (), from_file=True))
    await until(lambda: has_route(ROUTES[0]))
    assert not desk.daemon.takes_file(from_file)


async def test_waiting_file_does_not_replace_the_configuration_from_kubernetes(desk: Desk) -> None:
    from_file = values.desired("r1", WITH_ROUTE, uid=FILE_UID, init_dead_ms=1000)
    with locked(WITH_ROUTE):
        assert await desk.daemon.configure(DesiredClusters((from_file,), (), from_file=True))
        assert not await desk.configure(first())
    await desk.owns("edge")
    await desk.rests()
    assert not has_route(ROUTES[0])


@pytest.mark.parametrize(
    ("later", "starts"),
    [
        (DesiredClusters((), (), from_file=True), True),
        (DesiredClusters((), (), frozenset({Identity(values.UID, "edge")})), True),
        (DesiredClusters((), ()), False),
    ],
    ids=["other-source", "without-keys", "deleted"],
)
async def test_cluster_waits_until_a_request_removes_it(desk: Desk, later: DesiredClusters, starts: bool) -> None:
    with locked(WITH_ROUTE):
        await desk.configure(first(groups=(WITH_ROUTE,)))
        assert bool(await desk.daemon.configure(later)) == starts
    if starts:
        await desk.owns("edge")
    await desk.rests()
    assert desk.served() == (["edge"] if starts else [])


async def test_interface_is_looked_up_while_an_edit_waits(desk: Desk) -> None:
    running = msgspec.structs.replace(values.group(), addresses=(Address("10.5.0.9", 24, None),))
    edited = msgspec.structs.replace(running, objects=ROUTES[:1])
    assert not await desk.configure(first(groups=(running,)))
    with locked(edited):
        assert await desk.configure(first(groups=(edited,), generation=2))
        ip("addr", "add", "10.5.0.1/24", "dev", "eth0")
        await desk.owns("edge")
        assert ip("addr", "show", "eth0", "to", "10.5.0.9")
        assert not has_route(ROUTES[0])
    await until(lambda: has_route(ROUTES[0]))


async def test_address_moves_to_another_cluster_only_with_the_edit_that_removes_it(desk: Desk) -> None:
    edited = values.group("cluster", "192.168.0.200/24/eth0", objects=ROUTES[:1])
    await desk.configure(first(), second())
    await desk.owns("edge", "second")
    with locked(edited):
        await desk.configure(first(groups=(edited,), generation=2), second("192.168.0.123/24/eth0", generation=2))
        await desk.rests()
        assert rejected(await desk.report()) == ["edge", "second"]
    await desk.reports(lambda report: not rejected(report))
    assert [cluster["generation"] for cluster in (await desk.clusters()).values()] == [2, 2]
