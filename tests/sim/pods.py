"""Pods of Services with externalTrafficPolicy Local that come and go, watched by the product's own checks."""

from __future__ import annotations

import asyncio
import types
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple
from unittest import mock

from sim.build import group
from sim.cluster import cluster
from sim.machine import surroundings
from sim.machine.host import Host
from sim.ports import new_owners
from sim.world import World
from vyos_agent.daemon.health.checks import ClusterChecks
from vyos_api import service_checks
from vyos_api.agent.node_config import Check, HttpProbe

STEP_MS = 500

Schedule = Callable[[str, float], bool]
"""Whether a member has a ready pod at a time in seconds. The time is negative while the cluster starts."""


class Outcome(NamedTuple):
    moves: int
    lost_s: float
    """For how long the owner had no pod that serves, although a member had a ready one."""
    world: World


class _Checks:
    """Runs the product's checks in the simulated daemon's event loop, instead of in a thread."""

    def __init__(self, host: Host) -> None:
        self.services = types.SimpleNamespace(is_systemd_busy=lambda: False)

    def open(self, cluster: str, on_result: Any) -> ClusterChecks:
        self.heartbeats = asyncio.get_running_loop()
        return ClusterChecks(self, cluster, on_result)  # type: ignore[arg-type]  # this class stands in for Checks

    def post(self, action: Callable[..., None], *arguments: object) -> None:
        self.heartbeats.call_soon(action, *arguments)

    async def close(self) -> None:
        pass


def play(
    has_pod: Schedule, duration_s: int, *, pre_stop_s: int = 0, members: Sequence[str] = "ab", **settings: Any
) -> Outcome:
    """Run a cluster with one Service. A pod serves for `pre_stop_s` after it has stopped being ready."""
    at_s = -1.0

    def probe_of(checks: ClusterChecks, group: str, spec: Check, node: str) -> Callable[[], Any]:
        async def ask_kube_proxy() -> str:
            return "" if has_pod(node, at_s) else "status 503"

        return ask_kube_proxy

    check = Check(service_checks.name("default/web"), HttpProbe("127.0.0.1", 1, "/", "localhost"), 1000, 1000, 2, 2)
    shared = group(members=tuple(members), checks=[check], **settings)
    with mock.patch.object(surroundings, "Checks", _Checks), mock.patch.object(ClusterChecks, "_probe", probe_of):
        world = cluster(members, groups=[shared], check=False)  # the invariants know only the simulated checks
        began_ms = world.now
        serves_until_s = {member: pre_stop_s + 0.0 for member in members if has_pod(member, at_s)}
        lost_ms = 0
        for at_ms in range(0, duration_s * 1000, STEP_MS):
            at_s = at_ms / 1000
            world.run(STEP_MS)
            ready = [member for member in members if has_pod(member, at_s)]
            serves_until_s |= dict.fromkeys(ready, at_s + pre_stop_s)
            if ready and not any(at_s <= serves_until_s.get(owner, -1) for owner in world.holders()):
                lost_ms += STEP_MS
    return Outcome(len(new_owners(world, began_ms)), lost_ms / 1000, world)
