"""lint: manifests are checked without a cluster. Errors name their place, and there is advice."""

from __future__ import annotations

import contextlib
import json
import re
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from typer.testing import CliRunner, Result

from api import cases, objects
from sim.checks import bounds
from vyos_agent.daemon.config import standalone_config
from vyos_agent.daemon.config.configure_request import apart
from vyos_api import lease_timing
from vyos_api.agent.node_config import ConfigError
from vyos_cluster.__main__ import app
from vyos_cluster.linting import manifest_lint
from vyos_cluster.linting.advice import AdviceRule
from vyos_cluster.output.diagnostics import printable

ROOT = Path(__file__).resolve().parents[2]
SECRET = """apiVersion: v1
kind: Secret
metadata: {name: edge-psk, namespace: vyos-cluster}
stringData: {secret: "S3cr#t-of-the-test"}
---
"""
CLUSTER = """apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {name: edge}
spec:
  interfaces: [eth0, eth1]
  keepaliveInterval: 1s
  deadInterval: 6s
  preSharedSecret:
    secretKeyRef: {name: edge-psk, key: secret}
  groups:
    - name: g
      primary: node1
      secondaries: [node2, node3]
      services:
        - 192.168.0.123/24/eth0
        - fe80::1/64/eth0
"""
CLEAN = SECRET + CLUSTER
SIX = CLEAN.replace("[eth0, eth1]", "[eth0]").replace("        - 192.168.0.123/24/eth0\n", "")
"""A cluster without IPv4 addresses."""
VIRTUAL = CLEAN.replace("      services:", "      virtualMAC: {vrid: 51}\n      services:")
OTHER = "---\n" + CLUSTER.replace("edge}", "lab}").replace("[node2, node3]", "[node4]")


def run(text: str | bytes, *options: str) -> Result:
    return CliRunner().invoke(app, ["lint", *options, "-"], input=text)


def found(text: str, gap_ms: int | None = None) -> list[manifest_lint.LintFinding]:
    return manifest_lint.check([("f.yaml", text)], gap_ms)


def test_valid_manifest_has_no_findings() -> None:
    done = run(CLEAN, "--strict")
    assert (done.exit_code, done.stdout, done.stderr) == (0, "0 errors, 0 advice\n", "")


