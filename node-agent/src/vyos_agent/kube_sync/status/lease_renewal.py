"""Renew this node's Lease as long as its status entries are up to date (docs/decisions/0020-agent-leases.md).

A dead agent cannot correct its entries. When its Lease expires, the operator reports the member as unknown. The
operator also takes a renewal as proof that the daemon runs, so the daemon must respond just before each one.
"""

from __future__ import annotations

import asyncio
import contextlib
import http
import logging
from collections.abc import Callable

from vyos_agent import control_client
from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem
from vyos_agent.kube_sync.state import Attempts, SharedState
from vyos_api import limits
from vyos_api.agent.control_protocol import ReportAnswer, ReportRequest

logger = logging.getLogger(__name__)

RENEW_S = limits.AGENT_LEASE_S / 4
RETRY_S = 2


async def run(shared: SharedState, api: Api, node: str, socket: str, can_publish: Callable[[], bool]) -> None:
    """Renew until cancelled. A node that is a member of no cluster sends no request."""
    attempts = Attempts(logger, "cannot renew the Lease, so this member will be reported as unknown")
    while True:
        if not (shared.configs and shared.connected and can_publish()):
            await shared.changed.wait(shared.changed.version, RETRY_S * 1000)
            continue
        wait_s = RENEW_S
        try:
            # `shared.connected` is not enough: the long poll for reports notices a hung daemon only after 40 s.
            with contextlib.closing(control_client.AsyncSession(socket)) as session:
                await session.ask(ReportRequest(), ReportAnswer)
            await api.renew_agent_lease(node)
            attempts.worked()
        except control_client.ControlError as error:
            attempts.failed(error)
            wait_s = RETRY_S
        except ApiProblem as problem:
            if problem.status != http.HTTPStatus.NOT_FOUND:  # the Lease exists only after the first report
                attempts.failed(problem)
                wait_s = RETRY_S
        await asyncio.sleep(wait_s)
