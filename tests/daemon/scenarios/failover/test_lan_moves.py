"""Complete daemons on a LAN: how monitors, host services and unicast heartbeats affect a group."""

from __future__ import annotations

import functools
import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support import hosts, values, wire
from daemon.support.hosts import Host
from daemon.support.lan_links import links
from daemon.support.lan_manifest import MANIFEST
from daemon.support.lan_moves import GATEWAY, GATEWAY6, config, reason, routers, run
from daemon.support.lan_pair import SHARED, D, K
from testbed.instruments.probe import Probe
from testbed.lan.routers import Lan, Router, lan, port_name
from testbed.lan.waiting import wait
from vyos_agent.daemon.components import fence
from vyos_agent.daemon.health.icmp import ECHO_REPLY
from vyos_agent.daemon.host import service_lease

__all__ = ["routers"]

pytestmark = pytest.mark.netns

UNIT = "sleeper.service"
TICK_MS = 15
"""Longer than one tick of the kernel's clock (10 ms at 100 Hz), with which a fence ends."""


def test_lost_monitor_moves_the_group_without_interruption(routers: Lan) -> None:
    run(routers, group={"monitors": (GATEWAY, GATEWAY6)})
    wait(lambda: routers["r1"].cluster()["monitors"] == {"ready": 2, "all": 2}, "both monitors to answer")
    at = time.monotonic()
    routers["r1"].ip("route", "add", "blackhole", f"{GATEWAY}/32")
    routers.held_by("r2")
    assert routers.watcher.without_holder_s(SHARED, at) == 0
    assert reason(routers, "r2") == "MonitorsLost"
    assert ("Monitor", GATEWAY, "Unreachable") in routers["r1"].problems()
    assert routers["r1"].cluster()["monitors"] == {"ready": 1, "all": 2}
    routers["r1"].ip("route", "del", "blackhole", f"{GATEWAY}/32")
    wait(lambda: routers["r1"].problems() == [], "the monitor to answer again")
    assert routers.watcher.holders(SHARED) == {"r2"}, "a tie must not move the group"


@pytest.mark.essential
def test_force_moves_the_group_without_interruption(routers: Lan) -> None:
    run(routers)
    at = time.monotonic()
    for name, to, other in (("r1", "Standby", "r2"), ("r1", "Active", "r1"), ("r2", "Active", "r2")):
        reply = routers[name].ask("force", to=to, group="cluster")
        assert reply is not None
        assert reply["clusters"] == ["edge"]
        routers.held_by(other)
        assert reason(routers, other) == "HandoverRequested"
    assert routers.watcher.without_holder_s(SHARED, at) == 0


def test_planned_moves_wait_for_a_slow_hook_without_losing_a_ping(routers: Lan, tmp_path: Path) -> None:
    """The hook takes longer than the 0.8 s that an answer may take at this keepalive interval."""
    hooks = tmp_path / "hooks"
    hooks.mkdir(mode=0o755)
    (hooks / "before-acquire").write_text(f"#!/bin/sh\nsleep 1.5\necho $VYOS_CLUSTER_NODE >> {tmp_path}/runs\n")
    (hooks / "before-acquire").chmod(0o755)
    manifest = tmp_path / "edge.yaml"  # a daemon that reads a manifest runs hooks without systemd
    manifest.write_text(
        MANIFEST.replace(f"keepaliveInterval: {K}", "keepaliveInterval: 200ms").replace(
            f"initDeadInterval: {D}", "initDeadInterval: 60s"
        )
    )
    for router in routers.routers.values():
        router.start("--config", str(manifest), "--hooks", str(hooks))
        router.logged("before-acquire")
    routers.held_by("r1")
    routers.all_hear_all()
    with Probe(SHARED, place=routers.place) as probe:
        for name, to, other in (("r1", "Standby", "r2"), ("r1", "Active", "r1")):
            routers[name].ask("force", to=to, group="cluster")
            routers.held_by(other)
            wait(lambda: {routers[name].state() for name in routers.routers} == {"Owner", "Standby"}, "the move's end")
        assert routers["r1"].end() == 0
        routers.held_by("r2")
    assert probe.answered > 0
    assert probe.lost == 0, probe
    assert not re.search("AddFailed|Cancelled|TakenBack", routers["r1"].log + routers["r2"].log)
    wait(lambda: (tmp_path / "runs").read_text().count("r2") == 2, "both runs of the hook on r2")


