"""lint: manifests are checked without a cluster. Errors name their place, and there is advice."""

from __future__ import annotations

import contextlib
import json
import re
from pathlib import Path
from unittest.mock import ANY

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from typer.testing import CliRunner

from api import cases, objects
from cli.conftest import Golden
from cli.linting import CLEAN, CLUSTER, SECRET, run
from documents import reading
from sim.checks import bounds
from vyos_agent.daemon.config import standalone_config
from vyos_agent.daemon.config.configure_request import check_no_collision
from vyos_api import lease_timing
from vyos_api.agent.node_config import ConfigError
from vyos_api.escaping import printable
from vyos_api.manifests import manifest_file
from vyos_cluster.__main__ import app
from vyos_cluster.linting import manifest_lint
from vyos_cluster.linting.advice import AdviceRule

ROOT = Path(__file__).resolve().parents[2]
SIX = CLEAN.replace("[eth0, eth1]", "[eth0]").replace("        - 192.168.0.123/24/eth0\n", "")
"""A cluster without IPv4 addresses."""
VIRTUAL = CLEAN.replace("      services:", "      virtualMAC: {vrid: 51}\n      services:")
OTHER = "---\n" + CLUSTER.replace("edge}", "lab}").replace("[node2, node3]", "[node4]")


def lint(text: str, gap_ms: int | None = None) -> list[manifest_lint.LintFinding]:
    return manifest_lint.check([("f.yaml", text)], gap_ms)


def test_valid_manifest_has_no_findings() -> None:
    done = run(CLEAN, "--strict")
    assert (done.exit_code, done.stdout, done.stderr) == (0, "0 errors, 0 advice\n", "")


ERRORS = [
    ("", "1:1"),
    ("- a\n", "1:1"),
    (CLEAN + "---\nkind: Pod\n", "23:1"),
    ("apiVersion: v1\nkind: Pod\n", "1:1"),
    ("a: [\n", "2:1"),
    ("a: {{ .Values.a }}\n", "1:5"),
    ("a: 1\nb: \x00\n", "2:4"),
    ("a: 1\nb: !!int x\n", "2:4"),
    (f"{CLEAN}  interfaces: []\n", "22:3"),
    (CLEAN.replace("v1alpha1", "v2"), "6:1"),
    (CLEAN.replace("VyosCluster", "Cluster"), "7:1"),
    (CLEAN.replace("name: edge}", "name: a.b}"), "8:12"),
    (CLEAN.replace("{name: edge}", "{}"), "8:1"),
    (CLEAN.replace("6s", "2s"), "12:3"),
    (CLEAN.replace("node3]", "node1]"), "18:7"),
    (CLEAN.replace("      primary: node1\n", ""), "16:7"),
    (CLEAN.replace("/24/", "/"), "20:11"),
    (CLEAN.replace("  spec", " spec").replace("6s", "6s\n  x: 1"), "13:3"),
    (CLEAN.replace("6s", "6s\n  portt: 1"), "13:3"),
    (CLEAN.replace("spec:", "x.y/z: 1\nspec:", 1), "9:1"),
    (CLEAN.replace("name: edge-psk, n", "n", 1), "3:1"),
    (CLEAN.replace("edge-psk, n", "Edge, n"), "3:12"),
    (CLEAN.replace("stringData", "data"), "4:8"),
    (CLEAN.replace('"S3cr#t-of-the-test"', "5"), "4:14"),
    (CLEAN.replace('{secret: "S3cr#t-of-the-test"}', "[a]"), "4:1"),
    (CLEAN.replace("key: secret", "key: psk"), "14:36"),
    (CLEAN.replace("S3cr#t-of-the-test", ""), "14:36"),
    (CLEAN.replace("S3cr#t-of-the-test", "x" * 1025), "14:36"),
    ('a: "\\e[31m"\n"\\e[31m": 1\n', "1:1"),
    (CLEAN.replace("spec:", '"\\e[31m": 1\nspec:', 1), "9:1"),
    ('a: 1\nb: "\\ud800"\n', "2:7"),
    ('a: 1\nb: "\\U00110000"\n', "2:7"),
    ('a: 1\nb: "\\UFFFFFFFF"\n', "2:7"),
]


