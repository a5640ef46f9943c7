"""Run one cluster on this node: connect its core to the heartbeat sockets, the guardian and the components.

This module makes no decisions. A `Supervisor` creates a `Cluster`, which connects these parts:

* The core (`Node`) decides who owns a group. It does no I/O: it takes events, and returns effects.
* The `Runner` passes events to the core, and hands the effects back to the `Cluster`. One such round is a *turn*.
* Each *component* has one concern, such as addresses or host services. It carries out the effects that concern it, and
  reports the results as events.
* The *guardian* is the daemon's parent process. If the daemon dies or hangs, it releases the addresses and notifies
  the peers. It follows a release plan that this module updates before each heartbeat.

For example, the owner dies. The runner's timer begins a turn, and the core claims the group. `send` transmits the
claim, and `perform` passes the other effects to the components. Once the kernel has added the addresses, their
component calls `turn` with the result, and the core announces them. The components learn of the changed report only
then: their reactions take longer than the takeover, and the thread that adds the addresses shares the GIL with them.

Everything here runs in the event loop's thread, except `may_hold`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import secrets
from collections.abc import Callable, Iterator, Mapping

import msgspec

from vyos_agent.core.effects import AskWitness, Decided, Effect, Persist, Send, Stopped
from vyos_agent.core.events import (
    Configured,
    Datagram,
    Event,
    Forced,
    Hinted,
    NotReady,
    Stopping,
    Unprepared,
    WitnessAnswered,
)
from vyos_agent.core.lifecycle import RELEASE_LIMIT_MS, STOP_LIMIT_MS
from vyos_agent.core.model import Ending
from vyos_agent.core.node import Node
from vyos_agent.core.ownership.handover import MovePhase
from vyos_agent.core.ports import verification
from vyos_agent.daemon.components.address_faults import AddressFaultComponent
from vyos_agent.daemon.components.addresses import AddressComponent
from vyos_agent.daemon.components.authentication import AuthenticationComponent
from vyos_agent.daemon.components.beacons import BeaconComponent
from vyos_agent.daemon.components.component import Change, Component, Notice, PeerAddress
from vyos_agent.daemon.components.configuration import ConfigurationComponent
from vyos_agent.daemon.components.connections import ConnectionComponent
from vyos_agent.daemon.components.default_route import DefaultRouteComponent
from vyos_agent.daemon.components.fast_takeover import FastTakeoverComponent
from vyos_agent.daemon.components.fence import FenceComponent
from vyos_agent.daemon.components.gateway import GatewayComponent
from vyos_agent.daemon.components.hooks import HookComponent
from vyos_agent.daemon.components.journal import Journal
from vyos_agent.daemon.components.lan import LanComponent
from vyos_agent.daemon.components.late_clients import LateClients
from vyos_agent.daemon.components.monitors_and_checks import HealthComponent
from vyos_agent.daemon.components.offline_owner import OfflineOwnerComponent
from vyos_agent.daemon.components.own_uplink import OwnUplinkComponent
from vyos_agent.daemon.components.ports import PortComponent
from vyos_agent.daemon.components.restart import RestartComponent
from vyos_agent.daemon.components.routing import RoutingComponent
from vyos_agent.daemon.components.services import ServiceComponent
from vyos_agent.daemon.components.stale_sockets import StaleSocketComponent
from vyos_agent.daemon.components.unknown_senders import UnknownSenderComponent
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.gateway.uplinks import Uplinks
from vyos_agent.daemon.kernel import rtnetlink
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.runner import Runner
from vyos_agent.daemon.shared_resources import SharedResources
from vyos_agent.daemon.telemetry import core_problems, counters, heartbeat_advice, status
from vyos_agent.daemon.telemetry.problem_log import ProblemLog
from vyos_agent.daemon.telemetry.report import ClusterReporter
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_agent.daemon.transport.heartbeats import Heartbeats
from vyos_agent.daemon.transport.link_state import LinkStates
from vyos_agent.daemon.transport.send_results import SendResults
from vyos_agent.daemon.transport.staged_heartbeats import StagedHeartbeats
from vyos_api.agent import control_protocol
from vyos_api.agent.node_config import Address
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import EDIT_OVERDUE
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import AWAY
from vyos_api.status.problems import Problem

logger = logging.getLogger(__name__)

EDIT_OVERDUE_S = 600
"""After this time, an administrator who edits one machine after the other has probably forgotten one."""
REPORT_WAIT_S = 0.1
"""The longest time for which a changed report waits for addresses that are being added. The kernel may be blocked."""
STOP_S = (STOP_LIMIT_MS + RELEASE_LIMIT_MS) / 1000 + 1
"""Timeout for leaving a cluster. The core's own timeouts are shorter (core/lifecycle.py)."""


