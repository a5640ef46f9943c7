"""The site of one scenario, and what its client sees five times a second."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from sim.build import SHARED, check
from sim.cluster import reconfigure
from sim.compare.connection import Boot, Connection
from sim.compare.scenarios import STOPS, Setup
from sim.site import HOSTS, PROVIDER, PUBLIC, SimulatedSite
from sim.uplinks.uplink import HOOK_MS, Uplink
from testbed.matrix import status
from testbed.matrix.faults import PAIR, Fault
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address, Check, Group, LinkProbe
from vyos_api.states import Fence, Force, Quorum

STEP_MS = 200
STATUS_STEPS = 5
"""A status takes long to compute. It is read only while the client is not served, and once in this many steps."""
CLIENT = HOSTS["client"]
UNIT = "server.service"
MONITOR = "192.0.2.77"
CARRIER_MS = 3_000
SLOW_CARRIER_MS = 25_000
"""How long an uplink negotiates after a hook has set it up, without and with the fault `slow-carrier`."""
LEASE_MS = 1_000
SLOW_LEASE_MS = 15_000
"""How long DHCP then takes, without and with the fault `slow-lease`."""
_WEB = check("web", interval_ms=2_000, timeout_ms=1_000)
_PODS = check("Service default/web", interval_ms=2_000, timeout_ms=1_000)
_UPLINK = Check("uplink", LinkProbe("eth1"), 2_000, 1_000, fall=1, rise=1)
_GUESTS = Address("10.3.0.1", 24, "vlan1")


class Sample(NamedTuple):
    """One moment."""

    router: str | None
    """The router in the client's ARP cache."""
    is_served: bool
    could_be_served: bool
    """Whether a router has no fault that would keep it from serving."""
    is_twice: bool
    """Whether two routers reply for the address on the LAN, or run the host service."""
    holders: frozenset[str]
    """The routers that have the address."""
    falsely_green: frozenset[str]
    """The routers whose status is green, although the client is not served."""


