"""Times a move of many clusters with one address each, and of as many VRRP instances of keepalived."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.false_takeovers import Takeovers
from benchmarks.gateway import keepalived_conf
from testbed.lan import many_clusters
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait

INTERVALS = {"keepaliveInterval": 500, "deadInterval": 3_000}
WAYS = ("planned move", "stop")
SYSTEMS = ("VyosCluster", "keepalived")
SETTLE_S = 2
"""The pause before a move, in which the standby hears the owner of each group several times."""


def time_s(system: str, how: str, size: int) -> float:
    """Return the time from a request or a signal to r1 until only r2 has all addresses. Raises FalseTakeover."""
    with running(system, size) as (network, takeovers):
        owner = network["r1"]
        time.sleep(SETTLE_S)
        takeovers.expect("r2")
        began_s = time.monotonic()
        if how == "stop":
            owner.send(signal.SIGTERM)
        elif system == "keepalived":
            (owner.directory / "standby").write_text("1")
        else:
            owner.ask("force", to="Standby")
        many_clusters.await_holder(network, "r2", size)
        return time.monotonic() - began_s


@contextlib.contextmanager
def running(system: str, size: int) -> Iterator[tuple[Lan, Takeovers]]:
    """Run a pair in which r1 has all addresses. Raises FalseTakeover at the end, after an unexpected takeover."""
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        directory = Path(folder)
        pair = (
            _keepalived(directory, size)
            if system == "keepalived"
            else many_clusters.pair(directory, size, 1, **INTERVALS)
        )
        with pair as network, Takeovers(network.watcher, many_clusters.addresses(size)) as takeovers:
            yield network, takeovers


@contextlib.contextmanager
def _keepalived(directory: Path, size: int) -> Iterator[Lan]:
    with lan(directory, "r1", "r2") as network:
        network.watcher.sees_all_programs = True
        priorities = (keepalived_conf.PRIORITY + 1, keepalived_conf.PRIORITY)
        for router, priority in zip(network.routers.values(), priorities, strict=True):
            text = keepalived_conf.many_instances(INTERVALS, router.directory, many_clusters.addresses(size), priority)
            (router.directory / "keepalived.conf").write_text(text)
            (router.directory / "standby").write_text("0")
            command = ["ip", "netns", "exec", router.place, *keepalived_conf.command(router.directory)]
            router.process = subprocess.Popen(command)
            wait((router.directory / "vrrp_pid").exists, "keepalived's VRRP process")
        many_clusters.await_holder(network, "r1", size)
        yield network
