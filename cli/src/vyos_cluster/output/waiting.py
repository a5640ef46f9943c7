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
PROMPT_S = 0.25
"""How long a program must keep running after a message for that to count as a prompt, and not as its last words."""
REPEAT_S = 60.0
"""A notice is not repeated within this time, because commands send many requests, also in parallel."""

_printed_s: dict[str, float] = {}
"""When each notice of the present command was last printed."""
_PROMPT = "the user"
"""The key in `_printed_s` of all prompts, which also keep the command's timer silent."""
_lock = threading.Lock()


def for_request(awaited: str) -> contextlib.AbstractContextManager[None]:
    """Print "(waiting for `awaited`)" if the block takes longer than REQUEST_S."""
    return _timer(REQUEST_S, lambda: _print(awaited))


@contextlib.contextmanager
def for_program(awaited: str, read_messages: Callable[[], str]) -> Iterator[None]:
    """Print the prompts of a program that the block runs, or else do as `for_request` does.

    `read_messages` returns all that the program has written for the user so far. A program that has written a prompt
    waits for the user, so `awaited` is not blamed.
    """
    has_ended = threading.Event()

    def relay() -> None:
        shown = ""
        seen = ""
        while not has_ended.wait(PROMPT_S):
            if len(seen) > len(shown):
                _print_prompt(seen[len(shown) :])
                shown = seen
            seen = read_messages()

    def print_if_silent() -> None:
        if not read_messages():
            _print(awaited)

    thread = threading.Thread(target=relay, daemon=True)
    thread.start()
    try:
        with _timer(REQUEST_S, print_if_silent):
            yield
    finally:
        has_ended.set()
        thread.join()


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


def _print_prompt(text: str) -> None:
    if sys.stderr is None:
        return
    with _lock, contextlib.suppress(OSError):
        _printed_s[_PROMPT] = time.monotonic()
        print(text, end="", file=sys.stderr, flush=True)