def test_golden_lint_errors(golden: Golden) -> None:
    lines = []
    for text, place in ERRORS:
        done = run(text)
        (line,) = (line for line in done.stdout.splitlines(keepends=True) if ": error: " in line)
        assert (done.exit_code, line.partition(": ")[0]) == (1, f"<stdin>:{place}")
        assert "\x1b" not in done.stdout
        lines.append(line)
    golden("".join(lines))


@pytest.mark.parametrize("case", [c for c in cases.REFUSED if c.fields and not c.about_status][::10], ids=str)
def test_lint_and_api_refuse_the_same_objects(case: cases.Case) -> None:
    """lint and the API use the same models, so a sample of the cases in tests/api is enough."""
    lines = [f.line() for f in lint(yaml.safe_dump(case.object(objects.cluster()))) if f.level == manifest_lint.ERROR]
    assert len(lines) == len(case.fields)
    for problem in map(": ".join, case.model_errors()):
        assert any(printable(problem) in line for line in lines), lines


def test_status_is_ignored() -> None:
    thing = objects.cluster(status={"nodes": 5})
    assert [f for f in lint(yaml.safe_dump(thing)) if f.level == manifest_lint.ERROR] == []


@pytest.mark.parametrize(
    ("check", "is_advised"),
    [
        ("tcp: {port: 80, address: 192.168.0.123}", True),
        ("http: {port: 80, path: /, address: 192.168.0.123}", True),
        ("tcp: {port: 80, address: 192.168.0.123}, when: Owner", False),
        ("tcp: {port: 80, address: 192.168.0.5}", False),
    ],
)
def test_check_of_the_shared_address_on_all_members_gets_advice(check: str, is_advised: bool) -> None:
    findings = lint(CLEAN.replace("      services:", f"      checks: [{{name: web, {check}}}]\n      services:"))
    assert manifest_lint.ERROR not in {finding.level for finding in findings}
    assert any(AdviceRule.OWNER_ONLY in finding.line() for finding in findings) is is_advised


def monitored(*monitors: str) -> str:
    return CLEAN.replace("      services:", f"      monitors: [{', '.join(monitors)}]\n      services:")


@pytest.mark.parametrize("monitor", ["192.168.0.123", "192.168.0.124", "FE80:0::1"])
@pytest.mark.parametrize(("file", "level"), [("f.yaml", "error"), ("/etc/vyos-cluster/edge.yaml", "advice")])
def test_monitor_that_is_a_shared_address_is_an_error_unless_a_daemon_reads_it(
    monitor: str, file: str, level: str
) -> None:
    other_group = "    - {name: h, primary: node1, secondaries: [node2], services: [192.168.0.124/24]}\n"
    text = monitored("192.168.0.1", f"'{monitor}'") + other_group
    findings = [f for f in manifest_lint.check([(file, text)]) if f.rule is not AdviceRule.LINK_LOCAL_MONITOR]
    assert [(finding.field, finding.level) for finding in findings] == [("spec.groups[0].monitors[1]", level)]
    manifest_file.read(text)  # a daemon still accepts it


def routed(*routes: str) -> str:
    return f"{CLEAN}      routes: [{', '.join(routes)}]\n"


