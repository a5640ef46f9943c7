"""Detect asymmetric routing, where one direction of a connection passes this standby, and the other one the owner.

If the replies pass here, the local entry has seen a reply, and the owner's entry has not. If the requests pass here,
they create a local entry that never sees a reply.

A stateful firewall drops such connections, so the status reports them. The group's `Receiver` supplies the entries.
Replies that pass here are found like this:

    the owner sends a new entry without a reply    `observe` takes it as a sample
    a PONG arrives; the local entry has a reply    the sample is a suspect
    the next PONG arrives; nothing has changed     the problem is reported

A PONG follows all events that the owner has read. If the owner sees a reply, that event ends the sample.
"""

from __future__ import annotations

import ipaddress
import socket
import time
from collections.abc import Iterable
from typing import NamedTuple

from vyos_agent.conntrack.entry import CREATED, DELETED, Entry
from vyos_agent.conntrack.shared_context import Context
from vyos_api.status.finding import Finding

SAMPLES_MAX = 32
WATCH_S = 5.0
"""How long a connection is watched. A firewall drops a reply that precedes the copied entry, so TCP must retransmit."""
HANDSHAKE_S = 0.8
"""After this time, the copy of a watched SYN is marked as unreplied again, so that a real reply can be detected."""
UNREPLIED_S = 2.0
"""How long a TCP connection that this standby forwards may lack a reply. The client has sent its SYN twice by then."""
UNREPLIED_MIN = 3
"""How many such connections in a row are a problem. A single one may be to a host that is down."""
STALE_NEIGHBOR_S = 10.0
"""For how long after a move a host that has missed the announcements may still send to the previous owner."""
REPORT_S = 300.0
"""How long an asymmetric path stays reported, unless a group moves. The alert needs 2 minutes."""


class _Sample(NamedTuple):
    entry: Entry
    at_s: float
    """When it was taken, by `time.monotonic`."""


class Asymmetry:
    """Watches a sample of the connections of one group that have had no reply on the owner."""

    def __init__(self, context: Context, owner: str) -> None:
        self._context = context
        self._owner = owner
        self._samples: dict[bytes, _Sample] = {}
        """The owner's entries that are watched, by `Entry.key`."""
        self._suspects: set[bytes] = set()
        """The keys of the samples that had a reply here at the previous check."""
        self._exact: set[bytes] = set()
        """The keys of the samples whose copied entry was marked as unreplied again."""
        self._forwarded: dict[bytes, _Sample] = {}
        """Connections whose first packet this standby has forwarded, by `Entry.key`."""
        self._unreplied = 0
        """How many of those in a row have had no reply."""
        self._finding: Finding | None = None
        self._seen_s = 0.0
        """When an asymmetric connection was last found."""

    @property
    def problem(self) -> Finding | None:
        """The problem for the status; None if there is none."""
        return self._finding if self._seen_s > max(self._context.moved_s, time.monotonic() - REPORT_S) else None

    def observe(self, entries: Iterable[Entry]) -> None:
        """Sample the owner's new entries, and drop the samples that have ended or have seen a reply on the owner."""
        for received in entries:
            self._exact.discard(received.key)
            if received.change == DELETED or received.seen_reply:
                self._samples.pop(received.key, None)
            elif received.change == CREATED and len(self._samples) < SAMPLES_MAX:
                self._samples[received.key] = _Sample(received, time.monotonic())

    def observe_local(self, entries: Iterable[Entry]) -> None:
        """Sample the TCP connections between other machines that this standby routes without NAT."""
        context = self._context
        now_s = time.monotonic()
        if now_s < context.moved_s + STALE_NEIGHBOR_S:
            return
        for local in entries:
            is_routed = not local.has_nat and context.classifier.shared.keys().isdisjoint(local.hosts)
            if local.protocol == socket.IPPROTO_TCP and is_routed and len(self._forwarded) < SAMPLES_MAX:
                self._forwarded.setdefault(local.key, _Sample(local, now_s))

    def check(self) -> None:
        """Compare the samples with the local entries. Call this at each PONG, when all earlier events have arrived."""
        now_s = time.monotonic()
        self._samples = {key: sample for key, sample in self._samples.items() if now_s < sample.at_s + WATCH_S}
        self._exact &= self._samples.keys()
        for key, (sample, at_s) in self._samples.items():
            if now_s >= at_s + HANDSHAKE_S and key not in self._exact and self._hides_reply(sample):
                self._context.table.replace_exactly(sample)
                self._exact.add(key)

        # During a move, both members get packets for a moment.
        suspects = {
            key
            for key, (sample, at_s) in self._samples.items()
            if self._context.was_settled(at_s) and self._has_reply_here(sample)
        }
        for key in suspects & self._suspects:
            client, server = map(ipaddress.ip_address, self._samples[key].entry.hosts)
            self._record(
                now_s,
                f"replies from {server} to {client} arrive there, but the requests pass {self._owner}, so a stateful "
                "firewall drops them",
                "put the gateway addresses of both networks into one group, and use them",
            )
        self._suspects = suspects
        self._check_forwarded(now_s)

    def reset(self) -> None:
        """Drop the samples, because events of the owner were missed."""
        self._samples.clear()

    def _record(self, now_s: float, fact: str, advice: str) -> None:
        """Begin or prolong the problem. Its first message stays, because each new one causes a write to the status."""
        if not self.problem:
            self._finding = Finding(fact, f"{advice}; this ends 5 minutes later")
        self._seen_s = now_s

    def _check_forwarded(self, now_s: float) -> None:
        due = [key for key, (_, at_s) in self._forwarded.items() if now_s >= at_s + UNREPLIED_S]
        for key in due:
            sample = self._forwarded.pop(key).entry
            local = self._context.table.get(sample)
            if local is None or not self._is_between_clients(sample):
                continue
            self._unreplied = 0 if local.seen_reply or local.presumes_reply else self._unreplied + 1
            if self._unreplied < UNREPLIED_MIN:
                continue
            client, server = map(ipaddress.ip_address, sample.hosts)
            self._record(
                now_s,
                f"requests from {client} to {server} pass this standby, and no reply does",
                f"route through the group's shared addresses, so that both directions pass {self._owner}",
            )

    def _is_between_clients(self, sample: Entry) -> bool:
        topology = self._context.topology
        return not any(topology.is_pod(host) or topology.is_hosted(host) for host in sample.hosts)

    def _hides_reply(self, sample: Entry) -> bool:
        """Return whether the local copy was written as replied in advance, so that a real reply would not show."""
        if self._context.classifier.has_shared_snat(sample.ends):  # its replies go to the owner
            return False
        local = self._context.table.get(sample, by_reply=True)
        return local is not None and local.presumes_reply and local.key == sample.key

    def _has_reply_here(self, sample: Entry) -> bool:
        local = self._context.table.get(sample, by_reply=True)
        if local is None:
            return False
        # An exact copy was written as unreplied, so only a packet can have marked it.
        has_reply = local.seen_reply or (local.presumes_reply and sample.key in self._exact)
        return (has_reply or local.is_reverse_of(sample)) and self._is_between_clients(sample)
