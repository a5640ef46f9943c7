"""Run the host services that the core asks for, and report the units that this node cannot control."""

from __future__ import annotations

from collections.abc import Iterator

from vyos_agent.core.effects import Effect, Serve
from vyos_agent.core.events import Served
from vyos_agent.core.ownership.waits import NoMove
from vyos_agent.core.report import CoreGroupReport
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.transport.send_results import SendResults
from vyos_api import host_units
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import Liveness, Serving, State
from vyos_api.status.problems import Problem


class ServiceComponent(Component):
    """The host services of one cluster."""

    def __init__(self, member: LocalMember, services: HostServices, send_results: SendResults) -> None:
        self._member = member
        self._send_results = send_results
        name = member.desired.config.cluster
        self.units = services.open(name, self._served, member.crashed, self._changed)
        """The host services. The cluster renews their leases after each heartbeat that it sends."""
        self._dead_before_failure: dict[str, set[str]] = {}
        """By group, the peers that were dead when its services last had no failure and a valid lease."""

    def configure(self) -> list[Served]:
        return self.units.configure(self._member.desired.core)

    def perform(self, effect: Effect, at_ms: int) -> None:
        if isinstance(effect, Serve):
            self.units.serve(effect.running)
            self._member.notify(Change.SERVICES)

    def observe(self, notice: Notice) -> None:
        if notice is Change.REPORT:
            for report in self._member.node.report().groups:
                # A unit that the lease stops counts as failed only when it has stopped, which can take many seconds.
                if report.services is not Serving.FAILED and not self.units.lease_has_expired(report.name):
                    self._dead_before_failure[report.name] = self._dead_peers()
                if self._keeps_group(report):
                    self.units.restart_at_once(report.name)

    def _served(self, result: Served) -> None:
        self._member.turn(result)
        self._member.notify(Change.SERVICES)

    def _changed(self) -> None:
        self._member.problems_changed()
        self._member.notify(Change.SERVICES)

    def _keeps_group(self, report: CoreGroupReport) -> bool:
        """Return whether this member serves a group with a fault, because no other member can take it.

        Hearing no standby is not enough. If a firewall blocks the heartbeats, a standby has taken over and runs the
        services. This member then cannot send, or leaves the addresses to that standby. A peer that has fallen silent
        since the services stopped may also run them, on the other side of a partition.
        """
        has_no_candidate = report.wait in (NoMove.NO_STANDBY, NoMove.NO_CANDIDATE, NoMove.CANNOT_FORWARD)
        is_sending = self._send_results.is_sending
        newly_dead = self._dead_peers() - self._dead_before_failure.get(report.name, set())
        peer_may_serve = not is_sending or bool(report.withheld) or bool(newly_dead)
        return report.state is State.OWNER and has_no_candidate and not peer_may_serve

    def _dead_peers(self) -> set[str]:
        return {peer.name for peer in self._member.node.peers() if peer.state is Liveness.DEAD}

    def problems(self) -> Iterator[Problem]:
        me = self._member.desired.core.me
        failures = self.units.failures
        for report in self._member.node.report().groups:
            if report.services in (Serving.FAILED, Serving.ABSENT):
                continue  # the core reports a failure, but only while it lasts
            if delayed := self.units.delayed(report.name):
                yield Problem(
                    kind=ProblemKind.SERVICE,
                    name="",
                    state=Serving.FAILED,
                    group=report.name,
                    reason=DegradedReason.SERVICE_FAILED,
                    effect=FailoverEffect.RISKS_OUTAGE,
                    fact=f"a host service is down on {me}, because {delayed}",
                    advice="restart it, or lower its RestartSec",
                    cause=delayed,
                )
            elif report.name in failures:  # on a standby, nothing tests the unit again
                yield Problem(
                    kind=ProblemKind.SERVICE,
                    name="",
                    state=Serving.FAILED,
                    group=report.name,
                    reason=DegradedReason.SERVICE_FAILED,
                    effect=FailoverEffect.IMPAIRS_SERVICE,
                    fact=f"a host service failed when {me} last ran it ({failures[report.name]})",
                    advice="repair it, then clear this with vyos-cluster force active there, or with "
                    "vyos-cluster drill",
                    cause=failures[report.name],
                )
        for group, units in self.units.forbidden.items():
            for unit, why in units.items():
                yield Problem(
                    kind=ProblemKind.SERVICE,
                    name=unit,
                    state=host_units.NOT_ALLOWED,
                    group=group,
                    reason=DegradedReason.SERVICE_NOT_ALLOWED,
                    effect=FailoverEffect.IMPAIRS_SERVICE,
                    fact=f"{me} neither starts nor stops {unit}, because {why}",
                    advice=host_units.hint(why),
                    cause=why,
                )
        for group, findings in self.units.triggered.items():
            for unit, finding in findings.items():
                yield Problem(
                    kind=ProblemKind.SERVICE,
                    name=unit,
                    state=host_units.TRIGGERED,
                    group=group,
                    reason=DegradedReason.SERVICE_TRIGGERED,
                    effect=FailoverEffect.NONE,
                    fact=f"{me} cannot confine {unit} to the owner, because {finding.fact}",
                    advice=finding.advice,
                )

    async def close(self, *, keep: bool) -> None:
        await self.units.close(keep=keep)
