"""The set-ups, the events, and which routers could serve during each. This knows only the cabling. Pure.

Besides the faults of the first table (faults.py), a router can have these:

    crashed        Only its daemon is killed. With `killed`, the guardian dies, too.
    frozen         Only its daemon stops running.
    hung           None of its programs runs, but its kernel does.
    stopped        Its daemon gets SIGTERM.
    shut-down      The machine shuts down cleanly.
    no-heartbeats  Its firewall drops incoming heartbeats.
    no-ip          Its firewall drops all IP packets. ARP still works.
    no-ip-in       The same, but only for incoming packets.
    check-fails    Its health check fails, and its server replies to nobody. Only these rows have a check.
    edited         It gets a manifest with a second, unrelated group.

With `lan:idle`, no client sends anything. With `lan:proxy`, another host replies to ARP for the shared address.
"""

from __future__ import annotations

import fnmatch
import math
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from testbed.matrix import faults
from testbed.matrix.faults import PAIR, SINGLES, Fault

DEAD_S = 20
LIMIT_S = DEAD_S + 15
"""For how long clients may be unserved."""
LISTENING_S = 37
"""The longest wait of docs/protocol.md [ELECT-1] and [LINK-4]: initDeadInterval, 2 s and keepaliveInterval."""
LEFT_BEHIND_S = 30
"""For this long, a dead owner's kernel may keep the address, and reply to a cold client's ARP requests."""
SETUPS = {
    "floating": "One floating IP. A server runs on both machines. Their default routes use a management port, eth1.",
    "service": "The same, but the server is a host service of the group, as in VyOS's manual.",
    "nat": "Two NAT routers that share only their LAN address. Each masquerades on its own uplink, eth1.",
}
_HARMLESS = ("no-heartbeats", "edited")


class Outage(NamedTuple):
    """A fault, and when it begins and ends. One without an end lasts until the repair."""

    fault: Fault
    begin_s: float
    end_s: float


class Event(NamedTuple):
    outages: Sequence[Outage]
    limit_s: float = LIMIT_S
    """For how long clients may be unserved, if the event is promised to cost less, or has a prescribed wait."""
    cold_limit_s: float = 0
    """The same for the cold client, if it may lose more."""
    is_brief: bool = False
    """Whether the owner must keep its clients and their connections, although it cannot serve for a moment."""
    leaves_address: bool = False
    """Whether the owner's kernel keeps the address after the takeover. That must not harm the cold client."""

    @property
    def faults(self) -> set[Fault]:
        return {outage.fault for outage in self.outages}


class Row(NamedTuple):
    """One of EVENTS on one of SETUPS."""

    event: str
    setup: str

    @property
    def has_check(self) -> bool:
        return any(fault.kind == "check-fails" for fault in EVENTS[self.event].faults)

    def __str__(self) -> str:
        return f"{self.event}@{self.setup}"


def _out(text: str, for_s: float = math.inf, at_s: Iterable[float] = (0,)) -> list[Outage]:
    """Return the outages in which faults such as `r1:off+r2:off` begin at each of these times."""
    return [Outage(fault, begin_s, begin_s + for_s) for begin_s in at_s for fault in faults.parse(text)]


def _blocked_after(text: str, for_s: float, blocked_s: float) -> list[Outage]:
    """Return an outage of the standby, after which spanning tree blocks its port."""
    return _out(text, for_s) + _out("r2.lan:silent", for_s + blocked_s)


