"""Build the daemon's report of one cluster.

The report lists problems, but only counts healthy items, so that the status of a healthy cluster does not change.

kube-sync writes this report to the VyosCluster's status. Its inputs are the cluster's configuration (`config`), the
core's form of it (`core`), and the core's own report (`report`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

import msgspec

from vyos_agent.core.model import Config
from vyos_agent.core.report import CoreGroupReport, FastTakeoverReport, NodeReport, PeerReport
from vyos_agent.daemon.process.clock import Calendar
from vyos_agent.daemon.telemetry import core_problems
from vyos_api import host_units, service_checks
from vyos_api.agent import control_protocol as protocol
from vyos_api.agent.node_config import Group, NodeConfig
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import AddressProblem, FailoverEffect, ProblemKind
from vyos_api.states import OWNING, LinkProblem, Liveness, Serving, State, WitnessState
from vyos_api.status.problems import Problem

KINDS: tuple[str, ...] = tuple(ProblemKind)


class ClusterReporter:
    """Builds one cluster's reports, and keeps the wall-clock time of everything in them."""

    def __init__(
        self,
        exists: Callable[[str], bool],
        clock: Callable[[], int],
        uplinks: Callable[[Group], tuple[str, ...]] = lambda _: (),
    ) -> None:
        """`exists(name)` returns whether an interface exists, and `uplinks(group)` the addresses on its uplinks."""
        self._uplinks = uplinks
        self._exists = exists
        self._clock = clock
        self._calendar = Calendar()
        """Converts each time to wall-clock time once, so that it is the same in every report."""
        self._used: set[object] = set()
        """The calendar's keys in the current report. The others are forgotten."""
        self._witness: str | None = None
        """The WitnessState that was last reported."""

    def build(
        self,
        config: NodeConfig,
        core: Config,
        report: NodeReport,
        problems: Sequence[Problem],
        *,
        is_silenced: bool = False,
    ) -> protocol.ClusterReport:
        """Return the report. It contains the numbers of the heartbeat keys, never the keys.

        `problems` are the problems that the core does not know of, in any order and without times. Those of the kind
        Interface say why a link cannot carry heartbeats. `is_silenced` is whether no link has accepted a heartbeat for
        a dead interval.
        """
        self._used = set()
        forbidden = {(problem.group, problem.name) for problem in problems if problem.state == host_units.NOT_ALLOWED}
        units: dict[str, tuple[str, ...]] = {}
        for group in config.groups:
            units[group.name] = tuple(unit for unit in group.units if (group.name, unit) not in forbidden)
        uplinks = {group.name: self._uplinks(group) for group in config.groups if group.uplinks}
        votes = self._votes(report)  # this updates `_witness`, which `_problems` reads

        built = protocol.ClusterReport(
            cluster=config.cluster,
            uid=config.uid,
            generation=report.generation,
            keys=protocol.KeyNumbers(core.keyring.send_id, tuple(core.keyring.keys)),
            groups=tuple(
                self._group(g, units.get(g.name, ()), uplinks.get(g.name), _undecided(core, report, g.name))
                for g in report.groups
            ),
            peers=_count([peer.state is Liveness.ALIVE for peer in report.peers]),
            monitors=_count(report.monitors.values()),
            interfaces=_count(report.interfaces.values()),
            checks=_checks(report),
            votes=votes,
            fast_takeover=self._fast_takeover(report.fast_takeover) if report.fast_takeover else None,
            problems=self._problems(core, report, _relevant(core.me, report, problems, is_silenced=is_silenced)),
        )
        self._calendar.keep(self._used)
        return built

    def _fast_takeover(self, report: FastTakeoverReport) -> protocol.FastTakeoverState:
        if (last := report.false_takeover) is None:
            return protocol.FastTakeoverState(report.state)
        return protocol.FastTakeoverState(report.state, last.count, self._wall_ms(last, last.at_ms), last.silence_ms)

    def _votes(self, report: NodeReport) -> protocol.Votes | None:
        """Return the votes. The witness's last result stays during a retry, so that the status does not flap."""
        quorum = report.quorum
        if quorum is None:
            self._witness = None
            return None
        denied = self._witness in (WitnessState.REFUSED, WitnessState.UNREACHABLE)
        if not (denied and quorum.witness is WitnessState.ASKED):
            self._witness = quorum.witness
        return protocol.Votes(quorum.votes, quorum.needed, self._witness)

    def _group(
        self,
        group: CoreGroupReport,
        units: tuple[str, ...],
        uplinks: tuple[str, ...] | None,
        undecided: tuple[str, ...],
    ) -> protocol.GroupReport:
        return protocol.GroupReport(
            name=group.name,
            state=group.state,
            owner=group.owner,
            epoch=group.epoch or None,
            since_ms=self._wall_ms(("group", group.name, group.since_ms), group.since_ms),
            reason=group.reason,
            addresses=tuple(address.text for address in group.addresses),
            services=units if group.services is Serving.RUNNING else (),
            in_sync=group.in_sync,
            connections_lost=group.connections_lost,
            favored=group.favored,
            uplinks=() if uplinks and group.state not in OWNING else uplinks,
            undecided=undecided,
        )

    def _problems(self, core: Config, report: NodeReport, of_daemon: Iterable[Problem]) -> tuple[Problem, ...]:
        listening = any(g.state is State.LISTENING for g in report.groups)
        problems = [self._peer(p) for p in report.peers if _is_missed(p, listening=listening)]
        for problem in (*core_problems.find(core, report, self._exists, self._witness), *of_daemon):
            identity = (problem.kind, problem.group, problem.name, problem.state, problem.message)
            problems.append(msgspec.structs.replace(problem, since_ms=self._wall_ms(identity, None)))
        return tuple(sorted(problems, key=lambda p: (_position(p.kind), p.group, p.name, p.state)))

    def _peer(self, peer: PeerReport) -> Problem:
        since_ms = self._wall_ms(("peer", peer.name, peer.state, peer.since_ms), peer.since_ms)
        # It has no message, because 63 of them must fit into this member's share of the status.
        return Problem(ProblemKind.PEER, peer.name, peer.state, since_ms=since_ms, effect=FailoverEffect.NONE)

    def _wall_ms(self, key: object, at_ms: int | None) -> int:
        """Return the wall-clock time of the fact that `key` names. Without `at_ms`, that is its first report."""
        self._used.add(key)
        return self._calendar.wall_ms(key, self._clock() if at_ms is None else at_ms)


