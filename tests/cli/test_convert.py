"""Conversion of VyOS's configuration to manifests and back."""

from __future__ import annotations

import re
import string
import subprocess
from pathlib import Path

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st
from typer.testing import CliRunner, Result

from cli.conftest import Golden
from cli.converting import error_at
from vyos_api.manifests import yaml_writer
from vyos_api.models.connection_sync import ConnectionSync
from vyos_api.models.v1alpha1 import parse
from vyos_cluster.__main__ import app

EXAMPLE = Path(__file__).resolve().parents[2] / "examples/vyos-manual.yaml"
MANUAL = """cluster {
    dead-interval 20000
    group cluster {
        auto-failback false
        primary node1
        secondary node2
        service ssh
        service 192.168.0.123/24/eth0
    }
    interface eth0
    keepalive-interval 5000
    monitor-dead-interval 20000
    pre-shared-secret S3cr#t
}
"""
GROUP = "set cluster group g primary a\nset cluster group g secondary b\nset cluster group g service ssh\n"
BASE = f"set cluster interface eth0\nset cluster pre-shared-secret x\n{GROUP}"
SCRIPT = """#!/bin/vbash
if [ "$(id -g -n)" != 'vyattacfg' ] ; then
    exec sg vyattacfg -c "/bin/vbash $(readlink -f $0) $@"
fi
source /opt/vyatta/etc/functions/script-template
configure
"""


def run(text: str | bytes, *options: str) -> Result:
    return CliRunner().invoke(app, ["convert", *options, "-"], input=text)


def spec(text: str) -> dict[str, object]:
    done = run(text)
    assert done.exit_code == 0, done.output
    return dict(list(yaml.safe_load_all(done.stdout))[1]["spec"])


def test_vyos_example_converts_to_the_published_manifest() -> None:
    secret, cluster = yaml.safe_load_all(run(MANUAL).stdout)
    expected = list(yaml.safe_load_all(EXAMPLE.read_text().replace("vyos-manual-psk", "edge-psk")))
    assert [secret, cluster] == expected


ACCEPTED = [
    (MANUAL.replace("interface eth0", "interface eth0 {\npeer 10.0.0.2\n}"), "unicast", True),
    (f"{BASE}set cluster interface eth1 peer 10.0.0.2\n", "interfaces", ["eth0", "eth1"]),
    (MANUAL.replace("S3cr#t", '"S3cr#t"'), "deadInterval", 20000),
    (f"/* a */\n{MANUAL}", "interfaces", ["eth0"]),
    (f"// vyos-config-version\n{MANUAL}", "interfaces", ["eth0"]),
    (MANUAL.replace("interface eth0", "/* up\nlink */\ninterface eth0"), "interfaces", ["eth0"]),
    (f"interfaces {{\n  ethernet eth0 {{\n    address dhcp\n  }}\n}}\n{MANUAL}", "interfaces", ["eth0"]),
    (f'system {{\n  pre-login "Hello {{\n# all"\n}}\n{MANUAL}', "interfaces", ["eth0"]),
    (f"policy {{\n  set {{\n    table 1\n  }}\n}}\n{MANUAL}", "interfaces", ["eth0"]),
    (MANUAL.replace("\n", "\r\n"), "keepaliveInterval", 5000),
    ("\ufeff" + MANUAL, "keepaliveInterval", 5000),
    (BASE, "interfaces", ["eth0"]),
    (f"vyos@r1:~$ show configuration commands | match 'clu\n{BASE}vyos@r1:~$", "interfaces", ["eth0"]),
    (f"vyos@r1:~$ show configuration\n{MANUAL}vyos@r1:~$ \n", "interfaces", ["eth0"]),
    (f"{BASE}[edit]\nvyos@r1# set cluster interface 'eth1'\n[edit]\nvyos@r1# commit\n", "interfaces", ["eth0", "eth1"]),
    (f"{SCRIPT}{BASE}commit; save\nexit\n", "interfaces", ["eth0"]),
    (f"# mine\nset system host-name r1\n{BASE}", "interfaces", ["eth0"]),
    (f"{BASE}set cluster interface 'eth1'\n", "interfaces", ["eth0", "eth1"]),
    (f"{BASE}set cluster interface eth0\n", "interfaces", ["eth0"]),
    (f'{BASE}set cluster mcast-group "239.1.2.3"\n', "mcastGroup", "239.1.2.3"),
    (f"{BASE}set cluster keepalive-interval 00100\n", "keepaliveInterval", 100),
    (f"{BASE}set system host-name r1; set cluster interface eth1;commit\n", "interfaces", ["eth0", "eth1"]),
    (f"{BASE}set system host-name r1 && set cluster interface eth1 || exit 1\n", "interfaces", ["eth0", "eth1"]),
    (f"{BASE}set system host-name $(hostname) >/dev/null 2>&1\n", "interfaces", ["eth0"]),
    (f"{BASE}set system login banner pre-login 'a; set cluster interface eth1'\n", "interfaces", ["eth0"]),
    (f"{BASE}delete cluster interface eth\n", "interfaces", ["eth0"]),
    (f"{BASE}set cluster interface lanA\ndelete cluster interface lan\n", "interfaces", ["eth0", "lanA"]),
    (f"{BASE}vyos@r1# del cluster interface eth1\nvyos@r1# del system ntp\n", "interfaces", ["eth0"]),
]


