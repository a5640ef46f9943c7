"""Reports what a user has set up for Services of type LoadBalancer, and what has no effect. Pure.

That is everything while the chart's value operator.services.enabled is false. Otherwise, it is a misspelled class or
annotation, or an annotation of another load balancer.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vyos_api import names
from vyos_api.agent.node_config import NodeConfig
from vyos_api.condition_reasons import DegradedReason, ServiceReason
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster.status import problems, wording
from vyos_operator.controllers.services import service_events
from vyos_operator.controllers.services.service_events import ServiceWarning
from vyos_operator.kube import resources
from vyos_operator.kube.resources import Body

EVENTS_WHILE_DISABLED = 16
"""The number of Services that get an Event while the operator may create Events only in `default`. Tenants must not
fill that namespace."""
_OUR_PREFIX = f"{names.GROUP}/"
_OUR_ANNOTATIONS = (names.ANNOTATION_GROUP, names.ANNOTATION_ADDRESS)
_FOREIGN_ADDRESS_ANNOTATIONS = (
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "kube-vip.io/loadbalancerIPs",
    "lbipam.cilium.io/ips",
    "io.cilium/lb-ipam-ips",
)
"""With these, other load balancers select addresses. They are left over after a migration."""
_DISABLED = "the operator may not give addresses to Services: set the chart's value operator.services.enabled=true"


class IntendedService(NamedTuple):
    """A Service of type LoadBalancer whose class or annotations show that it is meant for this operator."""

    namespace: str
    name: str
    uid: str
    warnings: tuple[ServiceWarning, ...]


def of_body(body: Body) -> IntendedService | None:
    """Read a Service; None if it is not meant for this operator."""
    meta = body["metadata"]
    spec = body.get("spec") or {}
    keys = sorted(meta.get("annotations") or ())
    balancer = spec.get("loadBalancerClass") or ""
    if spec.get("type") != "LoadBalancer" or not any(text.startswith(_OUR_PREFIX) for text in (balancer, *keys)):
        return None
    return IntendedService(meta["namespace"], meta["name"], meta.get("uid", ""), tuple(_warnings(balancer, keys)))


def events(services: Iterable[IntendedService], now: datetime.datetime, instance: str) -> Iterator[Body]:
    """Yield an Event for each warning of these Services."""
    for service in services:
        for warning in service.warnings:
            yield service_events.event(service, warning, now, instance)


def events_while_disabled(services: Iterable[IntendedService], now: datetime.datetime, instance: str) -> Iterator[Body]:
    """Yield Events that name the chart's value. All are in `default`, whichever namespace their Service has."""
    for service in sorted(services)[:EVENTS_WHILE_DISABLED]:
        message = f"Service {service.namespace}/{service.name} is ignored, because {_DISABLED}."
        event = service_events.event(service, ServiceWarning(ServiceReason.SERVICES_DISABLED, message), now, instance)
        yield {**event, "metadata": {**event["metadata"], "namespace": resources.EVENT_NAMESPACE}}


def problems_while_disabled(running: NodeConfig | None) -> Iterator[Problem]:
    """Yield a problem if a group is open to Services. A Service alone causes none, because any tenant can create it."""
    if running is not None and running.namespaces:
        message = f"Group {wording.names(running.namespaces)} has a namespaceSelector, but {_DISABLED}"
        yield problems.observed(DegradedReason.SERVICES_DISABLED, message)


def _warnings(balancer: str, annotation_keys: Iterable[str]) -> Iterator[ServiceWarning]:
    if balancer != names.LOAD_BALANCER_CLASS:
        message = (
            f"spec.loadBalancerClass: is not {names.LOAD_BALANCER_CLASS}, so no VyosCluster serves this Service: "
            f"create it again with that class, or remove its annotations {_OUR_PREFIX}*."
        )
        yield ServiceWarning(ServiceReason.FIELD_IGNORED, message)
        return
    related = (key for key in annotation_keys if key.startswith(_OUR_PREFIX) or key in _FOREIGN_ADDRESS_ANNOTATIONS)
    if unknown := [key for key in related if key not in _OUR_ANNOTATIONS]:
        message = (
            f"metadata.annotations: only {wording.names(_OUR_ANNOTATIONS)} select addresses: "
            f"rename or remove {wording.names(unknown)}."
        )
        yield ServiceWarning(ServiceReason.FIELD_IGNORED, message)
