"""Builds the Events about a Service. Pure."""

from __future__ import annotations

import datetime
from typing import NamedTuple, Protocol

from vyos_api.condition_reasons import ServiceReason
from vyos_operator.controllers.cluster import manifests
from vyos_operator.kube import resources
from vyos_operator.kube.resources import Body


class ServiceWarning(NamedTuple):
    """Why a Service does not get what it asks for, with a message that names the field and the fix."""

    reason: ServiceReason
    message: str


NO_POD_ON_STANDBY = ServiceWarning(
    ServiceReason.NO_POD_ON_STANDBY,
    "spec.externalTrafficPolicy: is Local, and no standby of the group has a ready pod. A failover, a reboot of the "
    "owner or an upgrade of its agent would interrupt this Service: run a pod on every member, or use Cluster.",
)
SERVICE_DOWN = ServiceWarning(
    ServiceReason.SERVICE_DOWN,
    "spec.externalTrafficPolicy: is Local, and the owner of the group finds no ready pod, so this Service may be down: "
    "run a ready pod on every member, or run one on a healthy member and give this Service a group of its own. If the "
    "owner has a ready pod, check its kube-proxy.",
)


class Subject(Protocol):
    """The identity of a Service."""

    @property
    def namespace(self) -> str:
        """Its metadata.namespace."""

    @property
    def name(self) -> str:
        """Its metadata.name."""

    @property
    def uid(self) -> str:
        """Its metadata.uid."""


def event(service: Subject, warning: ServiceWarning, now: datetime.datetime, instance: str, occasion: str = "") -> Body:
    """Build the Event for a warning. It is sent once for each `occasion`, or else hourly, because Events expire."""
    subject = {**resources.SERVICES.type_meta, "namespace": service.namespace, "name": service.name, "uid": service.uid}
    reason, note = warning
    identity = (reason, note, occasion or now.strftime("%Y-%m-%dT%H"))
    return manifests.event_about(subject, *identity, now=now, instance=instance, reason=reason, note=note, warning=True)
