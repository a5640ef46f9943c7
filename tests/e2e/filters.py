"""Packet filters on the testbed: drop packets at the switch, and list the fences of a node."""

from __future__ import annotations

from testbed.layout import LAN_NETNS
from testbed.machines import network
from testbed.product import Product
from testbed.shell import run

MULTICAST = "239.251.252.253"


def drop_on_the_lan(match: str) -> None:
    """Let the switch drop matching packets, until `heal`."""
    chain = f"chain drops {{ type filter hook forward priority 0; {match} drop; }}"
    run(*network.inside(LAN_NETNS, "nft", f"table bridge testbed {{ {chain}; }}"))


def fences(product: Product, node: str) -> list[str]:
    """Return the fences in a node's kernel."""
    tables = product.testbed.exec(node, "nft", "list", "tables", "netdev").splitlines()
    return [line for line in tables if "vyos-cluster-" in line]
