"""`vyos-cluster restart`: restarts a heartbeat daemon, with the texts of VyOS's `restart cluster`.

The daemon's guardian starts it again, so neither systemd nor the kubelet notices the restart.
"""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated, Literal

import typer

from vyos_agent import control_client
from vyos_api.agent.control_protocol import Report, ReportAnswer, ReportRequest, RestartAnswer, RestartRequest
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.agent_pod import AgentPod, ask
from vyos_cluster.connect.kubectl import Kubectl, KubectlError
from vyos_cluster.connect.options import node_of, selects_target
from vyos_cluster.output.exits import exit_on_error

RESTART_TIMEOUT_S = 60.0
"""How long to wait for the daemon. Handovers, stopping host services and starting Python take seconds; a service may
need its whole timeout."""
POLL_S = 0.2


@selects_target
def command(
    word: Annotated[Literal["cluster"] | None, typer.Argument(metavar="cluster", help="Optional, as on VyOS.")] = None,
    *,
    where: Path | Kubectl,
    node: Annotated[
        str | None,
        typer.Option("--node", metavar="NODE", help="Over Kubernetes or in a lab: the router whose daemon restarts."),
    ] = None,
) -> None:
    """Restart the heartbeat daemon: VyOS's `restart cluster`.

    The daemon first hands its groups over to members that are ready, and leaves all clusters.

    Exit codes: 0 if the daemon is back; 1 if it cannot be queried, or is not back after a minute; 2 for wrong usage.
    """
    if node_of(where, node) is None and not isinstance(where, Path):
        raise typer.BadParameter("give the router with --node")
    with exit_on_error("restart"):
        daemon, _ = agent_pod.select_daemon(where, node)
        served = _served(ask(daemon, ReportRequest(), ReportAnswer).report)
        old_instance = ask(daemon, RestartRequest(), RestartAnswer).instance
        typer.echo("Restarting cluster node...", nl=False)
        _await(daemon, old_instance, served)
    typer.echo("Success!")


def _await(where: Path | AgentPod, old_instance: str, served: set[str]) -> None:
    """Wait until a new instance of the daemon serves the same clusters. Raises ControlError after RESTART_TIMEOUT_S."""
    end_s = time.monotonic() + RESTART_TIMEOUT_S
    while True:
        try:
            report = ask(where, ReportRequest(), ReportAnswer).report
            missing = served - _served(report)
            if report.instance != old_instance and not missing:
                return
            problem = (
                f"it does not serve {', '.join(sorted(missing))} yet"
                if missing
                else "the old instance is still running"
            )
        except (control_client.ControlError, KubectlError) as error:
            problem = str(error)
        if time.monotonic() > end_s:
            typer.echo()
            raise control_client.ControlError(f"the daemon is not back after {RESTART_TIMEOUT_S:.0f} s: {problem}")
        time.sleep(POLL_S)


def _served(report: Report) -> set[str]:
    return {cluster.cluster for cluster in report.clusters}
