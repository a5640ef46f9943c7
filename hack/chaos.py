"""`make chaos`: random events on real routers, judged by the traffic of a client behind them.

A seed gives a spec and a sequence of events for each round. A harmless event must not move the group, and must lose no
datagram. A fault must interrupt the traffic no longer than docs/concepts.md says. After each event, the routers must
agree on one owner, and report no problem. Three of four rounds have a route and connection sync. There, TCP
connections must survive every event: old ones, those that are opened during it, and those to a pod on each router. Half
have a virtual MAC, and a client that ignores announcements. Half of the pairs have `fastTakeover`. Each third seed
draws an administrator's mistakes instead (`chaos_mistakes`), and each sixth one faults of the matrix (testbed/matrix).
Another sixth judges FailoverReady (`chaos_readiness`). Run it as root, on an otherwise idle machine.
"""

from __future__ import annotations

import argparse
import collections
import contextlib
import dataclasses
import os
import random
import signal
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from hack import chaos_mistakes, chaos_readiness
from testbed import netns
from testbed.lan import disturbances
from testbed.lan.gateway import ANSWER_S, SERVER, Gateway, gateway, pair, talk
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from testbed.matrix.systems import SYSTEMS
from testbed.matrix.table import Faults
from testbed.programs import packages
from testbed.shell import exit_code
from vyos_agent.daemon.components.lan import TEACH_S
from vyos_cluster.lab.traffic import Connections

EVENTS_PER_ROUND = 12
INTERVALS_MS = ((200, 1_500), (500, 3_000), (1_000, 5_000))
QUORUM_INTERVALS_MS = ((200, 3_400), (1_000, 5_000))
TIMEOUTS_MS = (20, 100, 300)
INIT_DEAD_MS = 15_000
"""Longer than any port is blocked here, as the default is for spanning tree."""
SLACK_S = 0.5
"""What a busy machine may add to a documented time."""
MOMENT_S = 0.2
"""The bound for what the documentation calls immediate."""
REPORT_S = 45
"""The time until a member has checked again who answers for the addresses (daemon/lan/prober.py)."""
FAR, CONNECTIONS = "198.51.100.1", 200
"""A server that only a route of the group leads to, and the number of connections to it."""
OPEN_S = 0.05
"""The time between two connections that are opened during an event."""
POD = "10.244.0.5"
"""On each router. The client reaches it by DNAT, at an address in 10.96.0.0/24 that leads to that router."""
VRID, MAC = 51, "00:00:5e:00:01:33"
FIREWALL = """flush ruleset
table inet firewall {
  chain input { type filter hook input priority 0; policy drop; ct state established,related accept; iif lo accept
    meta l4proto { tcp, udp } th dport { 694, 695 } accept; meta l4proto { icmp, icmpv6, igmp } accept; }
  chain forward { type filter hook forward priority 0; ct state established accept; tcp flags != syn drop; }
  chain prerouting { type nat hook prerouting priority -100; ip daddr 10.96.0.0/24 dnat ip to 10.244.0.5; }
  chain postrouting { type nat hook postrouting priority 100
    ip daddr 198.51.100.1 meta l4proto tcp snat ip to 192.168.1.1:PORTS fully-random
    ip daddr != { 192.168.1.50, 10.244.0.5 } masquerade random; }
}
"""


class Pod:
    """A network namespace behind one router, and the client's connections to it."""

    def __init__(self, routers: Gateway, router: Router, place: str) -> None:
        self.place, self._routers, self._next_hop = place, routers, routers.own_address(router)[:-3]
        self._service, self._port = f"10.96.0.{routers.routers.index(router) + 1}", 8000
        self.connections: list[tuple[socket.socket, socket.socket]] = []
        router.ip("link", "add", "cni0", "up", "type", "veth", "peer", "name", "eth0", "netns", place)
        router.ip("address", "add", "10.244.0.1/24", "dev", "cni0")
        for command in ("link set eth0 up", f"address add {POD}/24 dev eth0", "route add default via 10.244.0.1"):
            netns.ip(*command.split(), netns=place)
        routers.client.ip("route", "add", self._service, "via", self._next_hop)

    def check(self) -> None:
        """Use the connections, and open one more. Raises AssertionError."""
        routers, self._port = self._routers, self._port + 1
        routers.client.ip("neighbor", "flush", "to", self._next_hop)  # nobody announces a router's own address
        try:
            talk(*self.connections)
            self.connections.append(pair(routers, routers.client, self, (self._service, self._port), (POD, self._port)))
        except OSError as error:
            raise AssertionError(f"a connection to {self._service}: {error}") from None


