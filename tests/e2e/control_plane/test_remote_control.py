"""Remote control with kubectl, without a shell on a router."""

from __future__ import annotations

import base64
import json
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.plugin import kubectl, run
from e2e.watch import stays_available
from testbed.product import AGENT, AGENTS_NAMESPACE, Product, group, manifest
from vyos_api.keys.heartbeat_key import heartbeat_key

pytestmark = pytest.mark.e2e
SHARED = "192.168.0.123"
COUNTS = "-ojsonpath={.items[*].status.containerStatuses[*].restartCount}"
RESTARTS = ("get", "pods", f"--namespace={AGENTS_NAMESPACE}", COUNTS)


ROLES = f"{AGENT}-remote-control"
MOVER = "mover"


@pytest.fixture
def mover(product: Product) -> Iterator[Path]:
    """Return a kubeconfig of an account that has only the two roles of the chart's remoteControl."""
    admin = product.testbed.kubectl
    who = f"--serviceaccount=default:{MOVER}"
    try:
        admin("create", "serviceaccount", MOVER, "--namespace=default")
        admin("create", "clusterrolebinding", MOVER, f"--clusterrole={ROLES}", who)
        admin("create", "rolebinding", MOVER, f"--namespace={AGENTS_NAMESPACE}", f"--role={ROLES}", who)
        token = admin("create", "token", MOVER, "--namespace=default").strip()
        yield product.testbed.api.kubeconfig_with_token(token)
    finally:
        for what in ("serviceaccount", "clusterrolebinding"):
            admin("delete", what, MOVER, "--namespace=default", "--ignore-not-found")
        admin("delete", "rolebinding", MOVER, f"--namespace={AGENTS_NAMESPACE}", "--ignore-not-found")


@pytest.mark.threat("REMOTE-1")
def test_kubectl_plugin_moves_groups(product: Product) -> None:
    with (
        product.cluster(manifest("remote", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))),
        stays_available(product, "remote"),
    ):
        product.wait_owner("remote", "g", "node1")
        given = run(product, "force", "standby", "remote")
        assert given.returncode == 0, given.stderr
        assert product.testbed.wait_holder(SHARED) == "node2"
        product.wait_owner("remote", "g", "node2")
        assert "Active on secondary node2" in run(product, "status", "remote/g").stdout
        taken = run(product, "force", "active", "remote/g", "--node", "node1", "--wait", "20")
        assert taken.returncode == 0, taken.stderr
        assert product.testbed.wait_holder(SHARED) == "node1"
        product.wait_owner("remote", "g", "node1")
        text = run(product, "show", "status", "remote", "--node", "node2").stdout
        assert text.startswith("=== Status report on secondary node node2 ===")
        rejected = run(product, "force", "active", "missing", "--node", "node1")
        assert (rejected.returncode, rejected.stdout) == (1, "")
        assert "remote/g" in rejected.stderr
        stranger = run(product, "force", "active", "g", "--node", "node3")
        assert (stranger.returncode, "--node" in stranger.stderr) == (1, True)
        moves = json.loads(run(product, "history", "remote", "-o", "json").stdout)
        assert [(m["node"], m["kind"], m["reason"]) for m in moves[:1]] == [("node1", "Taken", "HandoverRequested")]
        assert "HandoverRequested" in run(product, "history", "--node", "node2").stdout
        assert json.loads(run(product, "explain", "remote", "-o", "json").stdout)[0]["owner"] == "node1"


@pytest.mark.e2e_long
def test_drill_tests_each_standby(product: Product) -> None:
    with product.cluster(manifest("remote", group("g", ("node1", "node2", "node3"), f"{SHARED}/24/eth0"))):
        product.wait_owner("remote", "g", "node1")
        with stays_available(product, "remote"):
            done = run(product, "drill", "-o", "json")
        assert done.returncode == 0, done.stdout + done.stderr
        assert [(t["member"], t["result"]) for t in json.loads(done.stdout)] == [
            ("node2", "Passed"),
            ("node3", "Passed"),
        ]
        assert product.testbed.wait_holder(SHARED) == "node1"


