"""`vyos-cluster explain`: why a group is on its current owner, according to a daemon."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from vyos_agent.control_client import ControlError
from vyos_api.agent.control_protocol import StatusAnswer, StatusRequest
from vyos_api.status.from_daemon import stopped_clusters
from vyos_cluster.connect.agent_pod import ask, of_node
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.connect.options import node_of, selects_target
from vyos_cluster.connect.target import Selection, Target, select_in_resources, select_on_daemon
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.output.exits import exit_if_unhealthy, exit_on_error
from vyos_cluster.output.formats import NOT_CONFIGURED, Form, Output, show
from vyos_cluster.views import from_resource
from vyos_cluster.views.explanation import Explanation
from vyos_cluster.views.from_resource import ReportedGroup

Node = Annotated[
    str | None,
    typer.Option(
        "--node", metavar="NODE", help="Over Kubernetes or in a lab: the member to ask. The default is the owner."
    ),
]


@selects_target
def command(target: Target = None, *, where: Path | Kubectl, node: Node = None, output: Form = Output.TEXT) -> None:
    """Explain why a group is on its current owner, and list its members by the ranking criteria.

    This asks a daemon. Over Kubernetes, it needs the permission to exec in the agents' pods; `status` does not.

    Exit codes: 0 if every listed group has an owner, 3 if one has none, 1 if no daemon can be queried, the group
    does not exist or its cluster does not run, 2 for wrong usage.
    """
    node_of(where, node)
    with exit_on_error("explain"):
        if isinstance(where, Kubectl):
            explanations, errors = _over_kubernetes(where, target, node)
        else:
            status = ask(where, StatusRequest(), StatusAnswer)
            explanations = _of_daemon(status, select_on_daemon(target, status))
            errors = list(stopped_clusters(status).values()) if target is None else []
    if explanations or not errors:
        text = "".join(explanation.text() for explanation in explanations)
        show(output, text or NOT_CONFIGURED, [explanation.row() for explanation in explanations])
    exit_if_unhealthy("explain", errors, (explanation.group.owner for explanation in explanations))


def _of_daemon(status: StatusAnswer, selection: Selection) -> list[Explanation]:
    return [
        Explanation(status.node, cluster, group)
        for cluster in status.clusters
        for group in cluster.groups
        if selection.has(cluster.cluster, group.name)
    ]


def _over_kubernetes(kubectl: Kubectl, target: str | None, node: str | None) -> tuple[list[Explanation], list[str]]:
    """Return the explanations of the selected groups, and why others are missing. Raises CommandError."""

    @functools.cache
    def status_of(member: str) -> StatusAnswer | str:
        """Return the status of a member's daemon, or the error message if it cannot be queried."""
        try:
            return of_node(kubectl, member).ask(StatusRequest(), StatusAnswer)
        except (CommandError, ControlError) as error:
            return str(error)

    clusters, invalid = kubectl.clusters()
    selection = select_in_resources(target, clusters, invalid)
    explanations = []
    errors = invalid if target is None else []
    for view in from_resource.views([c for c in clusters if selection.has(c.metadata.name)], node):
        if selection.has(view.cluster.metadata.name, view.spec.name):
            try:
                explanations.append(_ask_members(view, status_of))
            except CommandError as error:
                errors.append(str(error))
    return explanations, errors


def _ask_members(view: ReportedGroup, status_of: Callable[[str], StatusAnswer | str]) -> Explanation:
    """Return the explanation of the first member that replies, beginning with the owner. Raises CommandError."""
    names = (view.cluster.metadata.name, view.spec.name)
    reasons = []
    members = [view.node] if view.node else [view.owner, *view.living, *view.spec.members]
    for member in dict.fromkeys(filter(None, members)):
        status = status_of(member)
        if isinstance(status, str):
            reasons.append(status)
        elif explanations := _of_daemon(status, Selection(*names)):
            return dataclasses.replace(explanations[0], resource=view)
        else:
            reasons.append(stopped_clusters(status).get(view.cluster.metadata.name, f"{member} does not run it"))
    hint = "vyos-cluster status shows what the resource says"
    raise CommandError(f"no daemon explains {'/'.join(names)} ({reasons[0]}): {hint}")
