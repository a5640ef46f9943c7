"""The problems that members report, and how to complete, classify and sort them.

A problem has a kind (Interface), a name (eth0) and a state. Its *effect* says what it means for a failover, and its
*reason* is what a condition shows. Conditions, rollouts, metrics and commands select problems by their effect. A
reporter may leave some fields empty, so readers first pass each problem through `complete`.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from vyos_api.condition_reasons import DegradedReason, FailoverReason, VerifiedReason
from vyos_api.escaping import printable
from vyos_api.problem_kinds import NOT_READY, UNKNOWN_SENDER, FailoverEffect, ProblemKind
from vyos_api.status.finding import Finding

EDIT_MS = 15_000
"""An administrator's time to change all routers."""
DIFFERS_MS = EDIT_MS + 2_000
"""For how long members may therefore differ before that is a problem."""

_CAUSES: tuple[str, ...] = (
    DegradedReason.NO_HEARTBEAT_LINK,
    DegradedReason.INTERFACE_DOWN,
    FailoverReason.UPLINK_DOWN,
    UNKNOWN_SENDER,
    FailoverReason.PORT_FAILED,
    FailoverReason.NO_STANDBY,
    DegradedReason.ADDRESS_OCCUPIED,
    DegradedReason.ADDRESS_FAILED,
    DegradedReason.SERVICE_FAILED,
    FailoverReason.STANDBY_UNHEALTHY,
    DegradedReason.HEARTBEATS_LOST,
)
"""The reasons that tend to bring other problems with them, from the cable upwards."""
_SYMPTOMS: tuple[str, ...] = (
    DegradedReason.MONITOR_UNREACHABLE,
    DegradedReason.CHECK_FAILED,
    FailoverReason.FORWARDING_FAILED,
    FailoverReason.FORWARDING_UNKNOWN,
    FailoverReason.NOT_VERIFIED,
    FailoverReason.NOT_IN_SYNC,
    FailoverReason.HANDOVER_FAILED,
    FailoverReason.BACKING_OFF,
    FailoverReason.CHECKING,
)
"""The reasons that say only that something does not work."""
_KINDS_THAT_STOP_SERVICE = frozenset(
    {
        ProblemKind.INTERFACE,
        ProblemKind.ADDRESS,
        ProblemKind.ROUTING,
        ProblemKind.CHECK,
        ProblemKind.SERVICE,
        ProblemKind.HOOK,
        ProblemKind.FENCE,
    }
)
_STATES_THAT_STOP_SERVICE = frozenset(
    {
        FailoverReason.PORT_FAILED,
        FailoverReason.NOT_FORWARDING,
        FailoverReason.NO_NAT,
        FailoverReason.SUBNET_DIVERTED,
        FailoverReason.UPLINK_DOWN,
        FailoverReason.NO_UPLINK_ADDRESS,
        FailoverReason.NEXT_HOP_UNREACHABLE,
    }
)
_STATES_ABOUT_THE_OWNER = frozenset({FailoverReason.OWNER_UNHEALTHY, VerifiedReason.WRONG_MAC, VerifiedReason.TWO_MACS})


class Problem(msgspec.Struct, frozen=True, rename="camel"):
    """A problem, as its observer states it. `complete` fills in what it may leave empty."""

    kind: str
    """A ProblemKind."""
    name: str
    """The affected object: a peer, an interface, an address, a monitor, a health check or a unit."""
    state: str
    group: str = ""
    """The affected group; empty if the problem concerns all groups of the member, or none."""
    message: str = ""
    """A sentence without a full stop: `fact`, a colon, and `advice`. Programs must not parse it."""
    cause: str = ""
    """The cause without the fix, such as an interface, a MAC address or the kernel's error."""
    since_ms: int = 0
    """The wall-clock time at which the daemon first reported the problem."""
    effect: str = ""
    """A FailoverEffect."""
    reason: str = ""
    """The reason for a condition; empty if that is `state`."""
    member: str = ""
    """The member that has the problem; empty if that is the observer."""
    fact: str = ""
    """What is wrong, and where: "eth1 is down on r2". The resource has only `message`."""
    advice: str = ""
    """What to do, if that is known: "connect it and set it up"."""

    def __post_init__(self) -> None:
        """Derive `message` from a `fact`, and escape the texts, which may quote systemd, a peer or a reply to a check.

        msgspec also calls this after `decode` and `replace`, so it covers the problems that another process has sent.
        """
        if self.fact:
            msgspec.structs.force_setattr(self, "message", Finding(self.fact, self.advice).message)
        for field in ("message", "cause", "fact", "advice"):
            msgspec.structs.force_setattr(self, field, printable(getattr(self, field)))

    @property
    def endangers_failover(self) -> bool:
        """Whether FailoverReady must be False. That includes a problem without a known effect."""
        return self.effect != FailoverEffect.NONE

    def concerns(self, group: str) -> bool:
        """Return whether the problem applies to a group of its member."""
        return self.group in ("", group)


def complete(problem: Problem, reporter: str) -> Problem:
    """Return a problem with its member, reason, effect and message. An unknown effect becomes BLOCKS_TAKEOVER."""
    subject = f"{problem.kind} {problem.name}".strip()
    return msgspec.structs.replace(
        problem,
        member=problem.member or reporter,
        reason=problem.reason or problem.state,
        effect=problem.effect if problem.effect in set(FailoverEffect) else FailoverEffect.BLOCKS_TAKEOVER,
        message=problem.message or f"{reporter} reports {problem.state} for {subject}",
    )


def is_about_owner(problem: Problem) -> bool:
    """Return whether a problem concerns the clients of the owner, even if a standby reports it."""
    return problem.state in _STATES_ABOUT_THE_OWNER


def stops_service(problem: Problem, owner: str, reported: Iterable[Problem]) -> bool:
    """Return whether a complete problem means that a group's clients are not fully served by its owner now.

    All other problems matter only for a failover, or leave it open which member is at fault, as lost heartbeats do.
    `reported` are all problems of the group.
    """
    if is_about_owner(problem):
        return True
    if problem.member != owner or not problem.endangers_failover:
        return False
    if problem.state == FailoverReason.FORWARDING_FAILED:
        # Without the failed check beside it, this is an old result, which only a standby could renew.
        failed_checks = (other for other in reported if other.kind == ProblemKind.CHECK)
        return any(check.member == owner and check.name == problem.name for check in failed_checks)
    return problem.kind in _KINDS_THAT_STOP_SERVICE or problem.state in _STATES_THAT_STOP_SERVICE


def causes_first(problems: Iterable[Problem]) -> list[Problem]:
    """Sort complete problems so that the most likely cause is first, and those without an effect are last.

    For example, a silent port also loses heartbeats, ARP replies, a monitor and the connection sync.
    """
    any_other = ""
    order = (*_CAUSES, any_other, *_SYMPTOMS)

    def position(problem: Problem) -> tuple[bool, bool, int]:
        is_harmless = not problem.endangers_failover
        names_no_cause = problem.state == NOT_READY
        reason = problem.reason if problem.reason in order else any_other
        return is_harmless, names_no_cause, order.index(reason)

    return sorted(problems, key=position)
