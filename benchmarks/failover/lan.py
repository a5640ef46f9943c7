"""The faults of the failover trials, on a network of `testbed.lan` with two routers and a client.

eth0 of all hosts is in the LAN with the shared address. eth1 is for trials with two heartbeat links. The faults use
netlink, because starting `ip` would take longer than the fastest takeovers.
"""

from __future__ import annotations

import contextlib
import dataclasses
import socket
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from pyroute2.config import AF_BRIDGE
from pyroute2.netlink import NLA_F_NESTED
from pyroute2.netlink.rtnl import RTM_NEWLINK, RTM_SETLINK
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP, ifinfmsg

from testbed import netns
from testbed.lan import routers
from testbed.lan.watcher import AddressEvent, AddressListener
from vyos_agent.netlink.netlink_socket import NetlinkSocket, encode

PREFIX = "vcb"
NODES = ("r1", "r2")
NET, HOSTS = "192.168.0.", {"r1": 11, "r2": 12, "c": 13}
SHARED_ADDRESSES = tuple(f"{NET}{n}" for n in range(129, 139))
"""One address for each group. The client probes the first."""
SHARED = SHARED_ADDRESSES[0]
SHARED_RANGE = f"{NET}128/25"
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

    def owners(self) -> set[str]:
        """Return the routers that have the probed address now."""
        return {node for node, holds in self.holds.items() if holds}

    def record(self, events: Iterator[AddressEvent]) -> None:
        at_ns = time.time_ns()
        for node, _, address, _, holds, _ in events:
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
        self._ports = {name: _index(places["lan"], name) for node in NODES for name in _ports(node)}

    def plug(self, node: str, *, up: bool, links: tuple[str, ...] = LINKS) -> None:
        """Set the carrier of a router's links."""
        for link in links:
            index = self._ports[routers.port_name(node, LINKS.index(link))]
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
def lan() -> Iterator[Lan]:
    """Create the network during a `with` block."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=f"{PREFIX}-")))
        network = stack.enter_context(routers.lan(directory, *HOSTS, links=len(LINKS)))
        network.watcher.stop()  # it would compete with the trial's own watcher
        for host in HOSTS:
            network[host].exec("sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1")  # only heartbeats must be counted
            network[host].ip("link", "set", "eth0", "address", mac(host))
        watcher = TrialWatcher({node: network[node].place for node in NODES})
        watcher.start()
        stack.callback(watcher.stop)
        places = {"lan": network.place} | {host: network[host].place for host in HOSTS}
        yield stack.enter_context(contextlib.closing(Lan(places, watcher)))


def mac(host: str) -> str:
    """Return the MAC address of a host's eth0."""
    return f"02:00:0a:4d:00:{HOSTS[host]:02x}"


def _ports(node: str) -> list[str]:
    return [routers.port_name(node, link) for link in range(len(LINKS))]


def _index(place: str, name: str) -> int:
    return netns.within(place, lambda: socket.if_nametoindex(name))
