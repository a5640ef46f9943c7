"""Run the sync process (`vyos_agent.conntrack`) while there is a gateway, and start it again if it ends or hangs.

That process copies conntrack entries and reads the firewall. It gets configurations on stdin, and reports on stdout.
The daemon never waits for the sync process. A configuration that has not been sent yet is replaced by a newer one.
"""

from __future__ import annotations

import asyncio
import collections
import logging
import subprocess
import sys
from collections.abc import Callable
from typing import NamedTuple

import msgspec

from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.process import background
from vyos_agent.netlink import socket_buffers
from vyos_agent.sync_protocol import (
    LINE_MAX,
    REPORT_S,
    ClusterSyncConfig,
    FirewallReading,
    GroupKey,
    GroupState,
    SyncConfig,
    SyncReport,
)
from vyos_api.runtime.backoff import Backoff
from vyos_api.states import SyncError
from vyos_api.status.finding import Finding

logger = logging.getLogger(__name__)

LATE_S = 4 * REPORT_S
"""The timeout for a report from the process."""
START_S = 30.0
"""The timeout for its first report."""
HUNG_S = 90.0
"""How long an unresponsive process gets before it is killed. It may only be waiting for a processor."""
END_S = 10.0
"""How long the process may clean up conntrack entries before it exits. 200,000 entries take several seconds."""
RETRY_MS = 1_000
RETRY_MAX_MS = 30_000


class _Cluster(NamedTuple):
    name: str
    config: ClusterSyncConfig


