"""The states of members and groups, and why groups move: the same names in code, status, logs, metrics and documents.

Standard library only: the heartbeat daemon's core imports this.
"""

from __future__ import annotations

import enum
from typing import Self


class _Explained(enum.StrEnum):
    text: str
    """An explanation for users."""

    def __new__(cls, value: str, text: str) -> Self:
        """Create an enum member with its explanation."""
        member = str.__new__(cls, value)
        member._value_ = value
        member.text = text
        return member


class State(enum.StrEnum):
    """The state of a member in a group. Frames carry the position in this list, so only append to it."""

    NONE = "None"
    """Not a member of the group, although it may relay who owns it."""
    LISTENING = "Listening"
    """The member has just started or stalled. It claims nothing, but may still hold addresses of its previous run."""
    STANDBY = "Standby"
    """Ready to take the group."""
    OWNER = "Owner"
    """Owns the group."""
    ASKING = "Asking"
    """Owner that has asked a target to take the group (handover, step 1)."""
    GIVING = "Giving"
    """Owner that has given the group and waits for the target's claim (handover, step 2)."""
    SUSPENDED = "Suspended"
    """Owner that was suspended. It adds and renews no addresses until its peers have acknowledged it again."""
    YIELDING = "Yielding"
    """Previous owner whose addresses may still be in the kernel. It becomes Standby when they are removed."""


OWNING = frozenset({State.OWNER, State.ASKING, State.GIVING, State.SUSPENDED})
"""States in which a member claims the group."""


class Liveness(enum.StrEnum):
    """Whether a peer is alive, as a member sees it."""

    ALIVE = "Alive"
    """The peer's heartbeats arrive."""
    LISTENING = "Listening"
    """The peer's heartbeats arrive, and it has just started."""
    DEAD = "Dead"
    """No heartbeat arrived for the peer's dead interval."""
    LEFT = "Left"
    """The peer announced that it is leaving the cluster."""
    UNHEARD = "Unheard"
    """No heartbeat from the peer has ever arrived."""


AWAY = frozenset({Liveness.DEAD, Liveness.LEFT, Liveness.UNHEARD})
"""States of a peer whose heartbeats do not arrive."""


class Serving(enum.StrEnum):
    """The state of the host services of one group on this node."""

    STOPPED = "Stopped"
    """No unit is running."""
    STARTING = "Starting"
    """The units are being started, in the order of the list."""
    RUNNING = "Running"
    """All units are running."""
    STOPPING = "Stopping"
    """The units are being stopped, in reverse order."""
    FAILED = "Failed"
    """A unit did not start, ended unexpectedly, or did not stop."""
    ABSENT = "Absent"
    """One of the units does not exist on this node; the others are stopped."""


class Quorum(enum.StrEnum):
    """Which side of a network partition may own groups."""

    NONE = "None"
    """Each side has an owner."""
    MAJORITY = "Majority"
    """Only a side with more than half of the members has an owner."""
    WITNESS = "Witness"
    """Like Majority, but with an even number of members the Kubernetes API also has a vote."""


class Fence(enum.StrEnum):
    """What stops a member from replying on its addresses if its daemon and its guardian die together."""

    NONE = "None"
    """Nothing stops the replies until the daemon restarts or the addresses expire."""
    LIFETIME = "Lifetime"
    """The addresses expire before another member takes over."""
    NFTABLES = "Nftables"
    """The kernel drops packets for the addresses before another member takes over."""


class WitnessAnswer(enum.StrEnum):
    """The result of a member's request for the vote of the Kubernetes API."""

    GRANTED = "Granted"
    """This member has the vote."""
    REFUSED = "Refused"
    """Another member has the vote."""
    UNKNOWN = "Unknown"
    """The request failed or timed out. This counts as not granted."""


class WitnessState(enum.StrEnum):
    """Whether the vote of the Kubernetes API counts for a member."""

    UNUSED = "Unused"
    """The vote is not needed, because enough members hear each other."""
    ASKED = "Asked"
    """The vote was requested, and no reply has arrived yet."""
    GRANTED = "Granted"
    """This member or a reachable peer has the vote."""
    REFUSED = "Refused"
    """An unreachable peer has the vote."""
    UNREACHABLE = "Unreachable"
    """The Kubernetes API does not respond."""


WITNESS_TEXTS: dict[str | None, str] = {
    WitnessState.UNUSED: "the vote of the Kubernetes API is not requested",
    WitnessState.ASKED: "the Kubernetes API has not replied to the vote request yet",
    WitnessState.GRANTED: "the Kubernetes API has granted its vote",
    WitnessState.REFUSED: "the Kubernetes API has denied its vote, because another member has it",
    WitnessState.UNREACHABLE: "the Kubernetes API does not reply to the vote request",
}
"""Each WitnessState as a clause for messages."""


