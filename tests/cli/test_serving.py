"""Complete daemons whose owner lacks a host service, an address or a route: every command must say so."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from cli.commanding import RUNS, command, force, machines
from daemon.support import hosts, values
from daemon.support.lan_moves import config, routers, run
from daemon.support.lan_pair import SHARED
from testbed.lan.gateway import gateway
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Check, LinkProbe, Route

__all__ = ["machines", "routers"]
pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]
WITH_VPN = {"units": ("vpn.service",)}
SECOND = "192.168.0.124"


def says_served(router: Router) -> bool:
    """Return whether the owner serves according to a router. Its verdict and its tables must agree."""
    (group,) = json.loads(command(router, "status", "--output=json").stdout)["groups"]
    answers = {
        f"{group['owner']} serves" in command(router, "status").stdout,
        group["status"].startswith("Active"),
        f"{group['owner']}, but" not in command(router, "watch", "--once").stdout,
        "does not serve" not in command(router, "explain").stdout,
    }
    (answer,) = answers
    return answer


def exit_codes(router: Router) -> tuple[int, int]:
    """Return the exit codes of `status` without and with --require-ready."""
    return command(router, "status").exit_code, command(router, "status", "--require-ready").exit_code


def await_ready(network: Lan) -> None:
    wait(lambda: all(exit_codes(network[name]) == (0, 0) for name in ("r1", "r2")), "both routers to be ready", 60)


@pytest.mark.host_programs
def test_slow_start(routers: Lan, machines: dict[str, hosts.Host], tmp_path: Path) -> None:
    """The start is no problem, so no condition can change. A timeout of --wait does not cancel it."""
    r1, r2 = routers["r1"], routers["r2"]
    gate = tmp_path / "gate"
    machines["r2"].service("vpn", f"ExecStartPre=/bin/sh -c 'until [ -e {gate} ]; do sleep 0.1; done'", RUNS)
    run(routers, group=WITH_VPN)
    await_ready(routers)

    assert force(r2, "active", "--wait=3") == (3, 0)
    assert force(r2, "active", "--wait=1") == (3, 0)
    assert force(r1, "standby", "--wait=1") == (3, 0)
    for router in (r1, r2):
        assert (says_served(router), exit_codes(router), router.problems()) == (False, (0, 4), [])
    verdicts = [command(router, "status").stdout.splitlines()[0] for router in (r1, r2)]
    assert ["vpn" in verdict for verdict in verdicts] == [False, True], "only the owner knows why"

    gate.touch()
    assert force(r2, "active") == (0, 0)
    await_ready(routers)
    assert (says_served(r1), says_served(r2)) == (True, True)


@pytest.mark.host_programs
def test_service_that_has_failed_on_both(routers: Lan, machines: dict[str, hosts.Host]) -> None:
    run(routers, group=WITH_VPN)
    await_ready(routers)
    for machine in machines.values():
        machine.service("vpn", "ExecStart=/bin/false")
    machines["r1"].ctl("kill", "--signal=KILL", "vpn.service")
    wait(lambda: routers["r2"].reported("Service"), "the failure on the second owner")
    wait(lambda: routers["r1"].state() == "Standby", "the end of the move")
    assert (says_served(routers["r1"]), says_served(routers["r2"])) == (False, False)
    assert force(routers["r2"], "active") == force(routers["r2"], "active", "--override") == (3, 0)


def test_address_that_another_host_uses(tmp_path: Path) -> None:
    """The spec names no interface for the other address, which the owner holds nevertheless."""
    groups = (values.group("cluster", f"{SHARED}/24", f"{SECOND}/24/eth0", members=("r1", "r2")),)
    with lan(tmp_path, "r1", "r2", "other") as network:
        r1, r2 = network["r1"], network["r2"]
        network["other"].ip("address", "add", f"{SECOND}/24", "dev", "eth0")
        for router in (r1, r2):
            router.start()
            router.configure(values.entry(config(router.name, groups=groups, conflict_policy="Refuse")))
        network.held_by("r1")
        network.all_hear_all()
        wait(lambda: r1.reported("Address", "InUse"), "the conflict")
        assert (says_served(r1), says_served(r2)) == (False, False)
        assert force(r1, "standby", "--wait=3") == (3, 0)
        assert force(r2, "active") == (3, 0)

        network["other"].ip("address", "del", f"{SECOND}/24", "dev", "eth0")
        await_ready(network)
        assert (says_served(r1), says_served(r2), force(r2, "active")) == (True, True, (0, 0))


@pytest.mark.host_programs
def test_unit_that_is_not_allowed_fails_a_drill_without_a_wait(routers: Lan, machines: dict[str, hosts.Host]) -> None:
    for machine in machines.values():
        machine.service("nftables", RUNS)
    run(routers, group={"units": ("vpn.service", "nftables.service")})
    wait(lambda: all(router.reported("Service") for router in routers.routers.values()), "the rejection")
    (trial,) = json.loads(command(routers["r2"], "drill", "--wait=40", "--output=json").stdout)
    assert (trial["result"], trial["returned"]) == ("Failed", True)
    assert trial["checksMs"] < 40_000
    assert not says_served(routers["r1"])


@pytest.mark.parametrize("checks", [(), (Check("link", LinkProbe("eth0"), 1000, 500, 1, 1),)], ids=["alone", "check"])
def test_route_that_both_kernels_reject(routers: Lan, checks: tuple[Check, ...]) -> None:
    run(routers, group={"objects": (Route("10.8.0.0/24", via="10.9.0.254", interface="eth0"),), "checks": checks})
    wait(lambda: all(router.reported("Routing") for router in routers.routers.values()), "both to have tried")
    time.sleep(1)  # for the next heartbeat
    owner = routers[str(routers["r1"].owner())]
    assert (says_served(routers["r1"]), says_served(routers["r2"])) == (False, False)
    assert force(owner, "active") == (3, 0)
    assert force(owner, "active", "--override") == (0, 0), "an override accepts the faults that a member has"

    owner.ip("address", "add", "10.9.0.1/24", "dev", "eth0")
    assert (force(owner, "active"), says_served(owner)) == ((0, 0), True)


def test_override_accepts_a_missing_port(tmp_path: Path) -> None:
    groups = (values.group("cluster", f"{SHARED}/24/eth0", "192.168.1.123/24/eth1", members=("r1", "r2")),)
    with lan(tmp_path, "r1", "r2", links=2) as network:
        run(network, groups=groups)
        network["r2"].ip("link", "del", "eth1")
        wait(lambda: network["r2"].reported("Interface"), "the missing port")
        assert force(network["r2"], "active", "--override") == (0, 1)
        assert not says_served(network["r2"])


def test_failed_check_is_no_reason_for_force_to_fail_on_the_owner(tmp_path: Path) -> None:
    with gateway(tmp_path, group={"checks": [{"name": "web", "tcp": {"port": 1}}]}) as routers:
        routers.start_all()
        r1, _ = routers.routers
        wait(lambda: r1.reported("Check"), "the failed check")
        assert force(r1, "active") == (0, 0)


def test_rejected_cluster_that_does_not_run(routers: Lan) -> None:
    r1 = routers["r1"]
    rejected = values.entry(config("r1", mcast_group="10.0.0.1"))
    r1.start()
    wait(lambda: r1.ask("configure", clusters=[rejected]), "the daemon")
    for words in ("status", "show status", "status edge", "explain", "explain edge/cluster", "force active", "drill"):
        result = command(r1, *words.split())
        assert (result.exit_code, "10.0.0.1" in result.stderr, "not configured" in result.output) == (1, True, False)
    assert "10.0.0.1" in command(r1, "watch", "--once").stdout

    r1.configure(values.entry(config("r1")))
    routers.held_by("r1")
    r1.ask("configure", clusters=[rejected])
    assert (exit_codes(r1), command(r1, "explain").exit_code) == ((0, 4), 0), "the previous configuration still runs"
