"""NAT routers that each have an `Uplink`, and what their clients see."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from sim.build import INTERNET, SHARED, group
from sim.cluster import plug
from sim.machine.kernel import NEXT_HOP
from sim.ports import GUESTS, new_owners, smallest
from sim.uplinks.uplink import PORT, UNIT, Uplink
from testbed.matrix import status
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address
from vyos_api.states import Force

STEP_MS = 500
JOB_MS = 1_500
"""How long the unit needs to start and to stop."""
_SECOND_ADDRESS = Address("192.168.0.124", 24, "eth0")


class Setup(NamedTuple):
    """The routers' manifest and scripts. `Uplink` explains the first fields."""

    raised_by: str = "acquire"
    stays_enabled: bool = False
    is_static: bool = False
    members: str = "ab"
    always_up: str = ""
    """The members that have no script for their uplink."""
    auto_failback: bool = False
    has_second_group: bool = False
    """That group has no script, and depends on the uplink of the first."""
    has_second_lan: bool = False
    fall: int = 0
    """That of a forwarding check; 0 for no check."""


class Routers:
    """Each router has had its route once, and the groups are back on a."""

    def __init__(self, setup: Setup, *, idle_ms: int = 300_000) -> None:
        """`idle_ms` is the time since those first moves."""
        common = {"members": setup.members, "auto_failback": setup.auto_failback, "delay_ms": 20_000}
        common["checks"] = [msgspec.structs.replace(INTERNET, fall=setup.fall)] if setup.fall else []
        groups = [group(units=(UNIT,) if setup.raised_by == UNIT else (), **common)]
        if setup.has_second_lan:
            groups[0] = msgspec.structs.replace(groups[0], addresses=(SHARED, GUESTS))
        if setup.has_second_group:
            groups.append(group("h", address=_SECOND_ADDRESS, **common))
        self._gateways = [shared.addresses[0] for shared in groups]
        self.world = world = smallest(members=setup.members, groups=groups, settle=False)
        world.neighbors.hosts[PORT] = [NEXT_HOP]
        world.path = lambda owner: self.uplinks[owner].works
        world.have_dropped.update(setup.members)
        self.uplinks = {}
        for name, host in world.hosts.items():
            raised_by = None if name in setup.always_up else setup.raised_by
            self.uplinks[name] = Uplink(host, raised_by, stays_enabled=setup.stays_enabled, is_static=setup.is_static)
            host.systemd.job_ms = (JOB_MS, JOB_MS)
            host.start()
        self._step()
        world.run(45_000)
        for name in (*setup.members[1:], "a"):
            self.force(name)
            world.run(12_000)
        world.run(idle_ms)

    def force(self, name: str) -> None:
        self.world.hosts[name].feed(Forced(Force.ACTIVE))
        self.world.run(JOB_MS + STEP_MS)

    def plug(self, names: str, *, up: bool) -> None:
        for name in names:
            plug(self.world, name, up=up, interface=PORT)

    def slow_down(self, names: str, **times_ms: int) -> None:
        for name in names:
            self.uplinks[name].set_times(**times_ms)

    def is_online(self) -> bool:
        """Whether the clients of all groups reach the internet."""
        return all(any(map(self._serves, self.world.holders(gateway))) for gateway in self._gateways)

    def could_serve(self, name: str) -> bool:
        return self.world.hosts[name].runs and self._has_lan(name) and self.uplinks[name].is_intact

    def green(self) -> str:
        hosts = self.world.hosts.values()
        return "".join(host.name for host in hosts if host.runs and status.is_green(host.agent.status()))

    def run(self, for_ms: int) -> tuple[str, list[int]]:
        """Return the members that get a group in this time, and the length in seconds of each outage."""
        since_ms = self.world.now
        outages_s = []
        was_online = True
        while self.world.now < since_ms + for_ms:
            self.world.run(1_000)
            if not self.is_online():
                outages_s.append(1 if was_online else outages_s.pop() + 1)
            was_online = self.is_online()
        return new_owners(self.world, since_ms), outages_s

    def _serves(self, name: str) -> bool:
        return self._has_lan(name) and self.uplinks[name].works

    def _has_lan(self, name: str) -> bool:
        return self.world.hosts[name].kernel.carrier.get(SHARED.interface, True)

    def _step(self) -> None:
        self.world.at(self.world.now + STEP_MS, self._step)
        for uplink in self.uplinks.values():
            uplink.update()
