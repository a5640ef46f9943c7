"""Whether this member forwards the traffic of one group, as its standbys observe it (docs/protocol.md, section 30).

A router can send heartbeats and still forward nothing, for example without its NAT rule. So the standbys run the
*forwarding checks* through the owner, as clients would, and state the results in their frames.

Only an owner can be tested, and a failure does not show whether the owner or the provider is at fault. So each member
remembers the results of its last ownership, and states them in its `Health`. The ordinary ranking does the rest: a
failing owner hands over to a member that has not been tried, and if there is none, to the member that last passed.
For example, the provider fails while r1 is the owner:

    r1 fails the checks        r2 has fewer `failures`, and gets the group.
    r2 fails them, too         The failures are equal, but r2 is `not_last` to have passed. The group returns to r1.
    every 10 minutes           r2's failures stop counting, so it is tried again.
    r1 has passed for 30 s     The outage is over. Both had failed, so it was the provider, and r2 forgets its failure.

Had r2 passed, the fault would be r1's. r1 would stay `suspect` after the outage, because `autoFailback` would
otherwise move the group back and forth. A standby cannot prove that it works again, so it forgets a failure when there
is a sign of a repair: an edit, a change of its settings, or the end of a fault that explains the failure (`_Cause`).

That blame may be wrong: the provider's outage may have ended just as the group moved. So r1 gets one `_Trial`.

One sign needs no test: a member is `unfit` if it lacks NAT, IP forwarding or a reachable next hop that another one has.

Before each decision, `Groups` calls `record_cause` and then `update`.
"""

from __future__ import annotations

import dataclasses
import enum

from vyos_agent.core.election.ranking import Claim, strongest
from vyos_agent.core.election.snapshot import GroupView, Standing
from vyos_agent.core.events import GatewayHealth
from vyos_agent.core.member_health import Health
from vyos_agent.core.model import NEVER_MS, Damage, MemberId, Verdict
from vyos_api.agent.node_config import Group
from vyos_api.states import OWNING, State

RETRY_MS = 600_000
"""How long an owner keeps a group after all members have failed its forwarding checks ([GATEWAY-4])."""
RECOVERY_MS = 30_000
"""An outage ends once an owner has passed its checks for this long, so a flapping provider causes no more moves."""
CAUSE_MS = 15_000
"""A fault of this member that is found this soon after a failed check is taken for its cause ([GATEWAY-5])."""
DIAL_MS = 30_000
"""How long a new owner may wait for an uplink address. A DHCP client sends four requests in this time (RFC 2131 section
4.1)."""


@dataclasses.dataclass(slots=True)
class _LastPass:
    """The member that was last seen to pass. If all members fail, the group waits there for the provider."""

    member: MemberId | None = None
    is_current: bool = False
    """Whether that pass is also the latest thing known about that member's forwarding. On a lossy LAN the checks have
    no result, and an old pass would keep the group on a member that no longer forwards."""

    def standing(self, view: GroupView) -> Standing | None:
        """Return what that member states, if it is a living peer."""
        return None if self.member is None else view.standings.get(self.member)


@dataclasses.dataclass(slots=True)
class _Outage:
    """Which members have failed in the present outage, and when that ends for this standby ([GATEWAY-4])."""

    was_tried: bool = False
    """Whether this member has failed, and must not be tried again yet."""
    also_failed: set[MemberId] = dataclasses.field(default_factory=set)
    """The other owners that have failed. If one of them recovers, the provider was probably at fault."""
    owner: MemberId | None = None
    retry_ms: int = NEVER_MS
    """When `owner` will have had the group for RETRY_MS."""
    recovered_ms: int = NEVER_MS
    """When `owner` will have passed for RECOVERY_MS; NEVER_MS while it does not pass."""


@dataclasses.dataclass(slots=True)
class _Cause:
    """A fault of this member, such as a broken port, that explains its failed checks.

    A standby can see this fault end. Without that, it would stay blamed after the repair.
    """

    awaits_repair: bool = False
    """Whether such a fault was found in time, and has not ended yet."""
    found_by_ms: int = 0
    """A fault that is found later is unrelated to the failed checks, so its end must not bring the group back."""
    excused_until_ms: int = 0
    """Until when failures are ignored after the fault has ended. A check needs several runs to pass again, and would
    meanwhile blame a healthy member."""


