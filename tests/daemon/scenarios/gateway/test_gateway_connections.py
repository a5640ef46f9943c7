"""Connections through real routers with NAT and a stateful firewall, when their group moves."""

from __future__ import annotations

import functools
import itertools
import json
import os
import re
import signal
import socket
import subprocess
import time
from pathlib import Path

import pytest
from typer.testing import CliRunner

from daemon.support.syncing_gateway import entries, problems, started
from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, SERVER, Gateway, gateway, pair, talk, tcp
from testbed.lan.waiting import wait
from testbed.programs import packages
from vyos_agent.conntrack.shared_context import MOVE_S
from vyos_agent.sync_protocol import MERGE_S
from vyos_cluster.__main__ import app
from vyos_cluster.lab.traffic import Connections

pytestmark = pytest.mark.netns

COUNT = 1_000
RULE = "insert rule inet gateway"


@pytest.mark.e2e_long
def test_connections_do_not_survive_without_sync(tmp_path: Path) -> None:
    """Otherwise, the other tests of this file would show nothing."""
    with gateway(tmp_path) as routers:
        routers.load_firewall(drops_stray=False)
        routers.start_all()
        near, far = pair(routers, routers.client, routers.server, (SERVER, 80))
        routers.routers[1].ask("force", to="Active")
        routers.lan.held_by("r2", address=OUTSIDE)
        far.sendall(b"hello")
        with pytest.raises(ConnectionResetError):
            far.recv(1)
        assert near.getsockname()[0] == CLIENT


@pytest.mark.rule("SYNC-7")
@pytest.mark.essential
def test_connections_survive_every_kind_of_move(tmp_path: Path) -> None:
    with started(tmp_path, names=("r1", "r2", "r3")) as routers:
        r1, r2, r3 = routers.routers
        connections = routers.connect(COUNT)
        # This firewall resets a connection whose entry is still on its way. The next test has one that drops instead.
        wait(lambda: len(entries(r2, "-p", "tcp", "--dport", "7000", "--state", "ESTABLISHED")) == COUNT, "the copies")
        for move in (
            lambda: routers.move_to(r2),
            lambda: routers.move_to(r1),
            r1.kill_daemon,
            lambda: routers.start(r1),
            lambda: routers.power_off(r2),
            lambda: r1.end(),
        ):
            move()
            routers.settle()
            assert not any(group.get("connectionsLost") for r in routers.routers for group in r.cluster()["groups"])
            assert connections.check().survived == COUNT
            routers.await_copies()
        assert routers.claims(r3) == ["PeerLeft"]


def test_sync_goes_on_until_an_owner_that_was_replaced_in_the_spec_hands_over(tmp_path: Path) -> None:
    with gateway(tmp_path, ("r1", "r2", "r3"), group={"connectionSync": {}, "secondaries": ["r2"]}) as routers:
        r1, r2, r3 = routers.routers
        routers.load_firewall()
        routers.start(r1)
        routers.start(r2)
        routers.settle(r1)
        routers.await_copies()
        routers.spec["groups"][0]["primary"] = "r3"
        routers.generation += 1
        routers.reload(r2)
        connections = routers.connect(10)
        wait(lambda: len(entries(r2, "-p", "tcp", "--dport", "7000", "--state", "ESTABLISHED")) == 10, "the copies")
        routers.start(r3)
        wait(lambda: r3.state() == "Standby", "the new member")
        routers.reload(r1)
        wait(lambda: "r1" not in routers.holders()[0], "the handover")
        assert connections.check().survived == 10


