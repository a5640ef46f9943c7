"""The kernel's conntrack table: its events, its dumps, and batches of changes. No call waits for long."""

from __future__ import annotations

import contextlib
import errno
import functools
import itertools
import os
import socket
import struct
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Sequence

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP, NLMSG_DONE, NLMSG_ERROR, SOL_NETLINK

from vyos_agent.conntrack import entry
from vyos_agent.conntrack.entry import Entry
from vyos_agent.netlink import nft_messages, socket_buffers, socket_filter

BATCH_MAX = 256
"""The maximum number of entries in one datagram. Their error replies must fit into the receive buffer."""
EVENT_BYTES = 16 << 20
"""The size of the receive buffer for events. The kernel doubles this value, so about 30,000 events fit."""
EXPIRED_BYTES = 1 << 18
"""The buffer for `read_expired`, which holds about 500 events."""
CREATED_BYTES = 1 << 15
"""The buffer for `read_created`, which holds about 60 events."""
EVENTS_MAX = 2_000
"""The maximum number of events to read at a time, so that other work is not delayed."""

_CAP_ACK = 10
"""NETLINK_CAP_ACK: an error reply does not repeat the whole request."""
_KERNEL_PORT = 0
"""The netlink port in the events that packets and timeouts cause. Other events have the port of the program."""
_MESSAGE_BYTES = 4096
"""The buffer for one event or reply."""
_ERRORS_BYTES = 4096
"""The space that the error replies for one entry, at most three, take in the receive buffer."""
_EVENT_GROUPS = 0b111
"""The netlink multicast groups for new, updated and deleted entries."""
_CREATIONS = 0b001
_DELETIONS = 0b100
_REPLY = struct.Struct("=4xH2xI4xi")
"""The type and the sequence number of a reply, and the error code if it has one."""
_DUMP_BYTES = 1 << 15
"""The maximum size of one datagram of a dump."""

Step = Callable[[Entry, int], bytes]
"""A method of `Entry` that encodes a request with a sequence number."""
_CREATION_FIRST: Step = functools.partial(Entry.creation)
"""A distinct alias of `Entry.creation` for the first attempt, so that it has its own entry in _NEXT_STEP."""
_NEXT_STEP: dict[Step, Step] = {
    _CREATION_FIRST: Entry.update,
    Entry.update: Entry.creation,
}
"""What to try next if the kernel rejects a request. This process therefore needs no record of the local entries."""


class EventsLost(Exception):
    """The kernel has dropped events, because they were not read in time."""


