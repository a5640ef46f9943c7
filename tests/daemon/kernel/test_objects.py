"""A cluster's routes beside those of other programs, in a real kernel."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

import pytest

from testbed.netns import ip, veth
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.routing.objects import GroupObjects
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.guardian.plan import ReleasePlans
from vyos_api.agent.node_config import Route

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

    def apply(*routes: Route) -> bool:
        objects.remove_unwanted(kernel, {"g": routes}, routes)
        return not objects.add(kernel, {"g": routes}, frozenset(), ())["g"]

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
