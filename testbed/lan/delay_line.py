"""Delay the frames between two bridges. Not every kernel has netem, so threads copy them between TAP devices."""

from __future__ import annotations

import collections
import fcntl
import os
import random
import select
import struct
import threading
import time
from typing import NamedTuple

from testbed import netns
from testbed.shell import Unavailable

_TUN = "/dev/net/tun"
_TUNSETIFF = 0x400454CA
_IFF_TAP_NO_PI = 0x1002
"""IFF_TAP and IFF_NO_PI of linux/if_tun.h: each read or write is one Ethernet frame, without a further header."""
_FRAME_MAX_BYTES = 65_536
_IDLE_S = 0.1
"""How often a thread without frames looks whether the line has been closed."""


class Delay(NamedTuple):
    """What a line adds to a round trip: `round_trip_s`, plus a random time of up to `jitter_s`. Each way has half."""

    round_trip_s: float
    jitter_s: float = 0

    @property
    def longest_s(self) -> float:
        return self.round_trip_s + self.jitter_s


class _Frame(NamedTuple):
    due_s: float
    data: bytes


class DelayLine:
    """A slow link between two bridges in the namespace `switch`, until `close`.

    Frames keep their order, as in the queue of a modem. A busy machine can only make them later, never earlier.
    Raises Unavailable if this user cannot create TAP devices.
    """

    def __init__(self, switch: str, near_bridge: str, far_bridge: str, delay: Delay) -> None:
        if not os.access(_TUN, os.W_OK):
            raise Unavailable(f"this user cannot open {_TUN} (most distributions give it mode 666)")
        self._delay = delay
        self._closed = threading.Event()
        near = _add_tap(switch, near_bridge)
        far = _add_tap(switch, far_bridge)
        self._taps = (near, far)
        self._threads = [
            threading.Thread(target=self._copy, args=direction, daemon=True) for direction in ((near, far), (far, near))
        ]
        for thread in self._threads:
            thread.start()

    def close(self) -> None:
        """Remove the link. The frames that are on their way are lost."""
        self._closed.set()
        for thread in self._threads:
            thread.join()
        for tap in self._taps:
            os.close(tap)

    def _copy(self, source: int, target: int) -> None:
        jitter = random.Random(0)
        queue: collections.deque[_Frame] = collections.deque()
        while not self._closed.is_set():
            timeout_s = max(0, queue[0].due_s - time.monotonic()) if queue else _IDLE_S
            readable, _, _ = select.select([source], [], [], timeout_s)
            if readable:
                one_way_s = jitter.uniform(self._delay.round_trip_s, self._delay.longest_s) / 2
                queue.append(_Frame(time.monotonic() + one_way_s, os.read(source, _FRAME_MAX_BYTES)))
            while queue and queue[0].due_s <= time.monotonic():
                os.write(target, queue.popleft().data)


def _add_tap(switch: str, bridge: str) -> int:
    """Add a TAP device to a bridge, and return its file descriptor. Closing that removes the device."""
    tap = netns.within(switch, lambda: os.open(_TUN, os.O_RDWR))
    request = fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", b"tap%d", _IFF_TAP_NO_PI))
    name = request.partition(b"\0")[0].decode()  # the kernel has replaced %d with a free number
    netns.ip("link", "set", name, "master", bridge, "up", netns=switch)
    return tap