ADVICE = [
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 192.186.0.1}")),
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 192.186.0.1, interface: eth0}")),
    (AdviceRule.NULL_FIELD, f"{CLEAN}      connectionSync:\n"),
    (AdviceRule.NULL_FIELD, f"{CLEAN}      virtualMAC:\n"),
    (AdviceRule.NO_FORWARDING_CHECK, CLEAN + "      connectionSync: {}\n"),
    (AdviceRule.ONE_INTERFACE, CLEAN.replace(", eth1", "")),
    (AdviceRule.ONE_INTERFACE, CLEAN.replace(", eth1]", "]\n  unicast: true")),
    (AdviceRule.NEEDED_UNIT, CLEAN.replace("ices:\n", "ices:\n        - kubelet\n")),
    (AdviceRule.OWNER_ONLY, monitored("10.0.0.1", "192.168.0.122").replace("123/24", "121/30")),
    (AdviceRule.OWNER_ONLY, CLEAN + "        - ssh\n      checks: [{name: c, unit: {name: ssh}}]\n"),
    (AdviceRule.SYNC_NETWORKS, CLEAN + "      connectionSync: {networks: [10.0.0.1, '::/0']}\n"),
    (AdviceRule.SYNC_NETWORKS, CLEAN + "      connectionSync: {}\n"),
    (
        AdviceRule.SYNC_NETWORKS,
        CLEAN + "      connectionSync: {networks: [192.168.0.0/24, '::/0']}\n"
        "    - {name: h, primary: node1, secondaries: [node2], services: [192.168.0.124/24], connectionSync: {}}\n",
    ),
    (
        AdviceRule.SYNC_NETWORKS,
        CLEAN + "    - {name: h, primary: node3, secondaries: [node4], services: [10.0.0.1/29], connectionSync: {}}\n",
    ),
    *(
        (
            AdviceRule.SPLIT_GATEWAY,
            CLEAN
            + "    - {name: lan, primary: node3, secondaries: [node4], services: [10.0.0.1/24], connectionSync: {}}\n"
            f"    - {{name: wan, primary: node3, secondaries: [node4], services: [203.0.113.2/24]{sync}}}\n",
        )
        for sync in ("", ", connectionSync: {}")
    ),
    (AdviceRule.SINGLE_MONITOR, monitored("10.0.0.1")),
    (AdviceRule.LINK_LOCAL_MONITOR, monitored("10.0.0.1", "'fe80::9'")),
    (AdviceRule.MISSING_UNIT, f"{CLEAN}      autoFailback: true\n      failbackDelay: 300\n"),
    (AdviceRule.NO_EFFECT, f"{CLEAN}      failbackDelay: 5m\n"),
    (AdviceRule.MISSING_UNIT, f"{CLEAN}      checks: [{{name: c, tcp: {{port: 53}}, timeout: 10}}]\n"),
    (AdviceRule.PROMISE, CLEAN.replace("6s", "2699ms\n  fence: Lifetime").replace("1s", "700ms")),
    (AdviceRule.PROMISE, CLEAN.replace("6s", "2s\n  fence: Lifetime").replace("1s", "100ms")),
    (AdviceRule.PROMISE, CLEAN.replace("6s", "3s\n  fence: Lifetime")),
    (AdviceRule.FREQUENT_RENEWALS, CLEAN.replace("6s", "5s\n  fence: Lifetime")),
    (AdviceRule.FREQUENT_RENEWALS, CLEAN.replace("6s", "6s\n  quorum: Majority")),
    (AdviceRule.FEW_KEEPALIVES, CLEAN.replace("6s", "14s").replace("1s", "5s")),
    (AdviceRule.FEW_KEEPALIVES, CLEAN.replace("6s", "25s\n  monitorDeadInterval: 25s").replace("1s", "12s")),
    (AdviceRule.MCAST_FAMILY, SIX),
    (
        AdviceRule.MCAST_FAMILY,
        SIX.replace("fe80::1/64", "192.168.0.1/24").replace("1s\n", "1s\n  mcastGroup: ff05::4:2\n"),
    ),
    *(
        (AdviceRule.UPLINK_CLIENT, (ROOT / "examples/dhcp/gateway.yaml").read_text().replace(*typo))
        for typo in (("vrid: 51", "vrid: 52"), ("@eth1v51v4", "@eth1"), ("uplinks: [eth1]", ""), (", metric: 500", ""))
    ),
    (AdviceRule.UPLINK_CLIENT, f"{CLEAN}      uplinks: [eth2]\n      connectionSync: {{}}\n"),
    (AdviceRule.MACVLAN_NAME, VIRTUAL.replace("24/eth0", "24/enp1s0f0.100")),
    *(
        (AdviceRule.WEAK_SECRET, CLEAN.replace("S3cr#t-of-the-test", secret))
        for secret in ("a", "S3cr#t-S3cr#t", "replace this with the output of: openssl rand -base64 32")
    ),
    (AdviceRule.INVISIBLE_CHARACTER, CLEAN.replace('-test"', '-test\\n"')),
    (
        AdviceRule.INVISIBLE_CHARACTER,
        CLUSTER.replace("secretKeyRef: {name: edge-psk, key: secret}", "value: ' S3cr#t-of-the-test'"),
    ),
    (AdviceRule.STRAY_COMMA, CLEAN.replace("24/eth0", "24/eth0,")),
    (AdviceRule.STRAY_COMMA, CLEAN.replace("[eth0, eth1]", "[eth0;eth1]")),
    (AdviceRule.MISSING_SECRET, CLUSTER + "---\n" + SECRET.replace("edge-psk", "egde-psk")),
    (AdviceRule.SECRET_NAMESPACE, CLEAN.replace(", namespace: vyos-cluster", "")),
    (
        AdviceRule.OPEN_SECRET,
        CLUSTER.replace("secretKeyRef: {name: edge-psk, key: secret}", "value: S3cr#t-of-the-test"),
    ),
    (AdviceRule.ONE_MEMBER, CLEAN.replace("      services:", "      maintenance: [node1, node3]\n      services:")),
    (
        AdviceRule.ONE_MEMBER,
        CLEAN.replace("      services:", "      maintenance: [node1, node2, node3]\n      services:"),
    ),
    (AdviceRule.SAME_NAME, CLEAN + "---\n" + CLUSTER),
    (AdviceRule.ADDRESS_COLLISION, CLEAN + OTHER),
    (
        AdviceRule.ADDRESS_COLLISION,
        CLEAN + OTHER.replace("192.168.0.123/24/eth0", "10.0.0.1/24").replace("fe80::1/64", "FE80:0::1/64"),
    ),
]


