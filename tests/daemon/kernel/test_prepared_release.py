"""When the guardian's plan is due."""

from __future__ import annotations

import socket

import pytest

from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.guardian.plan import ReleasePlans


@pytest.mark.rule("GUARD-5")
def test_plan_is_postponed_after_the_last_heartbeat_interface_is_deleted() -> None:
    plans = ReleasePlans()
    release = PreparedRelease(plans, "edge")
    release.prepare([(int(socket.AF_INET), 694, ("192.0.2.1", 694), (), b"leave frame")], kept=())
    release.end_turn(1_000)
    release.prepare([], kept=())
    release.end_turn(2_000)
    assert plans.run_by_ms[0] == 2_000

    release.cancel()
    release.end_turn(3_000)
    assert plans.run_by_ms[0] == 0
