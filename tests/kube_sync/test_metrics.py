"""The metrics page of kube-sync: the daemon's metrics and its own, also without a daemon."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import pytest
from prometheus_client.parser import text_string_to_metric_families

from kube_sync.fakes import FakeApi, documented_metrics
from testbed.fake_daemon import Daemon
from testbed.lan.waiting import until
from testbed.ports import reserve_port
from vyos_agent.kube_sync import metrics
from vyos_agent.kube_sync.api.kube_client import Api, Counts
from vyos_agent.kube_sync.app import KubeSync
from vyos_agent.kube_sync.settings import Settings
from vyos_agent.kube_sync.state import SharedState
from vyos_agent.metrics import daemon_page
from vyos_api import __version__
from vyos_operator import metrics as operators

DOCUMENT = Path(__file__).parents[2] / "docs/monitoring.md"


@contextlib.asynccontextmanager
async def answering(path: Path, answer: dict[str, Any]) -> AsyncIterator[None]:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        assert json.loads(await reader.readline()) == {"op": "metrics"}
        writer.write(json.dumps(answer).encode() + b"\n")
        await writer.drain()
        writer.close()

    async with await asyncio.start_unix_server(serve, str(path)):
        yield


async def page(path: Path, shared: SharedState | None = None, counts: Counts | None = None) -> dict[str, float]:
    """Return the samples of the page by name and labels, of which `vyoscluster` is the first."""
    text = (await metrics.MetricsPage(str(path), shared or SharedState(), counts or Counts()).page()).decode()
    samples = {}
    for family in text_string_to_metric_families(text):
        for s in family.samples:
            labels = sorted(s.labels, key=lambda label: label != "vyoscluster")
            samples[s.name + ("{" + ",".join(map(s.labels.get, labels)) + "}" if labels else "")] = s.value
    return samples


async def test_documented_answer_is_converted(tmp_path: Path) -> None:
    path = tmp_path / "control.sock"
    async with answering(path, documented_metrics()):
        samples = await page(path)
    assert samples["vyos_cluster_agent_up"] == 1
    assert samples[f"vyos_cluster_agent_info{{{__version__}}}"] == 1
    assert samples["vyos_cluster_agent_loop_lag_seconds"] == 0.0004
    assert samples["vyos_cluster_group_owning{edge,cluster}"] == 1
    assert samples["vyos_cluster_group_state{edge,cluster,Owner}"] == 1
    assert samples["vyos_cluster_group_epoch{edge,cluster}"] == 7
    assert samples["vyos_cluster_group_addresses{edge,cluster}"] == 1
    assert samples["vyos_cluster_peer_state{edge,node2,Alive}"] == 1
    assert samples["vyos_cluster_check_passes{edge,web,cluster}"] == 1
    assert samples["vyos_cluster_quorum{edge}"] == 1
    assert samples["vyos_cluster_fast_takeover_state{edge,Armed}"] == 1
    assert samples["vyos_cluster_false_takeovers_total{edge}"] == 0
    assert samples["vyos_cluster_owner_silence_seconds_bucket{edge,0.002}"] == 9004
    assert (samples["vyos_cluster_votes{edge}"], samples["vyos_cluster_votes_needed{edge}"]) == (2, 2)
    assert samples["vyos_cluster_transitions_total{edge,cluster,PeerDead,Owner}"] == 1
    assert samples["vyos_cluster_frames_dropped_total{edge,BadTag}"] == 12
    assert samples["vyos_cluster_send_errors_total{edge,ENETUNREACH,multicast}"] == 3
    assert not [name for name in samples if "monitor_reachable" in name], (
        "a monitor without a verdict must have no sample"
    )


async def test_heartbeat_gaps_are_a_histogram(tmp_path: Path) -> None:
    path = tmp_path / "control.sock"
    async with answering(path, documented_metrics()):
        samples = await page(path)
    gap = "vyos_cluster_heartbeat_gap_seconds"
    bounds = ("0.015", "0.03", "0.075", "0.15", "0.3", "0.75", "1.5", "3.0", "7.5", "15.0", "30.0", "+Inf")
    counts = (0, 0, 0, 9, 249, 250, 250, 250, 250, 250, 250, 250)
    expected: dict[str, float] = {f"{gap}_bucket{{edge,{le},node2}}": n for le, n in zip(bounds, counts, strict=True)}
    expected |= {f"{gap}_sum{{edge,node2}}": 49.8, f"{gap}_count{{edge,node2}}": 250}
    assert {name: value for name, value in samples.items() if name.startswith(gap)} == expected


async def test_own_metrics_of_kube_sync(tmp_path: Path) -> None:
    counts = Counts(writes=4, success_s=1_790_000_000.5)
    counts.errors.update(["409", "none", "none"])
    samples = await page(tmp_path / "nobody", SharedState(connected=True), counts)
    assert samples == {
        "vyos_cluster_agent_up": 0,
        "vyos_cluster_kube_sync_connected": 1,
        "vyos_cluster_kube_sync_api_errors_total{409}": 1,
        "vyos_cluster_kube_sync_api_errors_total{none}": 2,
        "vyos_cluster_kube_sync_status_writes_total": 4,
        "vyos_cluster_kube_sync_api_success_timestamp_seconds": 1_790_000_000.5,
    }


async def test_invalid_answer_counts_as_daemon_down(tmp_path: Path) -> None:
    for number, answer in enumerate(({"ok": False, "error": "unknown op"}, {"ok": True, "metrics": {"clusters": 1}})):
        async with answering(tmp_path / str(number), answer):
            assert (await page(tmp_path / str(number)))["vyos_cluster_agent_up"] == 0


def test_exported_metrics_match_the_documentation() -> None:
    series = [s for s in (vars(daemon_page) | vars(metrics)).values() if isinstance(s, daemon_page.Series)]
    known = {s.name: s.labels for s in series}
    known |= {
        operators.SECONDS: (),
        operators.ERRORS: (),
        operators.CLUSTERS: ("condition", "status"),
        operators.LEADER: (),
        operators.PAUSED: (),
        operators.MISLABELED: (),
        operators.SERVICES: ("state",),
    }
    assert len(known) == len(series) + 7
    rows = re.findall(r"^\| `(vyos_cluster_\w+)` \| ([^|]*) \| (.*) \|$", DOCUMENT.read_text(), re.MULTILINE)
    assert {name: tuple(re.findall(r"`(\w+)`", labels)) for name, labels, _ in rows} == known
    texts = {name: text.replace("`", "") for name, _, text in rows}
    assert {s.name: s.text for s in series} == {s.name: texts[s.name] for s in series}


async def test_metrics_are_served_on_both_addresses(tmp_path: Path) -> None:
    health = reserve_port()
    opened = reserve_port()
    daemon = Daemon(tmp_path / "control.sock")
    settings = Settings("node1", "agents", str(daemon.path), health, metrics_address="127.0.0.2", metrics_port=opened)

    async def get(address: str, port: int, path: str) -> str:
        reader, writer = await asyncio.open_connection(address, port)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        answer = (await reader.read()).decode()
        writer.close()
        return answer

    async with daemon.life():
        agent = KubeSync(settings, cast(Api, FakeApi()))
        task = asyncio.create_task(agent.run(asyncio.Event()))
        try:
            await until(lambda: agent.shared.connected)
            for address, port in (("127.0.0.1", health), ("127.0.0.2", opened)):
                answer = await get(address, port, "/metrics")
                assert answer.startswith("HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4")
                assert "\nvyos_cluster_kube_sync_connected 1.0\n" in answer
            assert (await get("127.0.0.2", opened, "/healthz")).startswith("HTTP/1.1 404 "), (
                "the health probe must not be reachable from the LAN"
            )
            with pytest.raises(ConnectionRefusedError):
                await get("127.0.0.2", health, "/readyz")
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