class Round:
    """One spec on running routers, and what has happened to them."""

    def __init__(self, routers: Gateway, rng: random.Random) -> None:
        self.gateway, self.rng = routers, rng
        self.owner = self.standby = routers.routers[0]
        self.timeline: list[str] = []
        self.connections: Connections | None = None
        self.pods: dict[str, Pod] = {}
        self.uncopied_s = (0.0, 0.0)
        """From when to when new connections may be lost in this event (docs/gateway-options.md)."""

    @property
    def keepalive_s(self) -> float:
        return float(self.gateway.spec["keepaliveInterval"] / 1000)

    @property
    def dead_s(self) -> float:
        return float(self.gateway.spec["deadInterval"] / 1000)

    @property
    def takeover_s(self) -> float:
        """The dead interval, and the stagger of the last candidate."""
        return self.dead_s + (len(self.gateway.routers) - 2) * (self.keepalive_s + 0.05)

    @property
    def timeout_s(self) -> float | None:
        """The timeout of `fastTakeover`, if the spec has one."""
        field = self.gateway.spec.get("fastTakeover")
        return field["timeout"] / 1000 if field else None

    @property
    def power_off_s(self) -> float:
        """The time until a takeover from an owner whose kernel is silent. The first ping may be a third late."""
        return 4 / 3 * self.timeout_s if self.timeout_s and self.standby.arming() == "Armed" else self.takeover_s

    def reload(self) -> None:
        """Let the routers read the edited spec, in any order."""
        self.note(f"spec: {self.gateway.spec}")
        self.gateway.generation += 1
        for router in self.rng.sample(self.gateway.routers, len(self.gateway.routers)):
            self.gateway.reload(router)

    def device(self, link: str) -> str:
        """Return the interface that has the shared address of a link."""
        return f"{link}v{VRID}v4" if "virtualMAC" in self.gateway.spec["groups"][0] else link

    def firewall(self, router: Router) -> str:
        """Return a router's rules. Each has its own NAT ports, so that two owners never choose the same."""
        first = 10_000 * (1 + self.gateway.routers.index(router))
        return FIREWALL.replace("PORTS", f"{first}-{first + 9_999}")

    def stops_copying(self, for_s: float = 0.0) -> None:
        """Record that the owner ceases to copy now, and may go on forwarding for some time."""
        self.uncopied_s = time.monotonic() - MOMENT_S, time.monotonic() + MOMENT_S + for_s

    def forgets_connections(self, router: Router) -> None:
        if router.name in self.pods:
            self.pods[router.name].connections.clear()

    def anyone(self) -> Router:
        return self.rng.choice(self.gateway.routers)

    def pause(self, least: float = 0.0, most: float = 2.0) -> None:
        """Wait for a random number of dead intervals."""
        time.sleep(self.rng.uniform(least, most) * self.dead_s)

    def note(self, text: str) -> None:
        self.timeline.append(f"{time.strftime('%T')}.{int(time.time() % 1 * 1000):03} {text}")

    def port(self, router: Router, state: str, *links: int) -> None:
        self.note(f"ports {links} of {router.name}: {state}")
        for link in links:
            self.gateway.port(router, state, link)

    def replug(self, router: Router, *links: int, least: float = 0.0) -> None:
        """Pull cables, and plug them into ports that spanning tree blocks for a while."""
        self.port(router, "down", *links)
        self.pause(least)
        self.port(router, "blocked", *links)
        self.pause()
        self.port(router, "forwarding", *links)

    def power_cycle(self, router: Router, least: float = 0.0) -> None:
        self.note(f"{router.name} loses power")
        self.gateway.power_off(router)
        self.forgets_connections(router)
        router.exec("nft", self.firewall(router))
        self.pause(least)
        self.port(router, "forwarding", 0, 1)
        self.gateway.start(router)

    def drop_heartbeats(self, router: Router, hook: str) -> None:
        router.exec(
            "nft", f"table inet fault {{ chain c {{ type filter hook {hook} priority 0; udp dport 694-695 drop; }}; }}"
        )
        self.pause(1.2, 2.5)
        router.exec("nft", "delete table inet fault")


