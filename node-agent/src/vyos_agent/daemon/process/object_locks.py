"""Allow only one daemon in a network namespace to use a route, a rule or a macvlan.

All daemons mark their objects in the same way. Without the locks, a starting daemon would mistake the objects of other
daemons for leftovers of its own previous run, and remove them.

Each lock is a socket from `cluster_lock.lock`. A route or a rule is given as a `KernelObject`, and a macvlan by name.
"""

from __future__ import annotations

import contextlib
import hashlib
import socket
from collections.abc import Callable, Iterable

from vyos_agent.core.model import Config
from vyos_agent.daemon.process import cluster_lock
from vyos_api.agent.node_config import ConfigError, KernelObject


class ObjectLocks:
    """One daemon's locks on routes, rules and macvlans. The kernel releases them when the process ends."""

    def __init__(self, lock: Callable[[str], socket.socket]) -> None:
        self._lock = lock
        self._locks: dict[str, socket.socket] = {}

    def hold(self, configs: Iterable[Config]) -> None:
        """Lock the objects of these configurations unless another daemon has locked them. Release all other locks."""
        names = {_name(used) for config in configs for used in _objects(config)}
        for name in self._locks.keys() - names:
            self._locks.pop(name).close()
        for name in names - self._locks.keys():
            with contextlib.suppress(cluster_lock.ClusterLocked, OSError):  # a cluster also works without its locks
                self._locks[name] = self._lock(name)

    def check(self, config: Config) -> None:
        """Raise ConfigError if another daemon has locked an object of this configuration."""
        for used in _objects(config):
            if _name(used) not in self._locks and self.is_locked(used):
                if isinstance(used, str):
                    text = used
                    hint = "change one virtualMAC"
                else:
                    text = used.text
                    hint = used.HINT
                raise ConfigError(f"groups: {text} belongs to a cluster of another heartbeat daemon here; {hint}")

    def is_locked(self, used: KernelObject | str) -> bool:
        """Return whether any daemon has locked a route, a rule, or the macvlan of this name."""
        try:
            with contextlib.suppress(OSError):
                self._lock(_name(used)).close()  # test the lock by taking it briefly
        except cluster_lock.ClusterLocked:
            return True
        return _name(used) in self._locks


def _objects(config: Config) -> list[KernelObject | str]:
    return [*config.objects, *(macvlan.name for macvlan in config.macvlans)]


def _name(used: KernelObject | str) -> str:
    """Return a name that no cluster can have, and that fits into the address of a unix socket."""
    identity = used if isinstance(used, str) else used.key
    return "objects/" + hashlib.sha256(repr(identity).encode()).hexdigest()