class SyncProcess:
    """The sync process of all clusters. There is one per daemon, in the event loop's thread."""

    def __init__(self, addresses: NodeAddresses) -> None:
        self.states: dict[GroupKey, GroupState] = {}
        """The state of each group in the latest report. Empty while the process does not report."""
        self.problem: Finding | None = None
        """Why the process sends no reports. It is None while reports arrive, and during the first start."""
        self.listeners: set[Callable[[], None]] = set()
        """Called after each report, and when the process stops reporting."""
        self._firewalls: dict[tuple[str, ...], FirewallReading] = {}
        self._addresses = addresses
        self._clusters: dict[str, _Cluster] = {}
        """The clusters by ID."""
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._ending: set[asyncio.Task[None]] = set()
        self._errors: collections.Counter[str] = collections.Counter()
        """The error counts of previous sync processes."""
        self._reported_errors: dict[str, int] = {}
        self._listing = 0
        """The ID of the requested or running conntrack dump; 0 for none. A dump can make this node look dead."""
        self._announced = 0
        """The ID of the latest dump for which fast takeover was disarmed. The process waits to get it back."""
        self._has_copies = False
        """Whether the process must still shorten the timeouts of copied entries."""
        addresses.listeners.add(self._changed.set)

    @property
    def errors(self) -> dict[str, int]:
        """How often each SyncError has occurred. The result is empty while no group needs the process."""
        counts = self._errors + collections.Counter(self._reported_errors)
        return {error.value: counts[error] for error in SyncError} if self._task is not None else {}

    @property
    def listing(self) -> bool:
        """Whether a sync process may be dumping the conntrack table. An exiting process dumps it without notice."""
        return bool(self._listing or self._ending)

    async def firewall(self, ignored_chains: tuple[str, ...]) -> FirewallReading:
        """Return the latest reading of the ruleset. Waits for the first one, unless the process does not work."""
        reported = asyncio.Event()
        self.listeners.add(reported.set)
        try:
            while ignored_chains not in self._firewalls and not self.problem:
                await reported.wait()
                reported.clear()
        finally:
            self.listeners.discard(reported.set)
        reading = self._firewalls.get(ignored_chains, FirewallReading(ignored_chains, None))
        return msgspec.structs.replace(reading, has_failed=True) if self.problem else reading

    def configure(self, name: str, cluster: ClusterSyncConfig) -> None:
        """Set the sync configuration of the cluster with this name."""
        if self._clusters.get(cluster.id) != _Cluster(name, cluster):
            self._clusters[cluster.id] = _Cluster(name, cluster)
            self._apply()

    def forget(self, cluster_id: str) -> None:
        """Remove a cluster."""
        self._clusters.pop(cluster_id, None)
        self._apply()

    async def close(self) -> None:
        """Wait until the process has ended, after all clusters are forgotten."""
        await asyncio.gather(*self._ending, return_exceptions=True)

    def _is_needed(self) -> bool:
        for _, config in self._clusters.values():
            if config.has_gateway or any(group.members or group.has_routes for group in config.groups):
                return True
        return self._has_copies and bool(self._clusters)

    def _apply(self) -> None:
        """Start or end the process as needed, and have the configuration sent."""
        needed = self._is_needed()
        if needed and self._task is None:
            self._task = background.start("connection sync", self._keep, self._record_end)
        elif not needed and self._task is not None:  # the exiting process still sends its last conntrack entries
            self._ending.add(self._task)
            self._task.add_done_callback(self._ended)
            self._task.cancel()
            self._task = None
            self.states = {}
            self.problem = None
            self._firewalls = {}
            self._listing = 0
            self._announced = 0
            self._has_copies = False
            asyncio.get_running_loop().call_soon(self._notify)
        self._changed.set()

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._ending.discard(task)
        self._notify()

    async def _keep(self) -> None:
        backoff = Backoff(RETRY_MS, RETRY_MAX_MS)
        loop = asyncio.get_running_loop()
        while True:
            began_s = loop.time()
            try:
                outcome = await self._run()
            except OSError as error:
                outcome = f"cannot be started ({error.strerror})"
            logger.error("the sync process %s; starting it again", outcome)
            self._record_end(outcome)
            if loop.time() - began_s > RETRY_MAX_MS / 1000:
                backoff.worked()
            await asyncio.sleep(backoff.failed() / 1000)

    def _record_end(self, outcome: str = "was ended by an internal error") -> None:
        self._errors[SyncError.ENDED] += 1
        self._errors += collections.Counter(self._reported_errors)
        self._reported_errors = {}
        self._listing = 0
        self._announced = 0
        self._update({}, Finding(f"its sync process {outcome}", "see the log of the agent"))

    async def _run(self) -> str:
        """Run one process, and return how it has ended. Raises OSError."""
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader(LINE_MAX)
        # Starting a process blocks. If this task is cancelled meanwhile, the closed pipes make the process exit.
        process = await asyncio.to_thread(_start)
        reading, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), process.stdout)
        writing, flow = await loop.connect_write_pipe(_FlowControl, process.stdin)
        sending = background.start("sync configuration", lambda: self._send_config(writing, flow.writable))
        try:
            hung = await self._read_reports(reader)
        finally:
            sending.cancel()
            if not writing.is_closing():
                writing.abort()
            reading.close()
            await asyncio.shield(asyncio.to_thread(_end, process))
        return "has hung" if hung else f"has ended with code {process.returncode}"

    async def _send_config(self, pipe: asyncio.WriteTransport, writable: asyncio.Event) -> None:
        while not pipe.is_closing():
            self._changed.clear()
            by_name = sorted(self._clusters.values(), key=lambda cluster: cluster.name)
            clusters = tuple(cluster.config for cluster in by_name)
            config = SyncConfig(tuple(entry.address for entry in self._addresses.entries), clusters, self._announced)
            pipe.write(msgspec.json.encode(config) + b"\n")
            await writable.wait()
            await self._changed.wait()

    async def _read_reports(self, reader: asyncio.StreamReader) -> bool:
        """Read reports until the process exits or hangs. Returns True if it hangs."""
        limit_s = START_S
        while True:
            try:
                async with asyncio.timeout(limit_s):
                    line = await reader.readline()
            except TimeoutError:
                if limit_s == HUNG_S:  # the second timeout in a row
                    return True
                limit_s = HUNG_S
                logger.warning("the sync process does not respond")
                self._update({}, Finding("its sync process does not respond", "check the load of the node"))
                continue
            if not line.endswith(b"\n"):
                self._update({}, Finding("its sync process has ended", "see the log of the agent"))
                return False

            report = msgspec.json.decode(line, type=SyncReport)
            limit_s = LATE_S
            self._reported_errors = report.errors
            self._listing = report.listing
            if report.firewalls is not None:
                self._firewalls = {reading.ignored_chains: reading for reading in report.firewalls}
            for sysctl, wanted_bytes in report.capped_buffers.items():
                socket_buffers.log_capped(sysctl, wanted_bytes)
            self._update({state.key: state for state in report.groups}, None)
            if report.listing not in (0, self._announced):  # the listeners have announced the dump to the peers
                self._announced = report.listing
                self._changed.set()
            if report.has_copies != self._has_copies:
                self._has_copies = report.has_copies
                asyncio.get_running_loop().call_soon(self._apply)  # `_apply` may cancel this task

    def _update(self, states: dict[GroupKey, GroupState], problem: Finding | None) -> None:
        self.states = states
        self.problem = problem
        self._notify()

    def _notify(self) -> None:
        for listener in tuple(self.listeners):
            listener()


class _FlowControl(asyncio.BaseProtocol):
    def __init__(self) -> None:
        self.writable = asyncio.Event()
        self.writable.set()

    def pause_writing(self) -> None:
        self.writable.clear()

    def resume_writing(self) -> None:
        self.writable.set()


def _start() -> subprocess.Popen[bytes]:
    command = [sys.executable, "-P", "-m", "vyos_agent.conntrack"]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)


def _end(process: subprocess.Popen[bytes]) -> None:
    """Wait for the end of a process whose input is closed, or kill it. Blocks."""
    try:
        process.wait(END_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
