"""Plans the pod condition that the admission policy enforces. Pure.

The policy does not let the DaemonSet controller delete a pod that has CONDITION. `decision` chooses these pods for each
cluster, and `plan` merges the choices into patches. The pods are those of `pod_reader.trim`.
"""

from __future__ import annotations

import dataclasses
import datetime
import enum
from collections.abc import Collection, Mapping

from vyos_api import names
from vyos_api.runtime.times import milliseconds, timestamp
from vyos_operator.kube.resources import Body

CONDITION = f"{names.GROUP}/Protected"
WAKE_S = 1
WAKE_BUSY_S = 15
"""How often the DaemonSet controller is woken: WAKE_S while all pods are ready, and WAKE_BUSY_S otherwise.

The controller picks a random pod, and backs off for up to 16 minutes if that pod is protected. Any pod change wakes it.
"""


class Protection(enum.StrEnum):
    """The reason of the pod condition that keeps a rollout from replacing an agent."""

    WORKING = "Working"
    """No fault of another member is known."""
    PEER_FAULTY = "PeerFaulty"
    """Another member has reported a fault. The pod records this, because an upgrade also restarts the operator."""
    PEERS_DIFFER = "PeersDiffer"
    """The rulesets or MTUs differ, and this has counted against each router, so a rollout tolerates it (`faults`)."""
    PEER_UNTESTED = "PeerUntested"
    """Another member has failed a forwarding check, which its new agent cannot repeat as a standby."""

    def stricter(self, other: Protection | None) -> Protection:
        """Return the stricter of two protections. The enum lists them from least to most strict."""
        return max(self, other or self, key=list(Protection).index)


@dataclasses.dataclass(frozen=True, slots=True)
class ObservedAgent:
    """The agent on a Node, as far as it matters for a rollout."""

    name: str | None
    """The pod's name; None if the daemon is in a static pod, which no rollout replaces."""
    ready_since: datetime.datetime | None
    outdated: bool = False
    """Whether the DaemonSet controller wants to delete the pod."""
    protection: Protection | None = None


@dataclasses.dataclass(frozen=True, slots=True)
class ProtectionPlan:
    """Changes of the pods' conditions."""

    patches: tuple[Body, ...] = ()
    """Strategic merge patches of pods/status. Each may be sent only after the previous one has succeeded."""
    requeue_s: float | None = None


def plan(
    decisions: Collection[Mapping[str, Protection] | None],
    pods: Mapping[str, Body],
    agents: Collection[ObservedAgent],
    now: datetime.datetime,
) -> ProtectionPlan:
    """Plan the patches of the pods' conditions. Protections are added before any protection is removed.

    `decisions` has the protected pods of each cluster; None if they are not known yet. `pods` are cached pods by name.
    """
    wanted: dict[str, Protection] = {}
    for decision in filter(None, decisions):
        wanted |= {name: protection.stricter(wanted.get(name)) for name, protection in decision.items()}
    present = {agent.name: agent for agent in agents if agent.name}
    if None in decisions or not wanted.keys() <= present.keys():
        # Remove no protection until each cluster has a current decision.
        unprotected = (name for name in wanted if name in present and not present[name].protection)
        return ProtectionPlan(tuple(_patch(pods[name], wanted[name], now) for name in unprotected))
    changed = [name for name, agent in present.items() if agent.protection != wanted.get(name)]
    changed.sort(key=lambda name: name not in wanted)  # removals come last

    # The DaemonSet controller may have picked a protected pod and backed off, although it could replace another one.
    outdated = {name for name, agent in present.items() if agent.outdated}
    blocked = outdated & wanted.keys()
    replaceable = outdated - wanted.keys()
    requeue_s = None
    if blocked and replaceable:
        idle = all("Ready" in pod["conditions"] and "deletionTimestamp" not in pod["metadata"] for pod in pods.values())
        requeue_s = WAKE_S if idle else WAKE_BUSY_S
        name = min(blocked)
        woken_ms = milliseconds(pods[name]["conditions"].get(CONDITION, {}).get("lastProbeTime"))
        if not changed and abs(now.timestamp() - woken_ms / 1000) >= requeue_s:
            changed = [name]  # only its lastProbeTime changes, which wakes the controller
    return ProtectionPlan(tuple(_patch(pods[name], wanted.get(name), now) for name in changed), requeue_s)


def _patch(pod: Body, protection: Protection | None, now: datetime.datetime) -> Body:
    fields = {"status": "True", "reason": str(protection), "lastProbeTime": timestamp(now)}
    return {
        # With the resourceVersion, the patch fails if the pod has begun to terminate meanwhile
        "metadata": {key: pod["metadata"][key] for key in ("namespace", "name", "resourceVersion")},
        "status": {"conditions": [{"type": CONDITION, **(fields if protection else {"$patch": "delete"})}]},
    }
