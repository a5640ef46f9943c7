"""Connection sync under faults and attacks: it recovers, reports the reason, and never moves a group."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from conntrack.members import record
from daemon.support.syncing_gateway import entries, problems, started
from testbed.lan.delay_line import Delay
from testbed.lan.gateway import OUTSIDE, SERVER, Gateway, gateway, pair, talk, tcp
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from vyos_agent.conntrack import stream
from vyos_agent.conntrack.tls import Credentials
from vyos_agent.daemon.config.resolve import cluster_id
from vyos_api.keys.heartbeat_key import heartbeat_key

pytestmark = pytest.mark.netns

HELLO = b'{"group": "cluster", "member": "r2", "owner": "r1", "epoch": 1}'


def errors(router: Router) -> dict[str, int]:
    reply = router.ask("metrics")
    assert reply is not None
    return {reason: count for reason, count in reply["metrics"]["syncErrors"].items() if count}


def flood(routers: Gateway, count: int) -> None:
    """Create an entry with each datagram, as fast as possible."""
    sock = tcp(routers, routers.client, kind=socket.SOCK_DGRAM)
    for port in range(1_000, 1_000 + count):
        sock.sendto(b"", (SERVER, port))


def count(router: Router) -> int:
    return int(router.exec("conntrack", "-C"))


@pytest.mark.rule("SYNC-5")
def test_frozen_or_killed_sync_process_is_reported_and_moves_nothing(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        changes = routers.lan.watcher.changes()
        pair(routers, routers.client, routers.server, (SERVER, 79))
        wait(lambda: entries(r2, "-p", "tcp", "--dport", "79"), "the copy")
        os.kill(frozen := r2.sync_process, signal.SIGSTOP)
        try:
            cause = wait(lambda: r2.reported("Connections", "NotRunning"), "the report")[0].message
            reply = r2.ask("force", to="Active")
        finally:
            os.kill(frozen, signal.SIGKILL)
        assert reply is not None
        assert cause in reply["error"]
        os.kill(r1.sync_process, signal.SIGKILL)
        wait(lambda: "NotRunning" in problems(r1), "the report")
        r1.exec("conntrack", "-D", "-p", "tcp", "--dport", "79")
        begun = pair(routers, routers.client, routers.server, (SERVER, 80))
        routers.await_copies()
        wait(lambda: not entries(r2, "-p", "tcp", "--dport", "79"), "the connection that ended meanwhile to be swept")
        assert (routers.lan.watcher.changes(), errors(r1).get("Ended"), problems(r1)) == (changes, 1, {})
        routers.move_to(r2)
        talk(begun)


@pytest.mark.e2e_long
def test_unreadable_report_restarts_the_sync_process_and_moves_nothing(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        changes = routers.lan.watcher.changes()
        Path(f"/proc/{r2.sync_process}/fd/1").write_text("noise\n")
        wait(lambda: "NotRunning" in problems(r2), "the report")
        begun = pair(routers, routers.client, routers.server, (SERVER, 80))
        routers.await_copies()
        wait(lambda: "TaskFailed" in str(r2.ask("status")), "the daemon's problem", 15)
        assert (routers.lan.watcher.changes(), "TaskFailed" in str(r1.ask("status"))) == (changes, False)
        routers.move_to(r2)
        talk(begun)


def test_lost_events_are_made_up_for(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        os.kill(frozen := r1.sync_process, signal.SIGSTOP)
        try:
            flood(routers, 50_000)
        finally:
            os.kill(frozen, signal.SIGCONT)
        wait(lambda: count(r2) >= 50_000, "all entries", 20)
        routers.await_copies()
        assert errors(r1).get("EventsLost")


@pytest.mark.e2e_long
def test_standby_restores_the_copies_that_another_program_deletes(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        pair(routers, routers.client, routers.server, (SERVER, 80))
        wait(lambda: entries(r2, "-p", "tcp", "--dport", "80"), "the copy")
        r2.exec("conntrack", "-F")
        wait(lambda: entries(r2, "-p", "tcp", "--dport", "80"), "another copy")
        routers.move_to(r2)
        routers.await_copies()
        r1.exec("conntrack", "-F")
        wait(lambda: entries(r1, "-p", "tcp", "--dport", "80"), "a copy on the previous owner, which is still sending")


@pytest.mark.e2e_long
def test_standby_says_what_it_lacks(tmp_path: Path) -> None:
    with started(tmp_path, autoFailback=True, failbackDelay=0) as routers:
        r1, r2 = routers.routers
        r1.end()
        r2.exec("nft", "insert rule inet gateway input tcp dport 694 reject with tcp reset")
        routers.start(r1)
        wait(lambda: "port 694" in problems(r1).get("NotInSync", ""), "the reason")
        assert (r1.state(), r1.cluster()["catchingUp"]) == ("Standby", True), "the failback and the rollout wait"
        wait(lambda: "port 694" in str(r2.ask("status")), "the owner to know the cause")
        r2.exec("nft", "flush chain inet gateway input")
        wait(lambda: r1.state() == "Owner" and not r1.cluster()["catchingUp"], "the failback")
        r2.exec("sysctl", "-qw", "net.ipv4.ip_forward=0")
        r2.exec("nft", "delete table inet gateway")
        wait(lambda: problems(r2).keys() == {"NoNAT"} and r2.reported("Gateway", "NotForwarding"), "both reasons", 15)
        # Another standby must be preferred, and force must fail. The flag ends at the owner's next frame ([SYNC-1]).
        wait(lambda: r2.cluster()["groups"][0]["inSync"] is False, "the end of the flag", 5)
        wait(lambda: "NAT" in str(r1.ask("status")), "the owner to know the cause")


@pytest.mark.e2e_long
def test_nat_of_kubernetes_does_not_replace_that_of_the_gateway(tmp_path: Path) -> None:
    kube_proxy = (
        "add table ip kube-proxy",
        "add chain ip kube-proxy nat-postrouting { type nat hook postrouting priority srcnat; }",
        "add rule ip kube-proxy nat-postrouting mark 0x4000 masquerade",
    )
    with started(tmp_path, *kube_proxy) as routers:
        r2 = routers.routers[1]
        r2.exec("nft", "delete table inet gateway")
        wait(lambda: OUTSIDE in problems(r2).get("NoNAT", ""), "the reason", 15)
        routers.load_firewall()
        wait(lambda: not problems(r2), "the recovery", 15)


@pytest.mark.e2e_long
def test_sync_changes_to_another_link_and_another_key(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        routers.spec |= {"interfaces": ["eth0", "eth1"]}
        routers.load_firewall(
            "flush chain inet gateway before_dnat",
            "flush chain inet gateway input",
            "add rule inet gateway input iif eth0 tcp dport 694 drop",
            "flush chain inet gateway postrouting",
        )
        routers.edit()
        wait(lambda: "192.168.1.11:694" in r2.exec("ss", "-tn", "state", "established"), "a stream on the other link")
        routers.spec |= {"preSharedSecret": {"value": "another secret"}}
        routers.edit()
        pair(routers, routers.client, routers.server, (SERVER, 80))
        wait(lambda: entries(r2, "-p", "tcp", "--dport", "80"), "a stream with the other key")
        routers.await_copies()
        assert routers.claims(r2) == []
        assert r1.state() == "Owner"


def connect(routers: Gateway, source: Router, key: bytes | None) -> socket.socket:
    """Connect to the owner as a standby does, with this heartbeat key; None: without a certificate."""
    sock = tcp(routers, source)
    sock.connect(("192.168.0.11", 694))
    sock.sendall(stream.MAGIC + cluster_id("edge"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if key is None else Credentials([key]).client
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    secured = routers.keep(context.wrap_socket(sock, do_handshake_on_connect=False))
    secured.do_handshake()
    return secured


def rest(routers: Gateway, source: Router, key: bytes | None, data: bytes) -> bytes:
    """Send data, and return all that the owner sends until it ends the connection."""
    received = b""
    with contextlib.suppress(ssl.SSLError, ConnectionError):
        sock = connect(routers, source, key)
        sock.sendall(data)
        while more := sock.recv(1 << 16):
            received += more
    return received


@pytest.mark.threat("LAN-9", "SECRET-2")
def test_only_the_key_opens_the_stream_and_garbage_ends_it(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        key, hello = heartbeat_key(b"only for tests", "edge"), record(stream.Kind.HELLO, HELLO)
        stranger = tcp(routers, routers.client)
        stranger.connect(("192.168.0.11", 694))
        assert stranger.recv(1) == b""
        assert rest(routers, r2, None, hello) == rest(routers, r2, bytes(32), hello) == b""
        pings = record(stream.Kind.PING, b'{"lagMs": 0}') * 1_000
        for garbage in (record(stream.Kind.HELLO, b"{"), b"\1\xff\xff\xff\xff", hello + pings):
            rest(routers, r2, key, garbage)
        wait(lambda: errors(r1) == {"Stranger": 1, "Unauthenticated": 2, "Garbage": 3}, "the counts")
        routers.await_copies()


@pytest.mark.threat("LAN-9")
def test_impostor_at_the_owners_address_can_create_no_entry(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        r1.exec(
            "nft",
            "table ip t { chain c { type nat hook prerouting priority dstnat; tcp dport 694 redirect to 695; }; }",
        )
        listener = tcp(routers, r1)
        listener.bind(("", 695))
        listener.listen()
        os.kill(r1.sync_process, signal.SIGKILL)
        sock = routers.keep(listener.accept()[0])
        assert sock.recv(stream.PREAMBLE_BYTES).startswith(stream.MAGIC)
        context = Credentials([bytes(32)]).server
        context.verify_mode = ssl.CERT_NONE
        with pytest.raises((ssl.SSLError, ConnectionError)):
            context.wrap_socket(sock, server_side=True)
        wait(lambda: errors(r2).get("Unauthenticated"), "the count")


@pytest.mark.threat("SECRET-3")
def test_standby_that_stops_reading_is_disconnected(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        os.kill(frozen := r2.sync_process, signal.SIGSTOP)
        try:
            for _ in range(16):
                flood(routers, 5_000)
                time.sleep(0.1)
            wait(lambda: errors(r1).get("Slow"), "the count", 5)
        finally:
            os.kill(frozen, signal.SIGCONT)
        wait(lambda: count(r2) >= 75_000, "all entries", 20)


@pytest.mark.e2e_long
@pytest.mark.rule("MOVE-6")
@pytest.mark.parametrize(
    ("is_blocked", "insist", "owner"),
    [
        pytest.param(True, False, "r1", id="never asks"),
        pytest.param(True, True, "r2", id="insists"),
        pytest.param(False, False, "r2", id="gets in sync"),
    ],
)
def test_force_just_after_a_boot_needs_the_connections(
    tmp_path: Path, is_blocked: bool, insist: bool, owner: str
) -> None:
    """The switch port of r2 passes no frames yet, so r2 knows no owner when the command arrives."""
    keepalive_s = 3
    timers = {"keepaliveInterval": 1000 * keepalive_s, "deadInterval": 20_000}
    with gateway(tmp_path, group={"connectionSync": {}}, **timers) as routers:
        r1, r2 = routers.routers
        routers.start_all()
        r2.end()
        if is_blocked:
            r1.exec("nft", "add table inet block; add chain inet block in { type filter hook input priority 0; }")
            r1.exec("nft", "add rule inet block in tcp dport 694 drop")
        routers.lan.isolate("r2", cut=True)
        routers.start(r2)
        wait(lambda: r2.state() == "Listening", "the start")
        r2.ask("force", to="Active", insist=insist)
        routers.lan.isolate("r2", cut=False)
        wait(r2.owner, "the owner's heartbeat")
        time.sleep(4 * keepalive_s)  # the lifetime of the request
        assert r2.owner() == owner


@pytest.mark.e2e_long
def test_force_after_an_edit_waits_for_the_new_copy(tmp_path: Path) -> None:
    """The standby's sync process learns of the edit late: only after the handover has begun, if that does not wait."""
    with started(tmp_path) as routers, ThreadPoolExecutor() as threads:
        r1, r2 = routers.routers
        begun = pair(routers, routers.client, routers.server, (SERVER, 79))
        routers.delay_router(r1, Delay(0.3))
        os.kill(frozen := r2.sync_process, signal.SIGSTOP)
        try:
            routers.edit(services=[*routers.spec["groups"][0]["services"], "10.0.1.1/24/eth0"])
            moved = threads.submit(routers.move_to, r2)
            wait(lambda: r1.state() == "Giving" or problems(r2), "the handover, or the reason to wait")
        finally:
            os.kill(frozen, signal.SIGCONT)
        moved.result()
        assert not r2.cluster()["groups"][0].get("connectionsLost")
        talk(begun)


@pytest.mark.e2e_long
def test_takeover_without_the_new_copy_reports_the_loss(tmp_path: Path) -> None:
    with started(tmp_path) as routers:
        r1, r2 = routers.routers
        os.kill(frozen := r2.sync_process, signal.SIGSTOP)
        try:
            routers.edit(services=[*routers.spec["groups"][0]["services"], "10.0.1.1/24/eth0"])
            wait(lambda: r2.cluster()["groups"][0]["inSync"] is False, "the end of the sync")
            routers.power_off(r1)
            wait(lambda: r2.cluster()["groups"][0].get("connectionsLost"), "the report", 30)
        finally:
            os.kill(frozen, signal.SIGCONT)
