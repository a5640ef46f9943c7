"""The standby's side: connect to the owner of one group, and write its entries straight into the kernel.

The owner's records have these effects (docs/protocol.md, section 29):

    MERGE      Only before the first copy: this member sends the entries that it has from its time as owner (`merge`).
    MERGED     The owner has added those entries, and says how many it could not add.
    BEGIN      A complete copy of the conntrack entries begins. From now on, each received entry is marked.
    ENTRIES    Entries of that copy, or changes at any time, are written.
    END        The standby is in sync. The `Sweeper` deletes the unmarked copies, which the owner no longer has.
    LOST       The owner has missed events. The standby is out of sync until the END after the next BEGIN.
    PONG       It follows all changes that the owner has read, so the time since the PING is the lag.

If the stream ends, the receiver connects again, over the next network path. It leaves a path by itself if the stream
stalls there and heartbeats get lost too, so that the copy is current again before a broken port moves the group. If the
group moves, the receiver is *finishing*: it still reads the connections that clients have opened during the move, but
ignores deletions.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
import ssl
import time
from collections.abc import Iterable, Iterator

from vyos_agent.conntrack import host_settings, stream
from vyos_agent.conntrack.asymmetry import Asymmetry
from vyos_agent.conntrack.entry import DELETED, Entry, Malformed
from vyos_agent.conntrack.merge import Merges
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.conntrack.stream import Hello, Kind, Merged, Ping, Pong, Stream
from vyos_agent.conntrack.sweeper import Marks, Sweeper
from vyos_agent.conntrack.writer import Writer
from vyos_agent.sync_protocol import COPYING, GroupKey, PeerPath, SyncProblem
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.runtime.backoff import Backoff
from vyos_api.states import SyncError
from vyos_api.status.finding import Finding

PING_S = 0.5
LAG_MAX_S = 1.0
"""The maximum lag behind the owner at which a standby still counts as in sync."""
RETRY_MS = 10
"""The first retry delay. A first attempt often fails, as the new owner's sync process may not be ready."""
RETRY_MAX_MS = 1_000
GRACE_S = 2.0
"""The delay before a connection failure is reported. The owner's sync process may still be starting."""
EXPLAIN_AGAIN_S = 30.0
"""The minimum time before the reported reason changes. Each new reason causes a write to the status."""
SKIPPED_SHARE = 100
"""A standby is out of sync if it skips more than 1 in this many entries. A single skipped entry is tolerated."""
CAUSES = {
    errno.ENOMEM: "its conntrack table is full",
    errno.EBADMSG: "they cannot be decoded",
    errno.ENOBUFS: "too many connections pass both routers",
}


