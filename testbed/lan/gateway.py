"""Routers between a LAN and a WAN, with a client whose traffic passes through their owner.

    client ---- LAN 192.168.0.0/24 ---- eth0  r1, r2, ...  eth1 ---- WAN 192.168.1.0/24 ---- server
                shared: 192.168.0.1                                  shared: 192.168.1.1

If the spec names eth2, a third switch connects the routers, as in examples/gateway.yaml.
Each daemon reads its own manifest, as on a router without Kubernetes. `make chaos` uses this network, too.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import math
import select
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Protocol, TypeVar

from testbed import netns
from testbed.gateway import FIREWALL, PUBLIC
from testbed.lan.delay_line import Delay
from testbed.lan.routers import START_S, Lan, Router, lan, port_name
from testbed.lan.waiting import wait
from testbed.product import ROOT
from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL
from vyos_cluster.lab.traffic import Connections

INSIDE, OUTSIDE = "192.168.0.1", "192.168.1.1"
CLIENT, SERVER = "192.168.0.50", "192.168.1.50"
GROUP = "cluster"
PROBE_S = 0.01
"""The time between two datagrams of the client."""
ANSWER_S = 0.25
"""After this time, a datagram without an answer counts as lost."""


class Closable(Protocol):
    def close(self) -> None: ...


class Host(Protocol):
    place: str
    """Its network namespace."""


T = TypeVar("T", bound=Closable)


class Traffic(threading.Thread):
    """Sends datagrams from the client to the server, which returns them, and records which ones come back."""

    def __init__(self, client: str, server: str) -> None:
        super().__init__(daemon=True)
        self._client, self._server = (netns.within(place, _udp_socket) for place in (client, server))
        self._server.bind((SERVER, 7))
        self._sent_s: list[float] = []
        self._answered: set[int] = set()
        self._over = threading.Event()
        self.probe_s = PROBE_S
        self.delay_s = 0.0
        """The longest time that delay lines add to the round trip of a datagram."""
        self.duplicates = 0

    def run(self) -> None:
        while not self._over.is_set():
            with contextlib.suppress(OSError):  # the client has no route, or its neighbor does not answer
                self._client.sendto(len(self._sent_s).to_bytes(4), (SERVER, 7))
            self._sent_s.append(time.monotonic())
            while (left_s := self._sent_s[-1] + self.probe_s - time.monotonic()) > 0:
                for ready in select.select([self._client, self._server], [], [], left_s)[0]:
                    with contextlib.suppress(OSError):
                        data, sender = ready.recvfrom(4)
                        if ready is self._server:
                            ready.sendto(data, sender)
                        else:
                            self.duplicates += int.from_bytes(data) in self._answered
                            self._answered.add(int.from_bytes(data))

    def stop(self) -> None:
        self._over.set()
        self.join()
        self._client.close()
        self._server.close()

    def passes(self) -> bool:
        """Return whether the last ten datagrams that had time for an answer got one."""
        in_flight = 2 + math.ceil(self.delay_s / self.probe_s)
        end = len(self._sent_s) - in_flight
        return end > 10 and self._answered.issuperset(range(end - 10, end))

    def outage_s(self, since_s: float) -> float:
        """Return the total time in which datagrams were lost; 0 if none was."""
        end_s = time.monotonic() - ANSWER_S - self.delay_s
        spans = enumerate(itertools.pairwise(list(self._sent_s)))
        return sum(b - a for number, (a, b) in spans if since_s <= a < end_s and number not in self._answered)


class Gateway:
    """The routers, their spec and the traffic. The first router is the primary."""

    def __init__(self, network: Lan, names: tuple[str, ...], directory: Path, spec: dict[str, Any]) -> None:
        self.lan = network
        self.routers = [network[name] for name in names]
        self.client, self.server = network["client"], network["server"]
        self.traffic = Traffic(self.client.place, self.server.place)
        self.hooks = directory / "hooks"
        self.hooks.mkdir(mode=0o755)
        group = {"name": GROUP, "primary": names[0], "secondaries": names[1:]}
        group |= {"services": [f"{INSIDE}/24/eth0", f"{OUTSIDE}/24/eth1"], **spec.pop("group", {})}
        self.spec: dict[str, Any] = {
            "interfaces": ["eth0"],
            "keepaliveInterval": 200,
            "deadInterval": 1_500,
            "monitorDeadInterval": 20_000,
            "initDeadInterval": 30_000,
            "preSharedSecret": {"value": "only for tests"},
            "groups": [group],
            **spec,
        }
        self.generation = 1
        self.links = _links(spec)
        self._others = contextlib.ExitStack()

    def own_address(self, router: Router, link: int = 0) -> str:
        """Return a router's own address on the LAN (0) or the WAN (1), with its prefix."""
        return f"192.168.{link}.1{self.routers.index(router) + 1}/24"

    def ports(self, router: Router) -> list[str]:
        """Return the names of a router's ports on the switches."""
        return [port_name(router.name, link) for link in self.links]

    # -- the daemons

    def start(self, router: Router) -> None:
        """Start a daemon, and wait until it serves the present spec. It answers on its socket before that."""
        peers = [f"--peer={r.name}={self.own_address(r)[:-3]}" for r in self.routers if r is not router]
        router.start(
            "--config", str(self._write(router)), "--hooks", str(self.hooks), *peers * ("unicast" in self.spec)
        )
        wait(lambda: "generation" in router.cluster(), f"{router.name} to serve the cluster", START_S)

    def start_all(self) -> None:
        """Start all daemons, and wait until traffic passes through the primary."""
        # The primary is first, because the others wait only one stagger for a member that is still starting.
        self.start(self.routers[0])
        with ThreadPoolExecutor() as threads:
            list(threads.map(self.start, self.routers[1:]))
        self.settle(self.routers[0])

    def edit(self, **group: Any) -> None:
        """Change fields of the first group on all routers."""
        self.spec["groups"][0] |= group
        self.generation += 1
        for router in self.routers:
            self.reload(router)

    def reload(self, router: Router) -> None:
        """Let a daemon read the present spec, and wait until it uses it."""
        self._write(router)
        router.send(signal.SIGHUP)
        wait(lambda: router.cluster().get("generation") == self.generation, f"{router.name} to reload", START_S)

    def move_to(self, router: Router) -> None:
        reply = router.ask("force", to="Active")
        assert reply is not None
        assert reply["ok"], reply
        self.settle(router)

    def _write(self, router: Router) -> Path:
        head = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster"}
        path = router.directory / "cluster.yaml"
        path.write_text(
            json.dumps({**head, "metadata": {"name": "edge", "generation": self.generation}, "spec": self.spec})
        )
        return path

    # -- the other software, and the switches

    def hook(self, name: str, script: str) -> None:
        (self.hooks / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.hooks / name).chmod(0o755)

    def run(self, router: Router, *command: str) -> None:
        """Run another program on a router until the network is removed. Its output is in the router's directory."""
        with (router.directory / f"{Path(command[0]).name}.log").open("a") as log:
            process = subprocess.Popen(["ip", "netns", "exec", router.place, *command], stdout=log, stderr=log)
        self._others.callback(process.wait)
        self._others.callback(process.kill)

    def load_firewall(self, *more: str, drops_stray: bool = True) -> None:
        """Load the example's firewall and these commands of nft on all routers.

        Unless it `drops_stray` packets, a router answers a packet of an unknown connection with a reset.
        """
        rules = (ROOT / FIREWALL).read_text().replace(PUBLIC, OUTSIDE)
        stray = [] if drops_stray else [f"flush chain inet gateway {chain}" for chain in ("before_dnat", "input")]
        for router in self.routers:
            router.exec("nft", "\n".join([rules, *stray, *more]))

    def pin_neighbors(self, mac: str) -> None:
        """Let the client and the server ignore announcements: their entries for the gateway are permanent."""
        for host, link, address in ((self.client, "eth0", INSIDE), (self.server, "eth1", OUTSIDE)):
            host.ip("neighbor", "replace", address, "lladdr", mac, "dev", link, "nud", "permanent")

    def connect(self, count: int, server: str = SERVER, port: int = 7000) -> Connections:
        """Open TCP connections from the client to the server. They end with the network."""
        connections = self.keep(Connections(self.client.place, self.server.place, server, port))
        connections.open(count)
        assert (opened := connections.wait()) == count, f"only {opened} are open"
        return connections

    def keep(self, resource: T) -> T:
        """Close something when the network is removed."""
        return self._others.enter_context(contextlib.closing(resource))

    def power_off(self, router: Router) -> None:
        """Disconnect a router and end its processes. Its addresses, routes and connections are forgotten."""
        if router.process is not None:
            router.send(signal.SIGSTOP)
        self.lan.bridge("-batch", str(self._unplug(router)))
        router.kill_all()
        router.ip("address", "flush", "dynamic")
        for name in router.macvlans():
            router.ip("link", "del", name)
        router.ip("route", "flush", "table", "all", "protocol", str(PROTOCOL))
        router.exec("conntrack", "-F")

    def _unplug(self, router: Router) -> Path:
        path = router.directory / "unplug"
        path.write_text("".join(f"link set {port} down nomaster\n" for port in self.ports(router)))
        return path

    def port(self, router: Router, state: str, link: int = 0) -> None:
        """Set a port of a switch: "down", "blocked" with a carrier (as by spanning tree), or "forwarding"."""
        bridge = self.lan.bridge_of(router.name, link)
        settings = {"down": "down nomaster", "blocked": "nomaster up", "forwarding": f"master {bridge} up"}
        self.lan.bridge("link", "set", port_name(router.name, link), *settings[state].split())

    def delay_server(self, delay: Delay) -> None:
        """Delay the frames between the server and all routers, as a slow uplink does."""
        self.lan.delay(self.server.name, delay, link=1)
        self.traffic.delay_s += delay.longest_s

    def delay_router(self, router: Router, delay: Delay) -> None:
        """Delay the frames from and to a router on all its links, as if it were at another site."""
        for link in self.links:
            self.lan.delay(router.name, delay, link)
        self.traffic.delay_s += 2 * delay.longest_s  # what it forwards passes two of these links

    # -- queries

    def holders(self) -> list[frozenset[str]]:
        """Return the routers that have each shared address."""
        return [self.lan.watcher.holders(text.partition("/")[0]) for text in self.spec["groups"][0]["services"]]

    def unsettled(self, owner: Router | None = None) -> str:
        """Return why the routers do not agree on one working owner, or on this one; "" if they do."""
        running = [router for router in self.routers if router.process is not None]
        states = {router.name: (router.state(), router.owner()) for router in running}
        name = owner.name if owner is not None else next(iter(states.values()))[1]
        if states != {r.name: ("Owner" if r.name == name else "Standby", name) for r in running}:
            return f"the states and owners are {states}"
        if any(holders != {name} for holders in self.holders()):
            return f"{name} is the owner, and the holders are {[sorted(names) for names in self.holders()]}"
        return "" if self.traffic.passes() else "no traffic passes"

    def settle(self, owner: Router | None = None, timeout_s: float = START_S) -> None:
        """Wait until the routers agree on one working owner, or on this one."""
        try:
            wait(lambda: not self.unsettled(owner), "one working owner", timeout_s)
        except AssertionError as error:
            logs = "\n".join(f"--- {r.name}\n{r.log[-3000:]}" for r in self.routers)
            raise AssertionError(f"{error}: {self.unsettled(owner)}\n{logs}") from None

    def await_copies(self) -> None:
        """Wait until every running standby is in sync, and the owners know it."""

        def copied(router: Router) -> bool:
            groups = (router.ask("status") or {"clusters": [{"groups": []}]})["clusters"][0]["groups"]
            members = [c for group in groups for c in group["candidates"] if self.lan[c["name"]].process is not None]
            return bool(members) and all(c["inSync"] and (c["ready"] or c["state"] == "Owner") for c in members)

        wait(lambda: all(copied(r) for r in self.routers if r.process is not None), "the copies", START_S)

    def await_armed(self, timeout_s: float = START_S) -> None:
        """Wait until the standby's fast takeover is armed."""
        try:
            wait(lambda: any(router.arming() == "Armed" for router in self.routers), "an armed standby", timeout_s)
        except AssertionError as error:
            raise AssertionError(f"{error}: {[router.arming() for router in self.routers]}") from None

    def claims(self, router: Router) -> list[str]:
        """Return the reasons for which this run of a daemon has taken the group, oldest first."""
        return [move["reason"] for move in reversed(router.moves()) if move["kind"] == "Taken"]

    def close(self) -> None:
        self._others.close()
        self.traffic.stop()


