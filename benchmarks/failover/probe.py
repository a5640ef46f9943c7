"""The client: sends an ICMP echo request to the address every millisecond, and captures all frames that it receives.

Times are those of the kernel. Each lane has a separate client process, because a thread would share the interpreter
with the harness. The routers' kernels answer the requests. A request contains its number, and the MAC address of the
reply identifies the router. Requests that wait in the client's ARP queue are answered late, but are not lost.
"""

from __future__ import annotations

import array
import contextlib
import ctypes
import dataclasses
import mmap
import multiprocessing
import os
import signal
import socket
import struct
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection

from benchmarks.failover.lan import HOSTS, NET, NODES, SHARED, mac
from testbed import netns
from testbed.instruments.probe import echo_request
from testbed.instruments.sockets import CLIENT_PRIORITY, arrival_ns, be_prompt, set_receive_buffer, stamp_packets
from testbed.shell import end_with_parent

EVERY_NS = 1_000_000
LONGEST_S = 120
"""Time limit of a trial."""
STALL_NS = 20_000_000
"""If the client itself is delayed by more than this, it counts a stall, and does not send the missed requests."""

ETH_P_ALL, ETH_P_IP = 0x0003, b"\x08\x00"
SOL_PACKET, PACKET_IGNORE_OUTGOING = 263, 23
SO_ATTACH_FILTER = 26
ECHO_REPLY = 0
UDP, VRRP = 17, 112
HEARTBEAT_PORT = 694
"""UDP port of heartbeat and of our daemon."""
LAST, STOP = 0, 1
"""The words of the shared memory: the last reply, and whether to stop. Each is written in one step, which
`struct.pack_into` does not do: it writes zeros first."""
ROUTER_CODES = 4
"""The word LAST is the time of the reply in nanoseconds, rounded down to a multiple of this, plus the router."""


@dataclasses.dataclass(slots=True)
class Seen:
    """What the client received in one trial. Times are nanoseconds of the wall clock."""

    begin_ns: int
    end_ns: int
    """When the last request was sent. Closing the packet socket then takes about 15 ms, which is no outage."""
    sent_ns: array.array[int]
    """Send time of each request, by number."""
    answers: list[tuple[int, int, str]]
    """Time, request number and router of each reply."""
    frames: list[tuple[int, str]]
    """Time and router of each heartbeat."""
    stalls: int


class Prober:
    """The client process, which is used for several trials."""

    def __init__(self, place: str) -> None:
        self._shared = memoryview(mmap.mmap(-1, 16)).cast("q")
        here, there = multiprocessing.Pipe()
        context = multiprocessing.get_context("fork")
        self._process = context.Process(target=self._main, args=(place, there), daemon=True)
        self._process.start()
        there.close()
        self._pipe = here

    def begin(self) -> None:
        """Start to send requests."""
        self._shared[LAST] = self._shared[STOP] = 0
        self._pipe.send(True)

    def last(self) -> tuple[int, str]:
        """Return the time and the router of the last reply."""
        at_ns = self._shared[LAST]
        who = at_ns % ROUTER_CODES
        return at_ns, NODES[who - 1] if who else ""

    def finish(self) -> Seen:
        """Stop, and return what was received."""
        self._shared[STOP] = 1
        seen = self._pipe.recv()
        if not isinstance(seen, Seen):
            raise RuntimeError(f"the prober failed: {seen}")
        return seen

    def close(self) -> None:
        """End the client process."""
        with contextlib.suppress(OSError):
            self._pipe.send(False)
        self._process.join(2)
        self._process.kill()
        self._process.join()

    # -- in the client process

    def _main(self, place: str, pipe: Connection) -> None:
        end_with_parent(signal.SIGKILL)
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        be_prompt(CLIENT_PRIORITY)
        while pipe.recv():
            try:
                # Only the sockets are created in another thread, which would not inherit the priority
                reply: object = netns.within(place, _Sockets).probe(self._shared)
            except OSError as error:
                reply = repr(error)
            pipe.send(reply)


class _Sockets:
    def __init__(self) -> None:
        self.out = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
        self.out.setblocking(False)
        nothing = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # drop all: `heard` gets the replies
        self.out.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HxxxxxxP", 1, ctypes.addressof(nothing)))
        self.heard = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        set_receive_buffer(self.heard, 1 << 24)
        stamp_packets(self.heard)
        self.heard.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        self.heard.bind(("eth0", ETH_P_ALL))
        self.heard.setblocking(False)

    def probe(self, shared: memoryview) -> Seen:
        routers = {bytes.fromhex(mac(n).replace(":", "")): i for i, n in enumerate(NODES, 1)}
        target = socket.inet_aton(SHARED)
        ident = os.getpid() & 0xFFFF
        sent, answers, others = array.array("q"), [], []
        begin_ns = time.time_ns()
        stalls, at_ns = 0, time.monotonic_ns()
        end_ns = at_ns + LONGEST_S * 1_000_000_000
        with self.out, self.heard:
            while at_ns < end_ns and not shared[STOP]:
                packet = echo_request(4, ident, len(sent))
                sent.append(time.time_ns())
                with contextlib.suppress(OSError):  # no reply to ARP, or no buffer space: counts as a lost request
                    self.out.sendto(packet, (SHARED, 0))
                for when, data in self._read():
                    if data[12:14] == ETH_P_IP and data[23] == 1 and data[26:30] == target and data[34] == ECHO_REPLY:
                        who = routers.get(data[6:12], 0)
                        answers.append((when, int.from_bytes(data[42:50]), who))
                        shared[LAST] = when - when % ROUTER_CODES + who
                    else:
                        others.append((when, data))
                at_ns += EVERY_NS
                left_ns = at_ns - time.monotonic_ns()
                if left_ns > 0:
                    time.sleep(left_ns / 1e9)
                elif left_ns < -STALL_NS:
                    stalls += 1
                    at_ns = time.monotonic_ns()
        named = [(when, number, NODES[who - 1]) for when, number, who in answers if who]
        return Seen(begin_ns, sent[-1] if sent else begin_ns, sent, named, list(_heartbeats(others)), stalls)

    def _read(self) -> Iterator[tuple[int, bytes]]:
        while True:
            try:
                data, control, _, _ = self.heard.recvmsg(2048, 64)
            except BlockingIOError:
                return
            yield arrival_ns(control), data


def _heartbeats(captured: list[tuple[int, bytes]]) -> Iterator[tuple[int, str]]:
    senders = {socket.inet_aton(f"{NET}{HOSTS[n]}"): n for n in NODES}
    for when, data in captured:
        if data[12:14] == ETH_P_IP and _is_heartbeat(data) and (node := senders.get(data[26:30])) is not None:
            yield when, node


def _is_heartbeat(data: bytes) -> bool:
    """Return True if an IPv4 packet belongs to the protocol of one of the systems."""
    return data[23] == VRRP or (data[23] == UDP and int.from_bytes(data[36:38]) == HEARTBEAT_PORT)
