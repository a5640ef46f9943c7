"""Track the interfaces of the host's own default routes, and their carriers.

NetworkManager, systemd-networkd and DHCP clients remove a route when its carrier is lost. So while there is no default
route, the interface that had it last counts, for as long as it exists and has no carrier.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import Callable, Mapping

from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Kernel, Link

logger = logging.getLogger(__name__)

PAUSE_S = 0.1
"""The shortest time between two lookups. A takeover causes hundreds of routing events."""


class DefaultRoutes:
    """The host's default routes. One object per daemon, used in the event loop."""

    def __init__(self, links: Links, open_kernel: type[Kernel]) -> None:
        self.interfaces: Mapping[int, Link] = {}
        """The outgoing interface by IP version. A version without a default route is missing."""
        self.listeners: list[Callable[[], None]] = []
        """Called after each lookup."""
        self._links = links
        self._open_kernel = open_kernel
        self._is_stale = asyncio.Event()

    def read_soon(self) -> None:
        """Schedule another lookup, because a route or a carrier may have changed."""
        self._is_stale.set()

    async def watch(self, last_names: Mapping[int, str], save: Callable[[Mapping[int, str]], None]) -> None:
        """Keep `interfaces` current until this is cancelled. `save` gets their names, for the next `last_names`."""
        while True:
            self._is_stale.clear()
            try:
                self.interfaces = await self._links.run(functools.partial(self._look_up, last_names))
            except OSError as error:
                logger.error("cannot read the default routes from the kernel: %s", error.strerror)
                self.interfaces = {}
            names = {version: link.name for version, link in self.interfaces.items()}
            if names != last_names:
                last_names = names
                save(names)
            for listener in tuple(self.listeners):
                listener()
            await self._is_stale.wait()
            await asyncio.sleep(PAUSE_S)

    def _look_up(self, last_names: Mapping[int, str]) -> dict[int, Link]:
        interfaces = {}
        with contextlib.closing(self._open_kernel()) as kernel:
            for version in (4, 6):
                if current := kernel.default_link(version):
                    interfaces[version] = current
                elif version in last_names and (last := kernel.link(last_names[version])) and not last.up:
                    interfaces[version] = last
        return interfaces
