"""One running operator and a real API server: what the operator creates, updates and reports for a VyosCluster."""

import base64
import contextlib
import json
import socket
from pathlib import Path

import pytest

from vyos_api.keys import heartbeat_key

from .. import harness
from ..harness import Api, Make, Operator, ago, spec, until

pytestmark = [pytest.mark.apiserver, pytest.mark.essential]


@pytest.mark.threat("OPERATOR-1")
def test_new_cluster_gets_config_maps_a_key_and_conditions(api: Api, running: Operator, make: Make) -> None:
    make("edge")
    api.says("edge", "Accepted", "True", "Accepted")
    api.says("edge", "Programmed", "False", "Pending")
    api.says("edge", "Available", "False", "Pending")
    api.says("edge", "Degraded", "True", "MemberDown")
    body = api.cluster("edge")
    uid = body["metadata"]["uid"]
    owner = {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "name": "edge",
        "uid": uid,
        "controller": True,
        "blockOwnerDeletion": False,
    }
    for node in ("node1", "node2"):
        config_map = api.config_map("edge", node)
        assert config_map is not None
        assert config_map["metadata"]["labels"] == {"cluster.vyos.io/cluster": "edge", "cluster.vyos.io/node": node}
        assert config_map["metadata"]["annotations"] == {
            "cluster.vyos.io/node-name": node,
            "cluster.vyos.io/on-cordon": "Ignore",
        }
        assert config_map["metadata"]["ownerReferences"] == [owner]
        config = json.loads(config_map["data"]["config.json"])
        assert (config["node"], config["uid"], config["generation"], config["deadMs"]) == (node, uid, 1, 5000)
    secret = api.key_secret("edge")
    assert secret is not None
    assert secret["type"] == "cluster.vyos.io/heartbeat-key"
    assert secret["metadata"]["ownerReferences"] == [owner]
    key_set = json.loads(base64.b64decode(secret["data"]["keys.json"]))
    assert base64.b64decode(key_set["keys"][0]["key"]) == heartbeat_key.heartbeat_key(harness.SECRET.encode(), "edge")
    # there must be no traces of kopf: no annotation, finalizer or field manager
    assert sorted(body["metadata"]) == [
        *("creationTimestamp", "generation", "managedFields", "name", "resourceVersion", "uid"),
    ]
    assert {m["manager"] for m in body["metadata"]["managedFields"]} == {"test", "vyos-cluster-operator"}
    assert body["status"]["members"] == "0/2"


def test_agent_reports_update_conditions_owners_and_events(api: Api, running: Operator, make: Make) -> None:
    agents = make("edge", spec(nodes=("node1", "node2", "node3")))
    api.says("edge", "Programmed", "False", "Pending")
    agents.owns("node1", "cluster", 1, "FirstClaim")
    for node in harness.NODES:
        agents.says(node, 1, {"cluster": ("Owner" if node == "node1" else "Standby", "node1")})
    api.says("edge", "Available", "True", "Available")
    api.says("edge", "Programmed", "True", "Programmed")
    api.says("edge", "Degraded", "False", "Healthy")
    status = api.cluster("edge")["status"]
    assert (status["owners"], status["members"], status["observedGeneration"]) == ("cluster=node1", "3/3", 1)

    since = ago(0)
    agents.owns("node2", "cluster", 2, "PeerDead", since)
    agents.says("node2", 1, {"cluster": ("Owner", "node2")}, {"node1": since})
    agents.says("node3", 1, {"cluster": ("Standby", "node2")}, {"node1": since})
    until(lambda: "node2 and node3" in api.says("edge", "Degraded", "True", "MemberDown"), "both reports to count")
    api.says("edge", "Available", "True", "Available")
    status = api.cluster("edge")["status"]
    assert (status["owners"], status["members"]) == ("cluster=node2", "2/3")

    until(lambda: any(e["reason"] == "PeerDead" for e in api.events("edge")), "the Event of the takeover")
    text = api.server.kubectl("describe", "vyc", "edge")
    events = text[text.index("Events:") :]
    assert {"Accepted", "FirstClaim", "PeerDead", "node1", "node2"} <= set(events.split())
    printed = api.server.kubectl("get", "vyc", "edge").splitlines()
    assert printed[0].split() == ["NAME", "OWNERS", "READY", "FAILOVER-READY", "MEMBERS", "REASON", "AGE"]
    assert [*printed[1].split()[:3], printed[1].split()[4]] == ["edge", "cluster=node2", "True", "2/3"]
    took = next(e for e in api.events("edge") if e["reason"] == "PeerDead")
    assert (took["type"], took["reportingController"], took["reportingInstance"]) == (
        "Warning",
        "cluster.vyos.io/operator",
        "op-0",
    )


