"""`vyos-cluster explain`: why a group is on its current owner, according to the daemon or Kubernetes."""

from __future__ import annotations

from pathlib import Path

from vyos_api.agent.control_protocol import StatusAnswer, StatusRequest
from vyos_cluster.connect.agent_pod import ask
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.connect.options import selects_target
from vyos_cluster.connect.target import Target, select_in_resources, select_on_daemon
from vyos_cluster.output.exits import exit_if_unhealthy, exit_on_error
from vyos_cluster.output.formats import NOT_CONFIGURED, Form, Output, show
from vyos_cluster.views import explanation, from_daemon, from_resource


@selects_target
def command(
    target: Target = None,
    *,
    where: Path | Kubectl,
    output: Form = Output.TEXT,
) -> None:
    """Explain why a group is on its current owner, and list its members by the ranking criteria.

    A router has the most details. Over Kubernetes, the explanation is based on the status, which has fewer.

    Exit codes: 0 if every listed group has an owner, 3 if one has none, 1 if the daemon or Kubernetes cannot be queried
    or the group does not exist, 2 for wrong usage.
    """
    errors: list[str] = []
    with exit_on_error("explain"):
        if isinstance(where, Kubectl):
            clusters, errors = where.clusters()
            selection = select_in_resources(target, clusters, errors)
            all_groups = [view.group() for view in from_resource.views(clusters, None)]
        else:
            status = ask(where, StatusRequest(), StatusAnswer)
            selection, all_groups = select_on_daemon(target, status), from_daemon.groups(status)
        groups = [g for g in all_groups if selection.has(g.cluster, g.name)]
    show(output, "".join(map(explanation.text, groups)) or NOT_CONFIGURED, [explanation.row(g) for g in groups])
    exit_if_unhealthy("explain", errors if target is None else [], (g.owner for g in groups))
