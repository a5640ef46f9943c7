"""Two routers on a LAN that a test starts with its own settings, in order to move their group."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from daemon.support.lan_pair import SERVICES, D, K
from testbed.lan.routers import Lan, lan
from vyos_api.agent.node_config import NodeConfig

GATEWAY, GATEWAY6 = "192.168.0.1", "fd00::1"


def config(node: str, *, group: dict[str, object] | None = None, **changes: object) -> NodeConfig:
    built = values.config(
        node,
        values.group("cluster", *SERVICES, members=("r1", "r2"), **(group or {})),
        keepalive_ms=K,
        dead_ms=D,
        init_dead_ms=4000,
        monitor_dead_ms=1000,
    )
    return msgspec.structs.replace(built, **changes)  # type: ignore[arg-type]


def reason(network: Lan, name: str) -> str:
    (group,) = network[name].cluster()["groups"]
    return str(group["reason"])


@pytest.fixture
def routers(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2") as network:
        for address in (f"{GATEWAY}/24", f"{GATEWAY6}/64"):
            network.bridge("addr", "add", address, "dev", "br0", *(["nodad"] if ":" in address else []))
        yield network


def run(network: Lan, **changes: object) -> None:
    for router in network.routers.values():
        router.start()
        router.configure(values.entry(config(router.name, **changes)))  # type: ignore[arg-type]
    network.held_by("r1")
    network.all_hear_all()