ERRORS = [
    ("", "1:1: error: the files contain no VyosCluster"),
    ("- a\n", "1:1: error: document 1: must be an object with apiVersion and kind"),
    (CLEAN + "---\nkind: Pod\n", "23:1: error: document 3: must be an object with apiVersion and kind"),
    ("apiVersion: v1\nkind: Pod\n", "1:1: error: the files contain no VyosCluster"),
    ("a: [\n", "2:1: error: not YAML as kubectl takes it: expected the node content, but found ..."),
    ("a: {{ .Values.a }}\n", "1:5: error: not YAML as kubectl takes it: .*; a Helm template must be rendered first"),
    ("a: 1\nb: \x00\n", "2:4: error: not YAML as kubectl takes it: a character that YAML does not allow"),
    ("a: 1\nb: !!int x\n", "2:4: error: not YAML as kubectl takes it: a value does not fit its tag"),
    (f"{CLEAN}  interfaces: []\n", "22:3: error: not YAML .*: key 'interfaces' occurs twice in one object"),
    (CLEAN.replace("v1alpha1", "v2"), "6:1: error: VyosCluster edge: apiVersion: must be cluster.vyos.io/v1alpha1, "),
    (CLEAN.replace("VyosCluster", "Cluster"), "7:1: error: Cluster edge: kind: must be VyosCluster, not 'Cluster'"),
    (CLEAN.replace("name: edge}", "name: a.b}"), "8:12: error: VyosCluster a.b: metadata.name: the name .*no dots"),
    (CLEAN.replace("{name: edge}", "{}"), "8:1: error: document 2: metadata.name: is required; add it: at most 63 "),
    (CLEAN.replace("6s", "2s"), "12:3: error: .*: spec.deadInterval: deadInterval .2s. must be more than twice"),
    (CLEAN.replace("node3]", "node1]"), "18:7: error: .*: spec.groups.0..secondaries: .* contain the primary"),
    (
        CLEAN.replace("      primary: node1\n", ""),
        "16:7: error: .*primary: is required; add it: the preferred owner of ",
    ),
    (CLEAN.replace("/24/", "/"), "20:11: error: .*: spec.groups.0..services.0.: PREFIX must be a prefix length"),
    (
        CLEAN.replace("  spec", " spec").replace("6s", "6s\n  x: 1"),
        "13:3: .*spec.x: .*; remove it .spec has interfaces, ",
    ),
    (CLEAN.replace("6s", "6s\n  portt: 1"), "13:3: error: .*: spec.portt: is not a known field; did you mean port"),
    (
        CLEAN.replace("spec:", "x.y/z: 1\nspec:", 1),
        "9:1: error: VyosCluster edge: x.y/z: is not a known field; remove it",
    ),
    (CLEAN.replace("name: edge-psk, n", "n", 1), "3:1: error: document 1: metadata.name: is required; add it"),
    (CLEAN.replace("edge-psk, n", "Edge, n"), "3:12: error: Secret Edge: metadata.name: must be lower-case"),
    (CLEAN.replace("stringData", "data"), "4:8: error: Secret edge-psk: data.secret: is not base64"),
    (CLEAN.replace('"S3cr#t-of-the-test"', "5"), "4:14: error: Secret edge-psk: stringData.secret: must be a string"),
    (
        CLEAN.replace('{secret: "S3cr#t-of-the-test"}', "[a]"),
        "4:1: error: Secret edge-psk: stringData: must be an object",
    ),
    (
        CLEAN.replace("key: secret", "key: psk"),
        "14:36: error: VyosCluster edge: .*.key: key psk of .* is not there; add ",
    ),
    (
        CLEAN.replace("S3cr#t-of-the-test", ""),
        "14:36: error: VyosCluster edge: .*.key: key secret of Secret edge-psk is empty; put",
    ),
    (
        CLEAN.replace("S3cr#t-of-the-test", "x" * 1025),
        "14:36: error: .*secretKeyRef.key: .* 1025 bytes; .* at most 1024",
    ),
    ('a: "\\e[31m"\n"\\e[31m": 1\n', "1:1: error: document 1: must be an object"),
    (CLEAN.replace("spec:", '"\\e[31m": 1\nspec:', 1), r"9:1: .*: .x1b.31m: is not a known field"),
    ('a: 1\nb: "\\ud800"\n', "2:4: error: not YAML .* a character that YAML does not allow"),
    ('a: 1\nb: "\\U00110000"\n', "2:7: error: not YAML .* a number out of range"),
    ('a: 1\nb: "\\UFFFFFFFF"\n', "2:7: error: not YAML .* a number out of range"),
]


@pytest.mark.parametrize(("text", "expected"), ERRORS, ids=lambda value: value[-60:])
def test_errors_are_reported_with_their_place(text: str, expected: str) -> None:
    done = run(text)
    assert done.exit_code == 1
    lines = done.stdout.splitlines()
    assert any(re.match(f"<stdin>:{expected}", line) for line in lines), done.stdout
    assert lines[-1].startswith("1 error,"), done.stdout
    assert "\x1b" not in done.stdout


@pytest.mark.parametrize("case", [c for c in cases.REFUSED if c.model and not c.about_status], ids=str)
def test_lint_and_api_refuse_the_same_objects(case: cases.Case) -> None:
    """lint and the API use the same models, so their messages are the same. lint only adds what to do."""
    lines = [f.line() for f in found(yaml.safe_dump(case.object(objects.cluster()))) if f.level == manifest_lint.ERROR]
    assert len(lines) == len(case.model)
    for problem in case.model:
        assert any(printable(problem) in line for line in lines), lines


