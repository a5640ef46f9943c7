"""Changes of the specification of a running cluster. Some members receive them late.

`@kind(name, draw, weight=...)` registers a function as a kind of fault. A random schedule picks a kind in proportion to
its weight, and calls `draw` for the arguments, which are strings. The function returns whether the fault was possible
in the current state. Most faults schedule their own end.

Each edit states which groups it *may move*. The simulator reports a move of any other group as a violation, unless
another fault explains it. For example, `maintenance(driver, "lan", "r1", "5000")` lasts 5 s, and may move only "lan".
"""

from __future__ import annotations

import dataclasses
import functools
import random
from collections.abc import Callable, Iterable
from typing import Any

from msgspec import structs

from sim.build import check
from sim.faults.driver import Driver, Spec
from sim.faults.kinds import Args, Shape, for_host, host, kind
from vyos_agent.core.model import Keyring
from vyos_api.agent.node_config import Address, Group
from vyos_api.lease_timing import min_quorum_dead_ms
from vyos_api.states import Fence, Quorum

Change = Callable[[Spec], Spec]
ALL_GROUPS = None
"""The value of `may_move` for an edit that may move any group."""


@kind("no-config", lambda rng, shape: (host(rng, shape), str(4 * shape.draw_ms(rng))), weight=5)
def no_config(driver: Driver, name: str, for_ms: str) -> bool:
    """Deliver no configuration to one member, as during an API outage."""
    if name in driver.deprived:
        return False
    driver.deprived.add(name)

    def over() -> None:
        driver.deprived.discard(name)
        driver.may_move()  # Moves need the same generation on both members, so that delayed moves may happen now.
        driver.deliver_config(driver.host(name))

    driver.end_later(int(for_ms), over)
    return True


def _on_group(rng: random.Random, shape: Shape) -> Args:
    return rng.choice(shape.groups), host(rng, shape), str(2 * shape.draw_ms(rng))


@kind("maintenance", _on_group)
def maintenance(driver: Driver, group: str, name: str, for_ms: str) -> bool:
    """Set a member to maintenance in a group."""
    edited = driver.world.groups.get(group)
    if edited is None or name in edited.maintenance:
        return False

    def enter(g: Group) -> Group:
        return structs.replace(g, maintenance=(*g.maintenance, name))

    def leave(g: Group) -> Group:
        return structs.replace(g, maintenance=tuple(m for m in g.maintenance if m != name))

    _publish(driver, driver.with_group(group, enter), may_move=[group])
    driver.end_later(int(for_ms), lambda: _publish(driver, driver.with_group(group, leave), may_move=[group]))
    return True


@kind("cordon", for_host, weight=6)
def cordon(driver: Driver, name: str, for_ms: str) -> bool:
    """Cordon a node in a cluster with onCordon: Standby."""
    if name in driver.spec.standby:
        return False
    _publish(driver, lambda s: dataclasses.replace(s, standby=s.standby | {name}), may_move=ALL_GROUPS)
    driver.end_later(
        int(for_ms),
        lambda: _publish(driver, lambda s: dataclasses.replace(s, standby=s.standby - {name}), may_move=ALL_GROUPS),
    )
    return True


@kind("reorder-members", lambda rng, shape: (rng.choice(shape.groups), str(rng.getrandbits(32))), weight=5)
def reorder_members(driver: Driver, group: str, seed: str) -> bool:
    """Change the order of a group's members."""
    rng = random.Random(int(seed))

    def shuffle(g: Group) -> Group:
        return structs.replace(g, members=tuple(rng.sample(g.members, len(g.members))))

    if group not in driver.world.groups:
        return False
    _publish(driver, driver.with_group(group, shuffle), may_move=[group])
    return True


@kind("toggle-failback", lambda rng, shape: (rng.choice(shape.groups),), weight=4)
def toggle_failback(driver: Driver, group: str) -> bool:
    if group not in driver.world.groups:
        return False
    _publish(
        driver,
        driver.with_group(group, lambda g: structs.replace(g, auto_failback=not g.auto_failback)),
        may_move=[group],
    )
    return True


@kind("extra-group", lambda rng, shape: (str(4 * shape.draw_ms(rng)),), weight=5)
def extra_group(driver: Driver, for_ms: str) -> bool:
    """Add a group to the running cluster, and remove it later. This must not affect other groups."""
    if any(g.name == "extra" for g in driver.spec.groups):
        return False
    members = tuple(driver.world.hosts)
    new = Group("extra", members, False, 1000, (Address("192.168.9.9", 24, driver.spec.interfaces[0]),))
    driver.may_move(["extra"])
    _publish(driver, lambda s: dataclasses.replace(s, groups=(*s.groups, new)), may_move=["extra"])

    def remove() -> None:
        _publish(driver, _without_extra_group, may_move=["extra"])

    driver.end_later(int(for_ms), remove)
    return True


