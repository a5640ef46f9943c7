"""Keep heartbeats out of connection tracking, and notice when another program changes our tables of nftables.

Untracked datagrams need no entry in the conntrack table, and no NAT rule applies to them, including those of
kube-proxy (docs/decisions/0017-untracked-heartbeats.md). For each UDP port in use, the daemon keeps this table:

    table inet vyos-heartbeats-694 {
        chain prerouting {
            type filter hook prerouting priority raw
            udp dport 694 @th,64,32 0x56594342 fib daddr type != unicast notrack
        }
        chain output {
            type filter hook output priority raw
            udp dport 694 @th,64,32 0x56594342 notrack
        }
    }

The table is loaded by netlink, because a node may lack nft. The constants are from linux/netfilter/nf_tables.h.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import logging
import socket
import struct
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, NamedTuple

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_CREATE, NLM_F_DUMP

from vyos_agent.core.wire import MAGIC
from vyos_agent.daemon.kernel.retry import NFTABLES_MAX_MS, Retry
from vyos_agent.daemon.process import background
from vyos_agent.firewall_summary import OWN_TABLES
from vyos_agent.netlink import nft_messages as nft
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_agent.netlink.nft_messages import message, unpack

logger = logging.getLogger(__name__)

PAUSE_S = 0.05
"""The shortest time between two checks of the tables. kube-proxy may change the ruleset all the time."""
READS_MAX = 64
"""The limit of events discarded at a time. It exceeds what the socket's buffer can hold."""

_BATCH_BEGIN = 16
_BATCH_END = 17
_PREROUTING = 0
_OUTPUT = 3
_RAW_PRIORITY = -300
_REGISTER = 1
_L4PROTO = 16
_TRANSPORT_HEADER = 2
_ADDRESS_TYPE = 3
_OF_DESTINATION = 2
_UNICAST = 1
_EQUAL = 0
_UNEQUAL = 1
_NAME = 1
_HANDLE = 4
_UDP_PORT_AT = 2
_UDP_PAYLOAD_AT = 8


class TableState(NamedTuple):
    """The properties of a table that reveal whether it was replaced, flushed, or loaded twice."""

    handle: int
    """The kernel's ID of the table. It changes when the table is created again."""
    rules: int


Tables = Mapping[str, TableState]
"""The tables whose names begin with OWN_TABLES, by name."""


class Ruleset:
    """The daemon's view of nftables. There is one per daemon, in the event loop's thread."""

    def __init__(self, run: Callable[[Callable[[], Any]], Awaitable[Any]]) -> None:
        """`run(work)` must call `work` in a worker thread, because nftables blocks while a firewall is loading."""
        self.listeners: set[Callable[[Tables], None]] = set()
        """Called after each change of the ruleset."""
        self.latest: Tables = {}
        """The result of the last call of `tables`."""
        self._run = run
        self._ports: frozenset[int] = frozenset()
        self._unused: frozenset[int] = frozenset()  # the ports whose tables have yet to be removed
        self._socket: NetlinkSocket | None = None
        self._task: asyncio.Task[None] | None = None
        self._retry = Retry(logger, NFTABLES_MAX_MS)

    def start(self) -> None:
        """Watch the ruleset, or begin again. An error is only logged, as heartbeats usually pass anyway."""
        if self._task is not None:
            self._task.cancel()
        self._task = background.start("ruleset", self._watch)

    async def untrack(self, ports: Iterable[int]) -> None:
        """Exempt the heartbeats on exactly these UDP ports from connection tracking."""
        before = self._ports
        self._ports = frozenset(ports)
        if self._ports != before:
            self._unused = (self._unused | before) - self._ports
            await self._apply()

    async def tables(self) -> Tables:
        """Return the current tables. Raises OSError."""
        tables: Tables = await self._run(self._read)
        self.latest = tables
        return tables

    async def close(self) -> None:
        """Stop watching, and remove the daemon's tables."""
        await self.untrack(())
        self._retry.end()
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        if self._socket is not None:
            await self._run(self._socket.close)

    async def _watch(self) -> None:
        """Check our tables after each burst of events. Events are not parsed: a large ruleset causes thousands."""
        try:
            with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, NETLINK_NETFILTER) as events:
                events.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 0)
                events.bind((0, nft.EVENT_GROUP))
                while True:
                    if await self._apply():
                        self._retry.end()
                    await asyncio.sleep(PAUSE_S)
                    with contextlib.suppress(OSError):  # ENOBUFS: there were more events
                        await asyncio.get_running_loop().sock_recv(events, 1)
                    for _ in range(READS_MAX):
                        with contextlib.suppress(OSError):  # ENOBUFS, or no event is left
                            events.recv(1)
        except OSError as error:
            self._report(error)

    async def _apply(self) -> bool:
        """Correct the heartbeats' tables. Returns whether that has worked."""
        unused = self._unused
        try:
            tables = await self.tables()
            for listener in tuple(self.listeners):
                listener(tables)
            changes = [_removal(port) for port in unused if _table(port) in tables]
            # An intact table has two rules. Any other count means that a firewall has loaded a copy or flushed it.
            intact = {name for name, table in tables.items() if table.rules == 2}
            changes += [[*_removal(port), *_creation(port)] for port in self._ports if _table(port) not in intact]
            for requests in changes:
                await self._run(functools.partial(self._commit, requests))
        except OSError as error:
            self._report(error)
            return False
        self._unused -= unused
        return True

    def _report(self, error: OSError) -> None:
        text = f"cannot use nftables ({error.strerror}): NAT rules or a full conntrack table can stop heartbeats"
        if error.errno == errno.EPROTONOSUPPORT:  # for each new socket, the event loop would wait for modprobe
            logger.warning("%s", text)
        else:
            self._retry.failed(text, self.start)

    # -- in the worker thread

    def _netlink(self) -> NetlinkSocket:
        self._socket = self._socket or NetlinkSocket(NETLINK_NETFILTER)
        return self._socket

    def _read(self) -> Tables:
        dump = self._netlink().dump
        tables = {}
        for table in [dict(unpack(reply)) for reply in dump(message(nft.GET_TABLE, NLM_F_DUMP, family=0))]:
            name = table[_NAME].rstrip(b"\0").decode(errors="replace")
            if name.startswith(OWN_TABLES):
                rules = list(dump(message(nft.GET_RULE, NLM_F_DUMP, {_NAME: table[_NAME]}, family=0)))
                tables[name] = TableState(int.from_bytes(table.get(_HANDLE, b"")), len(rules))
        return tables

    def _commit(self, requests: list[bytes]) -> None:
        begin = message(_BATCH_BEGIN, 0, family=0, subsystem=nft.NFTABLES)
        end = message(_BATCH_END, 0, family=0, subsystem=nft.NFTABLES)
        if error := next(filter(None, self._netlink().change([begin, *requests, end])), None):
            raise error


