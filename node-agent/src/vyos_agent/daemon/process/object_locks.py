"""Allow only one daemon in a network namespace to use a route, a rule or a macvlan.

All daemons mark their objects in the same way. Without the locks, a starting daemon would mistake the objects of other
daemons for leftovers of its own previous run, and remove them.

Each lock is a socket from `cluster_lock.lock`. A route or a rule is given as a `KernelObject`, and a macvlan by name.
"""

from __future__ import annotations

import contextlib
import hashlib
import socket
from collections.abc import Callable, Collection, Iterable

from vyos_agent.core.model import Config
from vyos_agent.daemon.process import cluster_lock
from vyos_api.agent.node_config import KernelObject

SHOWN_CHARACTERS = 14
"""How much of a lock's name is in a message, which the status of a resource cuts short: "objects/" and six digits."""


class ObjectLocks:
    """One daemon's locks on routes, rules and macvlans. The kernel releases them when the process ends."""

    def __init__(self, lock: Callable[[str], socket.socket]) -> None:
        self._lock = lock
        self._locks: dict[str, socket.socket] = {}

    def hold(self, configs: Collection[Config]) -> None:
        """Lock the objects of these configurations if possible, and release all other locks."""
        self._release(self._locks.keys() - {_name(used) for config in configs for used in _objects(config)})
        for config in configs:
            self.take(config)

    def take(self, config: Config) -> str:
        """Lock the objects of a configuration. Returns an error message if another process has locked one, or else "".

        In that case, no lock is taken. Otherwise, two daemons that want the same two routes could get one each, and
        wait for each other forever.
        """
        missing = {name: used for used in _objects(config) if (name := _name(used)) not in self._locks}
        for name in sorted(missing):
            try:
                with contextlib.suppress(OSError):  # a cluster also works without its locks
                    self._locks[name] = self._lock(name)
            except cluster_lock.ClusterLocked:
                self._release(missing.keys() & self._locks.keys())
                return _rejection(missing[name])
        return ""

    def is_locked(self, used: KernelObject | str) -> bool:
        """Return whether any process has locked a route, a rule, or the macvlan of this name."""
        try:
            with contextlib.suppress(OSError):
                self._lock(_name(used)).close()  # test the lock by taking it briefly
        except cluster_lock.ClusterLocked:
            return True
        return _name(used) in self._locks

    def _release(self, names: Iterable[str]) -> None:
        for name in names:
            self._locks.pop(name).close()


def _rejection(used: KernelObject | str) -> str:
    if isinstance(used, str):
        text = used
        hint = "change one virtualMAC"
    else:
        text = f"the {used.text}"
        hint = used.HINT
    return "groups: " + cluster_lock.rejection(text, _name(used)[:SHOWN_CHARACTERS], hint)


def _objects(config: Config) -> list[KernelObject | str]:
    return [*config.objects, *(macvlan.name for macvlan in config.macvlans)]


def _name(used: KernelObject | str) -> str:
    """Return a name that no cluster can have, and that fits into the address of a unix socket."""
    identity = used if isinstance(used, str) else used.key
    return "objects/" + hashlib.sha256(repr(identity).encode()).hexdigest()
