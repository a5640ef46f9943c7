"""The arithmetic of address lifetimes (docs/protocol.md, section 13), for the daemon and for advice on intervals.

An owner that is killed cannot remove its addresses. So it adds them with a lifetime and keeps renewing them, and the
kernel removes them when the renewals stop. With `fence: Lifetime`, that should happen before a peer takes over. For
example, with a keepalive interval K of 1 s and a dead interval D of 6 s, the lifetime is 2 s:

    0.0 s   The owner sends a heartbeat, renews its addresses, and is killed.
    2.0 s   The addresses expire.
    3.1 s   The kernel has removed them, even if it is late.
    6.0 s   The peer takes over; at 4.0 s if it has missed the last two heartbeats, which is still safe.

A *top-up* is an extra renewal between two heartbeats, for a lifetime that would not safely last until the next one.
*Quiet* addresses have a long lifetime instead, because frequent renewals disturb other daemons.

Standard library only: the heartbeat daemon's core imports this.
"""

from __future__ import annotations

from vyos_api.states import Fence, Quorum

KERNEL_LATE_MS = 1_100
"""How late the kernel may remove an expired address ([LEASE-1]). The measured maximum is 1.03 s."""
LIFETIME_MIN_MS = 1_000
"""The shortest lifetime, because the kernel counts whole seconds."""
TOP_UP_MS = 400
"""Addresses are renewed when less than this much of their lifetime remains ([LEASE-4])."""
QUIET_LIFETIME_MS = 30_000
"""The lifetime of quiet addresses ([LEASE-11]). The kubelet restarts a killed container in less time."""
QUIET_RENEWAL_MS = 12_000
"""The time between renewals of quiet addresses. ntpd and radvd need some seconds without an address event, and an
address outlasts one missed renewal."""

QUORUM_MARGIN_MS = KERNEL_LATE_MS + 150
"""An address must expire this long before a vote does, to allow for late removal, a slow call and rounding."""
QUORUM_REST_MS = 3_000
"""By how much the dead interval must exceed two keepalive intervals if owners need votes."""
WITNESS_MS = 500
"""How long a reply from the Kubernetes API may take before an owner that depends on it loses its addresses."""


def is_quiet(fence: str, quorum: str) -> bool:
    """Return whether addresses have a long lifetime. A quorum is safe only with short lifetimes ([QUORUM-2])."""
    return fence != Fence.LIFETIME and quorum == Quorum.NONE


def renewal_interval_ms(*, dead_ms: int, keepalive_ms: int) -> int:
    """Return the longest time between two renewals of addresses that are not quiet ([LEASE-3], [LEASE-4])."""
    return min(keepalive_ms, lifetime_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms) - TOP_UP_MS)


def lifetime_ms(*, dead_ms: int, keepalive_ms: int) -> int:
    """Return max(1 s, D - 2K - 1.1 s) in whole seconds ([LEASE-2])."""
    longest_ms = dead_ms - 2 * keepalive_ms - KERNEL_LATE_MS
    whole_seconds = longest_ms // 1_000
    return max(LIFETIME_MIN_MS, whole_seconds * 1_000)


def lost_frames(*, dead_ms: int, keepalive_ms: int) -> int:
    """Return how many final frames of a killed owner may be lost without two members holding an address ([LEASE-7]).

    A negative result means that a kill can leave two holders even if no frame is lost.
    """
    life_ms = lifetime_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms)
    removed_after_ms = _last_top_up_ms(keepalive_ms, life_ms) + life_ms + KERNEL_LATE_MS
    return (dead_ms - removed_after_ms) // keepalive_ms


def min_dead_ms(keepalive_ms: int) -> int:
    """Return the shortest dead interval for which `lost_frames` is not negative."""
    shortest_ms = _last_top_up_ms(keepalive_ms, LIFETIME_MIN_MS) + LIFETIME_MIN_MS + KERNEL_LATE_MS
    return max(shortest_ms, 2 * keepalive_ms + 1)


def min_tolerant_dead_ms(keepalive_ms: int) -> int:
    """Return the shortest dead interval for which `lost_frames` is at least 1."""
    dead_ms = min_dead_ms(keepalive_ms)
    while lost_frames(dead_ms=dead_ms, keepalive_ms=keepalive_ms) < 1:
        dead_ms += 1
    return dead_ms


def min_quorum_dead_ms(keepalive_ms: int) -> int:
    """Return the shortest dead interval with which an owner that needs votes survives one lost frame.

    Its newest vote is then two keepalive intervals old. The remaining time is enough for a reply from the witness, the
    shortest lifetime and the margin.
    """
    return 2 * keepalive_ms + QUORUM_REST_MS


def has_witness(quorum: str, members: int) -> bool:
    """Return whether the Kubernetes API has a vote in a cluster with this number of members."""
    return quorum == Quorum.WITNESS and members % 2 == 0


def votes_needed(members: int, *, witness: bool) -> int:
    """Return how many votes are a quorum, so that any two quorums have a voter in common ([QUORUM-1])."""
    voters = members + 1 if witness else members
    return voters // 2 + 1


def _last_top_up_ms(keepalive_ms: int, life_ms: int) -> int:
    """Return the longest time from a frame to the last renewal before the next frame."""
    step_ms = life_ms - TOP_UP_MS
    if step_ms >= keepalive_ms:
        return 0
    top_ups = (keepalive_ms - 1) // step_ms
    return top_ups * step_ms