@dataclasses.dataclass(frozen=True)
class Event:
    """Something that happens to the routers. `cause` returns for how many seconds it may interrupt the traffic."""

    cause: Callable[[Round], float | None]
    harmless: bool
    moves: bool


EVENTS: dict[str, Event] = {}


def event(*, harmless: bool, moves: bool = False) -> Callable[[Callable[[Round], float | None]], None]:
    """Register an event under the name of its function."""
    return lambda cause: EVENTS.update({cause.__name__: Event(cause, harmless, moves or not harmless)})


# -- harmless events


@event(harmless=True)
def standby_restarted(r: Round) -> None:
    r.standby.end(r.rng.choice((signal.SIGTERM, signal.SIGKILL)))
    r.pause()
    r.gateway.start(r.standby)


@event(harmless=True)
def standby_frozen(r: Round) -> None:
    r.standby.send(signal.SIGSTOP)
    r.pause()
    r.standby.send(signal.SIGCONT)


@event(harmless=True)
def standby_powered_off(r: Round) -> None:
    r.power_cycle(r.standby)


@event(harmless=True)
def standby_replugged(r: Round) -> None:
    r.replug(r.standby, *r.rng.choice(((0,), (1,), (0, 1))))


@event(harmless=True)
def spec_edited(r: Round) -> None:
    spec = r.gateway.spec
    changes = r.rng.choice((_intervals, _fence, lambda rng, quorum: {"port": rng.choice((694, 695))}))
    spec |= changes(r.rng, spec["quorum"])
    r.reload()


@event(harmless=True)
def fast_takeover_edited(r: Round) -> None:
    if r.timeout_s:
        if r.rng.random() < 0.5:
            del r.gateway.spec["fastTakeover"]
            r.reload()
        r.gateway.spec["fastTakeover"] = {"timeout": r.rng.choice(TIMEOUTS_MS)}
        r.reload()


@event(harmless=True)
def pings_dropped(r: Round) -> None:
    disturbances.drop_pings(r.owner, r.rng.uniform(0, r.dead_s))


@event(harmless=True)
def firewall_reloaded(r: Round) -> None:
    router = r.anyone()
    saved = f"flush ruleset\n{router.exec('nft', 'list', 'ruleset')}"
    rules = r.rng.choice((r.firewall(router), saved))
    r.note(f"{router.name} loads {'a saved copy of its ruleset' if rules is saved else 'its own rules'}")
    router.exec("nft", rules)


@event(harmless=True)
def address_comes_and_goes(r: Round) -> None:
    router, address = r.anyone(), r.rng.choice(("192.168.0.99/24", "10.9.9.9/32", "fd00::99/64"))
    r.note(f"{router.name} gets {address}")
    router.ip("address", "add", address, "dev", "eth0")
    r.pause(0, 0.5)
    router.ip("address", "del", address, "dev", "eth0")


@event(harmless=True)
def own_address_goes_and_comes(r: Round) -> float:
    router = r.anyone()
    r.note(f"{router.name} loses its own address")
    router.ip("address", "del", r.gateway.own_address(router), "dev", "eth0")
    r.pause(0, 0.2 if "unicast" in r.gateway.spec or r.gateway.spec["quorum"] != "None" else 2)
    router.ip("address", "add", r.gateway.own_address(router), "dev", "eth0")
    return MOMENT_S * (router is r.owner)  # the route to the LAN goes with it, until the daemon has replaced that


@event(harmless=True, moves=True)
def planned_move(r: Round) -> None:
    r.owner.ask("force", to="Standby")
    wait(lambda: r.owner.state() != "Owner", "the move")


@event(harmless=True, moves=True)
def owner_restarted(r: Round) -> None:
    r.owner.end()
    r.gateway.start(r.owner)


@event(harmless=True)
def sync_process_disturbed(r: Round) -> None:
    if r.connections is not None:
        router, number = r.anyone(), r.rng.choice((signal.SIGKILL, signal.SIGSTOP))
        r.note(f"the sync process of {router.name} gets {number.name}")
        os.kill(process := router.sync_process, number)
        r.pause(0.2)
        if number == signal.SIGSTOP:
            os.kill(process, signal.SIGCONT)


@event(harmless=True)
def standby_forgets_connections(r: Round) -> None:
    r.standby.exec("conntrack", "-F")
    r.forgets_connections(r.standby)


@event(harmless=True)
def routes_flushed(r: Round) -> None:
    r.owner.ip("route", "flush", "to", "root", f"{FAR}/32")


# -- faults


