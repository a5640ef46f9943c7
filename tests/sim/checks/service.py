"""The invariant that clients are served during a fault that never ends. It knows nothing of the election.

If a running member could serve the clients, and could get its votes, they are served in the documented time. Whether it
could follows from the cabling alone. The exceptions are those of docs/limits.md.
"""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Sequence

from sim.checks.frame_checks import Broken
from vyos_api.agent.node_config import Address
from vyos_api.states import Quorum

if typing.TYPE_CHECKING:
    from sim.faults.driver import Driver
    from sim.faults.kinds import Fault

STEP_MS = 250
"""How often each client sends a packet."""
UNNOTICED_MS = 1_000
"""What the clients may lose in total if their router still works, as in testbed/matrix."""
WATCH_MS = 10_000
"""For how long the clients must stay served after the documented time."""
TAKEOVER_MS = 1_000
"""The time to add and announce the addresses, and to start a unit."""
PORT_TEST_MS = 12_000
"""What testbed/matrix allows beyond the dead interval for a fault that only a test can find."""
LEASE_MS = 10_000
"""The shortest wait for the Lease of the witness (docs/tuning.md)."""
MOVES = ("cordon", "sigterm")
"""The faults that move a group although its owner works."""

SERVED = "served"
IMPOSSIBLE = "no member could serve"
# The exceptions. Each has a row in docs/limits.md.
KEEPS_THE_LEASE = "With `quorum: Witness` and one heartbeat link, node1 keeps the Lease although it serves nobody."
HAS_NO_ADDRESSES = "A group has no addresses, and node1's port drops packets."
VERDICTS = (SERVED, IMPOSSIBLE, KEEPS_THE_LEASE, HAS_NO_ADDRESSES)


def judge(driver: Driver, faults: Sequence[Fault]) -> str:
    """Inflict lasting faults on a cluster of one group, and watch the clients after the last one. Raises Broken.

    Returns one of VERDICTS.
    """
    world = driver.world
    world.invariants = None  # the other invariants expect each fault to end
    driver.lasting = True
    clients = Clients(driver)
    for fault in faults:
        world.run(fault.wait_ms)
        server = clients.server()
        driver.inflict(dataclasses.replace(fault, wait_ms=0))

    able = clients.able_members()
    if not faults or not able:
        return IMPOSSIBLE

    began_ms = world.now
    limit_ms = _documented_ms(driver)
    world.run(limit_ms + WATCH_MS)
    lost_ms = [at_ms - began_ms for at_ms in clients.unserved_ms if at_ms > began_ms]
    is_spared = server in able and faults[-1].kind not in MOVES
    is_late = max(lost_ms, default=0) > (0 if is_spared else limit_ms)
    if not is_late or (is_spared and len(lost_ms) * STEP_MS <= UNNOTICED_MS):
        return SERVED
    if (line := _known_limit(driver)) is not None:
        return line
    raise Broken(
        "clients are served",
        "if a running member could serve the clients, and could get its votes, they are served in the documented time",
        f"{sorted(able)} could serve; {len(lost_ms) * STEP_MS} ms were lost, until {lost_ms[-1]} ms after {began_ms}",
        world.log[-60:],
    )


def _documented_ms(driver: Driver) -> int:
    """Return for how long the faults may interrupt the clients (docs/tuning.md)."""
    spec = driver.spec
    if spec.fast_takeover_ms and not all(host.powered for host in driver.world.hosts.values()):
        return spec.fast_takeover_ms + TAKEOVER_MS
    further_standbys = len(driver.world.hosts) - 2
    limit_ms = spec.dead_ms + further_standbys * spec.keepalive_ms + TAKEOVER_MS
    if driver.world.network.port_loss or driver.world.not_forwarding:
        limit_ms += PORT_TEST_MS
    if spec.groups[0].units and any(host.frozen for host in driver.world.hosts.values()):
        limit_ms += spec.dead_ms // 2  # the dead interval begins when the guardian acts (docs/host-services.md)
    if spec.standby:  # docs/concepts.md
        limit_ms += 2 * spec.keepalive_ms
    if spec.quorum is Quorum.WITNESS:
        limit_ms += max(LEASE_MS, spec.dead_ms)
    return limit_ms


def _known_limit(driver: Driver) -> str | None:
    """Return the exception that applies."""
    spec = driver.spec
    world = driver.world
    has_addresses = bool(spec.groups[0].addresses)
    has_second_link = "eth2" in spec.interfaces
    has_silent_port = any(interface == "eth0" for _, interface in world.network.port_loss)
    if spec.quorum is Quorum.WITNESS and not has_second_link and (has_silent_port or not has_addresses):
        return KEEPS_THE_LEASE
    if not has_addresses and has_silent_port:
        return HAS_NO_ADDRESSES
    return None


class Clients:
    """One host on each of the group's networks. It sends to the member in its ARP cache, and asks if that fails."""

    def __init__(self, driver: Driver) -> None:
        self._world = driver.world
        self._spec = driver.spec
        (self._group,) = driver.spec.groups
        self._hosts = {address: address.ip.rpartition(".")[0] + ".50" for address in self._group.addresses}
        self.unserved_ms: list[int] = []
        """When a packet was lost."""
        for address, host in self._hosts.items():
            self._world.neighbors.hosts[address.interface or ""] = [host]
        self._world.path = lambda owner: self._has_port(owner, "eth1")
        self._send()

    def able_members(self) -> set[str]:
        """Return the members that run, work, and could get their votes."""
        return {name for name in self._running() if self._works(name) and self._has_votes(name)}

    def server(self) -> str | None:
        """Return a working member that runs the units, and gets the packets of all clients."""
        world = self._world
        for name in world.hosts:
            runs_units = all(name in world.running(unit) for unit in self._group.units)
            gets_packets = all(self._router(address) == name for address in self._hosts)
            if runs_units and gets_packets and self._works(name):
                return name
        return None

    def _send(self) -> None:
        world = self._world
        world.at(world.now + STEP_MS, self._send)
        for address, host in self._hosts.items():
            if (router := self._router(address)) is not None:
                world.neighbors.known[router, address.interface or ""][host] = None
            else:
                world.neighbors.resolve(host, address)
        if self.server() is None:
            self.unserved_ms.append(world.now)

    def _router(self, address: Address) -> str | None:
        """Return the member that gets a client's packets for this address, and replies."""
        name = self._world.neighbors.caches.get((self._hosts[address], address))
        if name is None or address not in self._world.held[name]:
            return None
        return name if self._has_port(name, address.interface or "") else None

    def _running(self) -> list[str]:
        return [
            name for name, host in self._world.hosts.items() if host.runs and host.agent and not host.agent.stopping
        ]

    def _works(self, name: str) -> bool:
        """Return whether a member reaches all networks, and forwards. Without addresses, the clients are on eth0."""
        interfaces = {address.interface or "" for address in self._hosts} | {"eth0"}
        forwards = name not in self._world.not_forwarding
        return forwards and all(self._has_port(name, interface) for interface in interfaces)

    def _has_port(self, name: str, interface: str) -> bool:
        network = self._world.network
        return (name, interface) not in network.deaf and (name, interface) not in network.port_loss

    def _has_votes(self, name: str) -> bool:
        if self._spec.quorum is Quorum.NONE:
            return True
        links = [link for link in self._spec.interfaces if self._has_port(name, link)]
        votes = len([voter for voter in self._running() if any(self._has_port(voter, link) for link in links)])
        if 2 * votes == len(self._world.hosts):
            return self._spec.quorum is Quorum.WITNESS
        return 2 * votes > len(self._world.hosts)