# -- unicast


NODES = {"r1": ("192.168.0.11", "fd00::11"), "r2": ("192.168.0.12",)}


def multicast(network: Lan, *, passes: bool) -> None:
    for name in network.routers:
        network.bridge_port(name, "mcast_flood", "on" if passes else "off")


def notices(router: Router) -> list[tuple[str, str]]:
    reply = router.ask("status")
    assert reply is not None
    return [(notice["reason"], notice["name"]) for notice in reply["clusters"][0].get("notices", ())]


@pytest.mark.e2e_long
def test_unicast_does_not_hide_a_silent_link_on_a_lan_with_multicast(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2", links=2) as network:
        run(network, unicast=True, nodes=NODES, interfaces=("eth0", "eth1"))
        network.bridge("link", "set", port_name("r2", 1), "nomaster")
        wait(lambda: ("Link", "eth1", "Silent") in network["r1"].problems(), "the report", 30)
        assert notices(network["r1"]) == []


def test_unicast_heartbeats_keep_one_owner_without_multicast(routers: Lan) -> None:
    run(routers, unicast=True, nodes=NODES)
    assert all(r.problems() == [] for r in routers.routers.values())
    wait(lambda: links(routers, "r1") == ["eth0", "unicast"], "both links to carry frames")
    at = time.monotonic()
    multicast(routers, passes=False)
    for name, other in (("r1", "r2"), ("r2", "r1")):
        wait(lambda n=name, o=other: notices(routers[n]) == [("MulticastLost", o)], "its notice")  # type: ignore[misc]
        wait(lambda n=name: routers[n].problems() == [], "no problem")  # type: ignore[misc]
    assert links(routers, "r1") == ["unicast"]
    time.sleep(1.5 * D / 1000)
    assert routers.watcher.most(SHARED, at) == 1
    assert routers.watcher.without_holder_s(SHARED, at) == 0, (
        "the members hear each other by unicast, so the address must stay"
    )
    assert routers["r1"].end(signal.SIGTERM) == 0
    routers.held_by("r2")
    assert routers.watcher.without_holder_s(SHARED, at) == 0, "a handover must work without multicast"
    routers["r1"].start()
    routers.all_hear_all()
    multicast(routers, passes=True)
    wait(lambda: all(r.problems() == [] for r in routers.routers.values()), "multicast to be heard again")
    assert {r.cluster()["drops"].get("Old", 0) for r in routers.routers.values()} == {0}, (
        "a copy of a frame over a second link must not count as a replay"
    )


@pytest.mark.e2e_long
def test_refused_acquire_hook_makes_a_member_not_ready_and_moves_nothing(routers: Lan, tmp_path: Path) -> None:
    manifest = tmp_path / "edge.yaml"
    manifest.write_text(MANIFEST)
    for name, router in routers.routers.items():
        (tmp_path / f"hooks-{name}").mkdir(mode=0o755)
        (tmp_path / f"hooks-{name}/acquire").symlink_to("/bin/true")
        router.start("--config", str(manifest), "--hooks", str(tmp_path / f"hooks-{name}"))
    routers.held_by("r1")

    def is_ready(name: str) -> bool:
        command = [sys.executable, "-m", "vyos_cluster", "status", "--require-ready", "--socket", routers[name].socket]
        return subprocess.call(command) == 0

    for name in ("r2", "r1"):
        wait(lambda: is_ready("r1") and is_ready("r2"), "both to be ready")
        (tmp_path / f"hooks-{name}").chmod(0o775)
        wait(lambda: not is_ready("r1"), "the owner to report the risk")
        assert not is_ready(name)
        time.sleep(2 * D / 1000)
        routers.held_by("r1", timeout_s=0)
        (tmp_path / f"hooks-{name}").chmod(0o755)
    assert len(routers["r1"].moves()) == 1


# -- host services


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[dict[str, Host]]:
    if reason := hosts.why_impossible():
        pytest.skip(reason)
    (tmp_path / "m1").mkdir()
    (tmp_path / "m2").mkdir()
    with hosts.host(tmp_path / "m1") as first, hosts.host(tmp_path / "m2") as second:
        for machine in (first, second):
            machine.service("sleeper", "ExecStart=/bin/sleep 1000")
        yield {"r1": first, "r2": second}


@pytest.fixture
def serving(routers: Lan, machines: dict[str, Host]) -> Lan:
    for name, machine in machines.items():
        routers[name].environment["DBUS_SYSTEM_BUS_ADDRESS"] = machine.address
    machines["r2"].ctl("start", UNIT)  # as if it were enabled at boot
    run(routers, group={"units": (UNIT,)})
    wait(lambda: running(machines) == {"r1"}, "the service to run at the owner only")
    return routers


def running(machines: dict[str, Host]) -> set[str]:
    return {name for name, machine in machines.items() if machine.active(UNIT) in ("active", "deactivating")}


def test_host_service_follows_its_group(serving: Lan, machines: dict[str, Host]) -> None:
    wait(lambda: serving["r1"].cluster()["groups"][0]["services"] == [UNIT], "the report to list the service")
    at = time.monotonic()
    assert serving["r1"].end(signal.SIGTERM) == 0
    assert machines["r1"].active(UNIT) == "inactive", "the service must have been stopped before the group moved"
    assert machines["r1"].leases() == []
    serving.held_by("r2")
    wait(lambda: running(machines) == {"r2"}, "the service to run at the new owner")
    assert serving.watcher.without_holder_s(SHARED, at) == 0
    serving["r1"].start()
    wait(lambda: serving["r1"].state() == "Standby", "r1 to come back")
    time.sleep(0.5)
    assert running(machines) == {"r2"}


@pytest.mark.parametrize("number", [pytest.param(signal.SIGKILL, marks=pytest.mark.e2e_long), signal.SIGSTOP])
@pytest.mark.host_programs
def test_host_service_never_runs_on_two_members(
    serving: Lan, machines: dict[str, Host], number: signal.Signals
) -> None:
    """After a kill or freeze of the agent, systemd stops the service before the standby takes over."""
    serving["r1"].send(number)
    wait(lambda: running(machines) == {"r2"}, "the service to run at the new owner")
    assert machines["r1"].stopped_s(UNIT) < machines["r2"].started_s(UNIT)
    if number is signal.SIGSTOP:
        serving["r1"].send(signal.SIGCONT)
        wait(lambda: serving["r1"].state() == "Standby", "r1 to see that it is no longer the owner")
        time.sleep(1)
        assert running(machines) == {"r2"}


def test_guardian_ends_the_service_lease(serving: Lan, machines: dict[str, Host]) -> None:
    before, dead_ms = machines["r1"].leases(), 10_000
    for router in serving.routers.values():
        router.configure(values.entry(config(router.name, group={"units": (UNIT,)}, generation=2, dead_ms=dead_ms)))
    wait(lambda: machines["r1"].leases() not in ([], before), "a longer lease")
    heard = serving["r2"].frames()
    wait(lambda: serving["r2"].frames() > heard + 1, "r1 to send another frame, and to prepare the end of that lease")
    killed_s = time.monotonic()
    os.kill(serving["r1"].daemon, signal.SIGKILL)
    serving.held_by("r2")
    assert reason(serving, "r2") == "PeerLeft"
    wait(lambda: running(machines) == {"r2"}, "the service to run at the new owner")
    left_s = 0.75 * service_lease.life_ms(dead_ms=dead_ms, keepalive_ms=K) / 1000 - K / 1000
    assert machines["r1"].stopped_s(UNIT) - killed_s < left_s, (
        "the service must not run until its lease ends, which is renewed after a quarter of its time"
    )


@pytest.mark.e2e_long
@pytest.mark.host_programs
@pytest.mark.parametrize("fault", ["daemon stalls", "daemon and guardian stall", "heartbeats are rejected"])
@pytest.mark.parametrize(
    "lines",
    [
        ["ExecStart=/bin/sleep 1000"],
        ["ExecStart=/bin/sleep 1000", "ExecStop=/bin/sh -c 'sleep 1.5; exit 1'"],
    ],
    ids=["clean stop", "slow stop with an error"],
)
def test_only_candidate_starts_the_service_that_its_lease_has_stopped(
    serving: Lan, machines: dict[str, Host], fault: str, lines: list[str]
) -> None:
    owner = serving["r1"]
    machine = machines["r1"]
    machine.service("sleeper", *lines)
    for router in serving.routers.values():
        group = {"units": (UNIT,), "maintenance": ("r2",)}
        router.configure(values.entry(config(router.name, group=group, generation=2)))
    started_s = machine.started_s(UNIT)
    pause = owner.send if fault == "daemon and guardian stall" else functools.partial(os.kill, owner.daemon)
    if fault == "heartbeats are rejected":
        owner.exec("nft", "table inet t { chain out { type filter hook output priority 0; udp dport 694 drop; }; }")
    else:
        pause(signal.SIGSTOP)
    wait(lambda: machine.active(UNIT) != "active", "the lease to stop the service")
    if fault == "heartbeats are rejected":
        owner.exec("nft", "delete table inet t")
    else:
        pause(signal.SIGCONT)
    wait(lambda: machine.started_s(UNIT) > started_s, "a start well before the backoff of 30 s ends", 15)
    wait(lambda: not owner.reported("Service"), "the report to end")
    assert running(machines) == {"r1"}


@pytest.mark.e2e_long
@pytest.mark.host_programs
def test_owner_that_cannot_send_does_not_start_the_service_beside_its_successor(
    serving: Lan, machines: dict[str, Host]
) -> None:
    """It hears no standby, but that does not show that there is none."""
    chains = (
        f"chain {hook} {{ type filter hook {hook} priority 0; udp dport 694 drop; }};" for hook in ("input", "output")
    )
    started_s = machines["r1"].started_s(UNIT)
    serving["r1"].exec("nft", f"table inet t {{ {' '.join(chains)} }}")
    wait(lambda: running(machines) == {"r2"}, "the service to run at the new owner")
    time.sleep(4 * D / 1000)
    assert machines["r1"].started_s(UNIT) == started_s


def test_failed_host_service_moves_the_group(serving: Lan, machines: dict[str, Host]) -> None:
    machines["r1"].ctl("kill", "-s", "KILL", UNIT)
    serving.held_by("r2")
    wait(lambda: running(machines) == {"r2"}, "the service to run at the new owner")
    assert reason(serving, "r2") in ("ServiceFailed", "PeerReleased")


@pytest.mark.e2e_long
@pytest.mark.timeout(240)
@pytest.mark.host_programs
def test_crash_loop_moves_the_group_and_backs_off(serving: Lan, machines: dict[str, Host]) -> None:
    """Each run is long enough to count as started, which must not reset the backoff."""
    for machine in machines.values():
        machine.service("sleeper", "ExecStart=/bin/sh -c 'sleep 2.5; exit 1'", "Restart=on-failure", "RestartSec=5")
    machines["r1"].ctl("kill", "-s", "KILL", UNIT)
    began_s = time.monotonic()
    serving.held_by("r2", timeout_s=30)
    serving.held_by("r1", timeout_s=45)
    assert serving["r2"].reported("Service", "Failed")
    serving.held_by("r2", timeout_s=45)
    time.sleep(45)  # r1's first backoff was 30 s, and this one is 60 s
    assert serving.watcher.holders(SHARED) == {"r2"}
    assert [problem.effect for problem in serving["r2"].reported("Service", "Failed")] == ["RisksOutage"]
    assert serving.watcher.without_holder_s(SHARED, began_s) == 0


@pytest.mark.e2e_long
@pytest.mark.host_programs
def test_long_wait_after_one_crash_is_only_reported(serving: Lan, machines: dict[str, Host]) -> None:
    machines["r1"].service("sleeper", "ExecStart=/bin/sleep 1000", "Restart=on-failure", "RestartSec=30")
    machines["r1"].ctl("kill", "-s", "KILL", UNIT)
    (problem,) = wait(lambda: serving["r1"].reported("Service", "Failed"), "the report", 20)
    assert (problem.reason, problem.effect) == ("ServiceFailed", "RisksOutage")
    command = [sys.executable, "-m", "vyos_cluster", "status", "--require-ready", f"--socket={serving['r1'].socket}"]
    status = subprocess.run(command, capture_output=True, text=True, check=False)
    assert status.returncode != 0
    assert "ServiceFailed" in status.stdout
    wait(lambda: not serving["r1"].reported("Service"), "the report to end", 30)
    assert running(machines) == {"r1"}


def test_member_without_the_unit_is_not_a_candidate(routers: Lan, machines: dict[str, Host]) -> None:
    for name, machine in machines.items():
        routers[name].environment["DBUS_SYSTEM_BUS_ADDRESS"] = machine.address
    (machines["r1"].directory / "systemd/user" / UNIT).unlink()
    machines["r1"].ctl("daemon-reload")
    for router in routers.routers.values():
        router.start()
        router.configure(values.entry(config(router.name, group={"units": (UNIT,)})))
    routers.held_by("r2")
    assert UNIT in wait(lambda: routers["r1"].reported("Service", "Absent"), "the report")[0].message


def test_unit_that_is_not_allowed_is_not_changed(routers: Lan, machines: dict[str, Host]) -> None:
    for name, machine in machines.items():
        routers[name].environment["DBUS_SYSTEM_BUS_ADDRESS"] = machine.address
        machine.ctl("start", UNIT)
    for router in routers.routers.values():
        router.start("--host-services=ssh,openvpn@*")
        router.configure(values.entry(config(router.name, group={"units": (UNIT,)})))
    routers.held_by("r1")
    for router in routers.routers.values():
        assert wait(lambda router=router: router.reported("Service", "NotAllowed"), "the report")[0].name == UNIT
    assert routers["r1"].cluster()["groups"][0]["services"] == []
    assert routers["r1"].end(signal.SIGTERM) == 0
    routers.held_by("r2")
    assert running(machines) == {"r1", "r2"}


# -- the fence, with intervals that are too short for address lifetimes


FENCED = """
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {name: edge}
spec:
  interfaces: [eth0]
  keepaliveInterval: 100ms
  deadInterval: 300ms
  monitorDeadInterval: 300ms
  initDeadInterval: 4s
  fence: Nftables
  preSharedSecret: {value: S3cr#t}
  groups:
    - name: cluster
      primary: r1
      secondaries: [r2]
      services: [192.168.0.123/24/eth0]
"""


@pytest.mark.skipif(not Path(fence.NFT).exists(), reason="there is no nft")
@pytest.mark.essential
def test_fence_silences_a_frozen_owner(routers: Lan, tmp_path: Path) -> None:
    """The kernel of a frozen owner still holds the address, but the fence drops its answers."""
    file = tmp_path / "edge.yaml"
    file.write_text(FENCED)
    for router in routers.routers.values():
        router.start("--config", str(file))
    routers.held_by("r1")
    for router in routers.routers.values():
        wait(router.has_fence, "the fence")
    routers.all_hear_all()
    mac = routers["r1"].exec("cat", "/sys/class/net/eth0/address").strip()
    routers.bridge("neigh", "replace", SHARED, "lladdr", mac, "dev", "br0", "nud", "permanent")
    answers: list[float] = []

    def hear() -> int:
        answers.extend(at for at, data in capture.frames() if is_answer(data))
        return len(answers)

    with wire.listening(routers["r1"].place) as capture, Probe(SHARED, interval_ms=5, place=routers.place):
        wait(lambda: hear() > 10, "r1 to answer")
        at = time.monotonic()
        routers["r1"].send(signal.SIGSTOP)
        frozen_s = time.time()
        wait(lambda: (hear(), "r2" in routers.watcher.holders(SHARED))[1], "the standby to take over")
        assert routers.watcher.most(SHARED, at) == 2, (
            "both kernels must hold the address, or the test does not show that the fence works"
        )
        time.sleep(1)  # for answers that must not come
        hear()
    taken_s = routers["r2"].moves()[0]["atMs"] / 1000
    assert answers[-1] - frozen_s < (fence.life_ms(dead_ms=300, keepalive_ms=100) + TICK_MS) / 1000
    assert answers[-1] < taken_s, "r1 must not answer any more when r2 takes over"
    routers["r1"].send(signal.SIGCONT)
    assert routers["r1"].end() == 0
    assert routers["r2"].end() == 0
    for router in routers.routers.values():
        assert not router.has_fence()


def is_answer(data: bytes) -> bool:
    """Return whether this is an answer to a ping of the shared address."""
    return data[12:14] == b"\x08\x00" and data[23] == socket.IPPROTO_ICMP and data[34] == ECHO_REPLY
