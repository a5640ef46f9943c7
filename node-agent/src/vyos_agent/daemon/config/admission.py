"""Decide which configurations may run beside each other, and which ones a request leaves as they are."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.config.configure_request import DesiredCluster, RejectedCluster
from vyos_api.agent.node_config import ConfigError


def without_shared_targets(
    wanted: Mapping[bytes, DesiredCluster], previous: Mapping[bytes, DesiredCluster]
) -> dict[bytes, DesiredCluster]:
    """Return the wanted clusters without the unicast heartbeat targets that any cluster has as a shared address.

    A target that is already in use stays. The daemon rejects the cluster that wants to share it instead.
    """
    targets_in_use = configure_request.node_targets(previous.values())
    shared_ips = configure_request.shared_ips((*wanted.values(), *previous.values())) - targets_in_use.keys()
    return {
        cluster_id: configure_request.without_targets(desired, shared_ips, previous.get(cluster_id))
        for cluster_id, desired in wanted.items()
    }


def conflict(desired: DesiredCluster, others: Mapping[bytes, DesiredCluster], targets: Mapping[str, str]) -> str:
    """Return why a configuration cannot run beside the other clusters and their heartbeat `targets`, or ""."""
    try:
        configure_request.check_shares_no_target(desired, targets)
        for other_id, other in others.items():
            if other_id != desired.core.cluster_id:
                configure_request.check_no_collision(desired, other)
    except ConfigError as error:
        return str(error)
    return ""


def may_concern(rejected: Iterable[RejectedCluster], desired: DesiredCluster) -> bool:
    """Return whether a rejected entry may belong to this cluster. If so, the cluster keeps its configuration."""
    config = desired.config
    for entry in rejected:
        is_unidentified = not entry.uid and not entry.cluster
        if is_unidentified or entry.uid == config.uid or entry.cluster == config.cluster:
            return True
    return False
