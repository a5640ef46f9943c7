"""The invariants of the protocol. They are checked after every step.

`history` and `network` have the facts, `excuses` and `bounds` the allowed times. A violated invariant raises `Broken`
with the rule's text.
"""

from __future__ import annotations

import collections
import itertools
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping

from sim.checks import bounds, excuses, expected
from sim.checks.excuses import Excuse, gives_up, missed_move, never_heard_old_owner, was_unnamed
from sim.checks.frame_checks import Broken, FrameChecks
from sim.checks.history import BACKOFF_MS
from sim.checks.liveness import Liveness
from sim.checks.quiet_times import NEVER
from sim.checks.tables import TableBounds
from vyos_agent.core import wire
from vyos_agent.core.effects import Decided
from vyos_agent.core.model import LinkName
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, Reason, State

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

T = typing.TypeVar("T")

ANNOUNCED_MS = 500
"""Time limit for an announcement. It is due at once, but netlink calls may be slow."""
CLAIMS_MAX = 64
MOVES_EACH, MOVES_MORE = 2, 4
"""Limit for changes of a group's owner after the last fault: this many for each member, and this many in addition."""
RETRIES = 5
"""How often a member whose kernel refuses an address claims the group before it waits for 30 s ([ELECT-10])."""
SOFT = frozenset({Reason.HANDOVER_REQUESTED, Reason.MONITORS_LOST, Reason.FAILBACK, Reason.CORDONED})
"""Reasons of voluntary moves."""
EXCLUSIVE = {
    "one holder": "an address has one holder, except in a handover, in a partition, and as LEASE-7 and LEASE-8 allow",
    "one owner": "members that hear each other, directly or through a neighbor, agree on one owner",
    "services once": "a host service runs on two nodes only in a partition, or until the lease of a dead daemon ends",
}
"""The invariants that forbid two hosts to have the same thing."""


