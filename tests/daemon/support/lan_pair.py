"""Two routers with real daemons on a LAN: their shared addresses, intervals and configuration.

K is the keepalive interval, and D the dead interval, both in milliseconds.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from testbed.lan.routers import Lan, Router, lan
from vyos_api.agent.node_config import NodeConfig

SHARED, SHARED6 = "192.168.0.123", "fd00::123"
K, D = 300, 2500
"""Intervals with address lifetimes of 1 s, which tolerate one lost frame: floor((D - L - 1.1 s) / K) = 1
(docs/protocol.md [LEASE-7]).
"""
SERVICES = (f"{SHARED}/24/eth0", f"{SHARED6}/64/eth0")
MANIFEST = f"""\
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: edge}}
spec:
  interfaces: [eth0]
  keepaliveInterval: {K}
  deadInterval: {D}
  initDeadInterval: 4s
  mcastGroup: ff05::694
  preSharedSecret: {{value: "S3cr#t"}}
  groups:
    - name: cluster
      primary: r1
      secondaries: [r2]
      services: [{SERVICES[0]}]
"""


def config(node: str, members: tuple[str, ...], **changes: object) -> NodeConfig:
    built = values.config(
        node, values.group("cluster", *SERVICES, members=members), keepalive_ms=K, dead_ms=D, init_dead_ms=4000
    )
    return msgspec.structs.replace(built, **changes)  # type: ignore[arg-type]


@pytest.fixture
def two(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2") as network:
        for router in network.routers.values():
            router.start()
            router.configure(values.entry(config(router.name, ("r1", "r2"))))
        network.held_by("r1")
        network.all_hear_all()
        yield network


def took_over_at_once(router: Router, since_ms: float) -> bool:
    """Return whether the router has taken over without waiting for the dead interval, as its daemon recorded it."""
    return int(router.moves()[0]["atMs"]) - since_ms < D - K


def reason(router: Router) -> str:
    (group,) = router.cluster()["groups"]
    text: str = group["reason"]
    return text
