"""Validate a NodeConfig and a KeySet, and convert them for the core (`core.model.Config`).

`node_config` has already checked the types and limits of all fields. This module checks addresses, and rules
about several fields. A ConfigError begins with the field's path in the NodeConfig.
"""

from __future__ import annotations

import dataclasses
import hashlib
import ipaddress
from collections.abc import Iterable

import msgspec

from vyos_agent.core.model import UNICAST, Config, Keyring, VirtualLink, wire_id
from vyos_api import limits
from vyos_api.agent.node_config import Address, ConfigError, Group, NodeConfig
from vyos_api.keys.key_set import KeySet
from vyos_api.states import Fence, Quorum


def resolve(config: NodeConfig, keys: KeySet) -> Config:
    """Return the core's configuration. Raises ConfigError."""
    _check_wire_ids("node", "member", config.members)
    _check_wire_ids("groups", "group", (group.name for group in config.groups))
    if len(config.members) > limits.MEMBERS:
        raise ConfigError(f"groups: at most {limits.MEMBERS} members in all are allowed, not {len(config.members)}")
    if keys.uid != config.uid:
        raise ConfigError(f"uid: the keys are for {keys.uid!r}, not for {config.uid!r}")

    mcast_group = _ip("mcastGroup", config.mcast_group)
    if not mcast_group.is_multicast or "%" in config.mcast_group:
        raise ConfigError(f"mcastGroup: {mcast_group} is not a multicast group (239.0.0.0/8 or ff00::/8)")
    for name, addresses in config.nodes.items():
        for j, text in enumerate(addresses):
            _check_node_address(f"nodes.{name}[{j}]", text)
    for interface, nodes in config.unicast_addresses.items():
        for name, text in nodes.items():
            _check_node_address(f"unicastAddresses.{interface}.{name}", text)
    groups = tuple(_group(f"groups[{i}]", group) for i, group in enumerate(config.groups))
    _check_distinct_addresses(groups)

    links: list[str | VirtualLink] = list(config.interfaces)
    if config.unicast:
        links.append(UNICAST)  # for the core, unicast to the node addresses is one more link
    return Config(
        cluster_id=cluster_id(config.cluster),
        generation=config.generation,
        me=config.node,
        interfaces=tuple(links),
        keepalive_ms=config.keepalive_ms,
        dead_ms=config.dead_ms,
        init_dead_ms=config.init_dead_ms,
        announce_count=config.announcements.count,
        announce_interval_ms=config.announcements.interval_ms,
        announce_refresh_ms=config.announcements.refresh_ms,
        groups=groups,
        keyring=Keyring(keys.send.id, {k.id: k.secret for k in keys.keys}),
        standby=config.standby,
        quorum=Quorum(config.quorum),
        asks_first=config.conflict_policy == "Refuse",
        fence=Fence(config.fence),
        fast_takeover_ms=config.fast_takeover_ms,
    )


def unlocated(config: NodeConfig) -> frozenset[str]:
    """Return the addresses without a configured interface."""
    addresses = (address for group in config.groups for address in group.addresses)
    return frozenset(str(ipaddress.ip_address(address.ip)) for address in addresses if address.interface is None)


def cluster_id(name: str) -> bytes:
    """Return the 16 bytes that identify a cluster in frames. They depend only on its name, not on its UID."""
    return hashlib.sha256(name.encode()).digest()[:16]


def _check_wire_ids(path: str, what: str, names: Iterable[str]) -> None:
    """Check that no two names have the same hash in frames. One in four billion pairs of names collides."""
    seen: dict[int, str] = {}
    for name in names:
        other = seen.setdefault(wire_id(name), name)
        if other != name:
            raise ConfigError(
                f"{path}: the {what}s {other!r} and {name!r} have the same identity on the wire; rename one"
            )


def _ip(path: str, text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        raise ConfigError(f"{path}: {text!r} is not an IP address") from None


def _check_node_address(path: str, text: str) -> None:
    address = _ip(path, text)
    if address.is_multicast or address.is_unspecified or address.is_link_local:
        raise ConfigError(f"{path}: {address} is not an address that frames can be sent to")


def _group(path: str, group: Group) -> Group:
    """Return the group with its addresses and monitors in canonical spelling."""
    return msgspec.structs.replace(
        group,
        addresses=tuple(_address(f"{path}.addresses[{j}]", a) for j, a in enumerate(group.addresses)),
        monitors=tuple(_monitor(f"{path}.monitors[{j}]", a) for j, a in enumerate(group.monitors)),
    )


def _monitor(path: str, text: str) -> str:
    address = _ip(path, text)
    if address.is_multicast or address.is_unspecified or "%" in text:
        raise ConfigError(f"{path}: {text} is not an address that can be pinged")
    return str(address)


def _address(path: str, raw: Address) -> Address:
    address = _ip(f"{path}.ip", raw.ip)
    if address.is_multicast or address.is_unspecified or address.is_loopback or "%" in raw.ip:
        raise ConfigError(f"{path}.ip: {address} is not an address that a router can share")
    if not 0 <= raw.prefix <= address.max_prefixlen:
        raise ConfigError(f"{path}.prefix: must be 0 to {address.max_prefixlen}, not {raw.prefix}")
    return dataclasses.replace(raw, ip=str(address), broadcast=_broadcast(path, raw.broadcast, address.version))


def _broadcast(path: str, text: str | None, version: int) -> str | None:
    if text is None:
        return None
    broadcast = _ip(f"{path}.broadcast", text)
    if version != 4 or broadcast.version != 4:
        raise ConfigError(f"{path}.broadcast: {text} cannot be the broadcast address of an IPv{version} address")
    return str(broadcast)


def _check_distinct_addresses(groups: tuple[Group, ...]) -> None:
    """Check that no address is in two groups, where it could have two owners.

    A link-local address may be repeated on different interfaces, but only if each entry names its interface.
    """
    seen: dict[str, str] = {}
    anywhere = {address.ip for group in groups for address in group.addresses if address.interface is None}
    for i, group in enumerate(groups):
        for j, address in enumerate(group.addresses):
            path = f"groups[{i}].addresses[{j}]"
            name = address.ip if address.ip in anywhere else address.scoped
            if name in seen:
                raise ConfigError(f"{path}: {name} is {seen[name]} already; remove one")
            seen[name] = path
