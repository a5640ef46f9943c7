"""An address moves together with the node's ssh service, and a real ssh client follows both."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator

import pytest

from e2e import plugin
from e2e.ssh import ssh_command
from e2e.watch import Holders, stays_available
from testbed.product import AGENTS_NAMESPACE, NAME, NAMESPACE, OPTIONAL_FEATURES, Product, group, manifest
from vyos_api import names
from vyos_operator.controllers.rollout.decision import REDETECTION_S

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
UNIT = "ssh.service"
DEAD_S = 3


def example(name: str) -> dict[str, object]:
    return manifest(name, group("cluster", PAIR, "ssh", f"{SHARED}/24/eth0"))


@pytest.fixture(autouse=True)
def ssh_is_restored(product: Product) -> Iterator[None]:
    """Check that ssh runs on both nodes after the test has deleted its cluster, even on a node that was off then."""
    yield
    product.testbed.mend()
    product.wait_rollout()
    for node in PAIR:
        product.wait_no_clusters(node)
    product.testbed.wait(lambda: serving(product) == set(PAIR), 30, "ssh to run on both nodes again")


def serving(product: Product) -> set[str]:
    """Return the nodes on which the service runs."""
    nodes = set()
    for node in PAIR:
        state = product.testbed.exec(node, "systemctl", "show", "-P", "ActiveState", UNIT).strip()
        if state in ("active", "reloading", "deactivating"):
            nodes.add(node)
    return nodes


def state_changed_us(product: Product, node: str, change: str) -> int:
    """Return when a node's systemd recorded a change of the service's state. All nodes share the clock."""
    return int(product.testbed.exec(node, "systemctl", "show", "-P", f"{change}TimestampMonotonic", UNIT))


def login(product: Product, address: str) -> str:
    """Log in with ssh from the LAN, and return the output of `hostname` or the error."""
    done = subprocess.run(ssh_command(address, "hostname"), capture_output=True, text=True, timeout=20, check=False)
    return (done.stdout if done.returncode == 0 else done.stderr).strip()


def own_address(product: Product, node: str) -> str:
    addresses = product.testbed.get("node", node)["status"]["addresses"]
    return next(str(a["address"]) for a in addresses if a["type"] == "InternalIP")


@pytest.mark.threat("EDITOR-1")
@pytest.mark.essential
def test_ssh_connects_to_the_owner_before_and_after_failover(product: Product, holders: Holders) -> None:
    testbed = product.testbed
    with product.cluster(example("ssh")) as name:
        testbed.wait(lambda: serving(product) == {"node1"}, 20, "ssh to run at the owner only")
        assert login(product, SHARED) == "node1"
        assert "refused" in login(product, own_address(product, "node2")), "ssh must not run on the standby"
        entry = next(g for g in product.status(name)["groups"] if g["name"] == "cluster")
        testbed.wait(
            lambda: [g["services"] for g in product.status(name)["groups"]] == [[UNIT]], 20, "the status to name it"
        )
        assert entry["owner"] == "node1"
        holders.watch(SHARED)
        testbed.fault.power_off("node1")
        testbed.wait_holder(SHARED, 10, other_than="node1")
        testbed.wait(lambda: login(product, SHARED) == "node2", 20, "ssh at the new owner")
        assert holders.overlap_ms(SHARED) == 0, holders.history(SHARED)


def test_unit_started_on_a_standby_is_stopped(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(example("boot")) as name:
        testbed.wait(lambda: serving(product) == {"node1"}, 20, "ssh to run at the owner only")
        testbed.exec(
            "node2", "systemctl", "start", "--no-block", UNIT
        )  # the agent cancels this start, or stops the unit afterwards
        testbed.wait(lambda: serving(product) == {"node1"}, 20, "the standby's to be stopped again")
        testbed.wait(lambda: "ServiceTakenOver" in {event["reason"] for event in product.events(name)}, 30, "the Event")
        started_us = state_changed_us(product, "node1", "InactiveExit")
    product.wait_no_clusters("node1")
    testbed.wait(lambda: serving(product) == set(PAIR), 30, "ssh to run on both nodes again")
    assert state_changed_us(product, "node1", "InactiveExit") == started_us, "the owner's ssh must not be interrupted"


@pytest.mark.e2e_long
def test_removed_member_starts_ssh_only_after_the_deletion(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(example("removed")) as name:
        testbed.wait(lambda: serving(product) == {"node1"}, 20, "ssh to run at the owner only")
        product.apply(manifest(name, group("cluster", ("node1", "node3"), "ssh", f"{SHARED}/24/eth0")))
        product.wait_no_clusters("node2")
        testbed.kubectl(f"-n{AGENTS_NAMESPACE}", "delete", "pod", product.agent("node2"))
        product.wait_rollout()
        assert serving(product) == {"node1"}


@pytest.mark.e2e_long
def test_socket_that_starts_ssh_is_reported(product: Product) -> None:
    testbed = product.testbed
    testbed.exec("node2", "sh", "-c", "systemctl stop ssh && systemctl start ssh.socket")
    try:
        with product.cluster(example("socket")) as name:
            product.wait_condition(name, "Degraded", reason="ServiceTriggered", says="ssh.socket")
            testbed.exec("node2", "systemctl", "stop", "ssh.socket")
            product.wait_condition(name, "Degraded", "False")
    finally:
        product.wait_no_clusters("node2")
        testbed.exec("node2", "sh", "-c", "systemctl stop ssh.socket && systemctl start ssh")


@pytest.mark.e2e_long
def test_false_takeover_is_reported_and_runs_no_service_twice(product: Product, holders: Holders) -> None:
    testbed, members = product.testbed, group("cluster", PAIR, "ssh", f"{SHARED}/24/eth0")
    intervals = dict.fromkeys(("deadInterval", "initDeadInterval", "monitorDeadInterval"), "15s")
    with product.cluster(manifest("false", members, interfaces=["eth0", "eth2"], fastTakeover={}, **intervals)) as name:
        testbed.wait(lambda: serving(product) == {"node1"}, 30, "ssh to run at the owner only")
        product.wait_condition(name, "FastTakeoverArmed")
        holders.watch(SHARED)
        testbed.fault.split(*PAIR)
        testbed.wait(lambda: holders.overlap_ms(SHARED) > 1_000, 10, "two holders, for longer than ssh needs to start")
        testbed.fault.heal()
        testbed.wait(lambda: serving(product) == {"node2"}, 30, "ssh to run at the new owner only")
        assert state_changed_us(product, "node1", "InactiveEnter") < state_changed_us(product, "node2", "InactiveExit")
        assert login(product, SHARED) == "node2"
        testbed.wait(lambda: "FalseTakeover" in {event["reason"] for event in product.events(name)}, 30, "the Event")
        product.wait_condition(name, "FastTakeoverArmed", "False")


def test_unit_that_nodes_need_is_neither_started_nor_stopped(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(manifest("needed", group("cluster", PAIR, "kubelet", f"{SHARED}/24/eth0"))) as name:
        assert testbed.wait_holder(SHARED, 30) == "node1"
        for node in PAIR:
            condition = product.wait_condition(name, "Degraded", reason="ServiceNotAllowed", says=node)
            assert testbed.exec(node, "systemctl", "is-active", "kubelet").strip() == "active"
        assert "kubelet.service" in condition["message"]
        assert "agents.hostServices.allow" in condition["message"]


@pytest.mark.e2e_long
def test_dbus_restart_does_not_interrupt_the_service(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(example("dbus")), stays_available(product, "dbus"):
        testbed.wait(lambda: serving(product) == {"node1"}, 20, "ssh to run at the owner only")
        testbed.exec("node1", "systemctl", "restart", "dbus.service")
        time.sleep(DEAD_S + 1)
        assert serving(product) == {"node1"}, "the lease must be renewed over a new connection"
        testbed.kubectl(f"-n{AGENTS_NAMESPACE}", "delete", "pod", product.agent("node1"), "--wait=false")
        testbed.wait(lambda: serving(product) == {"node2"}, 30, "the service to move with its group")


@pytest.mark.e2e_long
def test_drill_moves_the_service_and_brings_it_back(product: Product) -> None:
    with product.cluster(example("drill")) as name, stays_available(product, name):
        product.wait_owner(name, "cluster", "node1")
        done = plugin.run(product, "drill", name)
        assert done.returncode == 0, done.stdout + done.stderr
        product.testbed.wait(lambda: serving(product) == {"node1"}, 20, "ssh to run at the owner only")


@pytest.mark.e2e_long
@pytest.mark.timeout(400, func_only=True)
def test_standby_whose_sshd_has_failed_holds_a_rollout_until_a_drill(product: Product) -> None:
    testbed = product.testbed
    typo = "/etc/ssh/sshd_config.d/typo.conf"
    with product.cluster(example("typo")) as name:
        product.wait_condition(name, "FailoverReady")
        owner = product.agent("node1")
        testbed.exec("node2", "tee", typo, stdin="Prot 22\n")
        try:
            assert plugin.run(product, "drill", name).returncode == 3
            product.wait_condition(name, "Ready", reason="ServiceFailed", says="node2")
            testbed.kubectl(f"-n{AGENTS_NAMESPACE}", "rollout", "restart", "daemonset")
            time.sleep(2 * REDETECTION_S)
            product.wait_condition(name, "Degraded", reason="RolloutWaiting", says=UNIT)
            assert (product.agent("node1"), login(product, SHARED)) == (owner, "node1")
            assert plugin.run(product, "drill", name).returncode == 3, "the next one must end node2's back-off"
        finally:
            testbed.exec("node2", "rm", typo)
        drill = plugin.run(product, "drill", name)
        assert drill.returncode == 0, drill.stdout + drill.stderr
        product.wait_rollout()
        product.wait_condition(name, "Ready", reason="Healthy")


@pytest.mark.e2e_long
def test_uninstall_right_after_the_deletion_leaves_ssh_running(product: Product) -> None:
    testbed = product.testbed
    with product.cluster(example("trial")) as name:
        testbed.wait(lambda: serving(product) == {"node1"}, 20, "ssh to run at the owner only")
        # This finalizer keeps the ConfigMaps, as a garbage collector does that has not yet learned of the CRD.
        config_maps = [f"configmap/{names.config_map(name, node)}" for node in PAIR]
        patch = ("patch", f"--namespace={AGENTS_NAMESPACE}", *config_maps, "--type=merge", "--patch")
        testbed.kubectl(*patch, '{"metadata": {"finalizers": ["example.org/keep"]}}')
        try:
            testbed.kubectl("delete", "vyoscluster", name, "--wait=false")
            testbed.helm("uninstall", NAME, f"--namespace={NAMESPACE}")
            pods = f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods"
            testbed.wait(lambda: not testbed.read(pods)["items"], 90, "the agents to go")
            with_ssh = serving(product)
        finally:
            testbed.kubectl(*patch, '{"metadata": {"finalizers": null}}')
        product.install(OPTIONAL_FEATURES)
        assert with_ssh == set(PAIR)
