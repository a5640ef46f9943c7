"""One simulated machine: its clocks, kernel, systemd and disk, and the product's agent that runs on them."""

from __future__ import annotations

import copy
import dataclasses
import random
import typing
from collections.abc import Callable, Iterator, Mapping

from sim.machine.agent import Agent, Guardian
from sim.machine.clock import Clock
from sim.machine.kernel import Kernel, Tables
from sim.machine.sockets import PORT, Socket
from sim.machine.systemd import Systemd
from sim.witness import KubeSync
from vyos_agent.core import effects, events
from vyos_agent.core.model import Config, Ending
from vyos_agent.core.node import Node
from vyos_agent.daemon.kernel.addresses.address_diff import SLIP_MS
from vyos_agent.daemon.lan.address_record import AddressRecord
from vyos_agent.daemon.sole_ownership import SoleOwnership
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason

if typing.TYPE_CHECKING:
    from sim.world import World


@dataclasses.dataclass(frozen=True, slots=True)
class Snapshot:
    """A machine at one time of its own clock."""

    config: Config
    at_ms: int
    node: Node
    tables: Tables
    running: tuple[str, ...]
    endpoints: tuple[Endpoints, ...]
    served: effects.Serve


class _WatchedNode:
    """A core whose events and effects the world sees, and that can be frozen between two effects."""

    def __init__(self, host: Host, node: Node, first: tuple[effects.Effect, ...]) -> None:
        self._host, self._node, self._first = host, node, first
        self._refused: frozenset[str] = frozenset()
        self._handicaps: dict[str, tuple[int, ...]] = {}

    def __getattr__(self, name: str) -> object:
        return getattr(self._node, name)

    def _watch_handicaps(self) -> None:
        """A handicap outlasts its fault, and may move the group when it changes ([GATEWAY-4])."""
        host = self._host
        for group in self._node.report().groups:
            assert not group.failed_forwarding or host.name in host.world.have_dropped, "a healthy owner is blamed"
            handicap = next((c.handicap for c in group.candidates if c.name == host.name), ())
            if handicap != self._handicaps.get(group.name, ()):
                self._handicaps[group.name] = handicap
                host.world.quiet.may_move([group.name])

    def step(self, event: events.Event, now: int) -> Iterator[effects.Effect]:
        host, first, self._first = self._host, self._first, ()
        if isinstance(event, events.ObjectsRejected):
            host.world.quiet.may_move(self._refused - event.groups)  # a remembered refusal expires ([CHECK-8])
            self._refused = event.groups
        revision = self._node.revision
        out = self._node.step(event, now)
        if self._node.revision != revision and any(group.is_gateway for group in host.config.groups):
            self._watch_handicaps()
        host.world.stepped(host, event, now)
        for effect in (*first, *out):
            if host.trap == type(effect).__name__:
                host.spring_trap()
            host.performs(effect)
            yield effect