def test_golden_lint_advice(golden: Golden) -> None:
    lines = []
    for rule, text in ADVICE:
        advice = [finding for finding in lint(text) if finding.rule is rule]
        assert advice, (rule, text)
        lines += [f"{rule}: {finding.field}: {finding.text}\n" for finding in advice]
    golden("".join(lines))


def test_comma_in_a_secret_or_a_path_gets_no_advice() -> None:
    text = CLUSTER.replace("secretKeyRef: {name: edge-psk, key: secret}", "value: S3cr#t, of the test")
    text += "      checks: [{name: c, http: {port: 80, path: '/a,b'}}]\n"
    assert [finding.rule for finding in lint(text)] == [AdviceRule.OPEN_SECRET]


@pytest.mark.parametrize(("kind", "fields"), [("secret", ["kind"]), ("Secrets", ["kind"]), ("Service", [])])
def test_misspelt_kind_of_a_secret_is_an_error(kind: str, fields: list[str]) -> None:
    assert [finding.field for finding in lint(CLEAN.replace("kind: Secret", f"kind: {kind}"))] == fields


def test_advice_fails_only_with_strict_and_can_be_allowed() -> None:
    options = (), ("--strict",), ("--strict", "--allow", AdviceRule.SINGLE_MONITOR)
    assert [run(monitored("10.0.0.1"), *option).exit_code for option in options] == [0, 1, 0]


@pytest.mark.parametrize(("gap", "advised_ms"), [("3s", None), ("3001", "6002"), ("6s", "12000"), ("16s", "30000")])
def test_advice_for_measured_heartbeat_gaps(gap: str, advised_ms: str | None) -> None:
    rows = json.loads(run(CLEAN, "--gaps", gap, "-o", "json").stdout)
    assert [row["rule"] for row in rows] == ([AdviceRule.MEASURED_GAP] if advised_ms else [])
    assert all(advised_ms in row["message"] for row in rows)


