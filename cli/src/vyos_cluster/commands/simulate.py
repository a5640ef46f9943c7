"""`vyos-cluster simulate`: a forecast of the owners after the loss of a node or in a partition."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Annotated

import typer

from vyos_api import names
from vyos_api.agent.control_protocol import StatusAnswer, StatusRequest
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_cluster.connect.agent_pod import ask
from vyos_cluster.connect.target import Target, select
from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import Refused
from vyos_cluster.output.exits import OWNERLESS, exit_on_error
from vyos_cluster.output.formats import Form, Output, show
from vyos_cluster.views import failover_forecast, partition_forecast


def command(
    target: Target = None,
    down: Annotated[
        str | None, typer.Option("--down", metavar="NODE", help="The node whose loss is simulated.")
    ] = None,
    cut: Annotated[
        str | None,
        typer.Option("--cut", metavar="NODE,...", help="The nodes that are cut off from all others. Needs --file."),
    ] = None,
    socket: Annotated[
        Path | None,
        typer.Option("--socket", envvar="VYOS_CLUSTER_SOCKET", help="Control socket of the heartbeat daemon."),
    ] = None,
    file: Annotated[
        str | None,
        typer.Option("--file", metavar="FILE|-", help="Read this manifest, and query no daemon; - is standard input."),
    ] = None,
    output: Form = Output.TEXT,
) -> None:
    """Show which member would own each group if NODE were lost, or in a network partition. Nothing moves.

    Run this on a router that would remain. It knows only the groups of which it is a member. With --file, it shows what
    a manifest would do if all other members work. Exit codes: 0 if every group would have an owner, 3 if one would not,
    1 if the daemon cannot be queried, the file is invalid or the node is unknown, 2 for wrong usage.
    """
    if (down is None) == (cut is None):
        raise typer.BadParameter("give either --down or --cut")
    if cut is not None:
        _partition(cut, file, target, output)
        return
    assert down is not None
    with exit_on_error("simulate"):
        if file is not None:
            moves = failover_forecast.of_manifest(_clusters(file), down)
        elif socket is not None:
            moves = failover_forecast.without(ask(socket, StatusRequest(), StatusAnswer), down)
        else:
            raise typer.BadParameter("give --socket (or VYOS_CLUSTER_SOCKET) on a router, or --file")
        selection = select(target, [(m.cluster, m.group) for m in moves], None)
        moves = [m for m in moves if selection.has(m.cluster, m.group)]
    rows = [{"cluster": m.cluster, "group": m.group, "owner": m.owner, "then": m.then} for m in moves]
    show(output, "".join(f"{move.line()}\n" for move in moves), rows)
    if any(move.then is None for move in moves):
        raise typer.Exit(OWNERLESS)


def _partition(cut: str, file: str | None, target: str | None, output: Form) -> None:
    """Show the owners on both sides of a partition."""
    if file is None:
        raise typer.BadParameter("--cut needs --file, because no router knows what the others would do")
    with exit_on_error("simulate"):
        found = partition_forecast.of_manifest(_clusters(file), cut.split(","))
        selection = select(target, [(each.cluster, each.group) for each in found], None)
        found = [each for each in found if selection.has(each.cluster, each.group)]
    show(output, "".join(f"{group.line()}\n" for group in found), [dataclasses.asdict(group) for group in found])
    if any(all(side.owner is None for side in group.sides) for group in found):
        raise typer.Exit(OWNERLESS)


def _clusters(file: str) -> list[VyosCluster]:
    """Return the clusters of a manifest. Raises Refused."""
    title = reading.title(file)
    try:
        documents = reading.objects(reading.read(file), title)
    except Refused as error:
        raise error.within(title) from None
    return [document.cluster() for document in documents if document.raw.get("kind") == names.KIND]
