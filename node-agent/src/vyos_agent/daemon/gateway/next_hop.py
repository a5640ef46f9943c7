"""Find out whether a next hop replies to this node, without disturbing it (docs/protocol.md [GATEWAY-7]).

A standby often has no address on the uplink, so it can only ask from 0.0.0.0. A next hop that is starting would take
that for a conflict. One that has just replied to the owner has finished its conflict detection, so the owner then
*invites* one such probe. It is unicast, because dhcpcd gives up its address after two broadcast probes at any time.

`ProfileReader` calls `NextHopTest.run` in each inspection. The results and the invitations travel in the members'
profiles. Here, a *request* has a sender address, and a *probe* is from 0.0.0.0. One test goes like this:

1. The owner sends a request, and the next hop replies. The owner states the next hop's MAC address for INVITATION_S.
2. The standby sees that invitation, and sends one probe. After MISSES probes without a reply, it reports SILENT.
3. Now the owner is *in doubt*: either the standby's uplink is broken, or the next hop ignores all probes. So the owner
   tests more often, and sends every second probe itself instead of inviting.
4. If its own probe fails too, the owner reports IGNORES_PROBES. The standby then reports UNKNOWN, and is not blamed.

A standby that has an address on the uplink needs none of this, and sends requests as the owner does.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import time
from collections.abc import Callable, Collection

from vyos_agent.daemon.gateway.profile import NextHop
from vyos_agent.daemon.kernel.rtnetlink import IpAddress, Link
from vyos_agent.daemon.lan.listener import ExtraSocket, NeighborListener, NeighborQuery
from vyos_agent.daemon.lan.packets import Sender, unspecified
from vyos_agent.daemon.process import background

WAITS_S = (0.25, 0.25, 0.5, 0.5)
"""How long to wait after each request. Together, they outlast a rate limit of one reply a second."""
PROBE_WAITS_S = (0.8,)
"""A probe from 0.0.0.0 is never repeated, because the next hop may have restarted meanwhile.

A standby at another site reaches the next hop by way of the owner's site. So the wait covers INVITING_REPLY_S plus a
round trip of 0.5 s between the members (docs/limits.md). It must be shorter than DOUBT_GAP_S, because a standby that
still waits for a reply ignores the next invitation.
"""
INVITING_REPLY_S = WAITS_S[0]
"""The latest reply that allows a probe, counted from the first request (docs/limits.md).

