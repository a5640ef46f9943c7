"""The testbed as the network of examples/gateway.yaml: the client is on the LAN, and a provider on the second one."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from testbed import layout, netns
from testbed.layout import LAN_NETNS
from testbed.machines import network
from testbed.product import ROOT
from testbed.shell import quiet, run
from vyos_cluster.lab.traffic import Connections

EXAMPLE, FIREWALL = "examples/gateway.yaml", "examples/gateway.nft"
NAME = "gateway"
"""Of the cluster, and of its group."""
ROUTERS = ("node1", "node2")
INSIDE, PUBLIC, PROVIDER = "192.168.0.254", "203.0.113.2", "203.0.113.1"
SERVER = "198.51.100.1"
"""It is beyond the provider's router, so only the default route leads to it."""


@contextlib.contextmanager
def prepared() -> Iterator[Connections]:
    """Prepare the routers as docs/gateway.md says, and return a client and a server. Everything is undone at the
    end."""
    client, provider = layout.netns("client"), layout.netns("provider")
    with netns.named(provider), contextlib.ExitStack() as undo:
        undo.callback(quiet, "ip", "-n", LAN_NETNS, "link", "del", "provider")
        # The routers remember the MAC address of an earlier provider.
        network.ip(
            provider,
            *f"link add eth0 up address 02:00:00:00:71:01 type veth peer name provider netns {LAN_NETNS}".split(),
        )
        network.ip(LAN_NETNS, "link", "set", "provider", "master", "br-eth1", "up")
        network.ip(provider, "address", "add", f"{PROVIDER}/30", "dev", "eth0")
        network.ip(provider, "address", "add", SERVER, "dev", "lo")
        network.ip(client, "route", "add", SERVER, "via", INSIDE)
        undo.callback(network.ip, client, "route", "del", SERVER)
        for router in ROUTERS:
            undo.callback(_restore, router)
            prepare(router)
        yield undo.enter_context(contextlib.closing(Connections(client, provider, SERVER)))


def prepare(router: str) -> None:
    """Load the firewall, and give the router's own default route a worse metric. A reboot undoes both."""
    place = layout.netns(router)
    run(*network.inside(place, "nft", "-f", str(ROOT / FIREWALL)))
    network.ip(place, "route", "add", "default", "via", INSIDE, "metric", "1000")
    network.ip(place, "route", "del", "default", "via", layout.CTL_ADDRESS)


def _restore(router: str) -> None:
    """Errors are ignored, because the router may be off, or have rebooted."""
    place = layout.netns(router)
    quiet(*network.inside(place, "nft", "delete table inet gateway"))
    quiet("ip", "-n", place, "route", "append", "default", "via", layout.CTL_ADDRESS)
    quiet("ip", "-n", place, "route", "del", "default", "via", INSIDE, "metric", "1000")
