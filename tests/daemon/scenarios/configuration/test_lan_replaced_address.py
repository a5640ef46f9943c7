"""An edit replaces an address of a group with a host service, and only the standby has the new interface."""

from __future__ import annotations

import pytest

from daemon.support import values
from daemon.support.hosts import Host
from daemon.support.lan_moves import config, routers, run
from daemon.support.lan_pair import SHARED
from daemon.support.serving_pair import UNIT, machines
from testbed.lan.routers import Lan
from testbed.lan.waiting import wait

__all__ = ["machines", "routers"]

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.host_programs]

NEW = "192.168.7.123"


def edit_to(routers: Lan, *addresses: str) -> None:
    routers["r2"].ip("link", "add", "lan2", "up", "type", "veth", "peer", "name", "switch")
    routers["r2"].ip("link", "set", "switch", "up")
    run(routers, group={"units": (UNIT,)})
    groups = (values.group("cluster", *addresses, units=(UNIT,)),)
    for name in ("r2", "r1"):
        routers[name].configure(values.entry(config(name, groups=groups, generation=2)))


def test_group_moves_if_its_owner_can_have_none_of_its_addresses(routers: Lan, machines: dict[str, Host]) -> None:
    edit_to(routers, f"{NEW}/24/lan2")
    routers.held_by("r2", address=NEW, timeout_s=20)
    wait(lambda: machines["r2"].active(UNIT) == "active", "the service to follow")


def test_group_stays_if_its_owner_still_has_one_address(routers: Lan, machines: dict[str, Host]) -> None:
    edit_to(routers, f"{SHARED}/24/eth0", f"{NEW}/24/lan2")
    wait(lambda: routers["r1"].reported(state="Deferred"), "the report")
    heard = routers["r2"].frames()
    wait(lambda: routers["r2"].frames() > heard + 10, "more heartbeats")
    assert routers.watcher.holders(SHARED) == {"r1"}
    assert machines["r1"].active(UNIT) == "active"
