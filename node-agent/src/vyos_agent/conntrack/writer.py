"""Write another member's entries into the kernel, and resolve conflicts with local entries.

On a standby (`copy`), the owner's conntrack entry wins, unless traffic through the standby needs the local one. For
example, a pod on the standby reaches the internet through the owner, so both track its connection. Only the owner's
entry has SNAT to the shared address, and that entry would break the connection here. It is therefore *deferred*: kept
in memory, and written when this node takes the group.

On an owner (`merge`), the entries come from a previous owner, and both sides may have been in use. An entry is *unused*
if it is a copy that no packet has matched. It is *ahead* of another if it has a later TCP state, or only it has a
reply. If both members have a connection with the same NAT, the entry that is in use wins, and then the one that is
ahead. If its NAT differs, the first of these cases decides (`_supersedes`):

    1. Only the received entry has SNAT to a shared address: it wins, because the server knows that address.
    2. Only the local entry has that SNAT and is open, and the received one has had no reply: the local one stays.
    3. The local entry is closed: the received one wins.
    4. Only the local entry is unused: the received one wins.
    5. The local entry is TCP and has had a reply: it stays, because the connection works with it.
    6. Otherwise, the received entry wins if it is ahead and not closed.

If another local connection uses the NAT port of a received entry, the local one stays. The rules are in
docs/protocol.md, section 29.
"""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Callable, Collection

from vyos_agent.conntrack import entry
from vyos_agent.conntrack.entry import Entry, Malformed
from vyos_agent.conntrack.expiry import Expiry
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.sync_protocol import MERGE_S, GroupKey

DEFERRED_MAX = 20_000
"""The maximum number of deferred entries (about 1.3 KiB each). Pods may use only half, to leave room for clients."""


