"""NAT routers whose hooks or host service set the uplink eth1 up on the owner, and down on a standby."""

from __future__ import annotations

import functools

from sim.build import group
from sim.machine.kernel import NEXT_HOP
from sim.ports import new_owners, smallest
from testbed.matrix import status
from vyos_agent.core.events import Forced
from vyos_api.states import Force

UNPLUGGED = 10**9
STEP_MS = 500
LEASE_MS = 2_000
UNIT = "wan.service"
JOB_MS = 1_500
"""How long the unit needs to start and to stop. It sets the link down as soon as it begins to stop."""


class RaisedUplinks:
    """Each router has had its route once, and the group is back on a. `carrier_ms` is how long each link needs."""

    def __init__(self, members="ab", *, is_static=False, raised_by="acquire", auto_failback=False, idle_port=None):
        """`raised_by` is a hook, or UNIT. `idle_port` has a standby's default route."""
        units = (UNIT,) if raised_by == UNIT else ()
        shared = group(members=members, auto_failback=auto_failback, delay_ms=20_000, units=units)
        self.world = world = smallest(members=members, groups=[shared], settle=False)
        self.carrier_ms = dict.fromkeys(members, 1_000)
        self._is_static = is_static
        self._raised_by = raised_by
        self._idle_port = idle_port
        self._raised_ms = {}
        world.neighbors.hosts["eth1"] = [NEXT_HOP]
        for name, host in world.hosts.items():
            host.hooks_ms = {} if units else dict.fromkeys((raised_by, "release"), 100)
            host.systemd.job_ms = (JOB_MS, JOB_MS)
            host.on_hook = functools.partial(self._run_script, name)
            host.kernel.set_default_route(None, has_source_nat=True)
            host.start()
        self._step()
        world.run(45_000)
        for name in (*members[1:], "a"):
            self.force(name)
            world.run(15_000)
        world.run(300_000)  # so that these moves do not count towards a flapping carrier

    def force(self, name):
        self.world.hosts[name].feed(Forced(Force.ACTIVE))
        self.world.run(JOB_MS + STEP_MS)

    def is_online(self):
        kernels = [self.world.hosts[name].kernel for name in self.world.holders()]
        return any(kernel.default_route == "eth1" and kernel.link("eth1").up for kernel in kernels)

    def green(self):
        return "".join(name for name, host in self.world.hosts.items() if status.is_green(host.agent.status()))

    def run(self, for_ms):
        """Return the members that get the group in this time, and the length in seconds of each outage."""
        since_ms = self.world.now
        outages_s = []
        was_online = True
        while self.world.now < since_ms + for_ms:
            self.world.run(1_000)
            if not self.is_online():
                outages_s.append(1 if was_online else outages_s.pop() + 1)
            was_online = self.is_online()
        return new_owners(self.world, since_ms), outages_s

    def _run_script(self, name, event):
        if event == self._raised_by:
            self._raised_ms.setdefault(name, self.world.now)
        elif event == "release":
            self._raised_ms.pop(name, None)
        self._set_uplink(name)

    def _step(self):
        self.world.at(self.world.now + STEP_MS, self._step)
        for name, host in self.world.hosts.items():
            if self._raised_by == UNIT:
                is_active = UNIT in host.systemd.running and UNIT not in host.systemd.jobs
                self._run_script(name, UNIT if is_active else "release")
            self._set_uplink(name)

    def _set_uplink(self, name):
        kernel = self.world.hosts[name].kernel
        is_raised = name in self._raised_ms
        up_ms = self.world.now - self._raised_ms.get(name, self.world.now)
        kernel.set_enabled("eth1", is_enabled=is_raised, is_negotiating=up_ms < self.carrier_ms[name])
        has_route = is_raised and (self._is_static or up_ms >= self.carrier_ms[name] + LEASE_MS)
        port = "eth1" if has_route else self._idle_port
        if port != kernel.default_route:
            kernel.set_default_route(port, has_source_nat=True)
            kernel.source_nat = {"eth1"}
