"""Many dual-stack LANs on the gateway's eth0, as on a trunk, and a client that pings the gateway in all of them.

LAN n is the interface lanN with 10.1.n.0/24 and fd00:a:n::/64. They are VXLANs, because the kernel may lack VLANs.
"""

from __future__ import annotations

from testbed.instruments.pinger import Pinger
from testbed.lan.gateway import Gateway

UNTRACKED = " ".join(
    f"chain {h} {{ type filter hook {h} priority raw; udp dport 4789 notrack; }};" for h in ("prerouting", "output")
)
"""A trunk's own frames have no conntrack entries."""


def services(lans: int) -> list[str]:
    """Return the shared addresses of these LANs."""
    return [text for n in range(1, lans + 1) for text in (f"10.1.{n}.1/24/lan{n}", f"fd00:a:{n}::1/64/lan{n}")]


def addresses(lans: int) -> list[str]:
    """Return the shared addresses of these LANs, without prefix and interface."""
    return [text.partition("/")[0] for text in services(lans)]


def add_lans(routers: Gateway, lans: int) -> None:
    """Create the LANs on the routers and the client, and add their shared addresses to the spec's first group."""
    for number, host in enumerate((*routers.routers, routers.client), 11):
        host.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0", "net.ipv6.conf.default.router_solicitations=0")
        commands = []
        for n in range(1, lans + 1):
            commands.append(f"link add lan{n} up type vxlan id {n} group 239.9.9.9 dev eth0 dstport 4789")
            commands += (
                f"address add {own} dev lan{n}" for own in (f"10.1.{n}.{number}/24", f"fd00:a:{n}::{number}/64")
            )
        (host.directory / "lans").write_text("\n".join(commands) + "\n")
        host.exec("nft", f"table ip trunk {{ {UNTRACKED} }}")
        host.ip("-batch", str(host.directory / "lans"))
    routers.spec["groups"][0]["services"] += services(lans)


def pinger(routers: Gateway, lans: int) -> Pinger:
    """Ping the shared addresses of these LANs from the client, until the network is removed."""
    return routers.keep(Pinger(routers.client.place, addresses(lans)))
