"""Which agents run, according to their pods and Nodes, and which members are alive, according to their reports."""

from __future__ import annotations

from typing import Any

import pytest

from vyos_api.status.member_liveness import Death, living
from vyos_operator.controllers.cluster.observed import Absence
from vyos_operator.controllers.cluster.status.agent_pods import (
    CHECK_POD,
    NO_NODE,
    NO_POD,
    SILENT_NODE,
    absences,
    ignored,
    of_node,
    of_pod,
)

from ..worlds import world

Json = dict[str, Any]
DEAD_MS = 20_000
RUNS: Json = {"running": {"startedAt": "2026-11-24T12:00:00Z"}}
ENDED: Json = {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}
WAITS: Json = {"waiting": {"reason": "CrashLoopBackOff"}}
DEAD = Absence("is dead", "start it", dead=True)
MUTE = Absence("is mute", "start it", dead=False)


def pod(phase: str | None = "Running", *, leaving: bool = False, reason: str = "", **states: Json) -> Json:
    containers = [{"name": name.replace("_", "-"), "state": state} for name, state in states.items()]
    meta = {"name": "agent-x7", "namespace": "agents"} | ({"deletionTimestamp": "2026"} if leaving else {})
    status = {"phase": phase, "reason": reason, "containerStatuses": containers} if phase else {}
    return {"metadata": meta, "spec": {"nodeName": "node1"}, "status": status}


@pytest.mark.parametrize(
    ("body", "why", "dead"),
    [
        pytest.param(pod(heartbeat=RUNS, kube_sync=RUNS), None, None, id="runs"),
        pytest.param(
            pod(heartbeat=RUNS, kube_sync=RUNS, mesh=WAITS), None, None, id="what is not ours does not matter"
        ),
        pytest.param(pod(heartbeat=RUNS, kube_sync=RUNS, leaving=True), None, None, id="still runs, though deleted"),
        pytest.param(pod(heartbeat=ENDED, kube_sync=RUNS), None, None, id="between two runs of a container"),
        pytest.param(
            pod(heartbeat=WAITS, kube_sync=RUNS),
            "heartbeat container is not running (CrashLoopBackOff)",
            True,
            id="waits",
        ),
        pytest.param(
            pod(heartbeat=ENDED, kube_sync=ENDED, leaving=True),
            "restarting",
            True,
            id="ended permanently",
        ),
        pytest.param(
            pod(heartbeat=RUNS, kube_sync=WAITS),
            "kube-sync container is not running (CrashLoopBackOff)",
            False,
            id="runs and cannot report",
        ),
        pytest.param(
            pod("Pending", heartbeat={"waiting": {"reason": "ErrImagePull"}}),
            "heartbeat container is not running (ErrImagePull)",
            True,
            id="no image",
        ),
        pytest.param(pod("Pending"), "restarting", True, id="not started"),
        pytest.param(pod(None), "restarting", True, id="no status yet"),
        pytest.param(pod(heartbeat={}, kube_sync={}), "is not running (Running)", True, id="no states"),
        pytest.param(
            pod("Failed", reason="Evicted", heartbeat=RUNS, kube_sync=RUNS), "ended (Evicted)", True, id="evicted"
        ),
        pytest.param(pod("Succeeded"), "has an agent pod that ended (Succeeded)", True, id="ended"),
    ],
)
def test_pod_status_shows_whether_the_agent_runs(body: Json, why: str | None, dead: bool | None) -> None:
    absence = of_pod(body)
    if why is None:
        assert absence is None
    else:
        assert absence is not None
        assert why in absence.why
        assert absence.dead is dead


BEGAN, SOON, LATE = (f"2026-11-24T12:{minute}:00Z" for minute in ("00", "03", "10"))


