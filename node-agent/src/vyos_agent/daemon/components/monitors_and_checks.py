"""Run the monitors and health checks of this member's groups, and report their results to the core.

The results have three sources. `Monitors` pings addresses. `Checks` runs the periodic checks in its own thread. The
*immediate* checks only need an interface's carrier, and are evaluated here after each link event.

A check with `when: Owner` usually tests a host service of its group, so it must not count the time that this member
itself takes to start or stop that service. It begins when the group's services have started or failed, runs through
their later restarts, and ends when this member stops them for a move.
"""

from __future__ import annotations

import functools
import ipaddress
from collections.abc import Callable, Collection, Iterator, Mapping

from vyos_agent.core.effects import Decided, Effect, Recheck
from vyos_agent.core.events import Checked, Monitored, Rechecked
from vyos_agent.daemon.components.component import BACKOFF_HINT, Change, Component, LocalMember, Notice
from vyos_agent.daemon.health import probes
from vyos_agent.daemon.health.checks import Checks, ClusterChecks, Problems
from vyos_agent.daemon.health.monitors import Monitors
from vyos_agent.daemon.host import hooks
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_api import service_checks
from vyos_api.agent.node_config import Check, ExecProbe, HttpProbe, LinkProbe, TcpProbe
from vyos_api.condition_reasons import DegradedReason
from vyos_api.host_units import ENABLE_HINT, SCRIPT_HINT
from vyos_api.problem_kinds import CHECK_WAITS, FailoverEffect, ProblemKind
from vyos_api.states import OWNING
from vyos_api.status.problems import Problem

WAIT_HINT = "wait, which takes longer after repeated failures"