@contextlib.contextmanager
def gateway(directory: Path, names: tuple[str, ...] = ("r1", "r2"), **spec: Any) -> Iterator[Gateway]:
    """Create the network, without daemons. `spec` replaces fields of the spec, and `group` those of its only group."""
    with lan(directory, *names, "client", "server", links=len(_links(spec))) as network:
        for name in names:
            network[name].exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        for name, link, address, router in (("client", 0, CLIENT, INSIDE), ("server", 1, SERVER, OUTSIDE)):
            host = network[name]
            host.ip("link", "del", f"eth{1 - link}")
            host.ip("-4", "address", "flush", "dev", f"eth{link}")
            host.ip("address", "add", f"{address}/24", "dev", f"eth{link}")
            host.ip("route", "add", "default", "via", router)
        with contextlib.closing(Gateway(network, names, directory, spec)) as routers:
            routers.traffic.start()
            yield routers


def _links(spec: dict[str, Any]) -> range:
    return range(3 if "eth2" in spec.get("interfaces", ()) else 2)


def tcp(
    routers: Gateway, host: Host, family: int = socket.AF_INET, kind: int = socket.SOCK_STREAM, protocol: int = 0
) -> socket.socket:
    sock = routers.keep(netns.within(host.place, lambda: socket.socket(family, kind, protocol)))
    sock.settimeout(10)
    return sock


def pair(
    routers: Gateway, source: Host, target: Host, to: tuple[str, int], at: tuple[str, int] | None = None
) -> tuple[socket.socket, socket.socket]:
    """Return both ends of a new TCP connection. `at`: where the target listens, if not at `to`."""
    family = socket.AF_INET6 if ":" in to[0] else socket.AF_INET
    listener, near = tcp(routers, target, family), tcp(routers, source, family)
    listener.bind(at or to)
    listener.listen()
    near.connect(to)
    far = routers.keep(listener.accept()[0])
    far.settimeout(10)
    return near, far


def talk(*pairs: tuple[socket.socket, socket.socket]) -> None:
    """Send in both directions. The end that has accepted the connection sends first."""
    for near, far in pairs:
        for sender, receiver in ((far, near), (near, far)):
            sender.sendall(b"hello")
            assert select.select([receiver], [], [], 10)[0], f"nothing arrives at {receiver}"
            assert receiver.recv(5) == b"hello"


def _udp_socket() -> socket.socket:
    return socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
