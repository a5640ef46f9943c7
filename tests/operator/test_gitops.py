"""GitOps: the health check for Argo CD in docs/helm.md, and the status that kstatus computes for Flux."""

from __future__ import annotations

import dataclasses
import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from documents import reading
from testbed.paths import cache, digest, locked
from testbed.programs import golang, packages
from testbed.shell import run
from vyos_operator.controllers.cluster.observed import World

from .worlds import (
    Json,
    carried_out,
    cluster,
    conditions,
    edited,
    group,
    node_entry,
    owned,
    plan_for,
    reported,
    working,
    world,
)

KSTATUS = Path(__file__).parent / "kstatus"
"""The source of a program that applies the library kstatus."""
KEY = "resource.customizations.health.cluster.vyos.io_VyosCluster"


def written(found: World) -> Json:
    """Return the cluster with the status that the operator writes."""
    return dict(carried_out(found).cluster)


def lua_literal(value: object) -> str:
    """Return a JSON value in the syntax of Lua."""
    match value:
        case None:
            return "nil"
        case dict():
            return "{" + ", ".join(f"[{lua_literal(key)}] = {lua_literal(item)}" for key, item in value.items()) + "}"
        case list() | tuple():
            return "{" + ", ".join(map(lua_literal, value)) + "}"
    return json.dumps(value, ensure_ascii=False)


def health(body: Json) -> tuple[str, str]:
    """Run the documented check as Argo CD does: in Lua, with the object as the global variable `obj`."""
    fence = next(f for f in reading.fences("docs/helm.md") if f.file == "argocd-cm.yaml")
    program = f"""
        obj = {lua_literal(body)}
        local function check()
            {yaml.safe_load(fence.text)["data"][KEY]}
        end
        print(check().status, check().message)
    """
    packages.require(["lua5.1"])
    status, message = run("lua5.1", "-", stdin=program).split("\t")
    return status, message


HEALTHY = working()
NO_NODE = edited(HEALTHY, cluster(group("cluster", "node1", "node2", "node3")))
LOST = dataclasses.replace(HEALTHY, agents={"node1": None})
FAILURE = ("Service", "", "Failed", "cluster", "ssh has failed", "", "RisksOutage", "ServiceFailed")
FAILING = reported(
    HEALTHY, node_entry("node1", problems=(FAILURE,), cluster=("Owner", "node1")), groups=(owned("node1"),)
)
EDITED_WHILE_LOST = reported(
    edited(LOST, cluster()), node_entry("node1", 4, cluster=("Owner", "node1")), groups=(owned("node1"),)
)


@pytest.mark.parametrize(
    ("body", "status", "message"),
    [
        pytest.param(cluster(), "Progressing", "The operator has not", id="new"),
        pytest.param(edited(HEALTHY, cluster()).cluster, "Progressing", "The operator has not", id="edited"),
        pytest.param(written(world()), "Progressing", "No member has reported", id="members start"),
        pytest.param(written(HEALTHY), "Healthy", "Every group is served", id="healthy"),
        pytest.param(written(NO_NODE), "Progressing", "Waiting for generation 4", id="edit is being applied"),
        pytest.param(written(LOST), "Healthy", "Every group is served", id="a member is down"),
        pytest.param(written(FAILING), "Degraded", "Group cluster: ssh", id="a unit fails"),
        pytest.param(written(world(secret=None)), "Degraded", "spec.preSharedSecret", id="refused"),
        pytest.param(written(edited(HEALTHY, cluster(paused=True))), "Suspended", "Every group is served", id="paused"),
        pytest.param(written(world(cluster(paused=True, colour="red"))), "Degraded", "spec.colour", id="both"),
    ],
)
@pytest.mark.install
def test_argo_cd_health_check(body: Json, status: str, message: str) -> None:
    verdict = health(body)
    assert verdict[0] == status
    assert verdict[1].startswith(message)


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        pytest.param(world(), {"Reconciling": ("True", "Pending")}, id="members start"),
        pytest.param(world(secret=None), {"Stalled": ("True", "SecretNotFound")}, id="refused"),
        pytest.param(HEALTHY, {}, id="healthy"),
        pytest.param(edited(HEALTHY, cluster(paused=True)), {}, id="paused"),
    ],
)
def test_kstatus_conditions(found: World, expected: dict[str, tuple[str, str]]) -> None:
    found.cluster.get("status", {}).pop("conditions", None)
    shown = conditions(plan_for(found))
    assert {kind: shown[kind] for kind in ("Reconciling", "Stalled") if kind in shown} == expected


@pytest.fixture(scope="module")
def kstatus() -> Path:
    """Return the program in KSTATUS. It is built once per machine."""
    program = cache() / f"kstatus-{digest(KSTATUS)}"
    with locked("kstatus"):
        if not program.exists():
            new = program.with_suffix(".new")
            golang.build(KSTATUS, ".", "", new)
            new.rename(program)
    return program


STATES = {
    "the operator has not processed the newest generation": (
        {**cluster(), "status": {"observedGeneration": 0}},  # the default of the CRD
        edited(HEALTHY, cluster()).cluster,
    ),
    "Ready is not True yet": (
        written(FAILING),
        written(world()),
        written(NO_NODE),
        written(
            reported(
                HEALTHY, node_entry("node1", cluster=("Standby", None)), node_entry("node2", cluster=("Standby", None))
            )
        ),
    ),
    "the spec is rejected": (written(world(secret=None)), written(edited(HEALTHY, cluster(colour="red")))),
    "Ready is True, even if a standby is down or the cluster is paused": (
        written(EDITED_WHILE_LOST),
        written(HEALTHY),
        written(LOST),
        written(edited(HEALTHY, cluster(paused=True))),
    ),
}
"""Clusters for each row of the table in docs/helm.md."""


@pytest.mark.install  # downloads Go modules
def test_kstatus_result_matches_the_documentation(kstatus: Path) -> None:
    table = re.findall(r"^\| (.+) \| (InProgress|Failed|Current)\b", reading.text("docs/helm.md"), re.MULTILINE)
    assert [state for state, _ in table] == list(STATES)
    objects = "".join(json.dumps(body) for bodies in STATES.values() for body in bodies)
    done = subprocess.run([kstatus], input=objects, capture_output=True, text=True, check=True, timeout=60)
    assert done.stdout.split() == [status for state, status in table for _ in STATES[state]]


def test_kstatus_condition_is_removed_when_it_no_longer_applies() -> None:
    before = dataclasses.replace(HEALTHY, cluster=written(HEALTHY))
    assert plan_for(before).status is None
    stalled = {"type": "Stalled", "status": "True", "reason": "InvalidSpec", "message": "", "observedGeneration": 3}
    before.cluster["status"]["conditions"].append(stalled | {"lastTransitionTime": "2026-11-24T12:00:00Z"})
    assert "Stalled" not in conditions(plan_for(before))
