"""Run one cluster on this node: connect its core to frames, addresses, services, monitors, checks and files.

This module makes no decisions; the core does. Everything here runs in the event loop's thread.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import logging
import secrets
from collections.abc import Callable, Iterator, Mapping
from typing import assert_never

from vyos_agent.core.effects import Announce, AskLan, AskWitness, Decided, Persist, RenewFence, Serve
from vyos_agent.core.events import (
    Aligned,
    Checked,
    Configured,
    Datagram,
    Event,
    Forced,
    Held,
    Hinted,
    LanAnswered,
    Monitored,
    Occupied,
    Results,
    Served,
    Stopping,
    WitnessAnswered,
)
from vyos_agent.core.guardian_plan import Leave
from vyos_agent.core.lifecycle import RELEASE_LIMIT_MS, STOP_LIMIT_MS
from vyos_agent.core.model import Config, Ending, LinkName
from vyos_agent.core.node import Node
from vyos_agent.edge.config.configure_request import DesiredCluster
from vyos_agent.edge.followers.fence import Fence
from vyos_agent.edge.health.checks import Checks, ClusterChecks, Problems
from vyos_agent.edge.health.monitors import Monitors
from vyos_agent.edge.host.hooks import Executor, GroupHooks, Hooks
from vyos_agent.edge.host.services import HostServices
from vyos_agent.edge.kernel import kube_proxy, rtnetlink
from vyos_agent.edge.kernel.address_diff import Grants
from vyos_agent.edge.kernel.address_worker import AddressKeeper, AddressScope
from vyos_agent.edge.kernel.link_monitor import Links
from vyos_agent.edge.kernel.node_addresses import NodeAddresses
from vyos_agent.edge.kernel.prepared_release import PreparedRelease
from vyos_agent.edge.kernel.rtnetlink import Link
from vyos_agent.edge.lan.announcer import Announcer
from vyos_agent.edge.lan.prober import Prober
from vyos_agent.edge.lan.verifier import Verifier
from vyos_agent.edge.process import cluster_lock
from vyos_agent.edge.process.clock import now, wall_ms
from vyos_agent.edge.process.timer_wheel import TimerWheel
from vyos_agent.edge.runner import Runner, Task
from vyos_agent.edge.state_store import StateStore
from vyos_agent.edge.telemetry import counters, status
from vyos_agent.edge.telemetry.history import History, MoveContext
from vyos_agent.edge.telemetry.report import ClusterReporter
from vyos_agent.edge.transport.link_state import LinkStates
from vyos_agent.edge.transport.staged_heartbeats import StagedHeartbeats
from vyos_agent.edge.transport.unicast import Unicast
from vyos_agent.edge.witness import WitnessQueue
from vyos_agent.guardian.plan import ReleasePlans
from vyos_api import control_protocol, host_units
from vyos_api.control_protocol import Deviation
from vyos_api.node_config import Address
from vyos_api.runtime.log_format import About
from vyos_api.states_and_reasons import OWNING, DeviationKind, Force, Reason

logger = logging.getLogger(__name__)

STOP_S = (STOP_LIMIT_MS + RELEASE_LIMIT_MS) / 1000 + 1
"""Limit for leaving a cluster. The core's own limits are shorter (core/lifecycle.py)."""


@dataclasses.dataclass(frozen=True, slots=True)
class SharedResources:
    """The daemon's shared resources; there is one of each."""

    plans: ReleasePlans
    timers: TimerWheel
    keeper: AddressKeeper
    links: Links
    addresses: NodeAddresses
    announcer: Announcer
    state: StateStore
    monitors: Monitors
    checks: Checks
    services: HostServices
    unicast: Unicast
    prober: Prober
    hooks: Hooks
    executor: Executor
    """Runs programs on the host."""
    witness: WitnessQueue


