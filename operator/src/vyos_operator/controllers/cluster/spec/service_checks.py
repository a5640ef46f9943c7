"""The health checks that the members of a group with Services get. Pure.

Every Service needs kube-proxy on the owner. With externalTrafficPolicy Local, a node also drops the packets for a
Service unless one of its pods runs there. On the Service's healthCheckNodePort, kube-proxy reports whether there is a
ready pod on the node.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

import msgspec

from vyos_api import limits, service_checks
from vyos_api.agent.node_config import Check, HttpProbe, NodeConfig

INTERVAL_MS = 1_000
TIMEOUT_MS = 1_000
FALL = 2
"""The failures in a row after which a check fails. A group then moves to a node with a ready pod within 5 s and two
keepalive intervals. A pod that restarts faster does not move it."""
RISE = 2
"""The successes in a row after which a check passes again."""
LOOPBACK = {4: "127.0.0.1", 6: "::1"}
PROXY_PORT = 10256
"""kube-proxy's default port for health."""


class LocalService(NamedTuple):
    """A Service that a node can serve only if one of its pods runs there."""

    path: str
    """The Service's NAMESPACE/NAME."""
    port: int
    """The healthCheckNodePort."""
    version: int
    """The IP version with which kube-proxy serves the Service: 4 or 6."""


LocalServices = Mapping[str, tuple[LocalService, ...]]
"""The Services of each group, the oldest first."""


def add(
    config: NodeConfig,
    with_services: Collection[str],
    services: LocalServices,
    addresses: Sequence[str],
    reported: Sequence[str],
) -> NodeConfig:
    """Return the configuration with a check for each of the `services`, and for kube-proxy.

    `with_services` are the groups that serve a Service of any policy. `reported` are the InternalIPs of the Node. So
    are `addresses`, but with unicast heartbeats, they omit shared addresses and may end with the last known ones.

    The spec's checks come first. If a group has too many checks, the checks of the newest Services are omitted.
    """
    groups = []
    for group in config.groups:
        checks = (*group.checks, *(_check(service, addresses) for service in services.get(group.name, ())))
        proxy_check = _proxy_check(addresses, reported) if group.name in with_services else msgspec.UNSET
        groups.append(msgspec.structs.replace(group, checks=checks[: limits.GROUP_CHECKS], proxy_check=proxy_check))
    return msgspec.structs.replace(config, groups=tuple(groups))


def _proxy_check(addresses: Sequence[str], reported: Sequence[str]) -> Check:
    """Build the check of kube-proxy. k3s binds its port to the loopback address of the node's first IP version.

    A dual-stack Node that reports a shared address keeps the order of its IP versions. But an IPv6 Node may report only
    a shared IPv4 address. So if a Node reports none of its own addresses, the last known ones decide.
    """
    reports_own = any(address in addresses for address in reported)
    ordered = reported if reports_own or not addresses else addresses
    version = ipaddress.ip_address(ordered[0]).version if ordered else 4
    return Check(
        name=service_checks.PROXY,
        # Unlike /healthz, /livez does not fail on a Node that is about to be deleted.
        probe=HttpProbe(LOOPBACK[version], PROXY_PORT, path="/livez", host="localhost"),
        interval_ms=INTERVAL_MS,
        timeout_ms=TIMEOUT_MS,
        fall=10,  # its rules outlast a restart
        rise=RISE,
    )


def _check(service: LocalService, addresses: Sequence[str]) -> Check:
    """Build a check. In nftables mode, kube-proxy listens only on the node's first address of each IP version."""
    own = (text for text in addresses if ipaddress.ip_address(text).version == service.version)
    address = next(own, LOOPBACK[service.version])
    return Check(
        name=service_checks.name(service.path),
        probe=HttpProbe(address, service.port, path="/healthz", host="localhost"),
        interval_ms=INTERVAL_MS,
        timeout_ms=TIMEOUT_MS,
        fall=FALL,
        rise=RISE,
    )
