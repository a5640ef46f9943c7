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

That blame may be wrong: the provider's outage may have ended just as the group moved. So r1 *awaits a trial*. It gets
no failback, but if r2 has any fault, such as an unplugged second LAN, r1 ranks first. If r1 then fails the checks
again, the group returns to r2, and there is no second trial. The same happens if r2 gets no result in time, as when its
own LAN port loses packets: r2 has served the clients somewhat, and r1 may not serve them at all.

One sign needs no test: a member is `unfit` if it lacks NAT, IP forwarding or a reachable next hop that another one has.

Before each decision, `Groups` calls `record_cause` and then `update`.
"""

from __future__ import annotations

import dataclasses
import enum

from vyos_agent.core.election.ranking import Claim, strongest
from vyos_agent.core.election.snapshot import GroupView
from vyos_agent.core.events import GatewayHealth
from vyos_agent.core.health import Health
from vyos_agent.core.model import NEVER_MS, Damage, MemberId, Verdict
from vyos_api.agent.node_config import Group
from vyos_api.states_and_reasons import OWNING, State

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


class _Trial(enum.Enum):
    """The one more chance of a member that has failed the checks ([GATEWAY-9])."""

    UNUSED = enum.auto()
    OFFERED = enum.auto()
    """This standby awaits the trial, or this owner its result."""
    FAILED = enum.auto()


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
        self._trial = _Trial.UNUSED
        self._pass_by_ms: int | None = None
        """When this owner's trial fails for lack of a result; NEVER_MS if it does not, and None on a standby."""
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
            if self._trial is _Trial.OFFERED and self._pass_by_ms is None:  # the trial begins; see `record_cause`
                self._cause.awaits_repair = False
            self._limit_trial(group, list_hash, view, now)
            self._as_owner(names, claim, list_hash, view, now)
        elif state not in OWNING:  # an owner that is giving the group away keeps its last results
            self._as_standby(view, now)
            self._pass_by_ms = None
            if self._trial is not _Trial.FAILED:
                self._trial = _Trial.OFFERED if self._is_worth_a_trial(view) else _Trial.UNUSED
            self.results = {name: name not in self.failed for name in names}
            self.passes = False

        failures = list(self.results.values()).count(False)
        counted = failures if state in OWNING or self._outage.was_tried else 0
        has_passed_last = self._last_pass.member == claim.owner
        damage = Damage.NONE
        # A passed check shows that a difference in the settings does not cut all clients off.
        if latest.unfit and not (has_passed_last and self._last_pass.is_current):
            damage = Damage.UNFIT
        elif self._is_outdone(view) and self._trial is not _Trial.OFFERED:
            damage = Damage.OUTDONE
        self.health = Health(
            damage=damage,
            failures=counted,
            not_last=counted > 0 and not has_passed_last,
            suspect=failures > 0,
            unfit=latest.unfit,
            awaits_trial=self._trial is _Trial.OFFERED and state not in OWNING,
        )

    def record_cause(self, group: Group, now: int, *, is_present: bool, is_doubted: bool) -> None:
        """Forget the failed checks when the fault that explains them has ended ([GATEWAY-5]).

        `is_present` is whether this member has a broken port, or lacks NAT, IP forwarding or a next hop. `is_doubted`
        is whether the members lose many frames on a port. From a trial on, that is no cause: it may be the very fault
        of the peer that led to the trial, and each move hides it for a moment, which would look like a repair.
        """
        is_in_trial = self._trial is _Trial.OFFERED and self._pass_by_ms is not None
        if is_present or (is_doubted and not is_in_trial and self._trial is not _Trial.FAILED):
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
            pass_by_ms = self._pass_by_ms or NEVER_MS
            return self._cause.excused_until_ms, self._outage.retry_ms, self._outage.recovered_ms, pass_by_ms
        return (self._cause.excused_until_ms,)

    def _is_worth_a_trial(self, view: GroupView) -> bool:
        """Whether this standby has failed, and a trial would not just meet an outage of the provider."""
        if not self.failed:
            return False
        claim = strongest(view.claims)
        if claim is None or claim.owner not in view.standings:  # the owner may have released the group for the trial
            return self._trial is _Trial.OFFERED
        owner = view.standings[claim.owner].entry.health
        if self._outage.was_tried:
            return self._last_pass.member == claim.owner and self._last_pass.is_current
        return owner.is_damaged or not owner.failures

    def _limit_trial(self, group: Group, list_hash: int, view: GroupView, now: int) -> None:
        """Give this owner's trial a deadline, for as long as the previous owner could see it pass."""
        previous = view.standings.get(self._last_pass.member) if self._last_pass.member is not None else None
        could_pass = (
            previous is not None
            and not previous.peer.leaving
            and previous.entry.state is not State.LISTENING
            and previous.entry.list_hash == list_hash
            and previous.entry.health.major_damage < Damage.TOTAL
        )
        if not could_pass or self._trial is _Trial.UNUSED:
            self._pass_by_ms = NEVER_MS
        elif self._pass_by_ms is None:
            self._pass_by_ms = now + _trial_ms(group) if self._trial is _Trial.OFFERED else NEVER_MS

    def _is_outdone(self, view: GroupView) -> bool:
        """Whether this member has got the group because of another's ports, and then served the clients worse.

        Damaged ports rank before failed checks. Without more damage of its own, a member that forwards nothing would
        therefore keep the group from one that only loses some packets.
        """
        other = (
            view.standings.get(self._last_pass.member) if self.failed and self._last_pass.member is not None else None
        )
        if other is None or not other.entry.health.has_only_port_damage:
            return False
        return self._at_fault or self._last_pass.is_current

    def _as_owner(self, names: list[str], claim: Claim, list_hash: int, view: GroupView, now: int) -> None:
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
            self._pass_by_ms = NEVER_MS
        is_overdue = now >= (self._pass_by_ms or NEVER_MS)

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

        # A member that has got the group because of another's ports has had its trial, also without an earlier blame.
        is_trial = self._trial is _Trial.OFFERED or (self._trial is _Trial.UNUSED and self._is_outdone(view))
        if is_trial and False in self.results.values():
            self._trial = _Trial.FAILED
            self._cause.awaits_repair = False  # a doubt is no cause from now on, and its end must not count as a repair

        passed_before = self.passes
        self.passes = bool(names) and all(self.results.values())
        # An earlier pass is outdated now. If the checks still pass, a new one is recorded below.
        if self._last_pass.member == claim.owner and (passed_before or self.failed):
            self._last_pass.is_current = False
        self._outage.was_tried = bool(self.failed)
        self._outage.owner = claim.owner
        self._outage.recovered_ms = NEVER_MS
        if self.failed:
            self._cause.found_by_ms = now + CAUSE_MS
        if self.passes:
            self._last_pass.member = claim.owner
            self._last_pass.is_current = True
            self._at_fault = False
            self._trial = _Trial.UNUSED
            self._outage.also_failed.clear()

    def _as_standby(self, view: GroupView, now: int) -> None:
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
        self._trial = _Trial.UNUSED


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
