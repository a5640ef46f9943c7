"""A fake heartbeat daemon for kube-sync. It accepts every configuration, and reports the states that are set."""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from vyos_api import __version__
from vyos_api.agent import node_config
from vyos_api.keys.key_set import KeySet


class Daemon:
    """A daemon on a control socket. `life` is one run of it; `running` keeps its configurations between runs."""

    def __init__(self, path: Path, node: str = "node1") -> None:
        self.path = path
        self.node = node
        self.running: dict[str, node_config.NodeConfig] = {}
        self.requests: list[dict[str, Any]] = []
        """Every `configure` request that the daemon received and that had the keys of all clusters."""
        self.waiting: list[dict[str, Any]] = []
        """The other requests."""
        self.refuse: dict[str, str] = {}
        """By cluster: the message with which its configuration is rejected."""
        self.takes = asyncio.Event()
        """While this is cleared, the daemon neither applies nor answers `configure` requests."""
        self.takes.set()
        self.responds = asyncio.Event()
        """While this is cleared, the daemon hangs: its connections stay open, but it answers no request."""
        self.responds.set()
        self.groups: dict[tuple[str, str], dict[str, Any]] = {}
        """By (cluster, group): the differences from a standby that knows no owner."""
        self.listed_units: dict[str, list[str]] = {}
        self._revision = 0
        self._changed = asyncio.Condition()
        self._instance = ""
        self._refused: list[dict[str, Any]] = []

    @contextlib.asynccontextmanager
    async def life(self) -> AsyncIterator[Daemon]:
        """Run the daemon and serve the control socket."""
        self._instance = secrets.token_hex(4)
        self._revision = 1
        handlers: set[asyncio.Task[Any]] = set()

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.current_task()
            assert task is not None
            handlers.add(task)
            try:
                while line := await reader.readline():
                    reply = await self._answer(json.loads(line))
                    await self.responds.wait()
                    writer.write(json.dumps(reply).encode() + b"\n")
                    await writer.drain()
            except (OSError, asyncio.CancelledError):
                pass
            finally:
                writer.close()
                with contextlib.suppress(OSError):
                    await writer.wait_closed()

        self.path.unlink(missing_ok=True)
        server = await asyncio.start_unix_server(serve, str(self.path), limit=1 << 20)
        try:
            yield self
        finally:
            await asyncio.sleep(0.01)  # a connection that was just accepted gets its handler first
            server.close()
            for task in handlers:
                task.cancel()
            await asyncio.gather(*handlers, return_exceptions=True)
            self.path.unlink(missing_ok=True)

    async def own(self, cluster: str, group: str, epoch: int, reason: str = "FirstClaim") -> None:
        """Make this node the owner of a group."""
        await self.becomes(
            cluster,
            group,
            state="Owner",
            owner=self.node,
            epoch=epoch,
            reason=reason,
            addresses=["192.168.0.123/24/eth0"],
        )

    async def becomes(self, cluster: str, group: str, **change: Any) -> None:
        """Change the reported state of a group."""
        self.groups[cluster, group] = {**self.groups.get((cluster, group), {}), **change}
        await self._bump()

    @property
    def generations(self) -> dict[str, int]:
        """Return the generation of each cluster in the last request, or nothing before the first request."""
        return {c["config"]["cluster"]: c["config"]["generation"] for c in self._last_clusters}

    @property
    def claims(self) -> dict[str, dict[str, dict[str, Any]]]:
        """Return the claims of each cluster in the last request, or nothing before the first request."""
        return {c["config"]["cluster"]: c["claims"] for c in self._last_clusters}

    @property
    def _last_clusters(self) -> list[dict[str, Any]]:
        return list(self.requests[-1]["clusters"]) if self.requests else []

    async def _bump(self) -> None:
        async with self._changed:
            self._revision += 1
            self._changed.notify_all()

    async def _answer(self, request: dict[str, Any]) -> dict[str, Any]:
        match request["op"]:
            case "configure":
                return await self._configure(request)
            case "report":
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(request.get("timeoutMs", 0) / 1000), self._changed:
                        await self._changed.wait_for(lambda: self._revision != request.get("after"))
                return {"ok": True, "report": self._report()}
            case other:
                return {"ok": False, "error": f"unknown op {other!r}"}

    async def _configure(self, request: dict[str, Any]) -> dict[str, Any]:
        complete = all(entry["keys"] is not None for entry in request["clusters"])
        (self.requests if complete else self.waiting).append(request)
        await self.takes.wait()
        entries = {
            c["config"]["cluster"]: node_config.from_dict(node_config.NodeConfig, c["config"])
            for c in request["clusters"]
            if c["keys"] is not None and node_config.from_dict(KeySet, c["keys"])
        }
        unchanged = {c["config"]["cluster"] for c in request["clusters"]} & self.running.keys() - entries.keys()
        entries |= {c: self.running[c] for c in unchanged}
        self._refused = [
            {"cluster": c, "generation": entries[c].generation, "message": m}
            for c, m in self.refuse.items()
            if c in entries
        ]
        kept = {c: f for c, f in self.running.items() if c in self.refuse and c in entries}
        before, self.running = self.running, {**{c: f for c, f in entries.items() if c not in self.refuse}, **kept}
        gone = {c for c, f in before.items() if c not in self.running or self.running[c].uid != f.uid}
        self.groups = {key: group for key, group in self.groups.items() if key[0] not in gone}
        await self._bump()
        return {"ok": True, "refused": self._refused}

    def _report(self) -> dict[str, Any]:
        return {
            "revision": self._revision,
            "node": self.node,
            "agentVersion": __version__,
            "instance": self._instance,
            "clusters": [self._cluster(f) for f in self.running.values()],
            "refused": self._refused,
            "listedUnits": self.listed_units,
        }

    def _cluster(self, config: node_config.NodeConfig) -> dict[str, Any]:
        return {
            "cluster": config.cluster,
            "uid": config.uid,
            "generation": config.generation,
            "groups": [
                {
                    "name": g.name,
                    "state": "Standby",
                    "owner": None,
                    "epoch": 0,
                    "sinceMs": 1_790_000_000_000,
                    "reason": None,
                    "addresses": [],
                    "services": [],
                    **self.groups.get((config.cluster, g.name), {}),
                }
                for g in config.groups
                if self.node in g.members
            ],
            "peers": {"ready": 1, "all": 1},
            "monitors": {"ready": 0, "all": 0},
            "interfaces": {"ready": 1, "all": 1},
            "deviations": [],
            "drops": {},
        }
