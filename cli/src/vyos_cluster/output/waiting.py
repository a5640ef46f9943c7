"""Say on stderr what a command waits for, so that it is never silent for 5 s. A prompt command prints nothing.

A slow request says who does not reply. But a command can also be slow although each request is prompt, as when it
follows a move. So the whole command has a timer, too, which stays silent if a request has already said more.
"""

from __future__ import annotations

import contextlib
import math
import sys
import threading
import time
from collections.abc import Callable, Iterator

REQUEST_S = 2.5
"""How long a request may take silently. This exceeds the long polls of `watch` and `force`."""
COMMAND_S = 3.5
"""How long a command may run silently. The rest of the 5 s is for the start of Python."""
REPEAT_S = 60.0
"""A notice is not repeated within this time, because commands send many requests, also in parallel."""

_printed_s: dict[str, float] = {}
"""When each notice of the present command was last printed."""
_lock = threading.Lock()


def for_request(awaited: str) -> contextlib.AbstractContextManager[None]:
    """Print "(waiting for `awaited`)" if the block takes longer than REQUEST_S."""
    return _timer(REQUEST_S, lambda: _print(awaited))


def for_command(awaited: str | None) -> contextlib.AbstractContextManager[None]:
    """Print "(waiting for `awaited`)" if the block runs for COMMAND_S without a notice. None prints nothing."""

    def print_if_silent() -> None:
        if awaited and not _printed_s:
            _print(awaited)

    _printed_s.clear()
    return _timer(COMMAND_S, print_if_silent)


@contextlib.contextmanager
def _timer(delay_s: float, action: Callable[[], None]) -> Iterator[None]:
    timer = threading.Timer(delay_s, action)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()  # the notice must not follow the result


def _print(awaited: str) -> None:
    if sys.stderr is None:  # it is closed, and print would write to stdout instead
        return
    with _lock, contextlib.suppress(OSError):  # a drill outlives its terminal
        if time.monotonic() - _printed_s.get(awaited, -math.inf) >= REPEAT_S:
            _printed_s[awaited] = time.monotonic()
            print(f"(waiting for {awaited})", file=sys.stderr, flush=True)