@event(harmless=False)
def owner_powered_off(r: Round) -> float:
    logged, bound_s = len(r.standby.log), r.power_off_s
    r.stops_copying()
    r.power_cycle(r.owner, least=1.2)
    return r.takeover_s if "ListingConntrack" in r.standby.log[logged:] else bound_s  # it may begin at any moment


@event(harmless=False)
def all_links_interrupted(r: Round) -> float:
    """It is too short for the dead interval. If it is long enough for a fast takeover, that is a false one."""
    router, cut_ms, changes = r.anyone(), r.rng.choice((10, 50, 150, 500)), r.gateway.lan.watcher.changes()
    r.note(f"all links of {router.name} drop the frames of {cut_ms} ms")
    disturbances.cut(r.gateway, router, cut_ms)
    time.sleep(cut_ms / 1000 + MOMENT_S + SLACK_S)
    disturbances.reconnect(r.gateway)
    assert all(len(names) == 1 for names in r.gateway.holders()), f"the holders are still {r.gateway.holders()}"
    if r.gateway.lan.watcher.changes() != changes:
        assert cut_ms / 1000 >= (r.timeout_s or r.dead_s) / 2, "the group has moved"
        assert r.standby.false_takeovers(), "the false takeover is not reported"
    return cut_ms / 1000 * (router is r.owner) + MOMENT_S


@event(harmless=False)
def owner_crashed(r: Round) -> float:
    r.owner.kill_daemon()
    r.pause()
    r.gateway.start(r.owner)
    return MOMENT_S


@event(harmless=False)
def owner_killed_with_guardian(r: Round) -> float:
    r.stops_copying(r.takeover_s + r.keepalive_s)
    r.owner.end(signal.SIGKILL)
    r.pause()
    r.gateway.start(r.owner)
    return r.takeover_s + r.keepalive_s  # a daemon that restarts late gives the group to the best candidate


@event(harmless=False)
def owner_hangs(r: Round) -> float:
    os.kill(r.owner.daemon, signal.SIGSTOP)
    r.pause()
    os.kill(r.owner.daemon, signal.SIGCONT)
    return r.dead_s / 2


@event(harmless=False)
def owner_unplugged(r: Round) -> float:
    r.stops_copying()
    r.replug(r.owner, r.rng.choice((0, 1)), least=1.2)
    return r.takeover_s


@event(harmless=False)
def owner_cannot_send(r: Round) -> float:
    r.drop_heartbeats(r.owner, "output")
    return r.takeover_s


@event(harmless=False)
def standby_cannot_hear(r: Round) -> float:
    r.drop_heartbeats(r.standby, "input")
    return 2 * r.keepalive_s


@event(harmless=False)
def standby_isolated(r: Round) -> float:
    """Without a quorum it claims the group, with no clients, and loses when the partition heals."""
    r.port(r.standby, "blocked", 0, 1)
    r.pause(1.5, 2.5)
    r.port(r.standby, "forwarding", 1, 0)
    return 2 * r.keepalive_s


@event(harmless=False)
def route_replaced(r: Round) -> None:
    if r.connections is not None:
        r.owner.ip("route", "replace", "blackhole", FAR, "protocol", "dhcp")
        wait(lambda: r.owner.state() == "Standby", "the move", REPORT_S)
        r.owner.ip("route", "del", "blackhole", FAR, "protocol", "dhcp")


@event(harmless=False)
def shared_address_removed(r: Round) -> float:
    address, _, link = r.rng.choice(r.gateway.spec["groups"][0]["services"]).partition("/24/")
    r.owner.ip("address", "del", f"{address}/32", "dev", r.device(link))
    return r.keepalive_s


@event(harmless=False)
def macvlan_disturbed(r: Round) -> float:
    link = r.rng.choice(("eth0", "eth1"))
    if r.device(link) != link:
        router, command = r.rng.choice(
            ((r.owner, "del {}"), (r.owner, "set {} down"), (r.standby, "del {}"), (r.standby, "set {} up"))
        )
        r.note(f"{router.name}: ip link {command.format(r.device(link))}")
        router.ip("link", *command.format(r.device(link)).split())
    return max(r.keepalive_s, TEACH_S)


@event(harmless=False)
def mac_address_changed(r: Round) -> float:
    r.owner.ip("link", "set", r.rng.choice(("eth0", "eth1")), "address", f"02:{r.rng.randbytes(5).hex(':')}")
    return MOMENT_S


