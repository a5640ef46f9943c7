"""How well one member can serve one group, and how that is compared between members.

Each member works out its own `Health` and states it in its frames, so all members rank the same numbers. A group moves
to a healthier member. `Criterion` gives the order of comparison, which follows what the clients lose. For example:

    r1  has lost its uplink       DAMAGE        serves nobody, whatever its checks say
    r2  has a dead proxy          CHECKS        fails all users of the proxy
    r3  lacks the guests' VLAN    MINOR_DAMAGE  serves everybody but the guests

Here r3 is the healthiest member, and r1 the least healthy (docs/protocol.md [ELECT-5]).
"""

from __future__ import annotations

import enum
from collections.abc import Sequence

import msgspec

from vyos_agent.core.model import Damage

ALL_SERVICES = 15
"""The highest `Health.unserved` that a frame can state. A group has fewer checks."""


class Criterion(enum.Enum):
    """The aspects of `Health`, the most important first. The first one in which two members differ decides."""

    DAMAGE = enum.auto()
    FORWARDING = enum.auto()
    CHECKS = enum.auto()
    MONITORS = enum.auto()
    MINOR_DAMAGE = enum.auto()
    SUSPICION = enum.auto()
    SERVICES = enum.auto()


_HANDICAP_FIELDS = ("damage", "failures", "not_last", "suspect", "unfit")
"""The fields that the control socket lists as `handicap`. Their order is part of its format."""


class Health(msgspec.Struct, frozen=True, kw_only=True):
    """All that is known for and against one member in one group."""

    # Known faults of ports and settings.
    damage: int = Damage.NONE
    """The sum of the `Damage` of all faults, at most `Damage.USELESS` ([PORT-4])."""
    minor_damage: int = 0
    """The part of `damage` from LANs other than the main one, and from ports that are only unstable ([PORT-10])."""

    # Forwarding. A failed forwarding check weighs less than damage, because it may be the provider's fault.
    failures: int = 0
    """How many forwarding checks the member has failed in the present outage."""
    not_last: bool = False
    """The member has failed in the present outage, and was not the last owner to pass the forwarding checks."""
    suspect: bool = False
    """The member has failed a forwarding check at some time, and has not passed it since."""
    unfit: bool = False
    """The member lacks NAT, IP forwarding or a reachable next hop, while another member does not."""

    # Earlier failures.
    awaits_trial: bool = False
    """This standby has failed a forwarding check or a handover, which may have been chance. That is only a SUSPICION,
    and weighs less than any present fault of another member ([GATEWAY-9], [MOVE-16])."""

    # What the user has configured.
    checks: int = 0
    """The number of checks that the member passes. A check without a result counts as passed ([CHECK-2])."""
    monitors: int = 0
    """The number of monitors that the member reaches. A monitor without a result counts as reached ([ELECT-8])."""

    # Kubernetes Services.
    unserved: int = 0
    """The number of Services that need a pod on the member, and have none ([CHECK-9])."""
    has_proxy: bool = False
    """Whether kube-proxy replies. That is no criterion, but shows the others that they need one, too."""
    favored: bool = False
    """Whether the member's Node is Ready while another member's is not ([FAVOR-1])."""

    def penalty(self, criterion: Criterion) -> tuple[int, ...]:
        """Return the sort key for one criterion. Lower is better."""
        match criterion:
            case Criterion.DAMAGE:
                return (self.major_damage,)
            case Criterion.FORWARDING if self.awaits_trial:
                return (0, False, False, self.unfit)
            case Criterion.FORWARDING:
                return (self.failures, self.not_last, self.suspect, self.unfit)
            case Criterion.CHECKS:
                return (-self.checks,)
            case Criterion.MONITORS:
                return (-self.monitors,)
            case Criterion.MINOR_DAMAGE:
                return (self.minor_damage,)
            case Criterion.SUSPICION:
                return (self.awaits_trial,)
            case Criterion.SERVICES:
                return (self.unserved, not self.favored)

    @property
    def major_damage(self) -> int:
        """The part of `damage` that outweighs checks and monitors: that of settings, uplinks and the main LAN."""
        return self.damage - self.minor_damage

    @property
    def is_damaged(self) -> bool:
        """Whether anything is known to be broken."""
        return self.damage > Damage.NONE

    @property
    def has_only_port_damage(self) -> bool:
        """Whether some ports are broken, but the member is neither outdone, nor unfit, nor useless (see `Damage`)."""
        return Damage.NONE < self.damage < Damage.OUTDONE

    @property
    def has_dead_port(self) -> bool:
        """Whether a port has no carrier or gets no replies, or so many are damaged that they weigh as much."""
        return self.damage == Damage.USELESS or (self.has_only_port_damage and self.damage >= Damage.TOTAL)

    @property
    def cannot_forward(self) -> bool:
        """Whether the member is known not to forward: it is unfit, or has lost all uplinks or all LANs."""
        return self.damage >= Damage.UNFIT

    def has_less_damage(self, other: Health) -> bool:
        """Whether there is less major damage than in `other`, or as much and less minor damage."""
        return (self.major_damage, self.minor_damage) < (other.major_damage, other.minor_damage)

    @property
    def has_handicap(self) -> bool:
        """Whether there is damage or a forwarding problem. [GATEWAY-3] calls these parts of health the handicap."""
        return self.is_damaged or any((self.failures, self.not_last, self.suspect, self.unfit))

    def to_handicap(self) -> tuple[int, ...]:
        """Encode the handicap for `CandidateReport.handicap`. The result is empty if there is none."""
        if not self.has_handicap:
            return ()
        return tuple(int(getattr(self, field)) for field in _HANDICAP_FIELDS)

    @classmethod
    def from_handicap(cls, numbers: Sequence[int]) -> Health:
        """Decode a result of `to_handicap`. The other fields get their defaults."""
        return msgspec.structs.replace(cls(), **dict(zip(_HANDICAP_FIELDS, numbers, strict=False)))
