"""`force` and `drill` with complete daemons, when a move fails after the target's claim, and when it does not."""

from __future__ import annotations

import itertools
import json
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from typer.testing import CliRunner

from cli.commanding import RUNS, command, force, machines
from daemon.support import hosts, values
from daemon.support.lan_manifest import MANIFEST
from daemon.support.lan_moves import config, routers, run
from daemon.support.lan_pair import SERVICES, SHARED6
from testbed.lan import many_clusters
from testbed.lan.mistakes import MISTAKES, example, shell
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_api.agent.control_protocol import StatusAnswer, StatusRequest
from vyos_api.agent.node_config import Check, Route, UnitProbe
from vyos_api.problem_kinds import NOT_READY
from vyos_cluster.__main__ import app
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.agent_pod import AgentPod
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.moves import group_drill

__all__ = ["machines", "routers"]
pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long
on_either_router = pytest.mark.parametrize(("name", "to"), [("r1", "standby"), ("r2", "active")])
FAILS_SLOWLY = ("ExecStartPre=/bin/sleep 5", "ExecStartPre=/bin/false", RUNS)


def reject_addresses(router: Router) -> None:
    router.exec("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=1")


@pytest.fixture
def target_host(routers: Lan, machines: dict[str, hosts.Host]) -> hosts.Host:
    """Start both routers with the host service vpn, and return the systemd of r2."""
    run(routers, group={"units": ("vpn.service",)})
    return machines["r2"]


@pytest.fixture
def agent_pods(routers: Lan, monkeypatch: pytest.MonkeyPatch) -> None:
    """The sockets replace `kubectl exec`, which tests/e2e/control_plane/test_remote_control.py covers."""
    for module in (agent_pod, group_drill):  # the drill has imported the function by name
        monkeypatch.setattr(module, "of_node", lambda kubectl, node: AgentPod(kubectl, node, "", ""))
    monkeypatch.setattr(AgentPod, "ask", lambda pod, *request: agent_pod.ask(routers[pod.node].socket, *request))


def test_rejected_address(routers: Lan) -> None:
    run(routers)
    reject_addresses(routers["r2"])
    assert force(routers["r1"], "standby") == (3, 0)
    assert force(routers["r1"], "standby", "--override") == (3, 0)
    assert force(routers["r2"], "active", "--override") == (3, 0)
    failed = command(routers["r2"], "force", "active")
    assert (failed.exit_code, SHARED6 in failed.stderr) == (3, True)
    routers["r2"].exec("sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=0")
    assert force(routers["r2"], "active") == (0, 1)


@long
def test_force_names_an_address_that_the_target_leaves_out(routers: Lan) -> None:
    run(routers)
    edited = values.group("cluster", *SERVICES, "10.7.0.1/24/eth7")
    for router in routers.routers.values():
        router.configure(values.entry(config(router.name, generation=2, groups=(edited,))))
    moved = command(routers["r2"], "force", "active")
    assert (moved.exit_code, "10.7.0.1" in moved.stderr) == (0, True)


@long
def test_one_of_two_groups_fails_on_a_third_member(tmp_path: Path) -> None:
    members = ("r1", "r2", "r3")
    groups = values.group(members=members), values.group("six", f"{SHARED6}/64/eth0", members=members)
    with lan(tmp_path, *members) as network:
        for name in members:
            network[name].start()
        for name in members:
            network[name].configure(values.entry(config(name, groups=groups)))
        wait(lambda: network["r3"].owner() == network["r3"].owner("six") == "r1", "the first claims")
        network.held_by("r1", address=SHARED6)
        assert force(network["r3"], "standby") == (0, 0)
        reject_addresses(network["r3"])
        assert force(network["r3"], "active") == (3, 1)
        assert (network["r3"].owner(), network["r3"].owner("six")) == ("r3", "r1")


