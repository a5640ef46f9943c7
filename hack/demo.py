"""`make demo`: shows a failover. It cuts the power of the owner, one of three routers, and the address moves.

The routers are network namespaces of this machine (testbed/README.md); everything else is real. All of it is removed at
the end. If this machine cannot run the testbed but has Docker, the demo uses kind instead.
"""

from __future__ import annotations

import os
import platform
import shutil
import sys
import time

import yaml

from testbed import layout
from testbed.api import Testbed, running
from testbed.cli import INSTALL
from testbed.kind import __main__ as kind_demo
from testbed.kind.cluster import has_docker
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, ROOT, Product
from testbed.programs import packages
from testbed.shell import TestbedError, exit_code, progress

EXAMPLE = "examples/demo.yaml"
ADDRESS = "192.168.0.123"
INTERVAL_MS = 10
BEFORE_S, AFTER_S = 3, 2
"""How long the client pings before the power cut, and after the address has moved."""


def main() -> int:
    """Run the demo and return the exit code."""
    return exit_code("demo", _tour, "interrupted; everything was removed")


def _unmet_requirement() -> str | None:
    """Return what the testbed needs and this machine lacks, if anything."""
    if shutil.which("apt-get") is None or platform.machine() != "x86_64":
        return "Debian or Ubuntu on x86-64"
    return None if os.geteuid() == 0 else "root access"


def _tour() -> int:
    if missing := _unmet_requirement():
        if not has_docker():
            raise TestbedError(f"this needs either {missing}, or Docker and kind (docs/start.md#on-kind)")
        progress(f"using kind, because Docker responds, and routers in network namespaces would need {missing}")
        return kind_demo.main([])
    progress("using routers in network namespaces, because they need no Docker; to use kind, run `make demo ON=kind`")
    packages.install()
    with running() as testbed:
        show(testbed)
    progress("everything was removed. To try it yourself, run `testbed/testbed up`, and then install the chart:")
    progress(f"  {INSTALL}")
    return 0


def show(testbed: Testbed) -> None:
    """Run the demo on a testbed. Raises TestbedError if a step takes too long."""
    product = Product(testbed)
    progress("installing the chart: the operator, and an agent on every router ...")
    product.install()
    progress(f"the operator runs in namespace {NAMESPACE}, the agents in {AGENTS_NAMESPACE}")
    _run(testbed, "apply", "-f", EXAMPLE)
    product.wait_condition("edge", "Available")
    _run(testbed, "get", "vyosclusters")
    owner = testbed.wait_holder(ADDRESS)
    _addresses(testbed, owner)
    dead = next(d for d in yaml.safe_load_all((ROOT / EXAMPLE).read_text()) if d["kind"] == "VyosCluster")
    progress(f"a client at {layout.address('client')} pings {ADDRESS} every {INTERVAL_MS} ms")
    with testbed.probe(ADDRESS, interval_ms=INTERVAL_MS) as probe:
        time.sleep(BEFORE_S)
        progress(f"cutting the power of {owner} (deadInterval: {dead['spec']['deadInterval']}) ...")
        testbed.fault.power_off(owner)
        heir = testbed.wait_holder(ADDRESS, 30, other_than=owner)
        time.sleep(AFTER_S)
    _addresses(testbed, heir)
    product.wait_owner("edge", "cluster", heir)
    _run(testbed, "get", "vyosclusters")
    for event in product.events("edge"):
        progress(f"  event {event['reason']}: {event['message']}")
    progress(f"{heir} now owns {ADDRESS}. The client got no reply for {probe.longest_gap_ms} ms")
    progress(f"({probe})")


def _run(testbed: Testbed, *arguments: str) -> None:
    """Print a kubectl command and its output."""
    print(f"\n$ kubectl {' '.join(arguments)}", flush=True)
    print(testbed.kubectl(*(str(ROOT / a) if a == EXAMPLE else a for a in arguments)), flush=True)


def _addresses(testbed: Testbed, node: str) -> None:
    print(f"\n{node}$ ip -brief address show dev eth0", flush=True)
    print(testbed.exec(node, "ip", "-brief", "-4", "address", "show", "dev", "eth0"), flush=True)


if __name__ == "__main__":
    sys.exit(main())