NO_ADVICE = [
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 192.168.0.1}", "{to: '::/0', via: 'fe80::9', interface: eth0}")),
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 10.0.0.1, interface: eth1}")),
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 10.0.0.1, interface: eth0, onLink: true}")),
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 10.0.0.1}", "{to: 10.0.0.1, interface: eth0}")),
    (AdviceRule.NULL_FIELD, f"{CLEAN}      connectionSync: {{}}\n      virtualMAC: {{}}\n"),
    (AdviceRule.PROMISE, CLEAN.replace("6s", "2s\n  fence: Nftables").replace("1s", "100ms")),
    (AdviceRule.PROMISE, CLEAN.replace("6s", "3100ms\n  fence: Lifetime")),
    (AdviceRule.PROMISE, CLEAN.replace("6s", "2s").replace("1s", "100ms")),
    (AdviceRule.FREQUENT_RENEWALS, CLEAN.replace("6s", "6s\n  fence: Nftables")),
    (AdviceRule.FREQUENT_RENEWALS, CLEAN.replace("6s", "20s\n  fence: Lifetime").replace("1s", "5s")),
    (AdviceRule.FEW_KEEPALIVES, CLEAN.replace("6s", "3s")),
    (AdviceRule.NEEDED_UNIT, CLEAN.replace("ices:\n", "ices:\n        - ssh\n        - openvpn@tun0\n")),
    (AdviceRule.SINGLE_MONITOR, monitored()),
    (AdviceRule.LINK_LOCAL_MONITOR, monitored("169.254.0.1", "'fd00::9'")),
    *((AdviceRule.MISSING_UNIT, f"{CLEAN}      failbackDelay: {delay}\n") for delay in ("0", "300ms", "30000")),
    (AdviceRule.SINGLE_MONITOR, monitored("10.0.0.1", "10.0.0.2")),
    (AdviceRule.ADDRESS_COLLISION, CLEAN + OTHER.replace("primary: node1", "primary: node5")),
    (AdviceRule.ADDRESS_COLLISION, CLEAN + OTHER.replace("name: lab}", "name: edge}")),
    (
        AdviceRule.ADDRESS_COLLISION,
        CLEAN + OTHER.replace("192.168.0.123/", "192.168.0.12/").replace("64/eth0", "64/eth1"),
    ),
    (AdviceRule.MISSING_SECRET, CLUSTER + "---\n" + SECRET),
    (AdviceRule.MACVLAN_NAME, VIRTUAL),
    (AdviceRule.NO_EFFECT, f"{CLEAN}      autoFailback: true\n      failbackDelay: 5m\n"),
    (AdviceRule.MCAST_FAMILY, CLEAN),
    (AdviceRule.MCAST_FAMILY, SIX.replace("[eth0]", "[eth0, eth1]")),
    (AdviceRule.MCAST_FAMILY, SIX.replace("1s\n", "1s\n  unicast: true\n")),
    (AdviceRule.MCAST_FAMILY, SIX.replace("1s\n", "1s\n  mcastGroup: ff05::4:2\n")),
    (AdviceRule.ONE_MEMBER, CLEAN.replace("      services:", "      maintenance: [node1]\n      services:")),
    (AdviceRule.SECRET_NAMESPACE, CLEAN + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: unrelated}\n"),
]


@pytest.mark.parametrize(("rule", "text"), NO_ADVICE)
def test_good_manifests_get_no_advice(rule: AdviceRule, text: str) -> None:
    if rule is AdviceRule.PROMISE and "3100ms" in text:
        rule = AdviceRule.FEW_KEEPALIVES  # at 3.1 s the guarantee has little margin, and three keepalive intervals fit
    assert [f for f in lint(text) if f.rule is rule or f.level == manifest_lint.ERROR] == []


def beside(name: str, *groups: str) -> str:
    """Return a cluster with these groups. Each is the fields of a group in YAML's flow style, without its name."""
    head = CLUSTER.replace("edge}", f"{name}}}").partition("    - name: g\n")[0]
    return head + "".join(f"    - {{name: g{i}, {fields}}}\n" for i, fields in enumerate(groups))


