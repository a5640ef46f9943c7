"""`vyos-cluster force`: moves groups by hand, with the command names and texts of VyOS.

Over Kubernetes, the command must select the router whose daemon receives the request. For `active`, the user names the
router that takes the group. For `standby`, the default is the group's owner according to the status.
"""

from __future__ import annotations

import contextlib
import time
from pathlib import Path
from typing import Annotated

import typer

from vyos_agent import control_client
from vyos_api.agent.control_protocol import (
    TIMEOUT_MS,
    ClusterStatus,
    ForceAnswer,
    ForceRequest,
    GroupReport,
    GroupStatus,
    Report,
    ReportAnswer,
    ReportRequest,
    StatusAnswer,
    StatusRequest,
)
from vyos_api.states_and_reasons import FailoverEffect, Force, State
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.agent_pod import AgentPod, ask
from vyos_cluster.connect.kubectl import Kubectl, KubectlError
from vyos_cluster.connect.options import node_of, selects_target
from vyos_cluster.connect.target import Selection, Target
from vyos_cluster.output.diagnostics import printable
from vyos_cluster.output.exits import exit_on_error
from vyos_cluster.output.formats import NOT_CONFIGURED
from vyos_cluster.views import from_daemon, from_resource
from vyos_cluster.views.group_summary import GroupSummary, problem_line

NOT_MOVED = 3
"""Exit code: a group has not moved as requested within the time limit."""
WAIT_S = 30.0
CONFIRMATION = {
    Force.ACTIVE: "Requesting to take over cluster resources",
    Force.STANDBY: "Attempting to release cluster resources",
}
"""The texts of VyOS's `force cluster active` and `force cluster standby`."""
OVERRIDE_LIMITS = "--override needs 0.4 on both members, and does not outrank the quorum or onFailure: Release"
MOVING = frozenset({State.GIVING, State.YIELDING})
"""States of a member that has not released the group yet (docs/protocol.md)."""

Groups = dict[tuple[str, str], GroupReport]
"""Groups by cluster and name."""
Wait = Annotated[
    float, typer.Option("--wait", min=0, max=3600, metavar="SECONDS", help="How long to wait for moves; 0: no wait.")
]
Insist = Annotated[bool, typer.Option("--insist", help="Move a group even if its connections are lost.")]
Override = Annotated[
    bool, typer.Option("--override", help="Move a group whatever the target's ports and rank, and keep it there.")
]
app = typer.Typer(no_args_is_help=True)
as_on_vyos = typer.Typer(no_args_is_help=True, help="The same commands, as they are called on VyOS.")
app.add_typer(as_on_vyos, name="cluster")


@app.callback()
def _about() -> None:
    """Move groups by hand, without an interruption: the owner hands a group over when the other member is ready.

    On a router, the command goes to its own daemon. Over Kubernetes, it goes to the given router or to the group's
    owner. This needs the permission to exec in the agents' pods.

    With --override, a group moves whatever the target's ports and rank. It stays there until another command, or until
    that member dies, loses a carrier or fails another check.

    Exit codes: 0 if the groups have moved, or with --wait 0 if the daemon accepted the command; 3 if they have not
    moved; 1 if the daemon or Kubernetes cannot be queried, the group or router does not exist, or with connection
    sync the target is not in sync within 5 s; 2 for wrong usage.
    """


@app.command()
@as_on_vyos.command()
@selects_target
def active(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Annotated[
        str | None,
        typer.Option("--node", metavar="NODE", help="Over Kubernetes or in a lab: the router that takes the group."),
    ] = None,
    wait: Wait = WAIT_S,
    insist: Insist = False,
    override: Override = False,
) -> None:
    """Take a group, or all groups, from the owner: VyOS's `force cluster active`."""
    node_of(where, node)
    if not isinstance(where, Path) and node is None:
        raise typer.BadParameter("give the router that takes the group with --node")
    _force(Force.ACTIVE, where, node, target, wait, insist=insist, override=override)


@app.command()
@as_on_vyos.command()
@selects_target
def standby(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Annotated[
        str | None,
        typer.Option(
            "--node",
            metavar="NODE",
            help="Over Kubernetes or in a lab: the router that hands the group over. The default is the owner.",
        ),
    ] = None,
    wait: Wait = WAIT_S,
    insist: Insist = False,
    override: Override = False,
) -> None:
    """Give a group, or all groups, to the best other member: VyOS's `force cluster standby`.

    If no other member can take a group, it does not move.
    """
    node_of(where, node)
    if not isinstance(where, Path) and (node, target) == (None, None):
        raise typer.BadParameter("give a cluster or group, or a router with --node")
    _force(Force.STANDBY, where, node, target, wait, insist=insist, override=override)


def _force(
    to: Force,
    where: Path | Kubectl,
    node: str | None,
    target: str | None,
    wait_s: float,
    *,
    insist: bool,
    override: bool,
) -> None:
    with exit_on_error("force"):
        daemon, selection = agent_pod.select_daemon(where, node, target)
        report = ask(daemon, ReportRequest(), ReportAnswer).report
        if target is None and not report.clusters:
            raise control_client.ControlError(f"{NOT_CONFIGURED.strip()} on {report.node}")
        ask(daemon, ForceRequest(to, *selection, insist, override), ForceAnswer)
        typer.echo(CONFIRMATION[to])
        if not wait_s:
            return
        reasons = _follow(to, daemon, selection, _groups(report, selection), wait_s, override=override)
    for reason in reasons:
        typer.echo(f"vyos-cluster force: {reason}", err=True)
    if reasons:
        raise typer.Exit(NOT_MOVED)


