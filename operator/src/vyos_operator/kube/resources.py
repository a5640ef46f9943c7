"""The resources that the operator reads and writes."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any

from vyos_api import names

Body = Mapping[str, Any]
"""An object from the API server, or one to apply."""


@dataclasses.dataclass(frozen=True, slots=True)
class ResourceKind:
    """A Kubernetes resource, with the selectors of its watch."""

    api: str
    """The apiVersion, such as "apps/v1"."""
    name: str
    """The kind, such as "Pod"."""
    plural: str
    namespaced: bool
    label_selector: str = ""
    field_selector: str = ""

    @property
    def group(self) -> str:
        """The API group; empty for core resources."""
        group, _, _ = self.api.rpartition("/")
        return group

    @property
    def version(self) -> str:
        """The version of the API group."""
        _, _, version = self.api.rpartition("/")
        return version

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
EVENT_NAMESPACE = "default"
"""Where Kubernetes keeps the Events of objects that have no namespace."""
EVENT_REPORTER = f"{names.GROUP}/operator"
POD_REJECTIONS = ResourceKind(
    "v1", "Event", "events", namespaced=True, field_selector="involvedObject.kind=DaemonSet,reason=FailedCreate"
)

WRITTEN = {kind.name: kind for kind in (CONFIG_MAPS, SECRETS, LEASES)}
"""The kinds of the objects that `KubeClient.apply` writes, by their `kind` field."""


@dataclasses.dataclass(frozen=True, slots=True)
class ResourceWatch:
    """A resource in one namespace, or in all namespaces if `namespace` is None."""

    kind: ResourceKind
    namespace: str | None = None

    def __str__(self) -> str:
        return self.kind.plural if self.namespace is None else f"{self.kind.plural} in {self.namespace}"

    def covers(self, namespace: str) -> bool:
        """Return whether the watch shows the objects of a namespace, which is empty if they have none."""
        return self.namespace in (None, namespace)

    def name(self, namespace: str | None, name: str) -> str:
        """Return an object's unique name within this watch. A watch of all namespaces uses NAMESPACE/NAME."""
        return f"{namespace}/{name}" if self.kind.namespaced and self.namespace is None else name


@dataclasses.dataclass(frozen=True, slots=True)
class Ref:
    """An object to delete, unless another one with the same name has replaced it."""

    kind: ResourceKind
    namespace: str
    name: str
    uid: str
