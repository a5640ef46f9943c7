"""What a frame states about each group and about its sender. `wire` and `wire_options` encode it."""

from __future__ import annotations

import enum

import msgspec

from vyos_agent.core.member_health import Health
from vyos_agent.core.model import NOBODY, Cause, GroupId, MemberId, Obstacle, PortReport, Verdict
from vyos_api.states import State


class Handover(enum.IntEnum):
    """The step of a planned move, repeated in every frame (docs/protocol.md, section 12)."""

    NONE = 0
    ASK = 1
    READY = 2
    REFUSE = 3
    GO = 4
    WANT = 5
    PREPARING = 6
    UNKNOWN = 255
    """Stands for every number that this release does not know. It is rejected, and never sent ([VERSION-5])."""


class GroupEntry(msgspec.Struct, frozen=True, cache_hash=True):
    """The sender's state in one group, and the strongest claim that it heard from another member."""

    group: GroupId
    epoch: int
    state: State
    rank: int
    candidate: bool
    ready: bool
    """Whether a standby is ready for a handover, or an owner's kernel holds the addresses."""
    services_stopped: bool = False
    occupied: bool = False
    """Whether one of the group's addresses is permanently configured on the sender ([ELECT-15])."""
    in_sync: bool = False
    """Whether the sender has the group's conntrack entries ([SYNC-1])."""
    health: Health = Health()
    """`checks` and `unserved` share a byte, so each is at most 15. `monitors` has one. The rest is sent as options."""
    list_hash: int = 0
    handover: Handover = Handover.NONE
    cause: Cause = Cause.NONE
    """Why the handover is requested or rejected."""
    hard: bool = False
    """Whether the owner must give the group away, so that its target need not be a candidate ([HAND-15])."""
    target: MemberId = NOBODY
    """The other member of the handover: the target of an owner, or the owner that a target answers."""
    claim_owner: MemberId = NOBODY
    claim_epoch: int = 0
    claim_rank: int = 0
    claim_withholds_all: bool = False
    withholds_all: bool = False
    """Whether the sender is an owner that withholds all addresses. It loses to an owner with addresses ([SETTLE-8])."""
    withheld: int = 0
    """One bit for each address that the sender owns, but must not add yet ([ELECT-19]). Sent as an option."""
    verdict: Verdict | None = None
    """A standby's results of the forwarding checks through the owner ([GATEWAY-1]). Sent as an option."""
    forwards: bool = False
    """Whether the sender is the owner, and passes all forwarding checks."""
    profile: bytes = b""
    keeping: bool = False
    """Whether a standby still holds addresses of a group that was removed and added again ([SKEW-12])."""
    recheck: int = 0
    """An owner's request to run the checks now, or a standby's reply that they pass ([CHECK-10]). Sent as an option."""
    obstacles: Obstacle = Obstacle.NONE
    """For the peers' reports. Sent as an option."""
    awaits_services: bool = False
    """Whether the sender is the owner, and its host services do not run. Only reports use it. Sent as an option."""
    recently_failed: int = 0
    """With a standby's `recheck`, a bit for each check with a recent failed run ([CHECK-12]). Sent as an option."""

    @property
    def is_overridden(self) -> bool:
        """Whether the sender owns the group by `force --override` ([MOVE-14])."""
        return self.state is State.OWNER and self.cause is Cause.OVERRIDE


class NodeOptions(msgspec.Struct, frozen=True, cache_hash=True):
    """The options that describe the sender and not one of its groups. Only the first part of a frame has them."""

    macs: tuple[bytes, ...] = ()
    """The MAC addresses of the sender's interfaces with shared addresses ([ELECT-21])."""
    ports: tuple[PortReport, ...] = ()
    digest: int = 0
    """The sender's `Config.digest`; 0 if it has stated none."""
