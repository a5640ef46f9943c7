"""Short functions to build configurations, with sensible default intervals."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Mapping, Sequence

from vyos_agent.core.events import Hint
from vyos_agent.core.model import Config, Keyring
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_api.agent.node_config import (
    Address,
    Announcements,
    Check,
    ConnectionSync,
    ForwardingProbe,
    Group,
    KernelObject,
    NodeConfig,
    TcpProbe,
)
from vyos_api.keys.key_set import HeartbeatKey, KeySet
from vyos_api.states import Fence, Quorum

KEY = bytes(range(32))
KEYRING = Keyring(1, {1: KEY})
SHARED = Address("192.168.0.123", 24, "eth0")
INTERNET = Check("internet", ForwardingProbe(("198.51.100.1",)), 2_000, 1_000, fall=3, rise=2)
CLUSTER_ID = b"sim-cluster-uid!"
UID = str(uuid.UUID(bytes=CLUSTER_ID))


def group(
    name: str = "g",
    members: Sequence[str] = ("a", "b"),
    *,
    auto_failback: bool = False,
    address: Address = SHARED,
    delay_ms: int = 1000,
    monitors: Sequence[str] = (),
    units: Sequence[str] = (),
    maintenance: Iterable[str] = (),
    checks: Iterable[Check] = (),
    objects: Iterable[KernelObject] = (),
    syncs: bool = False,
) -> Group:
    return Group(
        name=name,
        members=tuple(members),
        auto_failback=auto_failback,
        failback_delay_ms=delay_ms,
        addresses=(address,),
        monitors=tuple(monitors),
        units=tuple(units),
        maintenance=tuple(maintenance),
        checks=tuple(checks),
        objects=tuple(objects),
        connection_sync=ConnectionSync(()) if syncs else None,
    )


def check(name: str = "web", *, releases: bool = False, interval_ms: int = 0, timeout_ms: int = 0) -> Check:
    """Return a health check whose results the test reports. By default, all members notice a failure at once."""
    probe = TcpProbe("127.0.0.1", 80)
    return Check(name, probe, interval_ms, timeout_ms, fall=1, rise=1, on_failure="Release" if releases else "Demote")


def config(
    me: str,
    groups: Iterable[Group],
    *,
    keepalive_ms: int = 500,
    dead_ms: int = 3000,
    init_dead_ms: int = 6000,
    generation: int = 1,
    key: bytes = KEY,
    keyring: Keyring | None = None,
    interfaces: tuple[str, ...] = ("eth0",),
    standby: bool = False,
    quorum: Quorum = Quorum.NONE,
    asks_first: bool = False,
    fence: Fence = Fence.LIFETIME,
    announcements: tuple[int, int, int] = (5, 200, 60_000),
    fast_takeover_ms: int = 0,
) -> Config:
    return Config(
        cluster_id=CLUSTER_ID,
        generation=generation,
        me=me,
        interfaces=interfaces,
        keepalive_ms=keepalive_ms,
        dead_ms=dead_ms,
        init_dead_ms=init_dead_ms,
        announce_count=announcements[0],
        announce_interval_ms=announcements[1],
        announce_refresh_ms=announcements[2],
        groups=tuple(groups),
        keyring=keyring or (KEYRING if key == KEY else Keyring(1, {1: key})),
        standby=standby,
        quorum=quorum,
        asks_first=asks_first,
        fence=fence,
        fast_takeover_ms=fast_takeover_ms,
    )


def desired(core: Config, port: int, claims: Mapping[str, Hint]) -> DesiredCluster:
    """Return what the daemon must be given so that its core has this configuration."""
    announcements = Announcements(core.announce_count, core.announce_interval_ms, core.announce_refresh_ms)
    node = NodeConfig(
        cluster="sim",
        uid=UID,
        generation=core.generation,
        node=core.me,
        interfaces=tuple(map(str, core.interfaces)),
        keepalive_ms=core.keepalive_ms,
        dead_ms=core.dead_ms,
        monitor_dead_ms=core.dead_ms,
        init_dead_ms=core.init_dead_ms,
        mcast_group="239.251.252.253",
        port=port,
        ttl=1,
        announcements=announcements,
        groups=core.groups,
        fence=core.fence.value,
        quorum=core.quorum.value,
        conflict_policy="Refuse" if core.asks_first else "Report",
        standby=core.standby,
        fast_takeover_ms=core.fast_takeover_ms,
    )
    ring = core.keyring
    keys = tuple(
        HeartbeatKey(number, "send" if number == ring.send_id else "accept", key) for number, key in ring.keys.items()
    )
    return DesiredCluster(node, KeySet(UID, keys), core, dict(claims))