@pytest.mark.parametrize(("text", "field", "value"), ACCEPTED)
def test_valid_configuration_is_converted(text: str, field: str, value: object) -> None:
    assert spec(text)[field] == value


INVALID = [
    (MANUAL.encode("utf-16")[:-1], "1:1"),
    ("x" * (4 * 2**20 + 1), "1:1"),
    ("a {\n" * 101, "101:1"),
    (f"{BASE}echo a && set cluster interface eth1\n", "6:1"),
    (f"{BASE}$W delete cluster interface 'eth0'\n", "6:4"),
    (f"{BASE}st cluster interface eth1\n", "6:1"),
    (f"{BASE}I=eth1\nif a; then\nI=eth2\nfi\nset cluster interface $I\n", "10:23"),
    ("", "1:1"),
    ("system {\n}\n", "1:1"),
    ("cluster {\n", "1:1"),
    ("}\n", "1:1"),
    ("{\n}\n", "1:1"),
    ("cluster { interface eth0 group g }\n", "1:26"),
    ("/* open", "1:1"),
    ('cluster {\n  interface "eth0\n}\n', "2:13"),
    ('cluster {\n  interface "eth0"x\n}\n', "2:19"),
    ('cluster {\n  interface "eth\n0"x\n}\n', "3:3"),
    (MANUAL.replace("S3cr#t", "****************"), "13:23"),
    (f"set cluster pre-shared-secret 'xxxxxx'\n{GROUP}", "1:31"),
    (f"{BASE}vyos@r1# delete cluster\n", "6:10"),
    (f"[edit cluster]\n{BASE}", "1:1"),
    (f"if [ -e /a ]; then\n{BASE}fi\n", "1:1"),
    ("set\n", "1:1"),
    (f"{BASE}delete cluster\n", "6:1"),
    ("set cluster interface eth0\\\n", "1:23"),
    (f"set system host-name 'a\n{BASE}", "1:22"),
    (f"{BASE}set cluster colour red\n", "6:13"),
    (f"{BASE}set cluster group g weight 3\n", "6:21"),
    (f"{BASE}set cluster dead-interval\n", "6:13"),
    (f"{BASE}set cluster group g primary\n", "6:21"),
    (f"{BASE}set cluster dead-interval 20s\n", "6:27"),
    (f"{BASE}set cluster dead-interval 200\n", "6:27"),
    (f"{BASE}set cluster mcast-group 224.0.0.1\n", "6:25"),
    (f"{BASE}set cluster group g auto-failback yes\n", "6:35"),
    (f"{BASE}set cluster group g primary c\n", "6:29"),
    (f"{BASE}set cluster group g secondary a\n", "4:31"),
    (f"{BASE}set cluster group g service ip::1\n", "6:29"),
    (f"{BASE}set cluster group g service 10.0.0.1\n", "6:29"),
    (f"{BASE}set cluster group g secondary r_2\n", "6:31"),
    (f"{BASE}set cluster interface a b\n", "6:25"),
    (f"{BASE}set cluster pre-shared-secret y\n", "6:31"),
    ("set cluster interface eth0\n" + GROUP, "1:5"),
    (f"set cluster pre-shared-secret x\n{GROUP}", "1:5"),
    (f"{BASE}set cluster group h\n", "6:19"),
    (f"{BASE}vyos@r1# del cluster group g service ssh\n", "6:10"),
    (f"{BASE}vyos@r1# delete cluster gr g serv ssh\n", "6:10"),
    (f"{BASE}vyos@r1# se cluster interface eth1\n", "6:10"),
    (f"{BASE}vyos@r1# set clu interface eth1\n", "6:14"),
    (f"{BASE}vyos@r1# discard\n", "6:10"),
    (f"{BASE}vyos@r1# commit; set cluster interface eth1\n", "6:10"),
    (f"{MANUAL}vyos@r1# delete cluster interface eth0\n", "15:10"),
    (f"{BASE}set system host-name r1; delete cluster\n", "6:26"),
    (f"{BASE}set system host-name r1 || set cluster interface eth1\n", "6:25"),
    (f"{BASE}set $NODE interface eth1\n", "6:5"),
    (f"{BASE}delete cluster interface $OLD\n", "6:26"),
    (f"{BASE}vyos@r1# del cluster group g serv\n", "6:10"),
    (f"{BASE}LAN=eth1\nif true; then LAN=eth2; fi\nset cluster interface $LAN\n", "8:23"),
    (f"{BASE}LAN=eth1\nsource /config/site\nset cluster interface $LAN\n", "8:23"),
]


