"""Real daemons whose configuration comes from a file, the state directory and kube-sync, and their self-checks."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import wait
from testbed.machines import cgroups
from testbed.product import group, manifest
from vyos_agent.daemon.config import standalone_config
from vyos_agent.daemon_version import daemon_problems
from vyos_api.agent.control_protocol import Report
from vyos_api.keys.key_set import KeySet

pytestmark = pytest.mark.netns
SHARED = "192.168.0.123"


def report(router: Router) -> Report:
    return msgspec.convert((router.ask("report") or {})["report"], Report)


def served(router: Router) -> dict[str, str]:
    return {report_entry.cluster: report_entry.uid for report_entry in report(router).clusters}


def test_kubernetes_takes_over_from_a_file_one_member_at_a_time(tmp_path: Path) -> None:
    """Afterwards, a restored backup takes over. It has another UID and key number, and a lower generation."""
    (file := tmp_path / "cluster.yaml").write_text(
        json.dumps(manifest("edge", group("cluster", ("r1", "r2"), f"{SHARED}/24/eth0")))
    )
    with lan(tmp_path, "r1", "r2") as network:
        routers = [network["r1"], network["r2"]]
        for router in routers:
            router.start("--initial-config", str(file))
        network.held_by("r1", address=SHARED)
        changes = network.watcher.changes()
        routers[0].configure()
        assert served(routers[0]) == {"edge": "file"}, "kube-sync does not know the cluster yet"
        for uid, generation, number in (("first", 7, 3), ("restored", 1, 1)):
            for router in routers:
                loaded = standalone_config.load(file, router.name)
                config = msgspec.structs.replace(loaded.config, uid=uid, generation=generation)
                router.configure({"config": {"cluster": "edge", "uid": uid}, "keys": None})
                router.configure(
                    values.entry(config, KeySet(uid, (msgspec.structs.replace(loaded.keys.send, id=number),)))
                )
                heard = [member.frames() for member in routers]
                wait(lambda: all(member.frames() > n + 5 for member, n in zip(routers, heard, strict=True)), "frames")  # noqa: B023 - it is called here
        assert (served(routers[0]), network.watcher.changes()) == ({"edge": "restored"}, changes)
        assert (routers[1].ask("force", to="Active") or {})["ok"]
        network.held_by("r2", address=SHARED)
        routers[0].configure()
        wait(lambda: not served(routers[0]), "the deletion")
        routers[0].end()
        mentions = routers[0].log.count(str(file))
        routers[0].start("--initial-config", str(file))
        wait(lambda: routers[0].log.count(str(file)) > mentions, "the warning about the file")
        assert not served(routers[0])


@pytest.mark.e2e_long
@pytest.mark.parametrize("file_is", ["valid", "invalid", "missing"])
def test_objects_of_a_crashed_daemon_are_swept_only_after_the_initial_file_is_read(
    tmp_path: Path, file_is: str
) -> None:
    gateway = group("cluster", ("r1", "r2"), f"{SHARED}/24/eth0") | {"virtualMAC": {"vrid": 51}}
    (file := tmp_path / "cluster.yaml").write_text(json.dumps(manifest("edge", gateway)))
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.start("--initial-config", str(file))
        network.held_by("r1", address=SHARED)
        macvlans = router.ip("-o", "link", "show", "type", "macvlan")
        index, _, _ = macvlans.partition(":")
        router.kill_daemon()
        if file_is == "invalid":
            file.write_text("{")
        elif file_is == "missing":
            file.unlink()
        router.start("--initial-config", str(file))
        if file_is == "valid":
            wait(lambda: served(router) and router.state() == "Owner", "the owner")
            assert router.ip("-o", "link", "show", "type", "macvlan").startswith(f"{index}:")
        else:
            wait(lambda: not router.macvlans(), "the sweep")


def test_new_pod_serves_only_the_saved_clusters_that_kube_sync_confirms(tmp_path: Path) -> None:
    names = {"edge": "192.168.0.123", "deleted": "192.168.0.124", "recreated": "192.168.0.125"}
    configs = [values.config("r1", values.group("g", f"{ip}/24/eth0"), cluster=n, uid=n) for n, ip in names.items()]
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.start("--pod=one")
        router.configure(*map(values.entry, configs))
        router.end()
        router.start("--pod=one")
        wait(lambda: served(router).keys() == names.keys(), "a restarted container to serve all at once")
        router.end()
        router.start("--pod=two")
        assert not served(router)
        router.configure(
            *({"config": {"cluster": n, "uid": uid}} for n, uid in (("edge", "edge"), ("recreated", "new")))
        )
        assert served(router) == {"edge": "edge"}
        wait(lambda: len(list((router.directory / "state").glob("*.config"))) == 1, "the others to be deleted")


@pytest.fixture
def cpu_cgroup() -> Iterator[Path]:
    """Return an empty cgroup with the controller `cpu`. The test must end the processes that it puts there."""
    hierarchy = cgroups.ROOT if cgroups.IS_V2 else cgroups.ROOT / "cpu"
    if cgroups.IS_V2:
        # A controller is missing in v2 while a hierarchy of v1 has it, even one that is mounted only elsewhere
        if "cpu" not in (hierarchy / "cgroup.controllers").read_text().split():
            pytest.skip("cgroup v2 lacks the controller cpu on this machine")
        (hierarchy / "cgroup.subtree_control").write_text("+cpu")
    cgroup = hierarchy / f"vyos-cluster-test-{os.getpid()}"
    cgroup.mkdir()
    yield cgroup
    wait(lambda: cgroups.remove(cgroup), "the cgroup to be empty")


@contextlib.contextmanager
def cpu_limit(cgroup: Path) -> Iterator[None]:
    """Let the processes of a cgroup run for 1 ms in each 100 ms."""
    quota_file = cgroup / ("cpu.max" if cgroups.IS_V2 else "cpu.cfs_quota_us")
    no_limit = quota_file.read_text()
    quota_file.write_text("1000")
    try:
        yield
    finally:
        quota_file.write_text(no_limit)


@pytest.mark.root("a cgroup")
def test_agent_problems_are_reported(tmp_path: Path, cpu_cgroup: Path) -> None:
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        # `ip netns exec` hides /sys/fs/cgroup
        router.under = ("nsenter", f"--mount=/proc/{os.getpid()}/ns/mnt", "setpriv", "--bounding-set=-sys_nice")
        router.start()
        (router.directory / "state").rmdir()
        router.configure(values.entry(values.config(dead_ms=900)))
        (cpu_cgroup / "cgroup.procs").write_text(str(router.daemon))
        with cpu_limit(cpu_cgroup):
            wait(lambda: "Throttled" in str(router.ask("metrics")), "the throttling to be noticed", 60)
        older = msgspec.structs.replace(report(router), agent_version="0.9.0")  # as text, it sorts after 0.10
        problems = {(problem.name, problem.state) for problem in daemon_problems(older)}
        assert problems == {("", "StateNotSaved"), ("", "Throttled"), ("edge", "NotRealTime"), ("", "DaemonOutdated")}
        assert "DaemonOutdated" not in {problem.state for problem in daemon_problems(report(router))}
