"""The resources that the operator reads and writes, and the namespaces in which it watches them."""

from __future__ import annotations

import dataclasses

from vyos_api import names
from vyos_operator.settings import Settings


@dataclasses.dataclass(frozen=True, slots=True)
class ResourceKind:
    """A Kubernetes resource, with the selectors of its watch."""

    api: str
    name: str
    plural: str
    namespaced: bool
    label_selector: str = ""
    field_selector: str = ""

    @property
    def group(self) -> str:
        """The API group; empty for core resources."""
        return self.api.rpartition("/")[0]

    @property
    def version(self) -> str:
        """The version of the API group."""
        return self.api.rpartition("/")[2]

    @property
    def type_meta(self) -> dict[str, str]:
        """The apiVersion and kind of this resource's objects."""
        return {"apiVersion": self.api, "kind": self.name}

    def path(self, namespace: str | None = None, name: str = "", sub: str = "") -> str:
        """Return the URL path of the collection, an object or a subresource."""
        parts = ["apis" if self.group else "api", self.api]
        if namespace is not None:
            parts += ["namespaces", namespace]
        return "/" + "/".join([*parts, self.plural, *(part for part in (name, sub) if part)])


CLUSTERS = ResourceKind(names.API_VERSION, names.KIND, names.PLURAL, namespaced=False)
NODES = ResourceKind("v1", "Node", "nodes", namespaced=False)
CONFIG_MAPS = ResourceKind("v1", "ConfigMap", "configmaps", namespaced=True, label_selector=names.LABEL_CLUSTER)
SECRETS = ResourceKind("v1", "Secret", "secrets", namespaced=True, field_selector="type!=helm.sh/release.v1")
"""Secrets, except Helm's releases, which can have a megabyte each."""
LEASES = ResourceKind("coordination.k8s.io/v1", "Lease", "leases", namespaced=True, label_selector=names.LABEL_CLUSTER)
PODS = ResourceKind("v1", "Pod", "pods", namespaced=True, label_selector=names.AGENT_SELECTOR)
REVISIONS = ResourceKind(
    "apps/v1", "ControllerRevision", "controllerrevisions", namespaced=True, label_selector=names.AGENT_SELECTOR
)
SERVICES = ResourceKind("v1", "Service", "services", namespaced=True)
NAMESPACES = ResourceKind("v1", "Namespace", "namespaces", namespaced=False)
EVENTS = ResourceKind("events.k8s.io/v1", "Event", "events", namespaced=True)

WATCHED = (CLUSTERS, NODES, CONFIG_MAPS, SECRETS, LEASES, PODS, REVISIONS, SERVICES, NAMESPACES)
WRITTEN = {kind.name: kind for kind in (CONFIG_MAPS, SECRETS, LEASES)}
"""The kinds of the objects in `Plan.apply`, by their `kind` field."""


@dataclasses.dataclass(frozen=True, slots=True)
class ResourceWatch:
    """A resource in one namespace, or in all namespaces if `namespace` is None."""

    kind: ResourceKind
    namespace: str | None

    def __str__(self) -> str:
        return self.kind.plural if self.namespace is None else f"{self.kind.plural} in {self.namespace}"

    def name(self, namespace: str | None, name: str) -> str:
        """Return an object's unique name within this watch. A watch of all namespaces uses NAMESPACE/NAME."""
        return f"{namespace}/{name}" if self.kind.namespaced and self.namespace is None else name


def watches(settings: Settings) -> dict[str | None, tuple[ResourceWatch, ...]]:
    """Return the operator's watches by namespace, or None for all namespaces. Each key has its own kopf operator.

    A single kopf operator would watch ConfigMaps in both namespaces, which RBAC forbids in the operator's namespace.
    The kopf operator for the agents' namespace also watches cluster-scoped resources.
    """
    agents, own = settings.agent_namespace, settings.operator_namespace
    kinds = (kind for kind in WATCHED if kind not in (REVISIONS, SERVICES, NAMESPACES))
    by_namespace: dict[str | None, tuple[ResourceWatch, ...]] = {
        agents: tuple(ResourceWatch(kind, agents if kind.namespaced else None) for kind in kinds)
    }
    if settings.protect_last_member:
        by_namespace[agents] += (ResourceWatch(REVISIONS, agents),)
    if own != agents:
        by_namespace[own] = (ResourceWatch(SECRETS, own),)
    if settings.services:
        by_namespace[None] = (ResourceWatch(SERVICES, None), ResourceWatch(NAMESPACES, None))
    elif settings.report_external_ips:
        by_namespace[None] = (ResourceWatch(SERVICES, None),)
    return by_namespace
