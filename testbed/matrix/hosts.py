"""The hosts on a site's LAN: clients that measure their losses, and one that invents other hosts."""

from __future__ import annotations

import contextlib
import socket
import time

from testbed.instruments.pinger import IDENTIFIER, Pinger, Repeater
from testbed.instruments.sockets import socket_in
from testbed.matrix.judge import REPLY_S, STEP_S, pause_s
from vyos_agent.daemon.lan.packets import ARP, ARP_REPLY, ARP_REQUEST, BROADCAST, ETH_P_ARP


class Client(Pinger):
    """Pings a target. With `new_flows`, each request is a new connection for the router."""

    def __init__(self, place: str, target: str, *, new_flows: bool) -> None:
        self._destination = target
        self._new_flows = new_flows
        super().__init__(place, [target], priority=None)

    def results(self, since_s: float) -> list[tuple[float, bool]]:
        """Return when each request was sent, and whether it got a reply. Those that may still get one are left out."""
        until_s = time.monotonic() - REPLY_S
        sent = enumerate(self._rounds_s[:-1])  # however long this thread is delayed, the last reply is still unread
        return [(at_s, self._got_reply(number)) for number, at_s in sent if since_s <= at_s < until_s]

    def _got_reply(self, number: int) -> bool:
        steps = self._replied.get((self._destination, number))
        return steps is not None and steps * STEP_S < REPLY_S

    def _identifier(self, number: int) -> int:
        return number % IDENTIFIER if self._new_flows else IDENTIFIER

    def _pause_s(self, number: int) -> float:
        return pause_s(number)


class Impostor(Repeater):
    """Poses as the hosts .200 to .239, which ask for the gateway, and reply only to the MAC address `favorite`."""

    def __init__(self, place: str, gateway: str, favorite: bytes) -> None:
        self._gateway = socket.inet_aton(gateway)
        self._favorite = favorite
        self._invented = [self._gateway[:3] + bytes([number]) for number in range(200, 240)]
        kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
        self._socket = socket_in(place, socket.AF_PACKET, kind, socket.htons(ETH_P_ARP))
        super().__init__()

    def close(self) -> None:
        super().close()
        self._socket.close()

    def _step(self, number: int) -> None:
        self._pose(ARP_REQUEST, self._invented[number % len(self._invented)], BROADCAST, self._gateway)
        time.sleep(pause_s(number))
        with contextlib.suppress(OSError):  # the queue is empty
            while True:
                *_, operation, mac, sender, _, target = ARP.unpack_from(self._socket.recv(256))
                if operation == ARP_REQUEST and mac == self._favorite and target in self._invented:
                    self._pose(ARP_REPLY, target, mac, sender)

    def _pose(self, operation: int, address: bytes, to: bytes, target: bytes) -> None:
        packet = ARP.pack(1, 0x0800, 6, 4, operation, b"\2\0" + address, address, to, target)
        with contextlib.suppress(OSError):  # no carrier
            self._socket.sendto(packet, ("eth0", ETH_P_ARP, 0, 0, to))
