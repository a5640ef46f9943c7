"""Load modules that only some clusters need, without blocking the event loop while the disk is read."""

from __future__ import annotations

import asyncio
import importlib
import sys

CHECKS = "vyos_agent.edge.health.checks"
UNITS = "vyos_agent.edge.host.units"
HOST_COMMAND = "vyos_agent.edge.host.host_command"

_loading: set[str] = set()


async def load(name: str) -> None:
    """Import a module in a worker thread. An import statement for it then returns at once."""
    if name not in sys.modules or name in _loading:  # `sys.modules` has a module before it is complete
        _loading.add(name)
        await asyncio.to_thread(importlib.import_module, name)
        _loading.discard(name)