class Invariants:
    """Checks the invariants. `off` has the names of those that a test violates on purpose."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.liveness = Liveness(world, self._fail)
        self._frame_checks = FrameChecks(self._fail)
        self._restored_ms: dict[str, int] = {}
        self._tables = TableBounds(self._fail)
        self.off: set[str] = set()
        self._claims: dict[str, collections.deque[int]] = {}
        """When a host became owner, by group."""
        self._announced_ms: dict[tuple[Address, str], int] = {}
        self._alone: dict[Address, set[str] | None] = {}
        """The last holders of each address."""
        self._to_announce: dict[Address, tuple[str, int]] = {}
        """The only holder of each address, and until when it must have announced it."""
        self._overlaps: dict[tuple[str, object, str, str], tuple[int, str]] = {}
        """Since when two hosts have the same thing, and the latest excuse, by (invariant, thing, host, host)."""

    def _fail(self, name: str, quote: str, detail: str) -> None:
        if name not in self.off:
            raise Broken(name, quote, f"at {self._world.now} ms: {detail}", self._world.log[-60:])

    # -- after every step

    def check(self) -> None:
        """Check everything that follows from the current state."""
        world = self._world
        before, self._overlaps = self._overlaps, {}
        for address in world.history.crowded:
            for x, y in self._pairs(world.holders(address)):
                if not missed_move(world, address, x, y):  # its time limit begins when the configuration arrives
                    self._overlap(before, "one holder", address, x, y, excuses.for_holders)
        for name, group in world.groups.items():
            for x, y in self._pairs(h for h in world.history.claiming_hosts(name) if world.hosts[h].runs):
                self._overlap(before, "one owner", name, x, y, excuses.for_owners)
            for unit in group.units:
                for x, y in self._pairs(world.running(unit)):
                    self._overlap(before, "services once", unit, x, y, excuses.for_services)
        self.liveness.check()
        self._clients()
        for address in [shared for shared, (_, until) in self._to_announce.items() if world.now >= until]:
            self._is_announced(address, *self._to_announce.pop(address))
        if world.now - world.quiet.whole_ms >= bounds.of(world).settled_ms + world.replay_delay_ms:
            self._settled()

    def _pairs(self, names: Iterable[str]) -> Iterator[tuple[Host, Host]]:
        return itertools.combinations([self._world.hosts[name] for name in sorted(names)], 2)

    def _overlap(
        self,
        before: Mapping[tuple[str, object, str, str], tuple[int, str]],
        invariant: str,
        thing: T,
        x: Host,
        y: Host,
        excuse: Callable[[World, T, Host, Host, int], Excuse],
    ) -> None:
        """Check that two hosts may have the same thing now."""
        world, key = self._world, (invariant, thing, x.name, y.name)
        since, former = before.get(key, (world.now, ""))
        until, cause = excuse(world, thing, x, y, since)
        if world.now > until:
            what = thing.ip if isinstance(thing, Address) else thing
            detail = f"{x.name} and {y.name} have {what} since {since}, allowed until {until} ({cause})"
            self._fail(invariant, EXCLUSIVE[invariant], detail)
        world.history.excuses[invariant, cause] += cause != former
        self._overlaps[key] = since, cause
        world.look_again(until + 1)

    def _expect_announcement(self, address: Address, name: str) -> None:
        until = self._world.now + bounds.of(self._world).contact_ms + ANNOUNCED_MS
        self._to_announce[address] = name, until
        self._world.look_again(until)

    def _is_announced(self, address: Address, name: str, until: int) -> None:
        """A new only holder of an address has announced it."""
        world, since = self._world, self._world.history.since_ms(address)
        group, host = world.group_of(address), world.hosts[name]
        steady = host.runs and host.up_ms < since and world.quiet.joined_ms < since - bounds.of(world).settled_ms
        if group is None or not steady or world.history.states[group].get(name) is not State.OWNER:
            return
        if (world.history.kept_ms(address, name) or 0) > until - ANNOUNCED_MS:
            # It must not announce an address that it keeps for another group, so its time begins later ([SKEW-10]).
            self._expect_announcement(address, name)
        elif (
            world.history.moved_ms.get(group, 0) <= until - ANNOUNCED_MS
            and self._announced_ms.get((address, name), 0) < since
        ):
            self._fail(
                "the owner announces",
                "a new only holder of an address announces it",
                f"{name} has {address.ip} alone since {since}, and has not announced it",
            )

    def _clients(self) -> None:
        world = self._world
        flips, world.clients.flips = world.clients.flips, []
        for at_ms, client, address, old, new in flips:
            name = world.group_of(address)
            if name is None or not self._quiet(name, bounds.of(world).settled_ms):
                continue
            if new not in world.history.claiming_hosts(name):
                self._fail(
                    "clients follow the winner",
                    "after a partition, a client's ARP cache has the remaining owner and does not change back",
                    f"{client} went from {old} to {new} for {address.ip} at {at_ms}",
                )

    # -- when the cluster has settled

    def _settled(self) -> None:
        """If all members hear each other and have one configuration, each group has one owner."""
        world = self._world
        for name, group in world.groups.items():
            expected_owners = expected.expected_owners(world, group)
            owners = world.history.claiming_hosts(name)
            moving = world.history.moving(name, bounds.of(world).validity_ms)
            if not self._quiet(name, bounds.of(world).settled_ms):
                continue
            if expected_owners is not None and len(owners) != 1 and not (moving and len(owners) == 2):
                self._fail(
                    "one owner when settled",
                    "if all members hear each other and have one configuration, a group has one owner in time",
                    f"{name} is owned by {sorted(owners)}, whole since {world.quiet.whole_ms}",
                )

    def settled(self) -> None:
        """Check that every group is where it should be, at the end of a quiet period."""
        world = self._world
        placed_ms = bounds.of(world).placed_ms + world.replay_delay_ms
        if world.now - world.quiet.whole_ms < placed_ms:
            return
        self._settled()
        for name, group in world.groups.items():
            expected_owners = expected.expected_owners(world, group)
            if expected_owners is None or world.now - world.quiet.disturbed_ms.get(name, 0) < placed_ms:
                continue
            owner = next(iter(world.history.claiming_hosts(name)), "nobody")
            if owner not in expected_owners:
                self._fail(
                    "the expected owner",
                    "within the time limit each group is owned by the member that the election rules prefer",
                    f"{name} is owned by {owner}, and should be by one of {sorted(expected_owners)}",
                )
            self._in_place(name, owner)

    def _in_place(self, name: str, owner: str) -> None:
        world, group = self._world, self._world.groups[name]
        quote = "addresses, services, ARP caches and the reports of all members agree on the owner in time"
        for address in group.addresses:
            if world.holders(address) != {owner} and not world.is_withheld(address):
                self._fail("holder is owner", quote, f"{owner} owns {name}; {world.holders(address)} hold {address.ip}")
            for client in world.clients.all:
                if client.cache.get(address, owner) != owner:
                    self._fail("clients agree", quote, f"{client.name} has {client.cache[address]} for {address.ip}")
        for item in group.objects:
            have = {h.name for h in world.hosts.values() if h.runs and item.key in h.kernel.tables.objects}
            served = any(owner in world.holders(address) for address in group.addresses)
            if have - {owner} or (served and not have and not world.hosts[owner].kernel.refuses_objects):
                self._fail("routes at the owner", quote, f"{owner} owns {name}; {have} have the {item.text}")
        if group.units and world.serving(name) != {owner}:
            self._fail(
                "services at the owner", quote, f"{owner} owns {name}; its services run on {world.serving(name)}"
            )
        for host in world.hosts.values():
            assert host.node is not None
            for report in host.node.report().groups:
                if report.name == name and report.owner != owner:
                    self._fail("views agree", quote, f"{host.name} reports {report.owner} as the owner of {name}")

    # -- actions of hosts

    def decided(self, host: Host, d: Decided) -> None:
        """Check a change of state before it is added to the history."""
        moves = d.before is not d.after and OWNING & {d.before, d.after}
        if moves and self._quiet(d.group, bounds.of(self._world).placed_ms):
            self._fail(
                "nothing moves",
                "no group moves without a cause; a tie, an API outage or a change of other groups is none",
                f"{host.name} {d.group}: {d.before.name} -> {d.after.name} ({d.reason}); nothing has happened since "
                f"{self._world.quiet.quiet_since(d.group)}",
            )
        if d.after in OWNING and d.before not in OWNING:
            self._ends_in_time(host, d)
            self._count_armed(host, d)
        if d.after is State.OWNER and d.reason in (Reason.PEER_DEAD, Reason.FAST_TAKEOVER) and d.peer is not None:
            self._is_really_silent(host, d)

    def _count_armed(self, host: Host, d: Decided) -> None:
        """Count the invariants that have a time limit for this claim, and so could find a fault in it."""
        world, group = self._world, self._world.groups.get(d.group)
        others = [h for h in world.hosts.values() if h is not host and h.runs]
        apart = {
            h.name
            for h in others
            if not (world.network.hears(h.name, host.name) and world.network.hears(host.name, h.name))
        }
        rivals = apart.intersection(world.history.claiming_hosts(d.group))
        former, down = world.hosts.get(d.peer or ""), world.history.downs.get(d.peer or "")
        armed = {
            "claims": True,
            "one holder": world.voting or not rivals,
            "one owner": not rivals or world.quiet.joined_ms < NEVER,
            "services once": not rivals,
            "has a holder": group is not None and self.liveness.expects(host, group),
            "no overlap with a guardian": bool(former and down and not former.runs and d.group in down.guarded),
        }
        world.history.armed.update(name for name, is_armed in armed.items() if is_armed)

    def _ends_in_time(self, host: Host, d: Decided) -> None:
        world = self._world
        since = max(world.quiet.whole_ms, world.quiet.disturbed_ms.get(d.group, 0))
        claims = self._claims.setdefault(d.group, collections.deque(maxlen=CLAIMS_MAX))
        claims.append(world.now)
        limit = MOVES_EACH * len(world.hosts) + MOVES_MORE
        if any(h.group_of(address) == d.group for h in world.hosts.values() for address in h.kernel.refuses):
            limit += len(world.hosts) * (RETRIES + max(0, world.now - since) // BACKOFF_MS)
        if sum(at > since for at in claims) > limit:
            self._fail(
                "moves come to an end",
                "a planned move needs a target that is strictly better, so that a group does not move back and forth",
                f"{host.name} owns {d.group} ({d.reason}), the claim after {limit} others since {since}",
            )

    def _is_really_silent(self, host: Host, d: Decided) -> None:
        world, peer = self._world, self._world.hosts.get(d.peer or "")
        if peer is None or not peer.runs:
            return
        if d.reason is Reason.FAST_TAKEOVER and excuses.replies_may_be_late(world, host, world.now):
            return
        window_ms = 2 * bounds.of(world).settled_ms
        steady = min(
            world.now - peer.up_ms, world.now - host.up_ms, world.now - world.network.lost_ms(peer.name, host.name)
        )
        if steady > window_ms and world.now - world.quiet.whole_ms > window_ms:
            self._fail(
                "no false death",
                "a member is dead only if no member that is heard has heard it within its dead interval",
                f"{host.name} took {d.group} over from {peer.name}, which runs and of which nothing was lost",
            )

    def announced(self, host: Host, addresses: Iterable[Address]) -> None:
        """Check that only the owner announces an address."""
        assert host.node is not None
        for address in addresses:
            self._announced_ms[address, host.name] = self._world.now
            # By the configuration that the daemon uses: a newer one can name another group.
            name = host.group_of(address) or self._world.group_of(address)
            state = self._world.history.states.get(name or "", {}).get(host.name)
            if state not in (State.OWNER, State.ASKING) and name is not None:
                self._fail(
                    "only the owner announces",
                    "only the owner announces an address; in a handover, the old owner announces nothing",
                    f"{host.name} announces {address.ip} as {state.name if state is not None else 'nobody'}",
                )

    def holders_changed(self, address: Address, before: frozenset[str]) -> None:
        """Check a change of the holders of an address."""
        world = self._world
        name = world.group_of(address)
        self._to_announce.pop(address, None)
        if name is None:
            return
        holders = world.holders(address)
        if holders and address in world.strangers and world.hosts[min(holders)].config.asks_first:
            self._is_not_taken_from_another_host(address, name, holders)
        held_last = self._alone.get(address)
        self._alone[address] = holders or held_last
        if len(holders) == 1 and holders != held_last and all(world.hosts[h].runs for h in before):
            self._expect_announcement(address, next(iter(holders)))
        if holders:
            return
        quiet = self._quiet(name, bounds.of(world).settled_ms)
        for last in before:
            host = world.hosts[last]
            reason = host.last_reason.get(name)
            yields = world.history.states[name].get(last) not in OWNING
            if yields and (self._is_kept_no_longer(address, name, host) or was_unnamed(world, host, address)):
                continue
            if address in host.kernel.refuses:
                continue  # for example, an address that moves to another group: its reason is that of the old group
            if not quiet and self._is_edited_during_a_move(address, host):
                continue
            given = reason is Reason.HANDED_OVER and self._taker_runs(name, last)
            if not yields and (host.writes_late or address in host.kernel.newer_than_fence):
                continue  # docs/protocol.md, section 24
            if host.runs and (quiet or (yields and (given or reason in SOFT))):
                self._fail(
                    "never dark on purpose",
                    "in a voluntary move, some member holds the address at every moment",
                    f"nobody holds {address.ip}: {last} removed it ({reason})",
                )

    def _is_edited_during_a_move(self, address: Address, giver: Host) -> bool:
        """Return whether a recently edited address was handed to a member with another configuration (section 24)."""
        world = self._world
        givings = (g for moves in world.history.givings.values() for g in moves if g.giver == giver.name)
        recent = [g for g in givings if world.now - g.at_ms <= bounds.of(world).validity_ms]
        edited = (
            world.now - world.edited_ms.get(address, -NEVER) <= giver.config.init_dead_ms + bounds.of(world).placed_ms
        )
        return edited and any(world.quiet.same_ms >= g.at_ms - bounds.of(world).keepalive_ms for g in recent)

    def _is_not_taken_from_another_host(self, address: Address, name: str, holders: set[str]) -> None:
        """An address that no member has held stays with the host that has it."""
        world = self._world
        if any(held for _, held in list(world.history.spans[address])[:-1]):
            return
        if not all(never_heard_old_owner(world, world.hosts[holder], name) for holder in holders):
            self._fail(
                "a stranger keeps its address",
                "an owner does not add an address that no member has held while another host answers for it",
                f"{holders} hold {address.ip}",
            )

    def _is_kept_no_longer(self, address: Address, name: str, keeper: Host) -> bool:
        """Return whether [SKEW-10] ended: its time is over, or the keeper lost its group or the new owner."""
        network, kept_ms = self._world.network, self._world.history.kept_ms(address, keeper.name)
        if kept_ms is None or not gives_up(self._world, keeper, address):
            return False
        limit_ms = keeper.config.init_dead_ms + keeper.config.dead_ms
        if kept_ms - self._world.edited_ms.get(address, NEVER) >= limit_ms - bounds.of(self._world).drift(limit_ms):
            return True
        lost = (d for at_ms, d in keeper.decisions if at_ms == kept_ms and d.after in (State.YIELDING, State.SUSPENDED))
        if any(d.reason is not Reason.REMOVED for d in lost):
            return True
        owners = [o for o in self._world.history.claiming_hosts(name) if o != keeper.name]
        return any(
            not network.hears(keeper.name, o) or network.pairs[o, keeper.name].was_cut_ms >= kept_ms for o in owners
        )

    def _taker_runs(self, name: str, giver: str) -> bool:
        """Return whether the target has run since the handover, with a link and a kernel that accepts the addresses."""
        giving = next((g for g in reversed(self._world.history.givings[name]) if g.giver == giver), None)
        taker = self._world.hosts.get(giving.target or "") if giving is not None else None
        if giving is None or taker is None or not taker.runs or max(taker.up_ms, taker.robbed_ms) > giving.at_ms:
            return False
        if self._restored_ms.get(giver, 0) > giving.at_ms:
            return False  # the giver was restored from a snapshot, and completes a handover that is long over
        if taker.last_reason.get(name) is Reason.LINK_LOST and not self._world.network.hears(giver, taker.name):
            return False  # it lost its link during the takeover, and cannot notify the old owner
        if taker.last_reason.get(name) is Reason.MAINTENANCE and taker.name in self._world.groups[name].maintenance:
            return False  # it must release the group, and the old owner's slow kernel is only the last to remove it
        return taker.kernel.refuses.isdisjoint(self._world.groups[name].addresses)

    def spoke(self, host: Host, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> None:
        """Check that a frame is true and agrees with earlier ones."""
        assert host.node is not None
        config = host.node.config
        for data in next(iter(datagrams.values()), ()):
            frame = wire.unseal(data, config.cluster_id, config.keyring)
            if isinstance(frame, wire.Frame):
                self._frame_checks.check_frame(self._world, host, frame)

    def asked(self, host: Host) -> None:
        """Check a question to the witness."""
        world, limits = self._world, bounds.of(self._world)
        quiet_ms = min(world.now - t for t in (world.quiet.whole_ms, *world.quiet.disturbed_ms.values()))
        if quiet_ms > limits.settled_ms + limits.dead_ms and not world.network.weather.late_ms:
            self._fail(
                "a quiet cluster must not ask the witness",
                "while all members hear each other, nothing is written to the API server",
                f"{host.name} asks the witness; nothing has happened for {quiet_ms} ms",
            )

    def restored(self, host: Host) -> None:
        """Forget the statements of a machine that was restored to an earlier state."""
        self._frame_checks.forget(host.name)
        self._restored_ms[host.name] = self._world.now

    def stepped(self, host: Host, at_ms: int) -> None:
        """Check a node after one of its steps."""
        node = host.node
        assert node is not None
        if node.deadline <= at_ms:
            self._fail(
                "deadline ahead", "`deadline > now` after every step", f"{host.name}: {node.deadline} <= {at_ms}"
            )
        self._tables.count_step(node)

    # -- helper functions

    def _quiet(self, group: str, bound_ms: int) -> bool:
        world = self._world
        if world.history.damped(group, bound_ms + world.replay_delay_ms):
            return False  # a member that backed off may get its group back
        return world.now - world.quiet.quiet_since(group) > bound_ms + world.replay_delay_ms
