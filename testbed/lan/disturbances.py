"""What can make a living owner look dead. The tests of `fastTakeover`, its benchmark and `make chaos` use this."""

from __future__ import annotations

import contextlib
import os
import random
import signal
import subprocess
import time
from collections.abc import Collection, Iterator
from pathlib import Path

from testbed import netns
from testbed.lan.gateway import Gateway
from testbed.lan.routers import Router

LOSS_PERCENT, FROZEN_S = 5, 0.2
_CUT = """table bridge cut {
  set ports { type ifname; flags timeout; }
  chain from { type filter hook prerouting priority 0; iifname @ports drop; }
  chain to { type filter hook postrouting priority 0; oifname @ports drop; }
}
"""


def cut(routers: Gateway, router: Router, for_ms: int | None = None) -> None:
    """Drop all frames from and to a router from the same instant, for some time or until `reconnect`.

    The carriers stay up. This returns at once: the kernel ends the cut, so that a busy machine cannot prolong it.
    """
    timeout = f"timeout {for_ms}ms" if for_ms else ""
    ports = ", ".join(f'"{port}" {timeout}' for port in routers.ports(router))
    netns.run(*routers.lan.inside("nft", _CUT))  # separately, because a timeout runs while its transaction commits
    netns.run(*routers.lan.inside("nft", f"add element bridge cut ports {{ {ports} }}"))


def reconnect(routers: Gateway) -> None:
    netns.run(*routers.lan.inside("nft", "delete table bridge cut"))


def lose_frames(routers: Gateway, percent: int = LOSS_PERCENT) -> None:
    """Let all switches drop a share of the frames from now on, at random."""
    chain = f"type filter hook forward priority 0; numgen random mod 100 < {percent} drop;"
    netns.run(*routers.lan.inside("nft", f"table bridge loss {{ chain c {{ {chain} }}; }}"))


def drop_pings(router: Router, for_s: float) -> None:
    """Let a router's firewall drop echo requests, and return when it admits them again."""
    chain = "type filter hook input priority -5; icmp type echo-request drop; icmpv6 type echo-request drop;"
    router.exec("nft", f"table inet pings {{ chain c {{ {chain} }}; }}")
    time.sleep(for_s)
    router.exec("nft", "delete table inet pings")


def freeze(*pids: int) -> None:
    """Stop processes for FROZEN_S, and then let them run for the rest of a second, on average."""
    for number, pause_s in ((signal.SIGSTOP, FROZEN_S), (signal.SIGCONT, random.uniform(0.75, 1.25) - FROZEN_S)):
        for pid in pids:
            os.kill(pid, number)
        time.sleep(pause_s)


@contextlib.contextmanager
def busy_cpus() -> Iterator[None]:
    """Run an endless loop on each CPU during a `with` block."""
    with contextlib.ExitStack() as stack:
        for cpu in os.sched_getaffinity(0):
            command = ["setpriv", "--pdeathsig=KILL", "taskset", "-c", str(cpu), "sh", "-c", "while :; do :; done"]
            stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        yield


def separate_cpus(routers: Gateway) -> None:
    """Give each of two running routers one CPU, for its processes and for the packets that it receives (RPS).

    Otherwise veth answers a ping in the thread that sent it, and the owner's kernel could never be late.
    """
    for router, cpu in zip(routers.routers, sorted(os.sched_getaffinity(0))[:2], strict=True):
        receive_on(router.place, cpu)
        run_on(router, {cpu})


def receive_on(place: str, cpu: int | None) -> None:
    """Let a network namespace process the packets that it receives on one CPU; None: in the thread that sent them."""
    mask = "0" if cpu is None else f"{1 << cpu % 32:x}" + ",00000000" * (cpu // 32)
    netns.ip("netns", "exec", place, "sh", "-c", f"echo {mask} | tee /sys/class/net/*/queues/rx-*/rps_cpus")


def run_on(router: Router, cpus: Collection[int]) -> None:
    """Restrict all threads of a router to these CPUs."""
    for pid in router.pids():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a script of keepalived has ended
            for thread in Path(f"/proc/{pid}/task").iterdir():
                os.sched_setaffinity(int(thread.name), cpus)