def test_kubectl_plugin_restarts_a_daemon(product: Product) -> None:
    with (
        product.cluster(manifest("remote", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))),
        stays_available(product, "remote"),
    ):
        product.wait_owner("remote", "g", "node1")
        before = product.testbed.kubectl(*RESTARTS)
        done = run(product, "restart", "--node", "node1")
        assert done.returncode == 0, done.stderr
        product.wait_owner("remote", "g", "node2")
        assert product.testbed.wait_holder(SHARED) == "node2"
        product.testbed.wait(lambda: product.status("remote")["members"] == "2/2", 30, "node1 to be a member again")
        back = run(product, "force", "active", "g", "--node", "node1", "--wait", "30")
        assert back.returncode == 0, back.stderr
        assert product.testbed.kubectl(*RESTARTS) == before


@pytest.mark.threat("REMOTE-1")
def test_remote_control_roles_allow_only_moving_groups(product: Product, mover: Path) -> None:
    with (
        product.cluster(manifest("remote", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))),
        stays_available(product, "remote"),
    ):
        product.wait_owner("remote", "g", "node1")
        shell = ("exec", f"-n{AGENTS_NAMESPACE}", product.agent("node1"), "-c=heartbeat", "--", "sh", "-c", "echo in")

        def rejected() -> bool:
            done = kubectl(mover, *shell)
            return done.returncode != 0 and "ValidatingAdmissionPolicy" in done.stderr and not done.stdout

        product.testbed.wait(rejected, 20, "the policy to be in force")
        given = run(product, "force", "standby", "g", "--wait", "20", kubeconfig=mover)
        assert given.returncode == 0, given.stderr
        assert product.testbed.wait_holder(SHARED) == "node2"
        product.wait_owner("remote", "g", "node2")
        assert rejected()
        assert kubectl(product.testbed.kubeconfig, *shell).stdout == "in\n", (
            "an administrator must still be able to use debug shells"
        )
        for words in (("get", "secrets"), ("delete", "pod", product.agent("node1"))):
            done = kubectl(mover, *words, f"-n{AGENTS_NAMESPACE}")
            assert done.returncode != 0
            assert "Forbidden" in done.stderr


@pytest.mark.e2e_long
def test_commands_explain_a_router_that_is_off(product: Product, tmp_path: Path) -> None:
    spec = manifest("remote", group("g", ("node1", "node2"), f"{SHARED}/24/eth0"))
    with product.cluster(spec):
        product.testbed.fault.power_off("node2")
        product.wait_condition("remote", "Degraded", reason="MemberDown")
        alone = run(product, "force", "standby", "remote")
        assert (alone.returncode, "node2" in alone.stderr) == (3, True), alone.stderr
        off = run(product, "history", "--node", "node2")
        assert (off.returncode != 0, "node2" in off.stderr) == (True, True), off.stderr
        done = run(product, "support-bundle", f"--file={tmp_path}/bundle.tar.gz")
        assert done.returncode == 0, done.stderr
    with tarfile.open(tmp_path / "bundle.tar.gz") as archive:
        files = {e.name.partition("/")[2]: file.read().decode() for e in archive if (file := archive.extractfile(e))}
    assert SHARED in files["nodes/node1/network.json"]
    assert "udp dport 694" in files["nodes/node1/ruleset.txt"]
    assert "FirstClaim" in files["nodes/node1/history.json"]
    assert "FirstClaim" in files["events.json"]
    assert any(name.startswith("logs/node1/") and "FirstClaim" in text for name, text in files.items())
    assert [line for line in files["errors.txt"].splitlines() if "node2" not in line] == []
    secret = spec["spec"]["preSharedSecret"]["value"].encode()
    for value in (secret, heartbeat_key(secret, "remote")):
        forms = (value.decode("latin1"), value.hex(), base64.b64encode(value).decode())
        assert [name for name, text in files.items() if any(form in text for form in forms)] == []
