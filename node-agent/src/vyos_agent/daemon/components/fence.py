"""Fence expired owners with nftables (`fence: Nftables`): the kernel drops packets for addresses whose lease has ended.

Each cluster has one table of the netdev family, the only one that sees IPv4, IPv6 and ARP. It drops incoming packets
for a shared address unless the address is in a set of live ones. Elements of that set time out with millisecond
precision and are renewed by packets instead of transactions: this process sends a marked packet to the address, and an
egress rule updates the set and drops the packet. A renewal takes 4 microseconds and does not change the ruleset's
generation. Transactions every 10 ms would prevent other users of nftables from listing a large ruleset: `nft list
ruleset` with 3,000 chains did not finish within 30 s.

All traffic of a virtual MAC address is fenced on the parent interface, which carries every frame of the macvlan.

The nft program loads the rules of `daemon.kernel.nftables.fence_rules`. A daemon in a container runs the host's nft.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import hashlib
import ipaddress
import logging
import socket
import struct
from collections.abc import Callable, Iterable, Iterator

from vyos_agent.core.effects import Effect, Hold, RenewFence
from vyos_agent.core.model import Config
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.host import hooks
from vyos_agent.daemon.host.hooks import Executor
from vyos_agent.daemon.kernel.nftables import fence_rules
from vyos_agent.daemon.kernel.nftables.fence_rules import MARK, PROTOCOL, FenceTable
from vyos_agent.daemon.kernel.nftables.ruleset import Ruleset, Tables, TableState
from vyos_agent.daemon.kernel.retry import NFTABLES_MAX_MS, Retry
from vyos_agent.daemon.kernel.rtnetlink import Link, packed
from vyos_agent.daemon.lan import packets
from vyos_agent.daemon.process import background, cluster_lock
from vyos_agent.daemon.process.clock import now
from vyos_agent.firewall_summary import OWN_TABLES
from vyos_api.agent.node_config import Address
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import Fence as FenceKind
from vyos_api.status.problems import Problem

logger = logging.getLogger(__name__)

NFT = "/usr/sbin/nft"
NFT_S = 10.0
ARPHRD_NONE = 0xFFFE
UNUSED_MAC = b"\x02\x00\x00\x00\x00\x00"
STALL_MS = 100
"""How late a renewal may be, if the intervals allow it. Set elements expire with the kernel's tick (4 ms at 250 Hz)."""


def life_ms(*, dead_ms: int, keepalive_ms: int) -> int:
    """Return how long the fence stays open without a renewal. It closes before a member that missed two heartbeats may
    take over, but never within one keepalive interval."""
    return max(dead_ms - 2 * keepalive_ms, keepalive_ms + min(keepalive_ms, STALL_MS))


FOREIGN = FenceTable(frozenset(), frozenset(), 0)
"""A placeholder for a table left by a previous run or a saved ruleset. It must be replaced, or it would block the
addresses permanently."""


def open_socket() -> socket.socket:
    """Open the socket whose packets renew the fence. Raises OSError."""
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, MARK)
    return sock


async def sweep(executor: Executor, ruleset: Ruleset, clusters: Iterable[str], *, may_be_needed: bool) -> None:
    """Remove the fences of all clusters except these, and those that another daemon serves. Raises OSError.

    If `may_be_needed`, such a fence is an error instead: the addresses of a killed daemon need it until they expire.
    """
    fences = {table for table in await ruleset.tables() if table.startswith(f"{OWN_TABLES}cluster-")}
    for table in fences.difference(map(_table_of, clusters)):
        if table not in map(_table_of, await asyncio.to_thread(cluster_lock.locked)):
            if may_be_needed:
                raise OSError(errno.EBUSY, f"the fence {table} may cover addresses of another daemon")
            if problem := await executor.run([NFT, fence_rules.removal(table)], {"PATH": hooks.PATH}, NFT_S):
                raise OSError(errno.EIO, f"nft: {problem}")
            logger.info("removed the fence %s, which no cluster uses", table)


def _table_of(cluster: str) -> str:
    return f"{OWN_TABLES}cluster-{hashlib.sha256(cluster.encode()).hexdigest()[:12]}"


