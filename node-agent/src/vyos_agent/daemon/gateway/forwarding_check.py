"""Run the forwarding checks through the owner, and keep their verdicts (docs/protocol.md [GATEWAY-1]).

An owner may send heartbeats and still not forward its clients' packets. So each standby acts as a client. One *run* of
the `Client` passes, fails, or is inconclusive, for example because the standby cannot reach the owner at all. The
*verdict* changes after `fall` failed or `rise` passed runs in a row. Inconclusive runs withdraw it, so that a standby
with a broken link does not blame the owner. `LocalGateway` passes the verdicts to the core.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
import itertools
from collections.abc import Callable, Mapping

from vyos_agent.core.election.damping import Damping
from vyos_agent.core.ownership.forwarding import DIAL_MS
from vyos_agent.core.report import CoreGroupReport
from vyos_agent.daemon.gateway.client import Client, Inconclusive, OwnerSilent
from vyos_agent.daemon.gateway.profile import Profile
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import Address, Check, ForwardingProbe, Group
from vyos_api.states import State
from vyos_api.status.finding import Finding

DIAL_S = DIAL_MS / 1000
"""How long failed checks are ignored while the owner has no uplink address."""
RECENT_RUNS = 30
SHORT_OUTAGES = 5
"""This many separate outages within RECENT_RUNS, by default a minute, are reported even if each is shorter than `fall`.
A run repeats its request, so that ordinary packet loss rarely fails one."""


class ForwardingChecks:
    """The forwarding checks with which a standby tests the current owner of one group."""

    def __init__(self, new_client: Callable[[], Client], on_change: Callable[[], None]) -> None:
        self.owner = ""
        """The member that is tested, or "" if there is none."""
        self.epoch = 0
        self.running: dict[RunningCheck, asyncio.Task[None]] = {}
        self._new_client = new_client
        self._on_change = on_change
        self._settings: object = None
        """What the running checks were started with. It is only compared."""
        self._handed_over_for: set[str] = set()
        """The failed checks that made this member hand the group over. They prove that its LAN connection works,
        because a standby normally counts a failure only if the owner replies to it on the LAN."""

    def update(
        self, group: Group, report: CoreGroupReport, peers: Mapping[str, Profile], results: Mapping[str, bool | None]
    ) -> None:
        """Restart the checks if the claim or the configuration has changed.

        `results` say, by the name of a check, whether this member passes it. The standbys decide a forwarding check.
        """
        owner = ""
        if report.state is State.STANDBY and report.owner and report.owner in peers:
            owner = report.owner
        specs = [check for check in group.forwarding_checks if owner and check.runs_on(owner)]
        macs = peers[owner].macs(group) if specs else {}

        settings = (owner, report.epoch, specs, macs)
        if settings != self._settings:
            for task in self.running.values():
                task.cancel()
            self._settings = settings
            self.owner = owner
            self.epoch = report.epoch
            self.running = {}
            for spec in specs:
                running_check = RunningCheck(spec, lan_works=spec.name in self._handed_over_for)
                runs = functools.partial(running_check.repeat, self._new_client(), macs, self._on_change)
                withdraw = functools.partial(running_check.withdraw_verdict, self._on_change)
                self.running[running_check] = background.start(f"forwarding check {spec.name}", runs, withdraw)

        if group.uplinks and self.running:
            addresses = peers[owner].uplink_addresses.values()
            has_ipv4 = any(len(packed) == 4 for of_uplink in addresses for packed in of_uplink)
            for running_check in self.running:
                running_check.set_dialing(dialing=not has_ipv4)

        if report.state is State.GIVING:
            # This lasts through Yielding, until the checks of the next owner have been started above.
            self._handed_over_for = {name for name, passes in results.items() if passes is False}
        elif report.state is not State.YIELDING:
            self._handed_over_for = set()


class RunningCheck:
    """Runs one forwarding check through one owner, and keeps its verdict."""

    def __init__(self, spec: Check, *, lan_works: bool) -> None:
        """`lan_works` means that this node's LAN link works, so an owner that never replies fails the check."""
        self._lan_works = lan_works
        self.spec = spec
        self._verdict = Damping(spec.fall, spec.rise, doubles=False)
        self.failed_at_first = False
        """Whether a run has failed before there was a verdict."""
        self.why_undecided: Finding | None = None
        """Why the check has no verdict despite enough runs, and how to fix that."""
        self.owner_is_silent = False
        """Whether the owner itself did not reply in the last run without a result."""
        self.is_intermittent = False
        """Whether runs keep failing, whatever the verdict. That ends when all recent runs have passed."""
        self._recent: collections.deque[bool] = collections.deque(maxlen=RECENT_RUNS)
        self._runs_since_pass = 0
        self._dialing = False
        self._grace_until_s = 0.0
        """Until this time, failed runs do not count, because the owner is still waiting for its uplink."""
        self._passed_s = asyncio.get_running_loop().time()
        """When the check last passed; initially, when it was started."""

    @property
    def passes(self) -> bool | None:
        """Whether the owner passes the check; None without a verdict."""
        return self._verdict.passes

    def set_dialing(self, *, dialing: bool) -> None:
        """Record whether the owner is waiting for an uplink address ([UPLINK-4])."""
        if dialing != self._dialing:
            # The run that is under way when the address arrives may still fail.
            grace_s = DIAL_S if dialing else self.spec.timeout_ms / 1000
            # A session that keeps ending must not extend the grace period forever.
            limit_s = self._passed_s + self.spec.interval_ms / 1000 + DIAL_S
            self._dialing = dialing
            self._grace_until_s = min(asyncio.get_running_loop().time() + grace_s, limit_s)

    async def repeat(self, client: Client, macs: Mapping[Address, bytes], on_change: Callable[[], None]) -> None:
        """Run the check through the owner's `macs` until the task is cancelled, and then close the client."""
        loop = asyncio.get_running_loop()
        spec = self.spec
        assert isinstance(spec.probe, ForwardingProbe)
        with contextlib.closing(client):
            while True:
                next_s = loop.time() + spec.interval_ms / 1000
                before = self._reported()
                try:
                    passed = await client.run(spec.probe, macs, spec.timeout_ms / 1000)
                    if passed:
                        self._passed_s = loop.time()
                    if passed or loop.time() >= self._grace_until_s:
                        self._record(passed=passed)
                    self._lan_works = False  # the owner has replied, so a later silence may be this node's fault
                except Inconclusive as error:
                    self.owner_is_silent = isinstance(error, OwnerSilent)
                    if not self.owner_is_silent:
                        self._lan_works = False
                    if self._lan_works:
                        self._record(passed=False)
                    else:
                        self._record_inconclusive(error.finding)
                if self._reported() != before:
                    on_change()
                await asyncio.sleep(next_s - loop.time())

    def withdraw_verdict(self, on_change: Callable[[], None]) -> None:
        """Withdraw the verdict after an exception. A failed run would blame the owner for this member's error."""
        self._verdict.passes = None
        self.why_undecided = Finding("its check has an internal error", "see its agent's log")
        on_change()

    def _reported(self) -> object:
        return self.passes, self.why_undecided, self.is_intermittent

    def _record(self, *, passed: bool) -> None:
        self._recent.append(passed)
        streaks = [result for result, _ in itertools.groupby(self._recent)]
        outages = streaks.count(False)
        if outages >= SHORT_OUTAGES:
            self.is_intermittent = True
        elif outages == 0:
            self.is_intermittent = False

        if self.passes is None and not passed:
            self.failed_at_first = True
        self._runs_since_pass = 0 if passed else self._runs_since_pass + 1
        if self._verdict.record(passed, now()):
            self.why_undecided = None

    def _record_inconclusive(self, why_undecided: Finding) -> None:
        """Withdraw a failing verdict at once, and a passing one after `fall` runs without a pass."""
        self._verdict.interrupt()
        self._runs_since_pass += 1
        if self.passes is False or self._runs_since_pass >= self.spec.fall:
            self._verdict.passes = None
            self.why_undecided = why_undecided
