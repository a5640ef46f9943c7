"""Run the monitors and health checks of this member's groups, and report their results to the core."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from vyos_agent.core.effects import Decided
from vyos_agent.core.events import Checked, Monitored, Results
from vyos_agent.edge.followers.follower import Follower, Member, Notice
from vyos_agent.edge.health.checks import Checks, ClusterChecks, Problems
from vyos_agent.edge.health.monitors import Monitors
from vyos_api.control_protocol import Deviation
from vyos_api.states_and_reasons import OWNING, DeviationKind


class HealthFollower(Follower):
    """The monitors and health checks of one cluster."""

    def __init__(self, member: Member, monitors: Monitors, checks: Checks, scope: Callable[[], int]) -> None:
        """`scope()` returns the index of the interface for link-local monitors."""
        self._member = member
        self._scope = scope
        self._monitors = monitors.open(member.desired.config.cluster, lambda found: member.turn(Monitored(found)))
        self._all_checks = checks
        self._checks: ClusterChecks | None = None
        """Opened for the first check, because checks need a thread."""
        self._problems: Problems = {}
        self._owned: set[str] = set()

    def configure(self) -> tuple[()]:
        config, targets = self._member.desired.config, self._member.desired.core.monitors
        self._monitors.set(targets, interval_ms=config.keepalive_ms, dead_ms=config.monitor_dead_ms, scope=self._scope)
        if self._checks is None and any(group.checks for group in config.groups):
            self._checks = self._all_checks.open(config.cluster, self._checked)
        if self._checks is not None:
            self._checks.set(config, frozenset(self._owned))
        return ()

    def observe(self, notice: Notice) -> None:
        if isinstance(notice, Decided) and (owns := notice.after in OWNING) != (notice.before in OWNING):
            (self._owned.add if owns else self._owned.discard)(notice.group)
            if self._checks is not None:
                self._checks.own(notice.group, owns=owns)

    def deviations(self) -> Iterator[Deviation]:
        for group, checks in self._problems.items():
            for check, why in checks.items():
                yield Deviation(DeviationKind.CHECK, check, "Failed", group, why)

    async def close(self, *, keep: bool) -> None:
        self._monitors.close()
        if self._checks is not None:
            self._checks.close()

    def _checked(self, results: Results, problems: Problems) -> None:
        self._problems = problems
        self._member.turn(Checked(results))