_BLOCK = "r1:no-heartbeats+r2:no-heartbeats"
_MORE_SINGLES = [Fault(router, kind) for router in PAIR for kind in ("crashed", "hung", "no-ip", "no-ip-in")]
EVENTS = {
    # Lasting faults
    **{
        str(fault): Event(_out(str(fault)))
        for fault in (*SINGLES, *_MORE_SINGLES)
        if fault.part not in ("cable", "target")
    },
    "r1:killed": Event(_out("r1:killed"), leaves_address=True),
    "r1:off": Event(_out("r1:off"), limit_s=DEAD_S + 2),
    "r1:hung": Event(_out("r1:hung"), limit_s=DEAD_S + 2, cold_limit_s=LEFT_BEHIND_S + 2),
    "lan:off": Event(_out("lan:off"), limit_s=LIMIT_S + LISTENING_S),
    "r1:no-heartbeats": Event(_out("r1:no-heartbeats")),
    "r2:no-heartbeats": Event(_out("r2:no-heartbeats")),
    "power-cut-behind-arp-proxy": Event(_out("lan:proxy+r1:off"), limit_s=DEAD_S + 2),
    "heartbeats-blocked": Event(_out(_BLOCK, 90)),
    "power-cut-while-blocked": Event(_out(_BLOCK) + _out("r1:off", at_s=[45])),
    "check-fails-while-blocked": Event(_out(_BLOCK) + _out("r1:check-fails", at_s=[45])),
    "uplink-pulled-while-blocked": Event(_out(_BLOCK) + _out("r1.wan:carrier", at_s=[45])),
    # Carriers that come and go
    "owner-cable-loose": Event(_out("r1.lan:carrier", 8, range(0, 144, 18))),
    "standby-cable-loose": Event(_out("r2.lan:carrier", 8, range(0, 144, 18))),
    "owner-carrier-lost-twice": Event(_out("r1.lan:carrier", 1, [0, 60]), is_brief=True),
    "owner-uplink-lost-briefly": Event(_out("r1.wan:carrier", 3), is_brief=True),
    "switch-restarts-twice": Event(_out("lan:off", 6, [0, 18]) + _out("r1.lan:carrier", 6.3, [0, 18]), is_brief=True),
    # The standby's network
    "standby-switch-reboots": Event(_blocked_after("r2.lan:carrier", 8, 35)),
    "standby-trunk-blocked": Event([*_out("r2.lan:silent", 37), *_out("r2.lan:silent", 39, [47])]),
    "standby-replugged": Event(_out("r2.lan:carrier", 10)),
    "standby-replugged-stp": Event(_blocked_after("r2.lan:carrier", 10, 30)),
    "standby-uplink-replugged": Event(_out("r2.wan:carrier", 10)),
    # The standby
    "standby-reboots": Event(_out("r2:shut-down", 10)),
    "standby-reboots-stp": Event(_blocked_after("r2:shut-down", 10, 50)),
    "standby-loses-power": Event(_out("r2:off", 10)),
    "standby-frozen": Event(_out("r2:frozen", DEAD_S + 5)),
    "standby-restarts": Event(_out("r2:stopped", 1)),
    "standby-killed": Event(_out("r2:killed", 1)),
    "standby-returns-to-idle-lan": Event(_out("lan:idle", 40) + _out("r2:stopped", 30)),
    # The owner
    "owner-pauses": Event(_out("r1:frozen", 0.5, [0, 2.1, 4.2, 6.3, 8.4]), is_brief=True),
    "owner-restarts": Event(_out("r1:stopped", 1), limit_s=2),
    "owner-reboots": Event(_out("r1:shut-down", 10), limit_s=2),
    "owner-killed": Event(_out("r1:killed", 1)),
    "sole-owner-restarts": Event(_out("r2:stopped") + _out("r1:stopped", 1, [5]), limit_s=4),
    "sole-owner-and-standby-start": Event(_out("r2:stopped", 6) + _out("r1:stopped", 1, [5])),
    # Both
    "nothing": Event([]),
    "group-added": Event(_out("r1:edited") + _out("r2:edited", at_s=[5])),
    "neighbors-flushed": Event(_out("lan:forgotten", 1)),
    "one-boots-after-power-cut": Event(_out("r1:off") + _out("r2:off", 10), limit_s=LIMIT_S + LISTENING_S),
}
ROWS = [Row(event, setup) for event in EVENTS for setup in SETUPS]
KINDS = {
    "owner-cable-loose@floating": "The owner's cable is out for 8 s of every 18, eight times.",
    "check-fails-while-blocked@floating": "Both firewalls drop the heartbeats, and later the owner's server fails.",
    "heartbeats-blocked@service": "Both firewalls drop the heartbeats for 90 s.",
    "sole-owner-restarts@floating": "The standby is stopped, and the owner's daemon is restarted.",
    "r1:off@service": "The owner loses power.",
    "r1:hung@floating": "All programs of the owner hang, but its kernel runs.",
    "r1:killed@service": "The owner's daemon and its guardian are killed, and stay down.",
    "r1:killed@nat": "The owner's daemon and its guardian are killed, and stay down.",
    "r1.lan:carrier@service": "The owner's only cable is pulled.",
    "r1.lan:silent@floating": "The owner's port passes no frames, but keeps its carrier.",
    "r1.wan:carrier@nat": "The owner's uplink is pulled.",
    "r1.wan:carrier@floating": "The owner's management cable is pulled.",
    "standby-reboots-stp@nat": "The standby reboots, and spanning tree blocks its port for 50 s.",
    "owner-carrier-lost-twice@service": "The owner loses its carrier twice for 1 s, a minute apart.",
    "switch-restarts-twice@nat": "Both routers lose their carriers twice for 6 s.",
    "owner-reboots@service": "The owner shuts down cleanly, and boots again.",
    "owner-uplink-lost-briefly@nat": "The owner's uplink loses its carrier for 3 s.",
    "standby-restarts@service": "The standby's daemon is restarted, as by an upgrade.",
}
"""One row of each kind, for real daemons. The longest are first, so that a run ends soon after its last start."""


def select(pattern: str) -> list[Row]:
    """Return the rows that match a pattern of the form EVENT[@SETUP]. Raises ValueError if there are none."""
    rows = [row for row in ROWS if fnmatch.fnmatch(str(row), pattern if "@" in pattern else f"{pattern}@*")]
    if not rows:
        raise ValueError(f"{pattern} matches no row: use one of {' '.join(EVENTS)}, and @{' or @'.join(SETUPS)}")
    return rows


def able(present: Iterable[Fault], setup: str) -> set[str]:
    """Return the routers that could serve the clients during these faults."""
    return faults.able((fault for fault in present if _harms(fault, setup)), PAIR)


def _harms(fault: Fault, setup: str) -> bool:
    is_beyond_lan = fault.part.endswith("wan") or fault.part == "provider" or fault.kind == "no-forward"
    return fault.kind not in _HARMLESS and (setup == "nat" or not is_beyond_lan)
