"""A client on the guests' LAN that asks who has an address, and records who answers and when.

It needs no machine of its own: QEMU sends each Ethernet frame as a datagram to a multicast group on the loopback
interface. All times are those of the host, because a guest's clock stops while it is paused.
"""

import contextlib
import ipaddress
import itertools
import socket
import struct
import threading
import time
from dataclasses import dataclass
from types import TracebackType
from typing import Self

from testbed.instruments.probe import checksum
from testbed.instruments.sockets import be_prompt
from testbed.shell import TestbedError

MAC = "52:54:00:00:00:99"
_MAC = bytes.fromhex(MAC.replace(":", ""))
_ARP, _IPV6, _VLAN = b"\x08\x06", b"\x86\xdd", b"\x81\x00"  # EtherTypes
_ARP_HEADER = struct.Struct("!HHBBH6s4s6s4s")  # RFC 826
_ARP_REPLY = 2
_ICMPV6, _SOLICITATION, _ADVERTISEMENT = 58, 135, 136  # RFC 4861
_SOURCE6 = ipaddress.IPv6Address("fe80::99").packed


Lan = tuple[str, int]
"""The multicast group and the port that carry the frames of a LAN."""


def lan_socket(lan: Lan) -> socket.socket:
    """Return a socket that receives every frame of a LAN, and can send to it."""
    group, port = lan
    own = socket.inet_aton("127.0.0.1")
    sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(group) + own)
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, own)
    sock.bind((group, port))
    return sock


@dataclass(frozen=True)
class Answer:
    """An answer to the question who has the address, at a time of time.monotonic()."""

    at_s: float
    mac: str


class Client:
    """Asks for an address during a `with` block, by ARP or Neighbor Discovery."""

    def __init__(
        self, lan: Lan, address: str, *, vlan: int | None = None, interval_ms: int = 100, to: str = ""
    ) -> None:
        """`to`: the only MAC address that is asked."""
        self.interval_ms = interval_ms
        self.answers: list[Answer] = []
        self._address = ipaddress.ip_address(address)
        self._lan = lan
        question = _question(self._address, vlan)
        self._question = bytes.fromhex(to.replace(":", "")) + question[6:] if to else question
        self._stop = threading.Event()
        self._socket = lan_socket(lan)
        self._socket.settimeout(0.1)
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._send, self._receive)]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()
        self._socket.close()

    def macs(self, since_s: float) -> set[str]:
        """Return who has answered since a time."""
        return {reply.mac for reply in [*self.answers] if reply.at_s >= since_s}

    def outage_ms(self, since_s: float) -> int:
        """Return the longest time between two answers. Raises TestbedError if there was no answer."""
        times = [since_s, *(reply.at_s for reply in [*self.answers] if reply.at_s > since_s)]
        if len(times) == 1:
            raise TestbedError(f"{self._address} has not answered, so the length of the outage is unknown")
        return round(1000 * max(b - a for a, b in itertools.pairwise(times)))

    def first_s(self, mac: str, since_s: float) -> float | None:
        """Return when this machine first answered after a time."""
        return next((reply.at_s for reply in [*self.answers] if reply.mac == mac and reply.at_s >= since_s), None)

    def _send(self) -> None:
        be_prompt()
        while not self._stop.wait(self.interval_ms / 1000):
            with contextlib.suppress(OSError):  # the receivers' buffers are full
                self._socket.sendto(self._question, self._lan)

    def _receive(self) -> None:
        be_prompt()
        while not self._stop.is_set():
            with contextlib.suppress(TimeoutError):
                frame = self._socket.recv(1 << 16)
                if _answers(frame, self._address):
                    self.answers.append(Answer(time.monotonic(), frame[6:12].hex(":")))


def _question(address: ipaddress.IPv4Address | ipaddress.IPv6Address, vlan: int | None) -> bytes:
    tag = b"" if vlan is None else _VLAN + vlan.to_bytes(2, "big")
    if address.version == 4:
        arp = _ARP_HEADER.pack(1, 0x0800, 6, 4, 1, _MAC, bytes(4), bytes(6), address.packed)
        return b"\xff" * 6 + _MAC + tag + _ARP + arp
    target = b"\xff\x02" + bytes(9) + b"\x01\xff" + address.packed[-3:]  # the solicited-node multicast address
    option = b"\x01\x01" + _MAC
    message = struct.pack("!BBHI", _SOLICITATION, 0, 0, 0) + address.packed + option
    pseudo_header = _SOURCE6 + target + struct.pack("!II", len(message), _ICMPV6)
    header = struct.pack("!IHBB", 6 << 28, len(message), _ICMPV6, 255) + _SOURCE6 + target
    return (
        b"\x33\x33"
        + target[-4:]
        + _MAC
        + tag
        + _IPV6
        + header
        + message[:2]
        + checksum(pseudo_header + message)
        + message[4:]
    )


def _answers(frame: bytes, address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    """Return whether a frame is an answer to this client about the address."""
    if frame[:6] != _MAC:
        return False
    kind, packet = (frame[16:18], frame[18:]) if frame[12:14] == _VLAN else (frame[12:14], frame[14:])
    if address.version == 4:
        return kind == _ARP and packet[6:8] == bytes([0, _ARP_REPLY]) and packet[14:18] == address.packed
    return kind == _IPV6 and packet[6] == _ICMPV6 and packet[40] == _ADVERTISEMENT and packet[48:64] == address.packed
