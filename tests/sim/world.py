"""Virtual time and the simulated hosts. The same seed always gives the same run.

The hosts report every fact to the world, which passes it on to the history and the invariants.
"""

from __future__ import annotations

import collections
import heapq
import operator
import random
from collections.abc import Callable, Collection, Iterable

from sim.build import KEY, SHARED, config, group
from sim.checks import bounds, expected, liveness
from sim.checks.history import BACKOFF_MS, History
from sim.checks.invariants import Invariants
from sim.checks.quiet_times import NEVER, QuietTimes
from sim.clients import Clients
from sim.machine.host import Host
from sim.machine.surroundings import ASK_MS
from sim.neighbors import Neighbors
from sim.network import Network
from sim.witness import Witness
from vyos_agent.core.addresses.first_use import ASK_AGAIN_MAX_MS
from vyos_agent.core.effects import Decided, Send
from vyos_agent.core.events import Configured, Event, Hint, Sent, Served
from vyos_agent.core.model import Config
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import OWNING, Quorum, State

__all__ = ["KEY", "SHARED", "World", "config", "group"]


class World:
    """Hosts on shared LANs, their clients, and the invariants, which are checked after every step."""

    def __init__(
        self, configs: Iterable[Config], *, seed: int | str = 1, delay_ms: tuple[int, int] = (0, 2), check: bool = True
    ) -> None:
        self.now = 1_000
        self.seed = seed
        self.rng = random.Random(seed)
        self.netlink_ms = (0, 3)
        self.hosts: dict[str, Host] = {}
        self.status: dict[str, Hint] = {}
        """The groups' owners and epochs in the VyosCluster's status, which a daemon reads at its start."""
        self.claimed: dict[str, Hint] = {}
        """The claim with the highest epoch of each group. The status has it if every owner reaches the API server."""
        self.log: list[str] = []
        self.held: dict[str, frozenset[Address]] = {}
        self.stalled_copies: set[str] = set()
        """The hosts whose sync process does not run."""
        self.dropping: set[str] = set()
        """The hosts that forward nothing, for a reason that no inspection finds."""
        self.have_dropped: set[str] = set()
        """The hosts that have dropped the requests of a forwarding check."""
        self.not_forwarding: set[str] = set()
        """The hosts on which forwarding is turned off."""
        self.path: Callable[[str], bool] = lambda owner: True
        """Draws whether a ping that an owner forwards gets a reply."""
        self.strangers: set[Address] = set()
        """Addresses that a host outside the cluster has."""
        self.refused_ms: dict[Address, int] = {}
        """When a member last found out that another host has an address."""
        self.edited_ms: dict[Address, int] = {}
        """When a configuration last added an address to a group."""
        self.added_ms: dict[tuple[str | None, Address], int] = {}
        """The same for each group."""
        self.unit_edited_ms: dict[str, int] = {}
        """When a configuration last added a unit to a group, or removed it."""
        self.old_configs: collections.deque[tuple[int, Config]] = collections.deque(maxlen=64)
        """Configurations with other intervals or another quorum rule, and until when they may still have an effect."""
        self.interfaces: tuple[str, ...] = ()
        self.network = Network(self, seed, delay_ms)
        self.neighbors = Neighbors(self)
        self.history = History(self)
        self.witness = Witness(self, seed)
        self.quiet = QuietTimes(self)
        self._heap: list[tuple[int, int, Callable[[], None]]] = []
        self._count = 0
        self._changed = False
        self.tape: list[tuple[str, str, bytes]] | None = None
        """If set to a list: receives (sender, interface, data) of every datagram that is sent."""
        self.careful = False
        """Whether each fault reports which groups it may move (`QuietTimes.may_move`)."""
        self._newest: Config | None = None
        self._brought: dict[Address, str] = {}
        self._groups: dict[str, Group] = {}
        self._looks: set[int] = set()
        for c in configs:
            self.hosts[c.me] = Host(self, c, seed)
            self.held[c.me] = frozenset()
            self.interfaces = tuple(dict.fromkeys([*self.interfaces, *map(str, c.interfaces)]))
        self.network.ways.append(self.interfaces)
        self.clients = Clients(self, seed, list(self.hosts)[:2])
        self.invariants = Invariants(self) if check else None

    # -- time

    def at(self, when: int, action: Callable[[], None]) -> None:
        self._count += 1
        heapq.heappush(self._heap, (max(when, self.now), self._count, action))

    def run(self, for_ms: int) -> None:
        """Advance the time. The invariants are checked after every step that changed something."""
        self.recalculate()  # a test may have changed something directly
        until = self.now + for_ms
        heap = self._heap
        while heap and heap[0][0] <= until:
            self.now, _, action = heapq.heappop(heap)
            action()
            if self._changed:
                self._changed = False
                if self.invariants is not None:
                    self.invariants.check()
        self.now = until

    def start(self, spread_ms: int = 30) -> None:
        """Start all hosts at slightly different times."""
        for host in self.hosts.values():
            self.at(self.now + self.rng.randint(0, spread_ms), host.start)

    def switch_forwarding_off(self, names: set[str]) -> None:
        """Let exactly these members not forward. A kernel reports the change by netlink."""
        changed = names ^ self.not_forwarding
        self.not_forwarding = names
        for name in sorted(changed):
            if monitor := self.hosts[name].kernel.monitor:
                monitor.setting_changed()

    def changed(self) -> None:
        """Note that a fact changed on which an invariant may depend."""
        self._changed = True

    def look_again(self, when: int) -> None:
        """Check the invariants again at this time, when an allowed overlap ends."""
        if self.now < when < NEVER and when not in self._looks:
            self._looks.add(when)
            self.at(when, lambda: self._look_now(when))

    def _look_now(self, when: int) -> None:
        self._looks.discard(when)
        self.changed()

    def recalculate(self) -> None:
        """Update the periods without faults, after a fault or a host started or ended."""
        self.quiet.recalculate()
        self.changed()

    def disturbed(self) -> None:
        """Note an intervention at a host. It may move any group, unless the driver reports which ones."""
        if not self.careful:
            self.quiet.may_move(None)

    # -- reports from hosts

    def started(self, host: Host) -> None:
        self.disturbed()
        self.lost_votes(host)
        self.history.started(host)
        self._waits_after_start(host)
        for name, shared in self.groups.items():
            if any(check.on_failure == "Release" for check in shared.checks):  # [CHECK-3]
                self.waits("first result of a check", host, host.monitored_after_ms, name)
        self.recalculate()

    def _waits_after_start(self, host: Host) -> None:
        limits = bounds.of(self)
        for name in self.groups:
            # The others wait for it while it may hold the addresses of its previous run ([ELECT-3]).
            self.waits("listening", host, limits.init_dead_ms, name)
        if self.may_vote:  # [QUORUM-6]
            self.waits("votes after a start", host, max(limits.init_dead_ms, limits.dead_ms), blocks=True)

    def restored(self, host: Host) -> None:
        self.started(host)
        self.history.restored(host)
        if self.invariants is not None:
            self.invariants.restored(host)

    def waits(
        self, cause: str, host: Host, for_ms: int, group_name: str | None = None, *, blocks: bool = False
    ) -> None:
        """Note the cause of a wait that the protocol prescribes. `blocks`: the other members wait for this one."""
        if self.invariants is not None:
            self.invariants.liveness.wait(cause, host, for_ms, group_name, blocks=blocks)

    def _wait_ended(self, cause: str, host: Host, group_name: str) -> None:
        if self.invariants is not None:
            self.invariants.liveness.end_waits(cause, host, group_name)

    def _loses_owner(self, host: Host) -> None:
        """Note that a host stops in the middle of what it did for its groups."""
        for name, states in self.history.states.items():
            if self.invariants is not None and states.get(host.name) in (*OWNING, State.YIELDING):
                self.invariants.liveness.restart(name)

    def paused(self, host: Host) -> None:
        self.disturbed()
        self._loses_owner(host)
        self.update_holders(host)
        self.recalculate()

    def resumed(self, host: Host, paused_at_ms: int) -> None:
        if self.invariants is not None:
            self.invariants.liveness.prolong_waits("hook", host, paused_at_ms)
        self.came_back(host)

    def came_back(self, host: Host) -> None:
        """Note that a daemon was thawed or its machine resumed. It may be late, and listen first ([SLEEP-4])."""
        self.disturbed()
        owns = any(states.get(host.name) in OWNING for states in self.history.states.values())
        self.waits("listening after a stall", host, bounds.of(self).dead_ms, blocks=owns)
        self.update_holders(host)
        self.recalculate()

    def link_recovered(self, host: Host) -> None:
        """Note that a link can carry frames again. Its member may listen first ([LINK-2], [LINK-4], [ELECT-14])."""
        limits = bounds.of(self)
        self.waits("listening after a lost link", host, limits.dead_ms, blocks=True)
        self.waits(liveness.BLOCKED_PORT, host, limits.blocked_port_ms)

    def configured(self, host: Host, before: Config) -> None:
        """Note that a host has received a new configuration."""
        self.disturbed()
        intervals = operator.attrgetter("keepalive_ms", "dead_ms", "init_dead_ms", "quorum")
        if intervals(before) != intervals(host.config):
            self.old_configs.append((self.now + before.init_dead_ms + 3 * before.dead_ms, before))
        if host.config.init_dead_ms > before.init_dead_ms >= self.now - host.up_ms:  # it now listens for longer
            self._waits_after_start(host)
        old, new = (
            {(g.name, unit) for g in c.groups if c.me in g.members for unit in g.units} for c in (before, host.config)
        )
        for edited in host.config.groups:
            if not set(edited.addresses).issubset(before.addresses_of(edited.name)):  # [SKEW-1], [SKEW-2]
                self.waits("new address", host, host.config.init_dead_ms, edited.name, blocks=True)
        self.unit_edited_ms |= {unit: self.now for _, unit in old ^ new}
        self.recalculate()

    def asks_lan(self, host: Host, addresses: Iterable[Address]) -> None:
        self.history.facts["asked the LAN"] += 1
        for name in {host.group_of(address) for address in addresses if host.node and host.node.config.asks_first}:
            self.waits("check before first use", host, ASK_MS, name, blocks=True)

    def hook_ended(self, host: Host, hook: str, group_name: str) -> None:
        if hook == "before-acquire":
            self._wait_ended("hook", host, group_name)

    def hook_began(self, host: Host, hook: str, group_name: str) -> None:
        """Note that an owner runs the hooks of a cancelled move, behind which its own before-acquire is queued."""
        if hook == "release" and self.history.states.get(group_name, {}).get(host.name) in OWNING:
            self.waits("hook", host, bounds.HOOK_MS * ("before-acquire" in host.hooks_ms), group_name, blocks=True)

    def lost_votes(self, host: Host | None = None) -> None:
        """Note that a group may lose its quorum: a member goes down or starts, or (None) the witness has a fault.

        That needs a second reason: another member is down or cannot vote again yet, or the witness does not answer.
        """
        others = [h for h in self.hosts.values() if h is not host]
        well = all(h.runs and h.up_ms <= self.now - h.config.init_dead_ms - h.config.dead_ms for h in others)
        if host is None:
            well &= self.quiet.whole_ms <= self.now - others[0].config.dead_ms
        else:
            well &= all(map(self.witness.reaches, self.hosts))
        if self.may_vote and not well:
            self.quiet.may_move(None)

    def went_down(self, host: Host) -> None:
        """Note that a running daemon was killed or frozen."""
        self.lost_votes(host)
        self.disturbed()
        self._loses_owner(host)
        self.history.went_down(host)
        self.recalculate()

    def ended(self, host: Host) -> None:
        self.history.ended(host)
        self.recalculate()

    def stepped(self, host: Host, event: Event, at_ms: int) -> None:
        if isinstance(event, Served):
            self.history.served(host, event)
        elif isinstance(event, Sent) and event.accepted:
            self.history.sent(host)
        if host.node is not None:
            self.history.keeps(host.name, host.node.relocated)
            self.history.stepped(host)
        if isinstance(event, Configured):
            self.history.reconfigured(host)
            if self.invariants is not None and len({h.seen_generation for h in self.hosts.values()}) == 1:
                self.invariants.liveness.end_waits("new address")
            self.recalculate()
        if self.invariants is not None:
            self.invariants.stepped(host, at_ms)

    def sends(self, host: Host, frame: Send) -> None:
        if not frame.proof:  # in addition to the frames by which a lease is reckoned: [SKEW-8]
            self.network.begin_frame(host.name)
        if self.invariants is not None:
            self.invariants.spoke(host, frame.datagrams)

    def announce(self, host: Host, addresses: Iterable[Address]) -> None:
        addresses = tuple(addresses)
        if self.invariants is not None:
            self.invariants.announced(host, addresses)
        self.clients.announced(host.name, addresses)
        for address in addresses:
            self.neighbors.announced(host, address)
        if self.clients.flips:
            self.changed()

    def asked(self, host: Host) -> None:
        """Note that a host asks for the vote of the witness."""
        if self.invariants is not None:
            self.invariants.asked(host)
            # Until the grant of another member has ended, and the question is repeated ([QUORUM-9], [QUORUM-10])
            grant_ms = max(bounds.GRANT_MS, bounds.of(self).dead_ms + 1_000)
            refused_ms = host.kube_sync.seen_ms + grant_ms - host.now if self.witness.lease.holder != host.name else 0
            self.waits("witness", host, max(0, refused_ms) + grant_ms // 3, blocks=True)

    def decided(self, host: Host, d: Decided) -> None:
        peer = f" {d.peer}" if d.peer else ""
        line = f"{d.group}: {d.before.name} -> {d.after.name} epoch {d.epoch} ({d.reason}{peer})"
        self.note(host.name, line)
        if d.after is State.OWNER and d.epoch > self.claimed.get(d.group, Hint(0)).epoch:
            self.claimed[d.group] = Hint(d.epoch, host.name)
        if self.invariants is not None:
            self.invariants.decided(host, d)
        self.history.decided(host, d)
        self._note_waits(host, d)
        self.changed()

    def _note_waits(self, host: Host, d: Decided) -> None:
        if d.before is State.LISTENING:
            self._wait_ended("listening", host, d.group)
        if d.after in OWNING and d.before not in OWNING and "before-acquire" in host.hooks_ms:
            self.waits("hook", host, bounds.HOOK_MS, d.group, blocks=True)
        if d.after is State.YIELDING and d.group in self.groups and self.invariants is not None:
            if not expected.is_fit(host, self.groups[d.group]):
                self.invariants.liveness.restart(d.group)
            if self.history.backs_off(host.name, d.group, 0):  # [ELECT-10]
                self.waits("back-off", host, BACKOFF_MS, d.group)

    def services_changed(self, host: Host) -> None:
        self.changed()

    def update_holders(self, host: Host) -> None:
        """Update the holders of addresses. Hosts call this when their kernel's addresses may have changed."""
        held = frozenset() if host.clock.paused else host.kernel.answers()
        before = self.held[host.name]
        if held == before:
            return
        self.held[host.name] = held
        for address in held ^ before:
            self.history.held(address, self.holders(address))
            if self.invariants is not None:
                self.invariants.holders_changed(address, self.history.before(address))
            self.clients.changed(address)
        self.changed()

    def note(self, who: str, line: str) -> None:
        """Add a line to the log."""
        self.log.append(f"{self.now:>7} {who} {line}")

    # -- queries for tests

    @property
    def groups(self) -> dict[str, Group]:
        """Every group in the newest configuration of any host."""
        newest = max((h.config for h in self.hosts.values()), key=lambda c: c.generation)
        if newest is not self._newest:
            if self._newest is not None:
                before = {(g.name, address) for g in self._newest.groups for address in g.addresses}
                for name, address in {(g.name, shared) for g in newest.groups for shared in g.addresses} - before:
                    self.edited_ms[address] = self.added_ms[name, address] = self.now
            self._newest, self._groups = newest, {g.name: g for g in newest.groups}
            self._brought |= {address: g.name for g in newest.groups for address in g.addresses}
        return self._groups

    def group_of(self, address: Address) -> str | None:
        """Return the group that has this address. None: its group was removed."""
        return next((name for name, g in self.groups.items() if address in g.addresses), None)

    def was_of(self, address: Address) -> str | None:
        """Return the group that has this address or had it last, because a removed group may still be moving."""
        return self.group_of(address) or self._brought.get(address)

    def owners(self, name: str = "g") -> set[str]:
        """Return the hosts that report that they own the group and are not handing it over."""
        names = set()
        for host in self.hosts.values():
            if host.node is not None:
                states = {g.name: g.state for g in host.node.report().groups}
                if states.get(name) in (State.OWNER, State.SUSPENDED):
                    names.add(host.name)
        return names

    def holders(self, address: Address = SHARED) -> set[str]:
        """Return the hosts that answer ARP requests for the address."""
        return {name for name, addresses in self.held.items() if address in addresses}

    def taken(self, asker: Host, addresses: Iterable[Address], living: Collection[str]) -> dict[Address, str | None]:
        """Return who has each address that `asker` finds in use: a member that is not `living`, or None if foreign."""
        taken: dict[Address, str | None] = {}
        for address in addresses:
            for name in sorted(self.holders(address).difference(living, [asker.name])):
                is_blocked = any(self.network.blocks_probes(end, address.interface or "") for end in (name, asker.name))
                if self.network.carries(name, asker.name, address.interface) and not is_blocked:
                    taken[address] = name
            if address in self.strangers:
                taken[address] = None
        self.refused_ms |= dict.fromkeys(taken, self.now)
        return taken

    def is_withheld(self, address: Address) -> bool:
        """Return whether an owner may lack an address, because another host has it or had it a moment ago."""
        if address in self.strangers or address not in self.refused_ms:
            return address in self.strangers
        return self.now - self.refused_ms[address] < ASK_AGAIN_MAX_MS + ASK_MS + bounds.of(self).contact_ms

    def running(self, unit: str) -> set[str]:
        """Return the hosts on which a unit runs."""
        return {h.name for h in self.hosts.values() if unit in h.systemd.running and not h.clock.paused}

    def serving(self, name: str = "g") -> set[str]:
        """Return the hosts on which a unit of the group runs."""
        return {host for unit in self.groups[name].units for host in self.running(unit)}

    def overlap_ms(self, since: int, address: Address = SHARED) -> int:
        """Return how long two or more hosts held the address."""
        return self.history.total_ms(address, since, lambda holders: len(holders) > 1)

    def without_holder_ms(self, since: int, address: Address = SHARED) -> int:
        """Return how long no host held the address."""
        return self.history.total_ms(address, since, lambda holders: not holders)

    @property
    def voting(self) -> bool:
        """Whether all members vote, and have done so for long enough."""
        return Quorum.NONE not in self._quorum_rules()

    @property
    def may_vote(self) -> bool:
        """Whether any member votes, or did a short time ago."""
        return self._quorum_rules() != {Quorum.NONE}

    def _quorum_rules(self) -> set[Quorum]:
        former = (config.quorum for until, config in self.old_configs if until > self.now)
        return {*(host.config.quorum for host in self.hosts.values()), *former}

    @property
    def replay_delay_ms(self) -> int:
        """By how much replayed frames may delay a decision: one dead interval in total ([BELIEF-11])."""
        if self.quiet.replayed_ms < 0:
            return 0
        limits = bounds.of(self)
        return limits.dead_ms if self.now - self.quiet.replayed_ms < 2 * limits.placed_ms else 0

    @property
    def arp(self) -> dict[Address, str]:
        """The ARP cache of the client that receives everything."""
        return self.clients.all[0].cache

    # -- short forms for tests

    @property
    def cut(self) -> set[tuple[str, str]]:
        """Pairs (sender, receiver) without a connection."""
        return self.network.cut

    @cut.setter
    def cut(self, pairs: set[tuple[str, str]]) -> None:
        self.network.cut = pairs
        self.recalculate()

    @property
    def loss(self) -> float:
        """The share of frames that is lost at random."""
        return self.network.weather.loss

    @loss.setter
    def loss(self, share: float) -> None:
        self.network.weather.loss = share
        self.recalculate()

    @property
    def links_without_carrier(self) -> set[tuple[str, str]]:
        """Pairs (host, interface) without a carrier."""
        return self.network.deaf

    def partition(self, *sides: str) -> None:
        self.network.partition(*sides)
        self.recalculate()

    def heal(self) -> None:
        self.network.heal()
        self.recalculate()

    def close(self) -> None:
        """End all agents, so that their suspended threads are freed."""
        self.invariants = None
        for host in self.hosts.values():
            host.shut_down()

    def add_twin(self, of: str, name: str) -> Host:
        """Start another machine with the configuration of an existing member, by mistake."""
        twin = self.hosts[name] = Host(self, self.hosts[of].config, self.seed, name)
        self.held[name] = frozenset()
        twin.start()
        return twin

    def deliver(self, target: str, interface: str, data: bytes, delay_ms: int = 0) -> None:
        self.network.deliver(target, interface, data, delay_ms)