class FenceComponent(Component):
    """Keeps the fence in step with the configuration, and opens it for the addresses that the core holds."""

    def __init__(
        self,
        member: LocalMember,
        executor: Executor,
        ruleset: Ruleset,
        find_link: Callable[[str | None], Link | None],
        open_socket: Callable[[], socket.socket],
    ) -> None:
        self._member = member
        name = member.desired.config.cluster
        self._fence = NftablesFence(
            name, executor, ruleset, find_link, member.problems_changed, open_socket=open_socket
        )

    def configure(self) -> tuple[()]:
        self._fence.configure(self._member.desired.core)
        return ()

    def perform(self, effect: Effect, at_ms: int) -> None:
        if isinstance(effect, Hold):
            self._fence.renew(address for address, lifetime_ms in effect.lifetimes_ms.items() if lifetime_ms)
        elif isinstance(effect, RenewFence):
            self._fence.renew(effect.addresses)

    def observe(self, notice: Notice) -> None:
        if notice is Change.INTERFACES:
            self.configure()

    def problems(self) -> Iterator[Problem]:
        if error := self._fence.problem:
            me = self._member.desired.core.me
            verb = "set up" if self._member.desired.core.fence is FenceKind.NFTABLES else "remove"
            yield Problem(
                kind=ProblemKind.FENCE,
                name="",
                state="Failed",
                reason=DegradedReason.FENCE_FAILED,
                effect=FailoverEffect.IMPAIRS_SERVICE if self._fence.is_stuck else FailoverEffect.NONE,
                fact=f"{me} cannot {verb} the nftables fence ({error})",
                # Without nft, a loaded table would stay, and block the addresses once it is no longer renewed.
                advice="correct this there" + ("" if self._fence.is_loaded else ", or change spec.fence"),
                cause=error,
            )

    async def close(self, *, keep: bool) -> None:
        await self._fence.close(keep=keep)


