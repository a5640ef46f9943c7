"""Build members' answers to `status`, and serve them on a control socket."""

from __future__ import annotations

import contextlib
import json
import socketserver
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from vyos_api.agent.control_protocol import ClusterReport, Count, GroupReport, Report, ReportAnswer, StatusAnswer
from vyos_cluster.views.explanation import Explanation

IPSEC = ("192.168.0.123/24/eth0", "ipsec.service")
MONITOR = "192.0.2.254"


def row(name: str, state: str | None, **changes: Any) -> dict[str, Any]:
    """Return one member with the criteria by which candidates are ranked."""
    heard = state is not None
    built = {"name": name, "state": state, "rank": 0, "candidate": heard, "ready": heard, "monitors": None}
    return built | changes


def group(owner: str | None, *rows: dict[str, Any], state: str = "Owner", **changes: Any) -> dict[str, Any]:
    """Return one group, which its owner serves. Its members are preferred in the given order."""
    built: dict[str, Any] = {
        "name": "cluster",
        "state": state,
        "owner": owner,
        "epoch": 7,
        "sinceMs": 1_790_000_000_000,
        "reason": "PeerDead",
        "serviceState": None,
        "handover": None,
        "members": [r["name"] for r in rows],
        "maintenance": [],
        "failbackMs": None,
        "resources": list(IPSEC),
        "monitors": {MONITOR: True},
        "waits": [],
        "candidates": [{**r, "rank": i} for i, r in enumerate(rows)],
    }
    built |= changes
    running = {
        "addresses": [text for text in built["resources"] if "/" in text],
        "services": [text for text in built["resources"] if "/" not in text],
    }
    return running | built


def status(
    node: str,
    *groups: dict[str, Any],
    problems: Sequence[dict[str, Any]] = (),
    refused: Sequence[dict[str, Any]] = (),
    **peers: str,
) -> dict[str, Any]:
    """Return an answer to `status`. Peers are given as name=state: Alive, Dead, Unheard …"""
    reported = [{"name": name, "state": state, "links": ["eth0"][: state == "Alive"]} for name, state in peers.items()]
    cluster = {
        "cluster": "edge",
        "generation": 1,
        "monitors": {},
        "groups": list(groups),
        "peers": reported,
        "interfaces": {"eth0": True},
        "deviations": [{"sinceMs": 1, **d} for d in problems],
    }
    return {"ok": True, "node": node, "revision": 1, "clusters": [cluster], "refused": list(refused)}


def seen(node: str, *groups: dict[str, Any], **more: Any) -> StatusAnswer:
    """Return the same answer as the commands see it."""
    return msgspec.convert(status(node, *groups, **more), StatusAnswer)


class Daemon:
    """Returns prepared answers on a control socket, and records the requests."""

    def __init__(self, path: Path, answers: Mapping[str, Mapping[str, Any]]) -> None:
        self.path = str(path)
        self.answers = dict(answers)
        self.requests: list[dict[str, Any]] = []
        self.connections = 0

    def answer(self, line: bytes) -> bytes:
        request = json.loads(line)
        self.requests.append(request)
        unknown = {"ok": False, "error": "unknown op"}
        return json.dumps(self.answers.get(request["op"], unknown)).encode() + b"\n"


@contextlib.contextmanager
def daemon(path: Path, **answers: Mapping[str, Any]) -> Iterator[Daemon]:
    """Serve a control socket with these answers while the context is active."""
    built = Daemon(path, answers)

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            built.connections += 1
            for line in self.rfile:
                self.wfile.write(built.answer(line))

    with socketserver.ThreadingUnixStreamServer(str(path), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield built
        finally:
            server.shutdown()
            thread.join()


def explained(status: StatusAnswer) -> Explanation:
    return Explanation(status.node, status.clusters[0], status.clusters[0].groups[0])


def reported(*clusters: ClusterReport, revision: int = 1) -> dict[str, Any]:
    answer: dict[str, Any] = msgspec.to_builtins(ReportAnswer(Report(revision, "R1", "0.1.0", "i", clusters, ())))
    return answer


def owned(owner: str | None, state: str, revision: int = 1) -> dict[str, Any]:
    group = GroupReport("cluster", state, owner, 7, 1, None, (), ())
    none = Count(0, 0)
    return reported(ClusterReport("edge", "uid", 1, (group,), none, none, none, ()), revision=revision)
