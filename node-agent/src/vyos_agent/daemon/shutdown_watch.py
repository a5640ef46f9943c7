"""Watch which services systemd runs, and report when the host begins to shut down (the rule: process/host_shutdown.py).

For its journal, systemd keeps a link `invocation:NAME` in /run/systemd/units while a unit runs. The links outlast a
`daemon-reload` and a `daemon-reexec`. Reading them needs no privilege, whereas D-Bus and the sockets in /run/systemd
would make a pod root on its node. But the directory is no interface of systemd, so the daemon must work without it.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable
from pathlib import Path

from vyos_agent import syscalls
from vyos_agent.daemon.process.boot_id import read_boot_id
from vyos_agent.daemon.process.clock import uptime_ms
from vyos_agent.daemon.process.host_shutdown import HostShutdown, StoppedServices
from vyos_agent.daemon.state_store import StateStore

logger = logging.getLogger(__name__)

LINK_PREFIX = "invocation:"
EXPIRY_POLL_S = 1.0
"""How often the evidence is checked for its age, while the host counts as shutting down."""
EVENTS_BYTES = 65_536


class ShutdownWatch:
    """Calls `on_change(True)` when a shutdown begins, and `on_change(False)` if the host stays up after all."""

    def __init__(self, directory: Path, state: StateStore, on_change: Callable[[bool], None]) -> None:
        self._directory = directory
        self._state = state
        self._on_change = on_change
        self._boot_id = read_boot_id()
        self._shutdown = HostShutdown(frozenset(), {})
        self._has_begun = False
        self._inotify: int | None = None
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Begin to watch. If the previous daemon has seen the present shutdown begin, report that at once."""
        try:
            running = self._running_services()
            self._inotify = syscalls.watch_directory(self._directory)
        except OSError as error:
            is_absent = isinstance(error, FileNotFoundError)  # the host has no systemd, or the pod has no such mount
            self._log_cannot_watch(logging.INFO if is_absent else logging.WARNING, error.strerror or str(error))
            return
        if not running:  # on a node without systemd, the kubelet creates an empty directory
            self._log_cannot_watch(logging.INFO, "it lists no running service")
        saved = self._state.stopped_services()
        is_same_boot = saved is not None and bool(self._boot_id) and saved.boot_id == self._boot_id
        self._shutdown = HostShutdown(running, saved.stopped_ms if saved and is_same_boot else {})
        asyncio.get_running_loop().add_reader(self._inotify, self._directory_changed, self._inotify)
        self._update()

    def close(self) -> None:
        """Stop watching."""
        if self._timer is not None:
            self._timer.cancel()
        if self._inotify is not None:
            asyncio.get_running_loop().remove_reader(self._inotify)
            os.close(self._inotify)
            self._inotify = None

    def _log_cannot_watch(self, level: int, cause: str) -> None:
        consequence = "a reboot can interrupt clients for deadInterval (docs/install.md)"
        logger.log(level, "cannot watch %s: %s; %s", self._directory, cause, consequence)

    def _directory_changed(self, inotify: int) -> None:
        os.read(inotify, EVENTS_BYTES)  # a listing replaces the events, of which the kernel may have dropped some
        self._update()

    def _update(self) -> None:
        try:
            self._shutdown.update(self._running_services(), uptime_ms())
        except OSError:  # a failed listing says nothing about the services
            self._shutdown.forget_old_stops(uptime_ms())
        if self._timer is not None:
            self._timer.cancel()
        if self._shutdown.has_begun:
            self._timer = asyncio.get_running_loop().call_later(EXPIRY_POLL_S, self._update)
        if self._shutdown.has_begun == self._has_begun:
            return

        self._has_begun = self._shutdown.has_begun
        if self._has_begun:
            logger.info("the host is shutting down: systemd has stopped %s", ", ".join(self._shutdown.stopped_ms))
            self._state.save_stopped_services(StoppedServices(self._boot_id, dict(self._shutdown.stopped_ms)))
        else:
            logger.warning("the host has not shut down after all: serving its clusters again")
            self._state.save_stopped_services(None)
        self._on_change(self._has_begun)

    def _running_services(self) -> set[str]:
        """Raises OSError. The directory is in memory, so this does not block."""
        links = (name for name in os.listdir(self._directory) if name.startswith(LINK_PREFIX))
        return {link.removeprefix(LINK_PREFIX) for link in links if link.endswith(".service")}
