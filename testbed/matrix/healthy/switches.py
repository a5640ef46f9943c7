"""Kinds of switches, and the standby's ports on them."""

from __future__ import annotations

import collections
import fcntl
import os
import select
import struct
import threading
import time
from typing import NamedTuple

from testbed import netns
from testbed.lan.gateway import Gateway
from testbed.lan.routers import port_name
from vyos_cluster.lab import wiring

LAN, UPLINK, DIRECT = range(3)
"""The numbers of the links, as in eth0 to eth2."""
SHORT_MEMBERSHIP_S = 15
_TUNSETIFF = 0x400454CA
_IFF_TAP_NO_PI = 0x1002
_DROP_QUERIES = "table bridge queries { chain out { type filter hook output priority 0; ip protocol igmp drop; }; }"


class Kind(NamedTuple):
    """How the switches of a site behave."""

    title: str
    blocked_s: int = 0
    """How long a port passes no frame after its carrier has returned."""
    membership_s: int = 0
    """How long the LAN remembers an IGMP report. With 0, it floods all multicast."""
    has_querier: bool = False
    delay_s: float = 0
    """How long a frame takes to the standby, or from it."""


KINDS = {
    "plain": Kind("An unmanaged switch."),
    "stp": Kind("A port is blocked for 30 s after its carrier returns, as by spanning tree.", blocked_s=30),
    "querier": Kind("IGMP snooping. The switch is the querier.", membership_s=260, has_querier=True),
    "no-querier": Kind(
        f"IGMP snooping without a querier. To save time, a membership ends after {SHORT_MEMBERSHIP_S} s, not 260 s.",
        membership_s=SHORT_MEMBERSHIP_S,
    ),
    "stp-snooping": Kind("Spanning tree and IGMP snooping, between two queries.", blocked_s=30, membership_s=260),
    "distant": Kind("All links to the standby have a round-trip time of 100 ms.", delay_s=0.05),
}


class Switches:
    """The bridges of a site, configured as one kind."""

    def __init__(self, routers: Gateway, kind: Kind) -> None:
        self.kind = kind
        self._lan = routers.lan
        self._standby_bridges = {link: f"br{link}" for link in routers.links}
        netns.run(*self._lan.inside("sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1"))  # its ports are no hosts
        if kind.membership_s:
            self._snoop()
        if kind.delay_s:
            for link in routers.links:
                routers.keep(self._lengthen(link))

    def unplug(self, *links: int) -> None:
        """Take the carrier from ports of the standby. The switches forget what they have learned there."""
        for link in links:
            self._set_port(link, "down", "nomaster")
        if DIRECT in links:
            self._lan.cable("r1", plugged=False, link=DIRECT)

    def plug(self, *links: int) -> None:
        """Return the carrier. With spanning tree, only the direct cable passes frames before `await_forwarding`."""
        for link in links:
            if link == DIRECT or not self.kind.blocked_s:
                self._forward(link)
            self._set_port(link, "up")
        if DIRECT in links:
            self._lan.cable("r1", plugged=True, link=DIRECT)

    def isolate(self, link: int) -> None:
        """Give a port of the standby a carrier, but pass no frames before `await_forwarding`."""
        self._set_port(link, "nomaster", "up")

    def await_forwarding(self) -> None:
        """Wait for spanning tree, if any, and then let all ports pass frames."""
        time.sleep(self.kind.blocked_s)
        for link in self._standby_bridges:
            self._forward(link)

    def _forward(self, link: int) -> None:
        self._set_port(link, "master", self._standby_bridges[link])

    def _set_port(self, link: int, *settings: str) -> None:
        self._lan.bridge("link", "set", port_name("r2", link), *settings)

    def _snoop(self) -> None:
        # Unlike many switches, Linux floods while it knows no querier. So it always is one, but may lose its queries.
        if not self.kind.has_querier:
            netns.run(*self._lan.inside("nft", _DROP_QUERIES))
        timers = f"mcast_query_response_interval 100 mcast_membership_interval {100 * self.kind.membership_s}"
        for settings in (timers, "mcast_snooping 1 mcast_querier 1"):  # times are in hundredths of a second
            self._lan.bridge("link", "set", "br0", "type", "bridge", *settings.split())

    def _lengthen(self, link: int) -> _LongCable:
        """Move a port of the standby to a bridge of its own, at the end of a long cable."""
        far = f"far{link}"
        wiring.add_bridge(self._lan.place, far)
        self._standby_bridges[link] = far
        self._forward(link)
        return _LongCable(self._add_tap(f"br{link}"), self._add_tap(far), self.kind.delay_s)

    def _add_tap(self, bridge: str) -> int:
        name = f"tap-{bridge}"
        tap = netns.within(self._lan.place, lambda: os.open("/dev/net/tun", os.O_RDWR))
        fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP_NO_PI))
        self._lan.bridge("link", "set", name, "master", bridge, "up")
        return tap


class _Frame(NamedTuple):
    due_s: float
    tap: int
    data: bytes


class _LongCable(threading.Thread):
    """Copies frames between two TAP devices after a delay. Not every kernel has netem."""

    def __init__(self, near: int, far: int, delay_s: float) -> None:
        super().__init__(daemon=True)
        self._other_end = {near: far, far: near}
        self._delay_s = delay_s
        self._over = threading.Event()
        self.start()

    def run(self) -> None:
        frames: collections.deque[_Frame] = collections.deque()
        while not self._over.is_set():
            timeout_s = max(0, frames[0].due_s - time.monotonic()) if frames else 0.5
            readable, _, _ = select.select(list(self._other_end), [], [], timeout_s)
            for tap in readable:
                frames.append(_Frame(time.monotonic() + self._delay_s, self._other_end[tap], os.read(tap, 65_536)))
            while frames and frames[0].due_s <= time.monotonic():
                frame = frames.popleft()
                os.write(frame.tap, frame.data)

    def close(self) -> None:
        self._over.set()
        self.join()
        for tap in self._other_end:
            os.close(tap)
