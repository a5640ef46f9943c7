"""Mutants of the rules about the guardian."""

from __future__ import annotations

from hack.mutants.kinds import Mutant

_G = "sim/schedules/test_guardian.py::"
_P = "daemon/process/test_release_plan.py::"

GUARDIAN = (
    Mutant(
        "leave-frame-claims",
        "the leave frame claims none of the released groups",
        "_released_entry",
        "State.STANDBY",
        "entry.state",
        _G + "test_takeover_from_a_killed_daemon_takes_milliseconds",
    ),
    Mutant(
        "leave-frame-not-ahead",
        "the leave frame is newer than what the daemon sends at the same moment",
        "LEAVE_AHEAD",
        "...",
        "0",
        _G + "test_takeover_from_a_killed_daemon_takes_milliseconds",
    ),
    Mutant(
        "releases-without-heir",
        "addresses stay if no other member can take their group",
        "releasable",
        "snap.has_successor",
        "True",
        _G + "test_addresses_stay_if_no_other_member_can_take_over",
    ),
    Mutant(
        "releases-without-quorum",
        "addresses stay if the other members have no quorum",
        "QuorumRule.holds_without_me",
        "return ...",
        "return True",
        _G + "test_guardian_releases_only_if_the_other_members_have_a_quorum",
    ),
    Mutant(
        "waits-too-long",
        "the guardian releases a frozen daemon's addresses before another member can declare it dead",
        "stall_limit_ms",
        "return ...",
        "return 2 * dead_ms",
        _G + "test_group_of_a_frozen_daemon_moves_before_the_dead_interval",
    ),
    Mutant(
        "released-and-not-late",
        "a daemon whose addresses were released becomes an owner again only when its peers have acknowledged it",
        "Node._stall_reason",
        "isinstance(event, events.Woke) and event.released",
        "False",
        _G + "test_daemon_that_continues_after_its_release_holds_nothing",
    ),
    Mutant(
        "uses-sequences-again",
        "a daemon does not send a sequence that its guardian may have sent",
        "SentLog.skip",
        "self.newest += count",
        "pass",
        _G + "test_daemon_that_continues_while_its_guardian_releases",
    ),
    Mutant(
        "leave-frame-before-the-removal",
        "the guardian sends the leave frame only if the kernel has removed the addresses",
        "remove",
        "errors <= GONE",
        "True",
        _P + "test_missing_address_counts_as_removed",
    ),
    Mutant(
        "uses-unfinished-plans",
        "the guardian does not use a plan that was being written when the daemon died",
        "ReleasePlans._copy",
        "count and checksum == _checksum(count, data)",
        "count",
        _P + "test_incomplete_plan_is_ignored",
    ),
)