class ScenarioSite(SimulatedSite):
    """A set-up with the faults of `scenarios`."""

    def __init__(self, seed: int, setup: Setup) -> None:
        self._setup = setup
        self.samples: list[Sample] = []
        self.connection: Connection | None = None
        self._raised: dict[str, Uplink] = {}
        """The uplinks that a script brings up."""
        keepalive_ms, dead_ms = setup.intervals_ms
        super().__init__(
            seed,
            setup.members,
            plain=setup.uplink != "shared",
            cable=setup.has_cable,
            keepalive_ms=keepalive_ms,
            dead_ms=dead_ms,
            quorum=Quorum(setup.quorum),
            fence=Fence.NONE if setup.quorum == Quorum.NONE else Fence.LIFETIME,
            guarded=True,
        )
        self.world.have_dropped.update(setup.members)  # any of them may be blamed for a fault of the provider
        if setup.uplink != "shared":
            self.world.neighbors.unnumbered.clear()
        for name, host in self.world.hosts.items():
            if setup.has_hooks:
                host.hooks_ms = dict.fromkeys(("acquire", "reacquire", "release", "standby"), HOOK_MS)
            if setup.uplink == "by-hook":
                self._raised[name] = Uplink(host, "acquire")
            elif setup.uplink == "by-unit":
                self._raised[name] = Uplink(host, UNIT, stays_enabled=True)
        self._set_routes()

    def adapt(self, shared: Group) -> Group:
        setup = self._setup
        checks = {_WEB: setup.has_check, _PODS: setup.has_pods, _UPLINK: setup.uplink == "shared"}
        return msgspec.structs.replace(
            shared,
            addresses=(*shared.addresses, _GUESTS) if setup.has_guests else shared.addresses,
            units=(UNIT,) if setup.has_unit else (),
            monitors=(MONITOR,) if setup.has_monitor else (),
            checks=(*shared.checks, *(wanted for wanted, is_wanted in checks.items() if is_wanted)),
            auto_failback=setup.fails_back,
            failback_delay_ms=round(1000 * setup.dead_s),
        )

    # -- faults

    def cause(self, fault: Fault) -> None:
        super().cause(fault)
        if fault.kind in ("unit-crashes", "unit-broken") and fault.part in self.world.running(UNIT):
            self.world.hosts[fault.part].systemd.crash(UNIT)
        elif fault.kind == "forced":
            self.world.hosts[fault.part].feed(Forced(Force.STANDBY if fault.part == "r1" else Force.ACTIVE))
        elif fault.kind == "activated":
            self.world.hosts[fault.part].feed(Forced(Force.ACTIVE))

    def _wire(self) -> None:
        super()._wire()
        world = self.world
        world.dropping = {name for name in PAIR if self._has(name, "drops")}
        for name in PAIR:
            host = world.hosts[name]
            host.systemd.fails = {UNIT} if self._has(name, "unit-broken") else set()
            if host.config.standby != self._has(name, "cordoned"):
                reconfigure(world, name, standby=not host.config.standby, generation=host.config.generation)
            if host.monitors.get(MONITOR, True) == self._has(name, "no-monitor"):
                host.reaches({MONITOR: not self._has(name, "no-monitor")})
            results = {_PODS.name: not self._has(name, "no-pod"), _UPLINK.name: host.kernel.carrier.get("eth1", True)}
            for check_name, passes in results.items():
                if passes == (("g", check_name) in host.failing):
                    host.check("g", check_name, passes=passes)
        self._set_routes()

    def _without_carrier(self, fault: Fault) -> list[tuple[str, str]]:
        router, _, port = fault.part.partition(".")
        if port == "guests":
            return [(router, _GUESTS.interface)]
        return super()._without_carrier(fault)

    # -- own uplinks

    def _set_routes(self) -> None:
        setup = self._setup
        for name, uplink in self._raised.items():
            uplink.set_times(
                carrier_ms=SLOW_CARRIER_MS if self._has(name, "slow-carrier") else CARRIER_MS,
                lease_ms=SLOW_LEASE_MS if self._has(name, "slow-lease") else LEASE_MS,
            )
            uplink.gets_lease = not self._has(name, "no-lease")
            uplink.update()
        if setup.uplink == "own":
            for name, host in self.world.hosts.items():
                interface = None if self._has(name, "no-lease") else "eth1"
                if interface != host.kernel.default_route or setup.is_nat_readable != bool(host.kernel.source_nat):
                    host.kernel.set_default_route(interface, has_source_nat=setup.is_nat_readable)

    # -- the client

    def open_connection(self) -> None:
        self.world.note("client", "opens its connection")
        self.connection = Connection(self.world.now, is_synced=self.world.groups["g"].connection_sync is not None)
        self._use_connection(self.samples[-1])

    def _ping(self) -> None:
        world = self.world
        world.at(world.now + STEP_MS, self._ping)
        self._set_routes()
        self._refresh(CLIENT, SHARED)
        self._refresh(HOSTS["visitor"], SHARED)
        if not self._plain:
            self._refresh(PROVIDER, PUBLIC)

        router = world.neighbors.caches.get((CLIENT, SHARED))
        is_served = router is not None and self._serves(router)
        holders = frozenset(world.holders())
        replying = [name for name in holders if self._is_connected(name, CLIENT, "eth0")]
        self.samples.append(
            Sample(
                router,
                is_served,
                could_be_served=is_served or any(map(self._could_serve, self.members)),
                is_twice=len(replying) > 1 or len(world.running(UNIT)) > 1,
                holders=holders,
                falsely_green=frozenset() if is_served else self._green_routers(),
            )
        )
        self._use_connection(self.samples[-1])

    def _use_connection(self, sample: Sample) -> None:
        if self.connection is None or self.connection.end:
            return
        server = sample.router if sample.is_served else None
        self.connection.send(self.world.now, Boot(server, self.world.hosts[server].boots) if server else None)
        if self.connection.end:
            self.world.note("client", f"loses its connection, because {self.connection.end}")

    def _serves(self, router: str) -> bool:
        if not self._reaches(CLIENT, router, SHARED) or not self._works(router):
            return False
        if self._setup.has_own_uplink and self.world.hosts[router].kernel.default_route is None:
            return False
        has_unit = not self._setup.has_unit or router in self.world.running(UNIT)
        return has_unit and (self._plain or self._reaches_provider(router))

    def _could_serve(self, router: str) -> bool:
        return not self._has(router, *STOPS, "unit-broken") and self._works(router)

    def _works(self, router: str) -> bool:
        """Whether a router would serve the client if it had the group."""
        if self._has(router, "check-fails", "no-pod") or not self._is_connected(router, CLIENT, "eth0"):
            return False
        if self._setup.uplink == "none":
            return True
        is_blocked = self._has(router, "no-forward", "no-lease", "drops") or self._has("target", "down")
        return not is_blocked and self._is_connected(router, PROVIDER, "eth1")

    def _is_connected(self, router: str, host: str, interface: str) -> bool:
        network = self.world.network
        return network.passes(host, router, interface) and network.passes(router, host, interface)

    def _green_routers(self) -> frozenset[str]:
        if len(self.samples) % STATUS_STEPS:
            return self.samples[-1].falsely_green
        hosts = self.world.hosts.values()
        return frozenset(host.name for host in hosts if host.runs and status.is_green(host.agent.status()))