def test_edit_reaches_all_members_and_removes_one(api: Api, running: Operator, make: Make) -> None:
    agents = make("edge", spec(nodes=("node1", "node2", "node3")))
    api.says("edge", "Programmed", "False", "Pending")
    agents.owns("node1", "cluster", 1, "FirstClaim")
    for node in harness.NODES:
        agents.says(node, 1, {"cluster": ("Owner" if node == "node1" else "Standby", "node1")})
    api.says("edge", "Programmed", "True", "Programmed")
    make("edge", spec(nodes=("node1", "node2"), address="192.168.0.124/24/eth0"))
    until(lambda: api.config_map("edge", "node3") is None, "the ConfigMap of node3 to go")
    assert api.config("edge", "node1")["groups"][0]["addresses"][0]["ip"] == "192.168.0.124"
    assert api.config("edge", "node2")["generation"] == 2
    until(
        lambda: [n["name"] for n in api.cluster("edge")["status"]["nodes"]] == ["node1", "node2"],
        "the entry of node3 to go",
    )
    managers = {m["manager"] for m in api.cluster("edge")["metadata"]["managedFields"]}
    assert "vyos-cluster-node-node3" not in managers
    api.says("edge", "Programmed", "False", "Pending")
    for node in ("node1", "node2"):
        agents.says(node, 2, {"cluster": ("Owner" if node == "node1" else "Standby", "node1")})
    api.says("edge", "Programmed", "True", "Programmed")
    assert api.cluster("edge")["status"]["members"] == "2/2"


def test_cordon_is_sent_to_the_member(api: Api, running: Operator, make: Make) -> None:
    make("edge", spec(onCordon="Standby"))
    make("plain", spec(address="192.168.0.9/24/eth0"))
    until(lambda: api.config_map("edge", "node1") and api.config_map("plain", "node1"), "the ConfigMaps")
    before = api.config_map("plain", "node1")
    node = "/api/v1/nodes/node1"
    api.request("PATCH", node, {"spec": {"unschedulable": True}}, "application/merge-patch+json")
    until(lambda: api.config("edge", "node1")["standby"], "the cordon")
    assert not api.config("edge", "node2")["standby"]
    api.request("PATCH", node, {"spec": {"unschedulable": None}}, "application/merge-patch+json")
    until(lambda: not api.config("edge", "node1")["standby"], "its end")
    assert api.config_map("plain", "node1") == before, "a cluster without onCordon must not be written"


def test_answers_of_the_witness_have_events(api: Api, running: Operator, make: Make) -> None:
    make("edge")
    api.says("edge", "Accepted", "True", "Accepted")
    for state in ("Unused", "Granted"):
        status = {"nodes": [{"name": "node1", "groups": [], "quorum": {"votes": 2, "needed": 2, "witness": state}}]}
        api.request("PATCH", f"{harness.CLUSTERS}/edge/status", {"status": status}, "application/merge-patch+json")
        until(lambda: "node1 (runs" in api.condition("edge", "Programmed")["message"], "the operator to see the entry")
    note = "node1 needed another vote: the Kubernetes API has granted its vote."
    until(lambda: [e["note"] for e in api.events("edge") if e["reason"] == "WitnessGranted"] == [note], "the Event")


def test_secret_is_created_changed_and_deleted(api: Api, running: Operator, make: Make) -> None:
    wanted = {"secretKeyRef": {"name": "late", "key": "psk"}}
    make("edge", spec(preSharedSecret=wanted))
    assert api.says("edge", "Accepted", "False", "SecretNotFound") == (
        "spec.preSharedSecret.secretKeyRef: there is no Secret op-release/late: create it with the key 'psk'."
    )
    api.says("edge", "Degraded", "Unknown", "NotRunning")
    assert api.key_secret("edge") is None
    assert api.config_map("edge", "node1") is None
    api.psk("late", other="x")
    until(lambda: "has no key 'psk'" in api.condition("edge", "Accepted")["message"], "the missing key to be named")
    api.psk("late", psk="")
    api.says("edge", "Accepted", "False", "InvalidSecret")
    api.psk("late", psk="x" * 2000)
    until(lambda: "2000 bytes" in api.condition("edge", "Accepted")["message"], "the size to be named")
    api.psk("late", psk="good-secret-of-late")
    api.says("edge", "Accepted", "True", "Accepted")
    until(lambda: api.config_map("edge", "node2"), "the ConfigMaps")
    api.psk("late", psk="another-secret-of-late")
    until(
        lambda: api.key_numbers("edge") == {1: "send", 2: "accept"}, "the first step, which no member has confirmed yet"
    )
    api.server.kubectl("delete", "secret", "late", "-n", harness.OPERATOR_NS)
    api.says("edge", "Accepted", "False", "SecretNotFound")
    assert api.config_map("edge", "node1") is not None