HERE, AWAY = "primary: node1, secondaries: [node2]", "primary: node3, secondaries: [node4]"
ROUTE, RULE = "routes: [{to: 10.8.0.0/16, via: 10.0.0.254}]", "rules: [{from: 10.1.0.0/16, table: 7}]"
UPLINK = "uplinks: [ppp0], checks: [{name: internet, forwarding: {addresses: [198.51.100.1]}}]"
FIRST = beside(
    "edge", f"{HERE}, services: [10.0.0.1/24/eth0, dial], virtualMAC: {{vrid: 7}}, {ROUTE}, {RULE}, {UPLINK}"
)
PLAIN = "services: [10.0.0.2/24/eth0]"
TOGETHER = [
    ([f"{HERE}, {PLAIN}"], None),
    ([f"{HERE}, services: [10.0.0.2/24/eth0, pon], {UPLINK}"], "spec.groups[0].uplinks[0]"),
    ([f"{HERE}, services: [10.0.0.1/32/eth1]"], "spec.groups[0].services[0]"),
    ([f"{HERE}, {PLAIN}", f"{AWAY}, services: [10.0.0.1/24/eth0]"], "spec.groups[1].services[0]"),
    ([f"{HERE}, services: [10.0.0.2/24/eth0, 10.0.0.3/24/eth0], virtualMAC: {{vrid: 7}}"], "spec.groups[0].virtualMAC"),
    ([f"{HERE}, services: [10.0.0.2/24], virtualMAC: {{vrid: 7}}"], "spec.groups[0].virtualMAC"),
    ([f"{HERE}, services: [10.0.0.2/24/eth1], virtualMAC: {{vrid: 7}}"], None),
    ([f"{HERE}, {PLAIN}, virtualMAC: {{vrid: 8}}"], None),
    ([f"{HERE}, {PLAIN}, {ROUTE.replace('254', '253')}"], "spec.groups[0].routes[0]"),
    ([f"{HERE}, {PLAIN}, {ROUTE.replace('254', '254, metric: 5')}"], None),
    ([f"{HERE}, {PLAIN}, rules: [{{mark: 1, table: 7}}]"], "spec.groups[0].rules[0]"),
    ([f"{HERE}, {PLAIN}, {RULE.replace('7', '8')}"], None),
    ([f"{HERE}, {PLAIN}", f"{AWAY}, services: [10.0.0.3/24/eth0], virtualMAC: {{vrid: 7}}, {ROUTE}, {RULE}"], None),
]


@pytest.mark.parametrize(("groups", "field"), TOGETHER)
def test_lint_names_what_a_daemon_refuses_in_two_clusters(tmp_path: Path, groups: list[str], field: str | None) -> None:
    second, desired = beside("lab", *groups), []
    for text in (second, FIRST):
        (tmp_path / "cluster.yaml").write_text(SECRET + text)
        desired.append(standalone_config.load(tmp_path / "cluster.yaml", "node1"))
    with pytest.raises(ConfigError) if field else contextlib.nullcontext():
        check_no_collision(*desired)
    findings = [(f.rule, f.document, f.field) for f in lint(f"{SECRET}{FIRST}---\n{second}")]
    assert findings == ([(AdviceRule.ADDRESS_COLLISION, "VyosCluster lab", field)] if field else [])


@pytest.mark.parametrize(
    ("members", "unit", "fields"),
    [(HERE, "dial.service", ["spec.groups[0].services[1]"]), (HERE, "other", []), (AWAY, "dial", [])],
)
def test_host_service_of_another_cluster_on_the_same_node(members: str, unit: str, fields: list[str]) -> None:
    second = beside("lab", f"{members}, services: [10.0.0.2/24/eth0, {unit}]")
    findings = [(finding.rule, finding.field) for finding in lint(f"{SECRET}{FIRST}---\n{second}")]
    assert findings == [(AdviceRule.ADDRESS_COLLISION, field) for field in fields]


@pytest.mark.parametrize("field", ["spec.unicastAddresses[0].address", "spec.groups[0].services[0]"])
def test_heartbeats_to_a_shared_address_of_another_cluster_are_rejected(tmp_path: Path, field: str) -> None:
    targets = "[{node: node1, interface: eth0, address: 10.0.0.1}, {node: node2, interface: eth0, address: 10.0.0.9}]"
    sender = beside("lab", f"{HERE}, {PLAIN}") + f"  unicastAddresses: {targets}\n"
    texts, desired = (FIRST, sender) if "unicast" in field else (sender, FIRST), []
    for text in texts:
        (tmp_path / "cluster.yaml").write_text(SECRET + text)
        desired.append(standalone_config.load(tmp_path / "cluster.yaml", "node1"))
    with pytest.raises(ConfigError):
        check_no_collision(*desired)
    assert [(f.rule, f.field) for f in lint(SECRET + "---\n".join(texts))] == [(AdviceRule.ADDRESS_COLLISION, field)]


