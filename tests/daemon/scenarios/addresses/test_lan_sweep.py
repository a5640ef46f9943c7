"""The sweep after the end of one cluster leaves the objects of the others alone."""

from __future__ import annotations

import msgspec
import pytest

from daemon.support import values
from daemon.support.in_process_daemon import second
from daemon.support.lan_moves import config, routers
from testbed.lan.routers import Lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Address

__all__ = ["routers"]
pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]


def test_removed_owner_keeps_its_macvlan_until_it_has_handed_over(routers: Lan) -> None:
    """One request removes r1 from its group, and deletes another cluster. r1 waits for r2, which lacks the edit."""
    virtual = Address("192.168.0.123", 24, "eth0", mac="00:00:5e:00:01:07")
    group = msgspec.structs.replace(values.group(), addresses=(virtual,))
    r1 = routers["r1"]
    r2 = routers["r2"]
    for router in (r1, r2):
        router.start()
    r1.configure(values.entry(config("r1", groups=(group,), dead_ms=3_000)), second())
    r2.configure(values.entry(config("r2", groups=(group,), dead_ms=3_000)))
    routers.held_by("r1")
    wait(lambda: r2.state() == "Standby", "the standby")

    indexes = set()

    def has_handed_over() -> bool:
        indexes.update(line.partition(":")[0] for line in r1.ip("-o", "link", "show", "type", "macvlan").splitlines())
        return r2.state() == "Owner"

    assert not has_handed_over()
    without_r1 = msgspec.structs.replace(group, members=("r2", "r3"))
    r1.configure(values.entry(config("r1", generation=2, groups=(without_r1,), dead_ms=3_000)))
    wait(has_handed_over, "the handover", 15)
    assert len(indexes) == 1, "the macvlan was created again"