@pytest.mark.rule("SYNC-8")
def test_connections_that_are_opened_during_a_planned_move_survive(tmp_path: Path) -> None:
    """With one range of ports, both routers could choose the same port at once (docs/gateway-options.md)."""
    with started(tmp_path, drops_stray=True) as routers:
        for router, ports in zip(routers.routers, ("1024-33279", "33280-65535"), strict=True):
            router.exec(
                "nft", f"{RULE} postrouting oif eth1 meta l4proto tcp snat ip to {OUTSIDE}:{ports} fully-random"
            )
        connections = routers.connect(50)
        connections.open(3_000, per_second=1_000)
        for router in reversed(routers.routers):
            time.sleep(0.5)
            routers.move_to(router)
        assert connections.check().lost_s == []
        for router, command in itertools.product(routers.routers, ("show status", "watch --once")):
            shown = functools.partial(CliRunner().invoke, app, [*command.split(), "--socket", str(router.socket)])
            wait(lambda: re.search(r"3,0\d\d\b.*r1.*r2.* \d+ ms", shown().stdout), command)  # noqa: B023 - it is called here


def partition(routers: Gateway) -> Connections:
    """Isolate the standby until it claims the group, open connections through the owner, and heal the partition."""
    r1, r2 = routers.routers
    # An owner to which a neighbor replies would win the settlement, and need no merge ([PORT-8]).
    routers.client.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=8")
    for link in (0, 1):
        routers.port(r2, "blocked", link)
    wait(lambda: r2.state() == "Owner", "two owners")
    r2.ask("force", to="Active", override=True)  # otherwise it would yield, because it has reached nobody ([PORT-13])
    connections = routers.connect(200)
    routers.port(r2, "forwarding", 0)
    wait(lambda: r1.state() == "Standby", "the settlement")
    routers.port(r2, "forwarding", 1)  # any earlier, an announcement there could decide instead ([PORT-9])
    routers.client.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=0")
    r2.ask("force", to="Active")
    routers.settle(r2)
    return connections


@pytest.mark.rule("SYNC-11")
def test_connections_that_are_opened_during_a_partition_survive_its_end(tmp_path: Path) -> None:
    with started(tmp_path, drops_stray=True) as routers:
        assert partition(routers).check().survived == 200
        wait(lambda: not any(map(problems, routers.routers)), "reports without problems")


@pytest.mark.e2e_long
def test_merge_that_fails_is_reported_and_does_not_block_the_copy(tmp_path: Path) -> None:
    with started(tmp_path, drops_stray=True) as routers:
        r1, r2 = routers.routers
        r2.exec("nft", f"{RULE} input tcp dport 694 drop")
        partition(routers)
        wait(lambda: "ConnectionsLost" in problems(r1), "the report", 2 * MERGE_S)
        routers.load_firewall()
        routers.await_copies()


@pytest.mark.rule("SYNC-11", "SYNC-18")
def test_connections_survive_if_the_group_returns_before_the_stream_does(tmp_path: Path) -> None:
    with started(tmp_path, drops_stray=True) as routers:
        r1, r2 = routers.routers
        time.sleep(2 * MOVE_S)  # until the scan after the start is over
        older = pair(routers, routers.client, routers.server, (SERVER, 80))
        r2.exec("nft", f"{RULE} input tcp dport 694 drop")
        routers.move_to(r2)
        newer = pair(routers, routers.client, routers.server, (SERVER, 81))
        talk(older)
        reply = r1.ask("force", to="Active", insist=True)
        assert reply is not None
        assert reply["ok"], reply
        routers.settle(r1)
        talk(older, newer)


STRICT = (
    'add ct helper inet gateway ftp { type "ftp" protocol tcp; }',
    "add chain inet gateway raw { type filter hook prerouting priority raw; }",
    "add rule inet gateway raw tcp dport 81 ct zone set 5",
    "add rule inet gateway raw tcp sport 81 ct zone set 5",
    "add chain inet gateway prerouting { type nat hook prerouting priority dstnat; }",
    f"add rule inet gateway prerouting ip daddr {OUTSIDE} tcp dport 2222 dnat ip to {CLIENT}:22",
    f"{RULE} forward tcp sport 80 ct label & 3 != 3 drop",
    f"{RULE} forward tcp sport 80 ct mark != 7 drop",
    f"{RULE} forward ct state new tcp dport 80 ct mark set 7 ct label set 3",
    f'{RULE} forward ct state new tcp dport 21 ct helper set "ftp"',
    f"{RULE} postrouting tcp dport 82 snat ip6 to 2001:db8:2::1 fully-random",
)
"""Rules under which a connection survives only with its mark, label, zone, helper and NAT."""


