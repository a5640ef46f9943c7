"""`make demo ON=kind`: create a kind cluster, install the chart, and kill a node's container to show a failover."""

from __future__ import annotations

import sys
import time

from testbed.kind.cluster import Kind, down, running
from testbed.shell import exit_code, progress


def main(arguments: list[str]) -> int:
    """Run the demo, or with the argument `down` remove what an earlier run left. Return the exit code."""
    if arguments not in ([], ["down"]):
        print("usage: python -m testbed.kind [down]", file=sys.stderr)
        return 2
    return exit_code("kind", down if arguments else _run, "interrupted; the cluster was removed")


def _run() -> None:
    with running() as kind:
        show(kind)
    progress("the kind cluster was removed")


def show(kind: Kind) -> None:
    """Run the demo on a cluster. Raises TestbedError if a step takes too long."""
    print(kind.kubectl("get", "nodes"), flush=True)
    progress("installing the chart: the operator, and an agent on every node ...")
    product = kind.install()
    progress("applying examples/demo.yaml with this cluster's nodes and an address of its network")
    print(kind.kubectl("apply", "-f", "-", stdin=kind.example()), flush=True)
    product.wait_condition("edge", "Available")
    address = kind.address().partition("/")[0]
    owner = kind.wait_holder(address)
    print(kind.kubectl("get", "vyosclusters"), flush=True)
    kind.wait(lambda: kind.answers(address), 10, f"{address} to answer")
    progress(f"{address} answers on {owner}; running `docker kill {owner}` ...")
    start = time.monotonic()
    kind.run("docker", "kill", owner)
    successor = kind.wait_holder(address, other_than=owner)
    kind.wait(lambda: kind.answers(address), 10, f"{address} to answer")
    progress(f"{address} answers again on {successor}, {time.monotonic() - start:.1f} s after the kill")
    product.wait_owner("edge", "cluster", successor)
    print(kind.kubectl("get", "vyosclusters"), flush=True)
    progress("deleting the VyosCluster and uninstalling the chart")
    product.delete("edge")
    product.uninstall(wait=False)  # the previous owner is still off


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
