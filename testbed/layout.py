"""Names and addresses of the testbed's machines and networks.

     root namespace                              namespace vc-lan
10.89.255.1 vc-root                 br-eth0 192.168.0.0/24     br-eth1 192.168.1.0/24
     |                                |    |    |    |            |    |    |
10.89.255.2 - vc-ctl  192.168.0.1 ----+    |    |    |            |    |    |
              vc-client 192.168.0.9 -------+    |    |            |    |    |
              vc-node1  192.168.0.11 -----------+   ...    .11 ---+   ...  ...

The nodes also have eth2, on br-eth2 with 192.168.2.0/24: a second path for heartbeats if eth1 is an uplink.

Several testbeds can run on one machine. TESTBED_NUMBER selects one: the names of number 1 begin with `vc1-`, and its
link to the root namespace has the addresses 10.89.255.5 and .6.
"""

import os
import sys

NUMBERS = range(4)
CHOICE = "TESTBED_NUMBER"


def _chosen() -> int:
    text = os.environ.get(CHOICE) or "0"
    if text not in map(str, NUMBERS):
        sys.exit(f"{CHOICE}={text!r}: use a whole number from 0 to {NUMBERS[-1]}")
    return int(text)


NUMBER = _chosen()
PREFIX = f"vc{NUMBER or ''}"
"""Begins the names of this testbed's namespaces, interfaces, cgroups and directories."""

NODES = ("node1", "node2", "node3")
INTERFACES = ("eth0", "eth1", "eth2")
PORTS = {**{node: INTERFACES for node in NODES}, "ctl": ("eth0",), "client": ("eth0",)}  # the LANs of each machine

LAN = {"eth0": "192.168.0", "eth1": "192.168.1", "eth2": "192.168.2"}  # /24 each
LAN6 = {"eth0": "fd00:0:0:1", "eth1": "fd00:0:0:2", "eth2": "fd00:0:0:3"}  # /64 each
CTL_ADDRESS = "192.168.0.1"  # the API server, and the nodes' default route
API_PORT = 6443
POD_NETWORK = "10.244.0.0/16"  # node k has 10.244.k.0/24

# A separate link between the root namespace and ctl, over which tests, kubectl and helm reach the API server
ROOT_INTERFACE = f"{PREFIX}-root"
ROOT_ADDRESS = f"10.89.255.{4 * NUMBER + 1}"  # /30
API_ADDRESS = f"10.89.255.{4 * NUMBER + 2}"
API_URL = f"https://{API_ADDRESS}:{API_PORT}"

LAN_NETNS = f"{PREFIX}-lan"


def netns(name: str) -> str:
    """Return the name of a machine's network namespace. The prefix avoids conflicts with other namespaces."""
    return f"{PREFIX}-{name}"


def number(node: str) -> int:
    """Return the number of a node, starting with 1."""
    return NODES.index(node) + 1


def host_part(name: str) -> int:
    """Return the last number in all addresses of a machine."""
    return {"ctl": 1, "client": 9}.get(name) or 10 + number(name)


def address(name: str, interface: str = "eth0") -> str:
    """Return the IPv4 address of a machine on a LAN."""
    return f"{LAN[interface]}.{host_part(name)}"


def address6(name: str, interface: str = "eth0") -> str:
    """Return the IPv6 address of a machine on a LAN. It ends with the same number as the IPv4 address."""
    return f"{LAN6[interface]}::{host_part(name)}"


def pod_network(node: str) -> str:
    """Return the IPv4 network of a node's pods."""
    return f"10.244.{number(node)}.0/24"