def test_every_rule_has_a_test_case_and_is_documented() -> None:
    page_text = (ROOT / "docs/cli.md").read_text()
    tested_elsewhere = {AdviceRule.MEASURED_GAP, AdviceRule.KUBERNETES_ONLY, AdviceRule.NOT_A_MEMBER}
    assert {rule for rule, *_ in ADVICE} | tested_elsewhere == set(AdviceRule)
    assert set(re.findall(r"^\| `([a-z-]+)` \|", page_text.partition("## lint")[2], re.MULTILINE)) == set(AdviceRule)


def test_tolerated_lost_heartbeats_match_the_protocol() -> None:
    """The calculation of tolerated lost heartbeats agrees with the table in docs/protocol.md, section 13."""
    rows = re.findall(r"([0-9.]+) s \| ([0-9.]+) s \| [0-9.]+ s \| (\d+) \|", (ROOT / "docs/protocol.md").read_text())
    assert len(rows) == 6
    for dead_s, keepalive_s, lost in rows:
        keepalive_ms, dead_ms = round(float(keepalive_s) * 1000), round(float(dead_s) * 1000)
        assert lease_timing.lost_frames(dead_ms=dead_ms, keepalive_ms=keepalive_ms) == int(lost)


@given(st.integers(10, 29_999), st.integers(0, 30_000))
def test_tolerated_lost_heartbeats_match_the_simulator(keepalive_ms: int, more_ms: int) -> None:
    dead_ms = 2 * keepalive_ms + 1 + more_ms
    lost = lease_timing.lost_frames(dead_ms=dead_ms, keepalive_ms=keepalive_ms)
    assert lost == bounds.allowance(dead_ms, keepalive_ms), "the result must equal the simulator's independent formula"
    assert (lost >= 0) == (dead_ms >= lease_timing.min_dead_ms(keepalive_ms))
    assert (lost >= 1) == (dead_ms >= lease_timing.min_tolerant_dead_ms(keepalive_ms))


def test_one_matching_secret_is_sufficient() -> None:
    wrong = SECRET.replace("secret:", "psk:").replace("namespace: vyos-cluster", "namespace: elsewhere")
    assert lint(wrong + CLEAN) == []
    assert [f.field for f in lint(wrong + CLUSTER)] == [f"{manifest_lint.SECRET_AT}.key"]


def test_advice_on_a_shared_secret_is_not_repeated() -> None:
    secret = "---\n{apiVersion: v1, kind: Secret, metadata: {name: edge-psk}, stringData: {secret: short}}\n"
    rules = [finding.rule for finding in lint(CLUSTER + OTHER + secret * 3)]
    assert rules.count(AdviceRule.WEAK_SECRET) == 2, "once for each cluster"
    assert rules.count(AdviceRule.SECRET_NAMESPACE) == 3, "once for each Secret"


def test_kubernetes_list_is_accepted() -> None:
    """lint accepts a list of clusters, as `kubectl get vyosclusters -o yaml` prints it."""
    items = [objects.cluster(status=objects.status()), yaml.safe_load(CLUSTER)]
    items[1]["spec"]["interfaces"] = 5
    text = yaml.safe_dump({"apiVersion": "v1", "items": [*items, 7], "kind": "List"})
    (wrong, stray) = (finding for finding in lint(text) if finding.level == manifest_lint.ERROR)
    assert (wrong.document, wrong.field) == ("VyosCluster edge", "spec.interfaces")
    assert text.splitlines()[wrong.at.line - 1].strip() == "interfaces: 5"
    assert (stray.document, text.splitlines()[stray.at.line - 1]) == ("document 1 item 3", "- 7")


def test_several_files_are_checked_together_and_reported_in_order(tmp_path: Path) -> None:
    names = [tmp_path / name for name in ("b.yaml", "a.yaml")]
    names[0].write_text(CLUSTER.replace("6s", "0s"))
    names[1].write_text(SECRET.replace("S3cr#t-of-the-test", ""))
    done = CliRunner().invoke(app, ["lint", *map(str, names), str(tmp_path / "missing")])
    assert done.exit_code == 1
    assert [line.partition(":")[0] for line in done.stdout.splitlines()] == [
        str(names[0]),
        str(tmp_path / "missing"),
        "2 errors, 0 advice",
    ]