class Host:
    """A machine that can be killed, frozen, paused, powered off and started again."""

    def __init__(self, world: World, config: Config, seed: int | str, name: str | None = None) -> None:
        self.world, self.config = world, config
        self.port = PORT
        """Of the newest configuration that has come."""
        self.name = name or config.me
        """Name of the machine. By mistake, two machines may have the same member name."""
        self.mac = self.name.encode().ljust(6)[:6]
        self.on_used: Callable[[events.AddressUsed], None] = lambda event: None
        """Passes another member's announcement to the daemon."""
        self.rng = random.Random(f"host {self.name} {seed}")
        self.clock = Clock(world)
        self.kernel, self.systemd = Kernel(self), Systemd(self)
        self.kube_sync = KubeSync(self)
        self.sockets: list[Socket] = []
        self.address_record: AddressRecord | None = None
        self.sole_ownership: SoleOwnership | None = None
        self.boots = 0
        self.disk: dict[str, int] = {}
        """The epochs in the state directory."""
        self.default_routes: Mapping[int, str] = {}
        self.expected_routes: Mapping[int, object] = {}
        """The files of these names in the state directory."""
        self.endpoints: tuple[Endpoints, ...] = ()
        """The endpoints in the state directory: the configured ones, and old ones during a change."""
        self.agent: Agent | None = None
        self.node: Node | None = None
        """The core of the daemon, while it serves the cluster."""

        # Settings and faults
        self.powered = False
        self.lower_devices: dict[str, str] = {}
        """The physical device of each interface that is a VLAN."""
        self.guarded = False
        """Whether a guardian is started with the daemon."""
        self.guardian_steps: int | None = None
        """How many system calls each guardian makes before it dies; None: it does not die by itself."""
        self.hooks_ms: dict[str, int] = {}
        """The hooks, and how long each takes. A daemon that starts without any has no directory for them."""
        self.on_hook: Callable[[str], None] = lambda event: None
        """What the hooks do. It is called when one has run."""
        self.hooked_group: str | None = None
        """The only group for which `on_hook` is called; None for all groups."""
        self.messages: list[dict[str, str]] = []
        """The environment of each run of verdict-changed that has succeeded."""
        self.is_webhook_down = False
        self.trap: str | None = None
        """Freeze the daemon before the next effect of this kind."""
        self.on_trap: Callable[[], None] | None = None
        self.monitors: dict[str, bool] = {}
        self.monitored_after_ms = 0
        """Time from a configuration to the results of its monitors and checks."""
        self.failing: set[tuple[str, str]] = set()
        """Health checks that fail here, by group and name."""
        self.netlink_ms: tuple[int, int] | None = None
        """Duration of netlink calls on this machine; None: the default of the world."""
        self.netlink_bounds_ms: list[int] = []
        """Maximum durations of netlink calls that may still be running, one for each slow period."""

        # Facts for the invariants, in the simulator's time
        self.decisions: list[tuple[int, effects.Decided]] = []
        self.last_reason: dict[str, Reason] = {}
        """Reason of the last state change, by group."""
        self.served = effects.Serve({})
        """The core's latest request for host services."""
        self.twin = False
        """Whether it stopped because another node uses its name."""
        self.life = 0
        """Counts the cores that it has had."""
        self.up_ms = 0
        """When the daemon last started, thawed or resumed."""
        self.resumed_ms = 0
        """When the whole machine last resumed after a pause, or was restored."""
        self.robbed_ms = 0
        """When another program last removed an address."""

        self._incarnation: int | None = None
        self._restoring: Snapshot | None = None
        self._suspended = False
        self._paused_at_ms = 0
        self._parked: list[Callable[[], None]] = []

    @property
    def now(self) -> int:
        """The monotonic clock of this machine."""
        return self.clock.now

    @property
    def guardian(self) -> Guardian | None:
        return self.agent.guardian if self.agent is not None else None

    @property
    def frozen(self) -> bool:
        return self.agent is not None and self.agent.process.alive and self.agent.process.frozen

    @property
    def runs(self) -> bool:
        """Whether the daemon serves the cluster, and is not frozen or paused."""
        return self.node is not None and not self.frozen and not self.clock.paused

    @property
    def seen_generation(self) -> int:
        """The generation that the daemon uses."""
        return self.node.config.generation if self.node is not None else 0

    @property
    def changing(self) -> bool:
        """Whether old endpoints are in use."""
        return len(self.endpoints) > 1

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
        """Power on the machine, or start the agent again."""
        self.shut_down()
        self._incarnation, self.powered = incarnation, True
        self.agent = Agent(self)
        self.agent.configure()

    def shut_down(self) -> None:
        """End the daemon and its guardian at once."""
        if self.guardian is not None:
            self.guardian.process.kill()
        self.kill()

    def kill(self) -> None:
        """Kill the daemon. Without a guardian, the kernel keeps the addresses until they expire."""
        self._end_node()
        if self.agent is not None and self.agent.process.alive:
            self.agent.process.kill()
            self.sockets.clear()
            self.on_used = lambda event: None
            self.trap = None
            if self.guardian is not None:
                self.guardian.daemon_ended()

    def power_off(self) -> None:
        """Power off the machine. Only the disk keeps its content."""
        self.shut_down()
        self.powered = False
        self.boots += 1
        self.kernel.restore(Tables())
        self.systemd.restore(())

    def freeze(self) -> None:
        """Stop the process like SIGSTOP. The kernel continues."""
        if self.agent is not None and self.node is not None and not self.frozen:
            self.agent.process.frozen, self.trap = True, None
            self.world.went_down(self)

    def spring_trap(self) -> None:
        """Freeze the daemon here, in the middle of its turn. Returns after the thaw."""
        assert self.agent is not None
        if self.on_trap is not None:
            self.on_trap()
        self.freeze()
        self.agent.process.sleep(0)

    def thaw(self) -> None:
        if self.agent is not None and self.frozen:
            self.agent.process.frozen, self.up_ms = False, self.world.now
            self.world.came_back(self)
            self.agent.process.go_on()

    def pause(self, *, suspend: bool = False) -> None:
        """Pause the whole machine with its kernel and clocks. With `suspend`, CLOCK_BOOTTIME continues."""
        if not self.clock.paused:
            self._suspended = suspend
            self._paused_at_ms = self.world.now
            self.clock.pause()
            self.world.paused(self)

    def resume(self) -> None:
        if self.clock.paused:
            self.clock.resume(suspended=self._suspended)
            self.up_ms = self.resumed_ms = self.world.now
            self.world.resumed(self, self._paused_at_ms)
            parked, self._parked = self._parked, []
            for action in parked:
                action()
            if self.agent is not None:
                self.agent.process.go_on()

    def snapshot(self) -> Snapshot | None:
        """Return a snapshot of the machine, as a hypervisor takes it. None: no daemon runs."""
        if self.node is None:
            return None
        node, tables = copy.deepcopy((self.node, self.kernel.tables))
        return Snapshot(self.config, self.now, node, tables, tuple(self.systemd.running), self.endpoints, self.served)

    def roll_back(self, saved: Snapshot) -> None:
        """Restore the machine and its clocks from a snapshot. Of the daemon, only the core can be copied."""
        self.shut_down()
        self.clock.set(saved.at_ms)
        self.resumed_ms, self.endpoints, self._restoring = self.world.now, saved.endpoints, saved
        self.kernel.restore(saved.tables)
        self.systemd.restore(saved.running)
        self.start()

    def make_node(self, config: Config, *, incarnation: int, epochs: Mapping[str, int], now: int) -> _WatchedNode:
        """Create the core for the daemon, with an incarnation that follows from the seed."""
        saved, self._restoring = self._restoring, None
        incarnation, self._incarnation = self._incarnation or self.rng.getrandbits(64) or 1, None
        self.node = saved.node if saved else Node(config, incarnation=incarnation, epochs=epochs, now=now)
        self.up_ms, self.twin = self.world.now, False
        (self.world.restored if saved else self.world.started)(self)
        return _WatchedNode(self, self.node, (saved.served,) if saved else ())

    def _end_node(self) -> None:
        if self.node is not None:
            if not self.frozen:
                self.world.went_down(self)
            self.node, self.served = None, effects.Serve({})
            self.life += 1
            self.last_reason.clear()
            self.world.ended(self)

    # -- time

    def at_local(self, when: int, action: Callable[[], object]) -> None:
        """Run the action when this machine's clock shows `when`. Nothing runs while the machine is paused."""

        def fire() -> None:
            if self.clock.paused:
                self._parked.append(lambda: self.at_local(when, action))
            elif self.now < when:
                self.at_local(when, action)
            else:
                action()

        self.world.at(self.clock.world_ms(when), fire)

    def netlink_delay_ms(self) -> int:
        return self.rng.randint(*(self.netlink_ms or self.world.netlink_ms))

    # -- input

    def listens(self, interface: str, port: int) -> bool:
        """Return whether the configured or old endpoints include this place, even if no daemon runs."""
        return not self.endpoints or any(e.port == port and interface in e.interfaces for e in self.endpoints)

    def receive(self, data: bytes, interface: str, port: int = PORT) -> bool:
        """Receive a datagram, and return whether a socket had room."""
        if self.node is None or self.clock.paused:
            return False
        room = [sock.receive(data) for sock in self.sockets if sock.place == (interface, port)]
        if any(room):
            self.readable()
        return any(room)

    def readable(self) -> None:
        """Wake the daemon for a datagram."""
        if self.agent is not None and not self.frozen:
            self.agent.process.loop.run()

    def feed(self, event: events.Event) -> None:
        """Give the daemon a command or a claim from the status. A frozen daemon processes it when it wakes."""
        if self.agent is not None and self.node is not None:
            self.world.disturbed()
            self.agent.feed(event)

    def terminate(self) -> None:
        """Send SIGTERM to the daemon."""
        if self.agent is not None:
            self.world.disturbed()
            self.agent.stop()

    def configure(self, config: Config, port: int | None = None) -> None:
        """Deliver a new NodeConfig. A stopped daemon reads it at its start."""
        before, self.config, self.port = self.config, config, self.port if port is None else port
        self.world.configured(self, before)
        if self.agent is not None:
            self.agent.configure()

    def reaches(self, monitors: Mapping[str, bool]) -> None:
        """Change which monitors answer."""
        self.monitors.update(monitors)
        if self.agent is not None:
            self.world.disturbed()
            self.agent.call(self.agent.monitors.report)

    def check(self, group: str, name: str, *, passes: bool) -> None:
        """Change the result of a health check."""
        (self.failing.discard if passes else self.failing.add)((group, name))
        self.world.quiet.may_move([group])
        if self.agent is not None:
            self.agent.call(self.agent.checks.report)

    # -- output

    def performs(self, effect: effects.Effect) -> None:
        """Report an effect to the world, just before the daemon carries it out."""
        match effect:
            case effects.Send():
                self.world.sends(self, effect)
            case effects.Serve():
                self.served = effect
            case effects.Decided():
                self.decisions.append((self.world.now, effect))
                self.last_reason[effect.group] = effect.reason
                self.world.decided(self, effect)
            case effects.AskWitness():
                if effect.grant_ms:  # a member that leaves may give a vote back at any time
                    self.world.asked(self)
                self.kube_sync.ask(effect)
            case effects.Stopped(ending):
                self.world.history.facts[ending.value] += 1
                self.twin = ending is Ending.TWIN
                self._end_node()
            case _:
                pass