@long
@on_either_router
def test_rejected_route(routers: Lan, name: str, to: str) -> None:
    routers["r1"].ip("addr", "add", "10.9.0.1/24", "dev", "eth0")
    run(routers, group={"objects": (Route("10.8.0.0/24", via="10.9.0.254", interface="eth0"),)})
    assert force(routers[name], to) == (3, 0)
    routers["r2"].ip("addr", "add", "10.9.0.2/24", "dev", "eth0")
    assert force(routers[name], to) == (0, 1)


@long
@on_either_router
@pytest.mark.parametrize(
    ("unit", "expected"),
    [
        pytest.param(("ExecStart=/bin/false",), (3, 0), id="fails at once"),
        pytest.param(("ExecStart=/bin/sh -c 'sleep 1; false'",), (3, 0), id="crashes"),
        pytest.param(FAILS_SLOWLY, (3, 0), id="fails slowly"),
        pytest.param((RUNS,), (0, 1), id="runs"),
    ],
)
@pytest.mark.host_programs
def test_host_service(
    routers: Lan, target_host: hosts.Host, name: str, to: str, unit: tuple[str, ...], expected: tuple[int, int]
) -> None:
    target_host.service("vpn", *unit)
    assert force(routers[name], to) == expected


@long
@pytest.mark.usefixtures("agent_pods")
@pytest.mark.host_programs
def test_over_kubernetes_the_target_gives_the_reason(target_host: hosts.Host) -> None:
    for node in ("r1", "r2"):
        assert CliRunner().invoke(app, ["force", "standby", "--api", f"--node={node}"]).exit_code == 0
    target_host.service("vpn", *FAILS_SLOWLY)
    failed = CliRunner().invoke(app, ["force", "standby", "--api", "--node=r1"])
    assert (failed.exit_code, "vpn.service" in failed.stderr) == (3, True)


@long
@pytest.mark.usefixtures("agent_pods")
@pytest.mark.host_programs
def test_drill_over_kubernetes_ends_the_back_off_of_a_repaired_service(target_host: hosts.Host) -> None:
    """Until the move, the owner says that the standby is no candidate."""

    def drill() -> group_drill.Trial:
        owner = AgentPod(Kubectl(), "r1", "", "")
        (trial,) = group_drill.GroupDrill(owner, "edge", "cluster", 30, lambda: False).run()
        return trial

    target_host.service("vpn", "ExecStart=/bin/false")
    for _ in range(2):  # the second drill begins during the back-off
        assert drill().result == "Failed"
    target_host.service("vpn", RUNS)
    trial = drill()
    assert (trial.result, trial.messages) == ("Passed", [])


@long
@pytest.mark.host_programs
def test_drill_on_the_owner_waits_for_the_host_service(routers: Lan, target_host: hosts.Host) -> None:
    assert command(routers["r1"], "drill").exit_code == 0
    target_host.service("vpn", *FAILS_SLOWLY)
    assert command(routers["r1"], "drill").exit_code == 3
    assert routers["r1"].state() == "Owner"


@long
@pytest.mark.host_programs
@pytest.mark.usefixtures("machines")
def test_drill_passes_before_a_failback_that_follows_the_owners_check(routers: Lan) -> None:
    """The check has settled 7 s after the unit's start. The unit counts as started only 2 s after that start."""
    check = Check("vpn", UnitProbe("vpn.service"), 2_000, 1_000, fall=3, rise=2, when="Owner")
    group = {"units": ("vpn.service",), "checks": (check,), "auto_failback": True, "failback_delay_ms": 8_700}
    run(routers, group=group)
    assert command(routers["r2"], "drill").exit_code == 0


