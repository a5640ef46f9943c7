"""The hosts on a site's LAN: clients that measure their losses, and one that invents other hosts."""

from __future__ import annotations

import abc
import contextlib
import socket
import struct
import threading
import time

from testbed import netns
from vyos_agent.daemon.lan.announcer import ARP, ARP_REPLY, ARP_REQUEST, BROADCAST, ETH_P_ARP
from vyos_agent.daemon.lan.checksum import checksum

STEP_S = 0.2
STEPS_MAX = 65_535
"""The largest sequence number. That is three and a half hours."""
REPLY_S = 1.0
"""A later reply counts as lost. The kernel queues requests while it resolves the gateway."""
_ECHO = struct.Struct("!BxHHH")
"""Type, checksum, identifier and sequence number."""
_GOLDEN_RATIO = (1 + 5**0.5) / 2
"""The fractional parts of its multiples spread evenly, and have no period."""


def pause_s(step: int) -> float:
    """Return the time between a packet and the next one. Each is late by a different part of half a step.

    Routers announce every 200 ms too. A client in step with them would hit a gap of a few milliseconds after each
    announcement, and count a whole step each time.
    """
    lateness, next_lateness = (number * _GOLDEN_RATIO % 1 / 2 for number in (step, step + 1))
    return STEP_S * (1 + next_lateness - lateness)


class _Host(threading.Thread, abc.ABC):
    """Sends one packet in each STEP_S, and reads what has arrived."""

    def __init__(self, place: str, family: int, kind: int, protocol: int) -> None:
        super().__init__(daemon=True)
        self._socket = netns.within(place, lambda: socket.socket(family, kind | socket.SOCK_NONBLOCK, protocol))
        self._over = threading.Event()
        self.start()

    @abc.abstractmethod
    def _send(self, step: int) -> None: ...

    @abc.abstractmethod
    def _receive(self, packet: bytes) -> None: ...

    def run(self) -> None:
        for step in range(STEPS_MAX):
            with contextlib.suppress(OSError):  # no carrier, or no neighbor
                self._send(step)
            if self._over.wait(pause_s(step)):
                return
            with contextlib.suppress(OSError):  # the queue is empty
                while True:
                    self._receive(self._socket.recv(256))

    def close(self) -> None:
        self._over.set()
        self.join()
        self._socket.close()


class Client(_Host):
    """Pings a target. With `new_flows`, each request is a new connection for the router."""

    def __init__(self, place: str, target: str, *, new_flows: bool) -> None:
        self._destination, self._new_flows = target, new_flows
        self._sent_s: list[float] = []
        self._replied: set[int] = set()
        if ":" in target:
            self._request_type, self._reply_type = 128, 129
            super().__init__(place, socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        else:
            self._request_type, self._reply_type = 8, 0
            super().__init__(place, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)

    def results(self, since_s: float) -> list[tuple[float, bool]]:
        """Return when each request was sent, and whether it got a reply. Those that may still get one are left out."""
        until_s = time.monotonic() - REPLY_S
        sent = enumerate(self._sent_s[:-1])  # however long this thread is delayed, the last reply is still unread
        return [(at_s, step in self._replied) for step, at_s in sent if since_s <= at_s < until_s]

    def _send(self, step: int) -> None:
        self._sent_s.append(time.monotonic())
        flow = step if self._new_flows else STEPS_MAX
        total = checksum(_ECHO.pack(self._request_type, 0, flow, step))  # for IPv6, the kernel replaces it
        self._socket.sendto(_ECHO.pack(self._request_type, total, flow, step), (self._destination, 0))

    def _receive(self, packet: bytes) -> None:
        header_bytes = 0 if ":" in self._destination else 20
        kind, _, _, step = _ECHO.unpack_from(packet, header_bytes)
        if kind == self._reply_type and (len(self._sent_s) - step) * STEP_S < REPLY_S:
            self._replied.add(step)


class Impostor(_Host):
    """Poses as the hosts .200 to .239, which ask for the gateway, and reply only to the MAC address `favorite`."""

    def __init__(self, place: str, gateway: str, favorite: bytes) -> None:
        self._gateway, self._favorite = socket.inet_aton(gateway), favorite
        self._invented = [self._gateway[:3] + bytes([number]) for number in range(200, 240)]
        super().__init__(place, socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_ARP))

    def _send(self, step: int) -> None:
        self._pose(ARP_REQUEST, self._invented[step % len(self._invented)], BROADCAST, self._gateway)

    def _receive(self, packet: bytes) -> None:
        *_, operation, mac, sender, _, target = ARP.unpack_from(packet)
        if operation == ARP_REQUEST and mac == self._favorite and target in self._invented:
            self._pose(ARP_REPLY, target, mac, sender)

    def _pose(self, operation: int, address: bytes, to: bytes, target: bytes) -> None:
        packet = ARP.pack(1, 0x0800, 6, 4, operation, b"\2\0" + address, address, to, target)
        self._socket.sendto(packet, ("eth0", ETH_P_ARP, 0, 0, to))