def with_secret(word: str) -> str:
    return f"KNOWN=known\nset cluster interface eth0\nset cluster pre-shared-secret {word}\n{GROUP}"


@pytest.mark.parametrize(
    "word",
    [
        '"$(cat psk)"',
        "$(<psk)",
        '"`cat psk`"',
        '"${PSK}"',
        '"$PSK"',
        "a$PSK",
        '"${KNOWN:-a}"',
        '"$1"',
        "$'a\\tb'",
        "a&b",
    ],
)
def test_secret_that_only_a_shell_can_compute_is_rejected(word: str) -> None:
    error_at("<stdin>:3:", run(with_secret(word)))


@pytest.mark.parametrize(
    "word",
    ["'$(cat psk)'", "'$KNOWN'", '"a${KNOWN}b"', r'"\$PSK\`"', r"\$PSK", '"a$"', '"a$\'b"', "'a;b&c|d'", "a;"],
)
def test_secret_is_the_word_that_bash_passes(word: str) -> None:
    script = f"KNOWN=known\nprintf %s {word}"
    passed = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout
    secret, _ = yaml.safe_load_all(run(with_secret(word)).stdout)
    assert secret["stringData"]["secret"] == passed


def test_golden_import_errors(golden: Golden) -> None:
    golden("".join(error_at(f"<stdin>:{place}:", run(text)) for text, place in INVALID))


@pytest.mark.parametrize(
    "field",
    ["port: 695", "ttl: 2", "unicast: true", "fence: Nftables", "initDeadInterval: 40s", "quorum: Witness"],
)
def test_options_without_a_vyos_equivalent_are_named(field: str) -> None:
    text = run(MANUAL).stdout.replace("spec:\n", f"spec:\n  {field}\n")
    done = run(text, "--to", "vyos")
    assert done.exit_code == 1
    assert re.fullmatch(rf"<stdin>:\d+:\d+: spec\.{field.partition(':')[0]}: .*\n", done.stderr)


