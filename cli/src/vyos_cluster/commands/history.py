"""`vyos-cluster history`: the last moves of one router, each with its reason and the duration of its steps."""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

import msgspec
import typer

from vyos_api.agent.control_protocol import HistoryAnswer, HistoryRequest, Move
from vyos_api.states import reason_text
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.agent_pod import ask
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.connect.options import node_of, selects_target
from vyos_cluster.connect.target import Target
from vyos_cluster.output.exits import exit_on_error
from vyos_cluster.output.formats import NOT_CONFIGURED, Form, Output, columns, show

HEAD = ("decided", "group", "move", "reason", "epoch", "ms from the decision")
STEPS = {
    "lastBeat": "last beat",
    "addresses": "addresses up",
    "announced": "announced",
    "ready": "ready",
    "kept": "kept",
    "letGo": "released",
    "removed": "removed",
    "verified": "verified",
}
"""Texts for the steps in docs/control-socket.md."""
WITH = {"Taken": "taken from {}", "Given": "given to {}", "Kept": "not given to {}", "Released": "released, {} has it"}
ALONE = {"Taken": "taken", "Adopted": "adopted", "Released": "released"}
"""The texts for the kinds of moves in docs/control-socket.md. WITH is for moves that name a peer, ALONE for others."""


@selects_target
def command(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Annotated[
        str | None,
        typer.Option(
            "--node", metavar="NODE", help="Over Kubernetes or in a lab: the router to query. The default is the owner."
        ),
    ] = None,
    output: Form = Output.TEXT,
) -> None:
    """List the last moves in which one router took part, newest first, with the reason and the duration of each step.

    Times are in milliseconds from the decision, and negative before it. Unknown steps are omitted. To see a move
    between two other routers, query one of them.

    Exit codes: 0 for success, also if there are no moves; 1 if the daemon or Kubernetes cannot be queried, or the
    router is a member of no such group; 2 for wrong usage.
    """
    node_of(where, node)
    if isinstance(where, Kubectl) and (target, node) == (None, None):
        raise typer.BadParameter("give a router with --node, or a cluster or group to query its owner")
    with exit_on_error("history"):
        daemon, selection = agent_pod.select_daemon(where, node, target)
        history = ask(daemon, HistoryRequest(*selection), HistoryAnswer)
    show(output, text(history), rows(history))


def rows(history: HistoryAnswer) -> list[dict[str, Any]]:
    """Return each move as a dict for JSON and YAML."""
    return [
        {"cluster": cluster.cluster, "group": move.group, "node": history.node, **msgspec.to_builtins(move)}
        for cluster in history.clusters
        for move in cluster.moves
    ]


def text(history: HistoryAnswer) -> str:
    """Return a table of moves for each cluster, followed by the meaning of its reasons."""
    parts = []
    for cluster in history.clusters:
        since = f"since {_time(cluster.since_ms)}"
        if cluster.moves:
            head = f"{cluster.cluster}: the last moves of {history.node} {since}, newest first\n\n"
            cells = [_cells(history.node, move) for move in cluster.moves]
            parts.append(f"{head}{columns([HEAD, *cells])}\n{_words(cluster.moves)}\n")
        else:
            parts.append(f"{cluster.cluster}: {history.node} made no move {since}.\n")
    return "".join(parts) or NOT_CONFIGURED


def _cells(node: str, move: Move) -> list[str]:
    steps = ", ".join(f"{STEPS.get(name, name)} {ms}" for name, ms in move.steps_ms.items())
    return [_time(move.at_ms), move.group, _move(node, move), ", ".join(_reasons(move)), str(move.epoch), steps]


def _move(node: str, move: Move) -> str:
    kind = move.kind
    peer = move.peer
    if kind == "Released" and move.outcome is not None:
        return f"released, not given to {peer}"
    if kind == "Given" and move.outcome is None:
        return f"is being given to {peer}"
    if kind == "Taken" and peer == node:
        return "taken again"
    if peer is None:
        return ALONE.get(kind, kind)
    return WITH.get(kind, kind + ", {}").format(peer)


def _reasons(move: Move) -> list[str]:
    """Return the reason of a move, and the outcome of its handover if the handover did not succeed."""
    if move.outcome is None or move.outcome == "HandedOver":
        return [move.reason]
    return [move.reason, move.outcome]


def _words(moves: Sequence[Move]) -> str:
    """Explain the reasons of a table, in its order. A reason gets one line for each of its causes."""
    lines = []
    for move in moves:
        reason, *outcomes = _reasons(move)
        lines.append(f"{reason}: {move.explanation or reason_text(reason)}\n")
        lines += (f"{outcome}: {reason_text(outcome)}\n" for outcome in outcomes)
    return "".join(dict.fromkeys(lines))


def _time(wall_ms: int) -> str:
    """Return the time in UTC, so that the output of several routers can be compared."""
    at = datetime.datetime.fromtimestamp(wall_ms / 1000, datetime.UTC)
    return at.isoformat(timespec="milliseconds").replace("+00:00", "Z")