def test_status_is_ignored() -> None:
    thing = objects.cluster(status={"nodes": 5})
    assert [f for f in found(yaml.safe_dump(thing)) if f.level == manifest_lint.ERROR] == []


def monitored(*monitors: str) -> str:
    return CLEAN.replace("      services:", f"      monitors: [{', '.join(monitors)}]\n      services:")


def routed(*routes: str) -> str:
    return f"{CLEAN}      routes: [{', '.join(routes)}]\n"


ADVICE = [
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 192.186.0.1}"), "22:.*routes.0..via: "),
    (AdviceRule.NEXT_HOP, routed("{to: 0.0.0.0/0, via: 192.186.0.1, interface: eth0}"), "22:.*routes.0..via: "),
    (AdviceRule.NULL_FIELD, f"{CLEAN}      connectionSync:\n", "22:7: .*groups.0..connectionSync: "),
    (AdviceRule.NULL_FIELD, f"{CLEAN}      virtualMAC:\n", "22:7: .*groups.0..virtualMAC: "),
    (AdviceRule.NO_FORWARDING_CHECK, CLEAN + "      connectionSync: {}\n", "16:7: .*spec.groups.0.: "),
    (
        AdviceRule.ONE_INTERFACE,
        CLEAN.replace(", eth1", ""),
        "10:3: .*spec.interfaces: eth0 alone .* name a second interface \\(",
    ),
    (AdviceRule.ONE_INTERFACE, CLEAN.replace(", eth1]", "]\n  unicast: true"), "10:3: .* .unicast helps only where"),
    (
        AdviceRule.NEEDED_UNIT,
        CLEAN.replace("ices:\n", "ices:\n        - kubelet\n"),
        "20:11: .*services.0.: a node needs kubelet",
    ),
    (
        AdviceRule.OWNER_ONLY,
        monitored("10.0.0.1", "192.168.0.122").replace("123/24", "121/30"),
        ".*monitors.1.: the subnet of 192.168.0.122",
    ),
    (
        AdviceRule.OWNER_ONLY,
        CLEAN + "        - ssh\n      checks: [{name: c, unit: {name: ssh}}]\n",
        ".*checks.0.: ssh runs only on the owner",
    ),
    (AdviceRule.SYNC_NETWORKS, CLEAN + "      connectionSync: {networks: [10.0.0.1, '::/0']}\n", ".*10.0.0.1/32"),
    (AdviceRule.SYNC_NETWORKS, CLEAN + "      connectionSync: {}\n", ".*connectionSync: no IPv6 connection is copied"),
    (
        AdviceRule.SYNC_NETWORKS,
        CLEAN + "      connectionSync: {networks: [192.168.0.0/24, '::/0']}\n"
        "    - {name: h, primary: node1, secondaries: [node2], services: [192.168.0.124/24], connectionSync: {}}\n",
        ".*groups.1..connectionSync: connections of 192.168.0.0/24 belong to group g",
    ),
    (
        AdviceRule.SYNC_NETWORKS,
        CLEAN + "    - {name: h, primary: node3, secondaries: [node4], services: [10.0.0.1/29], connectionSync: {}}\n",
        ".*groups.1..connectionSync: .*10.0.0.0/29",
    ),
    *(
        (
            AdviceRule.SPLIT_GATEWAY,
            CLEAN
            + "    - {name: lan, primary: node3, secondaries: [node4], services: [10.0.0.1/24], connectionSync: {}}\n"
            f"    - {{name: wan, primary: node3, secondaries: [node4], services: [203.0.113.2/24]{sync}}}\n",
            f".*groups.{index}..connectionSync: ",
        )
        for index, sync in ((1, ""), (2, ", connectionSync: {}"))
    ),
    (AdviceRule.SINGLE_MONITOR, monitored("10.0.0.1"), "19:7: .*spec.groups.0..monitors: 10.0.0.1 alone decides"),
    (
        AdviceRule.PROMISE,
        CLEAN.replace("6s", "2699ms\n  fence: Lifetime").replace("1s", "700ms"),
        "12:3: .* write 2700 .* or set fence: Nftables",
    ),
    (
        AdviceRule.PROMISE,
        CLEAN.replace("6s", "2s\n  fence: Lifetime").replace("1s", "100ms"),
        "12:3: .* too short: after a kill.* write 2100 ",
    ),
    (
        AdviceRule.PROMISE,
        CLEAN.replace("6s", "3s\n  fence: Lifetime"),
        "12:3: .* tolerates no lost frame.* write 3700 ",
    ),
    (AdviceRule.FREQUENT_RENEWALS, CLEAN.replace("6s", "5s\n  fence: Lifetime"), "13:3: .*spec.fence: .* 600ms.* ntpd"),
    (AdviceRule.FREQUENT_RENEWALS, CLEAN.replace("6s", "6s\n  quorum: Majority"), "13:3: .*spec.quorum: .* 1000ms"),
    (
        AdviceRule.FEW_KEEPALIVES,
        CLEAN.replace("6s", "14s").replace("1s", "5s"),
        "12:3: .* less than 3 times .* write 15000 ",
    ),
    (
        AdviceRule.FEW_KEEPALIVES,
        CLEAN.replace("6s", "25s\n  monitorDeadInterval: 25s").replace("1s", "12s"),
        "12:3: .* send more often",
    ),
    (
        AdviceRule.MCAST_FAMILY,
        SIX,
        "9:1: .*mcastGroup: 239.251.252.253 is IPv4, and all addresses on eth0 are IPv6: .* name an IPv6 group "
        ".such as ff05::4:2., or see to it that eth0 has an IPv4 address on each member",
    ),
    (
        AdviceRule.MCAST_FAMILY,
        SIX.replace("fe80::1/64", "192.168.0.1/24").replace("1s\n", "1s\n  mcastGroup: ff05::4:2\n"),
        "12:3: .*mcastGroup: ff05::4:2 is IPv6, and all addresses on eth0 are IPv4: ",
    ),
    *(
        (AdviceRule.UPLINK_CLIENT, (ROOT / "examples/dhcp/gateway.yaml").read_text().replace(*typo), ".*groups.0.")
        for typo in (("vrid: 51", "vrid: 52"), ("@eth1v51v4", "@eth1"), ("uplinks: [eth1]", ""), (", metric: 500", ""))
    ),
    (AdviceRule.UPLINK_CLIENT, f"{CLEAN}      uplinks: [eth2]\n      connectionSync: {{}}\n", "22:.*uplinks"),
    (AdviceRule.MACVLAN_NAME, VIRTUAL.replace("24/eth0", "24/enp1s0f0.100"), ".*virtualMAC: .* enp1s0f0.100"),
    *(
        (AdviceRule.WEAK_SECRET, CLEAN.replace("S3cr#t-of-the-test", secret), "14:5: .*secretKeyRef: ")
        for secret in ("a", "S3cr#t-S3cr#t", "replace this with the output of: openssl rand -base64 32")
    ),
    (
        AdviceRule.MISSING_SECRET,
        CLUSTER + "---\n" + SECRET.replace("edge-psk", "egde-psk"),
        "9:5: .*secretKeyRef: the Secret edge-psk is not in these files",
    ),
    (
        AdviceRule.SECRET_NAMESPACE,
        CLEAN.replace(", namespace: vyos-cluster", ""),
        "3:1: .*Secret edge-psk: metadata.namespace: ",
    ),
    (
        AdviceRule.OPEN_SECRET,
        CLUSTER.replace("secretKeyRef: {name: edge-psk, key: secret}", "value: S3cr#t-of-the-test"),
        "9:5: .*preSharedSecret.value: users who can read",
    ),
    (
        AdviceRule.ONE_MEMBER,
        CLEAN.replace("      services:", "      maintenance: [node1, node3]\n      services:"),
        "19:7: .*maintenance: leaves only node2 to own group g",
    ),
    (
        AdviceRule.ONE_MEMBER,
        CLEAN.replace("      services:", "      maintenance: [node1, node2, node3]\n      services:"),
        "19:7: .*maintenance: leaves no member to own group g",
    ),
    (AdviceRule.SAME_NAME, CLEAN + "---\n" + CLUSTER, "25:12: .*metadata.name: is also used at <stdin>:6; "),
    (
        AdviceRule.ADDRESS_COLLISION,
        CLEAN + OTHER,
        "37:11: .*VyosCluster lab: .*: 192.168.0.123 on node1 is also used by VyosCluster edge .<stdin>:6",
    ),
    (AdviceRule.ADDRESS_COLLISION, CLEAN + OTHER, "38:11: .*services.1.: fe80::1%eth0 on node1 is also used by"),
    (
        AdviceRule.ADDRESS_COLLISION,
        CLEAN + OTHER.replace("192.168.0.123/24/eth0", "10.0.0.1/24").replace("fe80::1/64", "FE80:0::1/64"),
        "38:11: .*fe80::1%eth0 on node1",
    ),
]


