"""Kinds of switches, and the standby's ports on them."""

from __future__ import annotations

import time
from typing import NamedTuple

from testbed import netns
from testbed.lan.delay_line import Delay
from testbed.lan.gateway import Gateway
from testbed.lan.routers import port_name
from testbed.matrix.faults import DIRECT

SHORT_MEMBERSHIP_S = 15
_DROP_QUERIES = "table bridge queries { chain out { type filter hook output priority 0; ip protocol igmp drop; }; }"


class Kind(NamedTuple):
    """How the switches of a site behave."""

    title: str
    blocked_s: int = 0
    """How long a port passes no frame after its carrier has returned."""
    membership_s: int = 0
    """How long the LAN remembers an IGMP report. With 0, it floods all multicast."""
    has_querier: bool = False
    delay: Delay | None = None
    """The delay of each link to the standby."""


KINDS = {
    "plain": Kind("An unmanaged switch."),
    "stp": Kind("A port is blocked for 30 s after its carrier returns, as by spanning tree.", blocked_s=30),
    "querier": Kind("IGMP snooping. The switch is the querier.", membership_s=260, has_querier=True),
    "no-querier": Kind(
        f"IGMP snooping without a querier. To save time, a membership ends after {SHORT_MEMBERSHIP_S} s, not 260 s.",
        membership_s=SHORT_MEMBERSHIP_S,
    ),
    "stp-snooping": Kind("Spanning tree and IGMP snooping, between two queries.", blocked_s=30, membership_s=260),
    "distant": Kind("All links to the standby have a round-trip time of 100 ms.", delay=Delay(0.1)),
}


class Switches:
    """The bridges of a site, configured as one kind."""

    def __init__(self, routers: Gateway, kind: Kind) -> None:
        self.kind = kind
        self._lan = routers.lan
        self._links = routers.links
        if kind.membership_s:
            self._snoop()
        if kind.delay:
            for link in routers.links:
                self._lan.delay("r2", kind.delay, link)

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
        for link in self._links:
            self._forward(link)

    def _forward(self, link: int) -> None:
        self._set_port(link, "master", self._lan.bridge_of("r2", link))

    def _set_port(self, link: int, *settings: str) -> None:
        self._lan.bridge("link", "set", port_name("r2", link), *settings)

    def _snoop(self) -> None:
        # Unlike many switches, Linux floods while it knows no querier. So it always is one, but may lose its queries.
        if not self.kind.has_querier:
            netns.run(*self._lan.inside("nft", _DROP_QUERIES))
        timers = f"mcast_query_response_interval 100 mcast_membership_interval {100 * self.kind.membership_s}"
        for settings in (timers, "mcast_snooping 1 mcast_querier 1"):  # times are in hundredths of a second
            self._lan.bridge("link", "set", "br0", "type", "bridge", *settings.split())
