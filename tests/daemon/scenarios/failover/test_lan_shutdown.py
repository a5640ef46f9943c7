"""Real daemons whose host shuts down. Each has a directory with links like those in systemd's /run/systemd/units.

tests/e2e/failover/test_reboot.py shows the same with the real systemd.
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED, config, reason
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Group
from vyos_api.states import Reason, State

pytestmark = pytest.mark.netns

SESSIONS = "systemd-user-sessions"
SERVICES = ("kubelet", "systemd-logind", SESSIONS)
OTHER = "192.168.0.124"
FAILING_BACK = values.group(auto_failback=True, failback_delay_ms=0)


def units(router: Router) -> Path:
    return router.directory / "units"


def start_services(router: Router, *services: str) -> None:
    units(router).mkdir(exist_ok=True)
    for service in services:
        (units(router) / f"invocation:{service}.service").symlink_to("0" * 32)


def stop_services(router: Router, *services: str) -> None:
    for service in services:
        (units(router) / f"invocation:{service}.service").unlink()


def start_daemon(router: Router) -> None:
    router.start(f"--systemd-units={units(router)}")


def await_heartbeats(router: Router) -> None:
    """Wait for as long as a move would need to begin."""
    before = router.frames()
    wait(lambda: router.frames() >= before + 3, "three heartbeats")


def await_leave(router: Router) -> None:
    wait(lambda: not router.cluster()["groups"], f"{router.name} to leave")


def knows_of_damage(router: Router) -> bool:
    reply = router.ask("status")
    assert reply is not None
    (group,) = reply["clusters"][0]["groups"]
    return any(member.get("handicap") for member in group["candidates"])


@contextlib.contextmanager
def pair(directory: Path, *groups: Group, cordoned: str = "") -> Iterator[Lan]:
    """Start r1 and r2, and wait until r1 serves."""
    with lan(directory, "r1", "r2", links=2) as network:
        for router in network.routers.values():
            start_services(router, *SERVICES)
            start_daemon(router)
            settings = config(router.name, ("r1", "r2"), groups=groups, standby=router.name == cordoned)
            router.configure(values.entry(settings))
        network.held_by("r1")
        network.all_hear_all()
        await_heartbeats(network["r1"])
        yield network


def test_owner_hands_over_and_stays_away_until_its_services_return(tmp_path: Path) -> None:
    with pair(tmp_path, FAILING_BACK) as network:
        owner = network["r1"]
        stop_services(owner, *SERVICES)
        network.held_by("r2")
        assert reason(network["r2"]) == Reason.PEER_LEFT
        await_leave(owner)

        owner.end(signal.SIGKILL)
        start_daemon(owner)
        owner.ask("configure", clusters=[values.entry(config("r1", ("r1", "r2"), groups=(FAILING_BACK,)))])
        assert not owner.cluster()["groups"], "a restarted daemon must not take the group back"

        start_services(owner, *SERVICES)
        network.held_by("r1")


def test_cordoned_standby_gets_the_group(tmp_path: Path) -> None:
    with pair(tmp_path, values.group(), cordoned="r2") as network:
        stop_services(network["r1"], *SERVICES)
        network.held_by("r2")


@pytest.mark.parametrize(("maintenance", "holder"), [((), "r2"), (("r2",), "r1")], ids=["available", "in maintenance"])
def test_standby_with_a_broken_port_is_the_last_resort(
    tmp_path: Path, maintenance: tuple[str, ...], holder: str
) -> None:
    on_two_lans = values.group("cluster", f"{SHARED}/24/eth0", "192.168.1.123/24/eth1", maintenance=maintenance)
    with pair(tmp_path, on_two_lans) as network:
        owner = network["r1"]
        network.cable("r2", plugged=False, link=1)
        wait(lambda: knows_of_damage(owner), "the owner to learn of the broken port")
        stop_services(owner, *SERVICES)
        owner.logged(SESSIONS)
        if holder == owner.name:
            await_heartbeats(owner)
        network.held_by(holder)


def test_standby_leaves_and_the_last_owner_serves_until_the_end(tmp_path: Path) -> None:
    with pair(tmp_path, values.group()) as network:
        owner = network["r1"]
        standby = network["r2"]
        stop_services(standby, *SERVICES)
        await_leave(standby)

        stop_services(owner, *SERVICES)
        owner.logged(SESSIONS)
        owner.configure(values.entry(config("r1", ("r1", "r2"), groups=(values.group(),))))
        assert owner.state() == State.OWNER
        assert network.watcher.holders(SHARED) == {"r1"}

        start_services(standby, *SERVICES)
        network.held_by("r2")


def test_owner_keeps_only_the_group_that_no_standby_can_take(tmp_path: Path) -> None:
    without_standby = values.group("other", f"{OTHER}/24/eth0", maintenance=("r2",))
    with pair(tmp_path, FAILING_BACK, without_standby) as network:
        network.held_by("r1", address=OTHER)
        stop_services(network["r1"], *SERVICES)
        network.held_by("r2")
        await_heartbeats(network["r1"])
        assert network.watcher.holders(SHARED) == {"r2"}
        assert network.watcher.holders(OTHER) == {"r1"}


def test_stop_of_the_one_unit_and_restarts_of_the_others_move_nothing(tmp_path: Path) -> None:
    with pair(tmp_path, values.group()) as network:
        owner = network["r1"]
        moves = len(owner.moves())
        for services in ([SESSIONS], ["kubelet", "systemd-logind"]):
            stop_services(owner, *services)
            await_heartbeats(owner)
            start_services(owner, *services)
        assert len(owner.moves()) == moves
        assert network.watcher.holders(SHARED) == {"r1"}


@pytest.mark.parametrize("directory", ["missing", "empty", "denied"])
def test_daemon_serves_without_a_list_of_services(tmp_path: Path, directory: str) -> None:
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        if directory != "missing":
            units(router).mkdir()
        if directory == "denied":
            units(router).chmod(0)
            router.under = ("setpriv", "--bounding-set=-dac_override,-dac_read_search")
        start_daemon(router)
        router.configure(values.entry(values.config("r1")))
        network.held_by("r1")
        level = "WARNING" if directory == "denied" else "INFO"
        assert f"{level} cannot watch {units(router)}" in router.log


@pytest.mark.e2e_long
def test_log_names_a_directory_that_is_missing_or_empty(tmp_path: Path) -> None:
    """docs/install.md quotes the beginning of that line."""
    with lan(tmp_path, "missing", "empty", "systemd") as network:
        start_services(network["empty"])
        start_services(network["systemd"], *SERVICES)
        for router in network.routers.values():
            start_daemon(router)
            assert router.end() == 0
            assert (f"cannot watch {units(router)}" in router.log) == (router.name != "systemd"), router.log
