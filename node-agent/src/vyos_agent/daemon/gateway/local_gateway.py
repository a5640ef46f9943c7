"""Examine one gateway on this node: inspect the node, compare it with the other members, and test the owner.

A gateway is a group that forwards its clients' traffic. A standby forwards nothing, so a missing NAT rule would show
only after a failover. To find such faults earlier, each member does three things:

* It *inspects* its own settings and next hops every few seconds. Its heartbeats carry the result, a `Profile`.
* It *compares* that with the peers' profiles. What a peer has and this member lacks is a problem, after GRACE_MS.
* As a standby, it *tests* the owner by sending packets through it (`ForwardingChecks`).

`GatewayComponent` passes `health` to the core, which ranks the members by it, and `problems` to the status. Profiles
also carry *invitations*, by which the owner tells its standbys that a next hop may be probed now (see `next_hop`).
"""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Callable, Collection, Iterator, Mapping

import msgspec

from vyos_agent.core.events import GatewayHealth
from vyos_agent.core.model import MemberId, wire_id
from vyos_agent.core.quick_moves import may_move_quickly
from vyos_agent.core.report import CoreGroupReport
from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.forwarding_check import ForwardingChecks
from vyos_agent.daemon.gateway.next_hop import INVITATION_S
from vyos_agent.daemon.gateway.profile import LocalProfile, NextHop, Profile
from vyos_agent.daemon.gateway.profile_reader import GatewayRole, ProfileReader
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address, ForwardingProbe, Group, NodeConfig
from vyos_api.condition_reasons import DegradedReason, FailoverReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import OWNING
from vyos_api.status.finding import Finding
from vyos_api.status.problems import DIFFERS_MS, Problem

REST_S = 5.0
"""The normal interval of inspections."""
ALERT_S = 1.0
"""The interval that applies for ALERT_MS after any member's profile changes."""
ALERT_MS = 20_000
GRACE_MS: Mapping[str, int] = {
    FailoverReason.STANDBY_UNHEALTHY: 5_000,
    FailoverReason.NOT_FORWARDING: 5_000,
    FailoverReason.VIRTUAL_MAC_UNMATCHED: 5_000,
    FailoverReason.UPLINK_DOWN: 5_000,
    FailoverReason.OTHER: 5_000,  # the sync process, which reads the ruleset, may be busy or restarting
    FailoverReason.UPLINK_IN_USE: 12_000,  # the client of a previous owner may still be stopping
    FailoverReason.NO_UPLINK_ADDRESS: 15_000,
    FailoverReason.NEXT_HOP_UNREACHABLE: 12_000,  # each member probes twice meanwhile
    FailoverReason.CONFIGURATION_DIFFERS: DIFFERS_MS,
    FailoverReason.NO_NAT: DIFFERS_MS,
    FailoverReason.MTU_DIFFERS: DIFFERS_MS,
    FailoverReason.RULESET_DIFFERS: DIFFERS_MS,
}
"""How long a problem must last before it is reported, and before it lowers the rank of an owner. The default is 0."""
SWITCHED_OFF_MS = 300
"""The grace of an owner whose own forwarding has just been switched off, if a move costs its clients nothing. A script
that switches it off and on again, as `sysctl --system` may, is quicker."""
_REPLYING = (NextHop.REPLIES, NextHop.IGNORES_PROBES)
_OWN_FAULTS = frozenset({FailoverReason.NO_NAT, FailoverReason.NOT_FORWARDING})
"""The problems that stay reported even while the peer to compare with is down."""


