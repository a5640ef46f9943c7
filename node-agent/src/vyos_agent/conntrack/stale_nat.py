"""Delete the conntrack entries whose NAT mapping is wrong after a move or a boot (docs/protocol.md [SYNC-13]).

The kernel chooses the NAT of a flow at its first packet, and each packet keeps the entry alive. A flow that never
pauses would therefore stay dead. Without the entry, its next packet gets the right NAT.

There are three cases:

    lost SNAT       A pod's flow got SNAT to a shared address, which has moved. Its replies now reach the new owner.
    removed SNAT    A flow has SNAT to an address that an edit or the provider has taken from the group.
    missing NAT     A flow began before this owner had its addresses, routes and rules. The rules are not evaluated
                    here, so the usual sign is that it has no SNAT to a shared address, and gets no reply in REPLY_S.

Old replies can hide a missing NAT. Suppose that a pod on the standby sends UDP to the internet. The owner does the
SNAT, so the standby's entry has none, and has seen replies. After a takeover, the same flow leaves through this node's
own uplink, with a private source address. Such an entry is deleted, too (`_leaves_without_snat`). That of a TCP
connection stays, because the server would not know a new mapping. Connection sync can bring it the old one.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable

from vyos_agent.conntrack import entry, nat
from vyos_agent.conntrack.entry import Ends, Entry
from vyos_agent.conntrack.merge import Merges
from vyos_agent.conntrack.shared_context import MOVE_S, Context
from vyos_agent.daemon.kernel.routing import route_lookup
from vyos_agent.netlink.netlink_socket import RECEIVE_BYTES

REPLY_S = 1.0
"""How long a flow has to get a reply. Deleting its entry earlier would make the firewall drop that reply."""
ROUTE_S = 0.1
"""How long an uplink's DHCP or PPP client may take to add its route after it has added the address."""
SUSPECTS_MAX = 10_000
"""The maximum number of entries that wait for a reply at the same time. This limits memory use."""
_IPV4_BYTES = 4
_IPV6_BYTES = 16


