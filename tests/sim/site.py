"""A site of the fault matrix (testbed/matrix) in virtual time. It has the same faults, and the same judge.

testbed/matrix/smallest/rows.py explains the faults of machines and firewalls.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable

import msgspec

from sim.build import INTERNET, SHARED, desired, group
from sim.cluster import cluster, reconfigure
from testbed.matrix import faults, status
from testbed.matrix.faults import PAIR, SPLITS, Fault
from testbed.matrix.judge import REPLY_S, pause_s
from vyos_api.agent.node_config import Address, Group, Route

PUBLIC, PROVIDER = Address("203.0.113.2", 30, "eth1"), "203.0.113.1"
HOSTS = {"client": "192.168.0.50", "visitor": "192.168.0.51", "idle": "192.168.0.52"}
INVENTED = [f"192.168.0.{number}" for number in range(200, 210)]
PORTS = {part: (router, f"eth{link}") for part, (router, link) in faults.PORTS.items()}
LOSSES = {"silent": (1.0, 1.0), "no-tx": (1.0, 0.0), "no-rx": (0.0, 1.0), "loss": (0.5, 0.5)}
NOISE = 0.05
CACHE_MS = {HOSTS["client"]: 30_000, HOSTS["visitor"]: 2_000, PROVIDER: 30_000}
"""After this time, a host checks its entry for the gateway. Only the visitor does that by broadcast."""
RETRY_MS = 1_000
SHUTDOWN_S = 1
"""The time from the daemon's SIGTERM until a machine that shuts down has no network."""
_OTHER_GROUP = group("other", PAIR, address=Address("192.168.0.99", 24, "eth0"))


