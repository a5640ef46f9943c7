"""A real Prometheus scrapes real processes, loads the alert rules, and answers every query of the dashboard."""

from __future__ import annotations

import math
import re
import signal
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from chart import board, stack
from chart.helm import CHART, ROOT
from chart.stack import DEAD_S, KEEPALIVE_S, Prometheus, Stack
from testbed import netns
from testbed.apiserver import ApiServer
from testbed.lan.waiting import wait
from vyos_agent.core import wire
from vyos_agent.core.model import Keyring
from vyos_agent.daemon.config import resolve
from vyos_agent.kube_sync import metrics
from vyos_agent.metrics import daemon_page

pytestmark = [
    pytest.mark.apiserver,
    pytest.mark.netns,
]
WINDOW = "20s"
"""The value of $__rate_interval, which Grafana computes from the displayed time range."""
FORGED = 40
SILENT = {"Errors": f"{metrics.API_ERRORS.name}"}
"""Panel and metric of queries that may have no result, because nothing has failed."""


@pytest.fixture(scope="module")
def running(apiserver: ApiServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    with stack.stack(apiserver, tmp_path_factory.mktemp("stack")) as processes:
        wait(
            lambda: any(f"{daemon_page.ENTRIES.name}{{" in page for page in processes.pages()),
            "the first copy",
            stack.START_S,
        )
        yield processes


@pytest.fixture(scope="module")
def prometheus(running: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    with stack.prometheus(running, CHART / "alerts.yaml", tmp_path_factory.mktemp("prometheus")) as server:
        wait(lambda: len(server.query("up == 1")) == 3, "all three pages to be scraped", stack.START_S)
        yield server


def test_metrics_pages_have_all_documented_and_used_metrics(running: Stack) -> None:
    exported = board.exported(*running.pages())
    problems = [problem for query in board.queries(board.load()) for problem in query.unknown(exported)]
    assert [p for p in problems if f"no {metrics.API_ERRORS.name}" not in p] == []
    rows = re.findall(
        r"^\| `(vyos_cluster_\w+)` \| ([^|]*) \|", (ROOT / "docs/monitoring.md").read_text(), re.MULTILINE
    )
    documented = {name: set(re.findall(r"`(\w+)`", labels)) for name, labels in rows}
    # no monitors, no checks, no quorum rule, no failures
    unused = {
        s.name
        for s in (daemon_page.MONITOR, daemon_page.CHECK, daemon_page.QUORUM, daemon_page.UNSENT, metrics.API_ERRORS)
    }
    unused |= {daemon_page.VOTES.name, daemon_page.NEEDED.name, daemon_page.SYNC_PROBLEM.name, daemon_page.PROBLEM.name}
    unused.add(daemon_page.UPLINK_ADDRESSES.name)
    unused |= {
        s.name
        for s in (daemon_page.GATEWAY_PROBLEM, daemon_page.ARMING, daemon_page.FALSE_TAKEOVERS, daemon_page.SILENCES)
    }
    for name, labels in documented.items():
        sample = next((s for s in (name, f"{name}_count") if s in exported), None)
        assert name in unused or sample is not None, name
        assert sample is None or exported[sample] == labels, name
    plain = {re.sub(r"_(bucket|sum|count|created)$", "", name) for name in exported}
    assert {re.sub("_total$", "", name) for name in plain} <= {re.sub("_total$", "", name) for name in documented}


def test_every_query_of_the_dashboard_is_answered(apiserver: ApiServer, running: Stack, prometheus: Prometheus) -> None:
    _forge(running)
    apiserver.kubectl("annotate", "vyoscluster", stack.NAME, "look=again")  # give the operator something to reconcile
    wanting = {str(q): q for q in board.queries(board.load()) if SILENT.get(q.panel) not in q.metrics}
    assert wanting

    def answered() -> bool:
        for text, query in list(wanting.items()):
            if _numbers(prometheus.query(query.filled(WINDOW))):
                del wanting[text]
        return not wanting

    try:
        wait(answered, "answers", 30.0)
    except AssertionError:
        pytest.fail(f"no answer to {[*wanting]}")
    for query in board.queries(board.load()):
        prometheus.query(query.filled(WINDOW))  # (raises if the query is invalid)


@pytest.mark.e2e_long
def test_dashboard_values_are_correct(running: Stack, prometheus: Prometheus) -> None:
    by_panel = {query.panel: query for query in board.queries(board.load()) if query.panel != "Reconcile time"}

    def shown(panel: str) -> list[dict[str, Any]]:
        return prometheus.query(by_panel[panel].filled(WINDOW))

    owners = {f["metric"]["instance"]: f["value"][1] for f in shown("Owners")}  # (the fixture waits for a scrape)
    assert owners == {f"127.0.0.1:{running.agents['r1']}": "1", f"127.0.0.1:{running.agents['r2']}": "0"}

    def gaps() -> dict[tuple[str, str], float]:
        samples = shown("Longest gaps (99 of 100 are shorter)")
        read = {(f["metric"]["vyoscluster"], f["metric"]["peer"]): float(f["value"][1]) for f in samples}
        return {key: value for key, value in read.items() if not math.isnan(value)}

    wait(lambda: gaps().keys() == {(stack.NAME, "r1"), (stack.NAME, "r2")}, "both to hear each other twice")
    assert all(KEEPALIVE_S / 2 < value < DEAD_S for value in gaps().values())
    (mean,) = prometheus.query(f"sum({daemon_page.GAPS.name}_sum) / sum({daemon_page.GAPS.name}_count)")
    assert KEEPALIVE_S / 2 < float(mean["value"][1]) < 2 * KEEPALIVE_S


@pytest.mark.e2e_long
def test_alert_rules_load_and_none_fires_for_a_healthy_cluster(running: Stack, prometheus: Prometheus) -> None:
    def rules() -> list[dict[str, Any]]:
        return [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]

    wait(lambda: all(rule["health"] != "unknown" for rule in rules()), "every rule to be judged once")
    assert {rule["name"]: rule.get("lastError", "") for rule in rules() if rule["health"] != "ok"} == {}
    assert len(rules()) == (CHART / "alerts.yaml").read_text().count("- alert:")
    assert {rule["name"] for rule in rules() if rule["state"] == "firing"} <= {"VyosClusterBadTag"}
    _forge(running)
    wait(lambda: "VyosClusterBadTag" in _firing(prometheus), "the alert about forged frames", 30.0)
    (alert,) = (a for a in prometheus.ask("alerts")["alerts"] if a["labels"]["alertname"] == "VyosClusterBadTag")
    assert alert["labels"]["instance"] == f"127.0.0.1:{running.agents['r1']}"
    assert stack.NAME in alert["annotations"]["summary"]


@pytest.mark.e2e_long
def test_takeover_is_counted_with_its_reason(running: Stack, prometheus: Prometheus) -> None:
    """This test is the last one, because it stops a router. The first move with a new reason is a new series."""
    running.lan["r1"].end(signal.SIGKILL)
    (query,) = (query for query in board.queries(board.load()) if query.panel == "Transitions")

    def moves() -> dict[tuple[str, str], float]:
        samples = prometheus.query(query.filled("5s"))
        return {(f["metric"]["state"], f["metric"]["reason"]): float(f["value"][1]) for f in samples}

    wait(lambda: moves().get(("Owner", "PeerDead"), 0) >= 1, "the move and its reason", 30.0)
    down = f'vyos_cluster_agent_up{{instance="127.0.0.1:{running.agents["r1"]}"}} == 0'
    wait(lambda: prometheus.query(down), "the daemon to be reported as down")


def _firing(prometheus: Prometheus) -> set[str]:
    return {a["labels"]["alertname"] for a in prometheus.ask("alerts")["alerts"] if a["state"] == "firing"}


def _numbers(samples: list[dict[str, Any]]) -> list[float]:
    return [value for value in (float(f["value"][1]) for f in samples) if not math.isnan(value)]


def _forge(running: Stack) -> None:
    """Send frames for the cluster that are sealed with another key, from r2's network, so that r1 receives them."""
    (name,) = (c["cluster"] for c in _clusters(running))
    beat = wire.Frame(1, 1, 1, 3000, 200, 1, False, False, 0, (), ())
    data = wire.seal(beat, resolve.cluster_id(name), Keyring(1, {1: bytes(32)}))
    place = running.lan["r2"].place
    with netns.within(place, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as sender:
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton("192.168.0.12"))
        for _ in range(FORGED):
            sender.sendto(data, ("239.251.252.253", 694))


def _clusters(running: Stack) -> list[dict[str, Any]]:
    answer = running.lan["r1"].ask("report")
    assert answer is not None
    clusters: list[dict[str, Any]] = answer["report"]["clusters"]
    return clusters