def _follow(
    to: Force, where: Path | AgentPod, selection: Selection, before: Groups, wait_s: float, *, override: bool
) -> list[str]:
    """Wait until each group has moved or cannot move, and print its owner. Returns the reasons for failed moves.

    `before` has the selected groups as the daemon reported them before the request.
    """
    end_s = time.monotonic() + wait_s
    revision: int | None = None
    while True:
        left_ms = max(0, min(TIMEOUT_MS, int(1000 * (end_s - time.monotonic()))))
        # The daemon delays its reply until the report changes, so this loop needs no pause.
        report = ask(where, ReportRequest(revision, left_ms), ReportAnswer).report
        revision = report.revision
        current = _groups(report, selection)
        pending = [key for key in before if key not in current or not _has_moved(to, report.node, current[key])]
        status = ask(where, StatusRequest(), StatusAnswer) if pending or override else None
        refusals = _refusals(to, status, override=override) if status else {}
        if all(key in refusals for key in pending) or time.monotonic() >= end_s:
            break

    for key, group in current.items():
        previous = before[key].owner if key in before else None
        typer.echo(f"{'/'.join(key)}: {_owner_change(previous, group.owner)}")

    views = from_daemon.groups(status) if status else []
    if pending and isinstance(where, AgentPod):  # a daemon knows little about the problems of other members
        with contextlib.suppress(KubectlError):
            clusters, _ = where.kubectl.clusters()
            views = [view.group() for view in from_resource.views(clusters, None)]
    causes = {(view.cluster, view.name): _causes(to, report.node, view) for view in views}
    late = f"no member was ready for the request, or the move takes longer than {wait_s:g} s"
    if override:
        late += f"; {OVERRIDE_LIMITS}"
    reasons = [f"{'/'.join(key)} has not moved: {refusals.get(key, late)}{causes.get(key, '')}" for key in pending]

    if override and status:
        overridden = {(c.cluster, group.name) for c in status.clusters for group in c.groups if group.overridden}
        # `force standby` does nothing to a group that another member owns.
        concerned = [key for key, group in before.items() if to is Force.ACTIVE or group.owner == report.node]
        unprotected = [key for key in concerned if key not in overridden and key not in pending]
        reasons += [f"{'/'.join(key)} has no override, and may move again: {OVERRIDE_LIMITS}" for key in unprotected]
    return reasons


def _owner_change(previous: str | None, owner: str | None) -> str:
    if previous == owner:
        return f"stays on {owner}" if owner else "has no owner"
    return f"{previous or 'nobody'} -> {owner or 'nobody'}"


def _is_target(to: Force, node: str, member: str) -> bool:
    """Return whether a request to the daemon on `node` may move a group to this member."""
    return member == node if to is Force.ACTIVE else member != node


def _causes(to: Force, node: str, group: GroupSummary) -> str:
    """Return the problems of the members that should take a group, each on a new line."""
    targets = (member for member in group.members if _is_target(to, node, member.name))
    return "".join(f"\n  On {m.name}: {printable(problem_line(problem))}" for m in targets for problem in m.problems)


def _refusals(to: Force, status: StatusAnswer, *, override: bool) -> dict[tuple[str, str], str]:
    """Return why no member can take a group as requested, for each such group."""
    refusals = {}
    for cluster in status.clusters:
        for group in cluster.groups:
            targets = [member for member in group.members if _is_target(to, status.node, member)]
            reasons = {member: from_daemon.why_not_candidate(status.node, cluster, group, member) for member in targets}
            has_candidate = not all(reasons.values())
            overridable = any(_could_override(cluster, group, status.node, member) for member in targets)
            if group.owner in targets or has_candidate or (override and overridable):
                continue
            clauses = [f"{member} cannot take it, because {' and '.join(why)}" for member, why in reasons.items()]
            if overridable:
                clauses.append("to move it despite a port or a rank, add --override")
            refusals[cluster.cluster, group.name] = "; ".join(clauses)
    return refusals


def _could_override(cluster: ClusterStatus, group: GroupStatus, node: str, member: str) -> bool:
    """Whether nothing that the daemon on `node` knows would keep `--override` from moving a group to a member."""
    if member in group.maintenance or from_daemon.candidate_of(group, member).state != State.STANDBY:
        return False
    own = [problem for problem in cluster.problems if member == node and problem.concerns(group.name)]
    return all(problem.effect != FailoverEffect.BLOCKS_TAKEOVER for problem in own)


def _has_moved(to: Force, node: str, group: GroupReport) -> bool:
    if to is Force.ACTIVE:
        return group.owner == node and group.state == State.OWNER
    return group.owner not in (None, node) and group.state not in MOVING


def _groups(report: Report, selection: Selection) -> Groups:
    return {
        (cluster.cluster, group.name): group
        for cluster in report.clusters
        for group in cluster.groups
        if selection.has(cluster.cluster, group.name)
    }
