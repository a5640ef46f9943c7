"""What a system adds to the CPU time of a forwarded packet, against a plain router with the same firewall.

Between namespaces, the thread that sends a packet does all the work until the packet has arrived. So its CPU time is
the cost of the whole path. The machine's speed varies by more than the systems differ. Therefore all networks exist at
the same time, and take turns with bursts of a few milliseconds.
"""

from __future__ import annotations

import contextlib
import random
import socket
import statistics
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks import cost
from benchmarks.gateway import trials
from benchmarks.gateway.growth import DEAD_MS, KEEPALIVE_MS
from benchmarks.recording import Row
from testbed import netns
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway, gateway
from testbed.shell import TestbedError

INSIDE6 = "fd00::1"
OUTSIDE6 = "fd01::1"
SERVICES = (f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1", f"{INSIDE6}/64/eth0", f"{OUTSIDE6}/64/eth1")
SERVERS = {"IPv4": SERVER, "IPv6": "fd01::14"}
PORT = 9
PAYLOAD = bytes(18)
"""In IPv4, this fills the shortest Ethernet frame."""
BURST_PACKETS = 300
ROUNDS = 200


class Setup(NamedTuple):
    """A system, and the name of its options on the page."""

    system: str
    options: str
    fence: str | None = None


PLAIN = Setup("plain", "default")
SETUPS = (
    Setup("vyoscluster", "default"),
    Setup("keepalived-best", "default"),
    Setup("vyoscluster-vmac", "virtual MAC"),
    Setup("keepalived-vmac", "virtual MAC"),
    Setup("vyoscluster", "nftables fence", "Nftables"),
    Setup("vyoscluster-vmac", "both", "Nftables"),
)


def jobs(n: int, systems: Sequence[str]) -> list[partial[Iterator[Row]]]:
    """Return n trials, each on new networks. An empty sequence selects all systems."""
    return [partial(forwarding, setups=[setup for setup in SETUPS if not systems or setup.system in systems])] * n


def forwarding(setups: Sequence[Setup]) -> Iterator[Row]:
    """Return a row for each setup and IP version."""
    with contextlib.ExitStack() as stack:
        networks = {PLAIN: stack.enter_context(_plain_router())}
        networks |= {setup: stack.enter_context(_pair(setup)) for setup in setups}
        time.sleep(cost.OUR_START_S)
        for version, server in SERVERS.items():
            times_ns = _take_turns(networks, server)
            plain_ns = times_ns.pop(PLAIN)
            for setup, own_ns in times_ns.items():
                added_ns = [own - plain for own, plain in zip(own_ns, plain_ns, strict=True)]
                yield {
                    "trial": "forwarding",
                    "system": setup.system,
                    "options": setup.options,
                    "version": version,
                    "plain_ns": round(statistics.median(plain_ns)),
                    "added_ns": round(statistics.median(added_ns)),
                }


@contextlib.contextmanager
def _plain_router() -> Iterator[Gateway]:
    """Create a network whose first router has static addresses, and no daemon."""
    with tempfile.TemporaryDirectory(prefix="vcb-") as directory, gateway(Path(directory)) as routers:
        routers.load_firewall()
        for service in SERVICES:
            address, _, link = service.rpartition("/")
            routers.routers[0].ip("address", "add", address, "dev", link)
        _prepare(routers)
        yield routers


@contextlib.contextmanager
def _pair(setup: Setup) -> Iterator[Gateway]:
    spec: Row = {"keepaliveInterval": KEEPALIVE_MS, "deadInterval": DEAD_MS, "group": {"services": [*SERVICES]}}
    if setup.fence:
        spec["fence"] = setup.fence
    with trials.running(setup.system, **spec) as system:
        _prepare(system.routers)
        yield system.routers


def _prepare(routers: Gateway) -> None:
    routers.traffic.stop()
    routers.client.ip("route", "add", "default", "via", INSIDE6)
    routers.server.ip("route", "add", "default", "via", OUTSIDE6)
    # Work in the switches would make every system's share look smaller.
    unfiltered = ("net.bridge.bridge-nf-call-iptables=0", "net.bridge.bridge-nf-call-ip6tables=0")
    netns.run(*routers.lan.inside("sysctl", "--ignore", "-qw", *unfiltered))


def _take_turns(networks: Mapping[Setup, Gateway], server: str) -> dict[Setup, list[float]]:
    """Return the CPU time of a packet in each round, in ns. Raises TestbedError."""
    flows = {setup: _flow(routers, server) for setup, routers in networks.items()}
    received = {setup: _received(routers) for setup, routers in networks.items()}
    times_ns: dict[Setup, list[float]] = {setup: [] for setup in networks}
    for _ in range(ROUNDS):
        for setup in random.sample([*flows], len(flows)):
            times_ns[setup].append(_packet_ns(flows[setup]))
    for setup, routers in networks.items():
        share = (_received(routers) - received[setup]) / (ROUNDS * BURST_PACKETS)
        if not 0.99 < share < 1.01:  # a dropped packet would look cheap, and a duplicated one expensive
            raise TestbedError(f"{setup.system}, {setup.options}: {server} has received {share:.0%} of the packets")
    return times_ns


def _flow(routers: Gateway, server: str) -> socket.socket:
    """Return the client's socket of a UDP flow that has had a reply. The server reads no further packets."""
    create = partial(socket.socket, socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM)
    near = routers.keep(netns.within(routers.client.place, create))
    far = routers.keep(netns.within(routers.server.place, create))
    far.bind((server, PORT))
    near.connect((server, PORT))
    for end in (near, far):
        end.settimeout(10)
    try:
        near.send(PAYLOAD)
        far.sendto(*far.recvfrom(len(PAYLOAD)))
        near.recv(len(PAYLOAD))
    except OSError as error:
        raise TestbedError(f"the client does not reach {server}: {error}") from None
    near.settimeout(None)  # with a timeout, Python polls before each send
    return near


def _packet_ns(flow: socket.socket) -> float:
    begun_ns = time.thread_time_ns()
    for _ in range(BURST_PACKETS):
        flow.send(PAYLOAD)
    return (time.thread_time_ns() - begun_ns) / BURST_PACKETS


def _received(routers: Gateway) -> int:
    return int(routers.server.exec("cat", "/sys/class/net/eth1/statistics/rx_packets"))