class Receiver:
    """Receives the entries of one group from one owner, until `finish` is called."""

    def __init__(self, context: Context, writer: Writer, sweeper: Sweeper, merges: Merges, key: GroupKey) -> None:
        self.owner = context.groups[key].owner or ""
        self.pong: Pong | None = None
        """The owner's latest reply to a PING."""
        self.incomplete = False
        """Whether copies may have been lost since the last BEGIN. PINGs then ask for an early repeat ([SYNC-14])."""
        self._context = context
        self._writer = writer
        self._sweeper = sweeper
        self._merges = merges
        self._asymmetry = Asymmetry(context, self.owner)
        self._key = key
        self._stream: Stream | None = None
        self._missing: Finding | None = COPYING
        """Why the copy is incomplete; None if it is complete."""
        self._finishing = False
        self._marks: Marks | None = None
        """The entries received since the last BEGIN; None if no sweep needs them."""
        self._lag_s = 0.0
        self._ping_s: float | None = None
        """When the unanswered PING was sent."""
        self._skipped = 0
        """The number of entries that could not be written since the last BEGIN."""
        self._skipped_before = 0
        """That number for the previous complete copy. It counts until the current one has ended."""
        self._error = 0
        """The errno of the last skipped entry."""
        self._task = context.spawn(self._run())

    @property
    def lag_s(self) -> float | None:
        """How long a change takes from the owner into this kernel; None if there is no stream."""
        if self._stream is None:
            return None
        if self._ping_s is None:
            return self._lag_s
        return max(self._lag_s, time.monotonic() - self._ping_s)

    def problems(self) -> Iterator[SyncProblem]:
        """Yield why this node could not carry the connections."""
        if self.pong is not None:
            group = self._context.groups[self._key]
            yield from host_settings.compare(self._context.settings.of(group), self.pong.host, self.owner)
        skipped = max(self._skipped, self._skipped_before)
        if skipped:
            error = CAUSES.get(self._error) or os.strerror(self._error)
            hint = f"compare its table size, firewall and modules for NAT and helpers with those of {self.owner}"
            finding = Finding(f"it skips conntrack entries ({error})", hint)
            yield SyncProblem(FailoverReason.ENTRIES_REFUSED, FailoverEffect.LOSES_SOME_CONNECTIONS, finding)
        if asymmetry := self._asymmetry.problem:
            yield SyncProblem(FailoverReason.ASYMMETRIC_PATH, FailoverEffect.RISKS_OUTAGE, asymmetry)
        if why := self._why_out_of_sync(skipped):
            yield SyncProblem(FailoverReason.NOT_IN_SYNC, FailoverEffect.LOSES_CONNECTIONS, why)

    def observe_local(self, entries: Iterable[Entry]) -> None:
        """Examine entries of this group that packets have created on this standby."""
        self._asymmetry.observe_local(entries)

    def _why_out_of_sync(self, skipped: int) -> Finding | None:
        if self._missing:
            return self._missing
        if self._stream is not None and self._stream.is_closed:  # a report may be due before `_run` notices that
            return COPYING
        if (self.lag_s or 0) > LAG_MAX_S:
            return Finding(f"its copy is more than {LAG_MAX_S:g} s behind {self.owner}")
        entries = None if self.pong is None else self.pong.entries
        if skipped > 1 and skipped * SKIPPED_SHARE > (entries or 0):
            return Finding("it skips too many conntrack entries")
        return None

    def apply_config(self) -> None:
        """Apply a new configuration with the same owner."""
        if self._context.reclassified:
            self.incomplete = True
        # Configurations can be skipped, so this node may have owned the group since the last applied configuration.
        if self._key in self._context.redefined or (self._merges.is_due(self._key) and not self._missing):
            self.start_again()
        elif self._stream is not None:
            self._stream.close_unless(self._context.credentials_of(self._key).trusted)

    def start_again(self) -> None:
        """Close the stream, so that the receiver reconnects and gets a complete copy."""
        if self._stream is not None:
            self._stream.close()

    def finish(self) -> None:
        """Receive the previous owner's last entries after a move, and then close the stream."""
        self._finishing = True
        self._cancel_sweep()
        asyncio.get_running_loop().call_later(stream.LINGER_S if self._stream is not None else 0, self._task.cancel)

    async def _run(self) -> None:
        backoff = Backoff(RETRY_MS, RETRY_MAX_MS)
        attempts = 0
        explain_s = time.monotonic() + GRACE_S
        while not self._finishing:
            paths = self._context.groups[self._key].paths
            if paths:
                why = await self._attempt(paths[attempts % len(paths)])
                attempts += 1
            else:
                why = Finding(f"no heartbeat of {self.owner} has arrived on an interface that connectionSync may use")

            if not self._missing:  # the stream that has just ended had delivered a complete copy
                backoff.worked()
                explain_s = time.monotonic() + GRACE_S
                self._set_missing(COPYING)
            elif time.monotonic() >= explain_s:
                explain_s = time.monotonic() + EXPLAIN_AGAIN_S
                self._set_missing(why)
            await asyncio.sleep(backoff.failed() / 1000)

    async def _attempt(self, path: PeerPath) -> Finding:
        """Connect, and receive entries until the stream ends. Returns why it has failed or ended."""
        cluster = self._context.cluster_of(self._key)
        group = self._context.groups[self._key]
        try:
            async with asyncio.timeout(stream.SILENCE_S):
                secured = await _connect(path, cluster.port, cluster.id, self._context.credentials[cluster.id].client)
        except ssl.SSLError as error:
            self._context.errors[SyncError.UNAUTHENTICATED] += 1
            hint = "check that both have the same key"
            return Finding(f"TLS authentication with {self.owner} failed ({error.reason})", hint)
        except OSError as error:
            why = os.strerror(error.errno) if error.errno else "timeout"
            hint = f"allow TCP port {cluster.port} between the members, unless its sync process is just starting"
            return Finding(f"it cannot connect to {self.owner} ({why})", hint)

        self._stream = secured
        self._ping_s = None
        self._lag_s = 0.0
        hello = Hello(
            group=group.name,
            member=cluster.node,
            owner=self.owner,
            epoch=group.epoch,
            merge=self._merges.is_due(self._key),
            started=group.without_copy or self._context.has_originals(self._key),
        )
        secured.send(Kind.HELLO, hello)
        pinging = self._context.spawn(self._ping(secured, path))
        try:
            await self._receive(secured)
        except Malformed as error:
            self._context.errors[SyncError.GARBAGE] += 1
            return Finding(f"{self.owner} sends invalid data ({error})", "run the same release on all members")
        except (OSError, EOFError):
            pass
        finally:
            self._stream = None
            self.pong = None
            self._cancel_sweep()
            self._asymmetry.reset()
            pinging.cancel()
            secured.close()
        hint = "see its log, and its metric vyos_cluster_connection_sync_errors_total"
        return Finding(f"{self.owner} closed the stream", hint)

    async def _ping(self, secured: Stream, path: PeerPath) -> None:
        while True:
            if self._ping_s is None:
                self._ping_s = time.monotonic()
                problem = self._context.problems.get(self._key, "")
                incomplete = self.incomplete or self._skipped > 0
                secured.send(Kind.PING, Ping(round(self._lag_s * 1000), problem, incomplete))
            elif self._must_leave(path):
                secured.close()
            await asyncio.sleep(PING_S)

    def _must_leave(self, path: PeerPath) -> bool:
        """Whether the stream has stalled on a path that loses heartbeats, while another one does not ([SYNC-7]).

        A first copy is never given up: it always lags, and a firewall may block the stream on the other path.
        """
        group = self._context.groups.get(self._key)
        if group is None or self._finishing or self._missing or (self.lag_s or 0) <= LAG_MAX_S:
            return False
        sound = {other.address for other in group.paths if not other.is_doubted}
        return bool(sound) and path.address not in sound

    async def _receive(self, secured: Stream) -> None:
        kind, body = await self._merge(secured)
        whole = False  # whether no change was missed since the last BEGIN
        while True:
            if kind == Kind.ENTRIES:
                self._write(body)
                await asyncio.sleep(0)  # `receive` does not wait while records are queued
            elif kind == Kind.PONG and self._ping_s is not None:
                self.pong = stream.decode(body, Pong)
                self._lag_s = time.monotonic() - self._ping_s
                self._ping_s = None
                if not self._finishing:
                    self._asymmetry.check()
                self._context.report_while_awake()
            elif kind == Kind.BEGIN and not self._finishing:
                whole = True
                self._begin_copy()
            elif kind == Kind.END and whole and self._marks is not None:
                self._writer.retain(self._key, self._marks.has)
                self._sweeper.request(self._key, self._marks)
                self._skipped_before = 0
                self._set_missing(None)
            elif kind == Kind.LOST:
                whole = False
                self._asymmetry.reset()
                self._set_missing(COPYING)
            kind, body = await secured.receive(stream.SILENCE_S)

    def _begin_copy(self) -> None:
        self._cancel_sweep()
        self._context.awaiting_copy_s.pop(self._key, None)
        self._marks = Marks()
        # Late packets that reach a previous owner reset its copied entries to their normal, short timeouts.
        self.incomplete = time.monotonic() < self._context.released_s + stream.LINGER_S
        self._skipped_before = self._skipped
        self._skipped = 0
        if self._missing:  # a standby that is in sync stays so during a repeated copy
            self._set_missing(COPYING)

    async def _merge(self, secured: Stream) -> tuple[int, bytes]:
        """Pass this node's entries to the owner if it asks for them ([SYNC-11]). Returns the last record read."""
        due = self._merges.is_due(self._key)
        kind, body = await secured.receive(stream.SILENCE_S)
        if kind == Kind.MERGE:
            await self._merges.send(self._key, secured)
            while kind != Kind.MERGED:
                kind, body = await secured.receive(stream.SILENCE_S)
            self._ping_s = None  # the owner ignores PINGs during a merge
        if due:
            self._merges.finish(self._key, self.owner, stream.decode(body, Merged) if kind == Kind.MERGED else None)
        return kind, body

    def _write(self, body: bytes) -> None:
        entries, errors = self._writer.decode(self._key, body)
        self._context.counters[self._key, "received"] += len(entries) + len(errors)
        if self._marks is not None and not self._marks.valid:
            self._marks = None
        if self._marks is not None:
            for received in entries:
                self._marks.add(received.key)

        if not self._finishing:
            errors += self._writer.copy(self._key, entries)
            self._asymmetry.observe(entries)
        elif self._context.owns(self._key):
            lost = self._writer.merge(entries)
            self._context.counters[self._key, "refused"] += lost
        elif self._key in self._context.groups and self._context.groups[self._key].owner is None:
            # This node may be the next owner. If another member is, it also gets these entries and passes them on.
            errors += self._writer.copy(self._key, [received for received in entries if received.change != DELETED])

        self._context.counters[self._key, "refused"] += len(errors)
        self._skipped += len(errors)
        if errors:
            self._error = errors[-1]

    def _set_missing(self, why: Finding | None) -> None:
        if why != self._missing:
            self._missing = why
            self._context.changed.set()

    def _cancel_sweep(self) -> None:
        if self._marks is not None:
            self._marks.valid = False
            self._marks = None


async def _connect(path: PeerPath, port: int, cluster: str, context: ssl.SSLContext) -> Stream:
    """Connect from the source address of this node's heartbeats, which is never a shared address. Raises OSError."""
    loop = asyncio.get_running_loop()
    v6 = ":" in path.address
    scope = (0, path.index) if v6 else ()  # the flow info and the scope ID
    with contextlib.ExitStack() as failed:
        sock = failed.enter_context(stream.tcp_socket(socket.AF_INET6 if v6 else socket.AF_INET))
        sock.bind((path.source, 0, *scope))
        await loop.sock_connect(sock, (path.address, port, *scope))
        await loop.sock_sendall(sock, stream.MAGIC + bytes.fromhex(cluster))
        failed.pop_all()  # from here on, asyncio closes the socket
    return await Stream.secure(sock, context)
