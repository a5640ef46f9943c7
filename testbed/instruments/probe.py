"""A client that pings an address every few milliseconds, and records which probes were answered.

    with Probe("192.168.0.123", interval_ms=10) as probe:
        ...
    probe.longest_gap_ms, probe.lost

This has its own ICMP code instead of `ping`, because it needs both times of each probe and intervals down to 1 ms, and
must continue after errors.
"""

import bisect
import contextlib
import ipaddress
import itertools
import os
import socket
import struct
import threading
import time
from dataclasses import dataclass
from types import TracebackType
from typing import Self

from testbed.instruments.sockets import arrival_ns, be_prompt, set_receive_buffer, socket_in, stamp_packets
from testbed.layout import netns
from testbed.shell import TestbedError

_ECHO = {4: 8, 6: 128}
ECHO_REPLY = {4: 0, 6: 129}
_HEADER = struct.Struct("!BBHHH")  # type, code, checksum, identifier, sequence number: RFC 792, RFC 4443
ICMP = {4: (socket.AF_INET, socket.IPPROTO_ICMP), 6: (socket.AF_INET6, socket.IPPROTO_ICMPV6)}
_identifiers = itertools.count(os.getpid())  # to distinguish the replies of different probes
_LATE_S = 0.5  # how long to wait for the last replies
_BATCH_S = 0.02  # replies have the kernel's time stamp; a wake-up for each would take CPU time from the routers
_LATE_MAX_S = 60.0  # the longest time that a reply waits for this process
_RECEIVE_BYTES = 16 << 20  # about 20,000 replies; the default of 212,992 bytes is full after 0.3 s at one per ms


@dataclass
class Sample:
    """One probe: when the kernel had accepted it, and when its reply arrived (None: no reply).

    Both are in seconds of time.monotonic().
    """

    sent_s: float
    answered_s: float | None = None


