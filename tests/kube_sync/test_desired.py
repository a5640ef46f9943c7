"""Which clusters the daemon must run, given the objects of the API and what it runs now."""

import json
from typing import Any

import pytest

from kube_sync import fakes
from vyos_agent.kube_sync import desired
from vyos_agent.kube_sync.desired import ClusterRequest, Known
from vyos_agent.kube_sync.status.status_entries import RecordedClaim
from vyos_api import names
from vyos_api.agent import node_config
from vyos_api.keys import sealed_keys
from vyos_api.keys.key_set import KeySet


def config(cluster: str = "edge", uid: str = "uid-1", generation: int = 1) -> desired.PartialNodeConfig:
    return fakes.entry(fakes.config(cluster, uid=uid, generation=generation), fakes.keys(uid)).config


def keys(uid: str = "uid-1") -> desired.Keys:
    key_set = fakes.entry(fakes.config(uid=uid), fakes.keys(uid)).keys
    assert key_set is not None
    return key_set


NEW = config(generation=2)
OLD = config(generation=1)
KEYS = keys()
REBORN = config(uid="uid-2")
REBORN_KEYS = keys("uid-2")
TOLD = {"edge": Known("uid-1", ClusterRequest(OLD, KEYS))}
FROM_DISK = {"edge": Known("uid-1", None)}
ASK = frozenset({("edge", "uid-1")})


def test_new_cluster_is_configured() -> None:
    plan = desired.desired({"edge": NEW}, {"edge": KEYS}, {}, set())
    assert plan == desired.Desired((ClusterRequest(NEW, KEYS),), frozenset(), {})


def test_edit_replaces_the_running_configuration() -> None:
    plan = desired.desired({"edge": NEW}, {"edge": KEYS}, TOLD, set())
    assert plan.entries == (ClusterRequest(NEW, KEYS),)
    assert not plan.ask


def test_recreated_cluster_replaces_the_running_configuration() -> None:
    plan = desired.desired({"edge": REBORN}, {"edge": REBORN_KEYS}, TOLD, set())
    assert plan.entries == (ClusterRequest(REBORN, REBORN_KEYS),)
    assert not plan.ask


@pytest.mark.parametrize(
    ("configs", "asks", "problem"),
    [
        pytest.param({}, True, "its ConfigMap is missing", id="ConfigMap gone"),
        pytest.param({"edge": "config.json: torn"}, False, "config.json: torn", id="ConfigMap unreadable"),
    ],
)
class TestIncompleteCluster:
    def test_running_configuration_is_kept(self, configs: Any, asks: bool, problem: str) -> None:
        plan = desired.desired(configs, {}, TOLD, set())
        assert plan.entries == (ClusterRequest(OLD, KEYS),)
        assert plan.ask == (ASK if asks else frozenset())
        assert plan.problems == {"edge": problem}

    def test_saved_configuration_that_the_daemon_runs_is_kept(self, configs: Any, asks: bool, problem: str) -> None:
        plan = desired.desired(configs, {}, FROM_DISK, set())
        (sent,) = desired.configure_fields(plan.entries, {})["clusters"]
        assert sent == {"config": {"cluster": "edge", "uid": "uid-1"}, "keys": None, "claims": {}}
        assert plan.ask == (ASK if asks else frozenset())

    def test_cluster_that_never_ran_is_not_configured(self, configs: Any, asks: bool, problem: str) -> None:
        plan = desired.desired(configs, {}, {}, set())
        assert (plan.entries, plan.ask) == ((), frozenset())


@pytest.mark.parametrize("known", [{}, TOLD, FROM_DISK])
def test_cluster_without_keys_is_sent_without_changes(known: dict[str, Known]) -> None:
    """The daemon may not have reported the cluster yet, so kube-sync must not leave it out of the request."""
    plan = desired.desired({"edge": NEW}, {"edge": "no keys yet"}, known, set())
    assert plan == desired.Desired((ClusterRequest(NEW, None),), frozenset(), {"edge": "no keys yet"})
    (sent,) = desired.configure_fields(plan.entries, {})["clusters"]
    assert sent["keys"] is None