class _Stage(enum.Enum):
    UNUSED = enum.auto()
    AWAITED = enum.auto()
    RUNNING = enum.auto()
    FAILED = enum.auto()


@dataclasses.dataclass(slots=True)
class _Trial:
    """The one more chance of a member that has failed the checks ([GATEWAY-9]).

    For example, r1 has failed them, and the new owner r2 passes:

        AWAITED   r1 gets no failback. But if r2 has any fault, such as an unplugged second LAN, r1 ranks first.
        RUNNING   r1 has got the group, and waits for r2's results.
        FAILED    r1 has failed again. The group returns to r2, and there is no second trial.
        UNUSED    r1 has passed, or has forgotten its failure after a repair.

    The trial also fails if r2 gets no result in time, as when its own LAN port loses packets: r2 has served the
    clients somewhat, and r1 may not serve them at all.
    """

    stage: _Stage = _Stage.UNUSED
    deadline_ms: int = NEVER_MS
    """From then on, a check that this owner has failed before counts as failed while it has no result."""

    @property
    def is_undecided(self) -> bool:
        return self.stage in (_Stage.AWAITED, _Stage.RUNNING)

    @property
    def has_begun(self) -> bool:
        return self.stage in (_Stage.RUNNING, _Stage.FAILED)


class Forwarding:
    """This member's current and past results of the forwarding checks of one group."""

    def __init__(self) -> None:
        self.results: dict[str, bool | None] = {}
        """Whether this member passes each forwarding check; None on the owner until a standby has a result."""
        self.failed: frozenset[str] = frozenset()
        """The forwarding checks that this member failed when it was last tested."""
        self.health = Health()
        """The part of this member's health that follows from forwarding. `Groups` adds ports, checks and monitors."""
        self.passes = False
        """Whether this member is the owner, and passes all forwarding checks."""
        self.verdict: Verdict | None = None
        """The results of this standby's forwarding checks through the owner."""
        self.gateway_health = GatewayHealth()
        self._circumstances: object = None
        """The configuration and the number of repairs to which `failed` applies."""
        self._at_fault = False
        """Whether another member has passed the checks that this member failed. Without this, the provider's next
        outage would make a broken standby forget its failure."""
        self._trial = _Trial()
        self._last_pass = _LastPass()
        self._outage = _Outage()
        self._cause = _Cause()

    def update(
        self, group: Group, state: State, claim: Claim, list_hash: int, view: GroupView, now: int, latest: GatewayHealth
    ) -> None:
        """Update all attributes. `claim` and `list_hash`, which identifies the checks, are this member's."""
        names = [check.name for check in group.forwarding_checks]
        circumstances = group.addresses, group.objects, group.forwarding_checks, latest.repairs
        if circumstances != self._circumstances:
            self._circumstances = circumstances
            self._forget()

        self.gateway_health = latest
        is_excused = now < self._cause.excused_until_ms
        self.verdict = _verdict(latest, names, is_excused=is_excused) if state is State.STANDBY else None
        if state in (State.OWNER, State.ASKING):
            self._run_trial(group, list_hash, view, now)
            self._collect_results(names, claim, list_hash, view, now)
            self._judge_trial(view)
            self._record_own_outcome(claim.owner, now)
        elif state not in OWNING:  # an owner that is giving the group away keeps its last results
            self._watch_owner(view, now)
            self._await_trial(view)
            self.results = {name: name not in self.failed for name in names}
            self.passes = False
        self.health = self._current_health(state, claim.owner, view)

    def record_cause(self, group: Group, now: int, *, is_present: bool, is_doubted: bool) -> None:
        """Forget the failed checks when the fault that explains them has ended ([GATEWAY-5]).

        `is_present` is whether this member has a broken port, or lacks NAT, IP forwarding or a next hop. `is_doubted`
        is whether the members lose many frames on a port. From a trial on, that is no cause: it may be the very fault
        of the peer that led to the trial, and each move hides it for a moment, which would look like a repair.
        """
        was_unfit = self.gateway_health.unfit  # until this decision; a doubt that lingers must not hide that repair
        if is_present or (is_doubted and not was_unfit and not self._trial.has_begun):
            if not self.failed or now < self._cause.found_by_ms:
                self._cause.awaits_repair = True
        elif self._cause.awaits_repair:
            self._cause.awaits_repair = False
            self._forget()
            rises_ms = (check.rise * check.interval_ms + check.timeout_ms for check in group.forwarding_checks)
            self._cause.excused_until_ms = now + max(rises_ms, default=0)

    def due_ms(self) -> tuple[int, ...]:
        """When to call `update` again if no event comes before."""
        if self.failed or self._outage.also_failed:
            outage = self._outage
            return self._cause.excused_until_ms, outage.retry_ms, outage.recovered_ms, self._trial.deadline_ms
        return (self._cause.excused_until_ms,)

    def _current_health(self, state: State, me: MemberId, view: GroupView) -> Health:
        failures = list(self.results.values()).count(False)
        counted = failures if state in OWNING or self._outage.was_tried else 0
        has_passed_last = self._last_pass.member == me
        damage = Damage.NONE
        # A passed check shows that a difference in the settings does not cut all clients off.
        if self.gateway_health.unfit and not (has_passed_last and self._last_pass.is_current):
            damage = Damage.UNFIT
        elif self._is_outdone(view) and not self._trial.is_undecided:
            damage = Damage.OUTDONE
        return Health(
            damage=damage,
            failures=counted,
            not_last=counted > 0 and not has_passed_last,
            suspect=failures > 0,
            unfit=self.gateway_health.unfit,
            awaits_trial=self._trial.is_undecided and state not in OWNING,
        )

    def _is_outdone(self, view: GroupView) -> bool:
        """Whether this member has failed a check, while the last member to pass is a peer with only port damage.

        Damaged ports rank before failed checks. Without more damage of its own, a member that forwards nothing would
        therefore keep the group from one that only loses some packets. An outdated pass counts only if `_at_fault`.
        """
        other = self._last_pass.standing(view)
        if not self.failed or other is None or not other.entry.health.has_only_port_damage:
            return False
        return self._at_fault or self._last_pass.is_current

    def _collect_results(self, names: list[str], claim: Claim, list_hash: int, view: GroupView, now: int) -> None:
        """Collect the standbys' results for this claim. One pass outweighs all failures ([GATEWAY-2])."""
        # Bit i stands for the check `names[i]`.
        passed = 0
        failed = 0
        for standing in view.standings.values():
            verdict = standing.entry.verdict if standing.entry.list_hash == list_hash else None
            if verdict is not None and (verdict.owner, verdict.epoch) == (claim.owner, claim.epoch):
                passed = passed | verdict.passed
                failed = failed | verdict.failed
        if now < self._cause.excused_until_ms:
            failed = 0
        if passed:  # any other check may be on a LAN that the standby has lost
            self._trial.deadline_ms = NEVER_MS
        is_overdue = now >= self._trial.deadline_ms

        self.results = {}
        for index, name in enumerate(names):
            if passed & (1 << index):
                self.results[name] = True
            elif failed & (1 << index) or (is_overdue and name in self.failed):
                self.results[name] = False
            else:
                self.results[name] = None
        # An earlier failure stands until the check has a new result.
        self.failed = frozenset(
            name for name, result in self.results.items() if result is False or (result is None and name in self.failed)
        )

    def _record_own_outcome(self, me: MemberId, now: int) -> None:
        """Remember whether this owner passes or fails."""
        passed_before = self.passes
        self.passes = bool(self.results) and all(self.results.values())
        # An earlier pass is outdated now. If the checks still pass, a new one is recorded below.
        if self._last_pass.member == me and (passed_before or self.failed):
            self._last_pass.is_current = False
        self._outage.was_tried = bool(self.failed)
        self._outage.owner = me
        self._outage.recovered_ms = NEVER_MS
        if self.failed:
            self._cause.found_by_ms = now + CAUSE_MS
        if self.passes:
            self._last_pass.member = me
            self._last_pass.is_current = True
            self._at_fault = False
            self._trial.stage = _Stage.UNUSED
            self._outage.also_failed.clear()

    def _watch_owner(self, view: GroupView, now: int) -> None:
        """Watch how the owner does, to learn whether this member's own failure was the provider's."""
        claim = strongest(view.claims)
        if claim is None or claim.owner not in view.standings:
            return
        owner = view.standings[claim.owner].entry
        if claim.owner != self._outage.owner:
            self._outage.owner = claim.owner
            self._outage.retry_ms = now + RETRY_MS
            self._outage.recovered_ms = NEVER_MS

        # A short outage may end before the new owner's check has failed often enough to count.
        failed_at_first = self.gateway_health.failed_at_first and self.gateway_health.owner == claim.owner
        if owner.health.failures or failed_at_first:
            self._outage.also_failed.add(claim.owner)
        if owner.forwards:
            self._last_pass.member = claim.owner
            self._last_pass.is_current = True
        elif owner.health.failures and claim.owner == self._last_pass.member:
            self._last_pass.is_current = False

        if owner.forwards:
            self._outage.recovered_ms = min(self._outage.recovered_ms, now + RECOVERY_MS)
        else:
            self._outage.recovered_ms = NEVER_MS
        if now >= min(self._outage.retry_ms, self._outage.recovered_ms):
            self._outage.was_tried = False
        if now >= self._outage.recovered_ms:
            if claim.owner in self._outage.also_failed and not self._at_fault:  # the provider had failed ([GATEWAY-5])
                self._forget()
            self._at_fault = bool(self.failed)
            self._outage.also_failed.clear()

    def _forget(self) -> None:
        self.failed = frozenset()
        self._outage.was_tried = False
        self._at_fault = False
        self._trial.stage = _Stage.UNUSED

    # -- the trial, in the order of its stages ([GATEWAY-9])

    def _await_trial(self, view: GroupView) -> None:
        """Decide whether this standby awaits a trial. One that has ended without a result does not count."""
        self._trial.deadline_ms = NEVER_MS
        if self._trial.stage is not _Stage.FAILED:
            self._trial.stage = _Stage.AWAITED if self._is_worth_a_trial(view) else _Stage.UNUSED

    def _is_worth_a_trial(self, view: GroupView) -> bool:
        """Whether this standby has failed, and a trial would not just meet an outage of the provider."""
        if not self.failed:
            return False
        claim = strongest(view.claims)
        if claim is None or claim.owner not in view.standings:  # the owner may have released the group for the trial
            return self._trial.is_undecided
        owner = view.standings[claim.owner].entry.health
        if self._outage.was_tried:
            return self._last_pass.member == claim.owner and self._last_pass.is_current
        return owner.is_damaged or not owner.failures

    def _run_trial(self, group: Group, list_hash: int, view: GroupView, now: int) -> None:
        """Begin the trial that this owner has awaited. It has a deadline while the previous owner could see it pass."""
        if self._trial.stage is _Stage.AWAITED:
            self._enter_trial_stage(_Stage.RUNNING)
            self._trial.deadline_ms = now + _trial_ms(group)
        if not self._trial.has_begun or not _can_run_checks(self._last_pass.standing(view), list_hash):
            self._trial.deadline_ms = NEVER_MS

    def _judge_trial(self, view: GroupView) -> None:
        """Fail this owner's trial if a check fails."""
        if False not in self.results.values():
            return
        # A member that has got the group because of another's ports has had its trial, also without an earlier blame.
        if self._trial.stage is _Stage.RUNNING or (self._trial.stage is _Stage.UNUSED and self._is_outdone(view)):
            self._enter_trial_stage(_Stage.FAILED)

    def _enter_trial_stage(self, stage: _Stage) -> None:
        """Enter a stage in which `record_cause` ignores doubts. That must not look like the repair of one."""
        self._trial.stage = stage
        self._cause.awaits_repair = False


