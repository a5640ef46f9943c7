"""The network: two routers and a client, each in a network namespace named vcb-*.

There are two switches. eth0 of all hosts is in the LAN with the shared address. eth1 connects only the two routers, for
trials with two heartbeat links. Each router's kernel reports changes of its addresses.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import select
import socket
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from pyroute2.config import AF_BRIDGE
from pyroute2.netlink import NLA_F_NESTED
from pyroute2.netlink.rtnl import RTM_DELADDR, RTM_NEWADDR, RTM_NEWLINK, RTM_SETLINK, RTMGRP_IPV4_IFADDR
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import IFF_UP, ifinfmsg

from testbed import netns
from testbed.instruments.sockets import be_prompt
from vyos_agent.netlink.netlink_socket import RECEIVE_BYTES, NetlinkMessage, NetlinkSocket, decoded, encode, split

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
SO_RCVBUFFORCE = 33


@dataclasses.dataclass(frozen=True, slots=True)
class Change:
    """A router's kernel added or removed the probed address."""

    at_ns: int
    node: str
    holds: bool


class Watcher(threading.Thread):
    """Records when the kernels of the routers add or remove the probed address."""

    def __init__(self, places: Mapping[str, str]) -> None:
        super().__init__(daemon=True)
        self.holds = dict.fromkeys(places, False)
        self.changes: list[Change] = []
        self.addresses: dict[str, set[str]] = {node: set() for node in places}
        """All shared addresses that each router has, including those that are not probed."""
        self.counts = dict.fromkeys(places, 0)
        """How often each router has added or removed one of them."""
        self._socks = {netns.within(place, _address_socket): node for node, place in places.items()}
        self._over = threading.Event()

    def run(self) -> None:
        be_prompt()
        while not self._over.is_set():
            ready, _, _ = select.select(list(self._socks), [], [], 0.2)
            at_ns = time.time_ns()
            # Events have no timestamps. All queued ones get the same time, so that reading them creates no overlap.
            queued = []
            while ready:
                queued += [(self._socks[sock], sock.recv(RECEIVE_BYTES)) for sock in ready]
                ready, _, _ = select.select(list(self._socks), [], [], 0)
            for node, data in queued:
                for message in split(data):
                    self._take(node, message, at_ns)

    def stop(self) -> None:
        self._over.set()
        self.join()
        for sock in self._socks:
            sock.close()

    def owners(self) -> set[str]:
        """Return the routers that have the probed address now."""
        return {node for node, holds in self.holds.items() if holds}

    def _take(self, node: str, message: NetlinkMessage, at_ns: int) -> None:
        holds = message.kind == RTM_NEWADDR
        if not holds and message.kind != RTM_DELADDR:
            return
        with decoded(ifaddrmsg(), message.data) as event:
            address = event.get_attr("IFA_LOCAL")
        self.counts[node] += holds != (address in self.addresses[node])
        (self.addresses[node].add if holds else self.addresses[node].discard)(address)
        if address == SHARED and self.holds[node] != holds:  # a renewal of the lifetime is not a change
            self.holds[node] = holds
            self.changes.append(Change(at_ns, node, holds))


class Lan:
    """The network of one lane, created by `lan`."""

    def __init__(self, places: Mapping[str, str], watcher: Watcher) -> None:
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
        found = [0, 0]
        for port in _ports(node):
            words = netns.run(
                *("ip", "netns", "exec", self.places["lan"], "cat"),
                *(f"/sys/class/net/{port}/statistics/rx_{what}" for what in ("bytes", "packets")),
            ).split()
            found = [a + int(b) for a, b in zip(found, words, strict=True)]
        return found[0], found[1]

    def close(self) -> None:
        self._switch.close()

    def _change(self, request: bytes) -> None:
        (refusal,) = self._switch.change([request])
        if refusal is not None:
            raise refusal


@contextlib.contextmanager
def lan(tag: str) -> Iterator[Lan]:
    """Create the network during a `with` block. `tag` distinguishes the networks of several lanes."""
    places = {host: f"{PREFIX}-{os.getpid()}-{tag}-{host}" for host in ("lan", *HOSTS)}
    with netns.named(*places.values()):
        for place in places.values():
            six = ("net.ipv6.conf.all.disable_ipv6=1", "net.ipv6.conf.default.disable_ipv6=1")
            netns.run("ip", "netns", "exec", place, "sysctl", "-qw", *six)
        for bridge in ("br0", "br1"):
            options = ("stp_state", "0", "forward_delay", "0", "mcast_snooping", "0")
            netns.ip("link", "add", bridge, "type", "bridge", *options, netns=places["lan"])
            netns.ip("link", "set", bridge, "up", netns=places["lan"])
        for host, number in HOSTS.items():
            _cable(places, host, "eth0", "br0", f"{NET}{number}/23", mac(host))
            if host in NODES:
                _cable(places, host, "eth1", "br1", f"{NET2}{number}/24", mac(host, 1))
        watcher = Watcher({node: places[node] for node in NODES})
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
    found = []
    for name in os.listdir("/run/netns") if Path("/run/netns").is_dir() else ():
        owner = name.split("-")
        if owner[0] == PREFIX and len(owner) > 1 and not Path(f"/proc/{owner[1]}").exists():
            netns.run("ip", "netns", "del", name)
            found.append(name)
    return found


def _ports(host: str) -> tuple[str, ...]:
    return tuple(f"p-{host}-{link}" for link in (LINKS if host in NODES else LINKS[:1]))


def _cable(places: Mapping[str, str], host: str, link: str, bridge: str, address: str, hardware: str) -> None:
    port, switch, place = f"p-{host}-{link}", places["lan"], places[host]
    peer = ("peer", "name", link, "address", hardware, "netns", place)
    netns.ip("link", "add", port, "type", "veth", *peer, netns=switch)
    netns.ip("link", "set", port, "master", bridge, "up", netns=switch)
    netns.ip("addr", "add", address, "brd", "+", "dev", link, netns=place)
    netns.ip("link", "set", link, "up", netns=place)


def _index(place: str, name: str) -> int:
    return netns.within(place, lambda: socket.if_nametoindex(name))


def _address_socket() -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE)
    sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 22)
    sock.bind((0, RTMGRP_IPV4_IFADDR))
    return sock
