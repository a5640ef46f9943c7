"""Build inputs for the operator's planner: one cluster with all related objects, as the API server shows them."""

from __future__ import annotations

import base64
import copy
import dataclasses
import datetime
from collections.abc import Callable
from typing import Any

from vyos_api.agent.node_config import from_json
from vyos_api.keys import sealed_keys
from vyos_api.keys.key_set import KeySet
from vyos_api.names import SEALED_KEYS_KEY, config_map
from vyos_operator.controllers.cluster import manifests, plan
from vyos_operator.controllers.cluster.observed import Plan, World
from vyos_operator.controllers.cluster.spec import address_conflicts
from vyos_operator.controllers.cluster.spec.address_conflicts import AddressOnNode, AddressRequest
from vyos_operator.kube.resources import Body

Json = dict[str, Any]
Golden = Callable[..., None]
NOW = datetime.datetime(2026, 11, 24, 12, 0, 0, tzinfo=datetime.UTC)
UID = "11111111-2222-3333-4444-555555555555"
CREATED = "2026-11-24T11:00:00Z"
SECRET = "S3cr#t-never-to-be-shown"
PRIVATE_KEYS = {node: sealed_keys.new_private_key() for node in ("node1", "node2", "node3")}


def at(seconds: int) -> str:
    """Return the timestamp of so many seconds before NOW."""
    return (NOW - datetime.timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%SZ")


def group(name: str = "cluster", *members: str, services: tuple[str, ...] = ("192.168.0.123/24/eth0",)) -> Json:
    primary, *secondaries = members or ("node1", "node2")
    return {"name": name, "primary": primary, "secondaries": secondaries, "services": list(services)}


def cluster(*groups: Json, generation: int = 3, name: str = "edge", uid: str = UID, **spec: Any) -> Json:
    return {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": name, "uid": uid, "generation": generation, "creationTimestamp": CREATED},
        "spec": {
            "interfaces": ["eth0"],
            "preSharedSecret": {"secretKeyRef": {"name": "psk", "key": "secret"}},
            "groups": list(groups) or [group()],
        }
        | spec,
    }


def secret(**data: str) -> Json:
    encoded = {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}
    return {"metadata": {"name": "psk", "namespace": "release", "uid": "s"}, "data": encoded}


def world(body: Json | None = None, **more: Any) -> World:
    default = World(
        now=NOW,
        operator_namespace="release",
        agent_namespace="agents",
        instance="op-0",
        cluster=body or cluster(),
        nodes=frozenset({"node1", "node2", "node3"}),
        lost=frozenset(),
        secret=secret(secret=SECRET),
        config_maps=(),
        key_secret=None,
        created=CREATED,
        held=frozenset(),
        other_claims=(),
    )
    return dataclasses.replace(default, **{"agents": dict.fromkeys(more.get("nodes", default.nodes)), **more})


def plan_for(observed: World) -> Plan:
    """Plan a cluster, without the problems that the other controllers add."""
    return plan.plan_for(plan.assess(observed))


def carried_out(before: World, done: Plan | None = None) -> World:
    """Return the world after its plan was carried out, as the watches show it."""
    done = done or plan_for(before)
    maps = {b["metadata"]["name"]: b for b in before.config_maps}
    keys, witness = before.key_secret, before.witness
    for body in done.apply:
        made: Json = copy.deepcopy(dict(body))
        made["metadata"]["uid"] = made["metadata"]["name"]
        if made["kind"] == "ConfigMap":
            maps[made["metadata"]["name"]] = made
        elif made["kind"] == "Lease":
            witness = made
        else:
            keys = made
    for ref in done.delete:
        del maps[ref.name]
    body = dict(copy.deepcopy(before.cluster))
    if done.status is not None:
        agents = {k: v for k, v in (body.get("status") or {}).items() if k in ("nodes", "groups")}
        body["status"] = copy.deepcopy(dict(done.status)) | agents
    held = frozenset().union(*(address_conflicts.held(manifests.config_of(body)) for body in maps.values()))
    return dataclasses.replace(
        before, cluster=body, config_maps=tuple(maps.values()), key_secret=keys, witness=witness, held=held
    )


def stated(
    kind: str,
    name: str,
    state: str,
    group: str = "",
    message: str = "",
    cause: str = "",
    *,
    effect: str,
    reason: str = "",
) -> tuple[str, ...]:
    """Return a problem for `node_entry`."""
    return kind, name, state, group, message, cause, effect, reason


def missed_peer(name: str, state: str) -> tuple[str, ...]:
    return stated("Peer", name, state, effect="None")


def node_entry(
    node: str,
    generation: int = 3,
    dead_for_s: dict[str, int] | None = None,
    problems: tuple[tuple[str, ...], ...] = (),
    **groups: tuple[str, str | None],
) -> Json:
    """Return a node's status entry: its state and the owner it sees by group, and for how long peers have been dead.

    A problem is its kind, name and state, optionally followed by its group, message, cause, effect and reason.
    """
    fields = ("kind", "name", "state", "group", "message", "cause", "effect", "reason")
    entries = [
        {"kind": "Peer", "name": peer, "state": "Dead", "effect": "None", "since": at(seconds)}
        for peer, seconds in (dead_for_s or {}).items()
    ]
    entries += [dict(zip(fields, values, strict=False), since=at(9)) for values in problems]
    return {
        "name": node,
        "configGeneration": generation,
        "groups": [{"name": g, "state": s} | ({"owner": o} if o else {}) for g, (s, o) in groups.items()],
        "peers": "1/1",
        "deviations": entries,
    }


def owned(owner: str, name: str = "cluster", epoch: int = 7, reason: str = "PeerDead", seconds: int = 60) -> Json:
    return {"name": name, "owner": owner, "epoch": epoch, "since": at(seconds), "reason": reason}


def reported(before: World, *entries: Json, groups: tuple[Json, ...] = (), **more: Any) -> World:
    """Return the world after agents have written these entries."""
    body = dict(copy.deepcopy(before.cluster))
    body["status"] = (body.get("status") or {}) | {"nodes": list(entries), "groups": list(groups)}
    return dataclasses.replace(before, cluster=body, **more)


def working(**more: Any) -> World:
    """Return a healthy cluster of two members."""
    return reported(
        carried_out(world(**more)),
        node_entry("node1", cluster=("Owner", "node1")),
        node_entry("node2", cluster=("Standby", "node1")),
        groups=(owned("node1"),),
    )


def edited(before: World, body: Json) -> World:
    """Return the world with another spec, one generation later."""
    after = copy.deepcopy(body)
    after["metadata"]["generation"] = before.cluster["metadata"]["generation"] + 1
    after["status"] = before.cluster.get("status") or {}
    return dataclasses.replace(before, cluster=after)


def published(before: World, **keys: str) -> World:
    """Return the world after these members have published public keys; by default, all of them."""
    body = copy.deepcopy(dict(before.cluster))
    entries = {entry["name"]: entry for entry in body.setdefault("status", {}).setdefault("nodes", [])}
    for node, key in (keys or {n: sealed_keys.public_key(k) for n, k in PRIVATE_KEYS.items()}).items():
        entries.setdefault(node, {"name": node})["publicKey"] = key
    body["status"]["nodes"] = list(entries.values())
    return dataclasses.replace(before, cluster=body)


def stored(before: World, version: str = "1") -> World:
    """Return the world with this resourceVersion of the key Secret."""
    key_secret = copy.deepcopy(dict(before.key_secret or {}))
    key_secret["metadata"]["resourceVersion"] = version
    return dataclasses.replace(before, key_secret=key_secret)


def opened(observed: World, node: str) -> KeySet | None:
    """Return the keys that the agent of a node can read in its ConfigMap."""
    data = next(b["data"] for b in observed.config_maps if b["metadata"]["name"] == config_map("edge", node))
    text = data.get(SEALED_KEYS_KEY)
    return text and from_json(KeySet, sealed_keys.unseal(text, UID, node, PRIVATE_KEYS[node]))


def claim(name: str, wanted: str = "", held_: str = "", created: str = CREATED) -> AddressRequest:
    """Parse claims of addresses, written as `node1:192.168.0.9 node2:...`."""

    def places(text: str) -> frozenset[AddressOnNode]:
        return frozenset(AddressOnNode(*word.split(":", 1)) for word in text.split())

    return AddressRequest(name, created, places(wanted), places(held_))


def conditions(result: Plan) -> dict[str, tuple[str, str]]:
    assert result.status is not None
    return {c["type"]: (c["status"], c["reason"]) for c in result.status["conditions"]}


def message(result: Plan, kind: str) -> str:
    assert result.status is not None
    return str(next(c["message"] for c in result.status["conditions"] if c["type"] == kind))


def names(bodies: tuple[Body, ...]) -> list[str]:
    return [f"{b['kind']}/{b['metadata']['name']}" for b in bodies]


def assert_available_and_degraded(observed: World, expected: str, golden: Golden) -> Plan:
    """Check Available and Degraded, given as in `True Available, False Healthy`, and return the plan."""
    observed.cluster["status"].pop("conditions", None)  # so that each case's plan contains a status
    done = plan_for(observed)
    assert ", ".join(" ".join(conditions(done)[kind]) for kind in ("Available", "Degraded")) == expected
    golden(message(done, "Available"), message(done, "Degraded"))
    return done