@pytest.mark.rule("SYNC-6")
def test_every_kind_of_connection_survives(tmp_path: Path) -> None:
    services = [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", "2001:db8::1/64/eth0", "2001:db8:2::1/64/eth1"]
    with started(tmp_path, *STRICT, services=services) as routers:
        (r1, r2), client, server = routers.routers, routers.client, routers.server
        for host, link, prefix in ((client, "eth0", "2001:db8::"), (server, "eth1", "2001:db8:2::")):
            host.ip("address", "add", f"{prefix}50/64", "dev", link, "nodad")
            host.ip("-6", "route", "add", "default", "via", f"{prefix}1")
        pairs = [pair(routers, client, server, (SERVER, port)) for port in (80, 81)]
        pairs += [pair(routers, client, server, ("2001:db8:2::50", port)) for port in (82, 83)]
        pairs += [pair(routers, server, client, (OUTSIDE, 2222), (CLIENT, 22)), *ftp(routers)]
        raw = [
            (
                tcp(routers, client, kind=socket.SOCK_RAW, protocol=253),
                tcp(routers, server, kind=socket.SOCK_RAW, protocol=253),
            )
        ]
        raw[0][0].sendto(b"hello", (SERVER, 0))
        client.exec("ping", "-c1", SERVER)
        talk(*pairs)
        wait(lambda: len(entries(r2, "-p", "icmp", "--src-nat")) == 1, "the copy of the ping")
        assert entries(r2, "-p", "icmp")[0].split()[3:] == entries(r1, "-p", "icmp")[0].split()[3:]
        time.sleep(0.1)
        routers.power_off(r1)
        routers.settle(r2)
        talk(*pairs)
        raw[0][1].sendto(b"hello", (OUTSIDE, 0))
        assert raw[0][0].recv(64).endswith(b"hello")
        talk(ftp_data(routers, pairs[-2], 2001))


def ftp(routers: Gateway) -> list[tuple[socket.socket, socket.socket]]:
    control = pair(routers, routers.client, routers.server, (SERVER, 21))
    control[0].sendall(b"NOOP\r\n")
    assert control[1].recv(64)
    return [control, ftp_data(routers, control, 2000)]


def ftp_data(
    routers: Gateway, control: tuple[socket.socket, socket.socket], port: int
) -> tuple[socket.socket, socket.socket]:
    """Let the server open a connection. The helper rewrites the command, which shifts the sequence numbers."""
    control[0].sendall(b"\r\n")
    assert control[1].recv(64)
    control[0].sendall(f"PORT {CLIENT.replace('.', ',')},{port >> 8},{port & 255}\r\n".encode())
    *address, high, low = control[1].recv(64).decode().removeprefix("PORT ").split(",")
    assert ".".join(address) == OUTSIDE
    return pair(routers, routers.server, routers.client, (OUTSIDE, int(high) << 8 | int(low)), (CLIENT, port))


@pytest.mark.e2e_long
def test_sync_process_shortens_its_copies_and_ends_when_the_field_is_removed(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r2 = routers.routers[1]
        process = Path(f"/proc/{r2.sync_process}")
        del routers.spec["groups"][0]["connectionSync"]
        routers.edit()
        wait(lambda: not process.exists(), "the end of the sync process")
        (copy,) = entries(r2, "-p", "udp", "--dport", "7")
        assert int(copy.split()[2]) <= 600


@pytest.mark.e2e_long
@pytest.mark.host_programs
def test_fast_streams_survive_a_move_there_and_back(tmp_path: Path) -> None:
    """The first owner's entries have old TCP windows by then."""
    packages.require(["iperf3"])
    with started(tmp_path) as routers:
        routers.run(routers.server, "iperf3", "--server", "--logfile=/dev/null")
        wait(lambda: ":5201 " in routers.server.exec("ss", "-ltn"), "iperf3")
        command = f"ip netns exec {routers.client.place} timeout 30 iperf3 -J -c {SERVER} --bidir -P4 -b100M -t5"
        with subprocess.Popen(command.split(), stdout=subprocess.PIPE) as iperf:
            for router in reversed(routers.routers):
                time.sleep(1)
                routers.move_to(router)
            result = json.loads(iperf.communicate()[0])
        assert "error" not in result
        assert [stream["bytes"] > 0 for stream in result["intervals"][4]["streams"]] == [True] * 8


@pytest.mark.e2e_long
def test_groups_with_different_owners_and_the_standbys_own_download(tmp_path: Path) -> None:
    second = {"name": "second", "primary": "r2", "secondaries": ["r1"], "connectionSync": {}}
    second["services"] = ["192.168.0.2/24/eth0", "192.168.1.2/24/eth1"]
    with gateway(tmp_path, group={"connectionSync": {}}) as routers:
        r1, r2 = routers.routers
        routers.spec["groups"].append(second)
        for address in ("198.51.100.2", "198.51.100.3"):
            routers.server.ip("address", "add", address, "dev", "lo")
        routers.client.ip("route", "add", "198.51.100.2", "via", "192.168.0.2")
        r1.ip("route", "add", "198.51.100.0/24", "via", SERVER)
        r2.ip("route", "add", "198.51.100.2", "via", SERVER)
        r2.ip("route", "add", "198.51.100.3", "via", INSIDE)
        routers.load_firewall(f"{RULE} postrouting ip daddr 198.51.100.2 snat ip to 192.168.1.2 fully-random")
        routers.start_all()
        routers.await_copies()
        both = [routers.connect(200), routers.connect(200, "198.51.100.2")]
        download = pair(routers, r2, routers.server, ("198.51.100.3", 80))
        os.kill(r2.sync_process, signal.SIGKILL)  # the next one begins with a complete copy and a sweep
        wait(lambda: problems(r2), "the report")
        routers.await_copies()
        time.sleep(0.5)
        talk(download)
        (own,) = entries(r2, "-d", "198.51.100.3")
        assert OUTSIDE + " " not in own, "the owner's entry must not replace the standby's own"
        routers.power_off(r1)
        routers.settle(r2)
        assert [connections.check().survived for connections in both] == [200, 200]
        for link in (0, 1):
            routers.port(r1, "forwarding", link)
        routers.start(r1)
        routers.await_copies()
        routers.power_off(r2)
        routers.settle(r1)
        assert [connections.check().survived for connections in both] == [200, 200]


MASQUERADE = f"{RULE} postrouting oifname eth1 masquerade fully-random"


def test_masquerading_to_an_own_address_is_reported_with_the_fix(tmp_path: Path) -> None:
    with started(tmp_path, MASQUERADE) as routers:
        r1 = routers.routers[0]
        advice = wait(lambda: problems(r1).get("OwnAddress"), "the advice")
        assert all(address in advice for address in ("192.168.1.11", f"snat to {OUTSIDE}"))
        routers.load_firewall()
        r1.exec("conntrack", "-F")
        wait(lambda: not problems(r1), "the advice to end")


@pytest.mark.rule("SYNC-8")
def test_masquerading_owner_does_not_take_its_connections_with_it(tmp_path: Path) -> None:
    """The kernel deletes masqueraded connections together with their address."""
    with gateway(tmp_path, deadInterval="3s", fence="Lifetime", group={"connectionSync": {}}) as routers:
        r1, r2 = routers.routers
        for router in routers.routers:
            router.ip("-4", "address", "flush", "dev", "eth1")
        routers.load_firewall(MASQUERADE)
        routers.start_all()
        routers.await_copies()
        connections = routers.connect(200)
        # The address expires long before the takeover, and the sync process runs on.
        r1.send(signal.SIGSTOP)
        wait(lambda: r2.state() == "Owner", "the takeover")
        assert not entries(r1, "-p", "tcp", "--dport", "7000")
        assert connections.check().survived == 200
