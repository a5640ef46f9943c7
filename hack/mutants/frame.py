"""Mutants of the rules about frames of a later release, and about options."""

from __future__ import annotations

from hack.mutants.kinds import Mutant

_X = "core/test_extensions.py::"

FRAME = (
    Mutant(
        "drops-longer-entries",
        "a member with longer entries is not judged dead",
        "_decode",
        "group_bytes >= _GROUP_BYTES",
        "group_bytes == _GROUP_BYTES",
        _X + "test_unknown_bytes_flags_and_options_are_ignored",
    ),
    Mutant(
        "misreads-unknown-options",
        "an unknown option does not make the next owner withhold an address",
        "_with_option",
        "kind == _WITHHELD",
        "True",
        _X + "test_unknown_bytes_flags_and_options_are_ignored",
    ),
    Mutant(
        "unknown-state-is-no-claim",
        "a member in an unknown state may hold the addresses",
        "_unpack_group",
        "State.OWNER",
        "State.NONE",
        _X + "test_unknown_state_counts_as_a_claim",
    ),
    Mutant(
        "unknown-answer-takes-back",
        "after GO, an unknown answer does not prove that the target will not claim the group",
        "PlannedMove.reply",
        "self.go_ms is None",
        "True",
        _X + "test_unknown_answer_after_go_does_not_take_the_group_back_early",
    ),
    Mutant(
        "options-take-no-room",
        "a part with options is not too long to be accepted",
        "_group_bytes",
        "return ...",
        "return _GROUP_BYTES",
        "core/test_frame.py::test_options_are_in_the_part_of_their_group",
    ),
)