@pytest.mark.parametrize(
    ("line", "field"),
    [
        ("checks: [{name: web, tcp: {port: 80}}]", "checks"),
        ("routes: [{to: 0.0.0.0/0, via: 192.168.0.1}]", "routes"),
        ("rules: [{mark: 1, table: 7}]", "rules"),
        ("virtualMAC: {}", "virtualMAC"),
        ("connectionSync: {networks: [10.0.0.0/8]}", "connectionSync.networks"),
    ],
)
def test_group_fields_without_a_vyos_equivalent_are_named(line: str, field: str) -> None:
    done = run(run(MANUAL).stdout.replace("    primary:", f"    {line}\n    primary:"), "--to", "vyos")
    assert (done.exit_code, done.stdout) == (1, "")
    assert re.fullmatch(rf"<stdin>:\d+:\d+: spec\.groups\[0\]\.{field}: .*\n", done.stderr)


def detail_places(done: Result) -> list[str]:
    """Return LINE:COLUMN of each note without a label."""
    return re.findall(r"<stdin>:(\S+): note: (?!\[)", done.stderr)


def test_names_of_routers_become_lower_case() -> None:
    done = run(MANUAL.replace("node", "Node"))
    assert done.stdout == run(MANUAL).stdout
    assert detail_places(done) == ["5:17", "6:19"]


SYNC = (
    f"{BASE}set cluster group g service 10.0.0.1/24\n"
    "set service conntrack-sync failover-mechanism cluster group g\nset service conntrack-sync interface eth5\n"
)


@pytest.mark.parametrize("to", ["vyos", "commands"])
def test_conntrack_sync_is_converted_in_both_directions(to: str) -> None:
    done = run(SYNC)
    converted = parse(list(yaml.safe_load_all(done.stdout))[1]).spec
    assert converted.groups[0].connection_sync == ConnectionSync(interface="eth5", networks=("0.0.0.0/0",))
    assert list(converted.interfaces) == ["eth0", "eth5"]
    assert detail_places(done) == ["7:13"]
    assert run(run(done.stdout, "--to", to).stdout).stdout == done.stdout


def test_conntrack_sync_covers_all_groups_in_both_directions() -> None:
    done = run(GROUP.replace(" g ", " wan ").replace("ssh", "192.0.2.1/24") + SYNC)
    assert done.stdout.count("connectionSync") == 2
    assert run(run(done.stdout, "--to", "vyos").stdout).stdout == done.stdout


def test_unicast_link_of_conntrack_sync_gets_no_multicast_heartbeats() -> None:
    assert spec(SYNC.replace("eth5", "eth5 peer 10.9.0.2"))["interfaces"] == ["eth0"]


def test_conntrack_sync_of_an_unknown_group_is_reported() -> None:
    done = run(SYNC.replace("cluster group g\n", "cluster group h\n"))
    assert "connectionSync" not in done.stdout
    assert detail_places(done) == ["7:13"]


def test_wrong_usage_has_exit_code_2() -> None:
    assert CliRunner().invoke(app, ["convert"]).exit_code == 2
    assert run(MANUAL, "--to", "cisco").exit_code == 2


def test_missing_file() -> None:
    error_at("/missing/config.boot:1:1:", CliRunner().invoke(app, ["convert", "/missing/config.boot"]))


