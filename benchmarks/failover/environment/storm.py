"""Storms: frames that a stranger sends to two routers while the owner dies, such as replayed, invalid or forged ones.

The frames are made from a heartbeat of the owner, which any host on the LAN can receive. A separate process sends them
from its own switch port at the requested rate, or as fast as it can. The trial records the real rate and the effect.
"""

from __future__ import annotations

import contextlib
import itertools
import multiprocessing
import os
import signal
import socket
import time
from collections.abc import Sequence
from typing import Any

from benchmarks.failover.environment import cage, probe
from benchmarks.failover.words import Fault
from testbed import netns
from testbed.instruments.probe import checksum

PER_S = {Fault.REPLAYED: 1_000, Fault.GARBLED: 2_000, Fault.FILTERED: 100_000, Fault.FORGED: 20_000}
"""Requested frames per second. The last two are the rates of our published guarantee."""
ETH_P_IP = 0x0800
ETHERNET, IP_MIN, UDP_HEAD = 14, 20, 8
PROTOCOL = ETHERNET + 9
TAG = 16
VIRTUAL = b"\0\0\x5e"
"""Prefix of the MAC addresses from which VRRP and CARP send (RFC 5798 section 7.3)."""
MAGIC = 4
PAYLOAD_MAX = 1500 - IP_MIN - UDP_HEAD
FORGERIES = 64
"""Number of different tags, so that a cache of results would not help the receiver."""
TICK_S = 0.001
LONGEST_S = 120.0
WAIT_S = 10.0


class Storm:
    """Sends frames of one kind between `begin` and `end`."""

    def __init__(self, place: str, kind: Fault, *, owner: str, stranger: str) -> None:
        """Send from eth0 of the namespace `place`. `owner` and `stranger` are the MAC addresses of the owner and of
        that eth0.
        """
        self._kind = kind
        self._owner, self._stranger = (bytes.fromhex(text.replace(":", "")) for text in (owner, stranger))
        self._ear = netns.within(place, _open)
        self._process: multiprocessing.process.BaseProcess | None = None

    def begin(self) -> None:
        """Capture the owner's newest frame, and start to send. Raises TimeoutError if there is none."""
        frames = _made_of(self._newest(), self._kind)
        context = multiprocessing.get_context("fork")
        here, there = context.Pipe(duplex=False)
        self._process = context.Process(target=_send, args=(self._ear, frames, PER_S[self._kind], there), daemon=True)
        self._process.start()
        there.close()
        self._told = here

    def end(self) -> dict[str, Any]:
        """Stop, and return how much was sent."""
        figures: dict[str, Any] = {}
        if self._process is not None and self._process.pid is not None:
            os.kill(self._process.pid, signal.SIGTERM)
            with contextlib.suppress(EOFError):
                sent, seconds = self._told.recv()
                figures = {"storm_sent": sent, "storm_per_s": round(sent / max(seconds, 0.001))}
            self._process.join(2)
            self._process.kill()
        self._ear.close()
        return figures

    def _newest(self) -> bytes:
        end = time.monotonic() + WAIT_S
        self._ear.settimeout(WAIT_S)
        while time.monotonic() < end:
            data = self._ear.recv(2048)
            if (data[6:12] == self._owner or data[6:9] == VIRTUAL) and probe.is_heartbeat(data):
                # Use the stranger's own MAC address: the owner's would confuse the switch
                return data[:6] + self._stranger + data[12:]
        raise TimeoutError("received no frame of the owner")


def _open() -> socket.socket:
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_IP))
    sock.bind(("eth0", ETH_P_IP))
    return sock


def _made_of(frame: bytes, kind: Fault) -> list[bytes]:
    if kind is Fault.REPLAYED and frame[PROTOCOL] == probe.VRRP:
        return [frame]
    body = frame[ETHERNET + IP_MIN + UDP_HEAD :]
    match kind:
        case Fault.REPLAYED:  # a veth does not compute the UDP checksum, so the captured one is invalid
            bodies = [body]
        case Fault.GARBLED:
            short = [body[:n] for n in range(len(body))]
            bodies = short + [body + bytes(n) for n in range(1, PAYLOAD_MAX - len(body), 16)]
        case Fault.FILTERED:
            bodies = [bytes(MAGIC) + body[MAGIC:]]
        case Fault.FORGED:
            bodies = [body[:-TAG] + os.urandom(TAG) for _ in range(FORGERIES)]
        case _:
            raise AssertionError(kind)
    return [_with(frame, b) for b in bodies]


def _with(frame: bytes, body: bytes) -> bytes:
    """Return the frame with another UDP payload and without a UDP checksum, which is optional in IPv4."""
    ip = bytearray(frame[ETHERNET : ETHERNET + IP_MIN])
    ip[2:4] = (IP_MIN + UDP_HEAD + len(body)).to_bytes(2)
    ip[10:12] = bytes(2)
    ip[10:12] = checksum(bytes(ip))
    udp = frame[ETHERNET + IP_MIN : ETHERNET + IP_MIN + 4] + (UDP_HEAD + len(body)).to_bytes(2) + bytes(2)
    return frame[:ETHERNET] + bytes(ip) + udp + body


def _send(sock: socket.socket, frames: Sequence[bytes], per_s: int, pipe: Any) -> None:
    cage.die_with_parent()
    over: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, _: over.append(number))
    sock.setblocking(False)
    each = max(1, round(per_s * TICK_S))
    endless, sent, begun = itertools.cycle(frames), 0, time.monotonic()
    due = begun
    while not over and due - begun < LONGEST_S:
        for _ in range(each):
            with contextlib.suppress(OSError):
                sock.send(next(endless))
                sent += 1
        due = max(due + TICK_S, time.monotonic() - 0.01)
        time.sleep(max(0.0, due - time.monotonic()))
    pipe.send((sent, time.monotonic() - begun))


def kernel_drops(place: str) -> int:
    """Return the number of datagrams to the heartbeat port that the kernel dropped, by a filter or because a queue was
    full.
    """
    rows = netns.run("ip", "netns", "exec", place, "cat", "/proc/net/udp").splitlines()[1:]
    return sum(int(row.split()[-1]) for row in rows if row.split()[1].endswith(f":{probe.HEARTBEAT_PORT:04X}"))
