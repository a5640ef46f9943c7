"""Network namespaces for tests: a private one for a test, or named ones for daemons."""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import os
import secrets
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from testbed.shell import TestbedError
from testbed.shell import run as run
from vyos_cluster.lab import wiring

T = TypeVar("T")
CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)
_named: set[str] = set()
"""The namespaces that `named` has created, and not yet deleted."""
_is_ending = threading.Event()


def ip(*args: str, netns: str | None = None) -> str:
    """Run `ip` in a named namespace, or in that of this thread."""
    return run("ip", *(("-n", netns) if netns else ()), *args)


@contextlib.contextmanager
def private() -> Iterator[None]:
    """Move this thread, and the processes that it starts, to a new network namespace during a `with` block."""
    home = os.open(f"/proc/self/task/{threading.get_native_id()}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    try:
        _check(_libc.unshare(CLONE_NEWNET))
        ip("link", "set", "lo", "up")
        yield
    finally:
        _check(_libc.setns(home, CLONE_NEWNET))
        os.close(home)


@contextlib.contextmanager
def named(*names: str) -> Iterator[tuple[str, ...]]:
    """Create named network namespaces during a `with` block."""
    with contextlib.ExitStack() as stack:
        for name in names:
            if Path("/run/netns", name).exists():
                raise TestbedError(f"the network namespace {name} exists; if it is unused, run `ip netns del {name}`")
            _named.add(name)  # first, because a signal may arrive while `ip` runs
            stack.callback(_delete, name)
            wiring.add_namespace(name)
        yield names


def kill_before_deleting() -> None:
    """From now on, kill the processes in a namespace that is deleted. After a signal, a test may not end its own."""
    _is_ending.set()


def _delete(name: str) -> None:
    if Path("/run/netns", name).exists():
        if _is_ending.is_set():
            wiring.kill_together([pid for pid in wiring.pids(name) if pid != os.getpid()])
        wiring.delete_namespace(name)
    _named.discard(name)


@atexit.register
def _delete_remaining() -> None:
    """Delete the namespaces whose cleanup a signal has interrupted."""
    kill_before_deleting()
    for name in list(_named):
        _delete(name)


@contextlib.contextmanager
def neighbour(near: tuple[str, str], far: tuple[str, str]) -> Iterator[str]:
    """Connect `near` to eth0 of a new namespace by a veth pair during a `with` block, and return the namespace's name.
    Both ends get an IPv4 address (/24) and an IPv6 address (/64).
    """
    with named(f"daemon-far-{secrets.token_hex(4)}") as (name,):
        ip("link", "set", "peer0", "netns", name, "name", "eth0")
        ip("link", "set", "eth0", "up", netns=name)
        for place, (v4, v6) in ((None, near), (name, far)):
            ip("addr", "add", f"{v4}/24", "dev", "eth0", netns=place)
            ip("addr", "add", f"{v6}/64", "dev", "eth0", "nodad", netns=place)
        yield name


def within(name: str, work: Callable[[], T]) -> T:
    """Call a function in a named network namespace. Sockets that it creates stay in that namespace."""

    def enter() -> T:
        fd = os.open(f"/run/netns/{name}", os.O_RDONLY | os.O_CLOEXEC)
        try:
            _check(_libc.setns(fd, CLONE_NEWNET))
        finally:
            os.close(fd)
        return work()

    with ThreadPoolExecutor(1) as thread:  # only this thread enters the namespace
        return thread.submit(enter).result()


def veth(name: str = "eth0", peer: str = "peer0") -> None:
    """Create a veth pair in this thread's namespace, and set both ends up."""
    ip("link", "add", name, "type", "veth", "peer", "name", peer)
    for end in (name, peer):
        ip("link", "set", end, "up")


def limit_options() -> None:
    """Limit the memory of socket options, such as filters, to the default before Linux 6.7."""
    with contextlib.suppress(FileNotFoundError), open("/proc/sys/net/core/optmem_max", "w") as limit:
        limit.write("20480")  # older kernels have one limit for all namespaces


def _check(code: int) -> None:
    if code != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
