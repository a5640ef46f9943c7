"""A site of the smallest manifests (testbed/matrix/smallest) in virtual time. It has the same rows and judge."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import msgspec

from sim.build import SHARED, check
from sim.site import HOSTS, PROVIDER, SimulatedSite
from testbed.matrix import status
from testbed.matrix.judge import STEP_S
from testbed.matrix.smallest.rows import DEAD_S, Row
from testbed.matrix.smallest.trial import COLD_S, Attempt, Attempts
from vyos_api.agent.node_config import Group
from vyos_api.states import Fence

WARM, COLD = HOSTS["client"], "192.168.0.60"
UNIT = "server.service"


@dataclasses.dataclass(slots=True)
class Connection:
    """A TCP connection. Lost packets are sent again, but one that arrives at another router or server breaks it."""

    client: str
    began_s: float
    router: str | None
    """None: it is broken, or was never established."""


class SmallestSite(SimulatedSite):
    """`trial.Site` explains the methods."""

    def __init__(self, seed: int, row: Row) -> None:
        self._row = row
        self.warm = Attempts()
        self.cold = Attempts()
        self._busy: list[Connection] = []
        self._visit: Connection | None = None
        """The present connection of the cold client."""
        defaults = {"keepalive_ms": 5_000, "dead_ms": 1000 * DEAD_S, "fence": Fence.NONE, "guarded": True}
        super().__init__(seed, plain=True, **defaults)
        self.clients = [self.warm, self.cold]
        self.world.neighbors.hosts["eth0"] = [WARM, COLD]
        self.world.neighbors.unnumbered.clear()
        for host in self.world.hosts.values():
            host.kernel.set_default_route("eth1", has_source_nat=row.setup == "nat")
        self.world.run(10_000 + seed % 10_000)  # so that the event begins at any time between two renewals

    def adapt(self, shared: Group) -> Group:
        units = (UNIT,) if self._row.setup == "service" else ()
        return msgspec.structs.replace(shared, units=units, checks=(check(),) if self._row.has_check else ())

    def connect(self) -> list[Callable[[], bool]]:
        connection = self._open(WARM)
        self._busy.append(connection)
        return [lambda: connection.router is not None and self._open(WARM).router == connection.router]

    def holders(self) -> set[str]:
        return self.world.holders()

    def serving(self) -> set[str]:
        return {name for name in self.world.running(UNIT) if not self._has(name, "hung")}

    def statuses(self) -> dict[str, bool]:
        agents = {name: host.agent for name, host in self.world.hosts.items() if host.agent and host.runs}
        greens = {name: status.is_green(agent.status()) for name, agent in agents.items()}
        return greens | status.readiness(super().reports()) if agents else {}

    def reports(self) -> set[str]:
        return {name for name, is_green in self.statuses().items() if not is_green}

    # -- clients

    def _ping(self) -> None:
        world = self.world
        world.at(world.now + round(1000 * STEP_S), self._ping)
        if self._has("lan", "idle", "forgotten"):
            world.neighbors.known.clear()
        if self._has("lan", "forgotten"):
            world.neighbors.caches.clear()
        if self._has("lan", "idle"):
            return
        self._refresh(WARM, SHARED)
        self.warm.append(Attempt(self.now_s(), self._open(WARM).router))
        for connection in self._busy:
            self._use(connection)
        self._continue_visit()

    def _continue_visit(self) -> None:
        if (visit := self._visit) is not None:
            is_served = self._use(visit)
            if self.now_s() < visit.began_s + COLD_S - STEP_S / 2:
                return
            self.cold.append(Attempt(visit.began_s, visit.router if is_served else None))
        self.world.neighbors.resolve(COLD, SHARED)
        self._visit = self._open(COLD)  # at once, as a kernel sends its SYN on the first reply

    def _open(self, client: str) -> Connection:
        router = self.world.neighbors.caches.get((client, SHARED))
        is_served = router is not None and self._arrives(client, router) and self._replies(router, client)
        return Connection(client, self.now_s(), router if is_served else None)

    def _use(self, connection: Connection) -> bool:
        """Send a packet of a connection, and return whether it got a reply."""
        client, router = connection.client, self.world.neighbors.caches.get((connection.client, SHARED))
        if connection.router is not None and not self._has_server(connection.router):
            connection.router = None
        if router is None or not self._arrives(client, router):
            return False
        if router != connection.router:
            connection.router = None
        return connection.router is not None and self._replies(router, client)

    def _arrives(self, client: str, router: str) -> bool:
        """Draw whether a router takes a client's packet. It needs the shared address only if it is the server."""
        world = self.world
        accepts = self._row.setup == "nat" or SHARED in world.held[router]
        if not accepts or self._has(router, "no-ip", "no-ip-in") or not world.network.passes(client, router, "eth0"):
            return False
        world.neighbors.known[router, "eth0"][client] = None
        return True

    def _replies(self, router: str, client: str) -> bool:
        """Draw whether the reply to a packet that a router has taken gets to the client."""
        network = self.world.network
        if self._row.setup == "nat":
            has_uplink = network.passes(router, PROVIDER, "eth1") and network.passes(PROVIDER, router, "eth1")
            works = has_uplink and router not in self.world.not_forwarding
        else:
            works = self._has_server(router) and not self._has(router, "hung")
        return works and not self._has(router, "check-fails") and network.passes(router, client, "eth0")

    def _has_server(self, router: str) -> bool:
        host = self.world.hosts[router]
        return host.powered and (self._row.setup != "service" or UNIT in host.systemd.running)
