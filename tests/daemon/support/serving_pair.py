"""Two routers on a LAN, each with a real systemd in its network namespace that has the unit UNIT."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from daemon.support import hosts
from daemon.support.hosts import Host
from testbed.lan.routers import Lan

UNIT = "web.service"


@pytest.fixture
def machines(routers: Lan) -> Iterator[dict[str, Host]]:
    if reason := hosts.why_impossible():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        by_name = {}
        for name, router in routers.routers.items():
            (router.directory / "host").mkdir()
            by_name[name] = stack.enter_context(hosts.host(router.directory / "host", router.place))
            by_name[name].service("web", "ExecStart=/bin/sleep 1000")
            router.environment["DBUS_SYSTEM_BUS_ADDRESS"] = by_name[name].address
        yield by_name