class StaleNat:
    """Searches the table after each change of the shared addresses, the groups' routes or the rules for SNAT."""

    def __init__(self, context: Context, merges: Merges) -> None:
        self._context = context
        self._merges = merges
        self._inputs: object = None
        """The addresses and NAT settings as last seen. They are only compared, to detect a change."""
        self._wake = asyncio.Event()
        self._shared = context.classifier.shared
        self._removed: set[bytes] = set()
        """The addresses that an edit has removed from a group since the last search."""
        loop = asyncio.get_running_loop()
        routes = route_lookup.subscribe()
        rules = nat.subscribe()
        loop.add_reader(routes, self._read_changes, routes, bool)  # every event of this socket matters
        loop.add_reader(rules, self._read_changes, rules, self._adds_nat)

    def apply_config(self) -> None:
        """Apply a new configuration or settings."""
        rules = self._context.settings.nat
        groups = self._context.config.groups
        before = self._shared
        self._shared = self._context.classifier.shared
        self._removed |= {address for address, key in before.items() if key in groups}
        self._removed -= self._shared.keys()

        inputs: list[object] = [rules.enabled]
        for group in groups.values():
            inputs += [(address, address in group.held, rules.has_snat_to(address)) for address in group.addresses]
        if inputs != self._inputs:
            self._inputs = inputs
            self._wake.set()

    async def run(self) -> None:
        """Search after each change, until cancelled."""
        while await self._wake.wait():
            # A dump blocks, so let the last entries of a move arrive first, unless the uplink's address was replaced.
            await asyncio.sleep(ROUTE_S if self._removed & self._context.classifier.replaced else MOVE_S)
            self._wake.clear()
            await asyncio.gather(self.delete_lost_snat(), self._delete_removed_snat(), self._delete_missing_nat())

    async def delete_lost_snat(self) -> None:
        """Delete the entries of this node and its pods that have SNAT to a shared address that has moved away."""
        context = self._context
        absent = {address for address in context.classifier.shared if not context.topology.route(address).local}

        def is_stale(ends: Ends) -> bool:
            source, _, _, snat = ends
            is_ours = snat in absent and (source in context.classifier.own or context.topology.is_hosted(source))
            return is_ours and not context.topology.route(snat).local  # the address may have returned meanwhile

        async def delete(messages: list[bytes]) -> None:
            stale = [message for message in messages if is_stale(entry.ends(message))]
            for message in stale:
                if key := context.classifier.group(entry.ends(message)):
                    self._merges.remember(key, [message])
            context.table.delete(entry.usable(stale))

        if absent:
            await context.listings.scan(delete)

    async def _delete_removed_snat(self) -> None:
        """Delete the entries with SNAT to a removed address. TCP entries stay, in case the edit is undone.

        If the provider has replaced the address of an uplink, its TCP entries are deleted, too ([UPLINK-3]).
        """
        removed = self._removed
        self._removed = set()

        def is_stale(local: Entry) -> bool:
            is_removed = local.reply_destination in removed and local.protocol != socket.IPPROTO_TCP
            return is_removed or self._context.classifier.has_replaced_nat(local.ends)

        async def delete(messages: list[bytes]) -> None:
            removed.difference_update(self._shared)  # the edit may have been undone before a repeated scan
            self._context.table.delete(filter(is_stale, entry.usable(messages)))

        if removed:
            await self._context.listings.scan(delete)

    async def _delete_missing_nat(self) -> None:
        """Delete the entries that were made before this owner had its addresses, routes and rules."""
        context = self._context
        suspects = list[Entry]()
        if not (context.settings.nat.enabled and any(group.held for group in context.config.groups.values())):
            return

        async def collect(messages: list[bytes]) -> None:
            without_snat = (
                message for message in messages if not context.classifier.has_shared_snat(entry.ends(message))
            )
            suspects.extend(filter(self._lacks_nat, entry.usable(without_snat)))
            if len(suspects) >= SUSPECTS_MAX:
                await self._delete_after_wait(suspects)
                suspects.clear()

        await context.listings.scan(collect)
        await self._delete_after_wait(suspects)

    async def _delete_after_wait(self, suspects: list[Entry]) -> None:
        await asyncio.sleep(REPLY_S if suspects else 0)
        current = filter(None, (self._context.table.get(suspect, by_reply=True) for suspect in suspects))
        self._context.table.delete(filter(self._lacks_nat, current), notify=True)

    def _lacks_nat(self, local: Entry) -> bool:
        """Return whether an entry without SNAT to a shared address may have missed the NAT of a group held here."""
        context = self._context
        (source, destination, reply_source, reply_destination) = local.ends
        classifier = context.classifier
        topology = context.topology
        if local.seen_reply:
            if local.protocol == socket.IPPROTO_TCP:
                return False
            return self._leaves_without_snat(source, reply_source, reply_destination)
        if local.is_unused_copy(context.settings.timeouts_s):
            return False
        key = classifier.group(local.ends) or classifier.shared.get(destination) or classifier.subnets.group(source)
        held = key is not None and bool(context.config.groups[key].held) and source not in classifier.own
        return held or topology.route(reply_source).of_group

    def _has_egress_address(self) -> bool:
        """Return whether this node owns a group with SNAT on its only network, so that the LAN is also the uplink."""
        rules = self._context.settings.nat
        for group in self._context.config.groups.values():
            if not group.has_routes:
                continue
            for address in group.held:
                is_ipv6 = ":" in address
                subnets = [subnet for subnet in group.subnets if (":" in subnet) == is_ipv6]
                if len(subnets) == 1 and rules.has_snat_to(address):
                    return True
        return False

    def _leaves_without_snat(self, source: bytes, peer: bytes, sent_from: bytes) -> bool:
        """Return whether a flow of this node or its pods has moved from another owner to the uplink, and lacks SNAT."""
        classifier = self._context.classifier
        topology = self._context.topology
        snat_addresses = self._context.settings.nat.snat_addresses
        if not (source in classifier.own or topology.is_hosted(source)):
            return False
        # A rule with masquerade names no address, so IPv4 is assumed to need NAT.
        needs_nat = len(peer) == _IPV4_BYTES or any(
            len(address) == _IPV6_BYTES and address in snat_addresses for address in classifier.shared
        )
        route = topology.route(peer)
        if not (needs_nat and route.of_group):
            return False
        return route.interface != topology.route(sent_from).interface or self._has_egress_address()

    def _adds_nat(self, events: bytes) -> bool:
        uplinks = (name.encode() for group in self._context.config.groups.values() for name in group.uplinks)
        return nat.adds_nat(events, [*self._shared, *uplinks])

    def _read_changes(self, sock: socket.socket, matters: Callable[[bytes], bool]) -> None:
        with contextlib.suppress(OSError):  # the queue has overflowed; `apply_config` still notices a lasting change
            if matters(sock.recv(RECEIVE_BYTES)):
                self._wake.set()