class Client:
    """The results of one host's pings."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.pings: list[tuple[float, bool]] = []
        self._now_s = now_s

    def results(self, since_s: float) -> list[tuple[float, bool]]:
        return [(at_s, replied) for at_s, replied in self.pings if since_s <= at_s < self._now_s() - REPLY_S]


class SimulatedSite:
    """examples/gateway.yaml or, if `plain`, one link and one address."""

    limit_s, has_status = 15, True

    def __init__(
        self,
        seed: int,
        members: tuple[str, ...] = PAIR,
        *,
        plain: bool = False,
        cable: bool | None = None,
        **settings: object,
    ) -> None:
        """`cable` is a second heartbeat link. By default, only the gateway has one."""
        has_cable = not plain if cable is None else cable
        self.members, self._plain = members, plain
        self._has_cable = has_cable
        shared = group(members=members)
        if not plain:
            shared = group(members=members, checks=[INTERNET], objects=[Route("0.0.0.0/0", PROVIDER)], syncs=True)
            shared = msgspec.structs.replace(shared, addresses=(SHARED, PUBLIC))
        self.world = world = cluster(
            members,
            groups=[self.adapt(shared)],
            seed=seed,
            interfaces=("eth0", "eth2") if has_cable else ("eth0",),
            init_dead_ms=30_000,
            asks_first=True,
            check=False,  # the invariants do not know ports, and allow no move without a fault that they know
            settle=False,
            **settings,
        )
        world.neighbors.hosts |= {"eth0": list(HOSTS.values()), "eth1": [PROVIDER]}
        world.neighbors.unnumbered.add("eth1")
        world.path = self._is_forwarded
        self.clients = [Client(self.now_s), Client(self.now_s)]
        self._faults: list[Fault] = []
        self._checked_ms = dict.fromkeys(CACHE_MS, 0)
        self._status = status.Collector(desired(world.hosts["r1"].config, 694, {}).config)
        self._ping()

    def adapt(self, shared: Group) -> Group:
        """Return the group of this site. A subclass may add to it."""
        return shared

    def now_s(self) -> float:
        return self.world.now / 1000

    def wait(self, seconds: float) -> None:
        self.world.run(round(1000 * seconds))

    def connect(self) -> list[Callable[[], bool]]:
        return []

    def holders(self) -> set[str]:
        return {name for name in self.world.holders() if self.world.hosts[name].runs}

    def reports(self) -> set[str]:
        return self._status.problems(
            host.agent.report() for host in self.world.hosts.values() if host.agent and host.runs
        )

    def cause(self, fault: Fault) -> None:
        world = self.world
        world.note("site", str(fault))
        host = world.hosts.get(fault.part)
        match fault.kind if host else None:
            case "off":
                host.power_off()
            case "killed" | "hung":
                host.shut_down()
            case "crashed":
                host.kill()
            case "frozen":
                host.freeze()
            case "stopped":
                host.terminate()
            case "shut-down":
                host.terminate()
                self.wait(SHUTDOWN_S)
                host.power_off()
            case "check-fails":
                host.check("g", "web", passes=False)
            case "edited":
                reconfigure(world, host.name, groups=(*host.config.groups, _OTHER_GROUP))
        if fault.kind == "hostile":
            world.neighbors.hosts["eth0"] += INVENTED
        self._faults.append(fault)
        self._wire()

    def end(self, fault: Fault) -> None:
        """End one fault, and leave the others."""
        self.world.note("site", f"{fault} ends")
        self._faults.remove(fault)
        self._wire()
        host = self.world.hosts.get(fault.part)
        match fault.kind if host else None:
            case "off" | "killed" | "hung" | "crashed" | "stopped" | "shut-down":
                host.start()
            case "frozen":
                host.thaw()
            case "check-fails":
                host.check("g", "web", passes=True)

    def repair(self) -> None:
        self.world.note("site", "repaired")
        self._faults = []
        self._wire()
        for host in self.world.hosts.values():
            if host.frozen:
                host.thaw()
            elif host.node is None:
                host.start()

    def _wire(self) -> None:
        """Make the network match the faults."""
        world, network = self.world, self.world.network
        network.port_loss, network.no_multicast, network.weather.loss = {}, set(), 0.0
        network.cut_on = {(name, host, "eth0") for name in self.members if name != "r2" for host in INVENTED}
        network.dropping_heartbeats = {name for name in PAIR if self._has(name, "no-heartbeats", "no-ip", "no-ip-in")}
        network.dropping_icmp = {name for name in PAIR if self._has(name, "no-ip", "no-ip-in")}
        network.refusing_heartbeats = {name for name in PAIR if self._has(name, "no-ip")}
        world.strangers = {SHARED} if self._has("lan", "proxy") else set()
        world.switch_forwarding_off({name for name in PAIR if self._has(name, "no-forward")})
        for part, kind in self._faults:
            if kind in LOSSES:
                network.port_loss[PORTS[part]] = LOSSES[kind]
            elif kind == "no-mcast":
                network.no_multicast.add(PORTS[part])
            elif part == "provider":
                network.port_loss[PROVIDER, "eth1"] = LOSSES["silent"]
            elif kind == "noisy":
                network.weather.loss = NOISE
            elif kind in SPLITS:
                side = {"r2", *(HOSTS[host] for host in SPLITS[kind])}
                if "idle" in SPLITS[kind]:  # that host invents the others
                    side.update(INVENTED)
                for near, far in itertools.product(
                    side, {*self.members, *world.neighbors.hosts["eth0"], *INVENTED} - side
                ):
                    network.cut_on |= {(near, far, "eth0"), (far, near, "eth0")}
        before, network.deaf = network.deaf, {port for fault in self._faults for port in self._without_carrier(fault)}
        for name, interface in sorted(before ^ network.deaf):
            world.hosts[name].kernel.set_carrier(interface, up=(name, interface) in before)

    def _without_carrier(self, fault: Fault) -> list[tuple[str, str]]:
        ports = faults.without_carrier(fault, self.members)
        return [(router, f"eth{link}") for router, link in ports if self._has_cable or link != faults.DIRECT]

    def _has(self, part: str, *kinds: str) -> bool:
        return any(fault.part == part and fault.kind in kinds for fault in self._faults)

    def _ping(self) -> None:
        world, neighbors = self.world, self.world.neighbors
        world.at(world.now + round(1000 * pause_s(len(self.clients[0].pings))), self._ping)
        for host in CACHE_MS:
            self._refresh(host, PUBLIC if host == PROVIDER else SHARED)
        if self._has("lan", "hostile"):
            neighbors.resolve(world.rng.choice(INVENTED), SHARED)
        if self._has("lan", "forgotten"):
            neighbors.known.clear()
        noise, world.loss = world.loss, 0.0  # it spares the clients' pings, so that they show what the routers cause
        for client, host in zip(self.clients, CACHE_MS, strict=False):
            router = neighbors.caches.get((host, SHARED))
            is_served = router is not None and self._reaches(host, router, SHARED)
            client.pings.append((self.now_s(), is_served and (self._plain or self._reaches_provider(router or ""))))
        world.loss = noise

    def _refresh(self, host: str, gateway: Address) -> None:
        router = self.world.neighbors.caches.get((host, gateway))
        if self.world.now >= self._checked_ms[host] + (CACHE_MS[host] if router else RETRY_MS):
            self._checked_ms[host] = self.world.now
            noise, self.world.loss = self.world.loss, 0.0
            if router is None or host == HOSTS["visitor"] or not self._reaches(host, router, gateway):
                self.world.neighbors.resolve(host, gateway)
            self.world.loss = noise

    def _reaches(self, host: str, router: str, gateway: Address) -> bool:
        """Draw whether a packet gets to a router that has the address, and its reply back."""
        interface, network = gateway.interface or "", self.world.network
        if gateway not in self.world.held[router] or not network.passes(host, router, interface):
            return False
        self.world.neighbors.known[router, interface][host] = None
        return network.passes(router, host, interface)

    def _reaches_provider(self, router: str) -> bool:
        is_routed = (
            router not in self.world.not_forwarding and self.world.neighbors.caches.get((PROVIDER, PUBLIC)) == router
        )
        return is_routed and self._reaches(PROVIDER, router, PUBLIC)

    def _is_forwarded(self, owner: str) -> bool:
        return not self._has("target", "down") and self._reaches_provider(owner)
