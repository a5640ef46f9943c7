"""`vyos-cluster status` and `show status`: the state according to the local daemon, or to the status in Kubernetes.

Both print the report of VyOS's `show cluster status`. `status` puts a verdict above it: who serves each group, whether
a standby could take over, and what is wrong. `show status` begins with the report, and lists the problems below it.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import msgspec
import typer

from vyos_api.agent.control_protocol import StatusAnswer, StatusRequest
from vyos_api.condition_reasons import ConditionType
from vyos_api.problem_kinds import ProblemKind
from vyos_api.status import from_daemon, group_verdict
from vyos_api.status.group_summary import GroupSummary
from vyos_api.status.problems import Problem
from vyos_api.status.reports import problems_of
from vyos_cluster.connect.agent_pod import ask
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.connect.options import node_of, selects_target
from vyos_cluster.connect.target import Selection, Target, select_in_resources, select_on_daemon
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.output.exits import exit_if_unhealthy, exit_on_error
from vyos_cluster.output.formats import NOT_CONFIGURED, Form, Output, show
from vyos_cluster.views import from_resource, status_report, verdict

if TYPE_CHECKING:  # a query of a daemon starts without the models
    from vyos_api.models.v1alpha1 import VyosCluster

SHOWN_IN_REPORT = frozenset({ProblemKind.PEER, ProblemKind.MONITOR, ProblemKind.CHECK})
"""Kinds of problems that the report already shows."""

Node = Annotated[
    str | None,
    typer.Option(
        "--node", metavar="NODE", help="Over Kubernetes or in a lab: show the state that this member reports."
    ),
]
RequireReady = Annotated[bool, typer.Option("--require-ready", help="Exit with 4 unless served, with a ready standby.")]
NOT_READY = 4
"""The exit code with --require-ready."""


class _Result(NamedTuple):
    groups: list[GroupSummary]
    data: dict[str, Any]
    """The data for JSON and YAML."""
    above: str
    """The verdict and the problems, with which `status` begins."""
    below: str
    """The problems, with which `show cluster status` ends."""
    stopped: tuple[str, ...] = ()
    """An error for each cluster that the daemon does not run."""


app = typer.Typer(no_args_is_help=True)
as_on_vyos = typer.Typer(no_args_is_help=True, help="`show cluster status`, as on VyOS, is the same as `show status`.")
app.add_typer(as_on_vyos, name="cluster")


@app.callback()
def _about() -> None:
    """Show the current state, as this router or Kubernetes reports it."""


@selects_target
def status(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Node = None,
    require_ready: RequireReady = False,
    output: Form = Output.TEXT,
) -> None:
    """Show who serves each group and whether a standby could take over, then the problems and the details.

    Exit codes: 0 if every group has an owner, or clustering is not configured; 3 if a group has no owner; 1 if the
    daemon or Kubernetes cannot be queried, the cluster does not exist or does not run, or NODE is not a member of it; 2
    for wrong usage; with --require-ready, 4 unless each group is served, and a standby could take over.
    """
    _show(target, where, node, output, require_ready=require_ready, with_verdict=True)


@app.command("status")
@as_on_vyos.command("status")
@selects_target
def vyos_status(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Node = None,
    require_ready: RequireReady = False,
    output: Form = Output.TEXT,
) -> None:
    """Show the report of VyOS's `show cluster status`: members, monitors and resources of every group.

    Exit codes: 0 if every group has an owner; 1, 2, 3 and 4 as for `vyos-cluster status`.
    """
    _show(target, where, node, output, require_ready=require_ready, with_verdict=False)


def _show(
    target: str | None,
    where: Path | Kubectl,
    node: str | None,
    output: Output,
    *,
    require_ready: bool,
    with_verdict: bool,
) -> None:
    node_of(where, node)
    with exit_on_error("status"):
        if isinstance(where, Kubectl):
            clusters, errors = where.clusters()
            result = _from_kubernetes(clusters, node, select_in_resources(target, clusters, errors))
        else:
            result = _from_daemon(where, target)
            errors = list(result.stopped)
        report = status_report.text(result.groups)
    text = result.above + report if with_verdict else report + result.below
    show(output, text or NOT_CONFIGURED, result.data)

    exit_if_unhealthy("status", errors if target is None else [], (group.owner for group in result.groups))
    if require_ready and not result.data["failoverReady"]:
        raise typer.Exit(NOT_READY)


def _from_daemon(socket: Path, target: str | None) -> _Result:
    reply = ask(socket, StatusRequest(), StatusAnswer)
    selection = select_on_daemon(target, reply)
    groups = [group for group in from_daemon.groups(reply) if selection.has(group.cluster, group.name)]
    problems: list[tuple[str, Problem]] = []
    for cluster in reply.clusters:
        for problem in from_daemon.stated_problems(reply, cluster):
            if selection.has(cluster.cluster, problem.group or None) and problem.kind not in SHOWN_IN_REPORT:
                problems.append((cluster.cluster, problem))
    rejections = [rejection for rejection in reply.refused if selection.has(rejection.cluster)]

    are_groups_ready = bool(groups) and all(map(group_verdict.is_ready, groups))
    is_ready = are_groups_ready and not rejections
    data = {
        "node": reply.node,
        "failoverReady": is_ready,
        "groups": status_report.rows(groups),
        "deviations": [{"cluster": name, **_fields(problem)} for name, problem in problems],
        "refused": msgspec.to_builtins(rejections),
    }

    problem_lines = [from_daemon.line(name, problem) for name, problem in problems]
    remarks = [problem.message for _, problem in problems if problem.kind == ProblemKind.AGENT and not problem.group]
    rejection_lines = list(map(from_daemon.rejection_line, rejections))
    below = _block("Needs attention", problem_lines)
    below += _block("Rejected configurations (a previous one stays in use, if it runs)", rejection_lines)
    stopped = tuple(from_daemon.stopped_clusters(reply).values())
    return _Result(groups, data, verdict.of_daemon(groups, rejection_lines, remarks), below, stopped)


def _from_kubernetes(clusters: Sequence[VyosCluster], node: str | None, selection: Selection) -> _Result:
    views = from_resource.views([c for c in clusters if selection.has(c.metadata.name)], node)
    views = [view for view in views if selection.has(view.cluster.metadata.name, view.spec.name)]
    groups = [view.group() for view in views]
    if selection.group is not None and not groups:
        raise CommandError(f"{node} is not a member of group {selection.group}")
    rows = status_report.rows(groups)  # first, because it raises CommandError if NODE is not a member

    is_ready = bool(views) and all(group_verdict.is_ready(view.judged) for view in views)
    problems = []
    conditions = []
    for cluster in clusters:
        name = cluster.metadata.name
        selected = [group for group in groups if group.cluster == name]
        if not selected:
            continue
        # The condition covers the whole cluster. Alone, it is not enough: it keeps its value while no operator runs.
        statuses = {condition.type: condition.status for condition in cluster.status.conditions}
        is_ready = is_ready and statuses.get(ConditionType.FAILOVER_READY) == "True"
        for entry in cluster.status.nodes:
            if node in (None, entry.name):
                problems += [
                    {"cluster": name, "node": entry.name, **_fields(problem)} for problem in problems_of(entry)
                ]
        conditions += [
            {
                "cluster": name,
                "type": condition.type,
                "status": condition.status,
                "reason": condition.reason,
                "message": condition.message,
            }
            for condition in from_resource.abnormal_conditions(cluster)
        ]

    data = {
        "node": node,
        "failoverReady": is_ready,
        "groups": rows,
        "deviations": problems,
        "conditions": conditions,
    }

    # The conditions include the problems of all nodes.
    lines = [f"{c['cluster']}: {c['type']} is {c['status']}: {c['reason']}: {c['message']}" for c in conditions]
    return _Result(groups, data, verdict.of_resources(views), _block("Needs attention", lines))


def _fields(problem: Problem) -> dict[str, str]:
    """Return a problem as a dict without its empty fields."""
    fields = ("kind", "group", "name", "state", "message", "cause", "member", "reason", "effect")
    return {field: text for field in fields if (text := getattr(problem, field))}


def _block(title: str, lines: list[str]) -> str:
    return "\n".join([f"  {title}:", *(f"    {line}" for line in lines), "", ""]) if lines else ""
