"""The gateway of docs/gateway.md with a slow uplink, and with routers at two sites. `-s` shows the measured times."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from testbed.lan.delay_line import Delay
from testbed.lan.gateway import SERVER, Gateway, gateway
from testbed.lan.mistakes import FAR, RULES, await_green, await_report, example_spec, prepare_hosts, reports
from testbed.lan.routers import Router, port_name
from testbed.lan.waiting import wait

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.timeout(300, func_only=True)]

LAN, UPLINK, SECOND_HEARTBEAT_LINK = range(3)
CONNECTIONS = 200
PINGS = 20
REST_S = 60
"""Longer than the 45 s that Verified needs for a verdict, and than the grace period of every problem."""
SLOW_NEXT_HOP = Delay(round_trip_s=0.2, jitter_s=0.03)
"""Just below the 250 ms up to which a standby needs no address on the uplink (docs/limits.md)."""
DISTANT_NEXT_HOP = Delay(round_trip_s=0.6)

steady_and_with_jitter = pytest.mark.parametrize(
    ("to_provider", "between_routers"),
    [(DISTANT_NEXT_HOP, Delay(0.04)), (Delay(0.6, jitter_s=0.2), Delay(0.04, jitter_s=0.04))],
    ids=["steady", "jitter"],
)


def assert_delayed(host: Router, target: str, delay: Delay) -> None:
    """Fail unless each ping takes at least the round-trip time, and the pings show a good part of the jitter."""
    host.exec("ping", "-n", "-c", "1", "-w", "30", target)  # the first ping also waits for ARP
    output = host.exec("ping", "-n", "-c", str(PINGS), "-i", "0.1", "-w", "30", target)
    round_trips_s = [float(time_ms) / 1000 for time_ms in re.findall(r"time=([\d.]+) ms", output)]
    shortest_s = min(round_trips_s)
    longest_s = max(round_trips_s)
    print(f"\nfrom {host.name} to {target}: {shortest_s:.3f} to {longest_s:.3f} s")
    assert shortest_s >= delay.round_trip_s
    assert longest_s - shortest_s >= delay.jitter_s / 4


@contextlib.contextmanager
def slow_uplink(directory: Path, to_provider: Delay) -> Iterator[Gateway]:
    """Prepare the example without starting its daemons. Its second heartbeat link has a switch, to allow a delay."""
    with gateway(directory, interfaces=["eth0", "eth2"], **example_spec()) as routers:
        routers.delay_server(to_provider)
        assert_delayed(routers.routers[0], SERVER, to_provider)
        prepare_hosts(routers)
        yield routers


@contextlib.contextmanager
def two_sites(directory: Path, to_provider: Delay, between_routers: Delay) -> Iterator[Gateway]:
    """Run the example until it reports no problem. r1 is near the client and the uplink, and r2 is far from all."""
    with slow_uplink(directory, to_provider) as routers:
        r1, r2 = routers.routers
        routers.delay_router(r2, between_routers)
        for link in (LAN, SECOND_HEARTBEAT_LINK):
            address = routers.own_address(r2, link).partition("/")[0]
            assert_delayed(r1, address, between_routers)
        start(routers)
        yield routers


def start(routers: Gateway) -> None:
    routers.start_all()
    await_green(routers)


def assert_stays_at_rest(routers: Gateway) -> None:
    """Fail if a router reports a problem or takes the group within REST_S, or if the client loses a datagram."""
    claims = [routers.claims(router) for router in routers.routers]
    began_s = time.monotonic()
    while time.monotonic() < began_s + REST_S:
        assert reports(routers) == []
        time.sleep(0.5)
    assert [routers.claims(router) for router in routers.routers] == claims
    assert routers.traffic.outage_s(began_s) == 0


@steady_and_with_jitter
def test_nothing_moves_or_is_reported_at_rest(tmp_path: Path, to_provider: Delay, between_routers: Delay) -> None:
    with two_sites(tmp_path, to_provider, between_routers) as routers:
        connections = routers.connect(CONNECTIONS, FAR)
        assert_stays_at_rest(routers)
        assert not routers.claims(routers.routers[1])
        assert connections.check().survived == CONNECTIONS


@steady_and_with_jitter
def test_planned_moves_keep_all_connections(tmp_path: Path, to_provider: Delay, between_routers: Delay) -> None:
    with two_sites(tmp_path, to_provider, between_routers) as routers:
        connections = routers.connect(CONNECTIONS, FAR)
        for successor in reversed(routers.routers):
            routers.move_to(successor)
            survival = connections.check()
            print(f"to {successor.name}: {survival}")
            assert survival.survived == CONNECTIONS
            await_green(routers)
        assert [len(routers.claims(router)) for router in routers.routers] == [2, 1]


FAULTS: dict[str, Callable[[Gateway, Router], None]] = {
    "silent LAN port": lambda routers, owner: routers.port(owner, "blocked", LAN),
    "silent uplink port": lambda routers, owner: routers.port(owner, "blocked", UPLINK),
    "power cut": Gateway.power_off,
}


@steady_and_with_jitter
@pytest.mark.parametrize("fault", FAULTS)
def test_failover_keeps_all_connections(tmp_path: Path, fault: str, to_provider: Delay, between_routers: Delay) -> None:
    with two_sites(tmp_path, to_provider, between_routers) as routers:
        r1, r2 = routers.routers
        connections = routers.connect(CONNECTIONS, FAR)
        routers.await_copies()
        began_s = time.monotonic()
        FAULTS[fault](routers, r1)
        wait(lambda: routers.claims(r2), "the failover")
        routers.settle(r2)
        outage_s = routers.traffic.outage_s(began_s)
        time.sleep(outage_s)  # TCP doubles its timeout, so its next retransmission can take as long again
        survival = connections.check()
        print(f"{fault}: an outage of {outage_s:.1f} s; {survival}")
        assert survival.survived == CONNECTIONS
        assert (r2.state(), len(routers.claims(r2))) == ("Owner", 1)


def give_uplink_addresses(routers: Gateway) -> None:
    """Follow the advice of docs/limits.md for a next hop that needs more than 250 ms."""
    rules = RULES.replace("oifname $WAN snat", "oifname $WAN ip saddr $LAN snat")
    for router in routers.routers:
        router.ip("address", "add", routers.own_address(router, UPLINK), "dev", "eth1")
        router.exec("nft", rules)
        router.exec("ping", "-n", "-c", "1", "-w", "30", SERVER)  # with the unchanged rule, no reply would come back


with_and_without_uplink_addresses = pytest.mark.parametrize(
    ("to_provider", "has_uplink_addresses"),
    [(SLOW_NEXT_HOP, False), (DISTANT_NEXT_HOP, True)],
    ids=["only the shared address", "own addresses"],
)


@pytest.mark.rule("GATEWAY-7")
@with_and_without_uplink_addresses
def test_standby_whose_mac_address_a_slow_next_hop_ignores_is_reported(
    tmp_path: Path, to_provider: Delay, has_uplink_addresses: bool
) -> None:
    with slow_uplink(tmp_path, to_provider) as routers:
        r2 = routers.routers[1]
        if has_uplink_addresses:
            give_uplink_addresses(routers)
        start(routers)
        mac = r2.exec("cat", "/sys/class/net/eth1/address").strip()
        chain = f"type filter hook input priority 0; arp saddr ether {mac} drop;"
        routers.server.exec("nft", f"table arp t {{ chain c {{ {chain} }}; }}")
        await_report(routers, "NextHopUnreachable", "r2")
        assert not routers.claims(r2)


@pytest.mark.rule("GATEWAY-7")
@with_and_without_uplink_addresses
def test_isolated_uplink_ports_are_no_problem_with_a_slow_next_hop(
    tmp_path: Path, to_provider: Delay, has_uplink_addresses: bool
) -> None:
    with slow_uplink(tmp_path, to_provider) as routers:
        if has_uplink_addresses:
            give_uplink_addresses(routers)
        for router in routers.routers:
            routers.lan.bridge("link", "set", port_name(router.name, UPLINK), "type", "bridge_slave", "isolated", "on")
        start(routers)
        assert_stays_at_rest(routers)


@pytest.mark.rule("GATEWAY-7")
@pytest.mark.parametrize(
    "dropped", ["arp saddr ip 0.0.0.0", "limit rate over 1/second burst 1 packets"], ids=["probes", "rate limit"]
)
def test_slow_next_hop_that_drops_probes_raises_no_alarm(tmp_path: Path, dropped: str) -> None:
    with slow_uplink(tmp_path, SLOW_NEXT_HOP) as routers:
        start(routers)
        chain = f"type filter hook input priority 0; {dropped} drop;"
        routers.server.exec("nft", f"table arp t {{ chain c {{ {chain} }}; }}")
        assert_stays_at_rest(routers)
