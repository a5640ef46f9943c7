"""Finds the daemons of a running lab, so that commands need no --socket there."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import NamedTuple

from vyos_agent import control_client
from vyos_api.agent.control_protocol import ReportAnswer, ReportRequest
from vyos_api.states_and_reasons import State
from vyos_cluster.lab import namespaces
from vyos_cluster.output.diagnostics import CommandError

REPLY_S = 2.0
"""A daemon that does not reply within this time is skipped. The user may have frozen it."""


class LabDaemon(NamedTuple):
    """A daemon that replies."""

    lab: str
    node: str
    socket: Path
    is_owner: bool


def find(node: str | None) -> LabDaemon | None:
    """Return the daemon of `node`, or by default the first owner of a group; None if no lab runs.

    Raises CommandError if several labs run and none has the default name, or if `node` does not.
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
    return max(candidates, key=lambda daemon: daemon.is_owner)


def _replying(lab_pattern: str) -> list[LabDaemon]:
    daemons = []
    for socket in sorted(namespaces.RUN.glob(f"{lab_pattern}/*/control.sock")):
        session = control_client.Session(socket, REPLY_S)
        with contextlib.suppress(control_client.ControlError), contextlib.closing(session):
            report = session.ask(ReportRequest(), ReportAnswer).report
            is_owner = any(group.state == State.OWNER for cluster in report.clusters for group in cluster.groups)
            daemons.append(LabDaemon(socket.parent.parent.name, report.node, socket, is_owner))
    return daemons