class Force(enum.StrEnum):
    """A user's request to a node (`vyos-cluster force`)."""

    ACTIVE = "Active"
    """Take the group from its owner."""
    STANDBY = "Standby"
    """Give the group to the best other member."""


class RankingCriterion(_Explained):
    """Why a member ranks below the best member of a group. docs/concepts.md has the order of the criteria."""

    DAMAGE = "Damage", "a port is broken, or it cannot forward traffic"
    FORWARDING = "Forwarding", "it has failed a forwarding check"
    CHECKS = "Checks", "it passes fewer health checks"
    MONITORS = "Monitors", "it reaches fewer monitors"
    HANDOVER = "Handover", "a handover to it has just failed"
    SERVICES = "Services", "it has ready pods of fewer Services"
    NODE_READY = "NodeReady", "its Node is not Ready, and the group has Services"
    IN_SYNC = "InSync", "its conntrack entries are not in sync"
    PREFERENCE = "Preference", "it is less preferred"


class LinkProblem(enum.StrEnum):
    """What is wrong between two members on an interface that has a carrier."""

    SILENT = "Silent"
    LOSSY = "Lossy"
    ONE_WAY = "OneWay"
    """The other member is heard, and says that it receives nothing."""
    UNREACHABLE = "Unreachable"
    """On an interface without heartbeats, the owner rarely or never replies for a shared address."""
    BLOCKED = "Blocked"
    """The other member replies to ARP or NDP, but is not heard on any link."""


class Reason(_Explained):
    """Why a group moved or did not. Logs, metrics, history, Events and status.groups[].reason use the same names.

    A text must be true for every cause of its reason. The daemon's `DecisionExplainer` names the cause that it knows.
    """

    FIRST_CLAIM = "FirstClaim", "This member has heard of no owner since its start."
    PEER_DEAD = "PeerDead", "No heartbeat arrived from the owner for its dead interval."
    FAST_TAKEOVER = "FastTakeover", "The owner's kernel replied to no echo request for fastTakeover.timeout."
    FALSE_TAKEOVER = (
        "FalseTakeover",
        "This member undid its fast takeover: the previous owner is alive but gets none of its heartbeats.",
    )
    PEER_LEFT = "PeerLeft", "The owner's daemon has left the cluster."
    PEER_RELEASED = "PeerReleased", "The previous owner still runs, but no longer claims the group; its log says why."
    FAILBACK = "Failback", "A preferred member is back and autoFailback is on."
    LINK_LOST = "LinkLost", "An interface of the owner has lost its carrier, and another member can serve the group."
    SETTLED = "Settled", "Two members claimed the group, and the one with the stronger claim keeps it."
    LEAVING = "Leaving", "This member is stopping."
    REMOVED = "Removed", "This member or the group was removed from the configuration."
    SLEPT = "Slept", "This member was out of contact, so it first checks who owns the group."
    HEARTBEATS_REFUSED = (
        "HeartbeatsRefused",
        "This member could not send heartbeats for longer than its lease, so another member may take over.",
    )
    RESUMED = "Resumed", "The suspension has ended, and this member hears no stronger claim."
    LISTENED = "Listened", "All members sent heartbeats, or initDeadInterval has passed."
    ADD_FAILED = "AddFailed", "The kernel rejected an address, or did not add it in time for a handover."
    NO_QUORUM = "NoQuorum", "Too few members acknowledge this one, so another side of a partition may own the group."
    SERVICE_FAILED = "ServiceFailed", "A host service failed to start, stopped unexpectedly, or is in a crash loop."
    EPOCH_RAISED = (
        "EpochRaised",
        "The owner raised its epoch above another epoch that it has seen. The group does not move.",
    )
    ADOPTED = "Adopted", "This member owned the group before it restarted, and still has the addresses."
    HANDOVER_REQUESTED = "HandoverRequested", "A user requested the move (`force active`, `force standby`)."
    PORT_FAILED = (
        "PortFailed",
        "A port or the uplink of the owner has failed, or works worse than that of another member.",
    )
    MONITORS_LOST = "MonitorsLost", "The owner reaches fewer monitors than another member."
    CHECK_FAILED = "CheckFailed", "The owner fails a check of its health, its forwarding or its Services."
    MAINTENANCE = "Maintenance", "The owner is in maintenance for the group."
    CORDONED = "Cordoned", "The owner's node is cordoned, and onCordon is Standby."
    READY = "Ready", "The target of a handover is ready, and gets the group."
    HANDED_OVER = "HandedOver", "The target of a handover owns the group."
    TAKEN_BACK = (
        "TakenBack",
        "The target of a handover did not take the group, so the previous owner continues with a new epoch.",
    )
    CANCELLED = "Cancelled", "A handover was rejected, timed out, had no target, or is no longer needed."