def _without_extra_group(spec: Spec) -> Spec:
    return dataclasses.replace(spec, groups=tuple(g for g in spec.groups if g.name != "extra"))


@kind("remove-member", _on_group, weight=5)
def remove_member(driver: Driver, group: str, name: str, for_ms: str) -> bool:
    """Remove a member from a group, and add it again as the last secondary."""
    edited = next((g for g in driver.spec.present if g.name == group), None)
    if edited is None or name not in edited.members or len(edited.members) < 3:
        return False
    voters = {m for g in driver.spec.present if g.name not in (group, "extra") for m in g.members}
    if driver.spec.quorum is not Quorum.NONE and name not in voters:
        return False  # schedules/test_quorum.py has the changes of the voters

    def leave(g: Group) -> Group:
        return structs.replace(g, members=tuple(m for m in g.members if m != name))

    def back(g: Group) -> Group:
        return g if name in g.members else structs.replace(g, members=(*g.members, name))

    _publish(driver, driver.with_group(group, leave), may_move=[group])
    driver.end_later(int(for_ms), lambda: _publish(driver, driver.with_group(group, back), may_move=[group]))
    return True


CLUSTER_EDITS: dict[str, Callable[[Spec, random.Random], dict[str, Any]]] = {
    "intervals": lambda spec, rng: _intervals(spec, rng.choice((20, 25, 50, 80, 120, 200))),
    "dead-interval": lambda spec, rng: {"dead_ms": min(29_000, int(spec.keepalive_ms * rng.choice((2.1, 3, 4, 6))))},
    "keepalive-interval": lambda spec, rng: {"keepalive_ms": max(10, int(spec.dead_ms / rng.choice((2.1, 3, 4, 6))))},
    "init-dead-interval": lambda spec, rng: {"init_dead_ms": rng.choice((29_000, 40_000))},
    "announcements": lambda spec, rng: {"announcements": (rng.randint(1, 8), rng.choice((50, 400)), 10_000)},
    "fence": lambda spec, rng: {"fence": rng.choice([fence for fence in Fence if fence is not spec.fence])},
    "conflict-policy": lambda spec, rng: {"asks_first": not spec.asks_first},
    "quorum": lambda spec, rng: {"quorum": Quorum.WITNESS if spec.quorum is Quorum.NONE else Quorum.NONE},
}
"""Edits that must not move any group, except for the quorum rule. Other kinds of faults edit the remaining fields."""
GROUP_EDITS: dict[str, Callable[[Group, random.Random], dict[str, Any]]] = {
    "failback-delay": lambda group, rng: {"failback_delay_ms": rng.choice((0, 500, 3_000))},
    "monitors": lambda group, rng: {"monitors": group.monitors[1:] if group.monitors else ("192.0.2.1",)},
    "checks": lambda group, rng: {"checks": () if group.checks else (check(releases=rng.random() < 0.5),)},
    "units": lambda group, rng: {"units": (*group.units[rng.randrange(2) :], f"{group.name}-added.service")},
}


