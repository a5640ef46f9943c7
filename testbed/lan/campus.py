"""Many dual-stack LANs on the gateway's eth0, as on a trunk, and a client that pings the gateway in all of them.

LAN n is the interface lanN with 10.1.n.0/24 and fd00:a:n::/64. They are VXLANs, because the kernel may lack VLANs.
"""

from __future__ import annotations

import contextlib
import itertools
import socket
import struct
import threading
import time
from collections.abc import Sequence

from testbed import netns
from testbed.instruments.sockets import be_prompt
from testbed.lan.gateway import Gateway
from vyos_agent.daemon.lan.checksum import checksum
from vyos_agent.netlink import socket_buffers

PINGS_PER_S, ROUND_S = 4_000, 0.005
"""The most echo requests in a second, and the shortest time between two requests to one address."""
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


class Pinger(threading.Thread):
    """Pings addresses from a namespace until it is closed."""

    def __init__(self, place: str, addresses: Sequence[str], round_s: float = ROUND_S, priority: int = 1) -> None:
        super().__init__(daemon=True)
        self._round_s = round_s
        self._priority = priority
        self._addresses = addresses
        self._ipv4, self._ipv6 = netns.within(place, _sockets)
        self._rounds_s: list[float] = []
        self._replied: set[tuple[int, int]] = set()
        """The number of the address and of the round of each reply."""
        self._over = threading.Event()
        self.start()

    def run(self) -> None:
        be_prompt(self._priority)
        while not self._over.is_set():
            self._rounds_s.append(time.monotonic())
            for number, address in enumerate(self._addresses):
                sock, kind = (self._ipv6, 128) if ":" in address else (self._ipv4, 8)
                fields = number, len(self._rounds_s) - 1
                total = checksum(struct.pack("!BxxxHH", kind, *fields))
                with contextlib.suppress(OSError):  # the neighbor is not resolved
                    sock.sendto(struct.pack("!BxHHH", kind, total, *fields), (address, 0))
            time.sleep(max(self._round_s, len(self._addresses) / PINGS_PER_S))
            for sock, header_bytes, kind in ((self._ipv4, 20, 0), (self._ipv6, 0, 129)):
                with contextlib.suppress(BlockingIOError):
                    while reply := sock.recv(64)[header_bytes:]:
                        if reply[0] == kind:
                            self._replied.add(struct.unpack_from("!HH", reply, 4))

    def close(self) -> None:
        self._over.set()
        self.join()
        self._ipv4.close()
        self._ipv6.close()

    def unreachable(self) -> list[str]:
        """Return the addresses that have not replied in the last complete round."""
        last = len(self._rounds_s) - 2
        return [address for number, address in enumerate(self._addresses) if (number, last) not in self._replied]

    def outage_s(self, since_s: float) -> float:
        """Return for how long the worst address has at least been silent since a value of `time.monotonic`.

        Only the time between two lost requests counts. The pause after the last one is the pinger's own.
        """
        rounds_s = list(self._rounds_s)
        counted = [n for n in range(len(rounds_s) - 2) if rounds_s[n] >= since_s]

        def silent_s(number: int) -> float:
            lost_twice = (n for n in counted if self._replied.isdisjoint({(number, n), (number, n + 1)}))
            return sum(rounds_s[n + 1] - rounds_s[n] for n in lost_twice)

        return max(map(silent_s, range(len(self._addresses))))

    def longest_round_s(self, since_s: float) -> float:
        """Return the longest time between two requests to one address since a value of `time.monotonic`."""
        return max(end_s - begin_s for begin_s, end_s in itertools.pairwise(list(self._rounds_s)) if end_s > since_s)


def pinger(routers: Gateway, lans: int) -> Pinger:
    """Ping the shared addresses of these LANs from the client, until the network is removed."""
    return routers.keep(Pinger(routers.client.place, addresses(lans)))


def _sockets() -> tuple[socket.socket, socket.socket]:
    kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
    sockets = (
        socket.socket(socket.AF_INET, kind, socket.IPPROTO_ICMP),
        socket.socket(socket.AF_INET6, kind, socket.IPPROTO_ICMPV6),
    )
    for sock in sockets:
        socket_buffers.set_size(sock, socket_buffers.RECEIVE, 4 << 20)
        socket_buffers.set_size(sock, socket_buffers.SEND, 4 << 20)
    return sockets