@long
@pytest.mark.host_programs
def test_drill_on_the_owner_disproves_the_failure_of_a_repaired_service(routers: Lan, target_host: hosts.Host) -> None:
    """The owner hears only that the standby has a problem, and mentions that. The next drill has nothing to mention."""
    target_host.service("vpn", "ExecStart=/bin/false")
    assert force(routers["r1"], "standby") == (3, 0)
    target_host.service("vpn", RUNS)

    def problems_of_the_standby() -> list[str]:
        status = agent_pod.ask(routers["r1"].socket, StatusRequest(), StatusAnswer)
        return [problem.state for problem in status.clusters[0].groups[0].standby_problems]

    wait(lambda: problems_of_the_standby() == [NOT_READY], "the end of the back-off", 60)
    for messages in (1, 0):
        (trial,) = json.loads(command(routers["r1"], "drill", "--output=json").stdout)
        assert (trial["result"], len(trial["messages"])) == ("Passed", messages)
        wait(lambda: not problems_of_the_standby(), "a standby without problems")


@long
@on_either_router
def test_forwarding_check(tmp_path: Path, name: str, to: str) -> None:
    with example(tmp_path) as gateway:
        r1, r2 = gateway.routers
        assert force(gateway.lan[name], to) == (0, 1)
        assert force(r1, "active") == (0, 1)
        shell(gateway, r2, MISTAKES["iptables-legacy drops"].make)
        assert force(gateway.lan[name], to) == (3, 0)


def start_with_hook(network: Lan, directory: Path, script: str) -> None:
    """Start both routers. Only r2 has the hook before-acquire."""
    hook = directory / "before-acquire"
    hook.write_text(f"#!/bin/sh\n{script}\n")
    hook.chmod(0o755)
    manifest = directory / "cluster.yaml"  # a daemon with a manifest runs its hooks without systemd
    manifest.write_text(re.sub("initDeadInterval: .*", "initDeadInterval: 30s", MANIFEST))
    network["r1"].start(f"--config={manifest}")
    network["r2"].start(f"--config={manifest}", f"--hooks={directory}")
    network.held_by("r1")
    network.all_hear_all()


def begin(router: Router, *words: str) -> subprocess.Popen[bytes]:
    arguments = [sys.executable, "-m", "vyos_cluster", *words, f"--socket={router.socket}"]
    return subprocess.Popen(arguments, stdout=subprocess.PIPE)


