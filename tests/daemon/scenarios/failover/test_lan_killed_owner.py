"""The daemon and the guardian of an owner with a host service are killed. systemd removes the group's addresses."""

from __future__ import annotations

import signal
import time

import pytest

from daemon.support import values
from daemon.support.hosts import Host
from daemon.support.lan_moves import config, routers
from daemon.support.lan_pair import SERVICES, SHARED, SHARED6
from daemon.support.serving_pair import UNIT, machines
from testbed.lan.routers import Lan
from testbed.lan.waiting import wait
from vyos_api.states import Fence

__all__ = ["machines", "routers"]

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.host_programs]

INTERVALS = {"keepalive_ms": 2000, "dead_ms": 8000, "init_dead_ms": 8000}
"""The lease ends after 3.3 s, long before the takeover."""
OTHER = "192.168.0.124"
"""The address of a group without host services."""


def start(routers: Lan, machines: dict[str, Host], *addresses: str) -> None:
    groups = (values.group("cluster", *SERVICES, *addresses, units=(UNIT,)), values.group("other", f"{OTHER}/24/eth0"))
    for name, router in routers.routers.items():
        router.start()
        router.configure(values.entry(config(name, groups=groups, fence=Fence.NONE, **INTERVALS)))
    routers.held_by("r1")
    wait(lambda: machines["r1"].active(UNIT) == "active", "the service")
    heard = routers["r2"].frames()
    wait(lambda: routers["r1"].cluster()["groups"][0]["undecided"] == [], "its start to end")
    wait(lambda: routers["r2"].frames() > heard + 1, "a lease that knows of the standby")


def kill_owner(routers: Lan, machines: dict[str, Host]) -> None:
    routers["r1"].end(signal.SIGKILL)
    wait(lambda: machines["r1"].active(UNIT) == "inactive", "the lease to stop the service")


def await_stopper(machine: Host) -> None:
    wait(lambda: not machine.ctl("list-units", "--no-legend", "vyos-cluster-stop-*"), "the stopper to end")


def held(routers: Lan) -> set[str]:
    words = routers["r1"].ip("-brief", "address").split()
    return {word.partition("/")[0] for word in words}


def test_only_the_addresses_of_the_group_are_removed_at_the_takeover(routers: Lan, machines: dict[str, Host]) -> None:
    name = """$A;'"\\`#*"""
    for router in routers.routers.values():
        router.ip("link", "add", name, "up", "type", "veth", "peer", "name", "switch")
        router.ip("link", "set", "switch", "up")
    start(routers, machines, f"10.5.0.1/24/{name}", "10.6.0.1/32/eth0")
    machines["r1"].ctl("daemon-reload")
    kill_owner(routers, machines)
    assert {SHARED, SHARED6, "10.5.0.1"} <= held(routers), "a gateway's kernel forwards until the takeover"

    owner = routers["r1"]
    owner.ip("address", "add", "10.5.0.2/24", "dev", name, "valid_lft", "100", "preferred_lft", "100")
    owner.ip("address", "replace", "10.6.0.1/32", "dev", "eth0", "valid_lft", "forever")
    await_stopper(machines["r1"])
    assert held(routers).isdisjoint({SHARED, SHARED6, "10.5.0.1"})
    assert {OTHER, "192.168.0.11", "10.5.0.2", "10.6.0.1"} <= held(routers)
    routers.held_by("r2")


def test_owner_without_a_standby_keeps_its_addresses(routers: Lan, machines: dict[str, Host]) -> None:
    start(routers, machines)
    leases = machines["r1"].leases()
    routers["r2"].end()
    wait(lambda: set(leases).isdisjoint(machines["r1"].leases()), "another lease", 10)
    kill_owner(routers, machines)
    await_stopper(machines["r1"])
    assert {SHARED, SHARED6} <= held(routers)


def test_daemon_that_is_restarted_after_the_lease_keeps_its_addresses(routers: Lan, machines: dict[str, Host]) -> None:
    start(routers, machines)
    since_s = time.monotonic()
    routers["r2"].send(signal.SIGSTOP)  # so that a slow restart cannot cause a takeover
    kill_owner(routers, machines)
    routers["r1"].start()
    wait(lambda: machines["r1"].active(UNIT) == "active", "the service")
    await_stopper(machines["r1"])
    assert routers.watcher.without_holder_s(SHARED, since_s) == 0


def test_addresses_are_left_to_a_daemon_that_only_stalls(routers: Lan, machines: dict[str, Host]) -> None:
    start(routers, machines)
    since_s = time.monotonic()
    routers["r2"].send(signal.SIGSTOP)
    routers["r1"].send(signal.SIGSTOP)
    wait(lambda: machines["r1"].active(UNIT) == "inactive", "the lease to stop the service")
    await_stopper(machines["r1"])
    assert routers.watcher.without_holder_s(SHARED, since_s) == 0


def test_service_is_stopped_on_a_host_without_the_programs(routers: Lan, machines: dict[str, Host]) -> None:
    machines["r1"].ctl("set-environment", "PATH=/nonexistent")
    start(routers, machines)
    kill_owner(routers, machines)
    await_stopper(machines["r1"])
    assert SHARED in held(routers)
