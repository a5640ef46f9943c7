"""`fastTakeover` between two virtual machines. Their kernels pause, so false takeovers are reported, and do not fail.

The environment variable MINUTES (3) says how long the routers are watched with each timeout.
"""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import yaml

from testbed.product import group, manifest
from testbed.shell import progress, wait
from testbed.vm.machine import Machine
from vm.routers import MOVE_S, Routers, configuration

DURATION_S = 60 * float(os.environ.get("MINUTES", "3"))
ADDRESS, POLL_S = "10.9.0.101", 5

pytestmark = [pytest.mark.e2e_vm, pytest.mark.timeout(1200 + DURATION_S, func_only=True)]


@contextmanager
def only_cluster(routers: Routers, name: str, interfaces: list[str], timeout: str = "300ms") -> Iterator[None]:
    """Replace the routers' clusters with one that has a fast takeover."""
    spec = {"interfaces": interfaces, "keepaliveInterval": "500ms", "fastTakeover": {"timeout": timeout}}
    text = yaml.safe_dump(manifest(name, group("cluster", ("r1", "r2"), f"{ADDRESS}/24/eth0"), **spec))
    try:
        for machine in (routers.r1, routers.r2):
            assert not routers.ask(machine, "configure", clusters=[configuration(text, machine.name)])["refused"]
        yield
    finally:
        routers.configure()


def metrics(routers: Routers) -> dict[Machine, dict[str, Any]]:
    """Return each router's metrics of the cluster with a fast takeover."""
    return {
        machine: cluster
        for machine in (routers.r1, routers.r2)
        for cluster in routers.ask(machine, "metrics")["metrics"]["clusters"]
        if cluster.get("fastTakeover")
    }


def await_state(routers: Routers, state: str) -> Machine:
    """Wait until the fast takeover of a router has this state, and return that router."""
    return wait(
        lambda: next((m for m, cluster in metrics(routers).items() if cluster["fastTakeover"]["state"] == state), None),
        MOVE_S,
        f"the state {state}",
        POLL_S,
    )


def test_a_bond_and_its_vlan_are_one_link(routers: Routers) -> None:
    with only_cluster(routers, "one-link", ["bond0", "bond0.100"]):
        await_state(routers, "SharedDevice")


@pytest.mark.parametrize("timeout", ["100ms", "300ms"])
def test_silences_and_a_paused_owner(routers: Routers, timeout: str, capsys: pytest.CaptureFixture[str]) -> None:
    with only_cluster(routers, f"fast-{timeout}", ["eth0", "bond0"], timeout), capsys.disabled():
        await_state(routers, "Armed")
        time.sleep(DURATION_S)
        for machine, cluster in metrics(routers).items():
            bounds_ms, counts = cluster["silences"]["boundsMs"], cluster["silences"]["counts"]
            above = ", ".join(f"{ms} ms: {sum(counts[index:])}" for index, ms in enumerate(bounds_ms, 1) if ms >= 10)
            count = cluster["fastTakeover"]["falseTakeovers"]
            progress(f"{timeout}, {machine.name}: {count} false takeovers in {DURATION_S:g} s")
            progress(f"  of {sum(counts)} silences, these were above {above}")
        with routers.site.client(0, ADDRESS) as client:
            wait(lambda: client.macs(0), MOVE_S, "an answer")
            standby = await_state(routers, "Armed")
            owner, since_s = routers.r1 if standby is routers.r2 else routers.r2, time.monotonic()
            owner.pause()
            try:
                wait(lambda: client.first_s(standby.mac, since_s), MOVE_S, "the takeover")
                progress(f"  paused owner: {client.outage_ms(since_s):.0f} ms without an answer, asked every 100 ms")
                (history,) = routers.ask(standby, "history")["clusters"]
                assert history["moves"][0]["reason"] == "FastTakeover"
            finally:
                owner.resume()