def _intervals(spec: Spec, percent: int) -> dict[str, Any]:
    keepalive_ms = max(min(20, spec.keepalive_ms), spec.keepalive_ms * percent // 100)
    return {"keepalive_ms": keepalive_ms, "dead_ms": min(29_000, spec.dead_ms * keepalive_ms // spec.keepalive_ms)}


def _is_valid(spec: Spec) -> bool:
    """Return whether the API accepts the intervals, and a simulated netlink call is short enough for them."""
    lowest_ms = 2 * spec.keepalive_ms + 1 if spec.quorum is Quorum.NONE else min_quorum_dead_ms(spec.keepalive_ms)
    return max(lowest_ms, 30) <= spec.dead_ms <= spec.init_dead_ms


def _edit(rng: random.Random, shape: Shape, fields: Iterable[str]) -> Args:
    return rng.choice(list(fields)), str(rng.getrandbits(16)), str(4 * shape.draw_ms(rng))


@kind("edit", lambda rng, shape: _edit(rng, shape, CLUSTER_EDITS), weight=20)
def edit(driver: Driver, field: str, seed: str, for_ms: str) -> bool:
    """Change a field of the cluster for a while. Each member receives that at a random moment between two frames."""
    changes = CLUSTER_EDITS[field](driver.spec, random.Random(int(seed)))
    before = {name: getattr(driver.spec, name) for name in changes}
    # "-" stands for no group. The intervals and the quorum rule count as one field, because they constrain each other.
    key = "-", "intervals" if "interval" in field or field == "quorum" else field
    if not _is_valid(dataclasses.replace(driver.spec, **changes)):
        return False
    may_move: list[str] | None = ALL_GROUPS if field == "quorum" else []
    return _for_a_while(driver, key, int(for_ms), may_move, *(_with(fields) for fields in (changes, before)))


@kind("edit-group", lambda rng, shape: (rng.choice(shape.groups), *_edit(rng, shape, GROUP_EDITS)), weight=10)
def edit_group(driver: Driver, group: str, field: str, seed: str, for_ms: str) -> bool:
    """Change a field of one group for a while. This must not affect other groups."""
    edited = next(g for g in driver.spec.groups if g.name == group)
    changes = GROUP_EDITS[field](edited, random.Random(int(seed)))
    before = {name: getattr(edited, name) for name in changes}
    edits = (driver.with_group(group, functools.partial(structs.replace, **fields)) for fields in (changes, before))
    return _for_a_while(driver, (group, field), int(for_ms), [group], *edits)


@kind("rename-group", lambda rng, shape: (rng.choice(shape.groups), str(4 * shape.draw_ms(rng))), weight=6)
def rename_group(driver: Driver, group: str, for_ms: str) -> bool:
    """Give a group another name, and later its old one. Its addresses and units stay the same."""

    def rename(spec: Spec) -> Spec:
        return dataclasses.replace(spec, renamed=spec.renamed ^ {group})

    return _for_a_while(driver, (group, "name"), int(for_ms), [group], rename, rename)


def _with(changes: dict[str, Any]) -> Change:
    return lambda spec: dataclasses.replace(spec, **changes)


def _for_a_while(
    driver: Driver, field: tuple[str, str], for_ms: int, may_move: list[str] | None, change: Change, undo: Change
) -> bool:
    """Publish `change` now and `undo` later, unless `field`, a group and a field name, is already being edited."""
    if field in driver.edited:
        return False

    def over() -> None:
        driver.edited.discard(field)
        _publish(driver, undo, may_move=may_move)

    driver.edited.add(field)
    _publish(driver, change, may_move=may_move)
    driver.end_later(for_ms, over)
    return True


@kind("rotate-key", lambda rng, shape: (str(rng.getrandbits(64)),), weight=5)
def rotate_key(driver: Driver, seed: str) -> bool:
    """Replace the secret: all members accept both keys, then send with the new one, then drop the old one."""
    if driver.rotating or driver.deprived:
        return False
    driver.rotating = True
    old = driver.spec.keyring
    new_id = old.send_id % 255 + 1
    new_key = random.Random(int(seed)).randbytes(32)
    stages = [
        Keyring(old.send_id, {**old.keys, new_id: new_key}),
        Keyring(new_id, {**old.keys, new_id: new_key}),
        Keyring(new_id, {new_id: new_key}),
    ]

    def stage() -> None:
        if any(h.seen_generation != driver.spec.generation for h in driver.world.hosts.values()):
            driver.end_later(500, stage)  # the operator waits until every member has acknowledged the previous step
            return
        if not stages:
            driver.rotating = False
            return
        keyring = stages.pop(0)
        driver.publish(lambda s: dataclasses.replace(s, keyring=keyring))
        driver.end_later(500, stage)

    driver.end_later(1, stage)
    return True


@kind("move-address", lambda rng, shape: tuple(rng.choices(shape.groups, k=2)), weight=8)
def move_address(driver: Driver, source: str, target: str) -> bool:
    """Move the last address of one group to another group."""
    groups = {g.name: g for g in driver.spec.groups}
    if source == target or not (groups[source].addresses and groups[target].addresses):
        return False
    stays, moved = groups[source].addresses[:-1], groups[source].addresses[-1:]
    kept, back = groups[target].addresses, groups[target].addresses[:0]
    if not stays:  # the source would have no address left, so it gets the target's last one
        kept, back = kept[:-1], kept[-1:]
    addresses = {source: (*stays, *back), target: (*kept, *moved)}

    def move(spec: Spec) -> Spec:
        return dataclasses.replace(
            spec,
            groups=tuple(structs.replace(g, addresses=addresses.get(g.name, g.addresses)) for g in spec.groups),
        )

    _publish(driver, move, may_move=[source, target])
    return True


def _on_addresses(rng: random.Random, shape: Shape) -> Args:
    return rng.choice(shape.groups), str(4 * shape.draw_ms(rng))


@kind("add-address", lambda rng, shape: (*_on_addresses(rng, shape), rng.choice(shape.interfaces)), weight=8)
def add_address(driver: Driver, group: str, for_ms: str, interface: str) -> bool:
    """Add an address that no group had before, and remove it later from the group that has it then.

    If members ask the LAN before they use a new address, another host has every second one at first.
    """
    driver.added_addresses += 1
    number = driver.added_addresses
    new = Address(f"10.1.{number // 250}.{1 + number % 250}", 16, interface)
    if driver.spec.asks_first and number % 2:
        driver.world.strangers.add(new)
        driver.end_later(int(for_ms) // 2, lambda: driver.world.strangers.discard(new))
    _publish(
        driver, driver.with_group(group, lambda g: structs.replace(g, addresses=(*g.addresses, new))), may_move=[group]
    )

    def remove(g: Group) -> Group:
        return structs.replace(g, addresses=tuple(kept for kept in g.addresses if kept != new) or g.addresses)

    def over() -> None:
        groups = tuple(remove(g) for g in driver.spec.groups)
        changed = [g.name for g, old in zip(groups, driver.spec.groups, strict=True) if g != old]
        _publish(driver, lambda s: dataclasses.replace(s, groups=groups), may_move=changed)

    driver.end_later(int(for_ms), over)
    return True


@kind("remove-address", _on_addresses, weight=8)
def remove_address(driver: Driver, group: str, for_ms: str) -> bool:
    """Remove an address from a group with several, and add it again later."""
    addresses = next(g.addresses for g in driver.spec.groups if g.name == group)
    if len(addresses) < 2:
        return False
    *others, last = addresses
    _publish(driver, driver.with_group(group, lambda g: structs.replace(g, addresses=tuple(others))), may_move=[group])

    def back(g: Group) -> Group:
        return structs.replace(g, addresses=(*g.addresses, last))

    driver.end_later(int(for_ms), lambda: _publish(driver, driver.with_group(group, back), may_move=[group]))
    return True


@kind("remove-group", _on_addresses, weight=8)
def remove_group(driver: Driver, group: str, for_ms: str) -> bool:
    """Remove a group, and add it again later."""
    others = {m for g in driver.spec.present if g.name not in (group, "extra") for m in g.members}
    if group in driver.spec.removed or not others.issuperset(driver.world.hosts):
        return False
    _publish(driver, lambda s: dataclasses.replace(s, removed=s.removed | {group}), may_move=[group])
    driver.end_later(
        int(for_ms),
        lambda: _publish(driver, lambda s: dataclasses.replace(s, removed=s.removed - {group}), may_move=[group]),
    )
    return True


def _late(rng: random.Random, shape: Shape) -> Args:
    return host(rng, shape), str(2 * shape.draw_ms(rng))


@kind("move-port", lambda rng, shape: (str(rng.randint(694, 697)), *_late(rng, shape)), weight=5)
def move_port(driver: Driver, port: str, name: str, late_ms: str) -> bool:
    """Another port, or multicast group, of which one member learns late. Nothing may move."""
    if int(port) == driver.spec.port:
        return False
    return driver.publish_transport_change(lambda s: dataclasses.replace(s, port=int(port)), {name: int(late_ms)})


INTERFACES = (("eth0",), ("eth1",), ("eth0", "eth1"), ("eth1", "eth0"))


@kind("move-interfaces", lambda rng, shape: (",".join(rng.choice(INTERFACES)), *_late(rng, shape)), weight=5)
def move_interfaces(driver: Driver, interfaces: str, name: str, late_ms: str) -> bool:
    """Other heartbeat interfaces, of which one member learns late. Nothing may move."""
    new = tuple(interfaces.split(","))
    if new == driver.spec.interfaces:
        return False
    return driver.publish_transport_change(lambda s: dataclasses.replace(s, interfaces=new), {name: int(late_ms)})


@kind("new-secret", lambda rng, shape: (str(rng.getrandbits(64)), *_late(rng, shape)), weight=5)
def new_secret(driver: Driver, seed: str, name: str, late_ms: str) -> bool:
    """Another pre-shared secret in the members' files, with no steps between, of which one member learns late."""
    if driver.rotating:
        return False
    keyring = Keyring(
        driver.spec.keyring.send_id, {driver.spec.keyring.send_id: random.Random(int(seed)).randbytes(32)}
    )
    return driver.publish_transport_change(lambda s: dataclasses.replace(s, keyring=keyring), {name: int(late_ms)})


def _publish(driver: Driver, change: Change, *, may_move: list[str] | None) -> None:
    """Publish an edit, and permit moves of the groups in `may_move` until the cluster has settled."""
    driver.may_move(may_move)
    driver.publish(change)
    # The edit reaches the last member a little later, so the time to settle begins again then.
    driver.end_later(driver.latest_ms + 100, lambda: driver.may_move(may_move))
