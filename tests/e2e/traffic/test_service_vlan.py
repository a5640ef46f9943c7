"""Follow "Use an address on another VLAN" of docs/kubernetes-services.md, with a client behind that VLAN's router.

    remote 198.51.100.9 -- vlan-router 192.168.1.1 -- eth1 of the nodes

The nodes' default route is on eth0, and does not lead to that client.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from documents import reading
from documents.editing import edit
from e2e.pages import CLUSTER, SERVICE_BLOCKS, SERVICES, begin, end, follow, services_blocks
from e2e.services import PATIENCE_S, SHARED, WORD, ask, place, pod, web
from testbed import gateway, layout, netns
from testbed.api import Testbed
from testbed.machines import network, nodes
from testbed.product import Product
from testbed.shell import quiet, scaled
from vyos_cluster.lab import wiring

__all__ = ["web"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(scaled(500), func_only=True)]

ANCHOR = "use-an-address-on-another-vlan"
ADDRESS = "192.168.1.123"
MEMBERS = ("node1", "node2")
ROUTER = "vlan-router"
REMOTE = "remote"


@pytest.fixture
def vlan(product: Product) -> Iterator[None]:
    """Connect the VLAN's router and its client, and undo the page's settings on the members afterwards."""
    router = layout.netns(ROUTER)
    with gateway.host(ROUTER, "eth1", "02:00:00:00:71:02"), netns.named(layout.netns(REMOTE)) as (remote,):
        network.ip(router, "address", "add", "192.168.1.1/24", "dev", "eth0")
        network.ip(router, "link", "add", "eth1", "up", "type", "veth", "peer", "name", "eth0", "netns", remote)
        network.ip(router, "address", "add", "198.51.100.1/24", "dev", "eth1")
        wiring.set_sysctl(router, "ipv4/ip_forward", 1)
        network.ip(remote, "link", "set", "eth0", "up")
        network.ip(remote, "address", "add", "198.51.100.9/24", "dev", "eth0")
        network.ip(remote, "route", "add", "default", "via", "198.51.100.1")
        yield
    for member in MEMBERS:
        quiet(*nodes.command(member, "nft", "delete table inet service_vlan"))
        wiring.set_sysctl(layout.netns(member), "ipv4/conf/eth1/rp_filter", 0)


def wait_served(testbed: Testbed, reply: str) -> None:
    """Wait until the clients behind the VLAN's router, on the VLAN, and on the nodes' LAN get this reply."""
    addresses = {REMOTE: ADDRESS, ROUTER: ADDRESS, "client": SHARED}

    def all_are_served() -> bool:
        return all(ask(testbed, 80, address, client) == reply for client, address in addresses.items())

    testbed.wait(all_are_served, PATIENCE_S, f"{reply} to answer all clients")


@pytest.mark.usefixtures("web", "vlan")
def test_client_behind_the_router_of_the_vlan_is_served(product: Product, tmp_path: Path) -> None:
    testbed = product.testbed
    try:
        begin(product, tmp_path)
        addresses = [f"{SHARED}/24/eth0", f"{ADDRESS}/24/eth1"]
        edit(tmp_path / "cluster.yaml", f"spec: {{groups: [{{name: cluster, services: {addresses}}}]}}")
        follow(SERVICES, product, tmp_path, SERVICE_BLOCKS)
        testbed.wait(lambda: ask(testbed, 80, ADDRESS, ROUTER) == WORD, PATIENCE_S, "an answer on the VLAN")
        assert ask(testbed, 80, ADDRESS, REMOTE) == "", "without the recipe, the replies take the default route"

        (ruleset,) = (block.text for block in reading.fences(SERVICES) if block.text.startswith("# service-vlan.nft"))
        sysctl = reading.quoted(SERVICES, "net.ipv4.conf.eth1.rp_filter")
        for member in MEMBERS:
            testbed.exec(member, "sysctl", "--write", f"{sysctl}=2")
            testbed.exec(member, "nft", "--file=-", stdin=ruleset)
        follow(SERVICES, product, tmp_path, services_blocks(ANCHOR))
        wait_served(testbed, WORD)
        product.wait_condition(CLUSTER, "FailoverReady", timeout_s=2 * PATIENCE_S)

        # The replies to a pod must not go to the VLAN's router.
        place(product, "node1", "second", app="client")
        request = f"import urllib.request as r; print(r.urlopen('http://{ADDRESS}', timeout=10).read().decode())"
        assert testbed.kubectl("exec", "--namespace=default", "second", "--", "python3", "-c", request) == f"{WORD}\n"

        # With the policy Local, the group follows the pod to node2.
        place(product, "node2")
        follow(SERVICES, product, tmp_path, services_blocks("keep-the-clients-addresses"))
        testbed.wait(lambda: testbed.holders(ADDRESS) == {"node2"}, PATIENCE_S, "the group to follow the pod")
        wait_served(testbed, "the pod on node2")

        # The replies of a pod in the host's network do not pass the chain prerouting.
        on_host = pod("web", "node1")
        on_host["spec"]["hostNetwork"] = True
        testbed.kubectl("delete", "pod", "web", "--namespace=default")
        product.apply(on_host)
        wait_served(testbed, "the pod on node1")
    finally:
        end(product)