class LocalGateway:
    """Finds this member's problems as a gateway of one group. Call `update` with each new report of the core."""

    def __init__(
        self,
        profile_reader: ProfileReader,
        config: NodeConfig,
        group: Group,
        *,
        served: Callable[[], Collection[Address]],
        on_change: Callable[[], None],
    ) -> None:
        """`on_change` is called when `health` or `problems` may have changed, but not by `update`."""
        self._profile_reader = profile_reader
        self._config = config
        self._group = group
        self._on_change = on_change
        self._served = served
        self._codec = profile.Codec(group)
        self._invitations: dict[int, bytes] = {}
        """The next hops that this owner invites its standbys to probe, as in `Profile.invitations`."""
        self._accepted: set[int] = set()
        """The invitations in the owner's latest profile."""
        self._report: CoreGroupReport | None = None
        self._results: Mapping[str, bool | None] = {}
        """Whether this member passes each check of the group, by name; None without a verdict."""
        self._mine: LocalProfile | None = None
        """The result of the latest inspection."""
        self._peers: dict[str, Profile] = {}
        """The latest profile of each peer. It is kept while the peer restarts."""
        self._problems: dict[Problem, int] = {}
        """When each current problem was first seen."""
        self._reached_interfaces: frozenset[str] = frozenset()
        """See `GatewayHealth.reached_interfaces`."""
        self._differed: bool | None = None
        """Whether this standby's settings differed from a peer's just after this member failed a forwarding check."""
        self._repairs = 0
        """How often this member's settings have changed in a way that may have ended a failed forwarding check."""
        self._tests = ForwardingChecks(profile_reader.client, on_change)
        self._alert_until_ms = 0
        self._switched_off_until_ms = 0
        """Until then, SWITCHED_OFF_MS replaces the usual grace."""
        self._wake = asyncio.Event()
        self._task = self._start()

    def configure(self, config: NodeConfig, group: Group) -> None:
        """Apply a new configuration of the same group."""
        if config.ignored_chains != self._config.ignored_chains:
            self._task.cancel()  # it may wait for a reading with the old chains, which will never come
            self._task = self._start()
        self._config = config
        self._group = group
        self._codec = profile.Codec(group)
        self._peers = {name: peer for name, peer in self._peers.items() if name in group.members}
        self.inspect_soon()

    def inspect_soon(self) -> None:
        """Inspect this node now, and then every ALERT_S for the next ALERT_MS."""
        self._alert_until_ms = now() + ALERT_MS
        self._wake.set()

    def setting_changed(self) -> None:
        """Inspect this node now if its forwarding may have been switched off, and that would move the group quickly."""
        if self._may_leave_quickly:
            self._wake.set()

    def update(self, report: CoreGroupReport, results: Mapping[str, bool | None]) -> None:
        """Apply the core's latest report, and this member's check results for the group."""
        before = self._report
        self._report = report
        self._results = results
        peers_before = dict(self._peers)
        invitations = self._read_profiles(report)

        if self._mine is not None:
            for key in invitations.keys() - self._accepted:
                self._profile_reader.accept_invitation(self._mine.next_hops.get(key, ""), invitations[key])
        self._accepted = set(invitations)

        if before is None or _relevant(before) != _relevant(report) or peers_before != self._peers:
            self._compare()
            self.inspect_soon()
        self._tests.update(self._group, report, self._peers, results)

    def _read_profiles(self, report: CoreGroupReport) -> dict[int, bytes]:
        """Store the peers' profiles. Their invitations are returned instead, so that they do not count as a change."""
        invitations: dict[int, bytes] = {}
        for name in report.profiles.keys() & self._group.members:
            theirs = self._codec.decode(report.profiles[name])
            if theirs is None:
                continue
            if theirs.invitations:
                invitations |= theirs.invitations
                theirs = msgspec.structs.replace(theirs, invitations={})
            self._peers[name] = theirs
        return invitations

    def close(self) -> None:
        """Stop inspecting and checking."""
        for task in (self._task, *self._tests.running.values()):
            task.cancel()
        self._invitations.clear()

    def health(self) -> GatewayHealth | None:
        """Return the results for the core, or None before the first inspection."""
        if self._mine is None:
            return None
        mine = msgspec.structs.replace(self._mine.profile, invitations=self._invitations)
        owner = self._tests.owner
        if any(map(mine.has_other_ruleset, self._peers.values())):
            mine = msgspec.structs.replace(mine, sketch=profile.sketch(self._mine.firewall))

        # A check that does not apply to the owner counts as passed.
        exempt = {check.name: True for check in self._group.forwarding_checks if owner and not check.runs_on(owner)}
        # A standby's rank drops without a grace period, which is harmless and may prevent a bad failback.
        counted = self._lasting() if self._owns else self._problems
        return GatewayHealth(
            profile=self._codec.encode(mine),
            unfit=any(problem.effect == FailoverEffect.RANKS_LOWER for problem in counted),
            repairs=self._repairs,
            owner=MemberId(wire_id(owner)),
            epoch=self._tests.epoch,
            results=exempt | {check.spec.name: check.passes for check in self._tests.running},
            failed_at_first=any(check.failed_at_first for check in self._tests.running),
            reached_interfaces=self._reached_interfaces,
            awaited_interfaces=self._awaited_interfaces(),
        )

    def _awaited_interfaces(self) -> frozenset[str]:
        """Return the interfaces that spanning tree may still block. A grace period must not hide that ([PORT-14])."""
        in_grace = self._problems.keys() - self._lasting()
        unreachable = (problem for problem in in_grace if problem.state == FailoverReason.NEXT_HOP_UNREACHABLE)
        return frozenset(_interface_of(problem.name) for problem in unreachable) - self._reached_interfaces

    def _track_reached_interfaces(self, mine: LocalProfile) -> None:
        reached = set()
        for number, state in mine.profile.next_hops.items():
            interface = _interface_of(mine.next_hops[number])
            if state in _REPLYING or interface in self._reached_interfaces:
                reached.add(interface)
        self._reached_interfaces = frozenset(reached)

    @property
    def large_sets(self) -> list[str]:
        """The sets of the ruleset whose elements are not compared."""
        return [] if self._mine is None else self._mine.firewall.large_sets

    def replying_next_hops(self) -> Iterator[bytes]:
        """Yield the packed next hops that reply to this member."""
        if self._mine is None:
            return
        for number, state in self._mine.profile.next_hops.items():
            if state in _REPLYING:
                address, *_ = self._mine.next_hops[number].split()  # ADDRESS on INTERFACE
                yield ipaddress.ip_address(address).packed

    def problems(self) -> Iterator[Problem]:
        """Yield the problems that have outlasted GRACE_MS, and the forwarding checks that fail or cannot run."""
        # The comparisons with several peers may have found the same problem.
        lasting = {(problem.state, problem.name): problem for problem in self._lasting()}
        for problem in (*lasting.values(), *self._problems_of_running_checks(), *self._problems_of_failed_checks()):
            yield msgspec.structs.replace(problem, group=self._group.name)

    def _problems_of_running_checks(self) -> Iterator[Problem]:
        """Yield this standby's checks of the owner that have no verdict, or that fail now and then."""
        me = self._config.node
        for running_check in self._tests.running:
            if why := running_check.why_undecided:
                finding = Finding(f"{me} cannot test {self._tests.owner}, because {why.fact}", why.advice)
                effect = FailoverEffect.RISKS_OUTAGE
                if running_check.owner_is_silent:  # this standby may be in the wrong VLAN
                    effect = FailoverEffect.IMPAIRS_SERVICE
                yield profile.problem(FailoverReason.FORWARDING_UNKNOWN, effect, running_check.spec.name, finding)
            elif running_check.passes and running_check.is_intermittent:
                # The user's `fall` decides about a move, and the cause may be the provider or a full uplink.
                cause = f"forwarding through {self._tests.owner} keeps failing for fewer than `fall` runs"
                yield Problem(
                    kind=ProblemKind.GATEWAY,
                    name=running_check.spec.name,
                    state="Intermittent",
                    reason=DegradedReason.CHECK_FAILED,
                    effect=FailoverEffect.NONE,
                    fact=cause,
                    advice="check the provider and that owner, and lower `fall` or use force to move",
                    cause=cause,
                )

    def _problems_of_failed_checks(self) -> Iterator[Problem]:
        """Yield the forwarding checks that this member fails, or failed when it was the owner."""
        me = self._config.node
        for check in self._group.checks:
            if check.name not in self._failed:
                continue
            assert isinstance(check.probe, ForwardingProbe)
            fails = self._results.get(check.name) is False
            cause = f"no reply from {' or '.join(check.probe.addresses[:2])} through {me}"
            hint = "check the provider, this owner's firewall and routes, and that its SNAT address is the group's"
            if not (self._owns and fails):
                cause += " when it was last tested"
                hint = "repair it unless the provider was down, and run vyos-cluster drill"
            failure = Problem(
                kind=ProblemKind.GATEWAY,
                name=check.name,
                state=FailoverReason.FORWARDING_FAILED,
                effect=FailoverEffect.RISKS_OUTAGE if self._owns else FailoverEffect.RANKS_LOWER,
                fact=cause,
                advice=hint,
                cause=cause,
            )
            yield failure
            if fails:  # Degraded lists it like any other health check
                yield msgspec.structs.replace(
                    failure,
                    kind=ProblemKind.CHECK,
                    state="Failed",
                    reason=DegradedReason.CHECK_FAILED,
                    effect=FailoverEffect.NONE,
                )

    @property
    def _owns(self) -> bool:
        return self._report is not None and self._report.state in OWNING

    @property
    def _may_leave_quickly(self) -> bool:
        """Without connection sync, a move breaks the connections that a short outage would only delay."""
        is_quick = may_move_quickly(self._group, self._config.keepalive_ms, self._config.dead_ms)
        return is_quick and self._group.connection_sync is not None and self._owns

    @property
    def _failed(self) -> frozenset[str]:
        """The names of the forwarding checks that the core remembers as failed by this member."""
        configured = frozenset(check.name for check in self._group.forwarding_checks)
        return configured.intersection(self._report.failed_forwarding if self._report else ())

    def _lasting(self) -> Iterator[Problem]:
        """Yield the problems that have outlasted GRACE_MS."""
        checks = self._group.forwarding_checks
        forwards = self._owns and bool(checks) and all(self._results.get(check.name) for check in checks)
        for problem, since_ms in self._problems.items():
            needless = forwards and problem.state == FailoverReason.NO_NAT  # the standby's NAT rule is superfluous
            if now() - since_ms >= self._grace_ms(problem) and not needless:
                yield problem

    def _grace_ms(self, problem: Problem) -> int:
        if problem.state == FailoverReason.NOT_FORWARDING and now() < self._switched_off_until_ms:
            return SWITCHED_OFF_MS
        return GRACE_MS.get(problem.state, 0)

    def _start(self) -> asyncio.Task[None]:
        name = f"inspection of {self._config.cluster}/{self._group.name}"
        return background.start(name, self._repeat, self._withdraw_profile)

    def _withdraw_profile(self) -> None:
        """Publish an empty profile. Without any, an error in an inspection would keep this member from being ready."""
        finding = Finding(f"{self._config.node} cannot examine itself", "see its agent's log")
        error = profile.problem(FailoverReason.OTHER, FailoverEffect.RISKS_OUTAGE, "", finding)
        self._mine = LocalProfile(Profile(), link_problems=(error,))
        self._problems = {error: self._problems.get(error, now())}
        self._on_change()

    async def _repeat(self) -> None:
        while True:
            self._wake.clear()
            await self._inspect()
            self._on_change()
            await background.wait(self._wake, ALERT_S if now() < self._alert_until_ms else REST_S)

    async def _inspect(self) -> None:
        is_failed_standby = bool(self._failed) and not self._owns
        before = self._mine
        mine = await self._profile_reader.inspect(self._group, self._config, self._role())
        self._mine = mine
        self._track_reached_interfaces(mine)
        if before is None or before.profile != mine.profile:
            self._alert_until_ms = now() + ALERT_MS
        self._compare()
        # Only this node's own change counts: a peer that begins to forward on one more interface is no emergency.
        if before is not None and self._may_leave_quickly and _has_stopped_forwarding(before.profile, mine.profile):
            self._switched_off_until_ms = now() + GRACE_MS[FailoverReason.NOT_FORWARDING]
            asyncio.get_running_loop().call_later((SWITCHED_OFF_MS + 1) / 1000, self._wake.set)

        if is_failed_standby and before is not None:
            self._count_repair(before.profile, mine.profile)
        else:
            self._differed = None

    def _count_repair(self, before: Profile, mine: Profile) -> None:
        """Notice that an administrator may have repaired this member, after it failed a forwarding check as the owner.

        Nobody tests a standby, so the core remembers the failure. A higher `_repairs` makes it forget.
        """
        if self._differed is None:  # changes up to this point are the fault, not a repair
            self._differed = any(map(mine.has_other_settings, self._peers.values()))
        elif mine.has_other_settings(before):
            # Settings that work on the owner were not the cause ([GATEWAY-5]).
            owner_fails = any(check.passes is False for check in self._tests.running)
            if self._differed or owner_fails:
                self._repairs += 1

    def _role(self) -> GatewayRole:
        report = self._report
        peers = []
        if report is not None:
            living = report.profiles.keys() & self._peers.keys()
            peers = [self._peers[name] for name in living if self._owns or name == report.owner]
        return GatewayRole(owns=self._owns, served=self._served, peers=peers, invite=self._invite)

    def _invite(self, next_hop: int, mac: bytes) -> None:
        """Invite a probe for a moment. If that frame is lost, a later one must not deliver a stale invitation."""

        def withdraw() -> None:
            if self._invitations.pop(next_hop, None):
                self._on_change()

        if len(self._invitations) < profile.INVITATIONS_MAX:
            self._invitations[next_hop] = mac
            asyncio.get_running_loop().call_later(INVITATION_S, withdraw)
            self._on_change()

    def _compare(self) -> None:
        """Compare this member's profile with the owner's, or with all peers' if no other member is the owner."""
        if self._mine is None or self._report is None:
            return
        group = self._group
        me = self._config.node
        owner = self._report.owner
        problems = list(profile.own_problems(group, me, self._mine, self._config.port))
        peers = [owner] if owner in self._peers else sorted(self._peers)
        for peer in peers:
            theirs = self._peers[peer]
            compared = list(profile.compare(group, me, self._mine, peer, theirs))
            compared += profile.compare_rulesets(me, self._mine, peer, theirs, owns=self._owns)
            is_alive = peer in self._report.profiles
            problems += (problem for problem in compared if is_alive or problem.state in _OWN_FAULTS)

        since_ms = {_identity(problem): at_ms for problem, at_ms in self._problems.items()}
        self._problems = {problem: since_ms.get(_identity(problem), now()) for problem in problems}


def _has_stopped_forwarding(before: Profile, after: Profile) -> bool:
    forwarded = {number for number, interface in before.interfaces.items() if interface.forwards}
    return any(number in forwarded and not interface.forwards for number, interface in after.interfaces.items())


def _interface_of(next_hop: str) -> str:
    """Return the interface in "ADDRESS on INTERFACE". Without a carrier, a next hop's name and the result are empty."""
    return next_hop.rpartition(" ")[2]


def _identity(problem: Problem) -> tuple[str, str, str]:
    """Return what makes a problem the same one. A new message does not restart its grace period."""
    return problem.state, problem.name, problem.effect


def _relevant(report: CoreGroupReport) -> object:
    """Return the parts of a report whose change calls for a new inspection."""
    return report.owner, report.state in OWNING, report.addresses, report.profiles.keys(), report.failed_forwarding