def _table(port: int) -> str:
    return f"{OWN_TABLES}heartbeats-{port}"


def _removal(port: int) -> list[bytes]:
    """Return the requests that delete a table. It is added first, because deleting a missing table would fail."""
    return [message(nft.NEW_TABLE, NLM_F_CREATE, {1: _table(port)}), message(nft.DELETE_TABLE, 0, {1: _table(port)})]


def _creation(port: int) -> list[bytes]:
    """Return the requests for the table in this module's description.

    A rule is a list of expressions: one loads a value into a register, and the next compares it. The keys of each
    dictionary are the numbers of that object's NFTA_* attributes, such as 3 for NFTA_CHAIN_NAME.
    """
    heartbeat = [
        ("meta", {1: _REGISTER, 2: _L4PROTO}),
        _compare(_EQUAL, bytes([socket.IPPROTO_UDP])),
        _load(_UDP_PORT_AT, 2),
        _compare(_EQUAL, port.to_bytes(2)),
        _load(_UDP_PAYLOAD_AT, len(MAGIC)),
        _compare(_EQUAL, MAGIC),
    ]
    # Forwarded datagrams stay tracked. Otherwise, a stranger could pass a firewall that accepts untracked packets.
    not_forwarded = [
        ("fib", {1: _REGISTER, 2: _ADDRESS_TYPE, 3: _OF_DESTINATION}),
        _compare(_UNEQUAL, struct.pack("=I", _UNICAST)),
    ]
    table = _table(port)
    requests = [message(nft.NEW_TABLE, NLM_F_CREATE, {1: table})]
    for chain, hook, tests in (("prerouting", _PREROUTING, heartbeat + not_forwarded), ("output", _OUTPUT, heartbeat)):
        rule = [{1: name, 2: operands} for name, operands in (*tests, ("notrack", {}))]
        requests.append(
            message(nft.NEW_CHAIN, NLM_F_CREATE, {1: table, 3: chain, 4: {1: hook, 2: _RAW_PRIORITY}, 7: "filter"})
        )
        requests.append(message(nft.NEW_RULE, NLM_F_CREATE, {1: table, 2: chain, 4: rule}))
    return requests


def _load(offset: int, length: int) -> tuple[str, dict[int, Any]]:
    return "payload", {1: _REGISTER, 2: _TRANSPORT_HEADER, 3: offset, 4: length}


def _compare(operator: int, value: bytes) -> tuple[str, dict[int, Any]]:
    return "cmp", {1: _REGISTER, 2: operator, 3: {1: value}}