# -- the search


def _intervals(rng: random.Random, quorum: str) -> dict[str, Any]:
    keepalive_ms, dead_ms = rng.choice(INTERVALS_MS if quorum == "None" else QUORUM_INTERVALS_MS)
    return {"keepaliveInterval": keepalive_ms, "deadInterval": dead_ms}


def _fence(rng: random.Random, quorum: str) -> dict[str, Any]:
    return {"fence": rng.choice(("None", "Lifetime", "Nftables")[quorum != "None" :])}


def _spec(rng: random.Random, routers: int) -> dict[str, Any]:
    quorum = rng.choice(("None", "Majority")) if routers > 2 else "None"
    spec = {"quorum": quorum, "initDeadInterval": INIT_DEAD_MS, **_intervals(rng, quorum), **_fence(rng, quorum)}
    spec |= {"interfaces": rng.choice((["eth0"], ["eth0", "eth1"]))}
    if fast := routers == 2 and rng.random() < 0.5:
        spec |= {"interfaces": ["eth0", "eth1"], "fastTakeover": {"timeout": rng.choice(TIMEOUTS_MS)}}
    own = [
        {"node": f"r{n}", "interface": f"eth{link}", "address": f"fd0{link}::1{n}"}
        for n in range(1, routers + 1)
        for link in range(1 + fast)
    ]
    spec |= rng.choice(({}, {}, {"unicast": True}, {"unicastAddresses": own}, {"mcastGroup": "ff05::4:2"}))
    group = {"connectionSync": {}, "routes": [{"to": FAR, "via": SERVER}]} if rng.random() < 0.75 else {}
    return spec | {"group": group | rng.choice(({}, {"virtualMAC": {"vrid": VRID}}))}


@contextlib.contextmanager
def _opening(connections: Connections | None) -> Iterator[None]:
    """Open connections steadily during a `with` block."""
    ended = threading.Event()

    def run() -> None:
        while connections is not None and not ended.wait(OPEN_S):
            connections.open(1)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _suffer(r: Round, name: str) -> None:
    """Cause one event, and wait for its end. Raises AssertionError."""
    routers, definition = r.gateway, EVENTS[name]
    r.owner = next(router for router in routers.routers if router.state() == "Owner")
    r.standby = r.rng.choice([router for router in routers.routers if router is not r.owner])
    if r.timeout_s:
        wait(lambda: r.standby.arming() in ("Armed", "BackingOff"), "an armed standby", REPORT_S)
        r.note(f"the fast takeover of {r.standby.name}: {r.standby.arming()}")
    r.note(f"{name}; the owner is {r.owner.name}, the chosen standby {r.standby.name}")
    begun_s, before = time.monotonic(), routers.lan.watcher.changes()
    new = r.connections and routers.connect(0, FAR, 7000 + len(r.timeline))
    with _opening(new):
        bound_s = definition.cause(r) or 0.0
        routers.settle(timeout_s=2 * r.takeover_s + SLACK_S)
    wait(lambda: all(_is_well(router) for router in routers.routers), "reports without problems", REPORT_S)
    time.sleep(ANSWER_S + r.rng.uniform(0, 2 * r.keepalive_s))
    routers.settle(timeout_s=SLACK_S)
    outage_s = routers.traffic.outage_s(begun_s)
    r.note(f"traffic was interrupted for {outage_s:.2f} s")
    assert outage_s <= bound_s + SLACK_S * (not definition.harmless), f"the limit is {bound_s:.2f} s"
    assert definition.moves or routers.lan.watcher.changes() == before, "the holders of an address have changed"
    if r.connections is not None:
        survival = r.connections.check()
        assert not survival.lost_s, survival
    if new is not None:
        with contextlib.closing(new):
            lost_s = [at_s for at_s in new.check().lost_s if not r.uncopied_s[0] <= at_s <= r.uncopied_s[1]]
        assert not lost_s, f"connections are lost that were opened after {[round(s - begun_s, 2) for s in lost_s]} s"
    for pod in r.pods.values():
        pod.check()


def _is_well(router: Router) -> bool:
    """Return whether a member reports no problem, and all members of the group are ready for the next event."""
    reply = router.ask("status")
    candidates = reply["clusters"][0]["groups"][0]["candidates"] if reply else ()
    ready = ((c["state"] == "Owner" or c["ready"]) and c["inSync"] is not False for c in candidates)
    return not router.problems() and all(ready)