class Writer:
    """Writes the received entries of all groups. Errors are returned as one errno for each skipped entry."""

    def __init__(self, context: Context, expiry: Expiry) -> None:
        self._context = context
        self._expiry = expiry
        self._deferred: dict[GroupKey, dict[bytes, Entry]] = {}
        """The copies that would disturb this standby's own traffic, by `Entry.key`. They are written at a takeover."""

    def apply_config(self) -> None:
        """Apply a new configuration."""
        for key in list(self._deferred):
            if self._context.owns(key):
                # Adopt the previous owner's NAT mappings. If its entry had no NAT, keep the local mapping.
                deferred = self._deferred.pop(key).values()
                self._context.table.replace((copy for copy in deferred if copy.has_nat), notify=True)
                self.merge([copy for copy in deferred if not copy.has_nat])
            elif key not in self._context.groups:
                del self._deferred[key]

    def decode(self, key: GroupKey, body: bytes) -> tuple[Collection[Entry], list[int]]:
        """Decode an ENTRIES record. Returns the latest state of each connection of the group, and the errors.

        Raises Malformed only if the record cannot be split into messages ([SYNC-10]).
        """
        entries = dict[bytes, Entry]()
        errors = list[int]()
        for message in entry.split(body):
            try:
                received = Entry(message)
            except Malformed:
                errors.append(errno.EBADMSG)
                continue
            # Classify again, because the owner may forward this node's own connections without recognizing them.
            if self._context.classifier.group(received.ends) == key:
                if (earlier := entries.pop(received.key, None)) is not None:
                    received.supersede(earlier)
                entries[received.key] = received
        if entries and not self._context.receives(key):
            self._expiry.request(key)
        return entries.values(), errors

    # -- on a standby

    def copy(self, key: GroupKey, entries: Collection[Entry]) -> list[int]:
        """Write the owner's entries, except for connections that this node forwards ([SYNC-9]). Returns errors."""
        table = self._context.table
        deferred = self._deferred.setdefault(key, {})
        hosts = {host for received in entries for host in received.hosts}
        hosted = set(filter(self._context.topology.is_hosted, hosts))  # this node's pods and VMs
        writable = list[Entry]()
        replacing = list[Entry]()
        errors = list[int]()
        for received in entries:
            if self._is_stray(received, deferred.get(received.key)):
                continue
            if (earlier := deferred.pop(received.key, None)) is not None:
                received.supersede(earlier)
            if hosted and not hosted.isdisjoint(received.hosts):
                if received.change != entry.DELETED:
                    errors += self._defer(key, received)
            elif received.change != entry.DELETED or self._may_delete(received):
                writable.append(received)

        conflicting = self._write(key, writable)
        for received in conflicting:
            local = table.get(received)
            if self._is_stray(received, local):
                continue
            if self._may_carry(local) or self._may_carry(table.get(received, by_reply=True)):
                errors += self._defer(key, received)
            else:
                replacing.append(received)
        return errors + table.replace(replacing)

    def retain(self, key: GroupKey, exists: Callable[[bytes], bool]) -> None:
        """Forget the deferred copies of the connections that have ended. `exists` gets an `Entry.key`."""
        self._deferred[key] = {name: copy for name, copy in self._deferred.get(key, {}).items() if exists(name)}

    def _write(self, key: GroupKey, entries: list[Entry]) -> list[Entry]:
        """Write to the table, but hold back updates whose local entry has other NAT after a move ([UPLINK-5])."""
        context = self._context
        if not context.groups[key].uplinks or time.monotonic() > context.released_s + MERGE_S:
            return context.table.write(entries)
        matching = list[Entry]()
        blocked = list[Entry]()
        for received in entries:
            local = context.table.get(received) if received.change == entry.UPDATED else None
            if local is not None and local.reply != received.reply:
                blocked.append(received)
            else:
                matching.append(received)
        return blocked + context.table.write(matching)

    def _may_delete(self, ended: Entry) -> bool:
        if self._context.classifier.has_shared_snat(ended.ends):
            return True
        local = self._context.table.get(ended, by_reply=True)
        return not self._may_carry(local)

    def _may_carry(self, local: Entry | None) -> bool:
        """Return whether traffic through this standby may depend on a local entry."""
        if local is None:
            return False
        if self._context.classifier.has_shared_snat(local.ends):  # its replies go to the owner
            return False
        return not local.is_closed and not self._is_unused(local)

    def _defer(self, key: GroupKey, received: Entry) -> list[int]:
        count = sum(map(len, self._deferred.values()))
        if count >= DEFERRED_MAX // 2 and any(map(self._context.topology.is_pod, received.hosts)):
            return []
        if count >= DEFERRED_MAX:
            return [errno.ENOBUFS]
        received.change = entry.UPDATED  # so that its next event may update the local entry
        self._deferred[key][received.key] = received
        return []

    # -- on an owner

    def merge(self, entries: Collection[Entry]) -> int:
        """Add a previous owner's entries to the local ones ([SYNC-8], [SYNC-12]). Returns how many are lost."""
        table = self._context.table
        updates = list[Entry]()
        replacing = list[Entry]()
        lost = 0
        for received in entries:
            if received.change == entry.DELETED:
                continue
            local = table.get(received)
            if local is not None and (local.original, local.reply) == (received.original, received.reply):
                updates += self._merged_state(received, local)
            elif local is None or self._supersedes(received, local):
                if self._is_port_free(received):
                    replacing.append(received)
                elif received.seen_reply and not received.is_closed and not self._is_unused(received):
                    lost += 1  # only a working connection is a loss

        table.update(updates, notify=True)
        errors = table.replace(replacing, notify=True)
        return lost + len(errors)

    def _merged_state(self, received: Entry, local: Entry) -> list[Entry]:
        """Return the state to write, if any, for a connection that both members have with the same NAT."""
        if self._is_unused(received):
            return []
        if received.is_ahead_of(local) or self._is_unused(local):
            return [received]
        # The TCP windows advanced while the other member forwarded. Rewriting the entry disables window checks.
        return [local] if local.checks_windows else []

    def _supersedes(self, received: Entry, local: Entry) -> bool:
        """Return whether a received entry replaces the same connection's local entry, whose NAT mapping differs."""
        has_snat = self._context.classifier.has_shared_snat
        if has_snat(received.ends) and not has_snat(local.ends):
            return True
        if self._is_stray(received, local):
            return False
        if local.is_closed:
            return True
        if self._is_unused(local) and not self._is_unused(received):
            return True
        if local.seen_reply and local.protocol == socket.IPPROTO_TCP:  # it works with the local mapping
            return False
        # A UDP flow becomes assured after 2 s, so an older flow is ahead of an entry that was just created here.
        return received.is_ahead_of(local) and not received.is_closed

    def _is_port_free(self, received: Entry) -> bool:
        rival = self._context.table.get(received, by_reply=True)
        # A reply that arrives before its entry looks like a new connection in the other direction.
        return rival is None or rival.is_closed or (rival.is_reverse_of(received) and not rival.seen_reply)

    def _is_stray(self, received: Entry, known: Entry | None) -> bool:
        """Return whether an entry stems from a packet that reached the sender after it had lost its uplink.

        The sender's kernel deleted the masqueraded entry together with the address, so the packet took another route.
        """
        has_snat = self._context.classifier.has_shared_snat
        if known is None or known.is_closed or not has_snat(known.ends):
            return False
        return not (received.seen_reply or has_snat(received.ends))

    def _is_unused(self, candidate: Entry) -> bool:
        return candidate.is_unused_copy(self._context.settings.timeouts_s)
