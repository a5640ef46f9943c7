"""Why a member leaves a group where it is. The code that decides names the reason; the log and `explain` print it."""

import enum


class NoClaim(enum.StrEnum):
    """Why a standby does not claim a group that has no owner. Each value is a clause about that standby."""

    STALLED = "it is recovering from a stall"
    LINKS_FAILED = "it has heard no member since its heartbeat links failed, and a switch may still block them"
    FAST_TAKEOVER = "a fast takeover may still turn out to be false"
    NO_FIRST_CLAIM = "it has not listened long enough on a working link, or a member has an address permanently"
    OWN_PORT_BROKEN = "its own broken port may be why it hears no owner"
    CANNOT_HOLD = "it is leaving, is in maintenance, or has a problem that keeps it from holding the group"
    JUST_FAILED = "it backs off after a failure"
    OWNER_REPLIES = "it has had a fault, and an unheard owner still replies on the LAN; repair the heartbeats"
    OWNER_ANNOUNCES = "the owner still announces the addresses to it by ARP or NDP; repair the heartbeats"
    NO_QUORUM = "it would not get enough votes"


class NoMove(enum.StrEnum):
    """Why an owner with a fault keeps its group.

    The order matters: a later reason is closer to a move, and the owner reports the latest that applies to a standby.
    """

    OTHER_HOLDER = "another member may still hold the addresses"
    OVERRIDDEN = "force --override is in effect"
    NO_STANDBY = "no standby is heard"
    NO_CANDIDATE = "each standby is in maintenance, backs off, or has a fault of its own"
    OTHER_CHECKS = "a standby has other monitors or checks, so the results cannot be compared"
    NONE_HEALTHIER = "no standby is healthier; each has the same fault, or one that weighs at least as much"
    NOT_READY = "the healthier standby is not ready for a move; it is starting, or is not a candidate"
    RECOVERING = "the last run of the failed check has passed"
    CANNOT_FORWARD = "the standby is known not to forward"
    BACKING_OFF = "the healthier standby has just failed a handover, or has just been cut off"
    CONFIRMING = "a standby is healthier, and gets the group if that persists"
    CONGESTED = "the groups of other clusters move first"
