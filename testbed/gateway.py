"""The testbed as the network of examples/gateway.yaml: the client is on the LAN, and a provider on the second one."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

from testbed import layout, netns
from testbed.layout import LAN_NETNS
from testbed.machines import network
from testbed.product import ROOT
from testbed.shell import quiet, run
from vyos_cluster.lab import wiring
from vyos_cluster.lab.traffic import Connections

EXAMPLE, FIREWALL = "examples/gateway.yaml", "examples/gateway.nft"
NAME = "gateway"
"""The name of the cluster, and of its group."""
ROUTERS = ("node1", "node2")
INSIDE, PUBLIC, PROVIDER = "192.168.0.254", "203.0.113.2", "203.0.113.1"
SERVER = "198.51.100.1"
"""It is beyond the provider's router, so only the default route leads to it."""
FAST_TAKEOVER = ("patch", "vyoscluster", NAME, "--type=merge", "-p", "spec: {fastTakeover: {timeout: 100ms}}")
"""The arguments of kubectl that turn on what the example has as a comment."""
_ROUTES = (f"default via {INSIDE} metric 1000", "10.96.0.0/12 dev eth0")


@contextlib.contextmanager
def prepared() -> Iterator[Connections]:
    """Prepare the routers as docs/gateway.md says, and return a client and a server. Everything is undone at the
    end."""
    with surroundings(), contextlib.ExitStack() as undo:
        for router in ROUTERS:
            undo.callback(_restore, router)
            prepare(router)
        yield undo.enter_context(connections())


@contextlib.contextmanager
def surroundings() -> Iterator[None]:
    """Connect the provider, and give the client its route. The routers do not change."""
    with host("provider", "eth1", "02:00:00:00:71:01"), client_route(SERVER):
        network.ip(layout.netns("provider"), "address", "add", f"{PROVIDER}/30", "dev", "eth0")
        network.ip(layout.netns("provider"), "address", "add", SERVER, "dev", "lo")
        yield


def connections() -> contextlib.closing[Connections]:
    """Start a TCP client on the LAN, and its server at the provider."""
    return contextlib.closing(Connections(layout.netns("client"), layout.netns("provider"), SERVER))


@contextlib.contextmanager
def host(name: str, lan: str, mac: str) -> Iterator[None]:
    """Connect eth0 of a new machine to the switch of the nodes' interface `lan`.

    The MAC address is fixed, because the routers remember that of an earlier test.
    """
    with netns.named(layout.netns(name)) as (place,):
        try:
            wiring.connect(place, "eth0", switch=LAN_NETNS, bridge=f"br-{lan}", port=name, mac=mac)
            yield
        finally:
            quiet("ip", "-n", LAN_NETNS, "link", "del", name)


@contextlib.contextmanager
def client_route(destination: str) -> Iterator[None]:
    """Let the client reach an address or a network through the gateway."""
    network.ip(layout.netns("client"), "route", "add", destination, "via", INSIDE)
    try:
        yield
    finally:
        network.ip(layout.netns("client"), "route", "del", destination)


def firewall(*, examples: bool = False) -> str:
    """Return the example's ruleset. With `examples`, the rules that it has as comments are active."""
    rules = (ROOT / FIREWALL).read_text()
    return re.sub(r"(?m)^( +)#(?=\w)", r"\1", rules) if examples else rules


def load_firewall(router: str, *, examples: bool = False) -> None:
    """Load the result of `firewall` on a router."""
    run(*network.inside(layout.netns(router), "nft", "-f", "-"), stdin=firewall(examples=examples))


def prepare(router: str) -> None:
    """Load the firewall, remove the router's addresses from the uplink, and set its routes. A reboot undoes this."""
    place = layout.netns(router)
    load_firewall(router)
    for address in _uplink_addresses(router):
        network.ip(place, "address", "del", address, "dev", "eth1")
    for route in _ROUTES:
        network.ip(place, "route", "add", *route.split())
    network.ip(place, "route", "del", "default", "via", layout.CTL_ADDRESS)


def _uplink_addresses(router: str) -> tuple[str, str]:
    return f"{layout.address(router, 'eth1')}/24", f"{layout.address6(router, 'eth1')}/64"


def _restore(router: str) -> None:
    """Errors are ignored, because the router may be off, or have rebooted."""
    place = layout.netns(router)
    quiet(*network.inside(place, "nft", "delete table inet gateway"))
    for address in _uplink_addresses(router):
        quiet("ip", "-n", place, "address", "add", address, "dev", "eth1", *["nodad"] * (":" in address))
    quiet("ip", "-n", place, "route", "append", "default", "via", layout.CTL_ADDRESS)
    for route in _ROUTES:
        quiet("ip", "-n", place, "route", "del", *route.split())
