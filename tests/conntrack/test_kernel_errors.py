"""What the sync process does if the kernel drops its events, or rejects its requests."""

from __future__ import annotations

import asyncio
import contextlib
import resource
from collections.abc import Iterator

import pytest

from conntrack.members import LINK, Member, new_flow
from conntrack.router import OPEN
from testbed.lan.waiting import wait
from vyos_agent.conntrack import listing_permission
from vyos_agent.sync_protocol import GroupSyncConfig
from vyos_api.states import SyncError

pytestmark = pytest.mark.netns


def test_standby_that_owns_another_group_gets_its_copies_back_after_a_flush(r1: Member, r2: Member) -> None:
    other = GroupSyncConfig("other", ("10.9.0.1",), ("10.9.0.0/24",), tuple(LINK), "r2", held=("10.9.0.1",))
    r2.constants["table.EVENT_BYTES"] = 4096  # so that the events of a few entries overflow the buffer
    r1.configure("r1")
    flows = [new_flow() for _ in range(50)]
    assert all(flow.passes(r1.router, OPEN) for flow in flows)
    r2.configure("r1", other)
    wait(lambda: r2.state.in_sync, "a complete copy")
    with r2.paused():
        r2.exec("conntrack", "-F")
    wait(lambda: r2.report.errors.get(SyncError.EVENTS_LOST), "the overflow", 10)
    wait(lambda: all(map(r2.has, flows)), "another copy", 10)


@pytest.mark.e2e_long
def test_owner_without_ctnetlink_keeps_reporting_that(r1: Member, r2: Member) -> None:
    """The requests go to a subsystem of nfnetlink that does not exist, as they do if the module is missing."""
    r1.constants = {"entry.GET": 0x7F01, "entry.GET_STATISTICS": 0x7F05}
    r1.configure("r1")
    r2.configure("r1")
    wait(lambda: any(problem.finding.advice for problem in r2.state.problems), "the standby's failed attempts", 10)
    assert not r2.state.in_sync
    last = r1.report
    wait(lambda: r1.report is not last, "another report of the owner", 10)
    assert "KernelUnsupported" in r1.reasons


@contextlib.contextmanager
def without_file_descriptors() -> Iterator[None]:
    """Make each new socket of this process fail with EMFILE during a `with` block."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.usefixtures("own_netns")
@pytest.mark.parametrize("is_exiting", [False, True])
async def test_failed_scan_is_repeated_unless_the_process_is_exiting(
    monkeypatch: pytest.MonkeyPatch, is_exiting: bool
) -> None:
    monkeypatch.setattr(listing_permission, "RETRY_S", 0.1, raising=False)
    scans = listing_permission.ListingPermission(asyncio.Event())
    batches = []

    async def visit(messages: list[bytes]) -> None:
        batches.append(messages)

    if is_exiting:
        scans.daemon_left()
    with without_file_descriptors():
        scan = asyncio.create_task(scans.scan(visit))
        await asyncio.sleep(3 * listing_permission.GATHER_S)
    await asyncio.wait_for(scan, 10)
    assert bool(batches) != is_exiting