class HealthComponent(Component):
    """The monitors and health checks of one cluster."""

    def __init__(
        self,
        member: LocalMember,
        monitors: Monitors,
        checks: Checks,
        links: Links,
        scope: Callable[[], int],
        attempted_units: Callable[[str], Collection[str]],
    ) -> None:
        """`scope()` returns the index of the interface for link-local monitors. `attempted_units(group)` returns the
        host services that must run here, and whose first start has succeeded or failed.
        """
        self._attempted_units = attempted_units
        self._member = member
        self._scope = scope
        self._monitors = monitors.open(member.desired.config.cluster, lambda results: member.turn(Monitored(results)))
        self._all_checks = checks
        self._checks: ClusterChecks | None = None
        """The cluster's health checks. None until one is configured, because they need a thread."""
        self._periodic = Checked({})
        self._problems: Problems = {}
        self._links = links
        self._carriers: dict[tuple[str, str], str] = {}
        """The error of each link check, by group and check name; "" if it passes."""
        self._owned: set[str] = set()
        self._serving: frozenset[str] = frozenset()
        """The owned groups whose checks with `when: Owner` run."""
        self._ownerless: frozenset[str] = frozenset()
        self._rechecks: Mapping[str, int] = {}
        """The number of the core's latest request to run each group's checks now. Each request is started once."""

    def configure(self) -> list[Checked]:
        config = self._member.desired.config
        targets = self._member.desired.core.monitors
        self._monitors.set(targets, interval_ms=config.keepalive_ms, dead_ms=config.monitor_dead_ms, scope=self._scope)
        if self._checks is None and any(check.periodic for group in config.groups for check in group.all_checks):
            self._checks = self._all_checks.open(config.cluster, self._checked)
        self._update_serving()  # an edit may add a service together with its check
        if self._checks is not None:
            self._checks.set(config, self._serving)
        self._read_carriers()
        return [self._all_results()] if any(group.all_checks for group in config.groups) else []

    def perform(self, effect: Effect, at_ms: int) -> None:
        if isinstance(effect, Recheck) and self._checks is not None:
            for group in self._member.desired.core.groups:
                number = effect.numbers.get(group.name)
                if number is None or number == self._rechecks.get(group.name):
                    continue
                report = functools.partial(self._rechecked, group.name, number)
                if group.name in self._owned:
                    self._checks.repeat_failed(group.name, [check.name for check in group.common_checks], report)
                else:
                    self._checks.recheck(group.name, report)
            self._rechecks = effect.numbers

    def observe(self, notice: Notice) -> None:
        if notice is Change.REPORT and self._checks is not None:
            groups = self._member.node.report().groups
            # Without `needs_proxy`, no other problem would report that kube-proxy is gone.
            self._checks.proxy_may_restart = frozenset(
                group.name for group in groups if group.needs_proxy and group.state in OWNING
            )
            ownerless = frozenset(
                group.name
                for group in groups
                # During an ordinary takeover, a flapping member must not overtake a healthy one.
                if group.owner is None and not any(member.candidate for member in group.candidates)
            )
            if ownerless != self._ownerless:
                self._ownerless = ownerless
                self._checks.set_ownerless(ownerless)
        if notice is Change.INTERFACES:
            has_changed = self._read_carriers()
            if has_changed:
                self._member.turn(self._all_results())
        if isinstance(notice, Decided):
            self._follow_ownership(notice)
        if notice is Change.SERVICES:
            self._update_serving()

    def problems(self) -> Iterator[Problem]:
        me = self._member.desired.config.node
        for group, check in self._configured():
            error = self._problems.get(group, {}).get(check.name) or self._carriers.get((group, check.name))
            if not error:
                continue
            fact = f"health check {check.name} fails on {me} ({error})"
            hint = "correct this there, or change the check"
            if error == CHECK_WAITS:
                fact = f"health check {check.name} on {me} {CHECK_WAITS}"
                hint = WAIT_HINT
            elif check.of_service:
                fact = f"{check.name} fails its health check on {me} ({error})"
                hint = (
                    "if the status is 503, run a ready pod there, or set externalTrafficPolicy to Cluster; otherwise, "
                    "check that kube-proxy runs"
                )
            elif isinstance(check.probe, ExecProbe) and (hooks.NO_DIRECTORY.fact in error or ENABLE_HINT in error):
                fact = fact.replace(f"; {ENABLE_HINT}", "")
                hint = SCRIPT_HINT
            elif isinstance(check.probe, ExecProbe):
                hint = f"read its output there with {hooks.READ_OUTPUT}"
            elif shared := self._shared_target(group, check):
                hint = f"only the owner has {shared}, so check this member's own address, or set when: Owner"
            if check.when == "Owner" and not self._member.owns(group):
                hint += f"; {BACKOFF_HINT}"
            yield Problem(
                kind=ProblemKind.CHECK,
                name=check.name,
                state="Failed",
                group=group,
                reason=DegradedReason.CHECK_FAILED,
                effect=self._effect(group, check),
                fact=fact,
                advice=hint,
                cause=error,
            )
        yield from self._proxy_problems()

    def _proxy_problems(self) -> Iterator[Problem]:
        """Yield that kube-proxy does not work here, for each group with Services in which it works on a peer."""
        me = self._member.desired.config.node
        for group in self._member.node.report().groups:
            error = self._problems.get(group.name, {}).get(service_checks.PROXY)
            if error and group.needs_proxy:
                fact = f"kube-proxy does not work on {me} ({error}), so Services may be down there"
                hint = "read its log, and give it the same healthzBindAddress as on the other members"
                if error == CHECK_WAITS:
                    fact = f"the check of kube-proxy on {me} {CHECK_WAITS}"
                    hint = WAIT_HINT
                yield Problem(
                    kind=ProblemKind.CHECK,
                    name=service_checks.PROXY,
                    state="Failed",
                    group=group.name,
                    reason=DegradedReason.CHECK_FAILED,
                    effect=FailoverEffect.RISKS_OUTAGE if group.state in OWNING else FailoverEffect.IMPAIRS_SERVICE,
                    fact=fact,
                    advice=hint,
                    cause=error,
                )

    async def close(self, *, keep: bool) -> None:
        self._monitors.close()
        if self._checks is not None:
            self._checks.close()

    def _follow_ownership(self, decision: Decided) -> None:
        owned = decision.before in OWNING
        owns = decision.after in OWNING
        if owns == owned:
            return
        if owns:
            self._owned.add(decision.group)
        else:
            self._owned.discard(decision.group)
        self._update_serving()

    def _update_serving(self) -> None:
        """Begin or end the checks with `when: Owner` of each group."""
        before = self._serving
        self._serving = frozenset(
            group.name
            for group in self._member.desired.core.groups
            if group.name in self._owned and set(group.units).issubset(self._attempted_units(group.name))
        )
        if self._checks is not None:
            for name in before ^ self._serving:
                self._checks.own(name, owns=name in self._serving)

    def _effect(self, group: str, check: Check) -> FailoverEffect:
        if check.of_service:  # a tenant's pods must neither raise an alarm nor hold a rollout back
            return FailoverEffect.NONE
        if check.when == "Owner" and self._member.owns(group):
            return FailoverEffect.RISKS_OUTAGE
        return FailoverEffect.BLOCKS_TAKEOVER if check.on_failure == "Release" else FailoverEffect.RANKS_LOWER

    def _rechecked(self, group: str, number: int, recently_failed: frozenset[str] = frozenset()) -> None:
        self._member.turn(Rechecked(group, number, recently_failed))

    def _checked(self, periodic: Checked, problems: Problems) -> None:
        self._periodic = periodic
        self._problems = problems
        self._member.turn(self._all_results())

    def _shared_target(self, group: str, check: Check) -> str | None:
        """Return the group's address if standbys connect to it in this check, and so test the owner, not themselves."""
        if check.when == "Owner" or not isinstance(check.probe, TcpProbe | HttpProbe):
            return None
        target = str(ipaddress.ip_address(check.probe.address))
        is_shared = any(address.ip == target for address in self._member.desired.core.addresses_of(group))
        return target if is_shared else None

    def _configured(self) -> Iterator[tuple[str, Check]]:
        config = self._member.desired.config
        my_groups = (group for group in config.groups if config.node in group.members)
        return ((group.name, check) for group in my_groups for check in group.checks)

    def _read_carriers(self) -> bool:
        """Evaluate the link checks. Returns whether a result has changed."""
        config = self._member.desired.config
        before = self._carriers
        self._carriers = {}
        for group, check in self._configured():
            if isinstance(check.probe, LinkProbe) and check.immediate and check.runs_on(config.node):
                self._carriers[group, check.name] = probes.link(check.probe, self._links.get)
        return self._carriers != before

    def _all_results(self) -> Checked:
        """Return the verdicts of the periodic and the immediate checks. A check for other nodes counts as passed."""
        results = {group: dict(verdicts) for group, verdicts in self._periodic.results.items()}
        for group, check in self._configured():
            if check.immediate or not check.runs_on(self._member.desired.config.node):
                results.setdefault(group, {})[check.name] = not self._carriers.get((group, check.name))
        return Checked(results, self._periodic.recovering)
