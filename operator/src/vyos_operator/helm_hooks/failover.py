"""The failover test of `helm test`: creates a VyosCluster, moves its group to the other router, and removes it.

It shows that heartbeats arrive, that both kernels accept the address, and that only the owner answers for it. The
chart's default is a single address of a documentation range (RFC 5737), so that nothing is routed to it.
"""

from __future__ import annotations

import asyncio
import dataclasses
import secrets
import time
from collections.abc import Callable
from typing import Any

from vyos_operator.kube.kube_client import KubeClient, NotFound
from vyos_operator.kube.resources import CLUSTERS, PODS
from vyos_operator.kube.workqueue import Outage, Retry

KEEPALIVE, DEAD, INIT_DEAD = "200ms", "3s", "5s"
"""As in examples/demo.yaml: short, but long enough for a busy node."""
GROUP = "test"
WAIT_S, REMOVE_S = 50.0, 20.0
"""The time for each step, and for the removal. A pod has 30 s to stop."""
ASKED_S = 10.0
"""The time that a standby needs to check the address twice and report the result (daemon/lan/prober.py)."""
POLL_S = 0.2

Body = dict[str, Any]
Echo = Callable[[str], None]


class Failed(Exception):
    """A step of the test failed."""


@dataclasses.dataclass(frozen=True, slots=True)
class Trial:
    """The test cluster."""

    name: str
    interface: str
    address: str
    nodes: tuple[str, str]

    def manifest(self) -> Body:
        """Build the VyosCluster, with a new secret."""
        first, second = self.nodes
        group = {"name": GROUP, "primary": first, "secondaries": [second], "services": [self.service]}
        return {
            **CLUSTERS.type_meta,
            "metadata": {"name": self.name},
            "spec": {
                "interfaces": [self.interface],
                "keepaliveInterval": KEEPALIVE,
                "deadInterval": DEAD,
                "monitorDeadInterval": DEAD,
                "initDeadInterval": INIT_DEAD,
                "preSharedSecret": {"value": secrets.token_urlsafe(32)},
                "groups": [group],
            },
        }

    @property
    def service(self) -> str:
        """The address and its interface, as in a spec."""
        return f"{self.address}/{self.interface}"


async def two_nodes(api: KubeClient, namespace: str) -> tuple[str, str]:
    """Return the first two nodes with a ready agent. Raises Failed, ApiError or Unreachable."""
    query = {"labelSelector": PODS.label_selector}
    pods = (await api.request("GET", PODS.path(namespace), query, what=f"list of pods in {namespace}"))["items"]
    found = sorted({pod["spec"].get("nodeName", "") for pod in pods if _ready(pod)} - {""})
    if len(found) < 2:
        raise Failed(f"the test needs two routers; agents are ready on: {', '.join(found) or 'none'}")
    return found[0], found[1]


async def move(api: KubeClient, trial: Trial, echo: Echo, wait_s: float = WAIT_S) -> None:
    """Run the test, and remove the cluster in any case. Raises Failed, ApiError or Unreachable."""
    await _remove(api, trial)  # left over from a killed run
    try:
        await api.request("POST", CLUSTERS.path(), body=trial.manifest(), what=f"creation of {trial.name}")
        before = await _owned(api, trial, "own", lambda owner, _: owner is not None, wait_s)
        echo(f"{before} owns {trial.service}")
        (other,) = set(trial.nodes) - {before}
        at_s = time.monotonic()
        await _maintain(api, trial, before)
        await _owned(api, trial, f"move to {other}", lambda owner, _: owner == other, wait_s)
        echo(f"{other} took over {(time.monotonic() - at_s) * 1000:.0f} ms after {before} was put into maintenance")
        await asyncio.sleep(min(wait_s, ASKED_S))
        await _owned(api, trial, "be verified", lambda owner, verified: owner == other and verified, wait_s)
        echo(f"only {other} answers for {trial.address} on the LAN")
    except (Retry, Failed, asyncio.CancelledError) as first:
        try:
            await _remove(api, trial)
        except (Retry, Failed) as second:
            raise Failed(f"{first or 'interrupted'}; and {second}") from None
        raise
    await _remove(api, trial)


async def _maintain(api: KubeClient, trial: Trial, node: str) -> None:
    groups = trial.manifest()["spec"]["groups"]
    body = {"spec": {"groups": [groups[0] | {"maintenance": [node]}]}}
    where = CLUSTERS.path(name=trial.name)
    await api.request(
        "PATCH", where, body=body, content_type="application/merge-patch+json", what=f"patch of {trial.name}"
    )


async def _owned(
    api: KubeClient, trial: Trial, what: str, done: Callable[[str | None, bool], bool], wait_s: float
) -> str:
    """Wait until `done(owner, verified)` holds, and return the owner."""
    end_s = time.monotonic() + wait_s
    while True:
        try:
            found = await api.request("GET", CLUSTERS.path(name=trial.name), what=f"look at {trial.name}")
        except Outage:  # short outages are ignored; the timeout limits long ones
            found = {}
        status = found.get("status") or {}
        conditions = {c["type"]: c for c in status.get("conditions") or ()}
        owner = next((g.get("owner") for g in status.get("groups") or () if g["name"] == GROUP), None)
        if done(owner, (conditions.get("Verified") or {}).get("status") == "True"):
            return str(owner)
        if time.monotonic() > end_s:
            states = [f"{c['type']}={c['status']} {c['reason']}: {c['message']}" for c in conditions.values()]
            raise Failed(
                f"{trial.service} did not {what} within {wait_s:.0f} s; {'; '.join(states) or 'no conditions'}"
            )
        await asyncio.sleep(POLL_S)


async def _remove(api: KubeClient, trial: Trial) -> None:
    path, end_s = CLUSTERS.path(name=trial.name), time.monotonic() + REMOVE_S
    while True:
        try:
            await api.request("DELETE", path, what=f"delete of {trial.name}")
        except NotFound:
            return
        except Outage:
            pass
        if time.monotonic() > end_s:
            raise Failed(f"VyosCluster {trial.name} is still there; delete it by hand")
        await asyncio.sleep(POLL_S)


def _ready(pod: Body) -> bool:
    conditions = pod.get("status", {}).get("conditions") or ()
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)