@long
@pytest.mark.e2e_long
def test_force_ends_although_another_cluster_keeps_changing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Over kubectl, a request takes so long that a flapping cluster changes the report before each."""

    def ask_after_a_change(*arguments):
        holder = next(targets)
        assert holder.ask("force", to="Active", cluster="c1")["ok"]
        network.held_by(holder.name, address=many_clusters.addresses(2)[1])
        return agent_pod.ask(*arguments)

    routes = {"routes": [{"to": "172.16.0.0/16", "type": "blackhole"}]}
    manifests = [many_clusters.manifest(0, 1, group=routes), many_clusters.manifest(1, 1)]
    with many_clusters.pair(tmp_path, 2) as network:
        for router in network.routers.values():
            router.configure(*(many_clusters.entry(router, body) for body in manifests))
        targets = itertools.cycle((network["r2"], network["r1"]))
        monkeypatch.setattr("vyos_cluster.commands.force.ask", ask_after_a_change)
        result = CliRunner().invoke(app, ["force", "standby", "c0", "--wait=20", f"--socket={network['r1'].socket}"])
    assert (result.exit_code, "may still fail" in result.output) == (0, False), result.output


def test_failed_hook_stops_no_move(routers: Lan, tmp_path: Path) -> None:
    start_with_hook(routers, tmp_path, "exit 1")
    assert force(routers["r2"], "active", "cluster") == (0, 1)
    routers.held_by("r2")


@long
@pytest.mark.parametrize(("name", "to", "code"), [("r1", "standby", 3), ("r2", "active", 1)])
def test_target_dies(routers: Lan, tmp_path: Path, name: str, to: str, code: int) -> None:
    start_with_hook(routers, tmp_path, "sleep 2")
    with begin(routers[name], "force", to) as process:
        wait(lambda: routers["r1"].state() == "Asking", "the handover")
        routers["r2"].end(signal.SIGKILL)
        assert process.wait() == code


@long
@pytest.mark.parametrize("name", ["r1", "r2"])
def test_drill_fails_if_the_move_back_fails(routers: Lan, name: str) -> None:
    routers["r1"].ip("addr", "add", "10.9.0.1/24", "dev", "eth0")
    routers["r2"].ip("addr", "add", "10.9.0.2/24", "dev", "eth0")
    run(routers, group={"objects": (Route("10.8.0.0/24", via="10.9.0.254", interface="eth0"),)})
    with begin(routers[name], "drill", "--output=json") as drill:
        routers.held_by("r2")
        routers["r1"].ip("addr", "del", "10.9.0.1/24", "dev", "eth0")
        (trial,) = json.loads(drill.communicate()[0])
    assert (drill.returncode, trial["result"], trial["returned"]) == (3, "Failed", False)
    assert routers["r2"].state() == "Owner"


@long
@pytest.mark.parametrize(("wait_s", "code", "owner"), [("30", 3, "r1"), ("0", 0, "r2")])
def test_refused_move_does_not_happen_after_the_repair(tmp_path: Path, wait_s: str, code: int, owner: str) -> None:
    """With --wait 0, nothing is refused, so the request stays for its four keepalive intervals."""
    keepalive_s = 2
    check = "      checks: [{name: wan, link: {interface: eth1}, onFailure: Release}]\n"
    text = re.sub("keepaliveInterval: .*", f"keepaliveInterval: {keepalive_s}s", MANIFEST)
    text = re.sub("(deadInterval|initDeadInterval): .*", r"\1: 20s", text)
    text = re.sub(" *monitors: .*\n", "", text)
    manifest = tmp_path / "cluster.yaml"
    manifest.write_text(text + check)
    with lan(tmp_path, "r1", "r2", links=2) as network:
        for router in network.routers.values():
            router.start(f"--config={manifest}")
        network.held_by("r1")
        network.cable("r2", plugged=False, link=1)
        wait(lambda: network["r2"].reported("Check"), "the failed check")
        assert force(network["r2"], "active", f"--wait={wait_s}") == (code, 0)
        network.cable("r2", plugged=True, link=1)
        time.sleep(4 * keepalive_s)  # the longest time for which a request stays pending
        assert network["r2"].owner() == owner


@long
def test_drill_does_not_end_an_override(routers: Lan) -> None:
    run(routers)
    assert force(routers["r2"], "active", "--override") == (0, 1)
    moves = routers["r2"].moves()
    assert [command(router, "drill").exit_code for router in routers.routers.values()] == [1, 1]
    assert routers["r2"].reported("Agent", "Overridden")
    assert len(routers["r2"].moves()) == len(moves)

    assert force(routers["r2"], "active") == (0, 0)
    assert command(routers["r2"], "drill").exit_code == 0


@long
@pytest.mark.parametrize("name", ["r1", "r2"])
def test_drill_leaves_the_group_where_an_override_has_pinned_it_meanwhile(routers: Lan, name: str) -> None:
    run(routers)
    with begin(routers[name], "drill", "--output=json") as drill:
        wait(lambda: routers["r2"].state() == "Owner", "the move")
        routers["r2"].ask("force", to="Active", override=True)
        (trial,) = json.loads(drill.communicate()[0])
    assert (drill.returncode, trial["returned"], routers["r2"].state()) == (3, False, "Owner")
    assert routers["r2"].reported("Agent", "Overridden")


@long
def test_drill_does_not_move_a_group_that_was_pinned_while_it_waited(routers: Lan) -> None:
    run(routers)
    r1 = routers["r1"]
    wait(lambda: command(r1, "status", "--require-ready").exit_code == 0, "the standby")
    polls = itertools.count()

    def pin_after_the_first_status() -> bool:
        if next(polls) == 1:
            r1.ask("force", to="Active", override=True)
        return False

    (trial,) = group_drill.GroupDrill(r1.socket, "edge", "cluster", 30, pin_after_the_first_status).run()
    assert (trial.result, trial.move_ms, routers["r2"].moves()) == ("Failed", None, [])
    assert r1.reported("Agent", "Overridden")
