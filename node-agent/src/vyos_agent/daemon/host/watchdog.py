"""A socket whose reader fails unless this process keeps writing. The kernel keeps the time."""

from __future__ import annotations

import contextlib
import errno
import socket
import struct

_TIMEVAL = struct.Struct("ll")
"""Seconds and microseconds (socket(7))."""


class Watchdog:
    """Pass `reader` to another process, close it here, and call `feed` at least once in each timeout."""

    def __init__(self, timeout_ms: int) -> None:
        # The reader of a datagram socket does not notice if this process ends. So it waits for its timeout, which
        # gives a restarted daemon the time to keep its services running.
        self._writer, self.reader = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._writer.setblocking(False)
        seconds, milliseconds = divmod(timeout_ms, 1000)
        self.reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, _TIMEVAL.pack(seconds, 1000 * milliseconds))

    def feed(self) -> bool:
        """Begin the timeout again with an empty line. Returns whether the reader still exists. Never blocks."""
        try:
            self._writer.send(b"\n")
        except OSError as error:  # a full queue only shows that the reader has not started yet
            return error.errno not in (errno.ECONNREFUSED, errno.ENOTCONN)
        return True

    def expire(self) -> None:
        """End the reader now: it takes an empty datagram for the end of its input."""
        with contextlib.suppress(OSError):  # the timeout still applies
            self._writer.send(b"")

    def close(self) -> None:
        """Let the timeout expire."""
        self._writer.close()
