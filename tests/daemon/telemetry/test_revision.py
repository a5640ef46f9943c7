"""The revisions of the report."""

from __future__ import annotations

import asyncio

from vyos_agent.daemon.telemetry.revision import ReportRevision


async def test_revision_covers_a_change_just_before_the_answer() -> None:
    """Otherwise, a client would get the new state with the former revision, and miss a change back to that state."""
    state = "Standby"
    revisions = ReportRevision(lambda: state)
    await revisions.wait(None, 0)

    async def poll() -> tuple[int, str]:
        await revisions.wait(1, 60)
        return revisions.revision, state

    polling = asyncio.create_task(poll())
    await asyncio.sleep(0)  # one turn of the event loop, in which the poll starts to wait
    for change in ("Asking", "Owner"):
        state = change
        revisions.compare_soon()
        await asyncio.sleep(0)  # the first turn wakes the poll; it continues only after the second change
    assert await polling == (3, "Owner")
