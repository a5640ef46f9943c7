"""Each member checks its own proxy. Their common backend fails, and the standby's proxy notices its return first."""

from __future__ import annotations

import contextlib
import functools
import math
import threading
from collections.abc import Callable, Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SHARED, D, K
from testbed import netns
from testbed.lan.routers import Router, lan
from testbed.lan.waiting import wait
from vyos_api.agent.node_config import Check, HttpProbe

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

PROBE = HttpProbe("127.0.0.1", 8404, "/healthz", "localhost")
CHECK = Check("proxy", PROBE, interval_ms=1000, timeout_ms=1000, fall=3, rise=2)


class Outage:
    """An outage that is timed by the owner's runs of its check, so that the order of events is always the same."""

    def __init__(self, runs: float) -> None:
        self.has_begun = False
        self._runs = runs
        self._owner_runs = 0

    def owner_fails(self) -> bool:
        if self.has_begun:
            self._owner_runs += 1
        return 0 < self._owner_runs <= self._runs

    def standby_fails(self) -> bool:
        return 0 < self._owner_runs < CHECK.fall


@contextlib.contextmanager
def proxy(router: Router, fails: Callable[[], bool]) -> Iterator[None]:
    """Serve the health endpoint of a router's proxy."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(HTTPStatus.SERVICE_UNAVAILABLE if fails() else HTTPStatus.OK)
            self.end_headers()

    with netns.within(router.place, functools.partial(HTTPServer, (PROBE.address, PROBE.port), Handler)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


@pytest.mark.rule("CHECK-12")
@pytest.mark.parametrize("owner_recovers", [True, False])
def test_group_moves_only_if_the_owner_does_not_recover_too(tmp_path: Path, owner_recovers: bool) -> None:
    outage = Outage(runs=CHECK.fall + 1 if owner_recovers else math.inf)
    group = values.group("cluster", f"{SHARED}/24/eth0", members=("r1", "r2"), checks=(CHECK,))
    with (
        lan(tmp_path, "r1", "r2") as network,
        proxy(network["r1"], outage.owner_fails),
        proxy(network["r2"], outage.standby_fails),
    ):
        for name, router in network.routers.items():
            router.start()
            router.configure(values.entry(values.config(name, group, keepalive_ms=K, dead_ms=D)))
        network.held_by("r1")
        network.all_hear_all()

        outage.has_begun = True
        wait(lambda: network["r1"].reported("Check"), "the failed check")
        if owner_recovers:
            wait(lambda: not network["r1"].reported("Check"), "the owner's recovery")
            assert network["r1"].state() == "Owner"
        else:
            network.held_by("r2")
