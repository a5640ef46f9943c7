"""A gateway whose spec has the alternative name eth1 for the interface that one router's kernel calls enp2s0."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, SERVER, Gateway, gateway
from testbed.lan.mistakes import await_report, reports
from testbed.lan.routers import Router
from testbed.lan.waiting import wait

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

ROUTES = [{"to": "0.0.0.0/0", "via": SERVER}]


def rename_uplink(router: Router) -> None:
    router.ip("link", "set", "eth1", "down")
    router.ip("link", "set", "eth1", "name", "enp2s0", "up")
    router.ip("link", "property", "add", "dev", "enp2s0", "altname", "eth1")


def load_nat(router: Router, rule: str) -> None:
    router.exec("nft", f"table ip gateway {{ chain post {{ type nat hook postrouting priority srcnat; {rule}; }}; }}")


def members_with(routers: Gateway, reason: str) -> set[str]:
    return {member for member, state, _ in reports(routers) if state == reason}


@pytest.mark.parametrize(("name", "without_nat"), [("enp2s0", "r2"), ("eth1", "r1")])
def test_nat_rule_counts_only_with_the_kernels_name(tmp_path: Path, name: str, without_nat: str) -> None:
    """Both routers load the same rule, so it matches on only one of them."""
    with gateway(tmp_path, group={"routes": ROUTES}) as routers:
        rename_uplink(routers.routers[0])
        for router in routers.routers:
            load_nat(router, f"oifname {name} snat to {OUTSIDE}")
            routers.start(router)
        await_report(routers, "NoNAT")
        assert members_with(routers, "NoNAT") == {without_nat}


def test_rule_that_misses_the_macvlan_is_reported_with_the_kernels_name(tmp_path: Path) -> None:
    with gateway(tmp_path, group={"routes": ROUTES, "virtualMAC": {"vrid": 7}}) as routers:
        r1, _ = routers.routers
        rename_uplink(r1)
        load_nat(r1, f"oifname enp2s0 snat to {OUTSIDE}")
        routers.start_all()
        await_report(routers, "VirtualMACUnmatched", "enp2s0")


def test_hosts_on_a_heartbeat_lan_are_not_mistaken_for_local_pods(tmp_path: Path) -> None:
    """A standby does not write the entries of its own pods, which it knows by an interface that no spec names."""
    group = {"services": [f"{INSIDE}/24/eth0"], "connectionSync": {}}
    with gateway(tmp_path, interfaces=["eth0", "eth1"], group=group) as routers:
        _, r2 = routers.routers
        rename_uplink(r2)
        routers.server.ip("route", "replace", "default", "via", "192.168.1.11")
        for router in routers.routers:
            load_nat(router, "ct state new accept")  # turns conntrack on
        routers.start_all()
        routers.await_copies()
        routers.connect(1)
        wait(lambda: "dport=7000" in r2.exec("conntrack", "-L", "--src", CLIENT), "the copy", 10)
