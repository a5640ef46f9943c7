"""Remembers which Events were sent, so that neither a later reconciliation nor a new leader repeats one.

The name of an Event ends with a digest of what it reports, and only the digests are compared.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

SENT_MAX = 10_000
"""Number of sent Events that are remembered."""


class SentEvents:
    """The digests of the Events that this operator or an earlier leader has created."""

    def __init__(self, list_names: Callable[[], Awaitable[Iterable[str]]]) -> None:
        """`list_names` asks the API server for the names of the existing Events."""
        self._list_names = list_names
        self._digests: dict[str, None] = {}
        """The oldest is first."""
        self._is_complete = False

    async def contains(self, digest: str) -> bool:
        """Return whether an Event was sent. Raises what `list_names` raises."""
        if digest not in self._digests and not self._is_complete:
            for name in await self._list_names():
                self.add(name.rpartition(".")[2])
            self._is_complete = True
        return digest in self._digests

    def add(self, digest: str) -> None:
        """Remember an Event. Beyond SENT_MAX, forget the oldest."""
        self._digests[digest] = None
        if len(self._digests) > SENT_MAX:
            del self._digests[next(iter(self._digests))]

    def mark_incomplete(self) -> None:
        """Note that there may be unknown Events, so that the next unknown digest causes a new list."""
        self._is_complete = False
