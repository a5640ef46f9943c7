"""One simulated machine: the production core, and a replacement for the daemon's I/O with virtual time.

The machine has its own kernel, systemd, disk and clocks. Pending effects of the daemon are a queue, so that a freeze
can happen between any decision and its effect.
"""

from __future__ import annotations

import collections
import copy
import dataclasses
import random
import typing
from collections.abc import Callable, Mapping

from sim.machine.clock import Clock
from sim.machine.guardian import Guardian
from sim.machine.keeper import Keeper
from sim.machine.kernel import Kernel
from sim.machine.services import Services, Systemd
from sim.machine.sockets import Sockets
from sim.machine.surroundings import Surroundings
from sim.machine.transport import PORT, Transport
from sim.witness import KubeSync
from vyos_agent.core import effects, events
from vyos_agent.core.model import Config, Ending
from vyos_agent.core.node import Node
from vyos_agent.edge.kernel.address_diff import SLIP_MS
from vyos_api.node_config import Address
from vyos_api.states_and_reasons import Reason

if typing.TYPE_CHECKING:
    from sim.world import World


ASK_MS = 300
"""How long the LAN is asked whether another host has an address."""


@dataclasses.dataclass(frozen=True, slots=True)
class Snapshot:
    """A complete machine at one time of its own clock."""

    config: Config
    at_ms: int
    node: Node
    kernel: Kernel
    systemd: Systemd
    transport: Transport
    wanted: Mapping[str, tuple[str, ...]]
    occupied: bool


