"""A program for a guest: an echo server, or a client with busy TCP connections and one busy UDP flow.

Usage: traffic.py server|client ADDRESS. The client reads a number from each connection to SOCKET, opens that many more
connections, waits for an echo on all, and answers with the fields of `Result` as a JSON array.
"""

import asyncio
import contextlib
import json
import socket
import sys
import time
from typing import NamedTuple

SOCKET = "/run/traffic.sock"
_PORT = 7
_ECHO_S = 90  # TCP doubles its pauses, so it may be silent for twice the outage


class Result(NamedTuple):
    opened: int
    alive: int
    mss: int
    """The maximum segment size of the newest connection."""
    stall_s: float
    """The longest silence of the UDP flow since the previous result."""


async def serve(address: str) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(100):
            writer.write(data)

    await asyncio.start_server(echo, address, _PORT)
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.setblocking(False)
    udp.bind((address, _PORT))
    while True:
        with contextlib.suppress(OSError):  # no route while nobody is dialed in
            udp.sendto(*await asyncio.get_running_loop().sock_recvfrom(udp, 100))


class Client(asyncio.DatagramProtocol):
    def __init__(self, address: str) -> None:
        self._address = address
        self._tasks: list[asyncio.Task[None]] = []
        self._echoed: set[int] = set()
        self._mss = 0
        self._received_s, self._stall_s = time.monotonic(), 0.0

    async def run(self) -> None:
        await asyncio.start_unix_server(self._answer, SOCKET)
        udp, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: self, family=socket.AF_INET)
        while True:
            udp.sendto(b"x", (self._address, _PORT))
            await asyncio.sleep(0.05)

    def datagram_received(self, data: bytes, addr: object) -> None:
        self._stall_s = max(self._stall_s, time.monotonic() - self._received_s)
        self._received_s = time.monotonic()

    async def _talk(self, number: int) -> None:
        reader, writer = await asyncio.open_connection(self._address, _PORT)
        self._mss = writer.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)
        while True:
            writer.write(b"x")
            await reader.readexactly(1)
            self._echoed.add(number)
            await asyncio.sleep(3)

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for _ in range(int(await reader.readline())):
            self._tasks.append(asyncio.create_task(self._talk(len(self._tasks))))
        self._echoed.clear()
        start_s = time.monotonic()
        while time.monotonic() < start_s + _ECHO_S:
            if len(self._echoed) == len(self._tasks) and self._received_s > start_s:
                break
            await asyncio.sleep(0.2)
        stall_s = self._stall_s if self._received_s > start_s else float("inf")
        writer.write(json.dumps(Result(len(self._tasks), len(self._echoed), self._mss, stall_s)).encode())
        writer.close()
        self._stall_s = 0.0


if __name__ == "__main__":
    asyncio.run(serve(sys.argv[2]) if sys.argv[1] == "server" else Client(sys.argv[2]).run())
