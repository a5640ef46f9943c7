"""Run one forwarding check through one owner, and keep its verdict (docs/protocol.md [GATEWAY-1])."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping

from vyos_agent.daemon.gateway.client import Client, Inconclusive, OwnerSilent
from vyos_api.agent.node_config import Address, Check, ForwardingProbe

DIAL_S = 30.0
"""How long an owner may lack an uplink address until its failures count. A DHCP client has sent four requests by then
(RFC 2131 section 4.1)."""


class ForwardingTester:
    """One check on a standby. Each new claim of the group gets a new one."""

    def __init__(self, spec: Check, *, lan_works: bool) -> None:
        """`lan_works`: this node has just replied on the LAN, so an owner that is silent from the start is at fault."""
        self._lan_works = lan_works
        self.spec = spec
        self.passes: bool | None = None
        self.passed_late = False
        """Whether a run has failed before there was a verdict."""
        self.obstacle = ""
        """Why there is no verdict although there were enough runs, and the fix."""
        self._passes_in_row = self._failures_in_row = self._runs_since_pass = 0
        self._dialing = False
        self._excused_until_s = 0.0
        self._passed_s = asyncio.get_running_loop().time()
        """When the last run has passed, or else this check has begun."""

    def set_dialing(self, *, dialing: bool) -> None:
        """State whether the owner waits for the address of its uplink ([UPLINK-4])."""
        if dialing != self._dialing:
            # The run that is under way when the address arrives may still fail.
            excused_s = DIAL_S if dialing else self.spec.timeout_ms / 1000
            # A session that keeps ending must not renew the excuse for ever.
            limit_s = self._passed_s + self.spec.interval_ms / 1000 + DIAL_S
            self._dialing, self._excused_until_s = dialing, min(asyncio.get_running_loop().time() + excused_s, limit_s)

    async def repeat(self, client: Client, macs: Mapping[Address, bytes], on_change: Callable[[], None]) -> None:
        """Run the check until the task is cancelled, and then close the client. `macs`: as for `Client.run`."""
        loop, spec = asyncio.get_running_loop(), self.spec
        assert isinstance(spec.probe, ForwardingProbe)
        with contextlib.closing(client):
            while True:
                next_s, before = loop.time() + spec.interval_ms / 1000, (self.passes, self.obstacle)
                try:
                    passed = await client.run(spec.probe, macs, spec.timeout_ms / 1000)
                    if passed:
                        self._passed_s = loop.time()
                    if passed or loop.time() >= self._excused_until_s:
                        self._record(passed=passed)
                    self._lan_works = False
                except Inconclusive as error:
                    self._lan_works &= isinstance(error, OwnerSilent)
                    if self._lan_works:
                        self._record(passed=False)
                    else:
                        self._record_obstacle(str(error))
                if (self.passes, self.obstacle) != before:
                    on_change()
                await asyncio.sleep(next_s - loop.time())

    def _record(self, *, passed: bool) -> None:
        self.passed_late |= self.passes is None and not passed
        self._passes_in_row = self._passes_in_row + 1 if passed else 0
        self._failures_in_row = 0 if passed else self._failures_in_row + 1
        self._runs_since_pass = 0 if passed else self._runs_since_pass + 1
        rise = 1 if self.passes is None else self.spec.rise
        if self._passes_in_row >= rise or self._failures_in_row >= self.spec.fall:
            self.passes, self.obstacle = passed, ""

    def _record_obstacle(self, obstacle: str) -> None:
        self._passes_in_row = self._failures_in_row = 0
        self._runs_since_pass += 1
        if self.passes is False or self._runs_since_pass >= self.spec.fall:
            self.passes, self.obstacle = None, obstacle