class Cluster:
    """One cluster that this node serves. Call `start` once, then `update` and `link_changed`, and `stop` at the end."""

    def __init__(
        self,
        desired: DesiredCluster,
        shared: SharedResources,
        *,
        on_change: Callable[[], None],
        on_crash: Callable[[Cluster, Exception], None],
        on_end: Callable[[Cluster, Ending], None],
    ) -> None:
        """`on_end` is called when the core's node ends although `stop` was not called."""
        self.desired = desired
        self._shared = shared
        self._on_change = on_change
        self._on_crash = on_crash
        self._on_end = on_end
        self.since_ms = now()
        """When this object was created."""
        self._loop = asyncio.get_running_loop()
        self._lock = cluster_lock.lock(desired.uid)
        self._reporter = ClusterReporter(lambda name: shared.links.get(name) is not None, now)
        self._heartbeats = StagedHeartbeats(desired, shared.links, shared.unicast, self._turn)
        self._link_states = LinkStates(shared.links, shared.addresses, self._heartbeats, self._turn)
        self._occupied: dict[Address, str] = {}
        """Shared addresses that the administrator has set permanently on this node, and the interface of each."""
        self._in_use: dict[Address, bytes] = {}
        """Shared addresses that other hosts had at the latest check of the LAN, and the first MAC found for each."""
        self._watch = shared.monitors.open(desired.config.cluster, lambda verdicts: self._turn(Monitored(verdicts)))
        self._checks: ClusterChecks | None = None
        self._problems: Problems = {}
        """Why health checks fail on this node."""
        self._ownership = Verifier(
            shared.prober,
            shared.announcer,
            desired.config.cluster,
            beacon=self._heartbeats.source,
            on_change=self._report_changed,
            on_conflict=self._conflict,
            on_verified=lambda address, owner: self._observe(self._history.verified, address, owner, now()),
        )
        self._hooks = GroupHooks(shared.hooks, desired.config.cluster, self._hold_again)
        self._fence = Fence(
            desired.uid, desired.config.cluster, shared.executor, shared.links.get, self._report_changed
        )
        self._grants = Grants()
        self._services = shared.services.open(
            desired.config.cluster, desired.uid, self._turn, self.crashed, self._report_changed
        )
        self._failed: dict[Address, str] = {}
        self._report: control_protocol.ClusterReport | None = None
        self._transitions = counters.TransitionCounter()
        self._history = History()
        self._since_wall_ms = wall_ms()
        self._release = PreparedRelease(shared.plans, desired.config.cluster)
        self._phase_ms: int | None = None
        self._gone = asyncio.Event()
        self._slot: AddressScope | None = None
        self._runner: Runner | None = None

    # -- lifecycle

    async def start(self) -> None:
        """Open the sockets and begin to listen. Missing interfaces are joined when they appear."""
        desired, core = self.desired, self.desired.core
        # First, so that `close` after a failed start removes the addresses of the previous incarnation.
        self._slot = AddressScope(
            desired.config.cluster,
            _places(core),
            lambda at_ms: node.may_hold(at_ms) and not self._release.done,
            self._held,
            self._release,
        )
        self._shared.keeper.open(self._slot)
        # Reading the disk may take seconds, and this thread sends the heartbeats of other clusters.
        epochs = await asyncio.to_thread(self._shared.state.epochs, core.cluster_id)
        await self._heartbeats.begin(desired, self._shared.state.endpoints(core.cluster_id))
        self._save_endpoints()
        await self._shared.addresses.look()
        node = Node(self._heartbeats.core, incarnation=secrets.randbits(64) or 1, epochs=epochs, now=now())
        self._configure_parts()
        self._runner = Runner(node, self, self._shared.timers)
        self._heartbeats.listen()
        self._runner.turn(Hinted(desired.claims), *self._link_states.events(desired), self._look_at_addresses())
        self._watch_surroundings()

    async def update(self, desired: DesiredCluster) -> None:
        """Apply a new configuration of this cluster, or new claims from its status."""
        before = self.desired
        if desired.claims:
            self._turn(Hinted(desired.claims))
        if (desired.core, desired.config) == (before.core, before.config):
            return
        await self._shared.addresses.look()
        # Open the new endpoints before the core uses them; the former ones are closed later.
        await self._heartbeats.apply(desired)
        self.desired = desired  # not before, so that a failed update can be repeated
        self._save_endpoints()
        self._failed = {}
        assert self._slot is not None
        self._shared.keeper.rescope(self._slot, _places(desired.core))
        served = self._configure_parts()
        links = self._link_states.events(desired)
        self._turn(*links, self._look_at_addresses(), *served, Configured(self._heartbeats.core))
        self._watch_surroundings()
        self._heartbeats.current.settle()
        About(logger, desired.config.cluster).info("generation %d applied", desired.core.generation)

    async def stop(self) -> None:
        """Release everything, notify the other members, and end. Takes at most STOP_S."""
        self._turn(Stopping())
        if self._runner is not None and not self._runner.over:
            try:
                async with asyncio.timeout(STOP_S):
                    await self._gone.wait()
            except TimeoutError:
                About(logger, self.desired.config.cluster).error("did not leave in %g s; ending it", STOP_S)
        await self.close()

    async def close(self, *, keep: bool = False) -> None:
        """End immediately: remove the remaining addresses and stop the remaining services.

        `keep` leaves addresses, services and fence to the next incarnation, which adopts them. They expire without it.
        """
        if self._runner is not None:
            self._runner.end()
            self._runner = None
        if self._slot is not None:
            self._shared.keeper.close(self._slot, keep=keep)
            self._slot = None
        self._release.close()
        try:
            self._shared.witness.forget(self.desired.uid)
            self._watch.close()
            if self._checks is not None:
                self._checks.close()
            self._ownership.close()
            self._link_states.close()
            await self._heartbeats.close()
            await self._services.close(keep=keep)
            await self._fence.close(keep=keep)
        finally:
            self._lock.close()

    # -- queries and commands

    def report(self) -> control_protocol.ClusterReport | None:
        """Return this cluster's part of the daemon's report without counters, or None if it is not running.

        It is rebuilt only after a change.
        """
        if self._runner is None:
            return None
        if self._report is None:
            desired, found = self.desired, self._runner.node.report()
            self._report = self._reporter.build(desired.config, desired.core.keyring, found, list(self._deviations()))
        return self._report

    @property
    def drops(self) -> dict[str, int]:
        """The number of refused frames by reason."""
        return {} if self._runner is None else {drop.value: n for drop, n in sorted(self._runner.node.drops.items())}

    def _report_changed(self) -> None:
        self._report = None
        self._on_change()

    def _deviations(self) -> Iterator[Deviation]:
        """Yield the problems that the core does not know of, in any order."""
        core = self.desired.core
        yield from self._link_states.deviations()
        for address in self._failed:
            yield Deviation(DeviationKind.ADDRESS, address.text, "Failed")
        for address in (a for g in core.groups if core.me in g.members for a in g.addresses if a.interface is None):
            yield Deviation(DeviationKind.ADDRESS, f"{address.ip}/{address.prefix}", "NoInterface")
        for address, interface in self._occupied.items():
            message = _occupied_message(interface)
            yield Deviation(DeviationKind.ADDRESS, address.text, "Occupied", message=message, cause=interface)
        for address, mac in self._in_use.items():
            message = f"{mac.hex(':')} has it: remove it there, or take it out of the cluster"
            yield Deviation(DeviationKind.ADDRESS, address.text, "InUse", message=message, cause=mac.hex(":"))
        for text, state in self._ownership.answers.items():
            yield Deviation(DeviationKind.ANSWER, text, state)
        if self._fence.problem:
            yield Deviation(DeviationKind.FENCE, "", "Failed", message=self._fence.problem)
        for group, checks in self._problems.items():
            for check, why in checks.items():
                yield Deviation(DeviationKind.CHECK, check, "Failed", group, why)
        for group, units in self._services.refused.items():
            for unit, why in units.items():
                message = f"{why}: {host_units.CURE}"
                yield Deviation(DeviationKind.SERVICE, unit, host_units.NOT_ALLOWED, group, message, cause=why)

    def metrics(self) -> control_protocol.ClusterMetrics | None:
        """Return this cluster's part of the daemon's metrics, or None if it is not running."""
        snapshot = self.status()
        if self._runner is None or snapshot is None:
            return None
        errors, gaps = self._heartbeats.errors, self._runner.node.gaps()
        return counters.cluster(snapshot, self._transitions, self.drops, errors, gaps)

    def status(self) -> control_protocol.ClusterStatus | None:
        """Return the report and what explains it, or None if the cluster is not running."""
        reported = self.report()
        if self._runner is None or reported is None:
            return None
        found = self._runner.node.report()
        return status.cluster(self.desired.config, reported, found)

    def history(self) -> control_protocol.ClusterHistory:
        """Return this member's changes of ownership since the cluster was started here."""
        mine = {g.name for g in self.desired.core.groups if self.desired.core.me in g.members}
        return control_protocol.ClusterHistory(
            cluster=self.desired.config.cluster,
            since_ms=self._since_wall_ms,
            groups=tuple(sorted(mine | self._history.groups)),
            moves=self._history.report(),
        )

    def force(self, command: Force, group: str | None) -> bool:
        """Apply an administrator's command. Returns whether it applies to a group of this member."""
        mine = [g.name for g in self.desired.core.groups if self.desired.core.me in g.members]
        if not mine or group not in (None, *mine):
            return False
        About(logger, f"{self.desired.config.cluster}/{group or '*'}").info("%s requested", command.value)
        self._turn(Forced(command, group))
        return True

    def align(self, phase_ms: int | None) -> None:
        """Set when periodic frames are due (`TimerWheel.phases`)."""
        if phase_ms != self._phase_ms:
            self._phase_ms = phase_ms
            self._turn(Aligned(phase_ms))

    def link_changed(self, name: str, link: Link | None) -> None:
        """Handle an interface that appeared, disappeared or changed."""
        if self._runner is None:
            return
        self._heartbeats.link_changed(name, link)
        self._link_states.update()
        self._report_changed()  # an interface that is down may have been missing before
        self._fence.configure(self.desired.core)

    def addresses_changed(self) -> None:
        """Handle a change of the node's own addresses."""
        self._link_states.review()
        before, event = self._occupied, self._look_at_addresses()
        if before != self._occupied:
            self._turn(event)

    def _look_at_addresses(self) -> Occupied:
        places = sorted(_places(self.desired.core))
        self._occupied = {v: name for v in places if (name := self._shared.addresses.for_good(v)) is not None}
        return Occupied(frozenset(v.scoped for v in self._occupied))

    def _forget_former(self) -> None:
        """Close the former endpoints if every member has the new configuration or is no longer waited for."""
        if self._runner is None or not (self._heartbeats.changing and self._runner.node.staging.over):
            return
        self._heartbeats.forget()
        self._save_endpoints()
        self._turn(Configured(self._heartbeats.core))

    def _save_endpoints(self) -> None:
        self._shared.state.save_endpoints(self.desired.core.cluster_id, self._heartbeats.endpoints)

    def _turn(self, *events: Event) -> None:
        if self._runner is not None:
            self._runner.turn(*events)

    def _held(self, held: Held) -> None:
        self._observe(self._history.held, held.addresses, now())
        self._failed = {v: t for v, t in {**self._failed, **held.failed}.items() if v not in held.addresses}
        self._turn(held)

    def _checked(self, results: Results, problems: Problems) -> None:
        self._problems = problems
        self._turn(Checked(results))

    def _configure_parts(self) -> list[Served]:
        """Configure what depends on the core's configuration. Returns the new states of host services."""
        self._fence.configure(self.desired.core)
        return self._services.configure(self.desired.core)

    def _hold_again(self, addresses: frozenset[Address]) -> None:
        """Add addresses that waited for a hook, with the rest of their lifetime.

        Each Hold replaces the previous one, so it must also name the addresses that did not wait.
        """
        if self._runner is None or self._runner.over or self._slot is None:
            return
        grants = self._grants.by_address()
        waited = {address: grants[address] for address in addresses & grants.keys()}
        for at_ms in sorted({grant.issued_ms for grant in waited.values()}):
            due = {address: grant.life_ms for address, grant in waited.items() if grant.issued_ms == at_ms}
            level = dict.fromkeys(grants, 0) | due
            self._shared.keeper.hold(self._slot, self._hooks.ready(level), at_ms)

    def _conflict(self, address: Address, mac: bytes) -> None:
        self._hooks.conflict(self.desired.core, address, mac)

    def _watch_surroundings(self) -> None:
        config = self.desired.config
        self._watch.set(
            self.desired.core.monitors,
            interval_ms=config.keepalive_ms,
            dead_ms=config.monitor_dead_ms,
            scope=self._link_states.scope,
        )
        if self._checks is None and any(group.checks for group in config.groups):
            self._checks = self._shared.checks.open(config.cluster, self._checked)
        if self._checks is not None and self._runner is not None:
            groups = self._runner.node.report().groups
            self._checks.set(config, frozenset(group.name for group in groups if group.state in OWNING))

    # -- ports of the runner

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        """Return the frames that have arrived."""
        return self._heartbeats.drain(at_ms)

    def released(self) -> bool:
        """Return whether the guardian has released the addresses and the core has not processed this yet."""
        released = self._release.look()
        if released:
            text = "the guardian has released the addresses, because this process did not run"
            About(logger, self.desired.config.cluster).warning(text)
        return released

    def end_turn(self, run_by_ms: int, frames_can_wait: bool) -> None:
        """Postpone the guardian's release to `run_by_ms`, and close former endpoints that are no longer needed.

        `frames_can_wait`: frames that arrive need not begin a turn.
        """
        self._release.ran(run_by_ms)
        self._heartbeats.current.defer(frames_can_wait)
        if self._heartbeats.changing and self._runner is not None and self._runner.node.staging.over:
            self._loop.call_soon(self._forget_former)

    def prepare(self, leave: Leave | None) -> None:
        """Replace what the guardian does if this process dies."""
        if leave is None:
            self._release.cancel()
        else:
            calls = self._services.prepared_end(leave.groups)
            self._release.prepare(self._heartbeats.prepared(leave.datagrams), map(self._place, leave.kept), calls)

    def _place(self, address: Address) -> tuple[str, int]:
        return rtnetlink.place(address, self._shared.links.get(address.interface))

    def send(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> bool:
        """Send datagrams. Returns whether the kernel accepted any."""
        accepted = self._heartbeats.send(datagrams)
        self._link_states.sent()
        if accepted or (self._runner is not None and self._runner.node.alone):
            self._services.renew()
        return accepted

    def perform(self, effect: Task, at_ms: int) -> None:
        """Begin to carry out an effect. Its result follows as an event."""
        match effect:
            case RenewFence(addresses):
                self._fence.renew(addresses)
            case Serve(running):
                self._services.serve(running)
            case Announce(addresses):
                if not self._release.done:
                    sent = [address for address in addresses if self._shared.announcer.announce((address,))]
                    self._observe(self._history.announced, sent, now())
            case AskLan(addresses):
                self._ownership.ask(addresses, functools.partial(self._lan_answered, addresses))
            case Persist(epochs):
                self._shared.state.save_epochs(self.desired.core.cluster_id, self.desired.config.cluster, epochs)
            case AskWitness():
                self._ask_witness(effect)
            case _:
                assert_never(effect)

    def hold(self, lifetimes_ms: Mapping[Address, int], at_ms: int) -> None:
        """Begin to carry out a Hold. A change of the addresses follows as an event."""
        assert self._slot is not None
        # The core waits until a removal is confirmed, even of an address that waited for a hook and was never added.
        removes = self._grants.hold(lifetimes_ms, at_ms)
        # All addresses with a lifetime, also those that wait for a hook, because they are added soon.
        self._fence.renew(filter(lifetimes_ms.get, lifetimes_ms))
        self._shared.keeper.hold(self._slot, self._hooks.ready(lifetimes_ms), at_ms, confirm=removes)

    def _lan_answered(self, addresses: tuple[Address, ...], strangers: Mapping[Address, bytes]) -> None:
        known = self._in_use
        self._in_use = {address: mac for address, mac in known.items() if address not in addresses}
        for address, mac in strangers.items():
            self._in_use[address] = known.get(address, mac)
            if address not in known:
                about = About(logger, self.desired.config.cluster)
                about.warning("%s has %s, so it is not added here", mac.hex(":"), address.ip)
                self._observe(self._conflict, address, mac)
        self._turn(LanAnswered(frozenset(addresses), frozenset(strangers)))

    def _ask_witness(self, question: AskWitness) -> None:
        request, cluster = question.request, self.desired.config.cluster
        asked = control_protocol.WitnessQuestion(
            cluster, self.desired.uid, request, question.grant_ms, question.generation
        )
        self._shared.witness.ask(asked, lambda answer: self._turn(WitnessAnswered(request, answer)))

    def decided(self, decision: Decided) -> None:
        """Report a group's change of state to all observers."""
        d = decision
        addresses = [v for group in self.desired.core.groups if group.name == d.group for v in group.addresses]
        self._observe(self._hooks.decided, d, self.desired.core)
        self._observe(self._log, d)
        if self._checks is not None and (d.before in OWNING) != (d.after in OWNING):
            self._checks.own(d.group, owns=d.after in OWNING)
        self._observe(self._transitions.decided, d)
        self._observe(self._history.decided, d, MoveContext(now(), wall_ms(), addresses, self._last_beat_ms(d.peer)))
        if d.reason is Reason.FIRST_CLAIM and not self.desired.core.asks_first:
            self._observe(self._ownership.first_claim, addresses)

    def _log(self, d: Decided) -> None:
        facts = [d.reason.value, f"epoch {d.epoch}", *([d.peer] if d.peer else [])]
        log = About(logger, f"{self.desired.config.cluster}/{d.group}", epoch=d.epoch, peer=d.peer, reason=d.reason)
        log.info("%s -> %s (%s)", d.before, d.after, ", ".join(facts))

    def _observe(self, tell: Callable[..., None], *what: object) -> None:
        if self._runner is not None:
            self._runner.observe(tell, *what)

    def _last_beat_ms(self, peer: str | None) -> int | None:
        """Return when the core last accepted a frame from this peer, or None if never."""
        if peer is None or self._runner is None:
            return None
        return self._runner.node.last_heard_ms(peer)

    def changed(self) -> None:
        """Publish a changed report."""
        self._report_changed()
        if self._runner is not None:
            self._ownership.update(self.desired.core, self._runner.node)

    def stopped(self, ending: Ending) -> None:
        """Handle the end of the core's node."""
        self._release.cancel()
        self._gone.set()
        if ending is not Ending.LEFT:
            self._on_end(self, ending)

    def crashed(self, error: Exception) -> None:
        """Handle an internal error that ends this cluster."""
        self._on_crash(self, error)


def _places(core: Config) -> frozenset[Address]:
    return frozenset(address for group in core.groups for address in group.addresses)


def _occupied_message(interface: str) -> str:
    if interface == kube_proxy.INTERFACE:
        return f"{interface} has it permanently: set strictARP in kube-proxy, then restart this agent"
    return f"{interface} has it permanently: remove it there, or take it out of the cluster"