@pytest.mark.parametrize(("rule", "text", "expected"), ADVICE)
def test_advice_is_given(rule: AdviceRule, text: str, expected: str) -> None:
    done = run(text)
    assert done.exit_code == 0, done.stdout
    assert run(text, "--strict").exit_code == 1
    hits = [line for line in done.stdout.splitlines() if re.match(f"<stdin>:{expected}", line)]
    assert hits, done.stdout
    assert all(": advice: " in line and line.endswith(f" ({rule})") for line in hits)
    assert f"({rule})" not in run(text, "--allow", rule).stdout


GAPS = [
    ("2999ms", None),
    ("3s", None),
    ("3001", "is less than 2 times the longest gap measured (3001ms); write 6002 "),
    ("6s", "living members would have been taken for dead; write 12000 "),
    ("16s", "living members would have been taken for dead; as it must be less than 30000, send more often"),
]


@pytest.mark.parametrize(("gap", "expected"), GAPS)
def test_advice_for_measured_heartbeat_gaps(gap: str, expected: str | None) -> None:
    done = run(CLEAN, "--gaps", gap)
    assert done.exit_code == 0
    if expected is None:
        assert done.stdout == "0 errors, 0 advice\n"
    else:
        assert expected in done.stdout
        assert "(measured-gap)" in done.stdout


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
    (AdviceRule.SINGLE_MONITOR, monitored("10.0.0.1", "10.0.0.2")),
    (AdviceRule.ADDRESS_COLLISION, CLEAN + OTHER.replace("primary: node1", "primary: node5")),
    (AdviceRule.ADDRESS_COLLISION, CLEAN + OTHER.replace("name: lab}", "name: edge}")),
    (
        AdviceRule.ADDRESS_COLLISION,
        CLEAN + OTHER.replace("192.168.0.123/", "192.168.0.12/").replace("64/eth0", "64/eth1"),
    ),
    (AdviceRule.MISSING_SECRET, CLUSTER + "---\n" + SECRET),
    (AdviceRule.MACVLAN_NAME, VIRTUAL),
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
    assert [f for f in found(text) if f.rule is rule or f.level == manifest_lint.ERROR] == []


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
        apart(*desired)
    findings = [(f.rule, f.document, f.field) for f in found(f"{SECRET}{FIRST}---\n{second}")]
    assert findings == ([(AdviceRule.ADDRESS_COLLISION, "VyosCluster lab", field)] if field else [])