def test_deleted_or_changed_children_are_restored(api: Api, running: Operator, make: Make) -> None:
    make("edge")
    api.says("edge", "Accepted", "True", "Accepted")
    until(lambda: api.config_map("edge", "node2"), "the ConfigMaps")
    before, key = api.config("edge", "node1"), api.key_secret("edge")
    assert key is not None
    path = f"/api/v1/namespaces/{harness.AGENT_NS}"
    api.request("DELETE", f"{path}/configmaps/edge.node1")
    until(lambda: api.config_map("edge", "node1"), "the ConfigMap to come back")
    assert api.config("edge", "node1") == before
    api.request("DELETE", f"{path}/secrets/edge")
    until(lambda: api.key_secret("edge"), "the key to come back")
    assert (api.key_secret("edge") or {})["data"] == key["data"]
    merge = "application/merge-patch+json"
    api.request("PATCH", f"{path}/configmaps/edge.node2", {"data": {"config.json": "{}"}}, merge)
    until(lambda: "uid" in api.config("edge", "node2"), "the content to be restored")
    api.request("PATCH", f"{path}/configmaps/edge.node2", {"metadata": {"labels": None}}, merge)
    until(lambda: (api.config_map("edge", "node2") or {})["metadata"].get("labels"), "the labels to be restored")


def test_witness_lease_is_created_and_repaired(api: Api, running: Operator, make: Make) -> None:
    """The operator creates and repairs it, and leaves its holder alone."""
    path = f"/apis/coordination.k8s.io/v1/namespaces/{harness.AGENT_NS}/leases/edge"
    make("edge", spec(quorum="Witness"))
    until(lambda: api.get(path), "the Lease")
    until(lambda: api.config_map("edge", "node2"), "the ConfigMaps")
    merge = "application/merge-patch+json"
    api.request("PATCH", path, {"spec": {"holderIdentity": "node1"}, "metadata": {"annotations": None}}, merge)
    until(lambda: (api.get(path) or {})["metadata"].get("annotations"), "the annotations to be restored")
    stored = api.request("GET", path)
    assert stored["metadata"]["annotations"] == {
        "cluster.vyos.io/generation": "1",
        "cluster.vyos.io/members": "node1,node2",
    }
    assert stored["spec"] == {"holderIdentity": "node1"}
    api.request("DELETE", path)
    until(lambda: api.get(path), "the Lease to come back")


def test_one_refused_write_does_not_prevent_the_others(api: Api, running: Operator, make: Make) -> None:
    path = f"/api/v1/namespaces/{harness.AGENT_NS}/secrets/edge"
    api.apply(path, {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "edge"}, "type": "Opaque"})
    make("edge")
    api.says("edge", "Programmed", "False", "WriteDenied")
    until(lambda: api.config_map("edge", "node2"), "the ConfigMaps")
    until(lambda: running.logged("apply of Secret op-agents/edge: 422 Invalid"), "the rejection to be logged")
    api.request("DELETE", path)
    until(lambda: (api.key_secret("edge") or {}).get("type") == "cluster.vyos.io/heartbeat-key", "the key")
    api.says("edge", "Programmed", "False", "Pending")  # no agent has reported


def test_recreated_cluster_starts_without_state(api: Api, running: Operator, make: Make) -> None:
    make("edge")
    until(lambda: api.config_map("edge", "node2") and api.key_secret("edge"), "the children")
    old = api.cluster("edge")["metadata"]["uid"]
    api.request("DELETE", f"{harness.CLUSTERS}/edge")
    make("edge")
    new = api.cluster("edge")["metadata"]["uid"]
    assert new != old
    api.says("edge", "Accepted", "True", "Accepted")

    def recreated() -> bool:
        children = [api.config_map("edge", "node1"), api.config_map("edge", "node2"), api.key_secret("edge")]
        return all(f and [o["uid"] for o in f["metadata"]["ownerReferences"]] == [new] for f in children)

    until(recreated, "the children of the new life")
    assert api.config("edge", "node1")["uid"] == new
    secret = api.key_secret("edge") or {}
    assert json.loads(base64.b64decode(secret["data"]["keys.json"]))["uid"] == new


