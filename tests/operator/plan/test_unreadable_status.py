"""No status entry stops the planning of a cluster."""

import dataclasses

from hypothesis import given
from hypothesis import strategies as st

from vyos_api.models.status import Status
from vyos_operator.controllers import owner_labels
from vyos_operator.controllers.cluster import plan
from vyos_operator.controllers.rollout import decision
from vyos_operator.controllers.rollout.pod_protection import ObservedAgent

from ..status_entries import GROUP_ENTRIES, NODE_ENTRIES, YEAR_ZERO
from ..worlds import NOW, Json, conditions, names, node_entry, owned, plan_for, reported, secret, working

OWNER = node_entry("node1", cluster=("Owner", "node1"))
STANDBY = node_entry("node2", cluster=("Standby", "node1"))
UNREADABLE = {"takenOver": {"services": "ssh", "since": YEAR_ZERO}}


def shown(*entries: Json) -> dict[str, tuple[str, str]]:
    return conditions(plan_for(reported(working(), *entries, groups=(owned("node1") | {"since": YEAR_ZERO},))))


def test_unreadable_entry_is_a_member_that_does_not_report() -> None:
    assert shown(OWNER, STANDBY | UNREADABLE)["Ready"] == ("True", "NotReporting")
    assert shown(OWNER | UNREADABLE, STANDBY)["Ready"] == ("Unknown", "NotReporting")


def test_unreadable_entry_of_another_node_changes_nothing() -> None:
    assert shown(OWNER, STANDBY, {"name": "node3", **UNREADABLE})["Ready"] == ("True", "Healthy")


@given(entry=NODE_ENTRIES, record=GROUP_ENTRIES, has_keys=st.booleans())
def test_any_entry_of_a_member_leaves_a_valid_status_and_new_keys(entry: Json, record: Json, has_keys: bool) -> None:
    observed = reported(working(), OWNER, entry | {"name": "node2"}, groups=(record | {"name": "cluster"},))
    keys = observed.key_secret if has_keys else None
    assessment = plan.assess(dataclasses.replace(observed, secret=secret(secret="another"), key_secret=keys))
    planned = plan.plan_for(assessment)
    Status.model_validate(planned.status)
    assert any(name.startswith("Secret/") for name in names(planned.apply))
    decision.decide(assessment, {node: ObservedAgent(node, NOW) for node in ("node1", "node2")})
    owner_labels.wanted(assessment)
