"""Reports Services whose `externalIPs` divert traffic that a gateway should forward (CVE-2020-8554).

kube-proxy sends all packets for an external IP to the Service, even packets from LAN clients to the internet. The
chart's admission policy rejects new such Services, based on the list of shared addresses.

Watches: the external IPs of Services, the members' ConfigMaps, and the policy's parameters. Plans: `foreign` and
`plan`. Writes: the policy's parameters.

The parameters are a Secret that the chart creates. Its annotations list all shared addresses, and say whether a
gateway exists. By default, the policy applies only then.
"""

from __future__ import annotations

import datetime
import functools
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from vyos_api import limits, names
from vyos_api.agent.node_config import NodeConfig
from vyos_api.condition_reasons import DegradedReason
from vyos_api.schema import cel_rules
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.controller import ClusterController
from vyos_operator.controllers.cluster.plan import Assessment
from vyos_operator.controllers.cluster.status import problems, wording
from vyos_operator.controllers.controller import Controller
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Cache, ObjectKey
from vyos_operator.kube.kube_client import KubeClient
from vyos_operator.kube.resources import Body, ResourceWatch
from vyos_operator.kube.workqueue import WorkQueue
from vyos_operator.settings import Settings

ALL = "Policy"
"""The only item of the queue."""
ExternalIps = tuple[str, ...]


class _Configured(NamedTuple):
    """The shared addresses in one member's ConfigMap. Those of a rejected spec are in none."""

    cluster: str | None
    shared_ips: frozenset[str]
    may_forward: bool

    @classmethod
    def parse(cls, body: Body) -> _Configured | None:
        config = manifests.config_of(body)
        if config is None:
            return None
        shared_ips = frozenset(address.ip for group in config.groups for address in group.addresses)
        return cls(manifests.cluster_of(body), shared_ips, may_forward(config))


class ExternalIpController(Controller):
    """The controller of external IPs. Without `settings.report_external_ips`, it watches no Services."""

    def __init__(self, settings: Settings, cache: Cache, queue: WorkQueue, clusters: ClusterController) -> None:
        super().__init__(queue)
        self._allowed = settings.allowed_external_ips
        self._clusters = clusters
        of_agents = functools.partial(ResourceWatch, namespace=settings.agent_namespace)
        self._parameters = cache.table(of_agents(resources.SECRETS), _parameters, lambda *_: self.enqueue_all())
        self._config_maps = cache.table(
            of_agents(resources.CONFIG_MAPS), _Configured.parse, self._config_map_changed, index=lambda row: row.cluster
        )
        self._services: Mapping[ObjectKey, ExternalIps] = {}
        if settings.report_external_ips:
            self._services = cache.table(ResourceWatch(resources.SERVICES), of_service, self._service_changed).rows
        clusters.reviewers.append(self._review)
        clusters.service_addresses.append(lambda cluster: set().union(*self._services.values()))

    def enqueue_all(self) -> None:
        """Enqueue the policy's parameters, which exist only while the chart installs that policy."""
        if self._parameters.rows:
            self.queue.enqueue(ALL)

    async def reconcile(self, name: str, api: KubeClient, now: datetime.datetime) -> None:
        """Write the policy's parameters."""
        parameters = self._parameters.get(names.POLICY_PARAMETERS)
        has_gateway = any(row.may_forward for row in self._config_maps.rows.values())
        if parameters is not None and (update := plan(parameters, self._shared_ips(), has_gateway=has_gateway)):
            await api.apply(update)

    def waiting_clusters(self, now: datetime.datetime) -> Collection[str]:
        """Return all running clusters, because they share the parameters."""
        return {row.cluster for row in self._config_maps.rows.values() if row.cluster}

    def _shared_ips(self) -> set[str]:
        return {ip for row in self._config_maps.rows.values() for ip in row.shared_ips}

    def _review(self, assessment: Assessment) -> Iterable[Problem]:
        """Return the problems for the status of a cluster that is being reconciled."""
        if not self._services or not any(row.may_forward for row in self._config_maps.of(assessment.name)):
            return ()
        return foreign(self._services, self._shared_ips() | self._allowed)

    def _config_map_changed(self, key: ObjectKey, *_: _Configured | None) -> None:
        self.enqueue_all()
        if self._services:
            self._enqueue_gateways()

    def _service_changed(self, key: ObjectKey, before: ExternalIps | None, after: ExternalIps | None) -> None:
        self._clusters.watches.enqueue_holders((*(before or ()), *(after or ())))
        self._enqueue_gateways()

    def _enqueue_gateways(self) -> None:
        self._clusters.watches.enqueue(
            {row.cluster or "" for row in self._config_maps.rows.values() if row.may_forward}
        )


def of_service(body: Body) -> ExternalIps | None:
    """Return the external IPs of a Service in canonical form, or None. Unparsable ones are kept as they are."""
    texts = (body.get("spec") or {}).get("externalIPs") or ()
    return tuple(str(cel_rules.parse_ip(text) or text[: limits.ADDRESS_TEXT]) for text in texts) or None


def may_forward(config: NodeConfig) -> bool:
    """Return whether clients' traffic may pass through a cluster: it has a gateway, or is on several interfaces."""
    interfaces = {address.interface for group in config.groups for address in group.addresses if address.interface}
    return len(interfaces) > 1 or any(group.is_gateway for group in config.groups)


def foreign(services: Mapping[ObjectKey, ExternalIps], allowed: Collection[str]) -> Iterator[Problem]:
    """Yield a problem if Services have an external IP that is not `allowed`. It names the first one of each."""
    offenders = []
    for (namespace, name), addresses in sorted(services.items()):
        if ip := next((ip for ip in addresses if ip not in allowed), None):
            offenders.append(f"{namespace}/{name} ({ip})")
    if offenders:
        yield problems.observed(
            DegradedReason.FOREIGN_EXTERNAL_IP,
            f"Service {wording.names(offenders)} can intercept the clients' traffic to an address that is not shared: "
            "remove the address from its spec.externalIPs, or add it to the chart's value policy.allowedExternalIPs",
        )


def plan(parameters: Body, shared: Iterable[str], *, has_gateway: bool) -> Body | None:
    """Return the update of the admission policy's parameters; None if they are up to date."""
    annotations = {
        names.ANNOTATION_SHARED_ADDRESSES: ",".join(sorted(shared)),
        names.ANNOTATION_GATEWAY_EXISTS: "true" if has_gateway else "false",
    }
    if manifests.has_fields(annotations, parameters["metadata"].get("annotations")):
        return None
    # With the uid, the API server does not create the object again after Helm has deleted it.
    identity = {key: parameters["metadata"][key] for key in ("namespace", "name", "uid", "resourceVersion")}
    return {**resources.SECRETS.type_meta, "metadata": {**identity, "annotations": annotations}}


def _parameters(secret: Body) -> Body | None:
    return secret if secret["metadata"]["name"] == names.POLICY_PARAMETERS else None