def reason_text(name: str) -> str:
    """Explain a Reason by its name, which may be from a newer release."""
    return next((reason.text for reason in Reason if reason == name), "This release does not know the reason.")


class MoveKind(enum.StrEnum):
    """What happened to a group on the member whose history has the move."""

    TAKEN = "Taken"
    ADOPTED = "Adopted"
    """This member owned the group before its restart."""
    GIVEN = "Given"
    """This member has handed the group over, or is doing so."""
    KEPT = "Kept"
    """The handover failed, and this member kept the group."""
    RELEASED = "Released"
    """This member released the group without a handover."""


class HookEvent(enum.StrEnum):
    """What happened to a group; also the file name of the hook that runs then."""

    BEFORE_ACQUIRE = "before-acquire"
    ACQUIRE = "acquire"
    REACQUIRE = "reacquire"
    RELEASE = "release"
    STANDBY = "standby"
    CONFLICT = "conflict"
    VERDICT_CHANGED = "verdict-changed"


class EventAction(enum.StrEnum):
    """What happened to a group: the `action` of an Event. The `reason` of the Event is a Reason."""

    TAKEOVER = "Takeover"
    """A group has a new owner because the previous one died, left or released it."""
    HANDOVER = "Handover"
    """The owner handed a group over."""
    FAILBACK = "Failback"
    """A group returned to a preferred member."""
    SETTLEMENT = "Settlement"
    """A group had two owners, and one of them released it."""
    FIRST_CLAIM = "FirstClaim"
    """A group has its first owner."""


class Arming(_Explained):
    """Whether a member's fast takeover is armed, or why not. These are also the reasons of FastTakeoverArmed."""

    ARMED = "Armed", "The owner's kernel replies to echo requests on two independent links."
    NOT_STANDBY = "NotStandby", "This member is not the standby of any owner."
    NOT_ENABLED = "NotEnabled", "A member does not use fastTakeover: give both the same version and configuration."
    BACKING_OFF = (
        "BackingOff",
        "After a false or undone takeover, it pauses for 30 s to an hour: consider a longer fastTakeover.timeout.",
    )
    LISTING_CONNTRACK = "ListingConntrack", "A member is listing its conntrack table, which delays echo replies."
    STARTING = "Starting", "The standby is waiting for the first 20 echo replies."
    NO_ECHO_REPLY = (
        "NoEchoReply",
        "The owner does not reply to echo requests: allow them and their replies between the members on the heartbeat "
        "interfaces, without a rate limit or a long queue.",
    )
    TOO_FEW_LINKS = (
        "TooFewLinks",
        "The owner replies on fewer than two of spec.interfaces: each needs a carrier and an address on both members, "
        "and must pass heartbeats and ICMP.",
    )
    SHARED_DEVICE = (
        "SharedDevice",
        "The heartbeat links that work share a physical device: add one with its own cable to spec.interfaces.",
    )
    STANDBY_UNHEALTHY = (
        "StandbyUnhealthy",
        "The standby is in maintenance, or could not serve the clients: see `vyos-cluster explain`.",
    )
    NOT_IN_SYNC = "NotInSync", "The standby lacks the owner's conntrack entries, so a false takeover would lose them."
    OTHER = "Other", "A newer agent reports a state that this release does not know."

    @classmethod
    def named(cls, name: str) -> Arming:
        """Return the state with this name, which may be from a newer release."""
        return next((state for state in cls if state == name), cls.OTHER)


class SyncError(enum.StrEnum):
    """The errors of connection sync, as the counters name them. Connection sync recovers from each automatically."""

    STRANGER = "Stranger"
    """A TCP connection came from an address that no member uses."""
    BUSY = "Busy"
    """Too many TCP connections had not authenticated yet."""
    UNAUTHENTICATED = "Unauthenticated"
    """TLS authentication of a peer failed or timed out."""
    GARBAGE = "Garbage"
    """An authenticated peer sent invalid data, or too much data."""
    SLOW = "Slow"
    """A standby did not read its stream fast enough."""
    EVENTS_LOST = "EventsLost"
    """The kernel dropped conntrack events."""
    ENDED = "Ended"
    """The sync process ended or hung, and was started again."""
