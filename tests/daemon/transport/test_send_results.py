"""When failed heartbeats become a problem of the member, in virtual time."""

from __future__ import annotations

import asyncio

import pytest

import virtual_time
from vyos_agent.daemon.transport.send_results import SendResults

KEEPALIVE_S = 0.8
DEAD_MS = 3000


@pytest.mark.parametrize(
    ("frames", "expected"),
    [
        ("++++++", []),
        ("+--+--+--+", []),
        ("+------+", [(3000, True), (5600, False)]),
        ("-----", [(3000, True)]),
        ("+----++----", [(3000, True), (4000, False), (7800, True)]),
    ],
)
def test_member_is_silenced_one_dead_interval_after_the_last_accepted_frame(
    frames: str, expected: list[tuple[int, bool]]
) -> None:
    """Each `+` is a frame that a link accepts, and each `-` one that all reject."""
    changes = []

    async def send() -> None:
        results: SendResults = SendResults(lambda: changes.append((virtual_time.now_ms(), results.is_silenced)))
        for frame in frames:
            results.record(accepted=frame == "+", dead_ms=DEAD_MS)
            assert results.is_sending == (frame == "+")
            await asyncio.sleep(KEEPALIVE_S)

    virtual_time.run(send())
    assert changes == expected
