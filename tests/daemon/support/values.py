"""Configurations for the tests of the node agent."""

from __future__ import annotations

from typing import Any

import msgspec

from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_api.agent import node_config
from vyos_api.agent.node_config import Address, Announcements, Group, NodeConfig
from vyos_api.keys.key_set import HeartbeatKey, KeySet
from vyos_api.states import Fence

UID = "6a1f8f9e-3b0d-4b5e-9d57-6a1a8b1d2c3e"
SECRET = bytes(range(32))
UNTIL_ALL_ARE_HEARD_MS = 3_600_000
"""An init dead interval that no test outlasts. The first claims then wait for all members, however late they start."""


def address(text: str) -> Address:
    """Parse ADDRESS/PREFIX/INTERFACE[/BROADCAST]."""
    ip, prefix, *rest = text.split("/")
    interface, broadcast = (*rest, None, None)[:2]
    return Address(ip, int(prefix), interface, broadcast)


def group(name: str = "cluster", *addresses: str, members: tuple[str, ...] = ("r1", "r2"), **changes: Any) -> Group:
    texts = addresses or ("192.168.0.123/24/eth0",)
    built = Group(name, members, False, 1000, tuple(address(t) for t in texts))
    return msgspec.structs.replace(built, **changes)


def config(node: str = "r1", *groups: Group, **changes: Any) -> NodeConfig:
    built = NodeConfig(
        cluster="edge",
        uid=UID,
        generation=1,
        node=node,
        interfaces=("eth0",),
        keepalive_ms=100,
        dead_ms=1000,
        monitor_dead_ms=1000,
        init_dead_ms=1500,
        mcast_group="239.251.252.253",
        port=694,
        ttl=1,
        announcements=Announcements(),
        groups=groups or (group(),),
        conflict_policy="Report",
        fence=Fence.LIFETIME,  # otherwise, each test that kills both processes would wait 30 s for the addresses to go
    )
    return msgspec.structs.replace(built, **changes)


def keys(secret: bytes = SECRET, uid: str = UID) -> KeySet:
    return KeySet(uid, (HeartbeatKey(1, "send", secret),))


def desired(node: str = "r1", *groups: Group, secret: bytes = SECRET, **changes: Any) -> DesiredCluster:
    built = config(node, *groups, **changes)
    return configure_request.validate(built, keys(secret, built.uid), {}, node)


def entry(config: NodeConfig, key_set: KeySet | None = None, **more: Any) -> dict[str, Any]:
    """Return one entry of a `configure` request."""
    key_set = key_set or keys(uid=config.uid)
    return {
        "config": node_config.to_dict(config),
        "keys": node_config.to_dict(key_set),
        **more,
    }
