"""Read the nftables ruleset again after each change: its NAT for this process, and its summary for the daemon.

The members of a gateway compare their summaries, to find a standby with another firewall. Each cluster can exclude
chains from that (`spec.ignoredChains`), so there is one reading for each such list.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import sys
import time
from collections.abc import Collection, Iterator

from pyroute2.netlink import NETLINK_NETFILTER

from vyos_agent.conntrack import nat
from vyos_agent.conntrack.firewall import digests
from vyos_agent.firewall_summary import digest
from vyos_agent.netlink import nft_messages
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_agent.sync_protocol import FirewallReading, SyncConfig
from vyos_api.runtime import log_format

POLL_S = 5.0
"""How often the kernel is asked for changes without an event: those of iptables-legacy, and of interfaces."""
PAUSE_MIN_S = 0.5
"""The shortest pause after a read."""
READ_PAUSE = 20
"""The pause after a read, as a multiple of its CPU time. kube-proxy may change the ruleset all the time."""


class Rulesets:
    """The latest reading of the ruleset."""

    def __init__(self, changed: asyncio.Event) -> None:
        """Setting the event `changed` makes this process send a report to the daemon."""
        self.nat = nat.Nat(False)
        with contextlib.suppress(OSError):  # `run` reads it again
            self.nat = nat.read()
        self.unreported: tuple[FirewallReading, ...] | None = None
        """The summaries, if the daemon does not have them yet."""
        self._changed = changed
        self._wanted: set[tuple[str, ...]] = set()
        """The lists of ignored chains that need a reading."""
        self._readings: dict[tuple[str, ...], FirewallReading] = {}
        self._generation = b""
        self._wake = asyncio.Event()

    def apply_config(self, config: SyncConfig) -> None:
        """Apply a new configuration."""
        self._wanted = {cluster.ignored_chains for cluster in config.clusters if cluster.has_gateway}
        if self._wanted - self._readings.keys():
            self._wake.set()

    async def run(self) -> None:
        """Follow the ruleset until cancelled."""
        while True:
            generation = await self._await_change()
            try:
                self.nat, readings, cpu_s = await asyncio.to_thread(self._read, self._wanted)
            except OSError:  # the previous results stay, and the generation remains unread
                await asyncio.sleep(PAUSE_MIN_S)
                continue
            if not any(reading.is_outdated or reading.has_failed for reading in readings.values()):
                self._generation = generation
            if readings != self._readings:
                self._readings = readings
                self.unreported = tuple(readings.values())
                self._changed.set()
            await self._sleep(max(PAUSE_MIN_S, READ_PAUSE * cpu_s))

    async def _await_change(self) -> bytes:
        """Wait until the ruleset must be read again, and return its generation."""
        while True:
            # A rule with `iif` or `oif` has an interface's index. It stops matching if the interface is created again.
            interfaces = b""
            with contextlib.suppress(OSError):
                interfaces = digest(await asyncio.to_thread(socket.if_nameindex))  # it may wait for the RTNL lock
            self._wake.clear()
            with self._woken_by_events():  # first, so that no change can fall between the check and the wait
                generation = _generation() + interfaces
                if generation != self._generation or self._wanted != self._readings.keys():
                    return generation
                await self._sleep(POLL_S)

    @contextlib.contextmanager
    def _woken_by_events(self) -> Iterator[None]:
        """Let a change of nftables end `_sleep`. A reload has an event for each rule, so they are dropped unread."""
        loop = asyncio.get_running_loop()
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(OSError):  # the kernel lacks nftables
                events = stack.enter_context(nat.subscribe())
                loop.add_reader(events, self._wake.set)
                stack.callback(loop.remove_reader, events)
            yield

    async def _sleep(self, timeout_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._wake.wait()

    def _read(
        self, wanted: Collection[tuple[str, ...]]
    ) -> tuple[nat.Nat, dict[tuple[str, ...], FirewallReading], float]:
        """Return the NAT, a reading for each list of ignored chains, and the CPU time in seconds. Blocks."""
        began_s = time.thread_time()
        readings = {}
        for ignored in wanted:
            previous = self._readings.get(ignored)
            try:
                with contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
                    readings[ignored] = FirewallReading(ignored, digests.read(netlink, ignored))
            except OSError:  # a table was replaced meanwhile, or the kernel lacks nftables
                readings[ignored] = FirewallReading(ignored, previous.firewall if previous else None, is_outdated=True)
            except Exception as error:  # an unforeseen rule must not end the connection sync
                if not (previous and previous.has_failed):
                    print(log_format.traceback_text(error), file=sys.stderr)
                readings[ignored] = FirewallReading(ignored, None, has_failed=True)
        return nat.read(), readings, time.thread_time() - began_s


def _generation() -> bytes:
    """Return a value that changes with the ruleset of nftables, and when iptables-legacy gets a NAT table."""
    generation = b"?"
    with contextlib.suppress(OSError), contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        generation += bytes([nat.has_legacy_table()])
        generation += nft_messages.generation(netlink)
    return generation