def _position(kind: str) -> int:
    return KINDS.index(kind) if kind in KINDS else len(KINDS)


def _undecided(core: Config, report: NodeReport, name: str) -> tuple[str, ...]:
    """Return the monitors and the health checks of a group that have no result yet."""
    monitors = (monitor for group in core.groups if group.name == name for monitor in group.monitors)
    checks = (check for check, passes in report.checks.get(name, {}).items() if passes is None)
    return (
        *(monitor for monitor in monitors if report.monitors.get(monitor) is None),
        *(check for check in checks if not check.startswith(service_checks.PREFIX)),
    )


def _checks(report: NodeReport) -> protocol.Count | None:
    """Return how many checks pass. Without checks, return None, so that the status omits the count."""
    results = [passes for checks in report.checks.values() for passes in checks.values()]
    return _count(results) if results else None


def _count(results: Collection[bool | None]) -> protocol.Count:
    """Return how many results are True, and how many there are."""
    return protocol.Count(list(results).count(True), len(results))


def _relevant(me: str, report: NodeReport, of_daemon: Sequence[Problem], *, is_silenced: bool) -> Iterator[Problem]:
    """Yield the problems that were observed outside the core, if they matter in its current state."""
    withheld = {address.text for group in report.groups for address in group.withheld}
    of_links = [problem for problem in of_daemon if problem.kind == ProblemKind.INTERFACE]
    if report.mute or (is_silenced and report.peers):  # no link carries this member's heartbeats
        # While it hears a peer, the core still counts this member as a candidate, although no peer does.
        effect = FailoverEffect.BLOCKS_TAKEOVER if report.mute else FailoverEffect.RISKS_OUTAGE
        hint = "look at the node's firewall and log"
        unexplained = Problem(ProblemKind.INTERFACE, "", "Refused", fact=f"{me} cannot send heartbeats", advice=hint)
        for problem in of_links or [unexplained]:
            yield msgspec.structs.replace(
                problem, kind=ProblemKind.HEARTBEAT, reason=DegradedReason.NO_HEARTBEAT_LINK, effect=effect
            )
    else:  # the core reports these two states, for all interfaces
        yield from (problem for problem in of_links if problem.state not in ("Missing", "Down"))
    has_wrong_secret = any(problem.kind == ProblemKind.AUTHENTICATION for problem in of_daemon)
    failed = {problem.name for problem in of_daemon if problem.state == AddressProblem.FAILED}
    for problem in of_daemon:
        if problem.state == AddressProblem.UNUSABLE and problem.name in failed:
            continue  # the prediction has come true
        if has_wrong_secret and problem.state == LinkProblem.BLOCKED:
            continue  # heartbeats do arrive
        is_outdated = problem.state == AddressProblem.IN_USE and problem.name not in withheld  # only an owner probes
        if problem.kind != ProblemKind.INTERFACE and not is_outdated:
            yield problem


def _is_missed(peer: PeerReport, *, listening: bool) -> bool:
    """Return whether a peer is reported as a problem. An unheard peer is not reported while this member listens."""
    if peer.state in (Liveness.ALIVE, Liveness.LISTENING):
        return False
    return peer.state is not Liveness.UNHEARD or not listening