def sync(state: str, ready: bool, end: str | None = None, **more: str | int) -> Json:
    """Return a pod whose heartbeat container runs, with this state of kube-sync.

    `end`: when a run that started at BEGAN ended. This is the present run or the one before.
    """
    ended = {"terminated": {"exitCode": 1, "reason": "Error", "startedAt": BEGAN, "finishedAt": end} | more}
    running_pod = pod(heartbeat=RUNS, kube_sync=RUNS)
    container = running_pod["status"]["containerStatuses"][1] | {"ready": ready}
    if state == "terminated":
        container["state"] = ended
    else:
        container["state"] = {state: {}} | ({"waiting": {"reason": "CrashLoopBackOff"}} if state == "waiting" else {})
        container |= {"lastState": ended} if end else {}
    running_pod["status"]["containerStatuses"][1] = container
    return running_pod


@pytest.mark.parametrize("state", ["terminated", "waiting", "running"])
def test_crash_loop_is_reported_continuously(state: str) -> None:
    """A crash loop is reported continuously, so that the condition does not change with each restart."""
    why = "has an agent whose kube-sync container crashes (Error)"
    assert of_pod(sync(state, False, SOON)) == Absence(why, CHECK_POD, dead=False)


@pytest.mark.parametrize("state", ["terminated", "running"])
@pytest.mark.parametrize(("restarts", "ready", "is_dead"), [(2, False, True), (2, True, False), (1, False, False)])
def test_daemon_in_a_crash_loop_counts_as_dead_until_it_is_ready(
    state: str, restarts: int, ready: bool, is_dead: bool
) -> None:
    """Otherwise, the entry that it left as the owner would count again as soon as its container is started."""
    body = sync(state, ready, SOON)
    runs, crashed = body["status"]["containerStatuses"]
    body["status"]["containerStatuses"] = [
        crashed | {"name": "heartbeat", "restartCount": restarts},
        runs | {"name": "kube-sync"},
    ]
    absence = of_pod(body)
    assert (absence is not None and absence.dead) is is_dead


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(sync("running", False), id="it starts"),
        pytest.param(sync("running", True, SOON), id="it is ready again"),
        pytest.param(sync("running", False, SOON, exitCode=0), id="it ended without an error, as at a reboot"),
        pytest.param(sync("running", False, SOON, exitCode=255, reason="Unknown"), id="its node lost power"),
        pytest.param(sync("running", False, LATE), id="it was ready, ended, and starts again"),
        pytest.param(sync("terminated", False, LATE), id="it was ready, and ends"),
        pytest.param(sync("terminated", False, SOON, startedAt=""), id="an unknown start time"),
    ],
)
def test_single_container_restart_is_not_reported(body: Json) -> None:
    assert of_pod(body) is None


@pytest.mark.parametrize(("unready_since", "is_reported"), [(SOON, True), ("2027-03-01T00:00:00Z", False)])
def test_crash_is_reported_only_until_the_container_has_been_ready(unready_since: str, is_reported: bool) -> None:
    """The kubelet shows the last crash for ever, and a container is also unready while its standby catches up."""
    restarted = sync("running", False, SOON)
    restarted["status"]["containerStatuses"][1]["state"] = {"running": {"startedAt": LATE}}
    unready = {"type": "ContainersReady", "status": "False", "lastTransitionTime": unready_since}
    restarted["status"]["conditions"] = [unready]
    assert (of_pod(restarted) is not None) == is_reported


@pytest.mark.parametrize(
    ("pods", "best"), [([], NO_POD), ([DEAD], DEAD), ([DEAD, None], None), ([DEAD, MUTE], MUTE), ([None, MUTE], None)]
)
def test_node_with_one_working_agent_pod_is_not_missing(pods: list[Absence | None], best: Absence | None) -> None:
    assert of_node(pods) == best
    assert of_node(pods[::-1]) == best


