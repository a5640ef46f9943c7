"""A fault in words, with what is wrong kept apart from what to do. Standard library only."""

from __future__ import annotations

from typing import NamedTuple


class Finding(NamedTuple):
    """The two parts of a message. Verdicts and the log quote the fact alone, and no program can find it in a text."""

    fact: str
    """What is wrong, such as "eth1 is down on r2"."""
    advice: str = ""
    """What to do, such as "connect it and set it up"; empty if that is not known."""

    @property
    def message(self) -> str:
        """The sentence with both parts, without a full stop."""
        return f"{self.fact}: {self.advice}" if self.advice else self.fact
