"""PodMonitors and alert rules: off by default, limited to existing metrics, and firing at the right time."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from chart.helm import AGENT_NAMESPACE, CHART, RELEASE_NAMESPACE, ROOT, one, render
from testbed.programs import packages
from vyos_agent.kube_sync import metrics
from vyos_agent.metrics import daemon_page
from vyos_operator import metrics as operators

RULES = CHART / "alerts.yaml"
MONITORED = "--set=metrics.podMonitor.enabled=true"


def alerts() -> dict[str, dict[str, Any]]:
    (group,) = yaml.safe_load(RULES.read_text())["groups"]
    return {rule["alert"]: rule for rule in group["rules"]}


def test_alerts_use_only_existing_metrics_and_labels() -> None:
    known = {
        s.name: set(s.labels) for s in (vars(daemon_page) | vars(metrics)).values() if isinstance(s, daemon_page.Series)
    }
    known |= {operators.ERRORS: set(), operators.LEADER: set(), operators.CLUSTERS: {"condition", "status"}}
    known |= {operators.PAUSED: set(), operators.SERVICES: {"state"}}
    for name, rule in alerts().items():
        used = re.findall(r"vyos_cluster_\w+", rule["expr"])
        assert used, name
        assert set(used) <= set(known), name
        labels = set(re.findall(r"\$labels\.(\w+)", rule["annotations"]["summary"]))
        assert labels <= {"instance", "cluster"}.union(*(known[metric] for metric in used)), name


def test_every_alert_is_documented() -> None:
    documented = re.findall(r"^\| `(VyosCluster\w+)` \|", (ROOT / "docs/monitoring.md").read_text(), re.MULTILINE)
    assert documented == list(alerts())


def test_every_alert_waits_as_long_as_its_documentation_says() -> None:
    table = re.findall(r"^\| `(VyosCluster\w+)` \|(.*)", (ROOT / "docs/monitoring.md").read_text(), re.MULTILINE)
    documented = {name: f"{wait[1]}m" for name, text in table if (wait := re.search(r"for (\d+) minute", text))}
    documented.pop("VyosClusterFlapping")  # its row says for how long a daemon must have been scraped
    assert documented == {name: rule["for"] for name, rule in alerts().items() if "for" in rule}


@pytest.mark.apiserver
def test_monitoring_objects_are_off_by_default() -> None:
    assert not [o for o in render() if o["apiVersion"].startswith("monitoring.coreos.com")]
    assert "METRICS_ADDRESS" not in str(render())


@pytest.mark.apiserver
def test_pod_monitors_select_the_pods_and_ports() -> None:
    objects = render(MONITORED)
    for kind, monitor, namespace in (
        ("DaemonSet", "vyos-cluster-agent", AGENT_NAMESPACE),
        ("Deployment", "vyos-cluster-operator", RELEASE_NAMESPACE),
    ):
        pod_monitor, pod = one(objects, "PodMonitor", monitor), one(objects, kind)["spec"]["template"]
        assert pod_monitor["metadata"]["namespace"] == namespace
        assert pod_monitor["spec"]["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
        (endpoint,) = pod_monitor["spec"]["podMetricsEndpoints"]
        ports = {p["name"] for c in pod["spec"]["containers"] for p in c.get("ports", ())}
        assert endpoint["port"] in ports


@pytest.mark.apiserver
def test_prometheus_rule_contains_the_rules() -> None:
    rendered = one(render("--set=metrics.rules.enabled=true"), "PrometheusRule")
    assert rendered["spec"] == yaml.safe_load(RULES.read_text())


def local_service(check: str = "Service default/web", **members: tuple[str, str]) -> dict[str, str]:
    """Return the series of members, each given by whether it owns the group, and whether it passes the check."""
    series = {}
    for instance, (owning, passes) in members.items():
        labels = f'vyoscluster="c",group="g",instance="{instance}"'
        series[f"vyos_cluster_group_owning{{{labels}}}"] = owning
        series[f'vyos_cluster_check_passes{{{labels},check="{check}"}}'] = passes
    return series


CASES: dict[str, tuple[dict[str, str], dict[str, str]]] = {
    "VyosClusterNoOwner": (
        {'vyos_cluster_group_owning{vyoscluster="c",group="g",instance="a"}': "0x40"},
        {'vyos_cluster_group_owning{vyoscluster="c",group="g",instance="a"}': "1x40"},
    ),
    "VyosClusterSplitBrain": (
        {f'vyos_cluster_group_addresses{{vyoscluster="c",group="g",instance="{i}"}}': "1x40" for i in "ab"},
        {
            f'vyos_cluster_group_addresses{{vyoscluster="c",group="g",instance="{i}"}}': f"{n}x40"
            for i, n in ("a1", "b0")
        },
    ),
    "VyosClusterAgentSilent": (
        {'vyos_cluster_agent_up{instance="a"}': "0x40"},
        {'vyos_cluster_agent_up{instance="a"}': "1x40"},
    ),
    "VyosClusterPeerDead": (
        {'vyos_cluster_peer_state{vyoscluster="c",peer="p",state="Dead",instance="a"}': "1x40"},
        {'vyos_cluster_peer_state{vyoscluster="c",peer="p",state="Left",instance="a"}': "1x40"},
    ),
    "VyosClusterPeerLeft": (
        {'vyos_cluster_peer_state{vyoscluster="c",peer="p",state="Left",instance="a"}': "1x40"},
        {'vyos_cluster_peer_state{vyoscluster="c",peer="p",state="Left",instance="a"}': "_x27 1x3"},
    ),
    "VyosClusterConfigurationRejected": (
        {'vyos_cluster_agent_refused_configurations{instance="a"}': "1x40"},
        {'vyos_cluster_agent_refused_configurations{instance="a"}': "0x40"},
    ),
    "VyosClusterNoQuorum": (
        {'vyos_cluster_quorum{vyoscluster="c",instance="a"}': "0x40"},
        {'vyos_cluster_quorum{vyoscluster="c",instance="a"}': "1x40"},
    ),
    "VyosClusterRouteRefused": (
        {'vyos_cluster_routing_refused{vyoscluster="c",group="g",instance="a"}': "1x40"},
        {'vyos_cluster_routing_refused{vyoscluster="c",group="g",instance="a"}': "0x40"},
    ),
    "VyosClusterNotFailoverReady": (
        {'vyos_cluster_failover_problem{vyoscluster="c",group="g",reason="NotInSync",instance="a"}': "1x40"},
        {'vyos_cluster_failover_problem{vyoscluster="c",group="g",reason="NotInSync",instance="a"}': "1 stale"},
    ),
    "VyosClusterServiceDown": (
        local_service(a=("1x40", "0x40"), b=("0x40", "0x40")),
        local_service(a=("1x40", "1x40"), b=("0x40", "0x40")),
    ),
    "VyosClusterBadTag": (
        {'vyos_cluster_frames_dropped_total{vyoscluster="c",reason="BadTag",instance="a"}': "0+5x40"},
        {'vyos_cluster_frames_dropped_total{vyoscluster="c",reason="Old",instance="a"}': "0+5x40"},
    ),
    "VyosClusterFlapping": (
        {'vyos_cluster_transitions_total{vyoscluster="c",group="g",state="Owner",reason="PeerDead"}': "0+1x40"},
        {'vyos_cluster_transitions_total{vyoscluster="c",group="g",state="Owner",reason="PeerDead"}': "1x40"},
    ),
    "VyosClusterLoopLag": (
        {'vyos_cluster_agent_loop_lag_seconds{instance="a"}': "0.2x40"},
        {'vyos_cluster_agent_loop_lag_seconds{instance="a"}': "0.02x40"},
    ),
    "VyosClusterAgentWeak": (
        {'vyos_cluster_agent_problem{instance="a",reason="Throttled"}': "1x40"},
        {'vyos_cluster_agent_up{instance="a"}': "1x40"},
    ),
    "VyosClusterNotAccepted": (
        {'vyos_cluster_operator_clusters{condition="Accepted",status="False",instance="a"}': "1x40"},
        {'vyos_cluster_operator_clusters{condition="Accepted",status="False",instance="a"}': "0x40"},
    ),
    "VyosClusterServiceRefused": (
        {'vyos_cluster_operator_services{state="Refused",instance="a"}': "1x40"},
        {
            'vyos_cluster_operator_services{state="Served",instance="a"}': "1x40",
            'vyos_cluster_operator_services{state="Pending",instance="a"}': "1x40",
            'vyos_cluster_operator_services{state="Refused",instance="a"}': "0x26 1x13",  # for only 3 minutes
        },
    ),
    "VyosClusterUnavailable": (
        {
            'vyos_cluster_operator_clusters{condition="Available",status="True",instance="a"}': "3x40",
            'vyos_cluster_operator_clusters{condition="Available",status="False",instance="a"}': "0x40",
            'vyos_cluster_operator_clusters{condition="Available",status="Unknown",instance="a"}': "1x40",
        },
        {
            'vyos_cluster_operator_clusters{condition="Available",status="True",instance="a"}': "3x40",
            'vyos_cluster_operator_clusters{condition="Available",status="False",instance="a"}': "0x40",
            'vyos_cluster_operator_clusters{condition="Available",status="Unknown",instance="a"}': "0x40",
            'vyos_cluster_operator_clusters{condition="Verified",status="False",instance="a"}': "3x40",
        },
    ),
    "VyosClusterNotProgrammed": (
        {'vyos_cluster_operator_clusters{condition="Programmed",status="False"}': "1x40"},
        {
            'vyos_cluster_operator_clusters{condition="Programmed",status="False"}': "1x40",
            "vyos_cluster_operator_paused_clusters": "1x40",
        },
    ),
    "VyosClusterNotVerified": (
        {'vyos_cluster_operator_clusters{condition="Verified",status="False"}': "1x40"},
        {'vyos_cluster_operator_clusters{condition="Verified",status="True"}': "1x40"},
    ),
    "VyosClusterFailoverAtRisk": (
        {'vyos_cluster_operator_clusters{condition="FailoverReady",status="Unknown"}': "1x40"},
        {'vyos_cluster_operator_clusters{condition="FailoverReady",status="True"}': "1x40"},
    ),
    "VyosClusterFastTakeoverDisarmed": (
        {'vyos_cluster_operator_clusters{condition="FastTakeoverArmed",status="False"}': "1x40"},
        {'vyos_cluster_operator_clusters{condition="FastTakeoverArmed",status="False"}': "1 0x39"},
    ),
    "VyosClusterFalseTakeover": (
        {'vyos_cluster_false_takeovers_total{vyoscluster="c",instance="a"}': "0+1x40"},
        {'vyos_cluster_false_takeovers_total{vyoscluster="c",instance="a"}': "1x40"},
    ),
    "VyosClusterDegraded": (
        {'vyos_cluster_operator_clusters{condition="Degraded",status="True"}': "1x40"},
        {'vyos_cluster_operator_clusters{condition="Degraded",status="False"}': "1x40"},
    ),
    "VyosClusterOperatorErrors": (
        {'vyos_cluster_operator_reconcile_errors_total{instance="a"}': "0+2x40"},
        {'vyos_cluster_operator_reconcile_errors_total{instance="a"}': "2x40"},
    ),
    "VyosClusterOperatorNoLeader": (
        {f'vyos_cluster_operator_leader{{instance="{pod}"}}': "0x40" for pod in "ab"},
        {'vyos_cluster_operator_leader{instance="a"}': "0x40", 'vyos_cluster_operator_leader{instance="b"}': "1x40"},
    ),
}


def test_every_alert_has_a_test_case() -> None:
    assert list(CASES) == list(alerts())


@pytest.mark.apiserver  # the fixture also installs promtool
def test_single_unavailable_cluster_fires_the_alert(tmp_path: Path) -> None:
    """The alert fires after two minutes of False or Unknown, because a new cluster is unavailable at first."""
    series = 'vyos_cluster_operator_clusters{{condition="Available",status="{}"}}'
    for status in ("False", "Unknown"):
        given = {series.format("True"): "9x40", series.format(status): "0x9 1x10 0x20"}
        check_alert(
            "VyosClusterUnavailable", [(given, at, at == "13m") for at in ("9m", "11m", "13m", "21m")], tmp_path
        )


@pytest.mark.apiserver
@pytest.mark.parametrize("name", CASES)
def test_alert_fires_only_under_its_condition(name: str, tmp_path: Path) -> None:
    fires, rests = CASES[name]
    check_alert(name, [(fires, "30m", True), (rests, "30m", False)], tmp_path)


@pytest.mark.apiserver
def test_service_is_down_after_five_minutes_without_a_pod_on_any_owner(tmp_path: Path) -> None:
    moved = local_service(a=("1x2 0x20", "0x23"), b=("0x2 1x20", "0x23"))
    cases = [(moved, "4m", False), (moved, "5m", True)]
    # Every other scrape falls between the end of the owner's pod and the move.
    deploys = local_service(
        a=("1 1 0 0 " * 4 + "1", "1 0 0 1 " * 4 + "1"), b=("0 0 1 1 " * 4 + "0", "0 1 1 0 " * 4 + "0")
    )
    cases += [(deploys, at, False) for at in ("13m", "14m", "15m")]
    cases += [(local_service(check, a=("1x20", "0x20")), "10m", False) for check in ("web", "kube-proxy health")]
    check_alert("VyosClusterServiceDown", cases, tmp_path)


def first_moves(instances: str, minutes: str) -> dict[str, str]:
    """Return series in which each move is the first one with its reason and member: a new counter that starts at 1."""
    reasons = ("PeerDead", "PeerLeft", "Failback")
    series = {f'vyos_cluster_agent_up{{instance="{i}"}}': minutes.format(gone=0) for i in instances}
    moves = [(i, reason) for reason in reasons for i in instances]
    for number, (instance, reason) in enumerate(moves[:5]):
        labels = f'vyoscluster="c",group="g",state="Owner",reason="{reason}",instance="{instance}"'
        series[f"vyos_cluster_transitions_total{{{labels}}}"] = minutes.format(gone=16 + 2 * number)
    return series


@pytest.mark.apiserver
def test_flapping_counts_the_first_move_for_each_reason(tmp_path: Path) -> None:
    moves = first_moves("ab", "_x{gone} 1x60")
    four = dict(list(moves.items())[:-1])
    name = "VyosClusterFlapping"
    check_alert(name, [(moves, "27m", True), (moves, "50m", False), (four, "27m", False)], tmp_path)


@pytest.mark.apiserver
def test_flapping_does_not_count_moves_before_prometheus_started(tmp_path: Path) -> None:
    """A Prometheus that has just started cannot know how old the moves in the counters are."""
    moves = {series: "1x60" for series in first_moves("ab", "")}
    check_alert("VyosClusterFlapping", [(moves, at, False) for at in ("2m", "10m", "15m", "30m")], tmp_path)


@pytest.mark.apiserver
def test_flapping_does_not_fire_for_four_moves(tmp_path: Path) -> None:
    """increase() extrapolates to the whole 15 minutes, unless scrapes happen exactly at both ends."""
    series = 'vyos_cluster_transitions_total{vyoscluster="c",group="g",state="Owner",reason="PeerDead",instance="a"}'
    up = {'vyos_cluster_agent_up{instance="a"}': "1x90"}
    four, five = "1x45 2x2 3x2 4x2 5x30", "1x45 2x2 3x2 4x2 5x2 6x30"
    cases = [({series: moves, **up}, "41m", fires) for moves, fires in ((four, False), (five, True))]
    check_alert("VyosClusterFlapping", cases, tmp_path, interval="40s")


@pytest.mark.apiserver
def test_replaced_agent_is_not_a_split_brain(tmp_path: Path) -> None:
    """For two scrape intervals, Prometheus keeps the series of a deleted pod."""
    series = 'vyos_cluster_group_addresses{{vyoscluster="c",group="g",instance="{}",pod="{}"}}'
    given = {
        series.format("a", "old"): "1x12 stale",
        series.format("a", "new"): "_x10 0x20",
        series.format("b", "other"): "0x10 1x20",
    }
    check_alert("VyosClusterSplitBrain", [(given, at, False) for at in ("11m", "12m", "13m")], tmp_path)


@pytest.mark.apiserver
def test_peer_stays_dead_when_the_other_agents_restart(tmp_path: Path) -> None:
    """A daemon that has restarted has never heard the dead peer, and reports it as Unheard."""
    series = 'vyos_cluster_peer_state{{vyoscluster="c",peer="p",state="{}",instance="a"}}'
    given = {series.format("Dead"): "1x5 stale", series.format("Unheard"): "_x6 1x20"}
    check_alert("VyosClusterPeerDead", [(given, "4m", True), (given, "10m", True)], tmp_path)


@pytest.mark.apiserver
def test_missing_operators_are_no_leader(tmp_path: Path) -> None:
    series = 'vyos_cluster_operator_leader{instance="a"}'
    check_alert("VyosClusterOperatorNoLeader", [({series: "1x5 stale"}, "10m", True)], tmp_path)


NAMED = 'vyoscluster="{}"'
NAMED_IN_PROD = 'cluster="prod",vyoscluster="{}"'


def pair(metric: str, name: str, members: dict[str, tuple[str, str]]) -> dict[str, str]:
    """Return the series of the group g of a VyosCluster. `members` has the labels and the values of each instance."""
    return {
        f'vyos_cluster_{metric}{{{labels.format(name)},group="g",instance="{name}-{instance}"}}': values
        for instance, (labels, values) in members.items()
    }


def test_no_metric_has_the_label_that_monitoring_adds() -> None:
    labels = {label for s in vars(daemon_page).values() if isinstance(s, daemon_page.Series) for label in s.labels}
    assert "vyoscluster" in labels
    assert "cluster" not in labels


@pytest.mark.apiserver
@pytest.mark.parametrize(
    ("name", "metric", "faulty"),
    [("VyosClusterNoOwner", "group_owning", "0x10"), ("VyosClusterSplitBrain", "group_addresses", "1x10")],
)
def test_vyosclusters_are_judged_separately(name: str, metric: str, faulty: str, tmp_path: Path) -> None:
    """They differ by their names, or only by their Kubernetes clusters."""
    cases = []
    for first, second in (
        (NAMED, 'vyoscluster="other"'),
        (NAMED_IN_PROD, 'cluster="prod",vyoscluster="other"'),
        (NAMED_IN_PROD, 'cluster="test",vyoscluster="{}"'),
    ):
        healthy = pair(metric, "a", {"1": (first, "1x10"), "2": (first, "0x10")})
        cases.append((healthy | pair(metric, "a", {"3": (second, "1x10"), "4": (second, "0x10")}), "5m", False))
        cases.append((healthy | pair(metric, "a", {"3": (second, faulty), "4": (second, faulty)}), "5m", True))
    check_alert(name, cases, tmp_path)


@pytest.mark.apiserver
@pytest.mark.e2e_long
def test_summary_names_the_vyoscluster(tmp_path: Path) -> None:
    tests = []
    for name, rule in alerts().items():
        fires, _ = CASES[name]
        if "$labels.vyoscluster" not in rule["annotations"]["summary"]:
            assert "vyoscluster" not in str(fires), name
            continue
        for labels in (NAMED.format("my-edge"), NAMED_IN_PROD.format("my-edge")):
            given = {series.replace(NAMED.format("c"), labels): values for series, values in fires.items()}
            tests.append(
                {"input_series": input_series(given), "alert_rule_test": [{"eval_time": "30m", "alertname": name}]}
            )
    # No alert is expected, so promtool prints each one with its annotations.
    summaries = re.findall(r"Annotations:\{summary=(.*)", promtool(tests, tmp_path).stdout)
    assert len(summaries) == len(tests)
    assert [summary for summary in summaries if "my-edge" not in summary] == []


@pytest.mark.apiserver
def test_operators_of_two_kubernetes_clusters_are_judged_separately(tmp_path: Path) -> None:
    leader = 'vyos_cluster_operator_leader{{cluster="{}"}}'
    cases = [({leader.format("prod"): f"{n}x20", leader.format("test"): "1x20"}, "15m", n == 0) for n in (0, 1)]
    check_alert("VyosClusterOperatorNoLeader", cases, tmp_path)

    behind = {'vyos_cluster_operator_clusters{cluster="prod",condition="Programmed",status="False"}': "1x20"}
    paused = 'vyos_cluster_operator_paused_clusters{{cluster="{}"}}'
    cases = [(behind | {paused.format(where): "1x20"}, "15m", where == "test") for where in ("prod", "test")]
    check_alert("VyosClusterNotProgrammed", cases, tmp_path)


def check_alert(name: str, cases: list[tuple[dict[str, str], str, bool]], tmp_path: Path, interval: str = "1m") -> None:
    """Run promtool on cases of (series, time, whether the alert fires)."""
    # Test count(ALERTS) instead of using exp_alerts, which would also compare the annotations.
    tests = [
        {
            "name": str(given),
            "interval": interval,
            "input_series": input_series(given),
            "promql_expr_test": [
                {
                    "expr": f'count(ALERTS{{alertname="{name}",alertstate="firing"}}) > bool 0',
                    "eval_time": at,
                    "exp_samples": [{"labels": "{}", "value": 1}] if firing else [],
                }
            ],
        }
        for given, at, firing in cases
    ]
    done = promtool(tests, tmp_path)
    assert done.returncode == 0, done.stdout


def input_series(given: dict[str, str]) -> list[dict[str, str]]:
    return [
        {"series": series, "values": re.sub(r"(^| )([\d.]+)x", r"\1\2+0x", values)} for series, values in given.items()
    ]


def promtool(tests: list[dict[str, Any]], tmp_path: Path) -> subprocess.CompletedProcess[str]:
    """Run tests of the alert rules. The result has all messages in `stdout`."""
    packages.require(["prometheus"])
    program = shutil.which("promtool")
    assert program is not None
    path = tmp_path / "test.yaml"
    tests = [{"interval": "1m"} | test for test in tests]
    path.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": tests}))
    command = [program, "test", "rules", str(path)]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