KEPT = """apiVersion: v1
kind: Secret
metadata: {name: edge-psk, namespace: vyos-cluster}
stringData: {secret: x}
---
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {name: edge}
spec:
  interfaces: [eth0]
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups: [{name: g, primary: a, secondaries: [b], services: [ssh]}]
"""
LOST = [
    (KEPT.partition("---\n")[2], "6:3"),
    (KEPT.replace("x}", "x, old: y}"), "4:25"),
    (KEPT.replace("---", "data: {old: eA==}\n---"), "5:8"),
    (KEPT.replace("x}", "x, 5: y}"), "4:25"),
    (KEPT.replace("ter}", "ter, labels: {a: b}}"), "3:53"),
    (KEPT.replace("ter}", "ter, annotations: {a: b}}"), "3:53"),
    (KEPT.replace("ter}", 'ter, "\\e[31m": 1}'), "3:53"),
    (KEPT.replace("kind: Secret", "kind: Secret\ntype: a/b"), "3:1"),
    (KEPT.replace("kind: Secret", "kind: Secret\nimmutable: true"), "3:1"),
    (KEPT.replace("---", "---\nkind: Pod\nmetadata: {name: p}\n---"), "6:1"),
    (KEPT.replace("---", "---\n- a\n---"), "6:1"),
    (KEPT + "---\n" + KEPT.partition("---")[0], "14:1"),
    (KEPT + "---\n" + KEPT.partition("---")[0].replace("edge-", "o-"), "14:1"),
    (KEPT.replace("v1\nkind: Secret", "v2\nkind: Secret"), "1:1"),
    (KEPT.replace("vyos-cluster}", '"a b"}'), "3:28"),
    (KEPT.replace("vyos-cluster}", "a/b}"), "3:28"),
    (KEPT.replace("vyos-cluster}", '"*/ x"}'), "3:28"),
    (KEPT.replace("vyos-cluster}", "[a]}"), "3:28"),
    (KEPT.replace("edge}", "edge, namespace: a}"), "8:24"),
    (KEPT.replace("x}", "5}"), "4:14"),
    (KEPT.replace("x}", '"a\\nb"}'), "11:3"),
    (KEPT.replace("x}", "x}\ndata: [a]"), "5:1"),
]


def test_golden_export_errors(golden: Golden) -> None:
    golden("".join(error_at(f"<stdin>:{place}:", run(text, "--to", "vyos")) for text, place in LOST))


def test_all_losses_are_reported_together() -> None:
    text = (
        KEPT.replace("x}", "x, a: y, b: z}")
        .replace("---", "---\nkind: Pod\n---")
        .replace("spec:\n", "spec:\n  ttl: 2\n")
    )
    assert [line.split(": ")[0] for line in run(text, "--to", "vyos").stderr.splitlines()] == [
        "<stdin>:4:25",
        "<stdin>:4:31",
        "<stdin>:6:1",
        "<stdin>:12:3",
    ]


@pytest.mark.parametrize(
    "text",
    [
        KEPT,
        KEPT.replace("kind: Secret", "kind: Secret\ntype: Opaque\nimmutable: false\ndata: null"),
        KEPT.replace("ter}", "ter, uid: u, resourceVersion: '5', labels: null}").replace(
            "labels: null", "generation: 1"
        ),
        KEPT.replace("stringData: {secret: x}", "data: {secret: eA==}"),
        KEPT.replace("[eth0]", "&i [eth0]").replace("---", "---\n---"),
    ],
)
def test_lossless_conversion_prints_no_notice(text: str) -> None:
    done = run(text, "--to", "commands")
    assert (done.exit_code, done.stderr) == (0, "")
    assert done.stdout.startswith("# VyosCluster edge, secret vyos-cluster/edge-psk secret\nset cluster ")


@pytest.mark.parametrize("option", ["name", "namespace"])
def test_invalid_name_is_wrong_usage(option: str) -> None:
    done = run(MANUAL, f"--{option}", "Not_One")
    assert (done.exit_code, done.stdout) == (2, "")
    assert "Not_One" in done.stderr


NOTES = [
    (f"# a\n{KEPT}", "vyos", "1:1"),
    (KEPT.replace("[eth0]", "[eth0] # a\n  # b"), "vyos", "10:22"),
    (KEPT.replace("x}", '"x#y # z"}'), "vyos", None),
    (KEPT.replace(", namespace: vyos-cluster", ""), "vyos", "3:1"),
    (MANUAL, "kubernetes", None),
    (f"/* a */\n{MANUAL}", "kubernetes", "1:1"),
    (MANUAL.replace("interface", "/* a\n b */ interface"), "kubernetes", "10:5"),
    (MANUAL.replace("interface eth0", "interface eth0 /* a */"), "kubernetes", "10:20"),
    (MANUAL.replace("S3cr#t\n}", "x\n// a\n    /* b */\n}"), "kubernetes", "14:1"),
    (f"system {{\n/* a */\n}}\n{MANUAL}// vyos-config-version", "kubernetes", None),
    (f"{MANUAL}/* a */\nsystem {{\n}}\n", "kubernetes", None),
    (f"# a\nset system x\n# b\n{BASE}# c\n", "kubernetes", "3:1"),
    (f"/* VyosCluster a, secret b/c d */\n{BASE}", "kubernetes", None),
    (f"# VyosCluster a, secret b/c d\n{BASE}", "kubernetes", None),
]


