"""Whether this member forwards the traffic of one group, as its standbys observe it (docs/protocol.md, section 30).

Only an owner can be tested, and a failure does not show whether the owner or the provider is at fault. So each member
remembers the results of its last ownership, and reports them in its `Health`. The ordinary ranking does the rest: a
failing owner hands over to a member that has not been tried, and if there is none, to the member that last passed.
"""

from __future__ import annotations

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
        self._tried = False
        """Whether this member has failed in the present outage, and must not be tried again yet."""
        self._passed_last: MemberId | None = None
        """The member that was last seen to pass."""
        self._is_pass_current = False
        """Whether that pass is also the latest thing known about that member's forwarding."""
        self._has_cause = False
        self._cause_by_ms = 0
        self._excused_until_ms = 0
        """Until when a failing verdict may be out of date, because a fault of this member has just ended."""
        self._at_fault = False
        """Whether another member has passed the forwarding checks that this member failed."""
        self._also_failed: set[MemberId] = set()
        """The other owners that have failed in the present outage."""
        self._owner: MemberId | None = None
        self._retry_ms = self._recovered_ms = NEVER_MS

    def update(
        self, group: Group, state: State, claim: Claim, list_hash: int, view: GroupView, now: int, latest: GatewayHealth
    ) -> None:
        """Bring all attributes up to date. `claim` and `list_hash` are this member's own."""
        names = [check.name for check in group.forwarding_checks]
        circumstances = group.addresses, group.objects, group.forwarding_checks, latest.repairs
        if circumstances != self._circumstances:
            self._circumstances = circumstances
            self._forget()
        self.gateway_health = latest
        is_excused = now < self._excused_until_ms
        self.verdict = _verdict(latest, names, is_excused=is_excused) if state is State.STANDBY else None
        if state in (State.OWNER, State.ASKING):
            self._as_owner(names, claim, list_hash, view, now)
        elif state not in OWNING:  # an owner that is giving the group away keeps its last results
            self._as_standby(view, now)
            self.results = {name: name not in self.failed for name in names}
            self.passes = False
        failures = sum(result is False for result in self.results.values())
        counted = failures if state in OWNING or self._tried else 0
        has_passed_last = self._passed_last == claim.owner
        damage = Damage.NONE
        # A passed check shows that a difference in the settings does not cut all clients off.
        if latest.unfit and not (has_passed_last and self._is_pass_current):
            damage = Damage.UNFIT
        elif self._is_outdone(view):
            damage = Damage.OUTDONE
        self.health = Health(
            damage=damage,
            failures=counted,
            not_last=counted > 0 and not has_passed_last,
            suspect=failures > 0,
            unfit=latest.unfit,
        )

    def record_cause(self, group: Group, now: int, *, is_present: bool) -> None:
        """Forget the failed checks when the fault that explains them has ended ([GATEWAY-5])."""
        if is_present:
            self._has_cause |= not self.failed or now < self._cause_by_ms
        elif self._has_cause:
            self._has_cause = False
            self._forget()
            rises_ms = (check.rise * check.interval_ms + check.timeout_ms for check in group.forwarding_checks)
            self._excused_until_ms = now + max(rises_ms, default=0)

    def due_ms(self) -> tuple[int, ...]:
        """When to call `update` again if no event comes before."""
        if self.failed or self._also_failed:
            return self._excused_until_ms, self._retry_ms, self._recovered_ms
        return (self._excused_until_ms,)

    def _is_outdone(self, view: GroupView) -> bool:
        """Whether this member has got the group because of another's ports, and then served the clients worse."""
        other = view.standings.get(self._passed_last) if self.failed and self._passed_last is not None else None
        if other is None or not other.entry.health.has_only_port_damage:
            return False
        return self._at_fault or self._is_pass_current

    def _as_owner(self, names: list[str], claim: Claim, list_hash: int, view: GroupView, now: int) -> None:
        passed = failed = 0
        for standing in view.standings.values():
            verdict = standing.entry.verdict if standing.entry.list_hash == list_hash else None
            if verdict is not None and (verdict.owner, verdict.epoch) == (claim.owner, claim.epoch):
                passed = passed | verdict.passed
                failed = failed | verdict.failed
        if now < self._excused_until_ms:
            failed = 0
        self.results = {
            name: bool(passed >> bit & 1) if (passed | failed) >> bit & 1 else None for bit, name in enumerate(names)
        }
        self.failed = frozenset(
            name for name, result in self.results.items() if result is False or (result is None and name in self.failed)
        )
        has_passed = self.passes
        self.passes = bool(names) and all(self.results.values())
        if self._passed_last == claim.owner and (has_passed or self.failed):
            self._is_pass_current = False
        self._tried = bool(self.failed)
        self._owner = claim.owner
        self._recovered_ms = NEVER_MS
        if self.failed:
            self._cause_by_ms = now + CAUSE_MS
        if self.passes:
            self._passed_last = claim.owner
            self._is_pass_current = True
            self._at_fault = False
            self._also_failed.clear()

    def _as_standby(self, view: GroupView, now: int) -> None:
        claim = strongest(view.claims)
        if claim is None or claim.owner not in view.standings:
            return
        owner = view.standings[claim.owner].entry
        if claim.owner != self._owner:
            self._owner = claim.owner
            self._retry_ms = now + RETRY_MS
            self._recovered_ms = NEVER_MS
        if owner.health.failures or (self.gateway_health.passed_late and self.gateway_health.owner == claim.owner):
            self._also_failed.add(claim.owner)
        if owner.forwards:
            self._passed_last = claim.owner
            self._is_pass_current = True
        elif owner.health.failures and claim.owner == self._passed_last:
            self._is_pass_current = False
        self._recovered_ms = min(self._recovered_ms, now + RECOVERY_MS) if owner.forwards else NEVER_MS
        if now >= min(self._retry_ms, self._recovered_ms):
            self._tried = False
        if now >= self._recovered_ms:
            if claim.owner in self._also_failed and not self._at_fault:  # the provider had failed ([GATEWAY-5])
                self._forget()
            self._at_fault = bool(self.failed)
            self._also_failed.clear()

    def _forget(self) -> None:
        self.failed = frozenset()
        self._tried = False
        self._at_fault = False


def _verdict(gateway_health: GatewayHealth, names: list[str], *, is_excused: bool) -> Verdict | None:
    passed, failed = (
        sum(1 << bit for bit, name in enumerate(names) if gateway_health.results.get(name) is result)
        for result in (True, False)
    )
    if is_excused:  # the same repair may have healed the owner
        failed = 0
    return Verdict(gateway_health.owner, gateway_health.epoch, passed, failed) if passed | failed else None
