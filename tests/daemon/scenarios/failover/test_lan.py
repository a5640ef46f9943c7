"""Complete daemons on a LAN: the basic scenarios, checked from outside."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from daemon.support.lan_pair import MANIFEST, SERVICES, SHARED, SHARED6, D, K, config, reason, two
from testbed import netns
from testbed.lan.routers import LATE_MS, START_S, Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_api.agent.control_protocol import Report

__all__ = ["two"]

pytestmark = pytest.mark.netns


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2", "r3") as network:
        for router in network.routers.values():
            router.start()
            router.configure(values.entry(config(router.name, ("r1", "r2", "r3"))))
        network.held_by("r1")
        network.all_hear_all()
        yield network


def test_all_members_report_the_same_single_owner(three: Lan) -> None:
    assert [r.state() for r in three.routers.values()] == ["Owner", "Standby", "Standby"]
    wait(lambda: [r.owner() for r in three.routers.values()] == ["r1"] * 3, "all to name r1")
    assert all(r.problems() == [] for r in three.routers.values())
    (group,) = three["r1"].cluster()["groups"]
    assert sorted(group["addresses"]) == sorted(SERVICES)
    since = time.monotonic()
    time.sleep(1.2 * D / 1000)
    assert three.watcher.holders(SHARED) == three.watcher.holders(SHARED6) == {"r1"}
    assert three.watcher.without_holder_s(SHARED, since) == three.watcher.without_holder_s(SHARED6, since) == 0, (
        "the address must be renewed, not removed and added again"
    )


def test_killed_owner_leaves_no_stale_address_with_the_fence_lifetime(two: Lan) -> None:
    at = time.monotonic()
    two["r1"].end(signal.SIGKILL)
    for address in (SHARED, SHARED6):
        two.held_by("r2", address=address)
        assert two.watcher.most(address, at) == 1, "the kernel must remove the address before the standby takes over"
        assert two.watcher.without_holder_s(address, at) < two["r2"].takeover_ms() / 1000, (
            "the kernel must not remove it at once"
        )
    assert D <= two["r2"].takeover_ms() < D + LATE_MS
    assert reason(two["r2"]) == "PeerDead"
    assert ("Peer", "r1", "Dead") in two["r2"].problems()
    two["r2"].logged("PeerDead")
    two["r1"].start()
    wait(lambda: two["r1"].state() == "Standby", "r1 to come back, as the disk says")
    assert two["r1"].owner() == "r2"
    assert two.watcher.holders(SHARED) == {"r2"}


@pytest.mark.essential
def test_sigterm_hands_over_immediately(two: Lan) -> None:
    at = time.monotonic()
    assert two["r1"].end(signal.SIGTERM) == 0
    two.held_by("r2")
    assert two.watcher.without_holder_s(SHARED, at) == 0
    assert reason(two["r2"]) == "PeerLeft", "r2 must not have waited for the dead interval"
    assert two["r2"].problems() == [("Peer", "r1", "Left")]
    assert not two["r1"].socket.exists()


@pytest.mark.essential
def test_lost_carrier_moves_the_group(two: Lan) -> None:
    two.cable("r1", plugged=False)
    wait(lambda: ("Interface", "eth0", "Down") in two["r1"].problems(), "the lost carrier to be reported")
    wait(lambda: "r2" in two.watcher.holders(SHARED), "the standby to take over")
    assert D <= two["r2"].takeover_ms() < D + LATE_MS
    plugged = time.monotonic()
    two.cable("r1", plugged=True)
    wait(lambda: len(two.watcher.holders(SHARED)) == 1, "one to release it")
    wait(lambda: {r.owner() for r in two.routers.values()} == two.watcher.holders(SHARED), "both to agree")
    assert two.watcher.without_holder_s(SHARED, plugged) == 0
    wait(lambda: ("Interface", "eth0", "Down") not in two["r1"].problems(), "the carrier to be reported")


@pytest.mark.threat("LAN-13")
@pytest.mark.essential
def test_one_owner_remains_after_a_partition(two: Lan) -> None:
    two.isolate("r2", cut=True)
    two.held_by("r1", "r2")
    healing = time.monotonic()
    two.isolate("r2", cut=False)
    healed_ms = time.time() * 1000
    two.held_by("r2")
    assert two.watcher.without_holder_s(SHARED, healing) == 0
    assert reason(two["r1"]) == "Settled"
    assert two["r1"].moves()[0]["atMs"] - healed_ms < K + LATE_MS, "the first frame must settle it"


@pytest.mark.threat("LAN-2", "POD-5")
def test_frames_with_a_wrong_secret_are_ignored_and_counted(two: Lan) -> None:
    """Frames with a wrong secret are ignored and counted.

    This member never had another secret; test_lan_edits changes one at runtime.
    """
    two["r2"].end()
    for path in (two["r2"].directory / "state").iterdir():
        path.unlink()
    two["r2"].start()
    two["r2"].configure(values.entry(config("r2", ("r1", "r2"), generation=2), values.keys(bytes(32))))
    wait(lambda: two["r1"].cluster()["drops"].get("BadTag", 0) > 3, "r1 to count")
    wait(lambda: two["r2"].cluster()["drops"].get("BadTag", 0) > 3, "r2 to count")
    assert ("Peer", "r2", "Left") in two["r1"].problems()
    assert two["r1"].state() == "Owner"
    two["r2"].configure(values.entry(config("r2", ("r1", "r2"), generation=3)))
    two.all_hear_all()
    wait(
        lambda: {r.owner() for r in two.routers.values()} == two.watcher.holders(SHARED), "both to agree on one holder"
    )


def test_truncated_state_file_is_reported_and_other_clusters_run(two: Lan) -> None:
    two["r2"].end()
    state = two["r2"].directory / "state"
    for path in state.iterdir():
        path.write_bytes(path.read_bytes()[:100])
    two["r2"].start()
    assert two["r2"].cluster()["groups"] == []
    for suffix in (".config", ".groups", ".endpoints"):
        two["r2"].logged(suffix)
    two["r2"].configure(values.entry(config("r2", ("r1", "r2"))))
    two["r2"].logged(".epochs")
    wait(lambda: two["r2"].owner() == "r1", "r2 to hear r1")
    two.held_by("r1")


def test_second_daemon_for_the_same_cluster_is_rejected(two: Lan) -> None:
    place = two["r1"].place
    twin = Router("r1", place, two["r1"].directory / "twin")
    twin.directory.mkdir()
    try:
        twin.start()
        reply = twin.ask("configure", clusters=[values.entry(config("r1", ("r1", "r2")))])
        assert reply is not None
        assert [entry["cluster"] for entry in reply["refused"]] == ["edge"]
        two.held_by("r1")
        assert two["r1"].end() == 0
        wait(lambda: twin.state() in ("Standby", "Owner"), "the second agent to replace the first")
    finally:
        twin.end()


def test_second_daemon_on_the_same_socket_is_rejected(two: Lan) -> None:
    rival = Router("r1", two["r1"].place, two["r1"].directory)
    rival.start()
    assert rival.process is not None
    assert rival.process.wait(START_S) == 1
    two["r1"].logged("--control")
    two.held_by("r1")


def test_kube_sync_can_parse_the_daemons_report(two: Lan) -> None:
    """kube-sync can read the daemon's report, and the kubelet's probe succeeds."""
    for router in two.routers.values():
        reply = router.ask("report")
        assert reply is not None
        report = msgspec.convert(reply["report"], Report)
        assert report.node == router.name
        assert report.clusters[0].groups[0].owner == "r1"
        assert report.clusters[0].peers.text == "1/1"
        probe = [sys.executable, "-I", "-m", "vyos_agent.kube_sync.probe", str(router.socket)]
        assert subprocess.run(probe, check=False).returncode == 0


@pytest.mark.threat("LOCAL-1", "LOCAL-11")
def test_keys_are_in_no_log_or_report(tmp_path: Path) -> None:
    """This also holds for the most detailed log, and after configurations that the daemon rejects."""
    secret = re.compile(rf"{values.SECRET.hex()}|AAECAwQF|\\x00\\x01\\x02")
    valid = config("r1", ("r1", "r2"), init_dead_ms=D)
    invalid_entries = [
        values.entry(valid, values.keys(values.SECRET[:-1])),
        values.entry(valid, values.keys(uid="of another cluster")),
        values.entry(config("r1", ("r1", "r2"), fence="Iptables")),
    ]
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.start("--log-level", "DEBUG")
        router.configure(values.entry(valid))
        network.held_by("r1")
        rejections = [router.ask("configure", clusters=[entry]) for entry in invalid_entries]
        reports = [router.ask(op) for op in ("report", "status", "history", "metrics")]
        assert router.end() == 0  # the daemon completes its log when it ends
    assert all(reply and reply["refused"] for reply in rejections)
    assert all(reply and reply["ok"] for reply in reports)
    assert not secret.search(str([*rejections, *reports]))
    assert SHARED in router.log
    assert not secret.search(router.log)
    state_files = list((router.directory / "state").iterdir())
    assert any(secret.search(path.read_text()) for path in state_files), "the search must find the key where it is"
    assert all(path.stat().st_mode & 0o077 == 0 for path in state_files)


@pytest.mark.threat("LOCAL-2")
@pytest.mark.root("a second user")
def test_daemon_needs_only_three_capabilities(tmp_path: Path) -> None:
    """The daemon works with the chart's three capabilities, without CHOWN and DAC_OVERRIDE.

    The control socket's group is a supplementary one.
    """
    given = "-all,+net_admin,+net_raw,+net_bind_service"
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.under = ("setpriv", "--groups=65532", f"--bounding-set={given}", "--inh-caps=-all", "--no-new-privs")
        router.start("--control-gid", "65532")
        router.configure(values.entry(config("r1", ("r1", "r2"), init_dead_ms=D)))
        network.held_by("r1")
        status = router.socket.stat()
        assert (status.st_mode & 0o777, status.st_gid) == (0o660, 65532)
        assert list((router.directory / "state").glob("*.config"))
        assert [line for line in router.log.splitlines() if "WARNING" in line and "PeerUnheard" not in line] == []
        assert router.end() == 0


@pytest.mark.essential
def test_two_routers_without_kubernetes(tmp_path: Path) -> None:
    """Two routers run from the same file over IPv6. The file is edited at runtime, once with an error."""
    file = tmp_path / "cluster.yaml"
    file.write_text(MANIFEST)
    file.chmod(0o644)
    with lan(tmp_path, "r1", "r2") as network:
        for router in network.routers.values():
            router.start("--config", str(file))
        network.held_by("r1")
        assert network.watcher.holders(SHARED6) == frozenset()
        reply = network["r1"].ask("configure", clusters=[])
        assert reply is not None
        assert str(file) in reply["error"]
        at = time.monotonic()
        file.write_text(MANIFEST.replace("services: [", f"services: [{SERVICES[1]}, "))
        for router in network.routers.values():
            router.send(signal.SIGHUP)
        network.held_by("r1", address=SHARED6)
        file.write_text(MANIFEST.replace("primary: r1", "primary: r2"))
        network["r1"].send(signal.SIGHUP)
        network["r1"].logged("spec.groups[0]")
        assert "S3cr#t" not in network["r1"].log
        assert network["r1"].log.count(f"WARNING {file}") == 1, "a reload must not repeat the warning about the secret"
        network.held_by("r1")
        network.held_by("r1", address=SHARED6)
        assert network.watcher.without_holder_s(SHARED, at) == 0, "an edit at runtime must not interrupt the address"
        assert not list((network["r1"].directory / "state").glob("*.config")), (
            "a daemon that starts without --config must not resume the file's cluster"
        )
        assert network["r1"].end() == 0
        network.held_by("r2")


def test_json_lines_in_the_log(tmp_path: Path) -> None:
    with lan(tmp_path, "r1") as network:
        network["r1"].start("--log-format", "json", "--log-level", "DEBUG")
        network["r1"].configure(values.entry(config("r1", ("r1", "r2"), init_dead_ms=D)))
        network.held_by("r1")
        assert network["r1"].problems() == [("Peer", "r2", "Unheard")]
        assert network["r1"].end() == 0  # the daemon writes its log in a separate thread, and completes it when it ends
        lines = [json.loads(line) for line in network["r1"].log.splitlines()]
        assert any("FirstClaim" in line["message"] for line in lines)


def test_release_keeps_other_secondary_addresses(two: Lan) -> None:
    """A release keeps an ordinary address that is secondary to the shared one (promote_secondaries)."""
    place = two["r2"].place
    netns.ip("addr", "flush", "dev", "eth0", "to", "192.168.0.0/24", netns=place)
    two["r1"].end()
    two.held_by("r2")
    assert f"{SHARED}/24" in netns.ip("addr", "show", "dev", "eth0", netns=place)
    netns.ip("addr", "add", "192.168.0.12/24", "dev", "eth0", netns=place)
    assert "192.168.0.12/24 scope global secondary" in netns.ip("addr", "show", "dev", "eth0", netns=place)
    two["r2"].end(signal.SIGKILL)
    two.held_by()
    assert "192.168.0.12/24" in netns.ip("addr", "show", "dev", "eth0", netns=place)
