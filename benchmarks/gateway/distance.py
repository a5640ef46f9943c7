"""Delays the frames of the gateway's server. A thread does that, because not every kernel has netem."""

from __future__ import annotations

import collections
import contextlib
import select
import socket
import threading
import time

from testbed import netns
from testbed.lan.gateway import Gateway

ETH_P_ALL = 3
_SOL_PACKET, _VNET_HEADER, _SO_RCVBUFFORCE = 263, 15, 33


class Distance(threading.Thread):
    """A relay between the server's cable and the WAN's switch, until `close`."""

    def __init__(self, routers: Gateway, round_trip_s: float) -> None:
        super().__init__(daemon=True)
        self._delay_s, self._over = round_trip_s / 2, threading.Event()
        for command in ("add far up master br1 type veth peer name relay", "set relay up", "set p1-server nomaster"):
            routers.lan.bridge("link", *command.split())
        near, far = netns.within(routers.lan.place, lambda: (_open("relay"), _open("p1-server")))
        self._targets = {near: far, far: near}
        self.start()

    def run(self) -> None:
        frames = collections.deque[tuple[float, socket.socket, bytes]]()
        while not self._over.is_set():
            wait_s = max(0.0, frames[0][0] - time.monotonic()) if frames else self._delay_s
            for source in select.select(self._targets, [], [], wait_s)[0]:
                frames.append((time.monotonic() + self._delay_s, self._targets[source], source.recv(2048)))
            while frames and frames[0][0] <= time.monotonic():
                _, target, frame = frames.popleft()
                with contextlib.suppress(OSError):  # a cable may lose a frame
                    target.send(frame)

    def close(self) -> None:
        """Disconnect the server."""
        self._over.set()
        self.join()
        for sock in self._targets:
            sock.close()


def _open(interface: str) -> socket.socket:
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    sock.setsockopt(_SOL_PACKET, _VNET_HEADER, 1)  # it keeps the offloaded checksums
    sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 8 << 20)
    sock.bind((interface, ETH_P_ALL))
    return sock
