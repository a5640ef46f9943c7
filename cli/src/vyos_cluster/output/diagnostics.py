"""Errors of commands, and errors and notes about input files, each with its position."""

from __future__ import annotations

import dataclasses
import enum

from vyos_api.escaping import printable


class CommandError(Exception):
    """A command cannot be carried out. The message gives the reason."""


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Place:
    """A position in the input. Both numbers count from 1. `file` is empty if a command reads only one file."""

    file: str = dataclasses.field(default="", kw_only=True)
    line: int = 1
    column: int = 1

    def text(self, file: str = "") -> str:
        """Return FILE:LINE:COLUMN. `file` is used if the place names none."""
        return f"{self.file or file}:{self.line}:{self.column}"


class Rank(enum.IntEnum):
    """What happens if a note is ignored. Notes are printed in this order: first the harm that is easy to miss."""

    TWO_OWNERS = enum.auto()
    """Two routers may own a group at the same time."""
    OTHER_OWNER = enum.auto()
    """A group may be on another router than before the conversion."""
    RUNS_AS_ROOT = enum.auto()
    """Root may run a script that keepalived ran as another user, or did not run."""
    REQUIRED = enum.auto()
    """A group has no owner, or runs without its services or scripts."""
    DETAIL = enum.auto()


_LABELS = {
    Rank.TWO_OWNERS: "[two owners] ",
    Rank.OTHER_OWNER: "[changes the owner] ",
    Rank.RUNS_AS_ROOT: "[runs as root] ",
    Rank.REQUIRED: "[required] ",
}


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Note:
    """A message about the input that is not an error."""

    rank: Rank = dataclasses.field(default=Rank.DETAIL, kw_only=True)
    at: Place
    text: str

    @classmethod
    def comments(cls, places: list[Place]) -> Note | None:
        """Return a note that these comments are not converted, or None if there are none."""
        if not places:
            return None
        what = "this comment is" if len(places) == 1 else f"{len(places)} comments, from this one on, are"
        return cls(min(places), f"{what} not converted")

    def line(self, file: str = "") -> str:
        """Return FILE:LINE:COLUMN: note: text, with the label of its rank."""
        return printable(f"{self.at.text(file)}: note: {_LABELS.get(self.rank, '')}{self.text}")


class InvalidInput(ValueError):
    """The input is invalid. `errors` has the position and the text of each error."""

    def __init__(self, *errors: tuple[Place, str]) -> None:
        self.errors = errors
        super().__init__("; ".join(text for _, text in errors))

    def within(self, file: str) -> InvalidInput:
        """Return the same errors, with positions that name the file."""
        return InvalidInput(
            *((at if at.file else dataclasses.replace(at, file=file), text) for at, text in self.errors)
        )

    def lines(self, file: str = "") -> list[str]:
        """Return FILE:LINE:COLUMN: text for each error, as compilers print it."""
        return [printable(f"{at.text(file)}: {text}") for at, text in sorted(self.errors)]
