"""The sync process. It reads configurations from stdin, writes reports to stdout, and exits when stdin closes.

The heartbeat daemon is at the other end of both pipes. For each group that this node owns, the `EntrySender` streams
conntrack entries to the standbys. For each group that a peer owns, a `Receiver` writes them into this node's kernel.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import resource
import signal
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from vyos_agent.conntrack import entry, host_settings
from vyos_agent.conntrack.expiry import Expiry
from vyos_agent.conntrack.listener import Listener
from vyos_agent.conntrack.merge import Merges
from vyos_agent.conntrack.receiver import Receiver
from vyos_agent.conntrack.sender import EntrySender
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.conntrack.stale_nat import StaleNat
from vyos_agent.conntrack.stream import PROBLEM_MAX
from vyos_agent.conntrack.sweeper import Sweeper
from vyos_agent.conntrack.table import ConntrackTable
from vyos_agent.conntrack.writer import Writer
from vyos_agent.netlink import socket_buffers
from vyos_agent.sync_protocol import (
    LINE_MAX,
    REPORT_S,
    GroupKey,
    GroupState,
    MergeResult,
    SyncConfig,
    SyncProblem,
    SyncReport,
)
from vyos_api.agent.control_protocol import ConnectionCounts
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.runtime import log_format

HEAP_MAX = 160 << 20
"""The heap limit of this process. It prevents an OOM kill of the container, which would also kill the daemon."""
REVIEW_S = 5.0
"""How often the node's settings are read again."""
PING_JITTER_S = 0.02
"""How long a due report waits for a PING or a PONG, which have the same interval."""
FLUSH_S = 0.2
"""How long this process keeps sending the remaining entries after the daemon has exited."""