@pytest.mark.parametrize("known", [TOLD, FROM_DISK])
def test_deleted_cluster_is_omitted(known: dict[str, Known]) -> None:
    assert desired.desired({}, {}, known, ASK) == desired.Desired((), frozenset(), {})


def test_deletion_of_an_earlier_cluster_with_the_same_name_is_ignored() -> None:
    assert desired.desired({}, {}, TOLD, {("edge", "uid-0")}).entries == (ClusterRequest(OLD, KEYS),)


def test_clusters_are_independent() -> None:
    other, its_keys = config("lab", uid="uid-9"), keys("uid-9")
    plan = desired.desired({"lab": other}, {"lab": its_keys}, TOLD, ASK)
    assert plan.entries == (ClusterRequest(other, its_keys),)


def test_request_has_all_clusters_sorted_by_name() -> None:
    lab = config("a-lab", uid="uid-9")
    plan = desired.desired({"edge": NEW, "a-lab": lab}, {"edge": KEYS, "a-lab": keys("uid-9")}, {}, set())
    request = desired.configure_fields(plan.entries, {"edge": {"g1": RecordedClaim(7, "node2")}})
    assert [(c["config"]["cluster"], c["claims"]) for c in request["clusters"]] == [
        ("a-lab", {}),
        ("edge", {"g1": {"epoch": 7, "owner": "node2"}}),
    ]
    edge = request["clusters"][1]
    assert node_config.from_dict(node_config.NodeConfig, edge["config"]) == fakes.config(generation=2)
    assert node_config.from_dict(KeySet, edge["keys"]) == fakes.keys()
    assert json.dumps(request)


LABELS = {names.LABEL_CLUSTER: "edge", names.LABEL_NODE: "node1"}


def test_configuration_is_forwarded_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the daemon knows all fields, so that operator and agents can be upgraded in either order."""
    written = {
        "version": 2,
        "cluster": "edge",
        "uid": "uid-1",
        "generation": 3,
        "node": "node1",
        "groups": [{"name": "g1", "members": ["node1", "node2"], "checks": [{"every": 5}]}],
        "later": {"a": None},
    }
    keys = {"uid": "uid-1", "rotated": "2027"}
    config = desired.config_of(LABELS, {"config.json": json.dumps(written)}, "node1")
    assert isinstance(config, desired.PartialNodeConfig), config
    monkeypatch.setattr(sealed_keys, "unseal", lambda *_: json.dumps(keys).encode())
    decrypted = desired.keys_of(config, {names.SEALED_KEYS_KEY: ""}, b"")
    assert isinstance(decrypted, desired.Keys), decrypted
    assert desired.configure_fields([ClusterRequest(config, decrypted)], {}) == {
        "clusters": [{"config": written, "keys": keys, "claims": {}}]
    }


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        pytest.param({}, "config.json", id="empty"),
        pytest.param({"config.json": "{"}, "JSON", id="torn"),
        pytest.param({"config.json": "{}"}, "`cluster`", id="no NodeConfig"),
        pytest.param(fakes.config_map(fakes.config(node="node2"))["data"], "node2", id="other node"),
        pytest.param(fakes.config_map(fakes.config("lab"))["data"], "'lab'", id="other cluster"),
    ],
)
def test_invalid_config_map(data: dict[str, str], problem: str) -> None:
    message = desired.config_of(LABELS, data, "node1")
    assert isinstance(message, str)
    assert problem in message


def test_keys_are_not_in_repr() -> None:
    assert repr(KEYS) == "Keys()"


SEALED = sealed_keys.seal(fakes.keys(), "node1", fakes.PUBLIC_KEY, "1")


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        pytest.param({}, "operator", id="none"),
        pytest.param({names.SEALED_KEYS_KEY: "{"}, "damaged", id="torn"),
        pytest.param(
            {names.SEALED_KEYS_KEY: SEALED.replace(fakes.PUBLIC_KEY, "A" * 43 + "=")[:-4] + 'AA"}'},
            "another agent",
            id="another agent",
        ),
    ],
)
def test_invalid_keys(data: dict[str, str], problem: str) -> None:
    message = desired.keys_of(NEW, data, fakes.PRIVATE_KEY)
    assert isinstance(message, str)
    assert problem in message
