"""docs/kubernetes-services.md with a pod on each node, and a partner that accepts only the shared address."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from documents import reading
from e2e.example_gateway import UDP_CLIENT, assert_stays_green, wait_round_trip
from e2e.services import ask, pod
from testbed import gateway, layout
from testbed.api import Testbed
from testbed.gateway import ROUTERS, SERVER
from testbed.machines import network
from testbed.product import ROOT, Product, secret_for
from testbed.shell import quiet, run
from vyos_cluster.lab.traffic import BUSY, Connections

pytestmark = [pytest.mark.e2e, pytest.mark.e2e_long, pytest.mark.usefixtures("egress")]

NAME, EGRESS, ROUTER = "egress", "192.168.0.200", "192.168.0.2"
COUNT, NODE_PORT = 200, 30080
PARTNER_FIREWALL = f"""
add table ip partner
add chain ip partner input {{ type filter hook input priority filter; }}
add rule ip partner input ip saddr != {EGRESS} drop
"""


def command(start: str) -> list[str]:
    """Return the words that follow `start` in the guide's block that begins with it."""
    (text,) = (block.text for block in reading.fences("docs/kubernetes-services.md") if block.text.startswith(start))
    return text.removeprefix(start).split()


def pod_pid(testbed: Testbed, node: str) -> str:
    """Return this machine's id of a process in the pod `web-NODE`."""
    (container,) = testbed.get(f"pod/web-{node}", "--namespace=default")["status"]["containerStatuses"]
    for path in Path("/proc").glob("[0-9]*/cgroup"):
        with contextlib.suppress(OSError):  # the process has ended
            if container["containerID"].rpartition("/")[2] in path.read_text():
                return path.parent.name
    raise AssertionError(f"web-{node} has no process")


@pytest.fixture
def egress(product: Product) -> Iterator[None]:
    """Follow the guide. Each node has a pod `web-NODE`, whose network namespace is that of a machine of this name."""
    testbed, partner = product.testbed, layout.netns("partner")
    cluster = yaml.safe_load((ROOT / "examples/egress.yaml").read_text())
    pods, route = [f"pod/web-{node}" for node in layout.NODES], command("ip route add")
    with gateway.host("partner", "eth0", "02:00:00:00:00:f2"), contextlib.ExitStack() as undo:
        network.ip(partner, "address", "add", f"{ROUTER}/24", "dev", "eth0")
        network.ip(partner, "address", "add", SERVER, "dev", "lo")
        run(*network.inside(partner, "nft", "-f", "-"), stdin=PARTNER_FIREWALL)
        testbed.kubectl("taint", *command("kubectl taint"))
        undo.callback(testbed.kubectl, "taint", "nodes", *ROUTERS, "egress-")
        for member in map(layout.netns, ROUTERS):
            run(*network.inside(member, "nft", "-f", str(ROOT / "examples/egress.nft")))
            undo.callback(quiet, *network.inside(member, "nft", "delete table ip egress_nat"))
        product.apply(secret_for(cluster), *(pod(f"web-{node}", node) for node in layout.NODES))
        undo.callback(testbed.kubectl, "delete", "--namespace=default", *pods)
        testbed.kubectl("wait", "--namespace=default", "--for=condition=Ready", *pods)
        for node in layout.NODES:
            network.ip(layout.netns(node), "route", "add", *route)
            undo.callback(quiet, "ip", "-n", layout.netns(node), "route", "del", *route)
            run("ip", "netns", "attach", layout.netns(f"web-{node}"), pod_pid(testbed, node))
            undo.callback(run, "ip", "netns", "del", layout.netns(f"web-{node}"))
        with product.cluster(cluster):
            product.wait_condition(NAME, "FailoverReady")
            assert testbed.wait_holder(EGRESS) == "node1"
            yield


@contextlib.contextmanager
def connected(*nodes: str) -> Iterator[dict[str, Connections]]:
    """Open connections to the partner from the pods on these nodes, and return them by node."""
    with contextlib.ExitStack() as stack:
        traffic = {}
        for port, node in enumerate(nodes, 7000):
            traffic[node] = Connections(layout.netns(f"web-{node}"), layout.netns("partner"), SERVER, port)
            stack.callback(traffic[node].close)
            traffic[node].open(COUNT)
            assert traffic[node].wait() == COUNT, node
        yield traffic


def survivors(traffic: dict[str, Connections]) -> dict[str, int]:
    results = {node: connections.check() for node, connections in traffic.items()}
    print(*(f"\npod on {node}: {result}" for node, result in results.items()))
    return {node: result.survived for node, result in results.items()}


def test_planned_move_keeps_the_connections_of_other_nodes_and_raises_no_condition(product: Product) -> None:
    testbed = product.testbed
    with connected(*layout.NODES) as traffic:
        assert product.ask("node2", {"op": "force", "to": "Active"})["ok"]
        product.wait_owner(NAME, NAME, "node2")
        survived = survivors(traffic)
        assert (survived["node2"], survived["node3"]) == (0, COUNT)
        # If the partner sends first after node1 has deleted its entry, node1 creates a new entry without NAT.
        assert survived["node1"] <= (COUNT - BUSY) // 2
    testbed.kubectl("create", "service", "nodeport", "web", "-ndefault", "--tcp=8080", f"--node-port={NODE_PORT}")
    try:
        testbed.wait(lambda: "node3" in ask(testbed, NODE_PORT, layout.address("node2")), 60, "the Service to answer")
        with connected(*layout.NODES):
            assert_stays_green(product, NAME)
    finally:
        testbed.kubectl("delete", "service/web", "--namespace=default")


def test_udp_flow_of_a_pod_on_a_member_works_after_each_planned_move(product: Product) -> None:
    with product.testbed.socket("partner", socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((SERVER, 5060))
        product.testbed.kubectl("exec", "--namespace=default", "web-node2", "--", "python3", "-c", UDP_CLIENT)
        wait_round_trip(server, b"the first owner", 30)
        for owner in ("node2", "node1", "node2"):
            assert product.ask(owner, {"op": "force", "to": "Active"})["ok"]
            product.wait_owner(NAME, NAME, owner)
            wait_round_trip(server, owner.encode(), 10)


def test_connections_of_other_nodes_survive_a_loss_of_power(product: Product) -> None:
    with connected("node3", "node2") as traffic:
        assert_stays_green(product, NAME)
        product.testbed.fault.power_off("node1")
        product.wait_owner(NAME, NAME, "node2")
        assert survivors(traffic) == {"node3": COUNT, "node2": 0}
    with connected("node3", "node2"):
        product.wait_condition(NAME, "FailoverReady", "False", reason="NoStandby")