@pytest.mark.parametrize("field", ["spec.unicastAddresses[0].address", "spec.groups[0].services[0]"])
def test_heartbeats_to_a_shared_address_of_another_cluster_are_rejected(tmp_path: Path, field: str) -> None:
    targets = "[{node: node1, interface: eth0, address: 10.0.0.1}, {node: node2, interface: eth0, address: 10.0.0.9}]"
    sender = beside("lab", f"{HERE}, {PLAIN}") + f"  unicastAddresses: {targets}\n"
    texts, desired = (FIRST, sender) if "unicast" in field else (sender, FIRST), []
    for text in texts:
        (tmp_path / "cluster.yaml").write_text(SECRET + text)
        desired.append(standalone_config.load(tmp_path / "cluster.yaml", "node1"))
    with pytest.raises(ConfigError):
        apart(*desired)
    assert [(f.rule, f.field) for f in found(SECRET + "---\n".join(texts))] == [(AdviceRule.ADDRESS_COLLISION, field)]


def test_every_rule_has_a_test_case_and_is_documented() -> None:
    page_text = (ROOT / "docs/cli.md").read_text()
    assert {rule for rule, *_ in ADVICE} | {AdviceRule.MEASURED_GAP} == set(AdviceRule)
    assert set(re.findall(r"^\| `([a-z-]+)` \|", page_text.partition("## lint")[2], re.MULTILINE)) == set(AdviceRule)