class Host:
    """A machine that can be killed, frozen, paused, powered off and started again."""

    def __init__(self, world: World, config: Config, seed: int | str, name: str | None = None) -> None:
        self.world, self.config = world, config
        self.name = name or config.me
        """Name of the machine. By mistake, two machines may have the same member name."""
        self.rng = random.Random(f"host {self.name} {seed}")
        self.clock = Clock(world.now, local_ms=world.now)
        self.kernel = Kernel(self.rng)
        self.systemd = Systemd(self.rng)
        self.node: Node | None = None
        self.keeper, self.services = Keeper(self), Services(self)
        self.kube_sync = KubeSync(self)
        self.phase_ms: int | None = None
        """The phase of its frames, as on a node with several clusters."""
        self.guarded = False
        """Whether a guardian is started with the daemon."""
        self.guardian_steps: int | None = None
        """How many steps each guardian makes before it dies; None: it does not die by itself."""
        self.guardian: Guardian | None = None
        self.frozen = False
        self.trap: str | None = None
        """Freeze the daemon before the next effect of this kind."""
        self.on_trap: Callable[[], None] | None = None
        self.disk: dict[str, int] = {}
        self.port = PORT
        """Of the newest configuration that has come."""
        self.transport = Transport(config)
        self.around = Surroundings(self.feed, self.transport)
        self.links = self.around.links
        self.monitors: dict[str, bool] = {}
        self.monitored_after_ms = 0
        """Time from the daemon's start to its first monitor results."""
        self.failing: set[tuple[str, str]] = set()
        """Health checks that fail here, by group and name."""
        self.twin = False
        """Whether it stopped because another node uses its name. It must not restart automatically."""
        self.netlink_ms: tuple[int, int] | None = None
        """Duration of netlink calls on this machine; None: the default of the world."""
        self.netlink_bounds_ms: list[int] = []
        """Maximum durations of netlink calls that may still be running, one for each slow period."""
        self.decisions: list[tuple[int, effects.Decided]] = []
        self.down_ms: int | None = None
        """Simulator time since when no daemon runs here, or since when it is stopped."""
        self.up_ms = 0
        """Simulator time at which the daemon last started, thawed or resumed."""
        self.resumed_ms = 0
        """Simulator time at which the whole machine last resumed after a pause."""
        self.robbed_ms = 0
        """Simulator time at which somebody else last removed an address."""
        self.last_reason: dict[str, Reason] = {}
        """Reason of the last state change, by group."""
        self.life = 0
        self._power = 0
        self._sockets = Sockets()
        self._pending: list[events.Event] = []
        self._work: collections.deque[tuple[events.Event | effects.Effect, int]] = collections.deque()
        self._suspended_ms: int | None = None
        self._slept_ms = 0
        """How much CLOCK_BOOTTIME advanced more than the monotonic clock since the last turn."""
        self._armed_ms: int | None = None
        self._expiry_ms: int | None = None
        self._parked: list[Callable[[], None]] = []

    @property
    def now(self) -> int:
        """The monotonic clock of this machine."""
        return self.clock.local(self.world.now)

    @property
    def seen_generation(self) -> int:
        """The generation that the daemon uses."""
        return self.node.config.generation if self.node is not None else 0

    @property
    def runs(self) -> bool:
        """Whether the daemon runs and is not frozen or paused."""
        return self.node is not None and not self.frozen and not self.clock.paused

    @property
    def writes_late(self) -> bool:
        """Whether a lifetime may be a second shorter, and end before its renewal (docs/protocol.md, section 24)."""
        return max(self.netlink_bounds_ms, default=0) > SLIP_MS

    def group_of(self, address: Address) -> str | None:
        """Return the group that has an address in the configuration that the daemon uses."""
        config = self.node.config if self.node is not None else self.config
        return next((g.name for g in config.groups if address in g.addresses), None)

    # -- start and stop

    def start(self, incarnation: int | None = None) -> None:
        """Power on the machine, or start the daemon again."""
        self._end()
        incarnation = incarnation or self.rng.getrandbits(64) or 1
        self.frozen, self.down_ms, self.up_ms = False, None, self.world.now
        self.transport.apply(self.config, self.port)
        self.node = Node(self.transport.core, incarnation=incarnation, epochs=dict(self.disk), now=self.now)
        self.keeper, self.services = Keeper(self), Services(self)
        self.services.configure(self.config)
        self.end_guardian()
        self.guardian = Guardian(self, self.guardian_steps) if self.guarded else None
        self.world.started(self)
        hints = [events.Hinted(dict(self.world.status))] if self.world.status else []
        self.turn(*hints, *self.around.initial_events())
        if self.phase_ms is not None:
            self.turn(events.Aligned(self.phase_ms))
        if self.config.monitors:
            self.later(self.monitored_after_ms, self.tell_monitors)
        self.later(self.monitored_after_ms, self.tell_checks)

    def _end(self) -> None:
        self.life += 1
        self.last_reason.clear()
        self.node = None
        self._sockets = Sockets()
        self._pending.clear()
        self._work.clear()
        self._armed_ms, self.trap = None, None

    def end_guardian(self) -> None:
        """Kill the guardian, if there is one. It stops before its next step."""
        if self.guardian is not None:
            self.guardian.die()
            self.guardian = None

    def kill(self) -> None:
        """Kill the daemon. Without a guardian, the kernel keeps the addresses until they expire."""
        if self.down_ms is None:
            self.down_ms = self.world.now
            self.world.went_down(self)
        self._end()
        self.frozen = False
        self.world.ended(self)
        if self.guardian is not None:
            self.guardian.daemon_ended()

    def power_off(self) -> None:
        """Power off the machine. Only the disk keeps its content."""
        self.end_guardian()
        self.kill()
        self._power += 1
        self.kernel, self.systemd = Kernel(self.rng), Systemd(self.rng)
        self._expiry_ms = None
        self.look()
        self.world.services_changed(self, None)

    def freeze(self) -> None:
        """Stop the process like SIGSTOP or a blocked loop. The kernel continues."""
        if self.node is not None and not self.frozen:
            self.frozen, self.trap = True, None
            self.down_ms = self.world.now
            self.keeper.froze()
            self.world.went_down(self)

    def thaw(self) -> None:
        if self.frozen:
            self.world.disturbed()
            self.frozen, self.down_ms, self.up_ms = False, None, self.world.now
            self.world.recalculate()
            self.keeper.thawed()
            if self.guardian is not None and self.guardian.released:
                self.keeper.wake()  # RTM_DELADDR
            self.services.thawed()
            self._go_on()
            if self.node is not None and not self.frozen:
                self.turn()

    def pause(self, *, suspend: bool = False) -> None:
        """Pause the whole machine with its kernel and clocks. With `suspend`, CLOCK_BOOTTIME continues."""
        if not self.clock.paused:
            self._suspended_ms = self.world.now if suspend else None
            self.world.disturbed()
            self.clock.pause(self.world.now)
            self.look()
            self.world.recalculate()

    def resume(self) -> None:
        if self.clock.paused:
            self.world.disturbed()
            self.clock.resume(self.world.now)
            if self._suspended_ms is not None:
                self._slept_ms += self.world.now - self._suspended_ms
            self.up_ms = self.resumed_ms = self.world.now
            self.look()
            self.world.recalculate()
            parked, self._parked = self._parked, []
            for action in parked:
                action()

    def snapshot(self) -> Snapshot | None:
        """Return a snapshot of the machine, as a hypervisor takes it. None: no daemon runs."""
        if self.node is None:
            return None
        shared = {id(self.config): self.config, id(self.rng): self.rng}
        parts = copy.deepcopy((self.node, self.kernel, self.systemd, self.transport), shared)
        return Snapshot(self.config, self.now, *parts, self.services.wanted, bool(self.around.occupied))

    def roll_back(self, saved: Snapshot) -> None:
        """Restore the machine and its clocks from a snapshot. The incarnation is the same."""
        self.end_guardian()
        self._end()
        self._power += 1  # cancels the pending operations of the kernel and systemd
        self.frozen, self.down_ms, self.up_ms = False, None, self.world.now
        self.resumed_ms = self.world.now
        self.clock.set_back(self.world.now, saved.at_ms)
        # External faults remain as they are now.
        saved.kernel.refuses = self.kernel.refuses
        saved.systemd.take_faults(self.systemd)
        self.node, self.kernel, self.systemd = saved.node, saved.kernel, saved.systemd
        self.transport = self.around.transport = saved.transport
        self._expiry_ms = None
        self.look()
        self.keeper, self.services = Keeper(self), Services(self)
        self.services.configure(saved.config)
        self.services.serve(saved.wanted)
        self.world.restored(self)
        # A hypervisor reports the current link states to a restored machine.
        self.turn(*self.around.initial_events())
        if saved.occupied and not self.around.occupied:
            self.around.occupy()  # the restored daemon learns that the permanent address was removed
        self.tell_monitors()
        self.tell_checks()

    # -- time

    def at_local(self, when: int, action: Callable[[], None]) -> None:
        """Run the action when this machine's clock shows `when`. Nothing runs while the machine is paused."""

        def fire() -> None:
            if self.clock.paused:
                self._parked.append(lambda: self.at_local(when, action))
            elif self.now < when:
                self.at_local(when, action)
            else:
                action()

        self.world.at(self.clock.world(when), fire)

    def later(self, wait_ms: int, action: Callable[[], None], *, outlives: bool = False) -> None:
        """Run the action after this time, unless the daemon (with `outlives`: the machine) has restarted."""
        life, power = self.life, self._power

        def fire() -> None:
            if self._power == power and (outlives or self.life == life):
                action()

        self.at_local(self.now + wait_ms, fire)

    def netlink_delay_ms(self) -> int:
        return self.rng.randint(*(self.netlink_ms or self.world.netlink_ms))

    # -- input

    def receive(self, data: bytes, interface: str, port: int = PORT) -> bool:
        """Receive a datagram, and return whether the socket had room."""
        if self.node is None or self.clock.paused:
            return False
        room = self._sockets.receive(data, interface, port, self.now + self.clock.wall_offset_ms)
        if room and not self.frozen:
            self.readable()
        return room

    def readable(self) -> None:
        """React to a datagram in a socket, unless it can wait for the next turn."""
        if self.node is None or not self.node.frames_can_wait(self.now):
            self.turn()

    def feed(self, event: events.Event) -> None:
        """Give the daemon an event. A frozen daemon processes it when it wakes."""
        if self.node is None:
            return
        if not isinstance(event, (events.Held, events.Served, events.WitnessAnswered)):
            self.world.disturbed()
        self._pending.append(event)
        if self.runs:
            self.turn()

    def set_link(self, interface: str, up: bool) -> None:
        self.around.set_link(interface, up)

    def tell_monitors(self) -> None:
        """Report the results of all monitors to the daemon."""
        if self.config.monitors:
            self.feed(events.Monitored({m: self.monitors.get(m, True) for m in self.config.monitors}))

    def tell_checks(self) -> None:
        """Report the results of all health checks to the daemon."""
        found = {g.name: {c.name: (g.name, c.name) not in self.failing for c in g.checks} for g in self.config.groups}
        if any(found.values()):
            self.feed(events.Checked(found))

    def check(self, group: str, name: str, *, passes: bool) -> None:
        """Change the result of a health check."""
        (self.failing.discard if passes else self.failing.add)((group, name))
        self.world.quiet.may_move([group])
        self.tell_checks()

    def configure(self, config: Config, port: int | None = None) -> None:
        """Deliver a new NodeConfig. A stopped daemon reads it at its start."""
        self.config, self.port = config, self.port if port is None else port
        self.feed(events.Configured(config))
        self.world.recalculate()
        if config.monitors:
            self.later(self.monitored_after_ms, self.tell_monitors)
        self.tell_checks()

    # -- one turn of the event loop

    def turn(self, *more: events.Event) -> None:
        """Process the received frames, then all other events, as the daemon's event loop does."""
        if self._work:
            self._pending.extend(more)
            return
        now = self.now
        slept_ms, self._slept_ms = self._slept_ms, 0
        frames = self.transport.taken(self._sockets.drain(now, self.clock))
        released = self.guardian is not None and self.guardian.released
        self._work.append((events.Woke(frames, slept_ms, released), now))
        pending, self._pending = self._pending, []
        self._work.extend((event, now) for event in (*pending, *more))
        self._go_on()

    def _go_on(self) -> None:
        while self._work and self.node is not None and not self.frozen:
            what, at_ms = self._work.popleft()
            if isinstance(what, effects.Effect):
                if self.trap == type(what).__name__:
                    self._work.appendleft((what, at_ms))
                    if self.on_trap is not None:
                        self.on_trap()
                    self.freeze()
                    return
                self._perform(what, at_ms)
            elif isinstance(what, events.Configured) and what.config is not self.transport.core:
                self.transport.apply(self.config, self.port)  # sockets first, then the core sends by them
                self.services.configure(self.config)
                first = (*self.around.former_links(), events.Configured(self.transport.core))
                self._work.extendleft((event, at_ms) for event in reversed(first))
            else:
                out = self.node.step(what, at_ms)
                if self.guardian is not None and isinstance(what, events.Woke) and what.released:
                    self.guardian.noticed = self.guardian.count
                self.world.stepped(self, what, at_ms)
                self._work.extendleft((effect, at_ms) for effect in reversed(out))
        if self.node is not None and not self.frozen:
            self._arm(self.node.deadline)
            if self.guardian is not None:
                self.guardian.ran(self.node.run_by_ms)
            if self.transport.changing and self.node.staging.over:
                self.later(0, self._forget_former)
            if self._pending or self._sockets.waiting:
                self.later(0, self.turn_if_running)

    def _forget_former(self) -> None:
        """Every member has the new configuration."""
        if self.runs and self.node is not None and self.transport.changing and self.node.staging.over:
            self.transport.forget()
            self.turn(events.Configured(self.transport.core))

    def turn_if_running(self) -> None:
        if self.runs:
            self.turn()

    def _arm(self, deadline: int) -> None:
        if self._armed_ms is not None and self._armed_ms <= deadline:
            return  # the timer that is already set checks the deadline
        self._armed_ms = deadline
        life = self.life

        def ring() -> None:
            if life != self.life or self._armed_ms != deadline:
                return
            self._armed_ms = None
            node = self.node
            if node is None or self.frozen:
                return  # checked again after the thaw
            if self.now >= node.deadline:
                self.turn()
            else:
                self._arm(node.deadline)

        self.at_local(deadline, ring)

    def _perform(self, effect: effects.Effect, at_ms: int) -> None:
        match effect:
            case effects.Send(datagrams):
                network = self.world.network
                proving = self.node is not None and self.node.staging.proving
                if self.guardian is not None and self.node is not None and not proving:
                    self.guardian.prepare(self.node.leave(effect))
                if not proving:  # in addition to the frames by which a lease is reckoned: [SKEW-8]
                    network.begin_frame(self.name)
                # An interface counts if it accepted every part, as in edge/transport/multicast.py.
                sent = [
                    all([network.send(self.name, interface, data, port) for data in parts])
                    for interface, port, parts in self.transport.out(datagrams)
                ]
                self.world.sent(self, datagrams, accepted=any(sent) and not proving)
                self._work.appendleft((events.Sent(any(sent)), at_ms))
            case effects.Hold(lifetimes):
                self.keeper.hold(lifetimes, at_ms)
            case effects.RenewFence():
                raise AssertionError("the simulator has no fence")
            case effects.Serve(running):
                self.services.serve(running)
            case effects.Announce(addresses):
                released = self.guardian is not None and self.guardian.released
                if self.node is not None and self.node.may_hold(self.now) and not released:
                    self.world.announce(self, addresses)
            case effects.AskLan(addresses):
                self.later(ASK_MS, lambda: self._lan_answers(frozenset(addresses)))
            case effects.Persist(epochs):
                self.disk = dict(epochs)
            case effects.Decided():
                self.decisions.append((self.world.now, effect))
                self.last_reason[effect.group] = effect.reason
                self.world.decided(self, effect)
            case effects.AskWitness():
                if effect.grant_ms:  # a member that leaves may give a vote back at any time
                    self.world.asked(self)
                self.kube_sync.ask(effect)
            case effects.Stopped(ending):
                self._stopped(ending)
            case _:
                typing.assert_never(effect)

    def _lan_answers(self, addresses: frozenset[Address]) -> None:
        self.world.history.facts["asked the LAN"] += 1
        self.feed(events.LanAnswered(addresses, self.world.taken(self, addresses)))

    def _stopped(self, ending: Ending) -> None:
        self.world.history.facts[ending.value] += 1
        self.end_guardian()
        self.kill()
        if ending is Ending.ROLLED_BACK:
            self.later(1, self.start)
        self.twin = ending is Ending.TWIN

    # -- output

    def look(self) -> None:
        """Check whether the kernel's addresses changed, and check again when the next one expires."""
        self.world.look(self)
        gone_ms = self.kernel.next_gone_ms(self.now)
        if gone_ms is None or (self._expiry_ms is not None and self._expiry_ms <= gone_ms):
            return  # nothing expires, or the timer is already set
        self._expiry_ms = gone_ms
        kernel = self.kernel

        def expire() -> None:
            if self.kernel is kernel and self._expiry_ms == gone_ms:
                self._expiry_ms = None
                before = self.world.held[self.name]
                self.look()
                if self.node is not None and before != self.world.held[self.name]:
                    self.keeper.wake()  # RTM_DELADDR

        self.at_local(gone_ms, expire)

    def services_changed(self, group: str) -> None:
        self.world.services_changed(self, group)
