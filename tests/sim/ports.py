"""Small sites whose ports lose frames with their carriers up. eth0 is the LAN, and eth1 the direct cable."""

from __future__ import annotations

from typing import Any

import msgspec

from sim.build import SHARED, group
from sim.cluster import cluster, moves
from sim.world import World
from vyos_api.agent.node_config import Address
from vyos_api.states import Fence

FAULTS = {"silent": (1.0, 1.0), "no-tx": (1.0, 0.0), "no-rx": (0.0, 1.0), "loss": (0.5, 0.5)}
LIMIT_MS = 15_000
DEFAULT_DEAD_MS = 20_000
HOSTS = [f"192.168.0.{number}" for number in range(50, 60)]


def site(members: str = "ab", neighbors: int = 3, **settings: Any) -> World:
    # The invariants allow no move without a fault that they know.
    world = cluster(members, interfaces=("eth0", "eth1"), check=False, **settings)
    connect(world, HOSTS[:neighbors])
    return world


def smallest(*, neighbors: int = 3, **settings: Any) -> World:
    """Return a pair with one link, and with the defaults of the manifest."""
    defaults = {"keepalive_ms": 5_000, "dead_ms": DEFAULT_DEAD_MS, "init_dead_ms": 30_000, "fence": Fence.NONE}
    world = cluster(check=False, guarded=True, **defaults | settings)
    connect(world, HOSTS[:neighbors])
    return world


def new_owners(world: World, since_ms: int) -> str:
    return "".join(name for _, name, _ in moves(world, since_ms))


def connect(world: World, hosts: list[str]) -> None:
    """Let exactly these hosts be on the LAN, and ask for the gateway."""
    world.neighbors.hosts["eth0"] = hosts
    for host in hosts:
        world.neighbors.resolve(host, SHARED)


def run(world: World, for_ms: int = LIMIT_MS, **faults: str) -> str:
    """Give the LAN ports of exactly these members a fault. Returns the members that have got the group in this time."""
    since_ms = world.now
    world.network.port_loss = {(name, "eth0"): FAULTS[kind] for name, kind in faults.items()}
    world.run(for_ms)
    return new_owners(world, since_ms)


def damaged(world: World) -> str:
    return "".join(name for name, host in world.hosts.items() if host.node and host.node.report().damaged_ports["g"])


def reported(world: World) -> set[str]:
    reports = {name: host.node.report() for name, host in world.hosts.items() if host.node}
    return {
        f"{name} {link} {problem}" for name in reports for (link, _), problem in reports[name].link_problems.items()
    }


GUESTS, GUEST = Address("10.3.0.1", 24, "eth2"), "10.3.0.50"


def with_guests(**fields: Any) -> World:
    """Return a pair with a second LAN, on which the members have neither heartbeats nor addresses of their own."""
    shared = msgspec.structs.replace(group(**fields), addresses=(SHARED, GUESTS))
    world = site(groups=[shared])
    world.neighbors.unnumbered.add("eth2")
    world.neighbors.hosts["eth2"] = [GUEST]
    world.neighbors.resolve(GUEST, GUESTS)
    return world


def silence(world: World, name: str, for_ms: int) -> str:
    """Let a member's port to the guests lose all frames. Returns the members that have got the group in this time."""
    since_ms = world.now
    world.network.port_loss[name, "eth2"] = FAULTS["silent"]
    world.run(for_ms)
    return new_owners(world, since_ms)