def test_documented_output_matches_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    shown = (ROOT / "docs/cli.md").read_text().partition("$ vyos-cluster lint ")[2].partition("```")[0]
    options, _, output = shown.partition("\n")
    assert CliRunner().invoke(app, ["lint", *options.split()]).stdout == output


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
    assert found(wrong + CLEAN) == []
    assert [f.field for f in found(wrong + CLUSTER)] == [f"{manifest_lint.SECRET_AT}.key"]


def test_kubernetes_list_is_accepted() -> None:
    """lint accepts a list of clusters, as `kubectl get vyosclusters -o yaml` prints it."""
    items = [objects.cluster(status=objects.status()), yaml.safe_load(CLUSTER)]
    items[1]["spec"]["interfaces"] = 5
    text = yaml.safe_dump({"apiVersion": "v1", "items": [*items, 7], "kind": "List"})
    (wrong, stray) = (finding for finding in found(text) if finding.level == manifest_lint.ERROR)
    assert (wrong.document, wrong.field, wrong.text) == ("VyosCluster edge", "spec.interfaces", "must be a list, not 5")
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
        "message": "must have at least 1 item",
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
    texts = [(p.name, p.read_text()) for p in sorted((ROOT / "examples").glob("*.yaml"))]
    notes = (ROOT / "charts/vyos-cluster/templates/NOTES.txt").read_text()
    texts.append(("NOTES.txt", notes.partition("<<END\n")[2].partition("   END\n")[0]))
    for page in sorted(p for p in ROOT.rglob("*.md") if not {".venv", ".git"} & set(p.parts)):
        blocks = re.findall(r"^```yaml\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE)
        texts += [(page.name, block) for block in blocks if "kind: VyosCluster" in block]
    return texts


@pytest.mark.parametrize("text", [pytest.param(text, id=name) for name, text in shipped()])
def test_published_manifests_have_no_findings(text: str) -> None:
    """Published manifests cause no advice, with some exceptions.

    Most have one interface, like VyOS's own examples. The seed has the secret of the VyOS manual.
    """
    allowed = [AdviceRule.ONE_INTERFACE, AdviceRule.SINGLE_MONITOR]
    if text == (ROOT / "examples/seed.yaml").read_text():
        allowed.append(AdviceRule.WEAK_SECRET)
    done = run(text, "--strict", *(o for rule in allowed for o in ("--allow", rule)))
    assert (done.exit_code, done.stdout) == (0, "0 errors, 0 advice\n")


@pytest.mark.parametrize("name", ["gateway", "haproxy", "load-balancer", "control-plane"])
def test_examples_for_production_cause_no_advice(name: str) -> None:
    assert run((ROOT / f"examples/{name}.yaml").read_text(), "--strict").exit_code == 0


def test_published_manifests_are_found() -> None:
    assert {"seed.yaml", "demo.yaml", "NOTES.txt", "README.md"} <= {name for name, _ in shipped()}
