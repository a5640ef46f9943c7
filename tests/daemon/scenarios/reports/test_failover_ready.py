"""FailoverReady, `status` and `drill` agree about faults that only a failover would show, and raise no false alarm."""

from __future__ import annotations

import contextlib
import subprocess
import sys
import time
from pathlib import Path

import pytest

from testbed import netns
from testbed.lan.gateway import CLIENT, GROUP, INSIDE, gateway, tcp
from testbed.lan.mistakes import REPORT_S, await_green, await_report, example, reports
from testbed.lan.readiness import FAULTS, Status, with_fault
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.programs import packages
from vyos_cluster.moves.group_drill import GroupDrill

pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long
FAIL2BAN = """
[DEFAULT]
banaction = {action}
[sshd]
enabled = true
backend = polling
logpath = {directory}/auth.log
"""


def exit_code(router: Router, *command: str) -> int:
    arguments = [sys.executable, "-m", "vyos_cluster", *command, f"--socket={router.socket}"]
    return subprocess.run(arguments, check=False, timeout=90).returncode


@pytest.mark.parametrize(
    "name",
    [
        "third voter is dead",
        pytest.param("third member is dead", marks=long),
        pytest.param("standby defers an address", marks=long),
        pytest.param("standby lacks an address", marks=long),
        pytest.param("standby misses a monitor in upper case", marks=long),
    ],
)
def test_condition_and_commands_agree(tmp_path: Path, name: str) -> None:
    fault = FAULTS[name]
    with with_fault(tmp_path, fault) as (routers, status):
        wait(lambda: status.failover_ready().reason == fault.reason, fault.reason, REPORT_S)
        condition, is_ready = status.failover_ready(), fault.reason == "Ready"
        assert condition.status == str(is_ready)
        assert all(word in condition.message for word in fault.words), condition.message
        for router in routers.routers[:2]:
            codes = (0,) if is_ready else (4,)
            wait(lambda r=router, c=codes: exit_code(r, "status", "--require-ready") in c, "the same", REPORT_S)  # type: ignore[misc]
        # A drill on the owner cannot judge a problem that only the standby sees
        assert exit_code(routers.routers[1], "drill") == (0 if is_ready else 3)


def test_cluster_without_a_heartbeat_link_is_not_ready(tmp_path: Path) -> None:
    with gateway(tmp_path, interfaces=["eht0"], initDeadInterval=2_000) as routers:
        for router in routers.routers:
            routers.start(router)
        status = Status(routers)
        wait(lambda: "eht0 does not exist on r2" in status.failover_ready().message, "the condition")
        assert status.failover_ready().status == "False"


@long
def test_requests_that_pass_the_standby_are_reported(tmp_path: Path) -> None:
    """The LAN is routed without NAT, and the provider's route points to the standby's own address."""
    admit = "ct state established accept; tcp dport 443 tcp flags syn accept; udp dport 7 accept"
    with gateway(tmp_path, group={"connectionSync": {}}) as routers:
        r2 = routers.routers[1]
        for router in routers.routers:
            router.exec(
                "nft", f"table ip t {{ chain c {{ type filter hook forward priority 0; policy drop; {admit}; }}; }}"
            )
        routers.start_all()
        routers.await_copies()
        routers.server.ip("route", "add", "192.168.0.0/24", "via", routers.own_address(r2, 1)[:-3])
        listener = tcp(routers, routers.client)
        listener.bind((CLIENT, 443))
        listener.listen()

        def connect() -> bool:
            sock = tcp(routers, routers.server)
            sock.settimeout(1)
            with pytest.raises(TimeoutError):
                sock.connect((CLIENT, 443))
            return bool(r2.reported("Connections", "AsymmetricPath"))

        wait(connect, "the report", REPORT_S)
        assert Status(routers).stays("False", REPORT_S)


@long
@pytest.mark.timeout(540)
def test_switch_with_one_mac_table_for_all_vlans_is_reported_steadily(tmp_path: Path) -> None:
    with gateway(tmp_path, group={"virtualMAC": {"vrid": 51}}) as routers:
        r2, chains = routers.routers[1], []
        ports = {"p-client": 1, "p-r1": 1, "p-r2": 1, "p1-server": 2, "p1-r1": 2, "p1-r2": 2}
        for number, (port, vlan) in enumerate(ports.items()):
            routers.lan.bridge("link", "set", port, "master", "br0")
            chains.append(f"chain i{number} {{ type filter hook ingress device {port} priority 0; mark set {vlan}; }};")
            chains.append(
                f"chain e{number} {{ type filter hook egress device {port} priority 0; mark != {vlan} drop; }};"
            )
        netns.run(*routers.lan.inside("nft", f"table netdev vlans {{ {' '.join(chains)} }}"))
        for router in routers.routers:
            routers.start(router)
        # The switch's entry flips between the VLANs, and a report needs two misses in a row. So each round of probes,
        # one in about 35 s, may miss the fault, with a chance of up to a half. This waits for twelve.
        wait(lambda: r2.reported("Answer", "VirtualMACDropped"), "the report", 420)
        assert "MAC table for each VLAN" in r2.reported("Answer")[0].message
        assert Status(routers).stays("False", 65), INSIDE  # two rounds of probes


@long
@pytest.mark.parametrize("action", ["nftables", "iptables-multiport"])
@pytest.mark.host_programs
def test_fail2ban_bans_a_host_without_an_alarm(tmp_path: Path, action: str) -> None:
    packages.require(["fail2ban", "iptables"])
    directory = tmp_path / "fail2ban"
    netns.run("cp", "-r", "/etc/fail2ban", str(directory))
    (directory / "auth.log").touch()
    (directory / "jail.local").write_text(FAIL2BAN.format(action=action, directory=directory))
    (directory / "fail2ban.local").write_text("[Definition]\ndbfile = None\nlogtarget = STDOUT\n")
    options = ("-c", str(directory), "-s", str(directory / "socket"), "-p", str(directory / "pid"))
    with example(tmp_path) as routers:
        r1 = routers.routers[0]
        routers.run(r1, "fail2ban-server", *options, "-f", "start")

        def ban() -> bool:
            with contextlib.suppress(Exception):
                r1.exec("fail2ban-client", *options, "set", "sshd", "banip", "203.0.113.99")
            return "203.0.113.99" in r1.exec("nft", "list", "ruleset")

        wait(ban, "the ban", REPORT_S)
        time.sleep(REPORT_S)
        assert reports(routers) == []


@long
@pytest.mark.host_programs
def test_other_input_chain_is_reported_with_the_entry_that_ignores_it(tmp_path: Path) -> None:
    with example(tmp_path) as routers:
        rules = "table inet own { chain bans { type filter hook input priority 0; ip saddr 192.0.2.9 drop; }; }"
        routers.routers[0].exec("nft", rules)
        await_report(routers, "RulesetDiffers", '"own/bans"')
        routers.spec["ignoredChains"] = ["own/bans"]
        routers.edit()
        await_green(routers)


@long
def test_drills_in_a_row_pass_on_a_healthy_pair(tmp_path: Path) -> None:
    with gateway(tmp_path, group={"connectionSync": {}}) as routers:
        routers.load_firewall()
        routers.start_all()
        for _ in range(3):
            (trial,) = GroupDrill(routers.routers[0].socket, "edge", GROUP, 10, lambda: False).run()
            assert (trial.result, trial.messages) == ("Passed", [])
