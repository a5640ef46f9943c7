"""A pair of routers with many clusters or addresses, which it gets over the control socket, as from kube-sync."""

from __future__ import annotations

import contextlib
import ipaddress
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from testbed.lan.routers import START_S, Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_agent.daemon.config import standalone_config
from vyos_api import names
from vyos_api.agent import node_config

_FIRST_ADDRESS = ipaddress.ip_address("10.0.0.1")


def addresses(count: int, first: int = 0) -> list[str]:
    """Return shared addresses. They are in one subnet, in which the routers have no address of their own."""
    return [str(_FIRST_ADDRESS + number) for number in range(first, first + count)]


def manifest(number: int, address_count: int, **spec: Any) -> dict[str, Any]:
    """Return the cluster with this number. `spec` has more fields, such as the intervals, and `group`."""
    services = [f"{ip}/8/eth0" for ip in addresses(address_count, number * address_count)]
    group = {"name": "g", "primary": "r1", "secondaries": ["r2"], "services": services, **spec.pop("group", {})}
    secret = {"value": "only-for-tests-and-long-enough"}
    return {
        "apiVersion": f"{names.GROUP}/{names.VERSION}",
        "kind": names.KIND,
        "metadata": {"name": f"c{number}"},
        "spec": {"interfaces": ["eth0"], "preSharedSecret": secret, "groups": [group], **spec},
    }


@contextlib.contextmanager
def pair(directory: Path, clusters: int, address_count: int = 1, **spec: Any) -> Iterator[Lan]:
    """Run r1 and r2 with these clusters, until r1 has all addresses and hears r2 in each cluster."""
    manifests = [manifest(number, address_count, **spec) for number in range(clusters)]
    with lan(directory, "r1", "r2") as network:
        for router in network.routers.values():
            router.start()
        entries = {name: [entry(router, body) for body in manifests] for name, router in network.routers.items()}
        for name, router in network.routers.items():
            router.configure(*entries[name])
        await_ready(network, "r1", clusters * address_count)
        yield network


def await_ready(network: Lan, name: str, count: int) -> None:
    """Wait until only this router holds the first `count` addresses, and hears its peer in each cluster."""
    await_holder(network, name, count)
    wait(lambda: _hears_all_peers(network[name]), f"{name} to hear its peer", START_S)


def await_holder(network: Lan, name: str, count: int) -> None:
    """Wait until only this router holds the first `count` addresses."""
    shared = addresses(count)
    wait(lambda: all(network.watcher.holders(ip) == {name} for ip in shared), f"{name} to hold all addresses", START_S)


def entry(router: Router, body: dict[str, Any]) -> dict[str, Any]:
    """Return a manifest as an item of the request `configure`."""
    path = router.directory / "cluster.json"
    path.write_text(json.dumps(body))
    desired = standalone_config.load(path, router.name)
    uid = {"uid": desired.config.cluster}
    return {"config": node_config.to_dict(desired.config) | uid, "keys": node_config.to_dict(desired.keys) | uid}


def _hears_all_peers(router: Router) -> bool:
    reply = router.ask("report")
    return reply is not None and all(cluster["peers"]["ready"] for cluster in reply["report"]["clusters"])
