"""Mutants of the rules about health checks."""

from __future__ import annotations

from hack.mutants.kinds import Mutant

_C = "sim/schedules/test_checks.py::"

CHECKS = (
    Mutant(
        "a-common-failure-moves",
        "an owner waits until all members can have noticed the failure of a common server",
        "MovePolicy._better",
        "snap.check_lag_ms if passes_more else 0",
        "0",
        _C + "test_common_failure_noticed_at_different_times_moves_no_group",
    ),
    Mutant(
        "checks-not-in-the-hash",
        "numbers of passed checks are compared only between members with the same checks",
        "list_hash",
        "(f'check {name}' for name in sorted(checks))",
        "()",
        "protocol/test_health_checks.py::test_checks_and_monitors_are_counted_separately",
    ),
    Mutant(
        "owns-with-a-failed-check",
        "an owner on which a required check fails hands the group over or releases it",
        "MovePolicy.hard",
        "snap.healthy is False",
        "False",
        _C + "test_required_check_that_fails_on_all_members_leaves_no_owner",
    ),
    Mutant(
        "takes-without-a-result",
        "a standby takes no group before its required checks have a result",
        "GroupMachine.able",
        "snap.healthy is None and self.state is State.STANDBY",
        "False",
        _C + "test_restarted_member_waits_for_its_required_check",
    ),
    Mutant(
        "an-undecided-check-fails",
        "a check without a result counts as passed in the ranking",
        "CheckResults.passed",
        "passes is not False",
        "passes is True",
        "protocol/test_health_checks.py::test_check_without_a_result_counts_as_passed_but_not_ready",
    ),
)
