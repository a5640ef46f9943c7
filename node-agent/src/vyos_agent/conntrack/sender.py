"""The owner's side: read the kernel's events and dumps, and send each entry to the standbys of its group.

Each standby opens one stream for each group. `serve` replies to its PINGs, and one task, `run`, feeds all streams:

    a standby connects           It gets a *complete copy*: BEGIN, a dump of the conntrack table, END.
    connections change           The events are sent every BATCH_S, also during a dump.
    the kernel drops events      All standbys get LOST, and then a complete copy.
    a standby cannot keep up     It is disconnected, so that it delays no other, and starts again.
    the group moves away         Events are sent for another LINGER_S, but no deletions: the connections go on there.

The rules are in docs/protocol.md, section 29.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import time
from collections.abc import Callable, Collection, Iterable

from vyos_agent.conntrack import entry, table
from vyos_agent.conntrack.entry import Malformed
from vyos_agent.conntrack.expiry import Expiry
from vyos_agent.conntrack.merge import Merges
from vyos_agent.conntrack.schedule import Schedule
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.conntrack.stream import BODY_MAX, LINGER_S, Hello, Kind, Ping, Pong, Stream, decode
from vyos_agent.conntrack.uncopied import Uncopied
from vyos_agent.sync_protocol import GroupKey
from vyos_api.states import SyncError

BATCH_S = 0.01
"""How long events are batched. A connection that is younger than this may not survive a power failure."""
UNDUMPED_MAX = 10_000
"""The maximum number of new connections to track during a complete copy. The next copy counts any others."""
PAUSE_S = 0.2
"""The minimum time between two complete copies, regardless of how often standbys request them."""
STALL_S = 2.0
"""How long a complete copy waits for a slow standby. This wait also delays the events for all other standbys."""
UNSENT_MAX = 8 << 20
"""The send buffer limit for one standby, in bytes. It holds 2 s of 20,000 changes per second."""
ALL_UNSENT_MAX = 24 << 20
"""The limit for all standbys together. Each gets an equal share."""
QUIET_S = 10.0
"""A standby that sends no PING for this long is gone."""
PINGS_MAX = 100
"""The maximum number of records that a standby may send within QUIET_S. It normally sends 20."""
PING_BYTES_MAX = 1024


@dataclasses.dataclass(slots=True, eq=False)
class _Standby:
    """One stream. `incomplete`, `lag_ms` and `problem` are those of its latest `Ping`."""

    key: GroupKey
    member: str
    stream: Stream
    incomplete: bool = False
    lag_ms: int = 0
    problem: str = ""
    waits: bool = True
    """Whether the standby is waiting for a complete copy."""
    released: bool = False
    """Whether this node has ceased to own the group since the stream began."""


class EntrySender:
    """The streams of all groups that this node owns."""

    def __init__(
        self, context: Context, merges: Merges, expiry: Expiry, on_deleted: Callable[[Iterable[GroupKey | None]], None]
    ) -> None:
        """`on_deleted(groups)` is called when another program may have deleted copies that this node has received."""
        self._on_deleted = on_deleted
        self.entry_counts: dict[GroupKey, int] = {}
        """The number of entries of each group that has a stream. Complete copies set it, and events update it."""
        self.uncopied = Uncopied(context)
        self._context = context
        self._merges = merges
        self._expiry = expiry
        self._standbys: dict[GroupKey, dict[str, _Standby]] = {}
        self._wake = asyncio.Event()
        self._schedule = Schedule(context)
        self._pause_s = 0.0
        """When the next complete copy may begin."""

    def apply_config(self) -> None:
        """Apply a new configuration."""
        context = self._context
        self._select_events()
        self._schedule.apply_config()
        for standby in self._all():
            if standby.key not in context.groups or standby.member not in context.groups[standby.key].members:
                standby.stream.close()
                continue
            standby.stream.close_unless(context.credentials_of(standby.key).trusted)
            if standby.key in context.redefined and not standby.released:
                standby.waits = True
            if not (standby.released or context.owns(standby.key)):
                standby.released = True
                standby.waits = False
                asyncio.get_running_loop().call_later(LINGER_S, standby.stream.close)
        self._wake.set()

    async def serve(self, key: GroupKey, hello: Hello, stream: Stream) -> None:
        """Send a group's entries over a stream, until the stream ends. Raises what `Stream` raises."""
        group = self._context.groups.get(key)
        if group is None or not self._context.owns(key) or hello.epoch > group.epoch:
            return
        if hello.owner not in (group.owner, group.owner_alias) or hello.member not in group.members:
            return
        self._context.table.probe()  # without ctnetlink, end this stream, because a dump would end the process
        await self._merges.receive(key, hello, stream)

        standby = _Standby(key, hello.member, stream)
        others = self._standbys.setdefault(key, {})
        if hello.member in others:
            others[hello.member].stream.close()
        others[hello.member] = standby
        self._wake.set()
        try:
            await self._reply_to_pings(standby)
        finally:
            self._forget(standby)
            if not self._context.receives(key):
                self._expiry.request(key)

    def lag_ms(self, key: GroupKey) -> int | None:
        """Return the longest lag that a standby of a group has reported; None if none has a stream."""
        return max((standby.lag_ms for standby in self._standbys.get(key, {}).values()), default=None)

    def problems(self, key: GroupKey) -> dict[str, str]:
        """Return the problem that each peer in a group reports, or "". A missing stream also counts as a problem."""
        cluster = self._context.cluster_of(key)
        standbys = self._standbys.get(key, {})
        absent = f"its sync process is not connected to {cluster.node}: allow TCP port {cluster.port}, or see its log"
        others = (member for member in self._context.groups[key].members if member != cluster.node)
        return {member: standbys[member].problem if member in standbys else absent for member in others}

    async def run(self) -> None:
        """Send events and complete copies until cancelled."""
        listings = self._context.listings
        while True:
            if time.monotonic() >= self._schedule.check_s:
                self._check()
            if self._waiting() and time.monotonic() >= self._pause_s:
                with listings.announced():
                    while not listings.may_begin:
                        await self._send_batch()
                    await self._copy(self._waiting())
                self._pause_s = time.monotonic() + PAUSE_S
            else:
                had_events = await self._send_batch()
                if not had_events and not self._waiting():
                    await self._idle()

    async def _idle(self) -> None:
        """Wait for an event, a new standby, a new configuration, or the next `_check`."""
        loop = asyncio.get_running_loop()
        events = self._context.table.events
        self._wake.clear()
        loop.add_reader(events, self._wake.set)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._schedule.check_s - time.monotonic()):
                await self._wake.wait()
        loop.remove_reader(events)

    async def _send_batch(self) -> bool:
        """Send the pending events, and wait for more to accumulate. Returns whether any events were pending."""
        events = self._read_events()
        self._send_events(events)
        await asyncio.sleep(0 if len(events) == table.EVENTS_MAX else BATCH_S)
        return bool(events)

    def _check(self) -> None:
        """Decide which standbys need another complete copy."""
        self._select_events()
        self.uncopied.forget_ended()
        missing = self._schedule.missing()
        self._send_events(self._read_all_events())
        for_all = self._schedule.check(missing)
        self._await_copies(standby for standby in self._all() if for_all or standby.incomplete)

    def _waiting(self) -> list[_Standby]:
        return [standby for standby in self._all() if standby.waits]

    def _all(self) -> list[_Standby]:
        return [standby for members in self._standbys.values() for standby in members.values()]

    def _forget(self, standby: _Standby) -> None:
        if self._standbys.get(standby.key, {}).get(standby.member) is standby:
            del self._standbys[standby.key][standby.member]
            if not self._standbys[standby.key]:
                del self._standbys[standby.key]
                self.entry_counts.pop(standby.key, None)
            self._select_events()

    def _select_events(self) -> None:
        """Enable conntrack events if needed. An owner without a standby needs them for a merge after a partition."""
        needed = map(self._merges.needs_buffer, self._context.groups)
        self._context.table.want_events(wanted=bool(self._standbys) or any(needed))

    def _disconnect(self, standby: _Standby) -> None:
        self._context.errors[SyncError.SLOW] += 1
        standby.stream.close()
        self._forget(standby)

    async def _reply_to_pings(self, standby: _Standby) -> None:
        times_s: collections.deque[float] = collections.deque(maxlen=PINGS_MAX)
        while True:
            kind, body = await standby.stream.receive(QUIET_S, body_max=PING_BYTES_MAX)
            times_s.append(time.monotonic())
            if len(times_s) == PINGS_MAX and times_s[-1] - times_s[0] < QUIET_S:
                raise Malformed("too many records")
            if kind == Kind.PING:
                ping = decode(body, Ping)
                standby.lag_ms = ping.lag_ms
                standby.problem = ping.problem
                standby.incomplete = ping.incomplete
                count = self.entry_counts.get(standby.key)
                group = self._context.groups.get(standby.key)
                if group is not None:  # a PING may still be queued when the group is removed
                    entries = None if count is None else max(0, count)
                    problem = self._context.problems.get(standby.key, "")
                    self._send(standby, Kind.PONG, Pong(entries, self._context.settings.of(group), problem))
                self._context.report_while_awake()

    def _await_copies(self, standbys: Iterable[_Standby]) -> None:
        for standby in standbys:
            standby.waits = not standby.released

    async def _copy(self, standbys: Collection[_Standby]) -> None:
        """Send a complete copy to these standbys. Meanwhile, keep sending events to all standbys."""
        if all(standby.waits or standby.released for standby in self._all()):
            self._schedule.begin_copy()
        for standby in standbys:
            standby.waits = False
            self._send(standby, Kind.BEGIN)

        entry_counts = dict.fromkeys(self._standbys, 0)
        begun_s = time.monotonic()
        undumped: dict[bytes, bytes] = {}  # new entries, which the dump misses if it is past their bucket
        async with self._context.listings.dump() as parts:
            while True:
                # The kernel has already read the next part. Newer events must be sent after that part, or it would undo
                # them. Older events may also be sent after it, because the newer events still come last.
                events = self._read_all_events()
                part = next(parts, None)
                if part is not None:
                    self._send_entries(standbys, self._classify(part, entry_counts, dumped=True))
                _track_undumped(undumped, events, part or [])
                self._send_events(events)
                if part is None:
                    break
                await self._drain(standbys)

        self._classify(list(undumped.values()), entry_counts, dumped=True)  # they were sent as events, but not counted
        self.uncopied.forget_before(begun_s)
        self.entry_counts |= {key: count for key, count in entry_counts.items() if key in self._standbys}
        for standby in standbys:
            self._send(standby, Kind.END)

    async def _drain(self, standbys: Iterable[_Standby]) -> None:
        await asyncio.sleep(0)
        for standby in standbys:
            try:
                if standby.stream.unsent_bytes:
                    async with asyncio.timeout(STALL_S):
                        await standby.stream.drain()
            except TimeoutError:
                self._disconnect(standby)
            except OSError:
                standby.stream.close()

    def _read_all_events(self) -> list[bytes]:
        events = self._read_events()
        last_count = len(events)
        while last_count == table.EVENTS_MAX:
            more = self._read_events()
            last_count = len(more)
            events += more
        return events

    def _read_events(self) -> list[bytes]:
        try:
            events = self._context.table.read_events()
        except table.EventsLost:
            self._on_deleted(self._context.groups)  # the lost events may be those of `conntrack -F`
            self._context.errors[SyncError.EVENTS_LOST] += 1
            self._merges.events_lost()
            self._await_copies(self._all())
            for standby in self._all():
                self._send(standby, Kind.LOST)
            return []
        if not all(map(self._context.owns, self._context.groups)):
            deletions = filter(entry.is_deleted_by_program, events)
            self._on_deleted({self._context.classifier.group(entry.ends(event)) for event in deletions})
        return events

    def _send_events(self, events: list[bytes]) -> None:
        if not events:
            return
        self._schedule.observe(events)
        by_group = self._classify(events + self._context.table.masters(events), self.entry_counts, dumped=False)
        for key, messages in by_group.items():
            owns = self._context.owns(key)
            orphans = self._deleted_with_address(messages)
            if orphans or not owns:
                by_group[key] = self._withhold_deletions(key, messages, orphans)
        self._send_entries(self._all(), by_group)

    def _withhold_deletions(self, key: GroupKey, events: list[bytes], orphans: set[bytes]) -> list[bytes]:
        """Return the events without the deletions of connections that may go on at the next owner ([SYNC-8]).

        `orphans` is the result of `_deleted_with_address`. What the next owner may lack is kept for a merge.
        """
        if self._context.owns(key):
            self._merges.remember(key, orphans)
            return [event for event in events if event not in orphans]
        kept = [event for event in events if entry.change(event) != entry.DELETED]
        self._merges.remember(key, [*kept, *orphans])
        return kept

    def _deleted_with_address(self, events: list[bytes]) -> set[bytes]:
        """Return the deletions of entries that had SNAT to a shared address that is gone.

        The kernel deletes masqueraded entries with their address or link, before this process learns of the move.
        """
        snat = {}
        for event in events:
            if entry.change(event) == entry.DELETED:
                _, _, _, reply_destination = entry.ends(event)
                snat[event] = reply_destination
        shared = self._context.classifier.shared.keys() & snat.values()
        gone = {address for address in shared if not self._context.topology.is_active(address)}
        return {event for event, address in snat.items() if address in gone}

    def _classify(
        self, messages: list[bytes], entry_counts: dict[GroupKey, int], *, dumped: bool
    ) -> dict[GroupKey, list[bytes]]:
        """Return the messages by group, and count them. `dumped` is true for a dump, and false for events."""
        context = self._context
        by_group = collections.defaultdict[GroupKey | None, list[bytes]](list)
        for message in messages:
            by_group[context.classifier.group(entry.ends(message))].append(message)

        for key, of_group in by_group.items():
            if key in entry_counts:
                entry_counts[key] += len(of_group) if dumped else sum(map(entry.change, of_group))
            if dumped and key in entry_counts and context.owns(key):
                self._schedule.sample(of_group)
            # No standby gets the entries without a synced group, or those that packets create here for a peer's group.
            if key not in context.groups or not (dumped or context.owns(key)):
                self.uncopied.observe(of_group)
        return {key: of_group for key, of_group in by_group.items() if key in context.groups}

    def _send_entries(self, standbys: Iterable[_Standby], by_group: dict[GroupKey, list[bytes]]) -> None:
        step = BODY_MAX // 1024  # no message is longer than 1 KiB
        for standby in standbys:
            messages = by_group.get(standby.key, [])
            for begin in range(0, len(messages), step):
                self._send(standby, Kind.ENTRIES, b"".join(messages[begin : begin + step]))
            self._context.counters[standby.key, "sent"] += len(messages)

    def _send(self, standby: _Standby, kind: Kind, body: bytes | Pong = b"") -> None:
        standby.stream.send(kind, body)
        streams = sum(map(len, self._standbys.values())) or 1
        if standby.stream.unsent_bytes > min(UNSENT_MAX, ALL_UNSENT_MAX // streams):
            self._disconnect(standby)


def _track_undumped(undumped: dict[bytes, bytes], events: list[bytes], dumped: list[bytes]) -> None:
    """Add the new entries to `undumped`, by original tuple. Remove those that have ended or were dumped after all."""
    if len(undumped) < UNDUMPED_MAX:
        undumped.update({entry.original(event): event for event in events if entry.change(event) == entry.CREATED})
    if undumped:
        deletions = [event for event in events if entry.change(event) == entry.DELETED]
        for message in dumped + deletions:
            undumped.pop(entry.original(message), None)
