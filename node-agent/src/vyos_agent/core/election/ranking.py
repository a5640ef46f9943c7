"""The ranking of claims and of candidates. The same input gives the same result on every node.

*Claims* are settled by epoch, rank and identity, as the two frames state them. *Candidates* are ranked by their
`Health`, then by their copy of the conntrack entries, then by rank. That ranking is used for takeover, planned moves
and failback alike (docs/protocol.md, sections 9 and 10).
"""

from __future__ import annotations

import dataclasses
import functools
import hashlib
from collections.abc import Iterable, Sequence

import msgspec

from vyos_agent.core.member_health import Criterion, Health
from vyos_agent.core.model import NAMES_MAX, MemberId
from vyos_api.states import RankingCriterion

STAGGER_MS = 50
"""The margin for a better candidate's frame to arrive. Candidate i waits i x (keepalive + margin) ([ELECT-6])."""


@dataclasses.dataclass(frozen=True, slots=True)
class Claim:
    """A member's claim to own a group."""

    owner: MemberId
    epoch: int
    """Rises with each change of the owner, so that the newer of two claims wins."""
    rank: int
    """The rank that the owner states in its own frame."""
    withholds_all: bool = False
    """Whether the owner withholds all addresses of the group ([SETTLE-8])."""

    @property
    def strength(self) -> tuple[bool, int, int, int]:
        """The sort key. Claims with addresses win, then higher epochs, lower ranks and lower IDs ([SETTLE-1])."""
        return (not self.withholds_all, self.epoch, -self.rank, -self.owner)


class Candidate(msgspec.Struct, frozen=True):
    """The ranking criteria of one member, as that member reports them."""

    member: MemberId
    rank: int
    """The member's place in the group's order of preference. The primary has 0."""
    health: Health = Health()
    list_hash: int = 0
    """The hash of the member's monitors and checks. Two members' counts are comparable only if their hashes match."""
    in_sync: bool = False
    """Whether the member has the group's conntrack entries. This breaks ties, but never causes a move."""

    def first_difference(self, other: Candidate) -> Criterion | None:
        """Return the first criterion in which two members differ. With different `list_hash`es, only damage counts."""
        if self.health == other.health:
            return None
        comparable = Criterion if self.list_hash == other.list_hash else (Criterion.DAMAGE, Criterion.MINOR_DAMAGE)
        for criterion in comparable:
            if self.health.penalty(criterion) != other.health.penalty(criterion):
                return criterion
        return None

    def is_healthier(self, other: Candidate) -> bool:
        """Whether this member is better in the first criterion in which the two differ."""
        criterion = self.first_difference(other)
        return criterion is not None and self.health.penalty(criterion) < other.health.penalty(criterion)

    def lacks_fault_of(self, other: Candidate) -> bool:
        """Whether this member is healthier in more than Kubernetes Services, which tenants control."""
        return self.is_healthier(other) and self.first_difference(other) is not Criterion.SERVICES

    def passing(self, more_checks: int) -> Candidate:
        """Return this member as it would be if so many of its failed checks passed."""
        health = msgspec.structs.replace(self.health, checks=self.health.checks + more_checks)
        return msgspec.structs.replace(self, health=health)

    def is_sounder(self, other: Candidate) -> bool:
        """Whether this member has less damage, and no failed check or monitor outweighs that."""
        return self.health.has_less_damage(other.health) and self.is_healthier(other)

    def worse_in(self, better: Candidate) -> RankingCriterion:
        """Return the criterion that ranks this member below another one, as `comes_before` compares them."""
        if not better.is_healthier(self):
            return RankingCriterion.IN_SYNC if better.in_sync and not self.in_sync else RankingCriterion.PREFERENCE
        criterion = self.first_difference(better)
        assert criterion is not None
        if criterion is Criterion.SERVICES and self.health.unserved == better.health.unserved:
            return RankingCriterion.NODE_READY
        if criterion is Criterion.MINOR_DAMAGE:
            return RankingCriterion.DAMAGE
        if criterion is Criterion.SUSPICION:
            return RankingCriterion.FORWARDING if self.health.suspect else RankingCriterion.HANDOVER
        return RankingCriterion[criterion.name]

    def outranks(self, other: Candidate) -> bool:
        """Whether this member is as healthy as the other, and has a better rank."""
        return self.first_difference(other) is None and self.rank < other.rank

    def comes_before(self, other: Candidate) -> bool:
        """Whether this member is ranked first. Members that are otherwise equal are ranked by identity."""
        if self.first_difference(other) is not None:
            return self.is_healthier(other)
        return (not self.in_sync, self.rank, self.member) < (not other.in_sync, other.rank, other.member)


def strongest(claims: Iterable[Claim]) -> Claim | None:
    """Return the claim that wins the settlement."""
    return max(claims, key=lambda claim: claim.strength, default=None)


def position(candidates: Sequence[Candidate], me: Candidate) -> int:
    """Return how many other candidates are ranked before this one."""
    return len([other for other in candidates if other.member != me.member and other.comes_before(me)])


def wait_ms(place: int, keepalive_ms: int) -> int:
    """Return how long the candidate in this position waits for better ones ([ELECT-6])."""
    return place * (keepalive_ms + STAGGER_MS)


@functools.lru_cache(NAMES_MAX)
def list_hash(monitors: tuple[str, ...], checks: tuple[str, ...] = ()) -> int:
    """Return 16 bits that identify the monitors and checks in any order; 0 if there are none."""
    names = [*sorted(monitors), *(f"check {name}" for name in sorted(checks))]
    if not names:
        return 0
    return int.from_bytes(hashlib.sha256("\n".join(names).encode()).digest()[:2], "big") or 1


class BetterMembers:
    """Tracks how long each peer has continuously been better than this member, so that planned moves can be delayed."""

    def __init__(self) -> None:
        self._since_ms: dict[MemberId, int] = {}

    def update(self, better: Iterable[MemberId], now: int) -> None:
        """Record the members that are better now. The timer of any other member is reset."""
        self._since_ms = {member: self._since_ms.get(member, now) for member in better}

    def restart(self) -> None:
        """Reset all timers."""
        self._since_ms.clear()

    def since_ms(self, member: MemberId) -> int | None:
        """Return when the timer of a member started."""
        return self._since_ms.get(member)
