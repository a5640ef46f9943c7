"""Run the host services of one cluster against a real systemd (hosts.py), and record their reports."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Mapping, Sequence

import msgspec

from daemon.support import values
from daemon.support.hosts import Host
from testbed.lan.waiting import until
from vyos_agent.core.events import Served
from vyos_agent.core.model import Config
from vyos_agent.daemon.host.services import ClusterServices, HostServices
from vyos_agent.daemon.host.units import UnitTimeouts
from vyos_api import host_units
from vyos_api.host_units import HostUnits
from vyos_api.states import Serving

TIMES = UnitTimeouts(start_s=3, stop_s=0.7, kill_s=3, ended_s=0.4, pause_s=0.05, again_s=2, link_s=1)


class Desk:
    """The host services of one cluster with one group, and the reports that they sent."""

    def __init__(
        self,
        host: Host,
        *units: str,
        allow: Sequence[str] = host_units.ALL,
        times: UnitTimeouts = TIMES,
        **changes: int,
    ) -> None:
        self.host = host
        self.units = units
        self.crashes: list[Exception] = []
        self.reports: list[Served] = []
        self.services = HostServices(address=host.address, times=times, allowed=HostUnits(allow))
        self.slot = self.open("edge")
        self.slot.configure(config(*units, **changes))
        self.alive = True
        """While this is true, the service lease is renewed, as by a daemon that sends heartbeats."""
        self._beating = asyncio.get_running_loop().create_task(self._beat())

    async def _beat(self) -> None:
        while True:
            if self.alive:
                self.slot.renew()
            await asyncio.sleep(0.25)

    async def close(self) -> None:
        self._beating.cancel()
        await self.slot.close()
        await self.services.close()
        assert self.crashes == []

    def open(self, name: str) -> ClusterServices:
        return self.services.open(name, self.reports.append, self.crashes.append)

    def serve(self, *units: str, group: str = "cluster") -> None:
        self.slot.serve({group: units})

    def serve_apart(self, units: Mapping[str, str]) -> None:
        """Run each unit in a group of its own. The keys are the names of the groups."""
        core = config()
        groups = tuple(
            msgspec.structs.replace(core.groups[0], name=name, units=(unit,)) for name, unit in units.items()
        )
        self.slot.configure(dataclasses.replace(core, groups=groups))
        self.slot.serve({group.name: group.units for group in groups})

    def groups_with(self, state: Serving) -> set[str]:
        """Return the groups that have ever reported this state."""
        return {report.group for report in self.reports if report.state is state}

    @property
    def state(self) -> Serving | None:
        return self.reports[-1].state if self.reports else None

    async def until(self, state: Serving) -> str:
        """Wait until the services report this state, and return the message."""
        try:
            await until(lambda: self.state is state)
        except AssertionError as error:
            raise AssertionError(f"{error}; reports: {self.reports}") from None
        return self.reports[-1].message

    async def run(self, *units: str) -> None:
        self.serve(*units)
        await self.until(Serving.RUNNING)


def config(*units: str, keepalive_ms: int = 500, dead_ms: int = 20_000) -> Config:
    """Return a configuration whose service lease a busy machine renews in time. Tests of the lease shorten it."""
    core = values.desired("r1", keepalive_ms=keepalive_ms, dead_ms=dead_ms).core
    groups = tuple(msgspec.structs.replace(g, units=units) for g in core.groups)
    return dataclasses.replace(core, groups=groups)