def _round(seed: str, events: list[str], end_s: float, drawn: collections.Counter[str]) -> bool:
    """Run the events of one seed, and print a timeline if one fails. Returns whether none did."""
    rng = random.Random(seed)
    names = ("r1", "r2", "r3")[: rng.choice((2, 2, 3))]
    spec = _spec(rng, len(names))
    print(f"chaos: round {seed}: {len(names)} routers, {spec}", flush=True)
    with (
        tempfile.TemporaryDirectory() as directory,
        gateway(Path(directory), names, **spec) as routers,
        netns.named(*(f"{router.place}-pod" for router in routers.routers)) as places,
    ):
        r = Round(routers, rng)
        try:
            for router in routers.routers:
                router.exec("nft", r.firewall(router))
            if "virtualMAC" in routers.spec["groups"][0]:
                routers.pin_neighbors(MAC)
            routers.start_all()
            wait(lambda: all(map(_is_well, routers.routers)), "a good start", REPORT_S)
            if "connectionSync" in routers.spec["groups"][0]:
                routers.server.ip("address", "add", FAR, "dev", "lo")
                r.connections = routers.connect(CONNECTIONS, FAR)
                for router, place in zip(routers.routers, places, strict=True):
                    # It stands for the router's own default route. With none, a client's SYN would be rejected.
                    router.ip("route", "add", "blackhole", "198.51.100.0/24")
                    r.pods[router.name] = Pod(routers, router, place)
                    r.pods[router.name].check()
            if r.timeout_s:  # only these two events lead to a verdict that a client notices
                events = events + 3 * [
                    name for name in events if name in ("owner_powered_off", "all_links_interrupted")
                ]
            for name in rng.choices(events, k=EVENTS_PER_ROUND):
                if time.monotonic() < end_s:
                    drawn[name] += 1
                    _suffer(r, name)
        except AssertionError as error:
            print(f"chaos: FAILED: {str(error).partition('--- ')[0]}", *r.timeline, sep="\n")
            for router in routers.routers:
                print(f"--- {router.name}: {router.problems()}", *router.log.splitlines()[-30:], sep="\n")
            return False
    return True


def _matrix_round(seed: str, drawn: collections.Counter[str]) -> bool:
    """Run two random faults of the matrix on a random system. Returns whether the row is right."""
    rng = random.Random(seed)
    system = rng.choice([name for name, kind in SYSTEMS.items() if kind.is_ours])
    (row,) = rng.sample(Faults().matching(f"{system}=random:{seed}"), 1)
    print(f"chaos: round {seed}: {row}", flush=True)
    drawn.update(map(str, row.faults))
    logs = Path("build/chaos", seed)
    outcome = Faults().run(row, logs)
    if not outcome.marks:
        return True
    print(f"chaos: FAILED: {outcome}\nthe logs are in {logs}")
    return False


def main() -> int:
    """Run rounds for the given time, and print how often each event was drawn."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the first round; then the next")
    parser.add_argument("--events", nargs="+", choices=EVENTS, metavar="NAME")
    arguments = parser.parse_args()
    packages.require(["conntrack", "iptables", "nftables"])
    end_s, seed = time.monotonic() + 60 * arguments.minutes, arguments.seed
    drawn: collections.Counter[str] = collections.Counter()
    failed: list[int] = []
    while time.monotonic() < end_s:
        if seed % 3 == 0 and not arguments.events:
            passed = chaos_mistakes.play(str(seed), end_s, drawn)
        elif seed % 6 == 4 and not arguments.events:
            passed = chaos_readiness.play(str(seed), end_s, drawn)
        elif seed % 6 == 1 and not arguments.events:
            passed = _matrix_round(str(seed), drawn)
        else:
            passed = _round(str(seed), arguments.events or [*EVENTS], end_s, drawn)
        failed += [] if passed else [seed]
        seed += 1
    for name, definition in EVENTS.items():
        print(f"{drawn[name]:5}  {'harmless' if definition.harmless else 'fault':9} {name.replace('_', ' ')}")
    for name in sorted(drawn.keys() - EVENTS.keys()):
        print(f"{drawn[name]:5}  {'harmless' if name in chaos_mistakes.HARMLESS else 'fault':9} {name}")
    for failure in failed:
        print(f"chaos: round {failure} failed; to repeat it: make chaos SEED={failure} MINUTES=3")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(exit_code("chaos", main, "interrupted"))