@pytest.mark.parametrize(("text", "to", "place"), NOTES)
def test_comments_are_dropped_with_a_notice(text: str, to: str, place: str | None) -> None:
    done = run(text, "--to", to)
    assert (done.exit_code, detail_places(done)) == (0, [place] if place else [])


NAME = st.text(string.ascii_lowercase, min_size=1, max_size=8)
SECRET = st.text(min_size=1, max_size=20).filter(str.isprintable)


@st.composite
def clusters(draw: st.DrawFn) -> str:
    keepalive = draw(st.integers(150, 5000))
    fields: dict[str, object] = {"interfaces": draw(st.lists(NAME, min_size=1, max_size=3, unique=True))}
    if draw(st.booleans()):
        fields |= {"keepaliveInterval": keepalive, "deadInterval": keepalive * 2 + draw(st.integers(1, 9000))}
    if draw(st.booleans()):
        fields["mcastGroup"] = "239.1.2.3"
    name, secret = draw(NAME), draw(NAME)
    fields["preSharedSecret"] = {"secretKeyRef": {"name": secret, "key": "k"}}
    fields["groups"] = groups = []
    for i, group in enumerate(draw(st.lists(NAME, min_size=1, max_size=3, unique=True))):
        one, *others = draw(st.lists(NAME, min_size=2, max_size=4, unique=True))
        entry = {"name": group, "primary": one, "secondaries": others}
        if draw(st.booleans()):
            entry |= {"autoFailback": draw(st.booleans()), "monitors": ["10.0.0.1", "fd00::1"]}
        groups.append(entry | {"services": [f"10.0.0.{i + 2}/24", f"unit{i}"]})
    head = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": name}}
    kept = {"metadata": {"name": secret, "namespace": draw(NAME)}, "stringData": {"k": draw(SECRET)}}
    return yaml_writer.dump_all([{"apiVersion": "v1", "kind": "Secret", **kept}, {**head, "spec": fields}])


@settings(max_examples=settings().max_examples // 4)
@given(clusters(), st.sampled_from(["vyos", "commands"]))
def test_round_trip_is_lossless(text: str, to: str) -> None:
    there = run(text, "--to", to)
    assert there.exit_code == 0, there.output
    back = run(there.stdout)
    assert back.exit_code == 0, (back.output, there.stdout)
    (secret, cluster), (was_secret, was) = yaml.safe_load_all(back.stdout), yaml.safe_load_all(text)
    assert (secret, parse(cluster)) == (was_secret, parse(was))
    assert run(back.stdout, "--to", to).stdout == there.stdout


PIECES = st.sampled_from(
    [*"{}\"'\\\n #:-[]&*!\t", "/*", "*/", "//", "set ", "cluster ", "group ", "g ", "kind: VyosCluster\n"]
)


@given(
    st.one_of(st.binary(), st.lists(PIECES).map(lambda p: "".join(p).encode())), st.sampled_from(["kubernetes", "vyos"])
)
def test_random_input_causes_no_traceback(data: bytes, to: str) -> None:
    done = run(data, "--to", to)
    assert done.exit_code in (0, 1)
    assert done.exception is None or isinstance(done.exception, SystemExit), done.exception


@given(st.integers(0, len(MANUAL)), st.integers(0, len(MANUAL)), st.lists(PIECES, max_size=3))
def test_damaged_configuration_causes_no_traceback(cut: int, until: int, put: list[str]) -> None:
    for text, to in ((MANUAL, "kubernetes"), (EXAMPLE.read_text(), "vyos")):
        done = run(text[:cut] + "".join(put) + text[until:], "--to", to)
        assert done.exit_code in (0, 1)
        assert done.exception is None or isinstance(done.exception, SystemExit), done.exception
