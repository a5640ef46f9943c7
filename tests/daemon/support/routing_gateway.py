"""Start a gateway whose group has routes and rules, and check which router has them."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from testbed.lan.gateway import OUTSIDE, SERVER, Gateway, gateway
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from vyos_agent.daemon.kernel.routing.object_kind import PROTOCOL

FAR = "198.51.100.1"
DEFAULT = {"to": "0.0.0.0/0", "via": SERVER}
ROUTES = [
    DEFAULT,
    {"to": "::/0", "via": "2001:db8::50", "from": "2001:db8::1"},
    {"to": "10.1.0.0/16", "via": "10.2.0.1", "table": 1000, "metric": 5},
    {"to": "10.2.0.1", "interface": "eth1", "table": 1000},
    {"to": "10.3.0.0/16", "via": "10.4.0.1", "interface": "eth1", "onLink": True, "from": OUTSIDE},
    {"to": "10.5.0.0/16", "type": "blackhole"},
]
RULES = [
    {"from": "10.7.0.0/16", "to": "10.1.0.0/16", "table": 1000, "priority": 9},
    {"from": "10.7.0.0/16", "table": 1000},
    {"mark": 7, "table": 1000},
]
ALL = len(ROUTES) + len(RULES) + 1
"""The rule with only a mark exists for both IP versions."""


def objects(router: Router) -> list[str]:
    routes = (router.ip(family, "route", "show", "table", "all") for family in ("-4", "-6"))
    rules = (router.ip(family, "-details", "rule") for family in ("-4", "-6"))
    return [
        " ".join(line.split())
        for text in (*routes, *rules)
        for line in text.splitlines()
        if f"proto {PROTOCOL}" in line
    ]


@contextlib.contextmanager
def started(tmp_path: Path, **group: Any) -> Iterator[Gateway]:
    with gateway(tmp_path, group=group) as routers:
        routers.server.ip("address", "add", FAR, "dev", "lo")
        for router in routers.routers:
            router.ip("address", "flush", "dev", "eth1", "scope", "global")
        routers.start_all()
        yield routers


def served_by(routers: Gateway, owner: Router, count: int = ALL) -> None:
    """Wait until only this router has the objects, and a host beyond its default route answers the client."""
    expected = [count * (router is owner) for router in routers.routers]
    wait(lambda: [len(objects(router)) for router in routers.routers] == expected, f"the objects on {owner.name}", 10)
    routers.client.exec("ping", "-c1", "-w5", FAR)
