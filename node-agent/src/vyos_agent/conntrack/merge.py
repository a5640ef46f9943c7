"""Send a previous owner's conntrack entries to the current owner, for example after a partition ([SYNC-11]).

In this module, the *loser* is the previous owner, and the *winner* is the current owner.

During a partition, both members own the group, and each gets connections that the other does not know. Afterwards, the
loser connects as a standby. A complete copy from the winner would delete its entries, so it passes them on first:

    loser                                   winner
    HELLO, which offers a merge     ->
                                    <-      MERGE
    `send`: ENTRIES ..., END        ->      `receive` adds them to its table
    `finish`                        <-      MERGED, with the number of entries that it could not add

A winner that has just taken the group without a copy also sends MERGE without an offer, once to each standby that has
had no copy since it started or released the group. Such a standby may still have the entries that it created as owner.

The kernel deletes masqueraded entries as soon as the loser removes their address. `remember` keeps them for the merge.
"""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress
import time
from collections.abc import Iterable

from vyos_agent.conntrack import entry, table
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.conntrack.stream import SILENCE_S, Hello, Kind, Merged, Stream
from vyos_agent.conntrack.writer import Writer
from vyos_agent.sync_protocol import MERGE_S, GroupKey, MergeResult
from vyos_api.status.finding import Finding

LATE_MAX = 100_000
"""The maximum number of entries buffered for merges, across all groups. Each entry needs about 250 bytes."""
SETTLE_S = 0.1
"""How long packets may still reach the loser, until the hosts have followed the winner's announcement."""


@dataclasses.dataclass(slots=True)
class _Late:
    """Entries that a dump of the loser's table may miss, as they changed recently or were deleted with an address."""

    messages: list[bytes] = dataclasses.field(default_factory=list)
    complete: bool = True


