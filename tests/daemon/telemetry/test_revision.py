"""The revisions of the report."""

from __future__ import annotations

import asyncio

from vyos_agent.daemon.telemetry.revision import ReportRevision


async def test_revision_covers_a_change_just_before_the_answer() -> None:
    """Otherwise, a client would get the new state with the former revision, and miss a change back to that state."""
    state = "Standby"
    revisions = ReportRevision(lambda: {"edge": state})
    await revisions.wait(None, 0)

    async def poll() -> tuple[int, str]:
        await revisions.wait(1, 60)
        return revisions.revision, state

    polling = asyncio.create_task(poll())
    await asyncio.sleep(0)  # one turn of the event loop, in which the poll starts to wait
    state = "Asking"
    await revisions.wait(None, 0)  # another client wakes the poll, which continues only after the second change
    state = "Owner"
    revisions.compare_soon()
    assert await polling == (3, "Owner")


async def test_changes_of_many_clusters_share_a_revision_and_are_named() -> None:
    states = dict.fromkeys(map(str, range(200)), "Owner")
    revisions = ReportRevision(states.copy)
    await revisions.wait(None, 0)
    for name in "012":
        states[name] = "Standby"
        revisions.compare_soon()
        await asyncio.sleep(0)
    await revisions.wait(1, 60)
    assert (revisions.revision, revisions.changed_after(1), revisions.changed_after(2)) == (2, {"0", "1", "2"}, set())
