"""Complete daemons are not ready if they cannot send heartbeats, or if a machine that is no member takes part."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from pathlib import Path

import msgspec
import pytest
import yaml

from daemon.support import values
from daemon.support.lan_pair import MANIFEST, SHARED, D, config
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_api.status.problems import Problem

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

DEAD_S = D / 1000
NOT_READY = 4
OF_SECOND_PAIR = "192.168.0.124"
OF_EDITED = "192.168.0.125"
PATHS = {
    "IPv4": {},
    "IPv6": {"mcast_group": "ff05::694"},
    "unicast": {"unicast_addresses": {"eth0": {"r1": "192.168.0.11", "r2": "192.168.0.12"}}},
}


def status(router: Router) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "vyos_cluster", "status", "--require-ready", f"--socket={router.socket}"]
    return subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)


def await_ready(network: Lan, *names: str) -> None:
    wait(lambda: all(status(network[name]).returncode == 0 for name in names), f"{names} to be ready", 90)


def dangers(router: Router) -> set[tuple[str, str]]:
    return {
        (problem.reason or problem.state, problem.effect) for problem in router.reported() if problem.endangers_failover
    }


def start_pair(network: Lan, **changes: object) -> None:
    for name in ("r1", "r2"):
        network[name].start()
        network[name].configure(values.entry(config(name, ("r1", "r2"), **changes)))
    network.held_by("r1")
    network.all_hear_all()


def drop_sent_heartbeats(router: Router, match: str = "") -> None:
    router.exec(
        "nft", f"table inet t {{ chain o {{ type filter hook output priority 0; {match} udp dport 694 drop; }}; }}"
    )


@pytest.mark.parametrize("path", PATHS)
def test_member_that_hears_but_cannot_send_is_not_ready_until_it_can(tmp_path: Path, path: str) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        start_pair(network, **PATHS[path])
        r1 = network["r1"]
        drop_sent_heartbeats(r1)
        network.held_by("r2")
        wait(lambda: ("NoHeartbeatLink", "RisksOutage") in dangers(r1), "r1 to report that it cannot send")
        time.sleep(2 * DEAD_S)
        (problem,) = r1.reported("Heartbeat")
        assert (problem.name, problem.cause, problem.effect) == ("eth0", "EPERM", "RisksOutage")
        assert status(r1).returncode == NOT_READY

        r1.exec("nft", "delete table inet t")
        wait(lambda: not r1.reported("Heartbeat"), "the report to end")
        await_ready(network, "r1", "r2")
        network.held_by("r2")


def test_one_of_two_links_that_cannot_send_has_no_effect(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2", links=2) as network:
        start_pair(network, interfaces=("eth0", "eth1"))
        r2 = network["r2"]
        drop_sent_heartbeats(r2, "oifname eth1")
        wait(lambda: r2.reported("Interface", "Refused"), "r2 to report eth1")
        time.sleep(2 * DEAD_S)
        assert [(problem.name, problem.effect) for problem in r2.reported("Interface")] == [("eth1", "None")]
        assert r2.reported("Heartbeat") == []


def write_manifest(router: Router, cluster: str, members: tuple[str, ...], address: str) -> Path:
    manifest = yaml.safe_load(MANIFEST)
    manifest["metadata"]["name"] = cluster
    del manifest["spec"]["mcastGroup"]
    (group,) = manifest["spec"]["groups"]
    group |= {"primary": members[0], "secondaries": members[1:], "services": [f"{address}/24/eth0"]}
    path = router.directory / "cluster.yaml"
    path.write_text(json.dumps(manifest))
    return path


def await_unknown_senders(router: Router, cluster: str, *causes: str) -> None:
    def reported() -> tuple[str, ...]:
        problems = msgspec.convert(router.cluster(cluster)["deviations"], list[Problem])
        return tuple(problem.cause for problem in problems if problem.state == "UnknownSender")

    wait(lambda: reported() == causes, f"{router.name} to report the unknown senders {causes}", 180)


@pytest.mark.timeout(480)
def test_senders_that_are_no_members_are_reported_after_two_minutes(tmp_path: Path) -> None:
    """Three situations share the wait.

    In the cluster `edge`, r3 and r4 run a copy of the file of r1 and r2, with their own names and address. In `edited`,
    r8 replaces r7. It starts before the files name it, and the daemon of r7 keeps running. r9 is configured as by the
    operator, and its members do not include r10.
    """
    with lan(tmp_path, *(f"r{number}" for number in range(1, 11))) as network:

        def start(names: tuple[str, ...], cluster: str, members: tuple[str, ...], address: str) -> None:
            for name in names:
                network[name].start("--config", str(write_manifest(network[name], cluster, members, address)))

        def reload(names: tuple[str, ...], cluster: str, members: tuple[str, ...], address: str) -> None:
            for name in names:
                write_manifest(network[name], cluster, members, address)
                network[name].send(signal.SIGHUP)

        first = ("r1", "r2")
        second = ("r3", "r4")
        before = ("r5", "r6", "r7")
        after = ("r5", "r6", "r8")
        start(first, "edge", first, SHARED)
        start(before, "edited", before, OF_EDITED)
        for name, members in (("r9", ("r9", "spare")), ("r10", ("r9", "r10"))):
            group = values.group("cluster", "192.168.0.126/24/eth0", members=members)
            network[name].start()
            network[name].configure(values.entry(config(name, members, cluster="managed", groups=(group,))))
        network.held_by("r1")
        network.held_by("r5", address=OF_EDITED)
        start(("r8",), "edited", after, OF_EDITED)
        start(second, "edge", second, OF_SECOND_PAIR)
        reload(before, "edited", after, OF_EDITED)

        (unanswered,) = wait(lambda: network["r4"].reported("Answer"), "r4 to miss its address", 60)
        assert "192.168.0.11" in unanswered.fact
        assert "metadata.name" in unanswered.advice
        await_ready(network, *first, *after)

        for pair, addresses in ((first, "192.168.0.13, 192.168.0.14"), (second, "192.168.0.11, 192.168.0.12")):
            for name in pair:
                await_unknown_senders(network[name], "edge", addresses)
                network[name].logged("UnknownSender")
                result = status(network[name])
                verdict, _, first_problem, *_ = result.stdout.splitlines()
                assert result.returncode == NOT_READY
                assert "UnknownSender" in verdict
                assert addresses in first_problem
                assert "metadata.name" in first_problem
        assert status(network["r3"]).stdout.startswith("edge/cluster: 192.168.0.11 ")
        network.held_by("r1")
        await_unknown_senders(network["r5"], "edited", "192.168.0.17")
        assert "192.168.0.18" not in network["r5"].log
        network["r9"].logged("UnknownSender")
        assert "192.168.0.110" in status(network["r9"]).stdout
        await_unknown_senders(network["r9"], "managed")

        network["r7"].end()
        for name in second:
            network[name].end()
        start(second, "second", second, OF_SECOND_PAIR)
        network.held_by("r3", address=OF_SECOND_PAIR)
        await_ready(network, *first, *second, *after)