class Merges:
    """Sends entries as the loser and receives entries as the winner, for all groups."""

    def __init__(self, context: Context, writer: Writer) -> None:
        self.results: dict[GroupKey, MergeResult] = {}
        """The result of each group's last merge in which this node was the loser."""
        self._context = context
        self._writer = writer
        self._late: dict[GroupKey, _Late] = {}
        self._merged: set[tuple[GroupKey, str]] = set()
        """The pairs of group and member whose entries this node has merged since it took the group."""

    def apply_config(self) -> None:
        """Apply a new configuration, and restore the buffered entries of owned groups whose address is there."""
        groups = self._context.groups
        self.results = {key: result for key, result in self.results.items() if key in groups}
        self._merged = {(key, member) for key, member in self._merged if self._context.owns(key)}
        for key in list(filter(self._context.owns, self._late)):
            missing = {ipaddress.ip_address(ip).packed for ip in set(groups[key].addresses) - set(groups[key].held)}
            late = self._late[key]
            restorable = [message for message in late.messages if missing.isdisjoint(entry.ends(message))]
            late.messages = [message for message in late.messages if not missing.isdisjoint(entry.ends(message))]
            if not late.messages:
                del self._late[key]
            self._context.spawn(self._restore(key, restorable))
        self.forget_unneeded()

    def forget_unneeded(self) -> None:
        """Discard the buffered entries that no merge and no return of their group can need."""
        self._late = {key: late for key, late in self._late.items() if self.needs_buffer(key)}

    def needs_buffer(self, key: GroupKey) -> bool:
        """Return whether a merge is due, or this node owns the group, or just did and has received no copy since."""
        return self.is_due(key) or self._context.has_originals(key)

    def is_due(self, key: GroupKey) -> bool:
        """Return whether this node still has to pass on its entries of a group."""
        group = self._context.groups.get(key)
        if group is None:
            return False
        # The daemon requests each merge with a new ID, and the result repeats it. 0 stands for no request.
        requested_id = group.merge
        finished_id = self.results.get(key, MergeResult()).merge
        return requested_id not in (0, finished_id)

    def remember(self, key: GroupKey, messages: Iterable[bytes]) -> None:
        """Buffer entries or events for a possible merge, or for the return of their address."""
        if self.needs_buffer(key):
            late = self._late.setdefault(key, _Late())
            room = LATE_MAX - sum(len(buffer.messages) for buffer in self._late.values())
            # Skip expired entries. Their events have no timeout, so `usable` rejects them.
            entries = [message for message in map(entry.as_dumped, messages) if any(entry.usable([message]))]
            late.messages += entries[:room]
            if len(entries) > room:
                late.complete = False

    def events_lost(self) -> None:
        """Record that the kernel has dropped events that `remember` may have needed."""
        for key in self._context.groups:
            if self.is_due(key) or key in self._late:
                self._late.setdefault(key, _Late()).complete = False

    async def send(self, key: GroupKey, stream: Stream) -> None:
        """Send the loser's entries of a group. Raises what `Stream` raises."""
        async with self._context.listings.dump() as parts:
            for part in parts:
                of_group = [message for message in part if self._context.classifier.group(entry.ends(message)) == key]
                await _send(stream, of_group)

        await asyncio.sleep(SETTLE_S)
        late = self._late.get(key, _Late()).messages
        sent = 0
        while batch := late[sent : sent + table.BATCH_MAX]:  # the list may grow meanwhile
            sent += len(batch)
            await _send(stream, batch)
        stream.send(Kind.END)

    def finish(self, key: GroupKey, winner: str, reply: Merged | None) -> None:
        """Record how the loser's merge has ended. `reply` is None if the winner has not asked for the entries."""
        if not self.is_due(key):
            return
        complete = self._late.pop(key, _Late()).complete
        problem = None
        if reply is None:
            problem = Finding(f"{winner} has not asked for the conntrack entries", "see its log")
        elif reply.lost:
            problem = Finding(
                f"{winner} could not add {reply.lost:,} of the conntrack entries, because it uses the same NAT port or "
                "its kernel rejects them",
                "give each router its own range of ports",
            )
        elif not complete:
            problem = Finding(
                "the kernel deleted too many conntrack entries with the address", "replace masquerade with `snat to`"
            )
        self.results[key] = MergeResult(self._context.groups[key].merge, problem)
        self._context.changed.set()

    async def receive(self, key: GroupKey, hello: Hello, stream: Stream) -> None:
        """Merge a standby's entries if it offers them, or if this owner may lack them. Raises what `Stream` raises."""
        offers_merge = hello.merge
        if not (offers_merge or self._asks_without_offer(key, hello)):
            return

        stream.send(Kind.MERGE)
        lost = 0
        async with asyncio.timeout(MERGE_S):
            while True:
                kind, body = await stream.receive(SILENCE_S)
                if not self._context.owns(key):
                    raise EOFError
                if kind == Kind.END:
                    break
                if kind == Kind.ENTRIES:
                    entries, errors = self._writer.decode(key, body)
                    lost += len(errors) + self._writer.merge(entries)
                    self._context.counters[key, "received"] += len(entries)
                await asyncio.sleep(0)  # `receive` does not wait while records are queued

        self._context.counters[key, "refused"] += lost
        self._merged.add((key, hello.member))
        stream.send(Kind.MERGED, Merged(lost))

    def _asks_without_offer(self, key: GroupKey, hello: Hello) -> bool:
        """Return whether a standby may still have entries that this owner has never received."""
        took_over_without_copy = self._context.groups[key].without_copy
        standby_has_had_no_copy = hello.started
        # Ask only once, and soon after the last move. Otherwise, a merge would restore connections that have ended.
        is_soon = time.monotonic() < self._context.moved_s + MERGE_S
        is_first = (key, hello.member) not in self._merged
        return took_over_without_copy and standby_has_had_no_copy and is_soon and is_first

    async def _restore(self, key: GroupKey, messages: list[bytes]) -> None:
        """Restore the entries that were deleted with an address, if the same address has returned."""
        while messages and self._context.owns(key):
            batch = messages[: table.BATCH_MAX]
            messages = messages[table.BATCH_MAX :]
            entries, _ = self._writer.decode(key, b"".join(batch))  # skips the entries of a replaced address
            self._writer.merge(entries)
            await asyncio.sleep(0)


async def _send(stream: Stream, messages: list[bytes]) -> None:
    stream.send(Kind.ENTRIES, b"".join(messages))  # an empty record keeps the winner from timing out
    async with asyncio.timeout(SILENCE_S):
        await stream.drain()
    await asyncio.sleep(0)  # `drain` does not wait while the socket keeps up