class NftablesFence:
    """The nftables table that fences the addresses of one cluster."""

    def __init__(
        self,
        name: str,
        executor: Executor,
        ruleset: Ruleset,
        find_link: Callable[[str | None], Link | None],
        on_change: Callable[[], None],
        clock: Callable[[], int] = now,
        open_socket: Callable[[], socket.socket] = open_socket,
    ) -> None:
        self.problem = ""
        """Why the fence could not be loaded or removed, or ""."""
        self._name = name
        self._log = ClusterLogger(logger, name)
        self._table = _table_of(name)
        self._executor = executor
        self._ruleset = ruleset
        self._open_socket = open_socket
        self._find_link = find_link
        self._on_change = on_change
        self._clock = clock
        self._wanted: FenceTable | None = None
        """The table that the kernel should have, or None for no table."""
        self._known: TableState | None = ruleset.latest.get(self._table)
        """The state of the table when this daemon last loaded it, removed it, or noticed a change."""
        self._is_loading = False
        """Whether nft is running, so that a change of the table may be this daemon's own."""
        self._loaded = None if self._known is None else FOREIGN
        """The table that the kernel has, as far as this daemon knows; FOREIGN if its content is unknown."""
        self._keepalive_ms = 0
        self._renewed_ms: dict[Address, int] = {}
        self._sock: socket.socket | None = None
        self._task: asyncio.Task[None] | None = None
        self._is_due = False
        """Whether `_work` must begin again, because something has changed while nft ran."""
        self._retry = Retry(self._log, NFTABLES_MAX_MS)
        ruleset.listeners.add(self._tables_changed)

    @property
    def is_loaded(self) -> bool:
        """Whether the kernel has a table of this cluster."""
        return self._table in self._ruleset.latest

    @property
    def is_stuck(self) -> bool:
        """Whether the kernel has a table that this daemon does not renew, and that therefore blocks the addresses."""
        return (self._loaded is FOREIGN or self._wanted is None) and self.is_loaded

    def configure(self, core: Config) -> None:
        """Fence the addresses of this member's groups, or remove the fence if it is not configured."""
        links = {address: self._find_link(address.interface) for address in core.addresses if address.interface}
        # Only Ethernet and links without a header can be renewed. On others, such as PPP, the fence would stay closed.
        addresses = {key: link for key, link in links.items() if link is None or link.mac or link.type == ARPHRD_NONE}
        self._keepalive_ms = core.keepalive_ms
        life = life_ms(dead_ms=core.dead_ms, keepalive_ms=core.keepalive_ms)
        interfaces = frozenset((link.index, link.name) for link in addresses.values() if link is not None)
        table = FenceTable(frozenset(addresses), interfaces, life)
        self._wanted = table if core.fence is FenceKind.NFTABLES and addresses else None
        if self._wanted != self._loaded or self._task is not None or self.problem:
            self._begin()

    def renew(self, addresses: Iterable[Address]) -> None:
        """Open the fence for these addresses for one more lifetime. Never blocks."""
        if self._wanted is None:
            return
        at_ms = self._clock()
        for address in addresses:
            self._renewed_ms[address] = at_ms
            self._send(address)

    async def close(self, *, keep: bool = False) -> None:
        """Remove the table. With `keep`, it stays and fences the addresses until the daemon has restarted."""
        self._ruleset.listeners.discard(self._tables_changed)
        self._wanted = self._loaded if keep else None
        self.problem = ""
        self._begin()
        assert self._task is not None
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._task, NFT_S)
        self._retry.end()
        if self._sock is not None:
            self._sock.close()
            self._sock = None

    def _tables_changed(self, tables: Tables) -> None:
        """Restore the table if a firewall has changed it, and remove a saved copy that is no longer wanted."""
        if not self._is_loading and tables.get(self._table) != self._known:
            if not self.problem:  # otherwise, this may be our own change, which could not be read back
                self._log.warning("another program has changed the table of the fence: correcting it")
            self._loaded = FOREIGN
            self._known = tables.get(self._table)
            self._begin()

    def _begin(self) -> None:
        self._is_due = True
        if self._task is None:
            self._task = background.start(f"fence of {self._name}", self._work)

    async def _work(self) -> None:
        """Apply the latest configuration to the kernel."""
        while True:
            self._is_due = False
            wanted = self._wanted
            problem = ""
            if wanted != self._loaded or (wanted is not None and self.problem):
                problem = fence_rules.unquotable(wanted) or await self._load(wanted)
            if problem and wanted is not None and self.is_stuck:  # the old table would block the addresses
                await self._load(None)

            self._set_problem(f"nft: {problem}" if problem else "")
            if problem:
                self._tables_changed(self._ruleset.latest)  # changes were ignored while nft ran
                self._retry.failed(f"cannot update the fence: {problem}", self._begin)
            else:
                self._retry.end()
            if not self._is_due:
                break
        self._task = None

    async def _load(self, wanted: FenceTable | None) -> str:
        """Replace the table. Returns what went wrong, or "" for success."""
        began_ms = self._clock()
        self._is_loading = True
        try:
            if self._sock is None:  # the socket is needed to renew the addresses in the table
                self._sock = self._open_socket()
            arguments = fence_rules.arguments(self._text(wanted))
            problem = await self._executor.run([NFT, *arguments], {"PATH": hooks.PATH}, NFT_S)
            if problem:
                return problem
            self._loaded = wanted  # even if the read-back fails: without renewals, the table blocks the addresses
            # The new table does not contain these renewals. An owner renews in each keepalive interval, so an older
            # renewal means that this member has lost the address.
            since_ms = max(began_ms, self._clock() - self._keepalive_ms)
            for address in [address for address, at_ms in self._renewed_ms.items() if at_ms >= since_ms]:
                self._send(address)

            self._known = (await self._ruleset.tables()).get(self._table)
            if self._known is None and wanted is not None:
                self._loaded = None
                return "another program has removed the table"
            self._log.info("fence %s", "is up" if wanted else "is removed")
            return ""
        except OSError as error:
            return error.strerror or str(error)
        finally:
            self._is_loading = False

    def _set_problem(self, problem: str) -> None:
        before = self.problem
        self.problem = problem
        if problem or before:  # the same problem may have another effect now
            self._on_change()

    def _send(self, address: Address) -> None:
        """Send the packet that renews an address in the table."""
        link = self._find_link(address.interface)
        table = self._loaded
        if link is None or table is None:
            return
        if address not in table.addresses or (link.index, link.name) not in table.links:
            return  # no rule exists yet; a new table contains the live addresses from the start
        assert self._sock is not None, "it is opened before a table is loaded"
        try:
            source = packed(address.mac) if address.mac else link.mac
            self._sock.sendto(frame(address.ip, source), (link.name, 0))
        except OSError as error:
            # ENOBUFS: the rule has dropped the packet, as intended. Without the rule, WireGuard finds no peer for it.
            harmless = (errno.ENOBUFS, errno.ENETDOWN, errno.ENXIO, errno.ENODEV, errno.ENOKEY, errno.EDESTADDRREQ)
            if error.errno not in harmless:
                raise

    def _text(self, wanted: FenceTable | None) -> str:
        """Return one transaction that replaces the table and includes the addresses that are live now."""
        if wanted is None:
            return fence_rules.removal(self._table)
        at_ms = self._clock()
        left_ms = {address: wanted.life_ms - (at_ms - renewed_ms) for address, renewed_ms in self._renewed_ms.items()}
        return fence_rules.replacement(self._table, wanted, left_ms, self._find_link)


def frame(address: str, mac: bytes) -> bytes:
    """Build an empty IP packet to this address. It gets an Ethernet header unless `mac` is empty, as on a tunnel."""
    ip = ipaddress.ip_address(address)
    ttl = 1
    ether_type = packets.ETH_P_IP if ip.version == 4 else packets.ETH_P_IPV6
    ethernet = UNUSED_MAC + mac + ether_type.to_bytes(2) if mac else b""
    if ip.version == 4:
        # Version 4 with a header of five words, and 20 bytes in all. The checksum and the source are 0.
        return ethernet + struct.pack("!BBHHHBBH4s4s", 0x45, 0, 20, 0, 0, ttl, PROTOCOL, 0, bytes(4), ip.packed)
    return ethernet + struct.pack("!IHBB16s16s", 6 << 28, 0, PROTOCOL, ttl, bytes(16), ip.packed)