def test_member_with_a_long_name(api: Api, running: Operator, make: Make) -> None:
    long = "router-" + "x" * 80 + ".example.org"
    agents = make("edge", spec(nodes=("node1", long)))
    until(lambda: api.config_map("edge", long), "its ConfigMap")
    config_map = api.config_map("edge", long)
    assert config_map is not None
    assert config_map["metadata"]["annotations"]["cluster.vyos.io/node-name"] == long
    assert api.config("edge", long)["node"] == long
    agents.says(long, 1, {"cluster": ("Standby", None)})
    until(lambda: api.cluster("edge")["status"]["members"] == "1/2", "its report to count")
    make("edge", spec(nodes=("node1", "node3")))
    until(lambda: not api.cluster("edge")["status"].get("nodes"), "its entry to be pruned")


def test_health_probe_is_reachable_over_ipv6(running: Operator) -> None:
    if not Path("/proc/sys/net/ipv6").exists():
        pytest.skip("this machine has no IPv6")
    with socket.create_connection(("::1", running.port), timeout=30) as connection:
        connection.sendall(b"GET /healthz HTTP/1.0\r\n\r\n")
        assert connection.recv(100).startswith(b"HTTP/1.0 200")


@pytest.mark.threat("POD-4")
def test_idle_connections_are_limited_and_fail_no_probe(running: Operator) -> None:
    until(lambda: running.logged("agents in namespace"), "the operator to listen")
    with contextlib.ExitStack() as stack:
        idle = [stack.enter_context(socket.create_connection(("127.0.0.1", running.port), 10)) for _ in range(200)]
        assert running.health() == (200, "ok\n")
        assert idle[0].recv(100) == b"", "the oldest connection is closed"
        idle[-1].sendall(b"GET /healthz HTTP/1.0\r\n\r\n")
        assert idle[-1].recv(100).startswith(b"HTTP/1.0 200")


@pytest.mark.threat("POD-4")
@pytest.mark.parametrize(
    "ending",
    [b"forged line\r\n\r\n", b"Expect: \xff\r\n\r\n", b"Content-Encoding: gzip\r\nContent-Length: 3\r\n\r\nbad"],
)
def test_invalid_request_is_not_logged(running: Operator, ending: bytes) -> None:
    until(lambda: running.logged("agents in namespace"), "the operator to listen")
    with socket.create_connection(("127.0.0.1", running.port), timeout=30) as connection:
        connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: a\r\nConnection: close\r\n" + ending)
        while connection.recv(1000):  # the error is logged before the connection is closed
            pass
    assert "aiohttp.server" not in running.log.read_text()


@pytest.mark.threat("EDITOR-3")
def test_secrets_are_in_no_object_or_log(api: Api, running: Operator, make: Make) -> None:
    """No object or log contains a secret of the tests above, nor one that is in the resource itself.

    Only the spec may contain that.
    """
    make("lab", spec(preSharedSecret={"value": harness.SECRET}, address="192.168.0.77/24/eth0"))
    api.says("lab", "Accepted", "True", "Accepted")
    make("lab", spec(preSharedSecret={"value": harness.SECRET + "2"}, address="192.168.0.77/24/eth0"))
    until(lambda: api.key_numbers("lab") == {1: "send", 2: "accept"}, "the new key")
    body = api.cluster("lab")
    visible = [
        body["status"],
        api.request("GET", f"/api/v1/namespaces/{harness.AGENT_NS}/configmaps"),
        api.request("GET", "/apis/events.k8s.io/v1/events"),
    ]
    text = json.dumps(visible) + running.log.read_text()
    for secret in (harness.SECRET, "good-secret-of-late", "another-secret-of-late"):
        assert secret not in text
        assert base64.b64encode(secret.encode()).decode() not in text
    derived = base64.b64encode(heartbeat_key.heartbeat_key(harness.SECRET.encode(), body["metadata"]["name"])).decode()
    assert derived not in text
    assert "annotations" not in body["metadata"]
    assert running.health() == (200, "ok\n")
