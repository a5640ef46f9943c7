"""Mutants of the fast takeover."""

from __future__ import annotations

from hack.mutants.kinds import Mutant

_SIM = "sim/schedules/test_fast_takeover.py::"

FAST_TAKEOVER = (
    Mutant(
        "fast-ignores-frames",
        "an owner whose daemon answers is alive",
        "judge_silence",
        "peer.last_ms < self._asked_ms",
        "True",
        _SIM + "dropped_requests",
    ),
    Mutant(
        "fast-does-not-ask",
        "a frame asks the owner's daemon before a verdict",
        "frame_if_due",
        "wants_reply or is_request",
        "wants_reply",
        _SIM + "dropped_requests",
    ),
    Mutant(
        "fast-counts-unsent-rounds",
        "a request that was not sent is no silence",
        "OwnerPings._retry",
        "not any(accepted)",
        "False",
        _SIM + "refused_requests",
    ),
    Mutant(
        "fast-trusts-a-dead-link",
        "two links must have replied recently",
        "_review_links",
        "number - at < RECENT_PINGS",
        "True",
        _SIM + "one_cable",
    ),
    Mutant(
        "fast-trusts-one-device",
        "two links on one device are one",
        "OwnerPings._problem",
        "one.isdisjoint(other)",
        "True",
        _SIM + "one_device",
    ),
    Mutant(
        "fast-arms-without-a-copy",
        "a standby that is not in sync waits",
        "_arming",
        "not machine.copy.in_sync",
        "False",
        _SIM + "no_copy",
    ),
    Mutant(
        "fast-ignores-the-owner",
        "the owner's listing disarms the standby",
        "_arming",
        "(self.consent, peer.consent)",
        "(self.consent,)",
        _SIM + "owner_lists",
    ),
    Mutant(
        "fast-tells-late",
        "a listing is announced at once",
        "_update_fast_takeover",
        "fast.consent is not consent",
        "False",
        _SIM + "test_silence_that_begins",
    ),
    Mutant(
        "fast-forgets-a-yielding-owner",
        "an owner may die while it yields",
        "_stands_by",
        "(*OWNING, State.YIELDING)",
        "OWNING",
        _SIM + "test_owner_that_dies_while",
    ),
    Mutant(
        "fast-claims-slowly",
        "frames are frequent after a verdict",
        "CLAIM_GAP_MS",
        "20",
        "500",
        _SIM + "test_wrong_verdict_ends",
    ),
    Mutant(
        "fast-starts-services",
        "host services wait for the dead interval",
        "Services.track_peers",
        "snap.node.presumed_dead.union(others)",
        "others",
        _SIM + "test_wrong_verdict_ends",
    ),
    Mutant(
        "fast-never-backs-off",
        "a wrong verdict disarms",
        "_consent",
        "self._backoff.is_active(now)",
        "False",
        _SIM + "test_pause_after_a_wrong",
    ),
    Mutant(
        "fast-needs-a-proof",
        "an owner that hears nothing is believed again",
        "Peers.take",
        "at_ms < peer.life.presumed_dead_until_ms",
        "False",
        _SIM + "test_owner_that_hears_nothing",
    ),
    Mutant(
        "fast-keeps-without-a-link",
        "a standby that was itself cut off gives the group back",
        "_must_return",
        "machine.group.name in self.blocked_groups",
        "False",
        _SIM + "test_standby_that_has_lost_both",
    ),
)
