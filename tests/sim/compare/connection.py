"""The client's long connection, such as an SSH session or a call. Pure."""

from __future__ import annotations

from typing import NamedTuple

TIMEOUT_MS = 30_000
"""The client gives up after this time without service. It outlasts a takeover with the default intervals."""


class Boot(NamedTuple):
    """A router between two restarts. Its sockets and its conntrack entries last that long."""

    router: str
    number: int


class Connection:
    """One connection, which the client does not open again."""

    def __init__(self, now_ms: int, *, is_synced: bool) -> None:
        self.end = ""
        """Why it has ended; "" while it lasts."""
        self._is_synced = is_synced
        self._served_ms = now_ms
        self._known_to: Boot | None = None

    def send(self, now_ms: int, server: Boot | None) -> None:
        """Record who has served a packet, if anyone. A router that does not serve sends no reset, either."""
        if self.end:
            return
        if now_ms - self._served_ms > TIMEOUT_MS:
            self.end = "it has timed out"
        elif server is not None:
            if self._known_to not in (None, server) and not self._is_synced:
                self.end = f"{server.router} does not know it"
            self._served_ms = now_ms
            self._known_to = server
