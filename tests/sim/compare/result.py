"""What a client has lost in one scenario, and whether that is worse than on another commit. Pure."""

from __future__ import annotations

import msgspec

MARGIN_S = 2
"""A smaller difference may be chance: once two runs differ, so do the times of their heartbeats."""
TITLES = {
    "lost_s": "seconds without service, while a router could have served",
    "excess_s": "  of these, beyond one deadInterval for each fault",
    "twice_s": "seconds with two holders, or a host service twice",
    "green_s": "seconds of a green status without service",
    "owner_green_s": "  of these, on a router that holds the address",
    "broken": "broken connections",
    "moves": "moves",
}


class Result(msgspec.Struct, frozen=True):
    """TITLES explains the figures."""

    number: int
    lost_s: float = 0
    excess_s: float = 0
    twice_s: float = 0
    green_s: float = 0
    owner_green_s: float = 0
    broken: int = 0
    """1 if the client's long connection has ended."""
    moves: int = 0
    error: str = ""
    """The exception that has ended the scenario."""

    def worse_in(self, other: Result) -> list[str]:
        """Return in what this result is worse. A further move counts only if it has saved the client no time."""
        if self.error or other.error:
            return ["error"] if self.error else []
        worse = {
            "lost": self.lost_s > other.lost_s + MARGIN_S,
            "twice": self.twice_s > other.twice_s + MARGIN_S,
            "green": self.green_s > other.green_s + MARGIN_S,
            "owner green": self.owner_green_s > other.owner_green_s + MARGIN_S,
            "connection": self.broken > other.broken,
            "moves": self.moves > other.moves and self.lost_s > other.lost_s - MARGIN_S,
        }
        return [name for name, is_worse in worse.items() if is_worse]

    def __str__(self) -> str:
        return self.error or (
            f"lost {self.lost_s:g} s, twice {self.twice_s:g} s, green {self.green_s:g} s "
            f"(owner {self.owner_green_s:g} s), moves {self.moves}, connection {'broken' if self.broken else 'kept'}"
        )
