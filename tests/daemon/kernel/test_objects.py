"""A cluster's routes beside those of other programs, in a real kernel."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

import pytest

from testbed.lan.waiting import wait
from testbed.netns import ip, veth
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.routing.objects import GroupObjects, MemberPath
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.guardian.plan import ReleasePlans
from vyos_api.agent.node_config import KernelObject, Route, RoutingRule

pytestmark = pytest.mark.netns

Reconcile = Callable[..., bool]
FAMILIES = pytest.mark.parametrize(("to", "host"), [("0.0.0.0/0", "10.{}.0.{}"), ("::/0", "fd0{}::{}")])
TABLES = pytest.mark.parametrize("table", [254, 1000])


@pytest.fixture
def reconcile(own_netns: None) -> Iterator[Reconcile]:
    """Return a function that applies routes, and returns whether none has a problem."""
    for number in (1, 2):
        veth(f"wan{number}", f"modem{number}")
        ip("address", "add", f"10.{number}.0.9/24", "dev", f"wan{number}")
        ip("address", "add", f"fd0{number}::9/64", "dev", f"wan{number}", "nodad")
    objects = GroupObjects("edge", PreparedRelease(ReleasePlans(), "edge"))

    def apply(*routes: KernelObject, peer: MemberPath | None = None) -> bool:
        objects.remove_unwanted(kernel, {"g": routes}, routes)
        return not objects.add(kernel, {"g": routes}, frozenset([peer] if peer else []), ())["g"]

    with contextlib.closing(Kernel()) as kernel:
        yield apply


def shown(route: Route) -> str:
    return ip("-6" if ":" in route.to else "-4", "route", "show", "default", "table", str(route.table))


@FAMILIES
@TABLES
@pytest.mark.parametrize(
    "command",
    [
        "replace {} via {other}",
        "replace {} via {ours}",
        "prepend {} via {other}",
        "replace {} nexthop via {ours} nexthop via {other}",
    ],
)
def test_route_of_another_program_is_reported_and_never_changed(
    reconcile: Reconcile, to: str, host: str, table: int, command: str
) -> None:
    route, edited = (Route(to, host.format(1, number), table=table, metric=1024) for number in (1, 2))
    assert reconcile(route)
    key = f"{to} table {table} metric 1024 proto dhcp"
    ip("route", *command.format(key, ours=route.via, other=host.format(2, 1)).split())
    before = shown(route)
    assert (reconcile(route), reconcile(route), shown(route)) == (False, False, before)
    assert not reconcile(edited)
    reconcile()
    assert ("proto dhcp" in shown(route), "proto 118" in shown(route)) == (True, False)
    ip("route", "del", *key.split())
    assert reconcile(route)


@FAMILIES
@TABLES
def test_next_hop_and_interface_of_our_route_are_corrected(
    reconcile: Reconcile, to: str, host: str, table: int, caplog: pytest.LogCaptureFixture
) -> None:
    route = Route(to, host.format(1, 1), table=table, metric=1024)
    assert reconcile(route)
    before = shown(route)
    for hop in (host.format(1, 2), f"{route.via} dev wan2 onlink" if "." in to else host.format(2, 1)):
        ip(*f"route replace {to} table {table} metric 1024 proto 118 via {hop}".split())
        assert (reconcile(route), shown(route)) == (True, before)
    ip(*f"route add {to} table {table} metric 2000 via {host.format(2, 1)}".split())
    caplog.clear()
    with caplog.at_level("INFO"):
        assert (reconcile(route), caplog.messages) == (True, []), "a correct route is not written again"


@pytest.mark.parametrize(
    ("metric", "via", "healthy"), [(1024, "fd02::1", False), (1024, "fd01::2", True), (2000, "fd02::1", True)]
)
def test_lower_ipv6_metric_counts_unless_ours_is_a_fallback_or_on_the_same_link(
    reconcile: Reconcile, metric: int, via: str, healthy: bool
) -> None:
    route = Route("::/0", "fd01::1", metric=metric)
    assert reconcile(route)
    ip("route", "add", "default", "via", via, "metric", "100", "proto", "ra")
    assert reconcile(route) == healthy


@FAMILIES
@TABLES
def test_source_of_our_route_returns_with_its_address(
    reconcile: Reconcile, to: str, host: str, table: int, caplog: pytest.LogCaptureFixture
) -> None:
    source = host.format(1, 80)
    address = (source, "dev", "wan1", "nodad") if ":" in to else (f"{source}/32", "dev", "wan1")
    route = Route(to, host.format(1, 1), source=source, table=table, metric=1024)
    ip("address", "add", *address)
    assert reconcile(route)
    ip("address", "del", *address)
    ip("address", "add", *address)
    assert reconcile(route)
    assert f"src {source} " in shown(route)
    caplog.clear()
    with caplog.at_level("INFO"):
        assert (reconcile(route), caplog.messages) == (True, []), "a correct route is not written again"


PEER = MemberPath("r2", "10.1.0.10", "10.1.0.9")
SECOND_DEFAULT = Route("0.0.0.0/0", "10.2.0.1", table=100)
LAN_ROUTE = Route("10.1.0.0/24", interface="wan1", table=100)
LAN_RULE = RoutingRule(4, 100, 32000, "10.1.0.0/24")
"""docs/gateway-options.md has this recipe. Without LAN_ROUTE, the rule diverts the traffic to PEER."""


def peer_is_direct() -> bool:
    return "dev wan1" in ip("route", "get", PEER.address, "from", str(PEER.source))


def test_route_that_ends_a_diversion_is_restored(reconcile: Reconcile) -> None:
    assert reconcile(SECOND_DEFAULT, LAN_ROUTE, LAN_RULE, peer=PEER)
    ip("route", "del", LAN_ROUTE.to, "table", "100")
    assert reconcile(SECOND_DEFAULT, LAN_ROUTE, LAN_RULE, peer=PEER)
    assert peer_is_direct()
    assert "lookup 100" in ip("rule")


def test_rule_that_begins_to_divert_is_rejected(reconcile: Reconcile) -> None:
    assert reconcile(SECOND_DEFAULT, LAN_ROUTE, LAN_RULE, peer=PEER)
    assert not reconcile(SECOND_DEFAULT, LAN_RULE, peer=PEER)
    assert peer_is_direct()


def test_objects_stay_while_the_paths_do(reconcile: Reconcile, caplog: pytest.LogCaptureFixture) -> None:
    """That holds for a member behind a next hop, and while another object is rejected again and again."""
    remote = MemberPath("r3", "10.7.0.10", None)
    ip("route", "add", "10.7.0.0/24", "via", "10.1.0.1")
    routes = (Route("10.7.0.0/16", "10.2.0.1"), Route("10.7.0.0/25", "10.2.0.1"))
    assert not reconcile(*routes, peer=remote)
    caplog.clear()
    with caplog.at_level("INFO"):
        assert not reconcile(*routes, peer=remote)
    assert caplog.messages == []


def test_summary_route_stays_when_the_route_to_a_dead_member_is_withdrawn(reconcile: Reconcile) -> None:
    remote = MemberPath("r3", "10.7.0.10", None)
    summary = Route("10.7.0.0/16", "10.2.0.1")
    ip("route", "add", "default", "via", "10.1.0.1")
    ip("route", "add", remote.address, "via", "10.1.0.10")
    assert reconcile(summary, peer=remote)
    ip("route", "del", remote.address)
    assert reconcile(summary, peer=remote)


def test_rule_into_a_tunnel_is_rejected_when_the_carrier_returns(reconcile: Reconcile) -> None:
    peer = PEER._replace(interface="wan1")
    objects = (Route("0.0.0.0/0", interface="wan2", table=100), LAN_RULE)
    ip("link", "set", "modem1", "down")
    assert reconcile(*objects, peer=peer)
    ip("link", "set", "modem1", "up")
    wait(lambda: not reconcile(*objects, peer=peer), "the rule to be rejected", 3)
    assert peer_is_direct()


def test_path_is_protected_only_while_its_interface_has_a_carrier(reconcile: Reconcile) -> None:
    peer = PEER._replace(interface="wan1")
    route = Route("10.1.0.8/29", "10.2.0.1")
    ip("link", "set", "modem1", "down")
    assert reconcile(route, peer=peer)
    ip("link", "set", "modem1", "up")
    wait(lambda: not reconcile(route, peer=peer), "the route to be rejected")
    assert peer_is_direct()


@pytest.mark.parametrize("source", [PEER.source, None], ids=["not yet noticed", "noticed"])
def test_objects_stay_while_a_heartbeat_interface_has_no_address(
    reconcile: Reconcile, caplog: pytest.LogCaptureFixture, source: str | None
) -> None:
    """systemd-networkd removes the address with the carrier, and adds it only after the carrier has returned."""
    peer = PEER._replace(interface="wan1")
    objects = (SECOND_DEFAULT, RoutingRule(4, 100, 32000, "10.5.0.0/24"))
    assert reconcile(*objects, peer=peer)
    ip("-4", "address", "flush", "dev", "wan1")
    caplog.clear()
    with caplog.at_level("INFO"):
        assert reconcile(*objects, peer=peer._replace(source=source))
    assert caplog.messages == []
