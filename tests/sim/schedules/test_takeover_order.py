"""What a daemon does before and after the announcements of a takeover."""

from __future__ import annotations

import pytest

from sim.cluster import D, cluster
from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.components.component import Announced, Change, Notice


def notices_of_takeover(monkeypatch: pytest.MonkeyPatch, netlink_ms: int) -> list[Notice]:
    """Return what the components of the new owner are notified of, from its claim to its first announcement."""
    world = cluster("ab")
    world.quiet.may_move(None)
    world.hosts["b"].netlink_ms = (netlink_ms, netlink_ms)
    world.hosts["b"].netlink_bounds_ms.append(netlink_ms)
    world.hosts["a"].power_off()
    notices: list[Notice] = []
    notify = Cluster.notify

    def record(member: Cluster, notice: Notice) -> None:
        if member.owns("g"):
            notices.append(notice)
        notify(member, notice)

    monkeypatch.setattr(Cluster, "notify", record)
    world.run(2 * D)
    announced = [isinstance(notice, Announced) for notice in notices].index(True)
    assert Change.REPORT in notices[announced:]
    return notices[:announced]


def test_report_follows_the_announcement(monkeypatch: pytest.MonkeyPatch) -> None:
    notices = notices_of_takeover(monkeypatch, netlink_ms=2)
    assert Change.REPORT not in notices
    assert Change.REPORT_POSTPONED in notices


def test_report_does_not_wait_for_a_blocked_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    assert Change.REPORT in notices_of_takeover(monkeypatch, netlink_ms=150)