class Probe:
    """Pings `address` from the client's network during a `with` block."""

    def __init__(self, address: str, *, interval_ms: int = 10, hops: int = 64, place: str | None = None) -> None:
        """With `hops=1`, only hosts on the same LAN can answer: routers do not forward the probe (IPv4 only).

        `place` is the name of another network namespace to ping from.
        """
        self.address = address
        self.interval_ms = interval_ms
        self.samples: list[Sample] = []
        self._version = ipaddress.ip_address(address).version
        family, protocol = ICMP[self._version]
        self._socket = socket_in(place or netns("client"), family, socket.SOCK_RAW, protocol)
        # Sending must not block: while ARP gets no reply, packets fill the socket's buffer
        self._socket.setblocking(False)
        set_receive_buffer(self._socket, _RECEIVE_BYTES)
        stamp_packets(self._socket)
        if self._version == 4:
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, hops)
        self._stop = threading.Event()
        self._identifier = next(_identifiers) & 0xFFFF
        self._sender = threading.Thread(target=self._send, name=f"probe-{address}", daemon=True)
        self._receiver = threading.Thread(target=self._receive, name=f"probe-{address}-in", daemon=True)
        self._ended = threading.Event()

    def __enter__(self) -> Self:
        self._receiver.start()
        self._sender.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop sending, wait for the last replies, and close the socket. A second call does nothing."""
        self._stop.set()
        self._sender.join()
        end = time.monotonic() + _LATE_S
        while time.monotonic() < end and self.samples and self.samples[-1].answered_s is None:
            time.sleep(0.01)
        self._ended.set()
        self._receiver.join()
        self._socket.close()

    @property
    def answered(self) -> int:
        """Number of answered probes."""
        return sum(sample.answered_s is not None for sample in self.samples)

    @property
    def lost(self) -> int:
        """Number of probes without a reply so far. Raises TestbedError if none was sent."""
        if not self.samples:
            raise TestbedError(f"no probe was sent to {self.address}")
        return len(self.samples) - self.answered

    def gaps_ms(self) -> list[int]:
        """Return the times without a reply, each from the first probe that waited to the next reply to any probe.

        This does not include times without probes, because this process may wait for a processor for half a second.
        Raises TestbedError if there was no reply at all, because the length of that gap is unknown.
        """
        if not self.answered:
            raise TestbedError(repr(self))
        samples = [*self.samples]
        # Use the arrival times: probes that waited in the client's ARP queue are answered late, but are not lost
        replies = sorted(sample.answered_s for sample in samples if sample.answered_s is not None)
        gaps: dict[float, int] = {}
        for sample in samples:
            if sample.answered_s is None or sample.answered_s > sample.sent_s:
                after = bisect.bisect_left(replies, sample.sent_s)
                end_s = replies[after] if after < len(replies) else samples[-1].sent_s
                gaps.setdefault(end_s, round((end_s - sample.sent_s) * 1000))  # the first of them waited longest
        return [gap for gap in gaps.values() if gap > 0]

    @property
    def longest_gap_ms(self) -> int:
        """The longest time without a reply."""
        return max(self.gaps_ms(), default=0)

    def __repr__(self) -> str:
        text = f"{self.address}: {self.answered} of {len(self.samples)} probes answered (one per {self.interval_ms} ms)"
        return f"{text}, longest gap {self.longest_gap_ms} ms" if self.answered else text

    def _send(self) -> None:
        be_prompt()
        due_s = time.monotonic()
        while not self._stop.is_set():
            packet = echo_request(self._version, self._identifier, len(self.samples))
            sample = Sample(time.monotonic())
            self.samples.append(sample)  # before sending, because the reply may arrive during the call
            with contextlib.suppress(OSError):  # no ARP reply or no route: counts as a lost probe
                self._socket.sendto(packet, (self.address, 0))
            # On a busy machine, this thread may wait for a CPU during the call. This must not count as a gap.
            sample.sent_s = time.monotonic()
            # Probes that were missed meanwhile are not sent in a burst, because that would overflow the kernel's queues
            due_s = max(due_s + self.interval_ms / 1000, sample.sent_s)
            time.sleep(due_s - sample.sent_s)

    def _receive(self) -> None:
        be_prompt()
        while not self._ended.is_set():
            try:
                packet, control, _, _ = self._socket.recvmsg(2048, 64)
            except BlockingIOError:
                time.sleep(_BATCH_S)
                continue
            except OSError:  # an ICMP error for an earlier probe
                continue
            if not control:  # arrived before `stamp_packets`, so it is no reply
                continue
            age_s = (time.time_ns() - arrival_ns(control)) / 1e9
            arrived_s = time.monotonic() - (age_s if 0 < age_s < _LATE_MAX_S else 0)  # otherwise, the clock was set
            if self._version == 4:  # a raw IPv4 socket also returns the IP header
                packet = packet[(packet[0] & 0xF) * 4 :]
            if len(packet) < _HEADER.size:
                continue
            kind, _, _, identifier, sequence = _HEADER.unpack_from(packet)
            if kind != ECHO_REPLY[self._version] or identifier != self._identifier:
                continue
            # the newest probe whose number ends with these 16 bits
            number = len(self.samples) - 1 - ((len(self.samples) - 1 - sequence) & 0xFFFF)
            if number >= 0 and self.samples[number].answered_s is None:
                self.samples[number].answered_s = arrived_s


def echo_request(version: int, identifier: int, number: int) -> bytes:
    """Return an ICMP echo request with its number as data. For IPv6, the kernel replaces the checksum."""
    packet = _HEADER.pack(_ECHO[version], 0, 0, identifier, number & 0xFFFF) + number.to_bytes(8)
    return packet[:2] + checksum(packet) + packet[4:]


def checksum(packet: bytes) -> bytes:
    """Return the internet checksum (RFC 1071) of an even number of bytes, in which the checksum field is 0."""
    total: int = sum(struct.unpack(f"!{len(packet) // 2}H", packet))
    total = (total & 0xFFFF) + (total >> 16)
    return (~(total + (total >> 16)) & 0xFFFF).to_bytes(2)
