"""`vyos-cluster force`: moves groups by hand, with the command names and texts of VyOS.

Over Kubernetes, the command must select the router whose daemon receives the request. For `active`, the user names the
router that takes the group. For `standby`, the default is the group's owner according to the status.
"""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated

import typer

from vyos_agent import control_client
from vyos_api.control_protocol import ForceAnswer, ForceRequest, GroupReport, Report, ReportAnswer, ReportRequest
from vyos_api.states_and_reasons import Force, State
from vyos_cluster.commands.show import NOT_CONFIGURED
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.agent_pod import AgentPod
from vyos_cluster.connect.daemon import Target, ask, refusals, split
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.connect.options import node_of, selects_target
from vyos_cluster.views.failover_forecast import PredictedMove

NOT_MOVED = 3
"""Exit code: a group has not moved as requested within the time limit."""
CONFIRMATION = {
    Force.ACTIVE: "Requesting to take over cluster resources",
    Force.STANDBY: "Attempting to release cluster resources",
}
"""The texts of VyOS's `force cluster active` and `force cluster standby`."""
MOVING = frozenset({State.GIVING, State.YIELDING})
"""States of a member that has not released the group yet (docs/protocol.md)."""

Groups = dict[tuple[str, str], GroupReport]
"""Groups by cluster and name."""
Wait = Annotated[
    float | None, typer.Option("--wait", min=0, max=3600, metavar="SECONDS", help="Wait for the moves, and print them.")
]
Insist = Annotated[bool, typer.Option("--insist", help="Move a group even if its connections are lost.")]
app = typer.Typer(no_args_is_help=True)


@app.callback()
def _about() -> None:
    """Move groups by hand, without an interruption: the owner hands a group over when the other member is ready.

    On a router, the command goes to its own daemon. Over Kubernetes, it goes to the given router or to the group's
    owner. This needs the permission to exec in the agents' pods.

    Exit codes: 0 if the daemon accepted the command, and with --wait if the groups have moved; 3 with --wait if they
    have not; 1 if the daemon or Kubernetes cannot be queried, the group or router does not exist, or with connection
    sync the target is not in sync within 5 s; 2 for wrong usage.
    """


@app.command()
@selects_target
def active(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Annotated[
        str | None, typer.Option("--node", metavar="NODE", help="Over Kubernetes: the router that takes the group.")
    ] = None,
    wait: Wait = None,
    insist: Insist = False,
) -> None:
    """Take a group, or all groups, from the owner: VyOS's `force cluster active`."""
    node_of(where, node)
    split(target)
    if not isinstance(where, Path) and node is None:
        raise typer.BadParameter("give the router that takes the group with --node")
    _force(Force.ACTIVE, where, node, target, wait, insist=insist)


@app.command()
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
            help="Over Kubernetes: the router that gives the group away. The default is the owner.",
        ),
    ] = None,
    wait: Wait = None,
    insist: Insist = False,
) -> None:
    """Give a group, or all groups, to the best other member: VyOS's `force cluster standby`.

    If no other member can take a group, it does not move.
    """
    node_of(where, node)
    split(target)
    if not isinstance(where, Path) and (node, target) == (None, None):
        raise typer.BadParameter("give GROUP, or a router with --node")
    _force(Force.STANDBY, where, node, target, wait, insist=insist)


def _force(
    to: Force, where: Path | Kubectl, node: str | None, target: str | None, wait_s: float | None, *, insist: bool
) -> None:
    with refusals("force"):
        cluster, group = split(target)
        daemon, cluster = agent_pod.chosen(where, node, cluster, group)
        before = _groups(ask(daemon, ReportRequest(), ReportAnswer).report, cluster, group)
        if target is None and not before:
            raise control_client.ControlError(NOT_CONFIGURED.strip())
        ask(daemon, ForceRequest(to, cluster, group, insist), ForceAnswer)
        typer.echo(CONFIRMATION[to])
        moved = wait_s is None or _followed(to, daemon, (cluster, group), before, wait_s)
    if not moved:
        raise typer.Exit(NOT_MOVED)


def _followed(
    to: Force,
    where: Path | AgentPod,
    target: tuple[str | None, str | None],
    before: Groups,
    wait_s: float,
) -> bool:
    """Wait until the groups have moved, and print where each one is. Return whether all of them have moved."""
    end_s = time.monotonic() + wait_s
    revision: int | None = None
    while True:
        left_ms = max(0, min(30_000, int(1000 * (end_s - time.monotonic()))))
        report = ask(where, ReportRequest(revision, left_ms), ReportAnswer).report
        revision, now = report.revision, _groups(report, *target)
        there = bool(now) and all(_there(to, report.node, group) for group in now.values())
        if there or time.monotonic() >= end_s:
            break
    for key, group in now.items():
        owner = before[key].owner if key in before else None
        typer.echo(PredictedMove(*key, owner, group.owner).line())
    return there


def _there(to: Force, node: str, group: GroupReport) -> bool:
    if to is Force.ACTIVE:
        return group.owner == node and group.state == State.OWNER
    return group.owner not in (None, node) and group.state not in MOVING


def _groups(report: Report, cluster: str | None, group: str | None) -> Groups:
    return {
        (c.cluster, g.name): g
        for c in report.clusters
        for g in c.groups
        if cluster in (None, c.cluster) and group in (None, g.name)
    }
