"""The invariant that FailoverReady tells the truth, with faults that never end.

If it has been True for 30 s since the last fault, and an owner dies, a standby gets every address that the owner had.
"""

from __future__ import annotations

import typing

from sim.build import desired
from sim.checks import bounds
from sim.checks.frame_checks import Broken
from testbed.matrix.status import Collector

if typing.TYPE_CHECKING:
    from sim.faults.driver import Driver

READY_MS, LOOK_MS = 30_000, 1_000
PATIENCE_MS = 60_000
"""How long the condition may take to become True."""


class Trial:
    """The status of a simulated cluster. Create it before the faults, so that a dead member leaves its entry."""

    def __init__(self, driver: Driver) -> None:
        self._driver, self._world = driver, driver.world
        self._status = Collector(desired(driver.spec.render(next(iter(driver.world.hosts))), 694, {}).config)
        self._is_ready()

    def kill_an_owner_if_ready(self) -> None:
        """Wait for the condition, and cut the power of an owner. Raises Broken."""
        world, facts = self._world, self._world.history.facts
        begun_ms = since_ms = world.now
        while world.now - since_ms < READY_MS:
            world.run(LOOK_MS)
            if not self._is_ready():
                since_ms = world.now
            if since_ms - begun_ms > PATIENCE_MS:
                facts["not ready"] += 1
                return
        owner = world.hosts[world.rng.choice([name for name, held in world.held.items() if held])]
        wanted = [address for address in world.held[owner.name] if world.group_of(address)]
        world.note("!", f"FailoverReady is True, and {owner.name} loses power")
        owner.power_off()
        end_ms = world.now + bounds.of(world).placed_ms
        while missing := [a.ip for a in wanted if not any(world.hosts[name].runs for name in world.holders(a))]:
            if world.now > end_ms:
                raise Broken(
                    "failover ready", "if FailoverReady is True, a standby takes over", str(sorted(missing)), world.log
                )
            world.run(LOOK_MS)
        facts["ready, and taken over"] += 1

    def _is_ready(self) -> bool:
        world = self._world
        self._status.config = desired(self._driver.spec.render(next(iter(world.hosts))), 694, {}).config
        reporters = [host for host in world.hosts.values() if host.runs and world.witness.serves(host)]
        self._status.write(host.agent.report() for host in reporters if host.agent)
        expired = world.hosts.keys() - {host.name for host in reporters}
        return self._status.failover_ready(expired).status == "True"
