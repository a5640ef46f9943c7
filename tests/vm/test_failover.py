"""Failover on each kind of interface, with Debian's stock kernel and cgroup v2.

Each fault affects all interfaces of a router at once, because a boot takes minutes. The guests are slow, so the tests
check who has the addresses, and only record how long they were missing.
"""

import re

import pytest

from testbed.paths import REPO
from testbed.vm.machine import DATA
from vm.kinds import BOND_CARDS, KINDS
from vm.routers import Routers, processes

# The time limit starts after the fixtures, because a boot takes minutes
pytestmark = [pytest.mark.e2e_vm, pytest.mark.timeout(1200, func_only=True)]
STATE = f"{DATA}/state"
CAPABILITIES = {"NET_BIND_SERVICE": 10, "NET_ADMIN": 12, "NET_RAW": 13, "SYS_NICE": 23}  # linux/capability.h


def test_first_claim(routers: Routers) -> None:
    """The preferred router claims every group, with all of its addresses."""
    routers.wait_owner(routers.r1)
    reports = routers.clusters(routers.r1)
    states = {c["cluster"]: (c["groups"][0]["state"], len(c["groups"][0]["addresses"])) for c in reports}
    assert states == {kind.cluster: ("Owner", 1 + kind.ipv4) for kind in KINDS}


def test_scheduling_is_real_time_with_the_capabilities_of_the_chart(routers: Routers) -> None:
    template = (REPO / "charts/vyos-cluster/templates/agent-daemonset.yaml").read_text()
    (added,) = re.findall(r"add: \[(.*)\]", template)
    capabilities = re.sub(r"{{.*?}}", "", added).split(", ")
    _, pid = processes(routers.r1)
    status = routers.r1.exec("cat", f"/proc/{pid}/status", f"/proc/{pid}/cgroup")
    effective = int(re.findall(r"CapEff:\s*(\w+)", status)[0], 16)
    assert effective == sum(1 << CAPABILITIES[name] for name in capabilities)
    assert status.endswith("\n0::/heartbeat\n"), "not cgroup v2"
    process = routers.ask(routers.r1, "report")["report"]["process"]
    assert (process["memoryLocked"], process["realTime"]) == (True, True)


def test_killed_daemon(routers: Routers) -> None:
    """The guardian removes the addresses, and the other router takes over at once."""
    routers.take_over("daemon killed", lambda: routers.r1.exec("kill", "-KILL", processes(routers.r1)[1]))


def test_killed_daemon_and_guardian(routers: Routers) -> None:
    """The kernel removes the addresses when their lifetimes end."""
    kill = "touch /run/heartbeat-stopped; echo 1 >/sys/fs/cgroup/heartbeat/cgroup.kill"
    routers.take_over(
        "daemon and guardian killed",
        lambda: routers.r1.exec("sh", "-c", kill),
        lambda: routers.r1.exec("rm", "/run/heartbeat-stopped"),
    )


def test_pause(routers: Routers) -> None:
    """A router that continues after another one has taken over releases its groups."""
    routers.take_over("machine paused", routers.r1.pause, routers.r1.resume)


def test_cables(routers: Routers) -> None:
    r1 = routers.r1
    routers.take_over("cables unplugged", lambda: r1.cable(plugged=False), lambda: r1.cable(plugged=True))


def test_one_cable_of_a_bond(routers: Routers) -> None:
    """The bond uses its other cable, and the groups do not move."""
    routers.give(routers.r1)
    for card in BOND_CARDS:
        routers.r1.cable(card, plugged=False)
        try:
            routers.wait_contact()
            routers.wait_owner(routers.r1)
        finally:
            routers.r1.cable(card, plugged=True)


def test_virtual_mac(routers: Routers) -> None:
    """It is turned on and off while the routers run, and moves with the groups."""
    routers.give(routers.r1)
    routers.virtual_mac = True
    try:
        routers.configure()
        routers.wait_virtual_macs(routers.r1)
        routers.r1.exec("kill", "-KILL", processes(routers.r1)[1])
        routers.wait_virtual_macs(routers.r2)
    finally:
        routers.virtual_mac = False
        routers.configure()
    routers.wait_owner(routers.r2)


def test_clocks_that_differ_by_an_hour(routers: Routers) -> None:
    routers.r2.exec("date", "--set", "+1 hour")
    try:
        routers.take_over("clocks differ by an hour, machine paused", routers.r1.pause, routers.r1.resume)
    finally:
        routers.r2.exec("date", "--set", "-1 hour")


def test_state_that_cannot_be_saved(routers: Routers) -> None:
    """Routers with a full and a read-only state directory claim groups and take them over."""
    for machine in (routers.r1, routers.r2):
        machine.exec("mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", STATE)
    try:
        routers.r1.exec("sh", "-c", f"! cat /dev/zero >{STATE}/filler")
        routers.r2.exec("mount", "-o", "remount,ro", STATE)
        routers.restart()
        routers.take_over("state not saved, machine paused", routers.r1.pause, routers.r1.resume)
    finally:
        for machine in (routers.r1, routers.r2):
            machine.exec("umount", STATE)


def test_power_failure(routers: Routers) -> None:
    """A router that lost its power joins again as a standby, with its saved configuration."""
    routers.take_over("power off", routers.r1.power_off, routers.r1.power_on)


def test_reboot(routers: Routers) -> None:
    """A router that shuts down hands its groups over, and joins again as a standby."""
    routers.take_over("reboot", routers.r1.reboot)
