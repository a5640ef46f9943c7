"""The checks that replace a `track_file`. keepalived adds the file's number, times the weight, to the priority."""

from __future__ import annotations

from vyos_cluster.vrrp.command_lines import Command
from vyos_cluster.vrrp.model import VrrpCheck
from vyos_cluster.vyos_config.tokenizer import Word

FAULT_WEIGHT = 254
"""A file that lowers the priority by this much causes a fault."""


def checks(name: Word, path: str, initial: int, weight: int, *, reverse: bool) -> list[VrrpCheck]:
    """Return checks that rank a router by the sign of the number in the file. A missing file counts as `initial`.

    The sign of `weight` already includes `reverse`.
    """

    def check(passes: str, effect: int) -> VrrpCheck:
        program = f"BEGIN {{ n = {initial}; getline n < ARGV[1]; exit !(int(n) {passes} 0) }}"
        purpose = f"tests that the number in {path} is {passes} 0"
        return VrrpCheck(name.text, name.at, Command(("awk", program, path)), weight=effect, purpose=purpose)

    if weight == 0:
        return [check("!=" if reverse else "==", 0)]
    not_lowered = "<=" if weight < 0 else ">="
    if abs(weight) >= FAULT_WEIGHT:
        return [check(not_lowered, 0)]
    # Files with a positive weight are used in both ways: to raise the priority, and to lower it by a negative number.
    raised = [check(">", weight)] if weight > 0 else []
    return [*raised, check(not_lowered, -abs(weight))]
