"""Search everywhere for the pre-shared secret and the derived keys, which must be only in their Secrets.

Before the search, the secret is changed, a member is killed and an invalid spec is applied, so that the logs contain
errors and key changes.
"""

from __future__ import annotations

import base64
import binascii
import json
from pathlib import Path

import pytest

from testbed.machines import cgroups, daemons
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, OPERATORS, Product, group, manifest
from vyos_api.keys.heartbeat_key import heartbeat_key

pytestmark = pytest.mark.e2e

ROUTERS = ("node1", "node2", "node3")
SECRETS = ("Zq7-first-of-the-hidden", "Zq7-second-of-the-hidden")
SECRET_NAME = "hidden-psk"
CONTROL = "vyos-cluster-heartbeat"
"""Text that the search must find, so that an empty search is noticed."""


def spellings(value: bytes) -> list[bytes]:
    """Return the forms in which a text may contain the value: raw, hex, Python's repr, and Base64 at each offset."""
    coded = [base64.b64encode(bytes(shift) + value)[4 * bool(shift) : -4] for shift in range(3)]
    return [value, binascii.hexlify(value), binascii.hexlify(value).upper(), *coded, repr(value)[2:-1].encode()]


@pytest.mark.threat("AGENT-7", "LOCAL-12")
def test_secrets_do_not_leak_into_logs_objects_or_command_lines(product: Product) -> None:
    testbed = product.testbed
    spec = manifest(
        "hidden",
        group("g", ROUTERS, "192.168.0.123/24/eth0"),
        preSharedSecret={"secretKeyRef": {"name": SECRET_NAME, "key": "k"}},
    )

    def secret(value: str) -> dict[str, object]:
        where = {"name": SECRET_NAME, "namespace": NAMESPACE}
        return {"apiVersion": "v1", "kind": "Secret", "metadata": where, "stringData": {"k": value}}

    def keys() -> list[tuple[int, list[int]]]:
        return [(n.get("sendKey"), n.get("acceptKeys")) for n in product.status("hidden").get("nodes", ())]

    product.apply(secret(SECRETS[0]))
    try:
        with product.cluster(spec):
            testbed.wait(lambda: keys() == [(1, [1])] * 3, 20, "every member to report its key")
            product.apply(secret(SECRETS[1]))
            testbed.wait(lambda: keys() == [(2, [2])] * 3, 40, "every member to have only the new key")
            product.apply(secret(""))
            product.wait_condition("hidden", "Accepted", "False")
            product.apply(secret(SECRETS[1]))
            product.wait_condition("hidden", "Accepted")
            before = restarts(product, "node2")
            # `logs --previous` is not reliable: the kubelet deletes that log if it collects garbage during the restart.
            killed = testbed.kubectl("logs", f"-n{AGENTS_NAMESPACE}", product.agent("node2"), "-c=heartbeat")
            assert killed
            testbed.fault.kill("node2", "heartbeat")
            testbed.wait(lambda: restarts(product, "node2") > before, 60, "the kubelet to start heartbeat again")
            product.wait_rollout()
            derived = [heartbeat_key(s.encode(), "hidden") for s in SECRETS]
            places = {**objects(product), **logs(product), **command_lines(), "node2's previous log": killed.encode()}
            secrets = testbed.get("secrets", f"-n{AGENTS_NAMESPACE}")
            data = [base64.b64decode(encoded) for item in secrets["items"] for encoded in item.get("data", {}).values()]
            stored = b"\n".join([json.dumps(secrets).encode(), *data])
    finally:
        testbed.kubectl("delete", "secret", SECRET_NAME, f"-n{NAMESPACE}", "--ignore-not-found")

    assert any(CONTROL.encode() in text for name, text in places.items() if name.endswith("cmdline"))
    assert base64.b64encode(derived[1]) in stored, (
        "the key must be in its Secret, which also shows that the search works"
    )
    leaks = {
        (name, what)
        for what, values in (("secret", [s.encode() for s in SECRETS]), ("key", derived))
        for name, text in places.items()
        if any(spelling in text for value in values for spelling in spellings(value))
    }
    assert leaks == set()
    assert not any(spelling in stored for s in SECRETS for spelling in spellings(s.encode())), (
        "the agents' Secret must contain only derived keys"
    )


def restarts(product: Product, node: str) -> int:
    pod = product.testbed.get("pod", product.agent(node), f"-n{AGENTS_NAMESPACE}")
    counts = {c["name"]: int(c["restartCount"]) for c in pod["status"].get("containerStatuses", ())}
    return counts.get("heartbeat", 0)


def objects(product: Product) -> dict[str, bytes]:
    """Return every object of the API that can be read without access to Secrets."""
    kinds = ("configmaps", "events", "events.events.k8s.io", "vyosclusters", "pods", "nodes", "daemonsets")
    shown = ("-A", "-oyaml", "--show-managed-fields")
    return {kind: product.testbed.kubectl("get", kind, *shown).encode() for kind in kinds}


def logs(product: Product) -> dict[str, bytes]:
    """Return the logs of the operators, all agents' containers, the routers' systems and the control plane."""
    kubectl = product.testbed.kubectl
    texts = {"operators' logs": kubectl("logs", f"-n{NAMESPACE}", OPERATORS, "--tail=-1").encode()}
    for node in ROUTERS:
        pod = (f"-n{AGENTS_NAMESPACE}", product.agent(node))
        texts[f"{node}'s logs"] = kubectl("logs", *pod, "--all-containers", "--tail=-1").encode()
    for node in ROUTERS:
        journal = product.testbed.exec(node, "journalctl", "--no-pager", "--boot", timeout_s=60)
        assert journal
        texts[f"{node}'s journal"] = journal.encode()
    plane = daemons.log_file("any").parent
    texts |= {f"the control plane's {log.name}": log.read_bytes() for log in plane.glob("*.log")}
    assert any("apiserver" in name for name in texts)
    return texts


def command_lines() -> dict[str, bytes]:
    """Return the command line and environment of every process on every router."""
    texts = {}
    for node in ROUTERS:
        pids = cgroups.members(node)
        assert pids
        for pid in pids:
            for part in ("cmdline", "environ"):
                try:
                    texts[f"{node}: {pid}/{part}"] = Path(f"/proc/{pid}/{part}").read_bytes()
                except OSError:  # the process has ended
                    continue
    return texts