A later reply may be the one to a repeated request. The next hop has then dropped the first, perhaps by a rate limit
that would drop the probe, too. Or it is so far away that the reply to a probe could miss PROBE_WAITS_S. In both
cases, a healthy standby would be blamed. The probe also arrives one round trip after the next hop has replied, and
that time must stay far shorter than a reboot of the next hop.
"""
INVITATION_S = 0.1
"""For how long an owner states an invitation. It is short, because the next hop may restart after its reply."""
GAP_S = 4.0
"""The shortest time between two tests."""
DOUBT_GAP_S = 0.9
"""The same for an owner that gets replies while a standby gets none."""
MISSES = 2
"""How many invited probes in a row must fail, because each is only one packet."""
VALID_S = 15.0
"""How long a result counts without a new one. An owner invites at least every 10 s."""


@dataclasses.dataclass(frozen=True, slots=True)
class Situation:
    """What a test of one next hop needs to know about this member and its peers."""

    owns: bool
    sender: Callable[[], Sender | None]
    """Returns an address that this member holds at that moment."""
    of_peers: Collection[int]
    """The `NextHop` of the owner or, on the owner, those of the standbys."""
    invite: Callable[[bytes], None]
    """Called with the MAC address of the next hop."""


class NeighborAsker:
    """Sends requests on one interface, one at a time, and waits for the reply."""

    def __init__(self, query: NeighborQuery, link: Link) -> None:
        self.listener = NeighborListener(link)
        self.mac: bytes | None = None
        """The MAC address in the latest reply or invitation."""
        self._query = query
        self._lock = asyncio.Lock()
        self._readers: list[int] = []

    async def ask(
        self, address: IpAddress, sender: Callable[[], Sender | None], waits_s: tuple[float, ...]
    ) -> bool | None:
        """Return whether a host replies; None if a request could not be sent, or the sender has changed."""
        async with self._lock:
            first_sender = sender()
            replied = asyncio.Event()
            self.listener.want([address])
            is_from_virtual_mac = first_sender is not None and first_sender.mac != self.listener.link.mac
            if address.version == 6 or is_from_virtual_mac:
                self.listener.use(ExtraSocket.TAP)  # only until the reply, because it slows the forwarded packets
            list(self.listener.receive())  # discard old frames
            self._readers = self.listener.filenos()
            for fd in self._readers:
                asyncio.get_running_loop().add_reader(fd, self._receive, first_sender, replied)

            try:
                for attempt, wait_s in enumerate(waits_s, 1):
                    to = self.mac if attempt == 1 else None  # broadcasts follow, in case it has changed
                    if sender() != first_sender:  # a shared address may have moved to another member
                        return None
                    if not self._query.ask(address, self.listener.link, first_sender, to=to):
                        return None
                    await background.wait(replied, wait_s)
                    if replied.is_set():
                        return True
                return False
            finally:
                self._remove_readers()
                self.listener.use(ExtraSocket.NONE)

    def close(self) -> None:
        """Close the sockets."""
        self._remove_readers()
        self.listener.close()

    def _receive(self, sender: Sender | None, replied: asyncio.Event) -> None:
        for reply in self.listener.receive():
            # Some hosts reply to a probe with a gratuitous ARP reply.
            askers = [sender.ip] if sender else [unspecified(reply.ip), reply.ip]
            if reply.asker in askers:
                self.mac = reply.mac
                replied.set()

    def _remove_readers(self) -> None:
        while self._readers:
            asyncio.get_running_loop().remove_reader(self._readers.pop())


class NextHopTest:
    """The tests of one next hop on one interface, for all groups that use it. Creating it may raise OSError."""

    def __init__(self, query: NeighborQuery, link: Link, address: IpAddress) -> None:
        self.used_s = time.monotonic()
        """When `run` was last called. All times are those of `time.monotonic`."""
        self._address = address
        self._next_hop = NeighborAsker(query, link)
        self._lock = asyncio.Lock()
        self._state = NextHop.UNKNOWN
        """The latest result of a test that this member could run."""
        self._state_s = -math.inf
        """When that result was found."""
        self._asked_s = -math.inf
        """When this member last began a test with requests."""
        self._tested_s = -math.inf
        """When its last test ended, with requests or with a probe."""
        self._replied_s = -math.inf
        """When a test last got a reply."""
        self._misses = 0
        """The invited probes in a row without a reply. Any other failed test counts as MISSES at once."""

        # As the owner.
        self._has_invited = False
        """Whether the last probe was left to the standbys, so that in doubt the next one is the owner's."""
        self._ignores_probes = False
        """Whether the owner's last probe got no reply, although its request just before did."""

        # As a standby.
        self._needs_invitation = False
        """Whether this member had no address to ask from, at the last `run`."""
        self._invited: asyncio.Task[None] | None = None
        """The probe for the latest invitation."""

    @property
    def has_replied(self) -> bool:
        """Whether the next hop has ever replied to a member."""
        return self._next_hop.mac is not None

    def fits(self, link: Link) -> bool:
        """Return whether the sockets still match the interface."""
        return self._next_hop.listener.fits(link)

    async def run(self, situation: Situation) -> NextHop:
        """Test the next hop if that is due, and return its state. Takes up to 2.3 s. Raises OSError."""
        async with self._lock:
            self.used_s = time.monotonic()
            self._needs_invitation = situation.sender() is None
            if not self._needs_invitation:
                self._state = await self._with_address(situation)
                self._state_s = time.monotonic()
            elif not situation.owns:
                self._state = await self._without_address(situation)
                self._state_s = time.monotonic()
            # An owner lacks its addresses for a moment during a move, and then keeps its previous result.
            return self._state if time.monotonic() < self._state_s + VALID_S else NextHop.UNKNOWN

    def accept_invitation(self, mac: bytes) -> None:
        """Send one probe from 0.0.0.0 to this MAC address now, if this member has no other way to ask."""
        is_probing = self._invited is not None and not self._invited.done()
        if self._needs_invitation and not is_probing:
            self._next_hop.mac = mac
            self._invited = asyncio.get_running_loop().create_task(self._probe_as_invited(), name="next hop")

    def close(self) -> None:
        """Close the sockets."""
        if self._invited is not None:
            self._invited.cancel()
        self._next_hop.close()

    async def _with_address(self, situation: Situation) -> NextHop:
        """Send requests if a test is due, and return the result of the latest test."""
        in_doubt = situation.owns and NextHop.SILENT in situation.of_peers
        gap_s = DOUBT_GAP_S if in_doubt and not self._misses else GAP_S
        if time.monotonic() >= self._asked_s + gap_s:
            began_s = time.monotonic()
            replied = await self._next_hop.ask(self._address, situation.sender, WAITS_S)
            if replied is None:
                return NextHop.UNKNOWN
            self._asked_s = began_s
            self._record(misses=0 if replied else MISSES)

            has_replied_in_time = replied and time.monotonic() < began_s + INVITING_REPLY_S
            has_standbys = situation.owns and bool(situation.of_peers)
            if has_replied_in_time and has_standbys and self._address.version == 4:
                await self._invite_or_probe(situation, in_doubt=in_doubt)

        if self._misses:
            return NextHop.SILENT
        return NextHop.IGNORES_PROBES if self._ignores_probes and situation.owns else NextHop.REPLIES

    async def _invite_or_probe(self, situation: Situation, *, in_doubt: bool) -> None:
        """Invite the standbys, or check whether the next hop ignores probes. Doing both may exceed its rate limit."""
        if self._ignores_probes or (in_doubt and self._has_invited):
            replied = await self._probe()
            if replied is not None:
                self._ignores_probes = not replied
            self._has_invited = False
        elif self._next_hop.mac is not None:
            situation.invite(self._next_hop.mac)
            self._has_invited = True

    async def _probe(self) -> bool | None:
        """Send one probe. Returns whether the next hop replies, or None if the probe could not be sent."""
        return await self._next_hop.ask(self._address, _no_sender, PROBE_WAITS_S)

    async def _probe_as_invited(self) -> None:
        with contextlib.suppress(OSError):
            replied = await self._probe()
            if replied is not None:
                self._record(misses=0 if replied else self._misses + 1)

    async def _without_address(self, situation: Situation) -> NextHop:
        """Return the result of the invited probes while it is valid."""
        if NextHop.IGNORES_PROBES in situation.of_peers or NextHop.UNRESOLVED in situation.of_peers:
            # The owner gets no reply either, so the earlier probes say nothing about this member.
            self._misses = 0
            self._replied_s = -math.inf

        if self._misses >= MISSES:
            return NextHop.SILENT if time.monotonic() < self._tested_s + VALID_S else NextHop.UNKNOWN
        return NextHop.REPLIES if time.monotonic() < self._replied_s + VALID_S else NextHop.UNKNOWN

    def _record(self, *, misses: int) -> None:
        self._misses = misses
        self._tested_s = time.monotonic()
        if not misses:
            self._replied_s = self._tested_s


def _no_sender() -> None:
    return None