class Cluster:
    """One cluster that this node serves. Call `start` once, then `update` and `links_changed`, and `stop` at the end.

    This class implements `LocalMember` for the components, and `RunnerPorts` for the runner.
    """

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
        self.since_ms = now()
        """When this object was created."""
        self._shared = shared
        self._on_change = on_change
        self._on_crash = on_crash
        self._on_end = on_end
        self._lock = shared.system.lock(desired.config.cluster)
        self._heartbeats = StagedHeartbeats(desired, self._new_heartbeats)
        self._link_states = LinkStates(shared.links, shared.addresses, self._heartbeats, self.turn)
        self._release = PreparedRelease(shared.plans, desired.config.cluster)
        self._releasable: frozenset[str] = frozenset()
        """The groups in the guardian's release plan, which another member can take."""
        self._send_results = SendResults(self.problems_changed)
        self._services = ServiceComponent(self, shared.services, self._send_results)
        uplinks = Uplinks(shared.links, shared.addresses)
        self._connections = ConnectionComponent(self, shared.sync, shared.links, uplinks)
        self._gateways = GatewayComponent(self, shared.profile_reader)
        self._hooks = HookComponent(self, shared.hooks)
        self._unknown_senders = UnknownSenderComponent(self)
        default_routes = DefaultRouteComponent(self, shared.links, shared.default_routes)
        self._own_uplinks = OwnUplinkComponent(
            self, shared.default_routes, shared.expected_routes, shared.nat_watch, shared.host_next_hops
        )
        self._offline_owner = OfflineOwnerComponent(
            self, shared.default_routes, shared.expected_routes, self._own_uplinks.has_failed
        )
        self._journal = Journal(self, self._own_uplinks.describe)
        self._problem_log = ProblemLog(desired.config.cluster, desired.config.node)
        self._fast_takeover = FastTakeoverComponent(self, shared.links, shared.system.ping_thread)
        self._addresses = AddressComponent(
            self, shared.worker, shared.addresses, self._release, shared.links, shared.state
        )
        self._components: list[Component] = [
            # The fence is first, so that a new address is reachable at once.
            FenceComponent(self, shared.executor, shared.ruleset, shared.links.get, shared.system.fence_socket),
            self._addresses,
            AddressFaultComponent(
                self, functools.partial(shared.system.address_inspector, shared.links, shared.addresses)
            ),
            RoutingComponent(
                self, shared.links, shared.addresses, try_again=shared.worker.check_objects, review=shared.worker.review
            ),
            LanComponent(
                self,
                shared.prober,
                shared.announcer,
                shared.neighborhood,
                shared.state,
                self._gateways.replying_next_hops,
                functools.partial(
                    LateClients, shared.links, shared.system.request_listener, shared.system.snat_addresses
                ),
            ),
            BeaconComponent(self, shared.links, shared.announcer, shared.monitors),
            PortComponent(self, shared.neighborhood),
            default_routes,
            self._own_uplinks,
            self._offline_owner,
            HealthComponent(
                self,
                shared.monitors,
                shared.checks,
                shared.links,
                self._link_states.scope,
                self._services.units.attempted,
            ),
            self._gateways,
            ConfigurationComponent(self),
            AuthenticationComponent(self),
            self._unknown_senders,
            RestartComponent(self, shared.links, shared.state, shared.system.boot_id()),
            StaleSocketComponent(self, shared.system.close_sockets),
            self._hooks,
            self._services,
            self._connections,
            self._journal,
            self._fast_takeover,
        ]
        self._runner: Runner | None = None
        self._node: Node | None = None
        """It outlasts the runner, because a component's timer may fire between the runner's end and its own."""
        self._reporter = ClusterReporter(lambda name: shared.links.get(name) is not None, now, uplinks.texts)
        self._report: control_protocol.ClusterReport | None = None
        """The cached report; None if it must be built again."""
        self._not_ready = NotReady(frozenset())
        """The last such event that was passed to the core."""
        self._revision = 0
        """The core's revision at the end of the last turn. A new revision invalidates the cached report."""
        self._profiles_revision = 0
        self._report_timer: asyncio.TimerHandle | None = None
        """The end of REPORT_WAIT_S, while a changed report is postponed."""
        self._stopped = asyncio.Event()

    # -- lifecycle

    async def start(self) -> None:
        """Open the sockets and begin to listen. Missing interfaces are joined when they appear."""
        desired = self.desired
        state = self._shared.state
        system = self._shared.system
        # Reading the disk may take seconds, and this thread sends the heartbeats of other clusters.
        epochs = await asyncio.to_thread(state.epochs, desired.core.cluster_id)
        await self._shared.addresses.read()
        await self._heartbeats.begin(desired, state.endpoints(desired.core.cluster_id))
        events = self._configure()
        node = system.node(self._heartbeats.core, incarnation=secrets.randbits(64) or 1, epochs=epochs, now=now())
        self._node = node
        self._runner = system.runner(node, self, self._shared.record_lag)
        self._heartbeats.listen()
        self.turn(Hinted(desired.claims), *events)

    async def update(self, desired: DesiredCluster) -> None:
        """Apply a new configuration of this cluster, or new claims from its status."""
        if desired.claims:
            self.turn(Hinted(desired.claims))
        is_same_configuration = dataclasses.replace(desired, claims=self.desired.claims) == self.desired
        if is_same_configuration:
            return

        await self._shared.addresses.read()
        # Open the new endpoints before the core uses them; the previous ones are closed later.
        await self._heartbeats.apply(desired)
        self.desired = desired  # set only now, so that a failed update can be repeated
        self.turn(*self._configure(), Configured(self._heartbeats.core))
        self._heartbeats.current.settle()
        self.problems_changed()
        self._log.info("generation %d applied", desired.core.generation)

    async def stop(self) -> None:
        """Release everything, notify the other members, and end. Takes at most STOP_S."""
        self.turn(Stopping())
        if self._runner is not None and not self._runner.over:
            try:
                async with asyncio.timeout(STOP_S):
                    await self._stopped.wait()
            except TimeoutError:
                self._log.error("leaving the cluster timed out after %g s; releasing its addresses now", STOP_S)
        await self.close()

    async def close(self, *, keep: bool = False) -> None:
        """End immediately: remove the remaining addresses and stop the remaining services.

        With `keep`, the addresses, services and fence stay until the next incarnation adopts them or they expire.
        """
        if self._runner is not None:
            self._runner.end()
            self._runner = None
        self._cancel_report_timer()
        self._shared.pace.record(self.desired.config.cluster, MovePhase.NONE)
        self._release.close()
        self._problem_log.close()
        self._shared.witness.forget(self.desired.uid)
        self._link_states.close()
        self._send_results.close()
        components = self._components
        self._components = []
        with contextlib.closing(self._lock):
            # Close concurrently, so that an error or a slow host service cannot keep the addresses in the kernel.
            closing = [*(component.close(keep=keep) for component in components), self._heartbeats.close()]
            for error in await asyncio.gather(*closing, return_exceptions=True):
                if error is not None:
                    raise error

    def _configure(self) -> list[Event]:
        """Configure the components. Returns the events that the core must get before the new configuration."""
        self._save_endpoints()
        events = [event for component in self._components for event in component.configure()]
        return [*self._link_states.events(self.desired), *events, self._unprepared()]

    def _new_heartbeats(self, desired: DesiredCluster, endpoints: Endpoints) -> Heartbeats:
        shared = self._shared
        return Heartbeats(
            desired,
            endpoints,
            shared.links,
            shared.addresses,
            shared.unicast,
            shared.memberships,
            self.turn,
            shared.system.multicast_socket,
            shared.system.poll,
        )

    def _unprepared(self) -> Unprepared:
        """Return the event that lists the groups whose addresses must wait for a component ([HAND-19])."""
        return Unprepared(frozenset(group for component in self._components for group in component.unprepared()))

    def _save_endpoints(self) -> None:
        self._shared.state.save_endpoints(self.desired.core.cluster_id, self._heartbeats.endpoints)

    @property
    def _log(self) -> ClusterLogger:
        return ClusterLogger(logger, self.desired.config.cluster)

    # -- queries and commands

    def report(self) -> control_protocol.ClusterReport | None:
        """Return this cluster's part of the daemon's report without counters, or None if it is not running."""
        if self._runner is None:
            return None
        if self._report is None:
            self._report = self._build_report()
            self._log_problems(self._report.problems)  # the daemon asks for the report after each change
            self._state_readiness(self._report)
        return self._report

    def _state_readiness(self, report: control_protocol.ClusterReport) -> None:
        """Let the heartbeats say in which groups the report has a problem, so that the owner does not show green."""
        not_ready = NotReady(status.not_ready(self.desired.core.me, report), self._offline_owner.groups)
        if not_ready != self._not_ready:
            self._not_ready = not_ready
            asyncio.get_running_loop().call_soon(self.turn, not_ready)  # a turn now would invalidate this report

    def _log_problems(self, problems: tuple[Problem, ...]) -> None:
        report = self.node.report()
        me = self.desired.core.me
        waits = [*status.waits_as_problems(me, report, problems), *self._pending_edit()]
        waits += self._link_states.port_problems()
        waits += self._unknown_senders.notices()
        waits += self._hooks.misnamed_hooks()
        waits += core_problems.multicast_notices(me, report)
        owned = [group.name for group in report.groups if self.owns(group.name)]
        has_failed = self.node.members.has_failed
        explained = (heartbeat_advice.with_message(self.desired.config, problem, has_failed) for problem in problems)
        self._problem_log.update([*explained, *waits], owned)

    def _pending_edit(self) -> Iterator[Problem]:
        if self._heartbeats.changing:
            yield heartbeat_advice.edit_pending(self.desired.config, of_secret=self._heartbeats.uses_old_key)

    def _notices(self) -> Iterator[Problem]:
        is_overdue = self._heartbeats.changing_s >= EDIT_OVERDUE_S
        for edit in self._pending_edit():
            yield msgspec.structs.replace(edit, reason=EDIT_OVERDUE) if is_overdue else edit
        yield from self._unknown_senders.notices()
        yield from self._hooks.notices()
        yield from core_problems.multicast_notices(self.desired.core.me, self.node.report())
        if any(peer.state in AWAY for peer in self.node.peers()):  # otherwise, the heartbeats evidently arrive
            yield from self._link_states.port_problems()

    def _build_report(self) -> control_protocol.ClusterReport:
        problems = list(self._link_states.problems())
        for component in self._components:
            problems += component.problems()
        problems += self.desired.deferred
        report = self._reporter.build(
            self.desired.config,
            self.desired.core,
            self.node.report(),
            problems,
            is_silenced=self._send_results.is_silenced,
        )

        # Add what only the components know.
        units = self._services.units
        groups = tuple(
            msgspec.structs.replace(group, undecided=group.undecided + units.starting(group.name))
            for group in report.groups
        )
        is_starting = now() < self.since_ms + verification.LIMIT_MS
        awaits_port = any(problem.state == FailoverReason.PORT_UNVERIFIED for problem in report.problems)
        catching_up = self._connections.catching_up or (is_starting and awaits_port)
        return msgspec.structs.replace(
            report, groups=groups, catching_up=catching_up, taken_over_ms=dict(units.taken_over_ms)
        )

    @property
    def drops(self) -> dict[str, int]:
        """The number of dropped frames by reason."""
        return {} if self._runner is None else {drop.value: n for drop, n in sorted(self.node.drops.items())}

    def status(self) -> control_protocol.ClusterStatus | None:
        """Return this cluster's part of the `status` reply, or None if the cluster is not running."""
        reported = self.report()
        if reported is None:
            return None
        built = status.cluster(self.desired.config, reported, self.node.report(), self._connections.states())
        built = status.with_owner_addresses(built, self.node.members.unknown_senders())
        return msgspec.structs.replace(
            built,
            drops=self.drops,
            large_sets=self._gateways.large_sets(),
            notices=tuple(self._notices()),
            hooks_off=self._shared.hooks.are_off,
        )

    def metrics(self) -> control_protocol.ClusterMetrics | None:
        """Return this cluster's part of the daemon's metrics, or None if it is not running."""
        snapshot = self.status()
        if snapshot is None:
            return None
        errors = self._heartbeats.errors
        gaps = self.node.members.gaps()
        silences = self._fast_takeover.silences()
        return counters.cluster(snapshot, self._journal.transitions, errors, gaps, silences)

    def history(self) -> control_protocol.ClusterHistory:
        """Return this member's changes of ownership since the cluster was started here."""
        return self._journal.history()

    def is_irreplaceable(self) -> bool:
        """Return whether this member owns a group that no standby would take if this member left."""
        reports = {report.name: report for report in self.node.report().groups}
        owned = (group for group in self.desired.core.my_groups if self.owns(group.name))
        return not all(reports[group.name].has_last_resort(group.maintenance) for group in owned)

    def has_group(self, name: str | None) -> bool:
        """Return whether this node is a member of this group or, for None, of any."""
        return any(name in (None, group.name) for group in self.desired.core.my_groups)

    def force(self, forced: Forced) -> None:
        """Apply an administrator's command."""
        log = ClusterLogger(logger, f"{self.desired.config.cluster}/{forced.group or '*'}")
        log.info("%s requested%s", forced.command.value, " with --override" if forced.override else "")
        self.turn(forced)

    def links_changed(self, links: Mapping[str, Link | None]) -> None:
        """Handle interfaces that appeared, disappeared or changed."""
        if self._runner is not None:
            for name, link in links.items():
                self._heartbeats.link_changed(name, link)
            self._link_states.update()
            self.problems_changed()  # an interface that is down may have been missing before
            self.notify(Change.INTERFACES)

    def setting_changed(self) -> None:
        """Handle a change of an interface's sysctl."""
        if self._runner is not None:
            self.notify(Change.SETTINGS)

    def addresses_changed(self) -> None:
        """Handle a change of the node's own addresses."""
        self._heartbeats.addresses_changed()
        self._link_states.review()
        self.notify(Change.NODE_ADDRESSES)

    # -- for the components (`LocalMember` describes these methods)

    @property
    def node(self) -> Node:
        assert self._node is not None, "the cluster has not started"
        return self._node

    def may_hold(self, at_ms: int) -> bool:
        runner = self._runner  # read once, because the address worker calls this while the cluster may end
        return runner is not None and runner.node.may_hold(at_ms) and not self._release.done

    def owns(self, group: str) -> bool:
        return self._runner is not None and self._runner.node.owns(group)  # a component may ask before the start

    def served(self) -> list[Address]:
        return self.node.served(now()) if self.may_hold(now()) else []

    def serves(self, address: Address) -> bool:
        return self.may_hold(now()) and self.node.serves(address, now())

    def peer_addresses(self) -> list[PeerAddress]:
        sources = {} if self._runner is None else self._runner.node.members.sources()
        links: list[str | None] = list(self.desired.config.interfaces)
        if self.desired.config.unicast:
            links.append(None)  # heartbeats to node addresses belong to no interface

        addresses = []
        for link in links:
            for member, ips_by_link in sources.items():
                if link in ips_by_link:
                    peer_ip = ips_by_link[link]
                    own_ip = self._heartbeats.current.source_for(link, peer_ip)
                    addresses.append(PeerAddress(member, link, peer_ip, own_ip))
        return addresses

    def turn(self, *events: Event) -> None:
        if self._runner is not None:
            self._journal.record_events(events)
            self._runner.turn(*events)

    def notify(self, notice: Notice) -> None:
        for component in self._components:
            try:
                component.observe(notice)
            except Exception as error:
                background.report(f"observers of {self.desired.config.cluster}", error)

    def problems_changed(self) -> None:
        self._report = None
        if self._report_timer is None:  # otherwise, `_publish_report` follows
            self._on_change()

    def preparation_changed(self) -> None:
        self.turn(self._unprepared())

    def crashed(self, error: Exception) -> None:
        self._on_crash(self, error)

    # -- for the runner (`RunnerPorts` describes these methods)

    def drain(self, at_ms: int) -> tuple[Datagram, ...]:
        return self._heartbeats.drain(at_ms)

    def released(self) -> bool:
        released = self._release.begin_turn()
        if released:
            self._log.warning("the guardian has released the addresses, because this process did not run")
        return released

    def is_congested(self) -> bool:
        return self._shared.pace.holds_back(self.desired.config.cluster)

    def send(self, frame: Send) -> bool:
        if not frame.proof:  # such a frame reaches only some of the members
            self._prepare_guardian(frame)
        accepted = self._heartbeats.send(frame.datagrams)
        self._link_states.sent()
        self._send_results.record(accepted=accepted, dead_ms=self.desired.core.dead_ms)
        if accepted or self.node.members.alone:
            self._services.units.renew(self._releasable)
        return accepted

    def perform(self, effect: Effect, at_ms: int) -> None:
        match effect:
            case Decided():
                self.notify(effect)
            case Persist(epochs):
                self._shared.state.save_epochs(self.desired.core.cluster_id, self.desired.config.cluster, epochs)
            case AskWitness(request, grant_ms, generation):
                name = self.desired.config.cluster
                uid = self.desired.uid
                question = control_protocol.WitnessQuestion(name, uid, request, grant_ms, generation)
                self._shared.witness.ask(question, lambda answer: self.turn(WitnessAnswered(request, answer)))
            case Stopped(ending):
                self._release.cancel()
                self._stopped.set()
                if ending is not Ending.LEFT:
                    self._on_end(self, ending)
            case _:
                for component in self._components:
                    component.perform(effect, at_ms)

    def end_turn(self, at_ms: int) -> None:
        node = self.node
        self._release.end_turn(node.run_by_ms)
        self._shared.pace.record(self.desired.config.cluster, node.move_phase)
        if node.awaits_room:
            self._shared.pace.call_when_room(self.turn)
        if self._heartbeats.changing and node.former_links_unused:
            # The heartbeats have moved to new endpoints, and no peer needs the previous ones any longer.
            self._heartbeats.forget()
            self._save_endpoints()
            self.turn(Configured(self._heartbeats.core))
        profiles_changed = node.profiles_revision != self._profiles_revision
        self._profiles_revision = node.profiles_revision
        if node.revision != self._revision:
            self._revision = node.revision
            if self._addresses.is_adding:
                self._postpone_report()
            else:
                self._publish_report()
        elif profiles_changed:
            self.notify(Change.PROFILES)

    def _postpone_report(self) -> None:
        self._report = None
        if self._report_timer is None:
            self._report_timer = asyncio.get_running_loop().call_later(REPORT_WAIT_S, self._publish_report)
        self.notify(Change.REPORT_POSTPONED)

    def _publish_report(self) -> None:
        self._cancel_report_timer()
        self.problems_changed()
        self.notify(Change.REPORT)

    def _cancel_report_timer(self) -> None:
        if self._report_timer is not None:
            self._report_timer.cancel()
            self._report_timer = None

    def _prepare_guardian(self, frame: Send) -> None:
        """Update the release plan that the guardian carries out if this process dies."""
        leave = self.node.leave(frame)
        self._releasable = frozenset() if leave is None else leave.groups
        if leave is None:
            self._release.cancel()
            return
        kept = [
            rtnetlink.identity(address, self._shared.links.get(name))
            for address in leave.kept
            for name in {address.interface, address.device}
        ]
        uplink_names: list[str] = []
        for group in self.desired.core.groups:
            if group.uplinks and any(address in leave.kept for address in group.addresses):
                for uplink in group.uplinks:
                    uplink_names += uplink.names
        uplinks = (self._shared.links.get(name) for name in uplink_names)
        self._release.keep_uplinks({link.index for link in uplinks if link})

        calls = self._services.units.prepared_end(leave.groups)
        self._release.prepare(self._heartbeats.prepared(leave.datagrams), kept, calls, leave.groups)
