"""Mutants of the rules for broken ports."""

from __future__ import annotations

from hack.mutants.kinds import Mutant

_ROW = "sim/test_matrix.py::test_hard_row"
_QUICK = "sim/schedules/test_quick_moves.py"

PORTS = (
    Mutant(
        "ports-forged-announcements-bypass-the-budget",
        "few answers are sent outside the port's budget",
        "_Answers.take",
        "now >= self._prompt_ms + PROMPT_GAP_MS",
        "True",
        "sim/schedules/test_ports.py::test_forged_announcements_get_few_answers_outside_the_budget",
    ),
    Mutant(
        "ports-glitch-moves-quickly",
        "a quick verdict needs a silence of the dead interval",
        "PortJudge.review_quickly",
        "evidence.doubt == Doubt.MANY",
        "True",
        f"{_QUICK}::test_glitch_moves_nothing",
    ),
    Mutant(
        "ports-quick-move-outruns-the-copy",
        "a quick verdict needs a standby that has the connections",
        "Ports._has_prepared_standby",
        "entry.in_sync",
        "True",
        f"{_QUICK}::does_not_outrun_the_copy",
    ),
    Mutant(
        "ports-host-service-moves-quickly",
        "a group with host services waits for the confirmation",
        "may_move_quickly",
        "group.units or group.uplinks",
        "group.uplinks",
        f"{_QUICK}::host_service_waits",
    ),
    Mutant(
        "ports-unused-claim-wins",
        "a member that has reached nobody loses against the owner that has the clients",
        "CutOff._losing_claims",
        "self.unused_claims.groups",
        "frozenset()",
        "sim/schedules/test_unused_claims.py::draws_no_client",
    ),
    Mutant(
        "ports-deaf-member-claims",
        "a member that is cut off leaves the group to an owner that announces it",
        "CutOff.update",
        "machines if self.is_cut_off else ()",
        "()",
        _ROW,
    ),
    Mutant(
        "ports-deaf-owner-stays",
        "a standby takes over from an owner that is cut off",
        "CutOff._replaced",
        "now >= at_ms + REPLACE_MS",
        "False",
        _ROW,
    ),
    Mutant(
        "ports-claim-without-heartbeat-lan",
        "a member whose heartbeat LAN is down claims nothing from a silent owner",
        "_may_miss_the_owner",
        "not snap.down.isdisjoint(node.config.interfaces)",
        "False",
        "sim/schedules/test_ports.py::dead_interface_carries_heartbeats",
    ),
    Mutant(
        "ports-one-port-holds-all-back",
        "announcements on one port take no address from another port",
        "CutOff._left_to_peers",
        "HOLD_BACK_PORTS",
        "1",
        "sim/schedules/test_guesses.py::hold_back_only_their_port",
    ),
    Mutant(
        "ports-claim-without-uplink",
        "a member without an uplink leaves the group to an owner that replies on the LAN",
        "_owner_may_still_serve",
        "snap.may_lack_uplink",
        "False",
        "sim/schedules/test_guesses.py::does_not_pass_for_the_owner",
    ),
)
