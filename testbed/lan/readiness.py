"""Lasting faults that clients do not notice until the owner dies, and the verdicts of the status about them."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from testbed.lan.gateway import Gateway, gateway
from testbed.lan.waiting import wait
from testbed.matrix.status import Collector
from vyos_agent.daemon.config import standalone_config
from vyos_api.agent.control_protocol import Report
from vyos_operator.controllers.cluster.status.conditions import Result

EXTRA = "192.168.0.2/24/eth0"
MAJORITY = {"quorum": "Majority", "deadInterval": 3_400}


class LatentFault(NamedTuple):
    """A fault of a running cluster whose owner is r1."""

    cause: Callable[[Gateway], object]
    reason: str
    """The reason of FailoverReady."""
    words: tuple[str, ...] = ()
    """What its message names."""
    members: int = 2
    spec: Mapping[str, Any] = {}


def _power_off_the_last(routers: Gateway) -> None:
    routers.power_off(routers.routers[-1])


def _add_interface_of_the_owner(routers: Gateway) -> None:
    routers.routers[0].ip("link", "add", "eth7", "up", "type", "veth", "peer", "name", "peer7")
    routers.routers[0].ip("link", "set", "peer7", "up")
    routers.edit(services=[*routers.spec["groups"][0]["services"], "10.7.0.1/24/eth7"])


def _edit_only_the_owner(routers: Gateway) -> None:
    routers.spec["groups"][0]["services"].append(EXTRA)
    routers.reload(routers.routers[0])


def _hide_the_monitor(routers: Gateway) -> None:
    routers.routers[1].ip("route", "add", "blackhole", "fd01::14")


FAULTS = {
    "none": LatentFault(lambda routers: None, "Ready"),
    "third member is dead": LatentFault(_power_off_the_last, "Ready", members=3),
    "third voter is dead": LatentFault(_power_off_the_last, "NoSpareVote", ("r3",), members=3, spec=MAJORITY),
    "standby defers an address": LatentFault(_add_interface_of_the_owner, "StandbyUnhealthy", ("r2", "eth7")),
    "standby lacks an address": LatentFault(_edit_only_the_owner, "ConfigurationDiffers", ("r2",)),
    "standby's uplink is down": LatentFault(
        lambda routers: routers.port(routers.routers[1], "down", 1), "StandbyUnhealthy", ("r2", "eth1")
    ),
    "standby misses a monitor in upper case": LatentFault(
        _hide_the_monitor,
        "StandbyUnhealthy",
        ("r2", "fd01::14"),
        spec={"monitorDeadInterval": 2_000, "group": {"monitors": ["FD01::14"]}},
    ),
}


class Status:
    """The status that kube-sync and the operator would derive from the routers' reports, and from r1's manifest."""

    def __init__(self, routers: Gateway) -> None:
        self._routers = routers
        self._collector = Collector(standalone_config.load(routers.routers[0].directory / "cluster.yaml", "r1").config)

    def failover_ready(self) -> Result:
        """Return the condition, after each running router has reported."""
        self._collect()
        return self._collector.failover_ready()

    def all_conditions(self) -> list[dict[str, Any]]:
        """Return `status.conditions`, after each running router has reported."""
        return self._collector.all_conditions(running=self._collect())

    def _collect(self) -> list[str]:
        """Write the reports into the status, and return the routers that have reported."""
        replies = (router.ask("report") for router in self._routers.routers if router.process is not None)
        reports = [msgspec.convert(reply["report"], Report) for reply in replies if reply]
        self._collector.write(reports)
        return [report.node for report in reports]

    def stays(self, status: str, for_s: float) -> bool:
        """Return whether FailoverReady keeps this status for some time."""
        end_s = time.monotonic() + for_s
        while self.failover_ready().status == status:
            if time.monotonic() >= end_s:
                return True
            time.sleep(0.2)
        return False


@contextlib.contextmanager
def with_fault(directory: Path, fault: LatentFault) -> Iterator[tuple[Gateway, Status]]:
    """Run a cluster until FailoverReady is True, and then cause the fault."""
    with gateway(directory, ("r1", "r2", "r3")[: fault.members], **fault.spec) as routers:
        routers.start_all()
        status = Status(routers)
        wait(lambda: status.failover_ready().status == "True", "FailoverReady before the fault")
        fault.cause(routers)
        yield routers, status