class Sync:
    """Connects the parts of the sync process, and reports their state to the daemon."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._expiry = Expiry(context)
        self._writer = Writer(context, self._expiry)
        self._merges = Merges(context, self._writer)
        self._stale_nat = StaleNat(context, self._merges)
        self._sender = EntrySender(context, self._merges, self._expiry, self._copy_again)
        self._sweeper = Sweeper(context)
        self._listener = Listener(context, self._sender)
        self._receivers: dict[GroupKey, Receiver] = {}
        self._unsupported = host_settings.unsupported(context.table)
        for work in (
            self._sweeper.run(),
            self._sender.run(),
            self._stale_nat.run(),
            self._report(),
            self._expiry.run(),
            context.rulesets.run(),
        ):
            context.spawn(work)

    def apply_config(self, config: SyncConfig) -> None:
        """Apply a new configuration."""
        context = self._context
        context.apply_config(config)
        for part in (self._expiry, self._writer, self._merges, self._listener, self._sender, self._stale_nat):
            part.apply_config()

        owners = {key: group.owner for key, group in context.groups.items() if context.receives(key)}
        for key, receiver in list(self._receivers.items()):
            if owners.get(key) == receiver.owner:
                receiver.apply_config()
            else:
                self._receivers.pop(key).finish()
        for key in owners.keys() - self._receivers.keys():
            self._receivers[key] = Receiver(context, self._writer, self._sweeper, self._merges, key)
        context.table.want_created(wanted=bool(self._receivers))
        context.changed.set()

    async def finish(self) -> None:
        """Send the last entries, and clean up the table."""
        await asyncio.sleep(FLUSH_S)
        self._context.listings.daemon_left()
        await self._stale_nat.delete_lost_snat()
        await self._expiry.finish()

    def _notice_lost_copies(self) -> None:
        """Request a complete copy if a copied entry was evicted, or has expired early because of a stray packet."""
        context = self._context
        expired = self._context.table.read_expired()
        if not self._receivers:
            return
        for ended in entry.usable(expired):
            key = context.classifier.group(ended.ends)
            if key not in self._receivers or self._receivers[key].incomplete or not ended.is_lasting:
                continue
            # Ignore broadcasts and the connections of this node's pods, because their entries are created locally.
            is_unicast = ended.seen_reply or context.classifier.has_shared_snat(ended.ends)
            if is_unicast and not any(map(context.topology.is_hosted, ended.hosts)):
                self._receivers[key].incomplete = True

    def _notice_local_connections(self) -> None:
        """Pass the entries that packets have created here to the receivers of their groups."""
        for created in entry.usable(self._context.table.read_created()):
            key = self._context.classifier.group(created.ends)
            if key in self._receivers:
                self._receivers[key].observe_local([created])

    def _copy_again(self, groups: Iterable[GroupKey | None]) -> None:
        for key in self._receivers.keys() & groups:
            self._receivers[key].start_again()

    async def _report(self) -> None:
        """Do the periodic checks and write a report: after each change, and otherwise about every REPORT_S."""
        context = self._context
        review_s = 0.0
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_S + PING_JITTER_S):
                    await context.changed.wait()
            context.changed.clear()
            context.reported_s = time.monotonic()

            if time.monotonic() >= review_s or self._listener.problems:
                review_s = time.monotonic() + REVIEW_S
                context.review()
                self._unsupported = host_settings.unsupported(context.table)
                self._listener.apply_config()
                self._stale_nat.apply_config()
            self._merges.forget_unneeded()
            self._notice_lost_copies()
            self._notice_local_connections()

            report = SyncReport(
                groups=tuple(map(self._state, context.groups)),
                errors=dict(context.errors),
                listing=context.listings.request,
                has_copies=self._expiry.has_copies,
                capped_buffers=socket_buffers.capped,
                firewalls=context.rulesets.unreported,
            )
            context.rulesets.unreported = None
            context.problems = {state.key: _problems_for_peers(state) for state in report.groups}
            # This blocks if the daemon hangs. Its groups move then, so the configuration is out of date anyway.
            with contextlib.suppress(BrokenPipeError):
                sys.stdout.buffer.write(msgspec.json.encode(report) + b"\n")
                sys.stdout.buffer.flush()

    def _problems(self, key: GroupKey) -> Iterator[SyncProblem]:
        context = self._context
        if key in self._receivers:
            yield from self._receivers[key].problems()
        if context.owns(key):
            yield from host_settings.owner_problems(context.settings.of(context.groups[key]), context.groups[key])
            yield from self._sender.uncopied.problems(key)
        # A standby still receives a copy, but would send none after a takeover.
        effect = FailoverEffect.LOSES_CONNECTIONS if context.owns(key) else FailoverEffect.LOSES_SOME_CONNECTIONS
        if self._unsupported:
            yield SyncProblem(FailoverReason.KERNEL_UNSUPPORTED, effect, self._unsupported)
        if why := self._listener.problems.get(context.cluster_of(key).port):
            yield SyncProblem(FailoverReason.NOT_RUNNING, effect, why)

    def _state(self, key: GroupKey) -> GroupState:
        context = self._context
        receiver = self._receivers.get(key)
        count = self._sender.entry_counts.get(key)
        problems = tuple(self._problems(key))
        has_copy = all(problem.effect is not FailoverEffect.LOSES_CONNECTIONS for problem in problems)

        entries = None if count is None else max(0, count)
        lag_ms = self._sender.lag_ms(key)
        if receiver is not None:
            entries = None if receiver.pong is None else receiver.pong.entries
            lag_ms = None if receiver.lag_s is None else round(receiver.lag_s * 1000)

        peers = self._sender.problems(key) if context.owns(key) else {}
        if receiver is not None and receiver.pong is not None:
            peers[receiver.owner] = receiver.pong.problem[:PROBLEM_MAX]

        counted = {field: context.counters[key, field] for field in ("sent", "received", "refused")}
        return GroupState(
            key,
            context.groups[key].owner,
            in_sync=receiver is not None and has_copy,
            problems=problems,
            counts=ConnectionCounts(entries, lag_ms, **counted),
            merged=self._merges.results.get(key, MergeResult()),
            peer_problems=peers,
            definition=context.groups[key].definition,
        )


def _problems_for_peers(state: GroupState) -> str:
    return "; ".join(problem.finding.message for problem in state.problems)[:PROBLEM_MAX]


async def _run() -> None:
    reader = asyncio.StreamReader(LINE_MAX)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    async with asyncio.TaskGroup() as tasks:
        sync = Sync(Context(ConntrackTable(), tasks))
        while (line := await reader.readline()).endswith(b"\n"):
            sync.apply_config(msgspec.json.decode(line, type=SyncConfig))
        await sync.finish()
        os._exit(0)


def main() -> None:
    """Run until the daemon has ended."""
    # systemd signals all processes of a service, but the daemon needs this process until its handovers are done.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_DATA, (HEAP_MAX, HEAP_MAX))
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text("connections")
        Path("/proc/self/oom_score_adj").write_text("1000")
    socket_buffers.logger.disabled = True  # the daemon logs it from the reports, in its own format
    handler = logging.StreamHandler()  # asyncio logs the exceptions of tasks, and stderr is the daemon's log
    handler.setFormatter(log_format.TextFormatter())
    logging.basicConfig(handlers=[handler])
    sys.excepthook = log_format.print_uncaught
    asyncio.run(_run(), debug=False)


if __name__ == "__main__":
    main()
