"""Run a daemon in this process, and call the handlers of its control socket; build its `configure` requests."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import msgspec

from daemon.support import values
from testbed.lan.waiting import TIMEOUT_S
from vyos_agent.daemon.control import server
from vyos_agent.daemon.control.handlers import handlers
from vyos_agent.daemon.control.server import RequestError
from vyos_agent.daemon.daemon import Daemon
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.state_store import StateStore

SECOND_UID = "11111111-2222-3333-4444-555555555555"
ALONE = {"keepalive_ms": 50, "dead_ms": 300, "init_dead_ms": 300}
"""Short intervals for a member without peers, which claims its groups after initDeadInterval."""
REST_MS = 8 * ALONE["keepalive_ms"]


def first(**changes: Any) -> dict[str, Any]:
    return values.entry(values.config("r1", **{**ALONE, **changes}))


def second(address: str = "192.168.0.200/24/eth0", **changes: Any) -> dict[str, Any]:
    config = values.config("r1", values.group("g2", address), cluster="second", uid=SECOND_UID, **ALONE)
    return values.entry(msgspec.structs.replace(config, **changes))


class Desk:
    """A daemon in this process, used through the handlers of its control socket."""

    def __init__(self, directory: Path, hooks: Path | None = None, services: HostServices | None = None) -> None:
        """Create a daemon. With `hooks`, it runs the hooks itself, as on a router without Kubernetes."""
        self.daemon = Daemon("r1", StateStore(directory), keep_configs=hooks is None, hooks=hooks, services=services)
        self.restarts: list[None] = []
        self.handlers = handlers(self.daemon, file=None, restart=self._restart)

    async def _restart(self) -> None:
        self.restarts.append(None)

    async def ask(self, op: str, **fields: Any) -> dict[str, Any]:
        """Return the answer without its `ok`. Raises RequestError for a refusal."""
        answer = await server.answer(self.handlers, json.dumps({"op": op, **fields}).encode())
        found: dict[str, Any] = json.loads(msgspec.json.encode(answer))
        if not found.pop("ok"):
            raise RequestError(found["error"])
        return found

    async def configure(self, *entries: Any) -> list[str]:
        answer = await self.ask("configure", clusters=list(entries))
        return [f"{r['cluster']}@{r['generation']}: {r['message']}" for r in answer["refused"]]

    async def report(self, **fields: Any) -> dict[str, Any]:
        report: dict[str, Any] = (await self.ask("report", **fields))["report"]
        return report

    async def clusters(self) -> dict[str, Any]:
        return {c["cluster"]: c for c in (await self.report())["clusters"]}

    def served(self) -> list[str]:
        """Return the names of the daemon's clusters, including those that are starting or stopping."""
        return [history.cluster for history in self.daemon.reports.history(None)]

    async def reports(self, met: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        """Wait until the report meets a condition, and return it."""
        async with asyncio.timeout(TIMEOUT_S):
            revision = None
            while not met(report := await self.report(after=revision, timeoutMs=5000)):
                revision = report["revision"]
            return report

    async def rests(self) -> int:
        """Wait until the report does not change for some renewals, and return its revision."""
        async with asyncio.timeout(TIMEOUT_S):
            revision = (await self.report())["revision"]
            while (newer := (await self.report(after=revision, timeoutMs=REST_MS))["revision"]) != revision:
                revision = newer
            return int(revision)

    async def owns(self, *names: str) -> None:
        """Wait until the daemon owns every group of these clusters and has added their addresses."""

        def owned(report: dict[str, Any]) -> bool:
            groups_by_cluster = {c["cluster"]: c["groups"] for c in report["clusters"]}
            return all(
                g["state"] == "Owner" and g["addresses"]
                for n in names
                for g in groups_by_cluster.get(n, [{"state": ""}])
            )

        await self.reports(owned)


@contextlib.asynccontextmanager
async def at_work(
    directory: Path, hooks: Path | None = None, services: HostServices | None = None
) -> AsyncIterator[Desk]:
    desk = Desk(directory, hooks, services)
    desk.daemon.start()
    try:
        yield desk
    finally:
        await desk.daemon.stop()