class ConntrackTable:
    """The table of this network namespace. The constructor and all methods raise OSError.

    With `notify`, this process receives events for its own change, and therefore sends the change to the standbys.
    """

    def __init__(self) -> None:
        self._quiet = _open()
        """The socket for requests whose events this process filters out."""
        self._notifying = _open()
        """The socket for requests with `notify`."""
        self._expects_new = False
        """Whether most entries of the last batch were new here. Trying updates first would then take twice as long."""
        # A standby also subscribes, because an entry causes events only if a listener existed when it was created.
        self.events = _open(_EVENT_GROUPS, EVENT_BYTES)
        self.want_events(wanted=False)
        self._expired = _open(_DELETIONS, EXPIRED_BYTES)
        socket_filter.attach(self._expired, socket_filter.program(socket_filter.netlink_event_of(_KERNEL_PORT)))
        self._created = _open(_CREATIONS, CREATED_BYTES)
        self.want_created(wanted=False)

    def probe(self) -> None:
        """Raise OSError if the kernel does not support ctnetlink."""
        self._query(nft_messages.message(entry.GET_STATISTICS, 0, family=0))

    def want_events(self, *, wanted: bool) -> None:
        """Enable or disable the events caused by packets and timeouts. Changes by other programs always arrive."""
        quiet_port, _ = self._quiet.getsockname()
        ignored = [socket_filter.netlink_event_of(quiet_port)]
        if not wanted:
            ignored.append(socket_filter.netlink_event_of(_KERNEL_PORT))
        socket_filter.attach(self.events, socket_filter.all_except(*ignored))

    def want_created(self, *, wanted: bool) -> None:
        """Enable or disable the events of `read_created`."""
        of_kernel = socket_filter.program(socket_filter.netlink_event_of(_KERNEL_PORT))
        socket_filter.attach(self._created, of_kernel if wanted else socket_filter.NOTHING)

    def read_events(self) -> list[bytes]:
        """Return the oldest events. If the queue has overflowed, discard all queued events and raise EventsLost."""
        events: list[bytes] = []
        try:
            for _ in range(EVENTS_MAX):
                events.append(self.events.recv(_MESSAGE_BYTES))
        except BlockingIOError:
            pass
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            for _ in _queued(self.events):  # the kernel drops all events until the queue is empty
                pass
            raise EventsLost from None
        return events

    def read_expired(self) -> list[bytes]:
        """Return the events of entries that have expired or were evicted. Events that overflow the buffer are lost."""
        return _sample(self._expired)

    def read_created(self) -> list[bytes]:
        """Return a sample of the events of entries that packets have created since the last call."""
        return _sample(self._created)

    def write(self, entries: Collection[Entry]) -> list[Entry]:
        """Apply received entries to the local table. Returns the entries that failed and need `replace`.

        An entry of a dump or an update may or may not exist here, and the kernel needs another request in each case.
        So this guesses, and tries the other request after an error. During a standby's first copy, nearly all entries
        are new; later, nearly all exist. The guess therefore changes when it was wrong for most of a batch.
        """
        guess = _CREATION_FIRST if self._expects_new else Entry.update
        first_steps = {entry.DELETED: Entry.deletion, entry.UPDATED: guess, entry.CREATED: Entry.creation}
        pending = [(received, first_steps[received.change]) for received in entries]

        blocked: list[Entry] = []
        wrong_guesses = 0
        while pending:
            tried = pending
            pending = []
            for received, step, error in self._change(tried):
                if step is guess:
                    wrong_guesses += 1
                if step in _NEXT_STEP and error != errno.ENOMEM:  # ENOMEM: the table is full
                    pending.append((received, _NEXT_STEP[step]))
                elif step is not Entry.deletion:
                    blocked.append(received)

        if wrong_guesses > len(entries) / 2:
            self._expects_new = not self._expects_new
        return blocked

    def replace(self, entries: Iterable[Entry], *, notify: bool = False) -> list[int]:
        """Create entries after deleting any conflicting entries. Returns the errno of each rejected entry."""
        rejected = self._change([(received, Entry.replacement) for received in entries], notify=notify)
        # The kernel rejects an entry whose master connection it does not have.
        rejected = self._change([(received, Entry.unrelated_creation) for received, _, _ in rejected], notify=notify)
        return [error for _, _, error in rejected]

    def update(self, entries: Iterable[Entry], *, notify: bool = False) -> None:
        """Update the local entries of these connections, as far as the kernel allows it."""
        self._change([(received, Entry.update) for received in entries], notify=notify)

    def delete(self, entries: Iterable[Entry], *, notify: bool = False) -> None:
        """Delete the local entries of these connections."""
        self._change([(local, Entry.deletion) for local in entries], notify=notify)

    def replace_exactly(self, handshake: Entry) -> None:
        """Replace the copy of a handshake with an entry that shows whether a reply passes this node."""
        self._change([(handshake, Entry.exact_replacement)])

    def shorten(self, entries: Iterable[Entry], timeouts_s: entry.Timeouts) -> None:
        """Set the timeouts of local entries from `timeouts_s`."""
        step = functools.partial(Entry.shortening, timeouts_s=timeouts_s)
        self._change([(local, step) for local in entries])

    def ignore_windows(self, entries: Iterable[Entry]) -> None:
        """Turn off the TCP window checks of local entries."""
        self._change([(local, Entry.liberalization) for local in entries])

    def has(self, message: bytes) -> bool:
        """Return whether the entry of an earlier event or dump still exists."""
        return any(map(self.get, entry.usable([message])))

    def get(self, connection: Entry, *, by_reply: bool = False) -> Entry | None:
        """Return the local entry that has the original tuple of a connection, or its reply tuple."""
        try:
            return Entry(self._query(connection.lookup(1, by_reply=by_reply)))
        except (OSError, entry.Malformed):  # an entry without a timeout is about to be deleted
            return None

    def masters(self, events: Iterable[bytes]) -> list[bytes]:
        """Return the master entries, such as FTP control connections, of the connections in these events.

        A helper that rewrites an address in such a connection shifts its sequence numbers, which causes no event.
        """
        masters = []
        for event in filter(entry.may_have_master, events):
            with contextlib.suppress(OSError, entry.Malformed):  # the master connection has ended
                if request := Entry(event).master_lookup(1):
                    masters.append(self._query(request))
        return masters

    def _query(self, request: bytes) -> bytes:
        self._quiet.send(request)
        reply = self._quiet.recv(_MESSAGE_BYTES)
        kind, _, error = _REPLY.unpack_from(reply)
        if kind == NLMSG_ERROR:
            raise OSError(-error, os.strerror(-error))
        return reply

    def _change(self, changes: Sequence[tuple[Entry, Step]], *, notify: bool = False) -> list[tuple[Entry, Step, int]]:
        """Send requests, and return each rejected one with its errno. The kernel has replied when `send` returns."""
        sock = self._notifying if notify else self._quiet
        rejected = []
        batch_size = min(BATCH_MAX, sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // _ERRORS_BYTES)
        for begin in range(0, len(changes), batch_size):
            batch = changes[begin : begin + batch_size]
            sock.send(b"".join([step(subject, number) for number, (subject, step) in enumerate(batch, 1)]))
            # Only failed requests get a reply. Number 0 marks those whose errors are ignored, as in `replacement`.
            errors = {number: -error for _, number, error in map(_REPLY.unpack_from, _queued(sock)) if number}
            rejected += [(*batch[number - 1], error) for number, error in errors.items()]
        return rejected


def dump() -> Generator[list[bytes], None, None]:
    """Yield all entries in batches of about 150. The kernel prepares the next batch as soon as a batch is read.

    The sync process must call it through `ListingPermission.dump`, which has the fast takeover disarmed meanwhile.
    """
    with _open() as sock:
        sock.setblocking(True)
        sock.send(nft_messages.message(entry.GET, NLM_F_DUMP, family=0))
        while True:
            messages = list(entry.split(sock.recv(_DUMP_BYTES)))
            kind, _, error = _REPLY.unpack_from(messages[-1])
            if kind in (NLMSG_ERROR, NLMSG_DONE) and error:
                raise OSError(-error, os.strerror(-error))
            if kind == NLMSG_DONE:
                yield messages[:-1]
                return
            yield messages


def _open(groups: int = 0, receive_bytes: int = 2 << 20) -> socket.socket:
    with contextlib.ExitStack() as failed:
        sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, NETLINK_NETFILTER)
        failed.callback(sock.close)
        socket_buffers.set_size(sock, socket_buffers.RECEIVE, receive_bytes)
        socket_buffers.set_size(sock, socket_buffers.SEND, 1 << 20)
        sock.setsockopt(SOL_NETLINK, _CAP_ACK, 1)
        sock.bind((0, groups))
        failed.pop_all()
    return sock


def _sample(sock: socket.socket) -> list[bytes]:
    events: list[bytes] = []
    for _ in range(2):  # an overflow is reported once, before the events
        with contextlib.suppress(OSError):
            events += itertools.islice(_queued(sock), EVENTS_MAX)
            if not events:
                break
    return events


def _queued(sock: socket.socket) -> Iterator[bytes]:
    with contextlib.suppress(BlockingIOError):
        while True:
            yield sock.recv(_MESSAGE_BYTES)
