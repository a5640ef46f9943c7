"""Which sequences of runs are a crash loop."""

from __future__ import annotations

import pytest

from vyos_agent.daemon.host.restart_history import RestartHistory

CRASH = (0.3, "exit-code")
LATE_CRASH = (11, "exit-code")
CLEAN_EXIT = (0.3, "")


@pytest.mark.parametrize(
    ("runs", "restart_s", "is_loop"),
    [
        ([CRASH] * 5, 5, True),
        ([CRASH] * 4, 5, False),
        ([CRASH] * 60, 0.1, True),
        ([CRASH] * 45, 0.1, False),
        ([CRASH] * 3, 120, True),
        ([CRASH] * 2, 120, False),
        ([LATE_CRASH, *[CRASH] * 4], 5, True),
        ([LATE_CRASH, *[CRASH] * 3], 5, False),
        ([LATE_CRASH, *[CRASH] * 2], 30, False),
        ([(9, "watchdog")] * 3, 0, True),
        ([LATE_CRASH] * 9, 5, False),
        ([CLEAN_EXIT] * 9, 5, False),
        ([CLEAN_EXIT, CRASH, CRASH] * 9, 30, False),
        ([*[CRASH] * 9, LATE_CRASH], 5, False),
    ],
)
def test_crash_loop(runs: list[tuple[float, str]], restart_s: float, is_loop: bool) -> None:
    history = RestartHistory()
    now_s = 0.0
    history.record_run(b"", now_s, is_automatic=False)
    for number, (length_s, failure) in enumerate(runs):
        history.record_run(bytes([number]), now_s, is_automatic=number > 0)
        now_s += length_s
        history.record_end(failure, now_s)
        now_s += restart_s
        history.record_end(failure, now_s)  # systemd repeats its signals, for example after a reload
    assert history.is_looping(now_s) == is_loop

    history.record_run(b"next", now_s, is_automatic=True)
    assert history.is_looping(now_s + 9.9) == is_loop
    assert not history.is_looping(now_s + 10)

    history.record_run(b"manual", now_s, is_automatic=False)
    assert not history.is_looping(now_s)


@pytest.mark.parametrize(("pause_s", "is_loop"), [(9, True), (11, False)])
def test_requested_start_continues_a_loop_only_soon_after_a_failure(pause_s: float, is_loop: bool) -> None:
    history = RestartHistory()
    now_s = 0.0
    for number in range(9):
        now_s += pause_s
        history.record_run(bytes([number]), now_s, is_automatic=False)
        now_s += 3
        history.record_end("exit-code", now_s)
    assert history.is_looping(now_s) == is_loop