def _can_run_checks(standby: Standing | None, list_hash: int) -> bool:
    """Whether a peer is able to test this owner with the checks that `list_hash` identifies."""
    return (
        standby is not None
        and not standby.peer.leaving
        and standby.entry.state is not State.LISTENING
        and standby.entry.list_hash == list_hash
        and standby.entry.health.major_damage < Damage.TOTAL
    )


def _trial_ms(group: Group) -> int:
    """Return the time for twice the runs that a verdict needs, because a lossy LAN spoils some of them."""
    verdicts_ms = (check.fall * max(check.interval_ms, check.timeout_ms) for check in group.forwarding_checks)
    return 2 * max(verdicts_ms) + (DIAL_MS if group.uplinks else 0)


def _verdict(gateway_health: GatewayHealth, names: list[str], *, is_excused: bool) -> Verdict | None:
    """Return this standby's results for its frames, with bit i for `names[i]`; None if it has no result."""
    passed = 0
    failed = 0
    for index, name in enumerate(names):
        result = gateway_health.results.get(name)
        if result is True:
            passed |= 1 << index
        elif result is False and not is_excused:  # the same repair may have healed the owner
            failed |= 1 << index
    return Verdict(gateway_health.owner, gateway_health.epoch, passed, failed) if passed | failed else None
