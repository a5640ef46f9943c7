"""Finds the daemons of a running lab, so that commands need no --socket there."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import NamedTuple

from vyos_agent import control_client
from vyos_api.agent.control_protocol import Report, ReportAnswer, ReportRequest
from vyos_api.states import State
from vyos_cluster.connect.target import Selection, select
from vyos_cluster.lab import namespaces
from vyos_cluster.output.diagnostics import CommandError

REPLY_S = 2.0
"""A daemon that does not reply within this time is skipped. The user may have frozen it."""


class LabDaemon(NamedTuple):
    """A daemon that replies."""

    lab: str
    node: str
    socket: Path
    report: Report

    def state_rank(self, selection: Selection, state: State) -> tuple[bool, bool]:
        """Return whether the router is in this state for a selected group, and whether it is a member of one."""
        states = []
        for cluster in self.report.clusters:
            states += [group.state for group in cluster.groups if selection.has(cluster.cluster, group.name)]
        return state in states, bool(states)


def find(node: str | None, target: str | None, preferred: State) -> LabDaemon | None:
    """Return the daemon of `node`, or else one that has the preferred state in CLUSTER[/GROUP]; None if no lab runs.

    Raises CommandError if several labs run and none has the default name, or if the node or the target is unknown.
    """
    daemons = _replying(namespaces.DEFAULT_NAME) or _replying("*")
    if not daemons:
        return None
    if len({daemon.lab for daemon in daemons}) > 1:
        sockets = ", ".join(str(daemon.socket) for daemon in daemons)
        raise CommandError(f"several labs are running: give --socket with one of {sockets}")
    candidates = [daemon for daemon in daemons if node in (None, daemon.node)]
    if not candidates:
        nodes = ", ".join(daemon.node for daemon in daemons)
        raise CommandError(f"no daemon of {node} runs in the lab: give --node with one of {nodes}")
    clusters = [cluster for daemon in daemons for cluster in daemon.report.clusters]
    groups = {(cluster.cluster, group.name) for cluster in clusters for group in cluster.groups}
    selection = select(target, sorted(groups), None)
    return max(candidates, key=lambda daemon: daemon.state_rank(selection, preferred))


def _replying(lab_pattern: str) -> list[LabDaemon]:
    daemons = []
    for socket in sorted(namespaces.RUN.glob(f"{lab_pattern}/*/control.sock")):
        session = control_client.Session(socket, REPLY_S)
        with contextlib.suppress(control_client.ControlError), contextlib.closing(session):
            report = session.ask(ReportRequest(), ReportAnswer).report
            daemons.append(LabDaemon(socket.parent.parent.name, report.node, socket, report))
    return daemons
