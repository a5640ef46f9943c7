"""The interface between the benchmark and a system. To add a system, write a subclass, and add it to SYSTEMS."""

from __future__ import annotations

import abc
import os
import signal
from pathlib import Path
from typing import ClassVar

from benchmarks import cost
from benchmarks.failover.cage import Cage
from benchmarks.failover.lan import SHARED_ADDRESSES
from benchmarks.failover.words import Setting


class System(abc.ABC):
    """One system with one setting on two routers."""

    name: ClassVar[str]
    """The name in build/bench.json."""
    packages: ClassVar[tuple[str, ...]] = ()
    """Debian packages. Each result contains their versions."""
    published: ClassVar[tuple[str, ...]]
    """The configuration files that the page shows."""
    start_s: ClassVar[int] = cost.OTHERS_START_S
    second_link: ClassVar[bool] = False
    """True if a second heartbeat link changes the behaviour when the link with the address is cut."""
    calm_ms: ClassVar[int] = 2_000
    """How long there must be a single owner until the pair counts as settled."""
    rest_ms: ClassVar[int] = 0
    """Extra time before a fault, so that the system's own timers do not affect the result."""
    rest_partition_ms: ClassVar[int] = 0
    """Extra time before a partition, for the same reason."""

    def __init__(self, setting: Setting, directory: Path, *, links: int = 1, groups: int = 1) -> None:
        self.setting = setting
        self.links = links
        self.addresses = SHARED_ADDRESSES[:groups]
        self._directory = directory

    @classmethod
    def build(cls) -> str | None:
        """Build the program and return its version, or return None if it needs no build."""
        return None

    def directory(self, node: str) -> Path:
        """Return the directory for a router's files. They remain when the daemon ends."""
        path = self._directory / self.name / node
        path.mkdir(parents=True, exist_ok=True)
        return path

    def log(self, node: str) -> Path:
        """Return the log file of a router's daemon."""
        return self.directory(node) / "log"

    def put(self, node: str, name: str, text: str, mode: int = 0o644) -> Path:
        """Write a file to a router's directory."""
        path = self.directory(node) / name
        path.write_text(text)
        path.chmod(mode)
        return path

    @property
    def dead_ms(self) -> float:
        """Return the time after which a silent owner is replaced, by the system's own rule."""
        return self.setting.dead_ms

    @property
    def boot_ms(self) -> int:
        """Return the longest time from a cold start until both routers are steady."""
        return 8_000 + 6 * self.setting.dead_ms + 1_000 * (len(self.addresses) - 1)

    def setup(self, node: str) -> str:
        """Write the configuration. Return a shell script that runs in the cage before the daemon."""
        return ""

    @abc.abstractmethod
    def command(self, node: str) -> str:
        """Return the shell command that starts the daemon."""

    @abc.abstractmethod
    def main(self, cage: Cage) -> int:
        """Return the parent of the daemon's other processes."""

    def files(self, node: str) -> dict[str, str]:
        """Return the text of each published file, without the temporary directory in its paths."""
        directory = self.directory(node)
        return {name: (directory / name).read_text().replace(f"{directory}/", "") for name in self.published}

    def ready(self, node: str) -> bool:
        """Return True if the daemon itself reports no errors. Systems without such a report return True."""
        return True

    def stop(self, cage: Cage) -> None:
        """Ask the daemon to stop, without waiting for it."""
        os.kill(self.main(cage), signal.SIGTERM)

    @abc.abstractmethod
    def switch(self, cage: Cage) -> None:
        """Ask r1 to release its groups, without waiting for it."""

    @abc.abstractmethod
    def switch_back(self, cage: Cage) -> None:
        """Ask r1 to take its groups back, without waiting for it."""
