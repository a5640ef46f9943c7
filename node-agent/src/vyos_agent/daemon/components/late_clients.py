"""After a takeover, correct the hosts that get their ARP reply from the kernel of the dead owner ([ARP-10]).

If a gateway's daemon and its guardian are killed together, the kernel keeps their addresses for up to 30 s. A host that
asks in this time gets two replies, and may believe the wrong one. The old gateway forwards its packets, but the replies
go to the new one, which does not know the connection. An announcement overrides any reply, so one follows each request,
and the client's first retransmission succeeds.

That is only right if the old owner cannot serve a client on its own. A server with a floating address can, and so can a
router with an uplink of its own. There, an announcement would break the connection that the client has just opened.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from collections.abc import Callable, Collection

from vyos_agent.core.model import first_on_each_port
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.lan.listener import RequestListener
from vyos_agent.daemon.lan.prober import FIRST_MS, WAIT_MS
from vyos_agent.daemon.process import background
from vyos_agent.daemon.process.readers import BatchingReader
from vyos_api.agent.node_config import Address, Group
from vyos_api.lease_timing import QUIET_LIFETIME_MS

DELAY_S = 0.02
"""How long an announcement waits, so that it follows the replies. Requests within this time share it."""
UNCHECKED_S = (2 * FIRST_MS + WAIT_MS) / 1000
"""After a takeover, the `Prober` needs this long to find another holder."""
REVIEW_S = 1.0
PORTS_MAX = 4
"""On how many ports the requests are watched. Each needs two sockets, and all may share one budget of packets."""


class LateClients:
    """The corrections of one cluster."""

    def __init__(
        self,
        links: Links,
        open_listener: Callable[[Link], RequestListener],
        snat_addresses: Callable[[], frozenset[bytes]],
        has_conflict: Callable[[Address], bool],
        announce: Callable[[Address], None],
    ) -> None:
        """`announce(address)` must keep the budget of packets, and do nothing unless the address is served."""
        self._open_listener = open_listener
        self._links = links
        self._snat_addresses = snat_addresses
        self._has_conflict = has_conflict
        self._announce = announce
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._asked: set[Address] = set()

    def begin(self, group: Group) -> None:
        """Correct the clients of a group that this member has just taken from a dead owner, if that helps them."""
        self.end(group.name)
        self._tasks[group.name] = background.start("late clients", lambda: self._correct(group))

    def end(self, group: str) -> None:
        """Stop the corrections for a group."""
        if group in self._tasks:
            self._tasks.pop(group).cancel()

    def close(self) -> None:
        """Stop all corrections."""
        for task in self._tasks.values():
            task.cancel()

    async def _correct(self, group: Group) -> None:
        """Watch the requests for as long as the previous owner may reply."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + QUIET_LIFETIME_MS / 1000
        await asyncio.sleep(DELAY_S)  # the takeover comes first
        if not await self._needs_its_owner(group):
            return
        # All members share a virtual MAC address, so its replies do not differ.
        interfaces = {address.interface for address in first_on_each_port(group.addresses)[:PORTS_MAX]}
        addresses = [address for address in group.addresses if address.interface in interfaces and not address.mac]
        with contextlib.ExitStack() as sockets:
            for interface in {address.interface for address in addresses}:
                if (link := self._links.get(interface)) is not None and link.on_ethernet:
                    self._watch(link, [address for address in addresses if address.interface == interface], sockets)
            await asyncio.sleep(UNCHECKED_S)
            while loop.time() < end_s:
                if not any(map(self._has_conflict, addresses)):
                    return
                await asyncio.sleep(REVIEW_S)

    async def _needs_its_owner(self, group: Group) -> bool:
        """Whether the replies to the group's clients go to the new owner, whichever router has sent their packets."""
        if group.uplinks:
            return True
        if len(first_on_each_port(group.addresses)) < 2:
            return False
        if group.is_gateway:
            return True
        translated = await self._links.run(self._snat_addresses)
        return any(ipaddress.ip_address(address.ip).packed in translated for address in group.addresses)

    def _watch(self, link: Link, addresses: Collection[Address], sockets: contextlib.ExitStack) -> None:
        by_packed = {ipaddress.ip_address(address.ip).packed: address for address in addresses}
        listener = sockets.enter_context(contextlib.closing(self._open_listener(link)))

        def read() -> bool:
            for sender, target in listener.receive():
                # A request of the previous owner's kernel misleads its target, which caches the sender.
                if address := by_packed.get(target) or by_packed.get(sender.address):
                    self._announce_soon(address)
            return False

        for descriptor in listener.filenos():
            sockets.callback(BatchingReader(descriptor, read).close)

    def _announce_soon(self, address: Address) -> None:
        def announce() -> None:
            self._asked.discard(address)
            self._announce(address)

        if address not in self._asked:
            self._asked.add(address)
            asyncio.get_running_loop().call_later(DELAY_S, announce)
