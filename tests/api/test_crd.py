"""The CRD in a real API server: what it accepts and refuses, and with which messages. The models must agree."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from api import objects
from api.cases import HERE, REFUSED, TRAPS, Case
from api.client import APPLY, CLUSTERS, Client, Refused
from api.conftest import ROOT
from documents import reading
from testbed.apiserver import ApiServer
from vyos_api import limits
from vyos_api.models import v1alpha1
from vyos_api.schema.validation_errors import InvalidObject

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]

ACCEPTED = yaml.safe_load((HERE / "accepted.yaml").read_text())

ONLY_THE_MODEL_REFUSES: dict[str, dict[str, Any]] = {
    "comparing two addresses costs more than a CRD may": {"spec.groups[0].services[0]": "192.168.0.0/24"},
    "comparing the addresses of all groups costs more still": {"spec.groups[1].services[0]": "192.168.0.123/25"},
    "the pattern of a service allows any address": {"spec.groups[0].services[0]": "224.0.0.18/24"},
    "CEL cannot add up the lists of all groups": {
        "spec.groups": [
            {"name": g, "primary": "node1", "secondaries": ["node2"], "services": [f"{g}{n}" for n in range(342)]}
            for g in "xyz"
        ]
    },
    "so does comparing units": {"spec.groups[1].services[0]": "ssh.service"},
    "CEL for a duration in a list costs more than Kubernetes 1.31 allows": {"spec.groups[0].failbackDelay": "1441m"},
    "so do the durations of checks": {"spec.groups[0].checks[0].timeout": "31s"},
    "CEL has no sets to count members": {
        "spec.groups": {
            "numbered": {
                "name": "g%d",
                "primary": "p%d",
                "secondaries": [f"g%d-s{k}" for k in range(4)],
                "services": ["10.0.%d.1/24"],
            },
            "times": 13,
        }
    },
    "JSON has one kind of number, and the API server takes 694.0 for an integer": {"spec.port": 694.0},
}
"""Invalid specs that the API server accepts. The operator reports them with the condition Accepted=False."""


@pytest.mark.threat("EDITOR-6")
@pytest.mark.parametrize("case", [case for case in REFUSED + TRAPS if case.api_fields != []], ids=str)
def test_invalid_objects_are_refused(client: Client, with_status: dict[str, Any], case: Case) -> None:
    send, good = (client.replace_status, with_status) if case.about_status else (client.create, objects.cluster("edge"))
    with pytest.raises(Refused) as answer:
        send(case.object(good), dry=True)
    assert answer.value.code == 422
    # Some errors name only the root of what was validated: those of anyOf, and on 1.37 that of an integer's range
    roots = {"<nil>", "status"} if case.about_status else {"<nil>"}
    expected = set(case.api_fields or case.fields)
    assert expected - {"<nil>"} <= set(answer.value.fields) <= expected | roots
    is_of_pattern = any("services[" in field for field in case.fields)  # these all have the same message
    assert not any("(?P<" in line for line in answer.value.lines)
    for _, message in case.model_errors() if case.same_message and not is_of_pattern else ():
        assert any(line.endswith(message) for line in answer.value.lines)


@pytest.mark.parametrize("changes", ACCEPTED, ids=str)
def test_valid_objects_are_accepted(client: Client, changes: dict[str, Any]) -> None:
    thing = objects.changed(objects.cluster("edge"), changes)
    client.create(thing, dry=True)
    v1alpha1.parse(thing)


@pytest.mark.parametrize("why", ONLY_THE_MODEL_REFUSES)
def test_refused_by_the_model_only(client: Client, why: str) -> None:
    thing = objects.changed(objects.cluster("edge"), ONLY_THE_MODEL_REFUSES[why])
    client.create(thing, dry=True)
    with pytest.raises(InvalidObject):
        v1alpha1.parse(thing)


def test_another_manager_replaces_the_secret_as_a_whole(client: Client) -> None:
    """Otherwise, the field of the first manager would remain, and only one of the two is allowed."""

    def apply(manager: str, secret: dict[str, Any]) -> dict[str, Any]:
        thing = objects.changed(objects.cluster("turned"), {"spec.preSharedSecret": secret})
        return client.request("PATCH", f"{CLUSTERS}/turned", thing, APPLY, fieldManager=manager, force="true")

    apply("kubectl", {"value": "only-for-tests"})
    reference = {"secretKeyRef": {"name": "edge-psk", "key": "secret"}}
    assert apply("flux", reference)["spec"]["preSharedSecret"] == reference
    client.delete("turned")


def test_api_server_defaults_match_the_models(client: Client) -> None:
    least = {
        "interfaces": ["eth0"],
        "preSharedSecret": {"value": "x"},
        "groups": [{"name": "g", "primary": "node1", "secondaries": ["node2"], "services": ["10.0.0.1/24"]}],
    }
    thing = objects.cluster("edge") | {"spec": least}
    stored = client.create(thing, dry=True)
    assert stored["status"] == {"observedGeneration": 0}, "kstatus would take a cluster without status for finished"
    assert v1alpha1.parse(stored).spec == v1alpha1.parse(thing).spec
    lists: dict[str, Any] = {name: [] for name in ("monitors", "checks", "maintenance", "routes", "rules")}
    assert stored["spec"] == least | {
        "keepaliveInterval": "5s",
        "deadInterval": "20s",
        "monitorDeadInterval": "20s",
        "initDeadInterval": "30s",
        "mcastGroup": "239.251.252.253",
        "port": 694,
        "ttl": 1,
        "announcements": {"count": 5, "interval": "200ms", "refresh": "60s"},
        "onCordon": "Ignore",
        "unicast": False,
        "unicastAddresses": [],
        "placement": "Ordered",
        "paused": False,
        "quorum": "None",
        "conflictPolicy": "Refuse",
        "groups": [least["groups"][0] | {"autoFailback": False} | lists],  # type: ignore[operator]
    }


def test_stored_objects_can_be_parsed(with_status: dict[str, Any]) -> None:
    parsed = v1alpha1.parse(with_status)
    assert parsed.metadata.uid == with_status["metadata"]["uid"]
    assert parsed.status.groups[0].epoch == objects.EPOCH
    assert parsed.status.nodes[0].groups is not None
    assert parsed.status.nodes[0].groups[0].owner == "node1"


@pytest.mark.parametrize("path", ["spec.deadIntervall", "spec.groups[0].backup", "spec.announcements.number"])
def test_unknown_fields(client: Client, path: str) -> None:
    thing = objects.changed(objects.cluster("edge"), {path: 1})
    with pytest.raises(Refused, match="unknown field"):
        client.create(thing, dry=True)
    with pytest.raises(InvalidObject, match=path.rpartition(".")[2]):
        v1alpha1.parse(thing)


@pytest.mark.parametrize("path", sorted(ROOT.glob("tests/stability/*/resource.yaml")), ids=lambda p: p.parent.name)
def test_resources_of_all_releases_are_accepted(client: Client, path: Any) -> None:
    client.create(yaml.safe_load(path.read_text()) | {"metadata": {"name": "released"}}, dry=True)


@pytest.mark.parametrize(
    "path", sorted(set(ROOT.glob("examples/*.yaml")) - {ROOT / "examples/values.yaml"}), ids=lambda p: p.name
)
def test_examples(client: Client, path: Any) -> None:
    documents = list(yaml.safe_load_all(path.read_text()))
    for document in documents:
        if document["kind"] == "VyosCluster":
            client.create(document, dry=True)
        else:
            api = "api/v1" if document["apiVersion"] == "v1" else f"apis/{document['apiVersion']}"
            body = _here(document) if document["kind"] == "Secret" else document
            client.request("POST", f"/{api}/namespaces/default/{document['kind'].lower()}s?dryRun=All", body)
    assert [d["kind"] for d in documents].count("VyosCluster") == 1


def test_manifests_in_the_documents(client: Client) -> None:
    blocks = [
        fence for page in reading.pages() for fence in reading.fences(page) if "\nkind: VyosCluster" in fence.text
    ]
    # Some are the output of a command. Those in a script have shell variables, and the page's own test applies them.
    texts = [reading.PROMPT.sub("", fence.text) for fence in blocks if fence.language != "sh"]
    clusters = [d for text in texts for d in yaml.safe_load_all(text) if d.get("kind") == "VyosCluster"]
    assert len(clusters) >= 6
    for document in clusters:
        client.create(document, dry=True)


def _here(secret: dict[str, Any]) -> dict[str, Any]:
    assert secret["metadata"].pop("namespace") == "vyos-cluster"
    return secret


def largest(node_name: int) -> dict[str, Any]:
    """Return an object with every list full and every string at its maximum length (names of nodes: `node_name`)."""
    pool = [f"{k:02}".ljust(node_name, "n") for k in range(limits.MEMBERS)]
    groups = [
        {
            "name": f"{i:02}".ljust(limits.GROUP_NAME, "g"),
            "primary": pool[i],
            "secondaries": pool[32 : 32 + limits.SECONDARIES],
            "failbackDelay": "5s5s5s5s5s5s5s5s5s5s",
            "monitors": [f"2001:0db8:0000:0000:0000:0000:255.255.{i}.{k}" for k in range(limits.MONITORS)],
            "checks": [_longest_check(k) for k in range(limits.CHECKS)],
            "maintenance": [pool[i], *pool[32 : 32 + limits.MAINTENANCE - 1]],
            "services": [_longest(i, k) for k in range(limits.CLUSTER_TOTAL // limits.GROUPS)],
        }
        for i in range(limits.GROUPS)
    ]
    changes = {"spec.groups": groups, "spec.interfaces": [f"{k}".ljust(127, "e") for k in range(limits.INTERFACES)]}
    return objects.changed(objects.cluster("large".ljust(63, "x")), changes)


def _longest_check(number: int) -> dict[str, Any]:
    address, path = "2001:0db8:0000:0000:0000:0000:255.255.255.255", "/".ljust(limits.HTTP_PATH, "p")
    http = {"port": 65535, "path": path, "address": address, "host": "h" * limits.NODE_NAME, "scheme": "HTTPS"}
    times = dict.fromkeys(("interval", "timeout"), "1s1s1s1s1s1s1s1s1s1s")
    return {"name": f"{number}".ljust(limits.CHECK_NAME, "c"), "http": http, **times}


def _longest(group: int, number: int) -> str:
    return f"2001:1db8:1000:1000:{group:04x}:{number:04x}:255.255.255.253/126/".ljust(limits.SERVICE_TEXT, "e")


def test_largest_spec_is_accepted(client: Client) -> None:
    """The cost of CEL rules is also limited at run time, in addition to the estimate when the CRD is created."""
    thing = largest(limits.NODE_NAME)
    v1alpha1.parse(client.create(thing, dry=True))


def test_largest_status_is_accepted(client: Client) -> None:
    """A change of the owners of 32 groups with 63 members at once is within the limits of CEL and etcd.

    The limit of etcd is 1.5 MiB for each request. Node names have 63 characters here. With 253 characters, and
    everything else at its maximum too, etcd would refuse the object.
    """
    thing = largest(63)
    name = thing["metadata"]["name"]
    groups = thing["spec"]["groups"]
    members = sorted({m for g in groups for m in (g["primary"], *g["secondaries"])})
    client.create(thing)
    try:
        stored = client.get(name)
        states = [{"name": g["name"], "state": "Standby", "owner": g["primary"]} for g in groups]
        status = objects.status()
        status["nodes"] = [status["nodes"][0] | {"name": m, "groups": states} for m in members]
        status["groups"] = [
            {"name": g["name"], "owner": g["primary"], "epoch": 1, "addresses": g["services"]} for g in groups
        ]
        stored = client.replace_status(stored | {"status": status})
        for entry in stored["status"]["groups"]:
            entry |= {"epoch": 2, "owner": members[-1]}
        stored = client.replace_status(stored)
        assert len(stored["status"]["nodes"]) == limits.MEMBERS - 1
        assert {g["epoch"] for g in stored["status"]["groups"]} == {2}
        v1alpha1.parse(stored)
    finally:
        client.delete(name)


def test_kubectl_get(apiserver: ApiServer, client: Client, with_status: dict[str, Any]) -> None:
    merged = with_status["status"]["conditions"] + [
        with_status["status"]["conditions"][0] | {"type": "Available", "status": "True"},
        with_status["status"]["conditions"][0] | {"type": "Ready", "status": "Unknown", "reason": "NoAgents"},
        with_status["status"]["conditions"][0] | {"type": "FailoverReady", "status": "False", "reason": "NoNAT"},
    ]
    client.merge("with-status", {"status": {"conditions": merged, "addresses": "10.0.0.1,fd00::1"}}, status=True)
    head, row = apiserver.kubectl("get", "vyc", "with-status").splitlines()
    assert head.split() == ["NAME", "OWNERS", "READY", "FAILOVER-READY", "MEMBERS", "REASON", "AGE"]
    assert row.split()[:6] == ["with-status", "cluster=node1", "Unknown", "False", "2/2", "NoAgents"]
    head, row = apiserver.kubectl("get", "vyosclusters", "with-status", "-o", "wide").splitlines()
    assert head.split()[6:] == ["AVAILABLE", "ADDRESSES", "KEEPALIVE", "DEAD", "INTERFACES", "AGE", "MESSAGE"]
    assert row.split()[6:11] == ["True", "10.0.0.1,fd00::1", "5s", "20s", '["eth0","eth1"]']