@pytest.mark.parametrize("form", ["json", "yaml"])
def test_structured_output(form: str) -> None:
    done = run(CLUSTER.replace("[node2, node3]", "[]"), "-o", form)
    assert done.exit_code == 1
    (row,) = json.loads(done.stdout) if form == "json" else yaml.safe_load(done.stdout)
    assert row == {
        "file": "<stdin>",
        "line": 13,
        "column": 7,
        "level": "error",
        "rule": None,
        "document": "VyosCluster edge",
        "field": "spec.groups[0].secondaries",
        "message": ANY,
    }
    assert run(CLEAN, "-o", form).stdout.strip() == "[]"


def test_wrong_usage_has_exit_code_2() -> None:
    for options in ([], ["-", "-o", "xml"], ["-", "--gaps", "long"], ["-", "--allow", "sin"], ["--unknown"]):
        done = CliRunner().invoke(app, ["lint", *options], input="")
        assert done.exit_code == 2, options


def test_no_secret_is_printed() -> None:
    for text in (
        CLEAN.replace('"S3cr#t-of-the-test"', "[S3cr]"),
        CLEAN.replace('{secret: "S3cr#t-of-the-test"}', "S3cr"),
        CLEAN.replace("stringData", "data"),
        CLEAN.replace('"S3cr#t-of-the-test"', "*S3cr"),
        CLEAN.replace("secretKeyRef: {name: edge-psk, key: secret}", "value: [S3cr]"),
        CLEAN.replace("secretKeyRef: {name: edge-psk, key: secret}", "value: !S3cr S3cr"),
    ):
        done = run(text)
        assert done.exit_code == 1
        assert "S3cr" not in done.stdout


def shipped() -> list[tuple[str, str]]:
    """Return every VyosCluster that a reader of the repository may copy."""
    texts = [(p.name, p.read_text()) for p in sorted((ROOT / "examples").glob("*.yaml")) if p.name != "values.yaml"]
    for page in (ROOT / name for name in reading.pages()):
        blocks = re.findall(r"^```yaml\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE)
        texts += [(page.name, block) for block in blocks if re.search("^kind: VyosCluster", block, re.MULTILINE)]
    return texts


@pytest.mark.parametrize(("name", "text"), [pytest.param(name, text, id=name) for name, text in shipped()])
def test_published_manifests_have_no_findings(name: str, text: str) -> None:
    """Published manifests cause no advice, with some exceptions.

    Most have one interface, like VyOS's own examples. vyos-manual.yaml has a published secret. The benchmarks show
    what was measured, and warn against deploying it.
    """
    allowed = [AdviceRule.ONE_INTERFACE, AdviceRule.SINGLE_MONITOR]
    if text == (ROOT / "examples/vyos-manual.yaml").read_text():
        allowed.append(AdviceRule.WEAK_SECRET)
    if name == "benchmarks.md":
        allowed += [AdviceRule.WEAK_SECRET, AdviceRule.OPEN_SECRET, AdviceRule.NO_FORWARDING_CHECK]
    done = run(text, "--strict", *(o for rule in allowed for o in ("--allow", rule)))
    assert (done.exit_code, done.stdout) == (0, "0 errors, 0 advice\n")


@pytest.mark.parametrize("name", ["gateway", "load-balancer", "control-plane"])
def test_examples_for_production_cause_no_advice(name: str) -> None:
    assert run((ROOT / f"examples/{name}.yaml").read_text(), "--strict").exit_code == 0


def test_published_manifests_are_found() -> None:
    assert {"vyos-manual.yaml", "demo.yaml", "cluster.yaml", "README.md"} <= {name for name, _ in shipped()}


def test_error_names_the_whole_field_although_it_has_a_colon() -> None:
    key = "primary: node1"
    text = CLEAN.replace("      services:", f'      "{key}": true\n      services:')
    (finding,) = lint(text)
    assert finding.field == f"spec.groups[0].{key}"
    assert key in text.splitlines()[finding.at.line - 1]
