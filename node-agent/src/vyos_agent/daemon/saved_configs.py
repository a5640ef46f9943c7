"""Read the configurations in the state directory, and remember the clusters that do not run because theirs is unusable.

Such a cluster looks like a rejected one in the status and the metrics. It is not in the report: kube-sync takes a
rejection there for the result of its own request, and would call the node ready before it has sent one.
"""

from __future__ import annotations

import logging
from collections.abc import Collection

from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.config.configure_request import DesiredCluster, DesiredClusters
from vyos_agent.daemon.config.resolve import cluster_id as id_of
from vyos_agent.daemon.state_store import StateStore
from vyos_api.agent.control_protocol import Refusal
from vyos_api.agent.node_config import ConfigError
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

_ADVICE = "kube-sync replaces it once it reaches the API server and the operator has sent the keys; see its log"


class SavedConfigs:
    """What kube-sync has sent to the previous run of the daemon on `node`."""

    def __init__(self, node: str, state: StateStore) -> None:
        self._node = node
        self._state = state
        self._unusable: dict[bytes, Refusal] = {}

    @property
    def unusable(self) -> tuple[Refusal, ...]:
        """Why each cluster that waits for a new configuration does not run. Its name is empty if that is lost, too."""
        return tuple(self._unusable.values())

    def read(self) -> tuple[DesiredCluster, ...]:
        """Return the clusters that can be served. The others are logged."""
        clusters = []
        for saved in self._state.clusters():
            try:
                clusters.append(configure_request.validate(saved.config, saved.keys, {}, self._node))
            except ConfigError as error:
                name = saved.config.cluster
                fault = f"the saved state is ignored: {error}"
                ClusterLogger(logger, name).error("%s", fault)
                self._unusable[id_of(name)] = Refusal(name, saved.config.generation, f"{fault}; {_ADVICE}")
        for cluster_id, fault in self._state.unusable_configs().items():
            name = self._state.cluster_name(cluster_id)
            self._unusable[cluster_id] = Refusal(name, 0, f"the state file {fault}; {_ADVICE}")
        return tuple(clusters)

    def note_configured(self, clusters: Collection[DesiredCluster]) -> None:
        """End the reports of clusters that have a new configuration."""
        for desired in clusters:
            self._unusable.pop(desired.core.cluster_id, None)

    def forget_deleted(self, request: DesiredClusters) -> None:
        """Delete the files of each unusable cluster that a request of kube-sync does not name."""
        named = {id_of(entry.cluster) for entry in request.unchanged}
        named |= {id_of(entry.cluster) for entry in request.rejected}
        named |= {desired.core.cluster_id for desired in request.clusters}
        for cluster_id in self._unusable.keys() - named:
            del self._unusable[cluster_id]
            self._state.forget(cluster_id)
