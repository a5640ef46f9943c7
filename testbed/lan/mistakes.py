"""A gateway as in docs/gateway.md, the mistakes of its administrator, and a client that judges the result."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from testbed import netns
from testbed.gateway import PUBLIC, firewall
from testbed.lan.gateway import CLIENT, INSIDE, OUTSIDE, SERVER, Gateway, gateway
from testbed.lan.routers import Router
from testbed.lan.waiting import wait

FAR = "198.51.100.1"
REPORT_S = 30
"""The time within which a mistake must be reported."""
RULES = firewall(examples=True).replace(PUBLIC, OUTSIDE).replace("192.168.0.80", CLIENT)
"""With a port forward from 443 to the client's 8443."""
_INSERT = "nft insert rule inet gateway"


class Mistake(NamedTuple):
    """Shell commands for one router. `$SWITCH` sets its uplink's port."""

    make: str
    on_standby: str | None
    """The reason that is reported; None: only a drill finds it there, or it needs the owner's addresses."""
    undo: str = 'nft "$RULES"'


MISTAKES = {
    "no firewall": Mistake("nft delete table inet gateway", "NoNAT"),
    "NAT on another interface": Mistake(
        f"nft flush chain inet gateway postrouting; {_INSERT} postrouting oifname eth7 masquerade", "NoNAT"
    ),
    "forward chain drops": Mistake(f"{_INSERT} forward drop", "RulesetDiffers"),
    "new connections are dropped": Mistake(f"{_INSERT} forward ct state new drop", "RulesetDiffers"),
    "TCP is dropped": Mistake(f"{_INSERT} forward meta l4proto tcp drop", "RulesetDiffers"),
    "no port forward": Mistake("nft flush chain inet gateway port_forwards", "RulesetDiffers"),
    "iptables-legacy drops": Mistake("iptables-legacy -P FORWARD DROP", None, "iptables-legacy -P FORWARD ACCEPT"),
    "forwarding off": Mistake(
        "sysctl -qw net.ipv4.conf.$WAN.forwarding=0", "NotForwarding", "sysctl -qw net.ipv4.conf.$WAN.forwarding=1"
    ),
    "wrong next hop": Mistake("ip route replace default via 192.168.1.77", None, "ip route flush via 192.168.1.77"),
    "route prepended": Mistake("ip route prepend default via 10.9.0.77", None, "ip route flush via 10.9.0.77"),
    "smaller MTU": Mistake("ip link set eth1 mtu 1400", "MTUDiffers", "ip link set eth1 mtu 1500"),
    "uplink in the wrong VLAN": Mistake("$SWITCH nomaster", "NextHopUnreachable", "$SWITCH master br1"),
}


def shell(routers: Gateway, router: Router, commands: str) -> None:
    """Run the commands of a `Mistake`."""
    switch = f"ip -n {routers.lan.place} link set p1-{router.name}"
    uplink = next((name for name in router.macvlans() if name.startswith("eth1")), "eth1")
    router.exec("env", f"RULES={RULES}", f"SWITCH={switch}", f"WAN={uplink}", "sh", "-ec", commands)


def internet(**fields: Any) -> list[dict[str, Any]]:
    """Return the checks of the example, with more fields of `forwarding`."""
    return [{"name": "internet", "forwarding": {"addresses": [FAR], **fields}}]


def example_spec(**group: Any) -> dict[str, Any]:
    """Return the timers and the group of the example, as arguments of `gateway`. `group` replaces fields of that."""
    usual = {"connectionSync": {}, "routes": [{"to": "0.0.0.0/0", "via": SERVER}], "checks": internet()}
    return {"keepaliveInterval": 500, "deadInterval": 3_000, "group": usual | group}


def prepare_hosts(routers: Gateway, far_addresses: Iterable[str] = (FAR,)) -> None:
    """Make the server a provider that needs NAT. The routers get the firewall, and no address on the uplink."""
    routers.server.ip("route", "del", "default")
    for address in far_addresses:
        routers.server.ip("address", "add", address, "dev", "lo")
    for router in routers.routers:
        router.ip("address", "flush", "dev", "eth1", "scope", "global")
        router.ip("route", "add", "default", "via", INSIDE, "metric", "1000")
        router.exec("nft", RULES)


@contextlib.contextmanager
def example(directory: Path, **group: Any) -> Iterator[Gateway]:
    """Run the example on two routers, until it reports no problem. `group` replaces fields of its group."""
    with gateway(directory, **example_spec(**group)) as routers:
        routers.spec["interfaces"] = ["eth0", "eth2"]  # only now, because eth2 is a direct cable without a switch
        r1, r2 = routers.routers
        r1.ip("link", "add", "eth2", "type", "veth", "peer", "name", "eth2", "netns", r2.place)
        for number, router in enumerate(routers.routers, 1):
            shell(routers, router, f"ip address add 10.9.0.{number}/24 dev eth2; ip link set eth2 up")
        prepare_hosts(routers)
        routers.start_all()
        await_green(routers)
        yield routers


def reports(routers: Gateway) -> list[tuple[str, str, str]]:
    """Return the member, the state and the text of each problem."""
    return [(router.name, p.state, f"{p.name}: {p.message}") for router in routers.routers for p in router.reported()]


def await_report(routers: Gateway, reason: str, *words: str) -> None:
    """Wait for a problem with this state whose text has all of these words."""
    try:
        wait(
            lambda: any(s == reason and all(w in text for w in words) for _, s, text in reports(routers)),
            reason,
            REPORT_S,
        )
    except AssertionError:
        raise AssertionError(f"no {reason} with {words} in {reports(routers)}") from None


def await_green(routers: Gateway) -> None:
    """Wait until all checks pass, and nothing is reported. Verified needs up to 45 s for that."""

    def is_green() -> bool:
        counts = [router.cluster()["checks"] for router in routers.routers]
        return not reports(routers) and all(count["ready"] == count["all"] for count in counts)

    try:
        wait(is_green, "a green status", 60)
    except AssertionError:
        raise AssertionError(f"not green: {reports(routers)}") from None
    routers.await_copies()


def client_works(routers: Gateway, timeout_s: float = 0.5) -> bool:
    """Return whether new connections open in both directions, and a datagram of full size arrives."""
    with contextlib.ExitStack() as sockets, contextlib.suppress(OSError):

        def bound(host: Router, address: str, port: int = 0, kind: int = socket.SOCK_STREAM) -> socket.socket:
            sock = sockets.enter_context(netns.within(host.place, lambda: socket.socket(type=kind)))
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.settimeout(timeout_s)
            sock.bind((address, port))
            return sock

        bound(routers.server, FAR, 80).listen()
        bound(routers.client, CLIENT).connect((FAR, 80))
        bound(routers.client, CLIENT, 8443).listen()
        bound(routers.server, FAR).connect((OUTSIDE, 443))
        near, far = (
            bound(routers.client, CLIENT, 0, socket.SOCK_DGRAM),
            bound(routers.server, FAR, 0, socket.SOCK_DGRAM),
        )
        near.sendto(b"?", far.getsockname())
        far.sendto(bytes(1472), far.recvfrom(1)[1])
        return bool(near.recv(1))
    return False
