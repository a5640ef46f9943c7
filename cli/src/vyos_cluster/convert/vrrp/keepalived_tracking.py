"""Which items of `track_script`, `track_process` and `track_file` keepalived uses, and the blocks that define them.

keepalived reads its file from top to bottom, and looks up an item as soon as it reads it. For example, if
`vrrp_script app` is below the instance that has `track_script { app }`, keepalived logs "track script app not found",
and never runs the script. A check that nobody has seen pass could leave a group without an owner, so such an item gets
a note, and no check.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Sequence

from vyos_cluster.convert.vrrp.command_lines import Command
from vyos_cluster.convert.vrrp.keepalived_blocks import Statement
from vyos_cluster.convert.vrrp.keepalived_users import ScriptUsers
from vyos_cluster.convert.vrrp.model import ConversionReport
from vyos_cluster.convert.vyos.words import Word, texts
from vyos_cluster.output.diagnostics import Rank


@dataclasses.dataclass(frozen=True, slots=True)
class _Kind:
    """Something that can be tracked."""

    block: str
    """The top-level block that defines one."""
    subject: str
    """The option of that block that says what to test."""


_SCRIPT = _Kind("vrrp_script", "script")
_PROCESS = _Kind("vrrp_track_process", "process")
_FILE = _Kind("track_file", "file")
DEFINING_BLOCKS = {
    "vrrp_script": _SCRIPT,
    "vrrp_track_process": _PROCESS,
    "track_file": _FILE,
    "vrrp_track_file": _FILE,
}
TRACKING_OPTIONS = {"track_script": _SCRIPT, "track_process": _PROCESS, "track_file": _FILE}


@dataclasses.dataclass(frozen=True, slots=True)
class TrackedItem:
    """A line `NAME [weight N]` of a tracking option, and the block that defines NAME."""

    line: Statement
    definition: Statement

    def process_command(self, words: Sequence[str]) -> Command:
        """Return a command that finds what `process NAME [ARGUMENT...]` finds in this vrrp_track_process.

        With arguments, `full_command` or `param_match`, NAME is not a process name, but begins a command line.
        """
        has_arguments = len(words) > 1
        pattern = re.sub(r"[.\[\\()*+?{|^$]", r"\\\g<0>", " ".join(words))  # keepalived compares plain text
        options = {statement.option.text: texts(statement.values[:1]) for statement in self.definition.inner}
        if not (has_arguments or "full_command" in options or "param_match" in options):
            return Command(("pgrep", "-x", pattern.replace(r"\.", ".")))  # php-fpm8.2 may become the name of a unit

        param_match = options.get("param_match", () if has_arguments else ("partial",))
        end = "( |$)" if param_match in (("initial",), ("partial",)) else "$"  # whether more arguments may follow
        if param_match == ("initial",) and has_arguments:
            end = ""  # the last argument may also continue
        return Command(("pgrep", "-f", f"^{pattern}{end}"))


def own_user(definition: Statement) -> Sequence[Word]:
    """Return the `[USER [GROUP]]` of a vrrp_script. Its last `user` counts, which may follow the `script`."""
    users = [statement.values for statement in definition.inner if statement.option.text == "user"]
    return users[-1] if users else ()


def has_valid_options(line: Statement, report: ConversionReport) -> bool:
    """Return whether keepalived uses a line `NAME [weight N [reverse]]`. Reports the words that it ignores."""
    name = line.option
    if line.values and (line.values[0].text != "weight" or len(line.values) == 1):
        why = "keepalived ignores this line, because only a weight with its value may follow the name"
        fix = "to track several, write each into a line of its own"
        report.add_note(name.at, f"{name.text}: not converted: {why}; {fix}", Rank.OTHER_OWNER)
        return False
    if texts(line.values[2:]) not in ((), ("reverse",), ("noreverse",)) or line.block is not None:
        text = "keepalived ignores what follows the weight, except reverse"
        report.add_note(name.at, f"{name.text}: {text}", Rank.OTHER_OWNER)
    return True


class Definitions:
    """The scripts, processes and files of a keepalived.conf. Call `add` and `items` in the order of the file."""

    def __init__(self, blocks: Sequence[Statement], script_users: ScriptUsers, report: ConversionReport) -> None:
        self._script_users = script_users
        self._report = report
        self._unread = {_key(b): b for b in blocks if b.option.text in DEFINING_BLOCKS and b.values}
        """The last block of each kind and name, until it has been read."""
        self._valid: dict[tuple[_Kind, str], Statement] = {}
        """The blocks that keepalived has accepted so far, by kind and name."""
        self._tracked: set[tuple[_Kind, str]] = set()
        """The kinds and names that any tracking option lists."""

    def add(self, block: Statement) -> None:
        """Read one of DEFINING_BLOCKS. Of several valid blocks with one name, the first counts."""
        if not block.values:
            self._ignore(block.option, "keepalived ignores it, because it has no name")
            return
        key = _key(block)
        if self._unread.get(key) is block:
            del self._unread[key]
        kind, name = key
        if not any(statement.option.text == kind.subject and statement.values for statement in block.inner):
            self._ignore(block.values[0], f"keepalived ignores this {kind.block}, because it has no {kind.subject}")
        elif kind is _SCRIPT and (why := self._script_users.why_ignored(own_user(block))):
            self._ignore(block.values[0], why)
        elif key in self._valid:
            self._ignore(block.values[0], f"keepalived ignores all but the first {kind.block} {name}")
        else:
            self._valid[key] = block

    def items(self, block: Statement, option: str) -> list[TrackedItem]:
        """Return the items that keepalived uses of one of TRACKING_OPTIONS in an instance or a sync group."""
        kind = TRACKING_OPTIONS[option]
        lines = [line for statement in block.inner if statement.option.text == option for line in statement.inner]
        items: dict[str, TrackedItem] = {}
        for line in lines:
            key = (kind, line.option.text)
            self._tracked.add(key)
            definition = self._valid.get(key)
            if definition is None:
                self._ignore(line.option, self._why_undefined(kind, line.option.text))
            elif line.option.text in items:
                self._ignore(line.option, "keepalived ignores this line, because the name is already listed")
            elif has_valid_options(line, self._report):
                items[line.option.text] = TrackedItem(line, definition)
        return list(items.values())

    def finish(self) -> None:
        """Report the definitions that nothing tracks, after the last block."""
        for key, block in self._valid.items():
            if key not in self._tracked:
                self._ignore(block.values[0], "keepalived ignores it, because no instance or sync group tracks it")

    def _why_undefined(self, kind: _Kind, name: str) -> str:
        if block := self._unread.get((kind, name)):
            why = f"keepalived ignores it, because its {kind.block} is below this line ({block.option.at.text()})"
            return f"{why}; to get a check, move that block to the top, and convert again"
        return f"keepalived ignores it, because there is no valid {kind.block} {name}"

    def _ignore(self, name: Word, why: str) -> None:
        self._report.add_note(name.at, f"{name.text}: not converted: {why}")


def _key(block: Statement) -> tuple[_Kind, str]:
    return DEFINING_BLOCKS[block.option.text], block.values[0].text
