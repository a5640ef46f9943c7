"""A client that pings many addresses in rounds, and records which requests got a reply.

It needs one thread and little CPU time, but knows times only to a round. `probe.Probe` has the time of each reply.
"""

from __future__ import annotations

import abc
import contextlib
import itertools
import socket
import threading
import time
from collections.abc import Sequence

from testbed.instruments.probe import ECHO_REPLY, ICMP, echo_request
from testbed.instruments.sockets import be_prompt, socket_in
from vyos_agent.netlink import socket_buffers

PINGS_PER_S = 4_000
"""The most echo requests in a second."""
IDENTIFIER = 0xFFFF
_HEADER_BYTES = {4: 20, 6: 0}
"""A raw IPv4 socket also returns the IP header."""


class Repeater(threading.Thread, abc.ABC):
    """Takes one step after another, from its creation until it is closed. A step includes its pause."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self._over = threading.Event()
        self.start()

    @abc.abstractmethod
    def _step(self, number: int) -> None: ...

    def run(self) -> None:
        for number in itertools.count():
            if self._over.is_set():
                return
            self._step(number)

    def close(self) -> None:
        self._over.set()
        self.join()


class Pinger(Repeater):
    """Pings addresses from the namespace `place`. Those of IPv6 must have their shortest form."""

    def __init__(self, place: str, addresses: Sequence[str], round_s: float = 0.005, priority: int | None = 1) -> None:
        """`round_s` is the shortest time between two requests to one address. `priority` is a real-time priority."""
        self._round_s = round_s
        self._priority = priority
        self._addresses = addresses
        self._sockets = {version: _open(place, version) for version in ICMP}
        self._rounds_s: list[float] = []
        self._replied: dict[tuple[str, int], int] = {}
        """For the address and the round of each reply, after how many rounds it was read."""
        super().__init__()

    def run(self) -> None:
        if self._priority is not None:
            be_prompt(self._priority)
        super().run()

    def close(self) -> None:
        super().close()
        for sock in self._sockets.values():
            sock.close()

    def unreachable(self) -> list[str]:
        """Return the addresses that have not replied in the last complete round."""
        last = len(self._rounds_s) - 2
        return [address for address in self._addresses if (address, last) not in self._replied]

    def outage_s(self, since_s: float) -> float:
        """Return for how long the worst address has at least been silent since a value of `time.monotonic`.

        Only the time between two lost requests counts. The pause after the last one is the pinger's own.
        """
        rounds_s = list(self._rounds_s)
        counted = [n for n in range(len(rounds_s) - 2) if rounds_s[n] >= since_s]

        def silent_s(address: str) -> float:
            lost = (n for n in counted if (address, n) not in self._replied)
            return sum(rounds_s[n + 1] - rounds_s[n] for n in lost if (address, n + 1) not in self._replied)

        return max(map(silent_s, self._addresses))

    def longest_round_s(self, since_s: float) -> float:
        """Return the longest time between two requests to one address since a value of `time.monotonic`."""
        return max(end_s - begin_s for begin_s, end_s in itertools.pairwise(list(self._rounds_s)) if end_s > since_s)

    def _identifier(self, number: int) -> int:
        return IDENTIFIER

    def _pause_s(self, number: int) -> float:
        return max(self._round_s, len(self._addresses) / PINGS_PER_S)

    def _step(self, number: int) -> None:
        self._rounds_s.append(time.monotonic())
        requests = {version: echo_request(version, self._identifier(number), number) for version in ICMP}
        for address in self._addresses:
            version = 6 if ":" in address else 4
            with contextlib.suppress(OSError):  # no carrier, or no neighbor
                self._sockets[version].sendto(requests[version], (address, 0))
        time.sleep(self._pause_s(number))
        for version in ICMP:
            with contextlib.suppress(BlockingIOError):
                self._read_replies(version)

    def _read_replies(self, version: int) -> None:
        while True:
            packet, (address, *_) = self._sockets[version].recvfrom(64)
            reply = packet[_HEADER_BYTES[version] :]
            if reply[0] == ECHO_REPLY[version]:
                number = int.from_bytes(reply[8:])
                self._replied.setdefault((address, number), len(self._rounds_s) - number)


def _open(place: str, version: int) -> socket.socket:
    family, protocol = ICMP[version]
    sock = socket_in(place, family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol)
    socket_buffers.set_size(sock, socket_buffers.RECEIVE, 4 << 20)
    socket_buffers.set_size(sock, socket_buffers.SEND, 4 << 20)
    return sock
