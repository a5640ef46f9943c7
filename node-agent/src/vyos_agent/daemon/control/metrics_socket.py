"""Serve the request `metrics`, and no other, on a second socket for the exporter (docs/control-socket.md)."""

from __future__ import annotations

import grp
import logging
from pathlib import Path

from vyos_agent.daemon.control.server import ControlServer, Handlers, InUse
from vyos_api.agent.control_protocol import MetricsRequest

logger = logging.getLogger(__name__)

REQUEST_BYTES_MAX = 256
"""The only valid request has 17 bytes."""
PAUSE_S = 0.2
"""The wait before each reply, so that a stream of requests leaves time for heartbeats. The exporter waits for 2 s."""


async def start(path: Path, group: str | None, handlers: Handlers) -> ControlServer | None:
    """Listen for root and a Unix group. A failure is only logged, because the clusters must be served anyway."""
    read_only: Handlers = {MetricsRequest: handlers[MetricsRequest]}
    try:
        gid = None if group is None else grp.getgrnam(group).gr_gid
        server = ControlServer(path, read_only, gid, request_bytes_max=REQUEST_BYTES_MAX, pause_s=PAUSE_S)
        await server.start()
    except KeyError:
        logger.error("no metrics: --metrics-group: there is no group %s; create it, and restart the daemon", group)
    except InUse:
        logger.error("no metrics: another daemon listens on %s; give this one another --metrics-socket", path)
    except OSError as error:
        logger.error("no metrics: --metrics-socket: %s", error)
    else:
        return server
    return None
