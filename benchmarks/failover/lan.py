"""The network: two routers and a client, each in a network namespace named vcb-*.

There are two switches. eth0 of all hosts is in the LAN with the shared address. eth1 connects only the two routers, for
trials with two heartbeat links. Each router's kernel reports changes of its addresses.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import socket
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from pyroute2.config import AF_BRIDGE
from pyroute2.netlink import NLA_F_NESTED
from pyroute2.netlink.rtnl import RTM_NEWLINK, RTM_SETLINK
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP, ifinfmsg

from testbed import netns
from testbed.lan import wiring
from testbed.lan.watcher import AddressEvent, AddressListener
from vyos_agent.netlink.netlink_socket import NetlinkSocket, encode

PREFIX = "vcb"
NODES = ("r1", "r2")
NET, NET2 = "10.77.0.", "10.78.0."
HOSTS = {"r1": 1, "r2": 2, "c": 10}
SHARED_ADDRESSES = tuple(f"10.77.1.{n}" for n in range(1, 11))
"""One address for each group. They are in the subnet of the hosts, a /23. The client probes the first."""
SHARED = SHARED_ADDRESSES[0]
SHARED_RANGE = "10.77.1.0/24"
LINKS = ("eth0", "eth1")

BR_STATE_DISABLED, BR_STATE_FORWARDING = 0, 3


@dataclasses.dataclass(frozen=True, slots=True)
class Change:
    """A router's kernel added or removed the probed address."""

    at_ns: int
    node: str
    holds: bool


class TrialWatcher(AddressListener):
    """Records when the kernels of the routers add or remove the probed address."""

    def __init__(self, places: Mapping[str, str]) -> None:
        super().__init__(places)
        self.holds = dict.fromkeys(places, False)
        self.changes: list[Change] = []
        self.addresses: dict[str, set[str]] = {node: set() for node in places}
        """All shared addresses that each router has, including those that are not probed."""
        self.counts = dict.fromkeys(places, 0)
        """How often each router has added or removed one of them."""

    def owners(self) -> set[str]:
        """Return the routers that have the probed address now."""
        return {node for node, holds in self.holds.items() if holds}

    def record(self, events: Iterator[AddressEvent]) -> None:
        at_ns = time.time_ns()
        for node, _, address, _, holds, _ in events:
            self.counts[node] += holds != (address in self.addresses[node])
            (self.addresses[node].add if holds else self.addresses[node].discard)(address)
            if address == SHARED and self.holds[node] != holds:  # a renewal of the lifetime is not a change
                self.holds[node] = holds
                self.changes.append(Change(at_ns, node, holds))


class Lan:
    """The network of one lane, created by `lan`."""

    def __init__(self, places: Mapping[str, str], watcher: TrialWatcher) -> None:
        self.places = places
        self.watcher = watcher
        self._switch = netns.within(places["lan"], NetlinkSocket)
        self._isolated: set[str] = set()
        self._ports = {name: _index(places["lan"], name) for h in HOSTS for name in _ports(h)}

    def plug(self, node: str, *, up: bool, links: tuple[str, ...] = LINKS) -> None:
        """Set the carrier of a router's links."""
        for link in links:
            index = self._ports[f"p-{node}-{link}"]
            fields = {"index": index, "flags": IFF_UP if up else 0, "change": IFF_UP}
            self._change(encode(ifinfmsg(), RTM_NEWLINK, 0, fields))

    def isolate(self, node: str, *, cut: bool) -> None:
        """Block or unblock all traffic at a router's switch ports. The carrier does not change."""
        if cut == (node in self._isolated):
            return  # setting a port without carrier would fail; it forwards again when its carrier returns
        (self._isolated.add if cut else self._isolated.remove)(node)
        state = {"attrs": [("IFLA_BRPORT_STATE", BR_STATE_DISABLED if cut else BR_STATE_FORWARDING)]}
        for port in _ports(node):
            fields = {"family": AF_BRIDGE, "index": self._ports[port]}
            self._change(encode(ifinfmsg(), RTM_SETLINK, 0, fields, [("IFLA_PROTINFO", state, NLA_F_NESTED)]))

    def sweep(self, node: str) -> None:
        """Remove the shared addresses from a router, as a reboot does."""
        netns.ip("addr", "flush", "dev", "eth0", "to", SHARED_RANGE, netns=self.places[node])

    def forget(self) -> None:
        """Delete the client's ARP entry for the address, so that each trial starts without one."""
        netns.ip("neigh", "flush", "dev", "eth0", netns=self.places["c"])

    def sent(self, node: str) -> tuple[int, int]:
        """Return how many bytes and frames a router has sent."""
        totals = [0, 0]
        for port in _ports(node):
            words = netns.run(
                *("ip", "netns", "exec", self.places["lan"], "cat"),
                *(f"/sys/class/net/{port}/statistics/rx_{what}" for what in ("bytes", "packets")),
            ).split()
            totals = [a + int(b) for a, b in zip(totals, words, strict=True)]
        return totals[0], totals[1]

    def close(self) -> None:
        self._switch.close()

    def _change(self, request: bytes) -> None:
        (error,) = self._switch.change([request])
        if error is not None:
            raise error


@contextlib.contextmanager
def lan(tag: str) -> Iterator[Lan]:
    """Create the network during a `with` block. `tag` distinguishes the networks of several lanes."""
    places = {host: f"{PREFIX}-{os.getpid()}-{tag}-{host}" for host in ("lan", *HOSTS)}
    with netns.named(*places.values()):
        for place in places.values():
            six = ("net.ipv6.conf.all.disable_ipv6=1", "net.ipv6.conf.default.disable_ipv6=1")
            netns.run("ip", "netns", "exec", place, "sysctl", "-qw", *six)
        for link, (hosts, network, prefix) in enumerate(((tuple(HOSTS), NET, 23), (NODES, NET2, 24))):
            wiring.add_bridge(places["lan"], f"br{link}")
            for host in hosts:
                port = {"switch": places["lan"], "bridge": f"br{link}", "port": _ports(host)[link]}
                address = f"{network}{HOSTS[host]}/{prefix} broadcast +"
                wiring.connect(places[host], LINKS[link], address, mac=mac(host, link), **port)
        watcher = TrialWatcher({node: places[node] for node in NODES})
        watcher.start()
        wires = Lan(places, watcher)
        try:
            yield wires
        finally:
            wires.close()
            watcher.stop()


def mac(host: str, link: int = 0) -> str:
    """Return the MAC address of a host's interface."""
    return f"02:00:0a:4d:{link:02x}:{HOSTS[host]:02x}"


def sweep_stale() -> list[str]:
    """Remove the namespaces of killed runs, and return their names."""
    removed = []
    for name in os.listdir("/run/netns") if Path("/run/netns").is_dir() else ():
        owner = name.split("-")
        if owner[0] == PREFIX and len(owner) > 1 and not Path(f"/proc/{owner[1]}").exists():
            netns.run("ip", "netns", "del", name)
            removed.append(name)
    return removed


def _ports(host: str) -> tuple[str, ...]:
    return tuple(f"p-{host}-{link}" for link in (LINKS if host in NODES else LINKS[:1]))


def _index(place: str, name: str) -> int:
    return netns.within(place, lambda: socket.if_nametoindex(name))
