"""`vyos-cluster drill`: rehearses a failover to each standby, and prints the results."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import msgspec
import typer

from vyos_api.agent.control_protocol import StatusAnswer, StatusRequest
from vyos_api.host_units import HOOKS_HINT
from vyos_api.status.from_daemon import stopped_clusters
from vyos_api.status.group_summary import check_title
from vyos_cluster.connect.agent_pod import AgentPod, ask, of_owner
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.connect.options import selects_target
from vyos_cluster.connect.target import Target, select_in_resources, select_on_daemon
from vyos_cluster.moves.group_drill import DrillOutcome, GroupDrill, Trial
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.output.exits import exit_on_error
from vyos_cluster.output.formats import NOT_CONFIGURED, Form, Output, show

FAILED = 3
"""Exit code: a standby has not passed, a group has none to test, or a group has not moved back."""
INTERRUPTED = 130
"""Exit code after a signal. Shells report the same for Ctrl-C."""


@selects_target
def command(
    target: Target = None,
    *,
    where: Path | Kubectl,
    wait: Annotated[
        float,
        typer.Option("--wait", min=1, max=3600, metavar="SECONDS", help="How long to wait for a standby's checks."),
    ] = 30.0,
    output: Form = Output.TEXT,
) -> None:
    """Rehearse a failover: move a group to each standby in turn, wait for its checks, and move the group back.

    The group moves back at once when a check fails, and after Ctrl-C. A broken standby interrupts the clients until its
    check fails. On a router, the drill tests one standby: that router, or the best one if it is the owner.

    Exit codes: 0 if each tested standby has passed; 3 if one has not, if a group has none to test, or if a group has
    not moved back; 130 after Ctrl-C; 1 if the drill cannot begin; 2 for wrong usage.
    """
    trials: list[Trial] = []
    with exit_on_error("drill"), _deferred_signals() as signals:
        groups = _selected(where, target)
        drills = []
        for cluster, group in groups:
            daemon: Path | AgentPod
            if isinstance(where, Path):
                daemon = where
            else:
                daemon, _ = of_owner(where, f"{cluster}/{group}")
            drills.append(GroupDrill(daemon, cluster, group, wait, interrupted=lambda: bool(signals)))
        for drill in drills:
            for trial in drill.run():
                trials.append(trial)
                if output is Output.TEXT:
                    show(output, _text(trial), None)
    if output is not Output.TEXT:
        show(output, "", msgspec.to_builtins(trials))

    if signals:
        raise typer.Exit(INTERRUPTED)
    tested = [trial for trial in trials if trial.result is not DrillOutcome.SKIPPED]
    tested_groups = {(trial.cluster, trial.group) for trial in tested}
    all_passed = all(trial.result is DrillOutcome.PASSED for trial in tested)
    if not all_passed or tested_groups != set(groups):
        raise typer.Exit(FAILED)


def _selected(where: Path | Kubectl, target: str | None) -> list[tuple[str, str]]:
    """Return the cluster and the name of each selected group. Raises CommandError and ControlError."""
    if isinstance(where, Kubectl):
        clusters, errors = where.clusters()
        selection = select_in_resources(target, clusters, errors)
        groups = [(cluster.metadata.name, group.name) for cluster in clusters for group in cluster.spec.groups]
    else:
        status = ask(where, StatusRequest(), StatusAnswer)
        selection = select_on_daemon(target, status)
        groups = [(cluster.cluster, group.name) for cluster in status.clusters for group in cluster.groups]
        errors = list(stopped_clusters(status).values())
    if errors and target is None:
        raise CommandError("; ".join(errors))
    if not groups:
        raise CommandError(NOT_CONFIGURED.strip())
    return [pair for pair in groups if selection.has(*pair)]


@contextlib.contextmanager
def _deferred_signals() -> Iterator[set[int]]:
    """Defer the signals that would end the process until the group is back. A lost SSH session sends SIGHUP."""
    received: set[int] = set()
    numbers = signal.SIGINT, signal.SIGTERM, signal.SIGHUP
    previous = {number: signal.signal(number, lambda got, _: received.add(got)) for number in numbers}
    try:
        yield received
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


def _text(trial: Trial) -> str:
    words = {True: "passed", False: "failed", None: "no result"}
    steps = {"move": trial.move_ms, "checks": trial.checks_ms, f"back to {trial.owner}": trial.return_ms}
    times = ", ".join(f"{step} {ms / 1000:.1f} s" for step, ms in steps.items() if ms is not None)
    heading = f"{trial.cluster}/{trial.group} on {trial.member}: {trial.result}"
    lines = [f"{heading} ({times})" if times else heading]
    lines += [f"  check {check_title(name)}: {words[passes]}" for name, passes in trial.checks.items()]
    if trial.hooks_off:
        lines.append(f"  hooks are off on {' and '.join(trial.hooks_off)}, so none was tested: {HOOKS_HINT}")
    return "\n".join([*lines, *(f"  {message}" for message in trial.messages), ""])
