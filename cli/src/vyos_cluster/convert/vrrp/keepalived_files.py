"""The checks that replace a `track_file`. keepalived adds the file's number, times the weight, to the priority."""

from __future__ import annotations

from vyos_cluster.convert.vrrp.command_lines import Command
from vyos_cluster.convert.vrrp.model import VrrpCheck
from vyos_cluster.convert.vyos.words import Word

FAULT_WEIGHT = 254
"""A file that lowers the priority by this much causes a fault."""


def checks(name: Word, path: str, initial: int, weight: int, *, reverse: bool) -> list[VrrpCheck]:
    """Return checks that rank a router by the sign of the number in the file. A missing file counts as `initial`.

    A check can only pass or fail, so the size of the number is lost. With a weight of 10, there are two checks: "> 0"
    and ">= 0". A router whose file has 1 passes both, one with 0 passes one, and one with -1 passes none. With a weight
    of 0, any number but 0 is a fault.

    The sign of `weight` already includes `reverse`.
    """

    def check(comparison: str, check_weight: int) -> VrrpCheck:
        """Return a check that compares the number with 0. With a `check_weight` of 0, its failure is a fault."""
        program = f"BEGIN {{ n = {initial}; getline n < ARGV[1]; exit !(int(n) {comparison} 0) }}"
        purpose = f"tests that the number in {path} is {comparison} 0"
        return VrrpCheck(name.text, name.at, Command(("awk", program, path)), weight=check_weight, purpose=purpose)

    if weight == 0:
        return [check("!=" if reverse else "==", 0)]
    not_lowered = "<=" if weight < 0 else ">="
    if abs(weight) >= FAULT_WEIGHT:
        return [check(not_lowered, 0)]
    # Files with a positive weight are used in both ways: to raise the priority, and to lower it by a negative number.
    raised = [check(">", weight)] if weight > 0 else []
    return [*raised, check(not_lowered, -abs(weight))]
