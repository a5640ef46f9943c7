"""docs/conditions.md lists exactly the API's condition types and reasons, with the status that the operator sets."""

from __future__ import annotations

import dataclasses
import re
from pathlib import Path
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from vyos_api.condition_reasons import (
    ConditionType,
)
from vyos_api.problem_kinds import ProblemKind
from vyos_operator.controllers.cluster.observed import Absence, World

from ..reasons import ENUMS
from ..worlds import carried_out, cluster, group, node_entry, owned, plan_for, reported, secret, world

ROOT = Path(__file__).resolve().parents[3]
ROW = re.compile(r"\| `(\w+)` \| (\w+) \| \S.* \|")
PROGRESS = {ConditionType.RECONCILING, ConditionType.STALLED}
"""Conditions of kstatus. They exist only while they are True, and have the reason of another condition."""
MEMBERS = ("node1", "node2", "node3")
DEAD, MUTE = (Absence("has no running agent", "start it", dead=dead) for dead in (True, False))
THREE = carried_out(world(cluster(group("cluster", *MEMBERS) | {"connectionSync": {}})))


def page() -> dict[str, dict[str, str]]:
    """Return the table of each condition type on the page: reason -> status."""
    tables: dict[str, dict[str, str]] = {}
    for part in (ROOT / "docs/conditions.md").read_text().split("\n## ")[1:]:
        title, _, text = part.partition("\n")
        rows = [row for row in text.splitlines() if row.startswith("| `")]
        matches = [ROW.fullmatch(row) for row in rows]
        assert all(matches), rows
        tables[title] = {m[1]: m[2] for m in matches if m}
        assert len(tables[title]) == len(rows), f"{title} lists a reason twice"
    return tables


def test_page_lists_all_condition_types_and_reasons() -> None:
    rows = page()
    assert rows.pop("Reconciling and Stalled") == {}
    assert {kind: set(reasons) for kind, reasons in rows.items()} == {k: {str(r) for r in e} for k, e in ENUMS.items()}
    assert {*ENUMS, *PROGRESS} == set(ConditionType)


def check_documented(observed: World) -> dict[str, str]:
    """Check that the page lists the operator's conditions with their status, and return their reasons by type."""
    observed.cluster.get("status", {}).pop("conditions", None)
    done = plan_for(observed)
    assert done.status is not None
    rows = page()
    shown = {c["type"]: c for c in done.status["conditions"]}
    for kind in PROGRESS.intersection(shown):
        progress = shown.pop(kind)
        assert progress["status"] == "True"
        assert (progress["reason"], progress["message"]) in {(c["reason"], c["message"]) for c in shown.values()}
    assert set(shown) | {ConditionType.FAST_TAKEOVER_ARMED} == set(ENUMS)
    ready = shown.pop(ConditionType.READY)
    assert any(ready["reason"] in reasons for reasons in rows.values())
    if ready["status"] == "True":
        assert shown["Accepted"]["status"] == shown["Available"]["status"] == "True"
    if shown["FailoverReady"]["status"] == "True":
        assert shown["Available"]["reason"] != "NoOwner"
    for kind, condition in shown.items():
        assert rows[kind].get(condition["reason"]) == condition["status"], condition
    return {kind: c["reason"] for kind, c in shown.items()}


STATES = st.sampled_from(("Owner", "Standby", "Listening", "Giving"))
PROBLEM = st.tuples(
    st.sampled_from((*ProblemKind, "Clock")),
    st.sampled_from((*MEMBERS, "192.168.0.123", "192.168.0.123/24/eth0")),
    st.sampled_from(
        (
            "Dead",
            "Unheard",
            "Down",
            "NoAnswer",
            "TwoMACs",
            "WrongMAC",
            "VirtualMACDropped",
            "Refused",
            "Burning",
            "Occupied",
            "InUse",
            "NotAllowed",
            "Triggered",
        )
    ),
)
ENTRY = st.tuples(
    st.sampled_from((3, 2)), STATES, st.sampled_from((*MEMBERS, None)), st.lists(PROBLEM, max_size=3).map(tuple)
)


@given(
    entries=st.dictionaries(st.sampled_from(MEMBERS), ENTRY),
    owner=st.sampled_from((*MEMBERS, None)),
    lost=st.sets(st.sampled_from(MEMBERS)),
    agents=st.dictionaries(st.sampled_from(MEMBERS), st.sampled_from((None, DEAD, MUTE))),
)
@example(
    entries={"node1": (3, "Owner", "node1", ((ProblemKind.ANSWER, "10.0.0.1", "Burning"),))},
    owner=None,
    lost=set(),
    agents=dict.fromkeys(MEMBERS),
)
def test_conditions_from_random_agent_reports_are_documented(
    entries: dict[str, Any], owner: str | None, lost: set[str], agents: dict[str, Absence | None]
) -> None:
    shown = [node_entry(n, g, problems=d, cluster=(s, o)) for n, (g, s, o, d) in entries.items()]
    observed = reported(THREE, *shown, groups=(owned(owner),) if owner else ())
    check_documented(dataclasses.replace(observed, lost=frozenset(lost), agents=agents))


@pytest.mark.parametrize(
    ("body", "more", "reason"),
    [
        (cluster(), {}, "Accepted"),
        (cluster(interfaces=[]), {}, "InvalidSpec"),
        (cluster(), {"secret": None}, "SecretNotFound"),
        (cluster(), {"secret": secret(secret="")}, "InvalidSecret"),
        (cluster(group("cluster", "node1", "elsewhere")), {}, "NodeNotFound"),
        (cluster(), {"agents": {"node1": None}}, "NoAgent"),
        (cluster(paused=True), {}, "Accepted"),
    ],
)
def test_conditions_from_specs_are_documented(body: dict[str, Any], more: dict[str, Any], reason: str) -> None:
    assert check_documented(world(body, **more))["Accepted"] == reason
