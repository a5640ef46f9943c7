"""Report a daemon that is older than the program that reads it, in the status and in the metrics."""

from __future__ import annotations

import re

from vyos_api import __version__
from vyos_api.agent.control_protocol import Metrics, Report
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem


def daemon_problems(daemon: Report | Metrics) -> tuple[Problem, ...]:
    """Return the daemon's own problems, including a version older than kube-sync's, as can happen in a static pod."""
    if _release(daemon.agent_version) >= _release(__version__):
        return daemon.daemon_problems
    outdated = Problem(
        kind=ProblemKind.AGENT,
        name="",
        state=DegradedReason.DAEMON_OUTDATED,
        effect=FailoverEffect.NONE,
        fact=f"the daemon on {daemon.node} has version {daemon.agent_version}, and kube-sync {__version__}",
        advice="replace its static pod's file",
    )
    return (*daemon.daemon_problems, outdated)


def _release(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch numbers of a version."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))