@pytest.mark.parametrize(
    ("nodes", "lost", "agents", "absent", "gone_"),
    [
        pytest.param("ab", "", {"a": None, "b": None}, {}, "", id="both run"),
        pytest.param("ab", "", {"a": None}, {"b": NO_POD}, "b", id="one has no pod"),
        pytest.param("ab", "", {"a": None, "b": DEAD}, {"b": DEAD}, "b", id="one is dead"),
        pytest.param(
            "ab", "b", {"a": None, "b": DEAD}, {"b": SILENT_NODE}, "", id="a silent Node's pod does not count"
        ),
        pytest.param("a", "", {"a": None, "b": None}, {"b": NO_NODE}, "", id="a Node deleted under a running agent"),
        pytest.param("ab", "", {"a": None, "b": MUTE}, {"b": MUTE}, "", id="one cannot report"),
        pytest.param("ab", "ab", {"a": None, "b": None}, {"a": SILENT_NODE, "b": SILENT_NODE}, "ab", id="silence"),
        pytest.param("ab", "a", {"a": None}, {"a": SILENT_NODE, "b": NO_POD}, "ab", id="no peer is left to report"),
        pytest.param("", "", {}, {"a": NO_NODE, "b": NO_NODE}, "ab", id="no Nodes"),
    ],
)
def test_missing_members(
    nodes: str, lost: str, agents: dict[str, Absence | None], absent: dict[str, Absence], gone_: str
) -> None:
    absent_members = absences("ab", world(nodes=frozenset(nodes), lost=frozenset(lost), agents=agents))
    assert absent_members == absent
    assert ignored("ab", absent_members) == {member: absent[member].sentence(member) for member in gone_}


def deaths(text: str) -> list[Death]:
    """Parse deaths: `a>b@60` means that a has reported b as dead since second 60."""
    parsed_deaths = []
    for word in text.split():
        pair, _, at = word.partition("@")
        reporter, _, subject = pair.partition(">")
        parsed_deaths.append(Death(reporter, subject, int(at) * 1000))
    return parsed_deaths


@pytest.mark.parametrize(
    ("reporters", "reports", "alive"),
    [
        pytest.param("", "", "", id="no reports"),
        pytest.param("ab", "", "ab", id="no member is reported as dead"),
        pytest.param("a", "a>b@60", "a", id="the dead member never reported"),
        pytest.param("ab", "a>b@60", "a", id="one is dead"),
        pytest.param("abc", "a>c@60 b>c@61", "ab", id="two members report it"),
        pytest.param("abc", "a>c@60", "ab", id="one report is enough"),
        pytest.param("abc", "a>b@60 a>c@60", "a", id="one member is left"),
        pytest.param("ab", "b>a@10 a>b@60", "a", id="the last report of a dead member is ignored"),
        pytest.param("ab", "b>a@20 a>b@60", "ab", id="exactly two dead intervals apart: a partition still"),
        pytest.param("ab", "a>b@60 b>a@60", "ab", id="partition"),
        pytest.param("ab", "a>b@60 b>a@62", "ab", id="partition, noticed one after the other"),
        pytest.param("abc", "a>b@60 b>a@61 a>c@60 c>a@61", "abc", id="one member cut off from the two others"),
        pytest.param("abc", "b>c@10 a>b@60", "ac", id="the report of a dead member is ignored"),
        pytest.param("abc", "b>c@10 a>b@60 a>c@12", "a", id="a living member repeats the report"),
        pytest.param("abcd", "a>b@60 b>c@10 c>d@90", "ac", id="a chain: b is dead, so c is alive, so d is dead"),
        pytest.param(
            "abc", "a>b@10 b>c@20 c>a@30", "b", id="in a ring, the newest report is ignored: a is dead, so b is alive"
        ),
        pytest.param("ab", "a>a@10 b>a@5", "b", id="reports of members about themselves are ignored"),
        pytest.param("ab", "x>a@10", "ab", id="a report of a member that is not listed is ignored"),
    ],
)
def test_living_members(reporters: str, reports: str, alive: str) -> None:
    assert living(list(reporters), deaths(reports), DEAD_MS) == frozenset(alive)
