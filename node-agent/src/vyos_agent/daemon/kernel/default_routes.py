"""Track the interfaces of the host's own default routes, and their carriers."""

from __future__ import annotations

import asyncio
import contextlib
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
        """Called after each change."""
        self._links = links
        self._open_kernel = open_kernel
        self._is_stale = asyncio.Event()

    def read_soon(self) -> None:
        """Schedule another lookup, because a route or a carrier may have changed."""
        self._is_stale.set()

    async def watch(self) -> None:
        """Keep `interfaces` current until this is cancelled."""
        while True:
            self._is_stale.clear()
            try:
                interfaces = await self._links.run(self._look_up)
            except OSError as error:
                logger.error("cannot read the default routes from the kernel: %s", error.strerror)
                interfaces = {}
            if interfaces != self.interfaces:
                self.interfaces = interfaces
                for listener in tuple(self.listeners):
                    listener()
            await self._is_stale.wait()
            await asyncio.sleep(PAUSE_S)

    def _look_up(self) -> dict[int, Link]:
        with contextlib.closing(self._open_kernel()) as kernel:
            return {version: link for version in (4, 6) if (link := kernel.default_link(version))}
