"""Functions that the schedules share: start a cluster, reconfigure it, and query what happened."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from sim.build import SHARED, config, group
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_agent.core.model import Config
from vyos_api.agent.node_config import Group
from vyos_api.states import Force, Reason, State

D, K = 3000, 500
UNITS = ("named.service", "ssh.service")
VALIDITY_MS = max(4 * K, 500)


def cluster(
    members: Sequence[str] = "ab",
    *,
    groups: Iterable[Group] | None = None,
    seed: int = 1,
    delay_ms: tuple[int, int] = (0, 2),
    settle: bool = True,
    check: bool = True,
    interfaces: tuple[str, ...] = ("eth0",),
    guarded: bool = False,
    **settings: Any,
) -> World:
    """Start a cluster, and (with `settle`) run it until its third dead interval. `guarded`: daemons have guardians."""
    names = {
        k: settings.pop(k)
        for k in ("auto_failback", "monitors", "units", "maintenance", "checks", "objects", "syncs")
        if k in settings
    }
    shared = list(groups) if groups is not None else [group(members=members, **names)]
    configs = [config(m, shared, interfaces=interfaces, **settings) for m in members]
    world = World(configs, seed=seed, delay_ms=delay_ms, check=check)
    for host in world.hosts.values():
        host.guarded = guarded
    world.start()
    if settle:
        world.run(2 * configs[0].dead_ms)
    return world


def reconfigure(world: World, name: str, *, port: int | None = None, **changes: Any) -> Config:
    """Give one member a changed configuration with the next generation."""
    host = world.hosts[name]
    old = host.config
    new = dataclasses.replace(old, **{"generation": old.generation + 1, **changes})
    before = {g.name: g for g in old.groups}
    world.quiet.may_move(
        [g.name for g in (*old.groups, *new.groups) if before.get(g.name) != g or new.standby != old.standby]
    )
    host.configure(new, port)
    return new


def cordon(world: World, cordoned: str = "b") -> World:
    """Cordon exactly these members, and let the cluster react."""
    for name in world.hosts:
        reconfigure(world, name, standby=name in cordoned)
    world.run(D)
    return world


def plug(world: World, name: str, *, up: bool, interface: str = SHARED.interface or "") -> None:
    """Plug a member's cable in, or pull it."""
    (world.links_without_carrier.discard if up else world.links_without_carrier.add)((name, interface))
    world.hosts[name].kernel.set_carrier(interface, up=up)


MOTIVES = {
    "sigterm": Reason.LEAVING,
    "force standby": Reason.HANDOVER_REQUESTED,
    "force active": Reason.HANDOVER_REQUESTED,
    "maintenance": Reason.MAINTENANCE,
    "cordon": Reason.CORDONED,
    "monitors": Reason.MONITORS_LOST,
}
"""Why an owner hands its group over, with the reason that it reports."""


def hand_over(world: World, motive: str, *, gap_ms: int = K) -> None:
    """Give member a this motive to hand over its only group. Members get a new configuration `gap_ms` apart, a last."""
    a = world.hosts["a"]
    (shared,) = a.config.groups
    match motive:
        case "sigterm":
            a.terminate()
        case "force standby":
            a.feed(Forced(Force.STANDBY))
        case "force active":
            world.hosts["b"].feed(Forced(Force.ACTIVE, shared.name))
        case "monitors":
            a.reaches({shared.monitors[0]: False})
        case "maintenance" | "cordon":
            groups = (msgspec.structs.replace(shared, maintenance=("a",)),)
            for name in reversed(list(world.hosts)):
                changes = {"groups": groups} if motive == "maintenance" else {"standby": name == "a"}
                reconfigure(world, name, **changes)
                world.run(gap_ms)
        case _:
            raise AssertionError(motive)
    world.quiet.may_move(None)


def moves(world: World, since: int = 0) -> list[tuple[int, str, Reason]]:
    """Return (time, host, reason) of each change to the state Owner."""
    return sorted(
        (at, host.name, d.reason)
        for host in world.hosts.values()
        for at, d in host.decisions
        if at >= since and d.after is State.OWNER and d.before in (State.STANDBY, State.LISTENING)
    )


def reasons(world: World, name: str, since: int = 0) -> list[Reason]:
    """Return the reasons of a host's state changes, in order."""
    return [d.reason for at, d in world.hosts[name].decisions if at >= since]


def transcript(world: World) -> str:
    """Return the log of the run, for assertion messages."""
    return "\n".join(world.log)
