"""Send the configurations from the Kubernetes API to the daemon.

This loop also checks whether clusters without a ConfigMap were deleted, and passes on owners and epochs in the status
that the daemon does not know.

A running cluster without a ConfigMap is an *orphan*. A ConfigMap that is deleted by mistake must not take the
addresses down, so an orphan keeps running until its VyosCluster is gone, too, or no longer has this node as a member.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Mapping

from vyos_agent import control_client
from vyos_agent.kube_sync import desired
from vyos_agent.kube_sync.api.cluster_cache import Clusters
from vyos_agent.kube_sync.api.kube_client import ApiProblem
from vyos_agent.kube_sync.loop_activity import MarkActive
from vyos_agent.kube_sync.state import Attempts, SharedState, now_ms
from vyos_agent.kube_sync.status import status_entries
from vyos_api import names
from vyos_api.agent.control_protocol import ConfigureAnswer, ConfigureRequest, Refusal, Report
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)

IDLE_MS = 30_000
ASK_AGAIN_MS = 5_000
"""Delay before checking again whether a cluster without a ConfigMap was deleted."""
TIMEOUT_S = 15.0
"""The timeout for `configure`; the daemon writes its state to disk before it replies."""

Claims = Mapping[str, Mapping[str, status_entries.RecordedClaim]]
"""Owners and epochs from the status, by cluster and group."""
Units = dict[str, frozenset[str]]
"""The full names of host services, by cluster."""


class Configurer:
    """Configures the daemon, and remembers what the daemon has received since its start."""

    def __init__(
        self, shared: SharedState, clusters: Clusters, node: str, socket: str, mark_active: MarkActive
    ) -> None:
        self._shared = shared
        self._clusters = clusters
        self._node = node
        self._socket = socket
        self._mark_active = mark_active
        self._instance: str | None = None
        """The run of the daemon that has received `_sent` and `_passed_on`. A restarted daemon gets them again."""
        self._sent: dict[str, desired.ClusterRequest] = {}
        self._passed_on: Claims = {}
        self._gone: set[tuple[str, str]] = set()
        """The orphans that the daemon must release, as (cluster, uid)."""
        self._stays: dict[tuple[str, str], int] = {}
        """When to check each of the other orphans again."""
        self._units_due_ms: dict[str, int] = {}
        """When to check again which host services a cluster lists, if this node no longer serves it."""
        self._problems: Mapping[str, str] = {}
        self._attempts = Attempts(logger, "cannot configure the daemon")
        self._rejections: tuple[Refusal, ...] = ()

    async def run(self) -> None:
        """Configure the daemon until cancelled."""
        while True:
            self._mark_active()
            seen = self._shared.changed.version
            try:
                wait_ms = await self._once()
                self._attempts.worked()
            except ApiProblem as problem:
                logger.debug(
                    "cannot check whether a cluster without a ConfigMap was deleted; it keeps running: %s", problem
                )
                wait_ms = self._attempts.failed()
            except control_client.ControlError as error:
                wait_ms = self._attempts.failed(error)
            await self._shared.changed.wait(seen, wait_ms)

    async def _once(self) -> int:
        """Send changed configurations, then check for deleted clusters. Returns the delay until the next run."""
        shared = self._shared
        if shared.configs is None or shared.report is None or not shared.connected:
            return IDLE_MS
        if shared.report.node != self._node:
            self._log_problems({"": f"the daemon on the socket is node {shared.report.node!r}, not {self._node!r}"})
            return IDLE_MS

        known = self._known(shared.report)
        self._forget_gone(shared.configs, known)
        self._clusters.keep({*shared.configs, *known})
        want = desired.desired(shared.configs, shared.keys, known, self._gone)
        self._log_problems(want.problems)

        # The host services of a cluster that this node has left stay stopped while its other members may run them.
        from_file = (cluster.cluster for cluster in shared.report.clusters if cluster.uid == names.FILE_UID)
        configured = {*shared.configs, *from_file, *(entry.config.cluster for entry in want.entries)}
        left = {cluster: units for cluster, units in shared.report.listed_units.items() if cluster not in configured}
        report = shared.report  # the one that `want` is based on; a newer one may arrive during the next request
        unlisted = await self._unlisted_units(left)
        await self._configure(want.entries, report, unlisted)

        wait_ms = await self._check_orphans(want.ask)
        return min(wait_ms, ASK_AGAIN_MS) if left else wait_ms

    async def _unlisted_units(self, left: Units) -> Units:
        """Return those units that their cluster no longer lists. `left` has clusters that this node does not serve."""
        self._units_due_ms = {cluster: self._units_due_ms.get(cluster, 0) for cluster in left}
        unlisted = {}
        try:
            for cluster, units in left.items():
                if self._units_due_ms[cluster] <= now_ms() or self._clusters.seen_deleted(cluster):
                    self._units_due_ms[cluster] = now_ms() + ASK_AGAIN_MS
                    if removed := units - await self._clusters.listed_units(cluster):
                        unlisted[cluster] = removed
        except ApiProblem as problem:
            logger.debug("cannot check whether a cluster still lists its host services; they stay stopped: %s", problem)
        return unlisted

    def _known(self, current: Report) -> dict[str, desired.Known]:
        known = {
            cluster.cluster: desired.Known(cluster.uid, None)
            for cluster in current.clusters
            if cluster.uid != names.FILE_UID
        }
        for cluster, entry in self._sent.items():
            # Until the daemon's first report after a restart, assume that it restored the last configuration from disk.
            known[cluster] = desired.Known(entry.config.uid, entry)
        return known

    async def _configure(self, entries: tuple[desired.ClusterRequest, ...], current: Report, unlisted: Units) -> None:
        sent = {entry.config.cluster: entry for entry in entries}
        claims = self._claims(sent, current)
        same = current.instance == self._instance and sent == self._sent
        if same and not unlisted and self._has_passed_on(claims):
            return

        self._instance = None  # the daemon may apply a request that times out, so the next one must be sent in any case
        with contextlib.closing(control_client.AsyncSession(self._socket)) as session:
            request = ConfigureRequest(**desired.configure_fields(entries, claims), unlisted_units=unlisted)
            reply = await session.ask(request, ConfigureAnswer, TIMEOUT_S)
        self._instance = current.instance
        self._sent = sent
        self._passed_on = claims
        self._log_rejections(reply.refused)
        if not same:
            texts = [
                f"{cluster} (generation {entry.config.generation})"
                for cluster, entry in sent.items()
                if entry.keys is not None
            ]
            logger.info("configured the daemon: %s", ", ".join(texts) or "none")

    def _has_passed_on(self, claims: Claims) -> bool:
        for cluster, by_group in claims.items():
            passed_on = self._passed_on.get(cluster, {})
            if any(passed_on.get(group) != claim for group, claim in by_group.items()):
                return False
        return True

    def _claims(self, sent: Mapping[str, desired.ClusterRequest], current: Report) -> Claims:
        """Return owners and epochs in the status that the daemon does not know, for the clusters that it serves."""
        reports = {cluster.cluster: cluster for cluster in current.clusters}
        claims: dict[str, dict[str, status_entries.RecordedClaim]] = {}
        for cluster, entry in sent.items():
            view = self._clusters.last(cluster)
            if view is None or view.uid != entry.config.uid:
                continue
            mine = {group.name for group in entry.config.groups if self._node in group.members}
            unknown = status_entries.unknown_claims(self._node, reports.get(cluster), view)
            claims[cluster] = {group: claim for group, claim in unknown.items() if group in mine}
        return claims

    async def _check_orphans(self, orphans: frozenset[tuple[str, str]]) -> int:
        """Ask the API whether the orphans are gone. Returns the delay until the next run, in milliseconds."""
        self._stays = {key: until_ms for key, until_ms in self._stays.items() if key in orphans}
        for orphan in sorted(orphans):
            cluster, _ = orphan
            if self._stays.get(orphan, 0) > now_ms() and not self._clusters.seen_deleted(cluster):
                continue
            if not await self._clusters.is_member(cluster):
                ClusterLogger(logger, cluster).info("deleted, or this node is no longer a member: releasing it")
                self._gone.add(orphan)
                return 0
            self._stays[orphan] = now_ms() + ASK_AGAIN_MS
        return ASK_AGAIN_MS if orphans else IDLE_MS

    def _forget_gone(self, configs: Mapping[str, object], known: Mapping[str, desired.Known]) -> None:
        """Clear the "deleted" mark of clusters that the daemon has released, or that have a ConfigMap again."""
        without_config = set()
        for cluster, running in known.items():
            config = configs.get(cluster)
            if not isinstance(config, desired.PartialNodeConfig) or config.uid != running.uid:
                without_config.add((cluster, running.uid))
        self._gone &= without_config

    def _log_problems(self, problems: Mapping[str, str]) -> None:
        for cluster, problem in problems.items():
            if self._problems.get(cluster) != problem:
                log = ClusterLogger(logger, cluster) if cluster else logger
                # If only the keys are missing, a cluster or this agent is new, and the operator is about to add them
                waits = isinstance((self._shared.configs or {}).get(cluster), desired.PartialNodeConfig)
                log.log(logging.INFO if waits else logging.WARNING, "%s; running clusters are not affected", problem)
        self._problems = dict(problems)

    def _log_rejections(self, rejections: tuple[Refusal, ...]) -> None:
        for rejection in rejections:
            if rejection not in self._rejections:
                log = ClusterLogger(logger, rejection.cluster or "?")
                log.error("the daemon rejected generation %d: %s", rejection.generation, rejection.message)
        self._rejections = rejections
