"""Caches the configurations that follow from each generation of a spec. No API access.

The status of a VyosCluster changes far more often than its spec. Without this cache, an operator with 1,000
clusters spends most of its time parsing specs and rendering the same configurations again.
"""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Any

import msgspec

from vyos_api import placement
from vyos_api.agent.node_config import NodeConfig
from vyos_api.agent.node_config_render import render
from vyos_api.models.v1alpha1 import Spec, VyosCluster, parse
from vyos_api.schema.validation_errors import InvalidObject
from vyos_operator.controllers.cluster import manifests
from vyos_operator.controllers.cluster.spec import address_conflicts, service_checks
from vyos_operator.controllers.cluster.spec.address_conflicts import AddressOnNode
from vyos_operator.controllers.cluster.spec.service_checks import LocalServices
from vyos_operator.kube.resources import Body


class Rendering:
    """The configurations of one generation. For an invalid spec, `cluster` is None and `problem` gives the reason."""

    def __init__(self, body: Mapping[str, Any]) -> None:
        self.cluster: VyosCluster | None = None
        self.problem = ""
        try:
            self.cluster = parse({key: value for key, value in body.items() if key != "status"})
        except InvalidObject as error:
            self.problem = str(error)
        self._key: object = None
        """The inputs from which `_configs` were rendered."""
        self._configs: tuple[NodeConfig, ...] = ()
        self.config_maps: Mapping[str, Body] = {}
        """The last result of `config_maps_of`. It is replaced, never changed, because a caller may still use it."""
        self._built_from: tuple[NodeConfig, ...] = ()
        self._built_in_namespace = ""

    @property
    def spec(self) -> Spec | None:
        """The spec; None if it is invalid."""
        return self.cluster.spec if self.cluster is not None else None

    @functools.cached_property
    def members(self) -> tuple[str, ...]:
        """The members in the spec; none if it is invalid."""
        return self.cluster.spec.members if self.cluster is not None else ()

    @functools.cached_property
    def _ordered(self) -> VyosCluster | None:
        """The cluster with each group's members in their final order of preference."""
        return placement.ordered(self.cluster) if self.cluster is not None else None

    @functools.cached_property
    def requested(self) -> frozenset[AddressOnNode]:
        """The addresses in the spec, on each member that may hold them."""
        cluster = self._ordered
        return address_conflicts.places(render(cluster, self.members[0])) if cluster is not None else frozenset()

    def configs(
        self,
        addresses: Mapping[str, Sequence[str]],
        cordoned: Collection[str],
        departing: Sequence[str] = (),
        local_services: LocalServices = MappingProxyType({}),
        shared_node_addresses: tuple[str, ...] = (),
        favored: Mapping[str, tuple[str, ...]] = MappingProxyType({}),
        with_services: frozenset[str] = frozenset(),
        reported: Mapping[str, Sequence[str]] = MappingProxyType({}),
    ) -> tuple[NodeConfig, ...]:
        """Return the configurations of the members and then of departing nodes. They are cached until inputs change.

        The arguments are what the spec does not say. `addresses` has the IP addresses of each Node, and
        `shared_node_addresses` those that Nodes report although a cluster shares them. `departing` nodes have left the
        spec, but still own a group. `favored` has the members with a Ready Node, for the groups that prefer them.
        `with_services` are the groups that serve a Service. `reported` has the InternalIPs of each Node, including
        shared addresses.
        """
        cluster = self._ordered
        if cluster is None:
            return ()
        nodes = (*self.members, *departing)
        used_addresses = []
        if cluster.spec.unicast or local_services or with_services:
            used_addresses = [(tuple(addresses.get(node, ())), tuple(reported.get(node, ()))) for node in nodes]
        key = (
            tuple(used_addresses),
            frozenset(member for member in self.members if member in cordoned),
            tuple(departing),
            local_services,
            shared_node_addresses,
            favored,
            with_services,
        )
        if key == self._key:
            return self._configs

        rendered = [render(cluster, member, addresses, cordoned, departing) for member in nodes]
        # The groups and nodes of a spec are the same for all members, so the configurations share one copy.
        first = rendered[0]
        groups = tuple(msgspec.structs.replace(group, favored=favored.get(group.name, ())) for group in first.groups)
        shared_ips = shared_node_addresses or msgspec.UNSET
        configs = []
        for of_spec in rendered:
            config = msgspec.structs.replace(
                of_spec, groups=groups, nodes=first.nodes, shared_node_addresses=shared_ips
            )
            if local_services or with_services:
                own = addresses.get(config.node, ())
                config = service_checks.add(config, with_services, local_services, own, reported.get(config.node, ()))
            configs.append(config)

        self._configs = tuple(configs)
        self._key = key
        return self._configs

    def config_maps_of(self, configs: tuple[NodeConfig, ...], namespace: str) -> Mapping[str, Body]:
        """Return the ConfigMap of each configuration, by node. They are cached until the arguments change."""
        if configs is not self._built_from or namespace != self._built_in_namespace:
            self.config_maps = {config.node: manifests.config_map(config, namespace) for config in configs}
            self._built_from = configs
            self._built_in_namespace = namespace
        return self.config_maps
