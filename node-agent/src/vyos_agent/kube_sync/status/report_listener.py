"""Receive the daemon's reports by long polls on a separate connection."""

from __future__ import annotations

import asyncio
import contextlib
import logging

from vyos_agent import control_client
from vyos_agent.kube_sync.loop_activity import MarkActive
from vyos_agent.kube_sync.state import Attempts, SharedState
from vyos_api.agent.control_protocol import Report, ReportAnswer, ReportRequest

logger = logging.getLogger(__name__)

POLL_MS = 30_000
GRACE_S = 10.0
"""Additional time for a reply. After that, the daemon is assumed to hang, or to have been replaced."""


class ReportListener:
    """Keeps the shared state's report up to date."""

    def __init__(self, shared: SharedState, socket: str, mark_active: MarkActive) -> None:
        self._shared = shared
        self._socket = socket
        self._mark_active = mark_active
        self._attempts = Attempts(logger, "cannot reach the daemon")

    async def run(self) -> None:
        """Receive reports until cancelled."""
        while True:
            self._mark_active()
            try:
                with contextlib.closing(control_client.AsyncSession(self._socket)) as session:
                    await self._poll(session)
            except control_client.ControlError as error:
                if self._shared.connected:
                    self._shared.connected = False
                    self._shared.changed.notify()
                await asyncio.sleep(self._attempts.failed(error) / 1000)

    async def _poll(self, session: control_client.AsyncSession) -> None:
        after: int | None = None
        while True:
            self._mark_active()
            request = ReportRequest(after, timeout_ms=POLL_MS)
            newest = (await session.ask(request, ReportAnswer, POLL_MS / 1000 + GRACE_S)).report
            self._attempts.worked()
            self._store(newest)
            after = newest.revision

    def _store(self, newest: Report) -> None:
        shared = self._shared
        if not shared.connected:
            logger.info("connected to the daemon on %s (version %s)", newest.node, newest.agent_version)
        changed = newest != shared.report or not shared.connected
        shared.report = newest
        shared.connected = True
        if changed:
            shared.changed.notify()
