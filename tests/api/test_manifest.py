"""Manifest files, which a router reads without an API server: valid content, and the errors for invalid content."""

from __future__ import annotations

import json
import re
import textwrap
from pathlib import Path

import pytest
import yaml

from api import objects
from api.conftest import ROOT
from vyos_api import names
from vyos_api.agent import node_config_render
from vyos_api.manifests import manifest_file, yaml_documents
from vyos_api.manifests.manifest_file import ManifestError

CLUSTER = textwrap.dedent("""\
    apiVersion: cluster.vyos.io/v1alpha1
    kind: VyosCluster
    metadata: {name: edge}
    spec:
      interfaces: [eth0]
      preSharedSecret:
        secretKeyRef: {name: edge-psk, key: secret}
      groups:
        - {name: g, primary: node1, secondaries: [node2], services: [192.168.0.123/24/eth0]}
""")
SECRET = textwrap.dedent("""\
    ---
    apiVersion: v1
    kind: Secret
    metadata: {name: edge-psk, namespace: anywhere}
    stringData: {secret: "S3cr#t"}
""")


def with_value(value: str) -> str:
    return CLUSTER.replace("secretKeyRef: {name: edge-psk, key: secret}", f"value: {value}")


def refusal(text: str) -> str:
    with pytest.raises(ManifestError) as error:
        manifest_file.read(text)
    assert "S3cr" not in str(error.value)
    return str(error.value)


def test_read_manifest() -> None:
    manifest = manifest_file.read(CLUSTER + SECRET)
    assert manifest.secret == b"S3cr#t"
    assert "S3cr#t" not in repr(manifest)
    assert node_config_render.render(manifest.cluster, "node2").cluster == "edge"


def test_order_of_documents_has_no_effect() -> None:
    assert manifest_file.read(SECRET + "---\n" + CLUSTER) == manifest_file.read(
        "---\n---\n" + CLUSTER + SECRET + "---\n"
    )


def test_a_secret_may_be_any_bytes() -> None:
    binary = SECRET.replace('stringData: {secret: "S3cr#t"}', "data: {secret: /wAB}")
    assert manifest_file.read(CLUSTER + binary).secret == b"\xff\x00\x01"


def test_string_data_takes_precedence() -> None:
    assert manifest_file.read(CLUSTER + SECRET + "data: {secret: /wAB}\n").secret == b"S3cr#t"


def test_inline_value_needs_no_secret() -> None:
    assert manifest_file.read(with_value('"S3cr#t ß"')).secret == "S3cr#t ß".encode()


def test_generation_is_one_unless_it_is_given() -> None:
    texts = (CLUSTER, CLUSTER.replace("name: edge}", "name: lab, generation: 5}"))
    assert [manifest_file.read(text + SECRET).cluster.metadata.generation for text in texts] == [1, 5]


@pytest.mark.parametrize(
    ("text", "location"),
    [
        ("", "not 0"),
        (CLUSTER + "---\n" + CLUSTER + SECRET, "not 2"),
        ("- a", "document 1:"),
        (CLUSTER + SECRET + "---\nkind: Pod\n", "document 3:"),
        (CLUSTER.replace("v1alpha1", "v2"), "apiVersion:"),
        (CLUSTER.replace("name: g,", "name: g, autofailback: true,") + SECRET, "spec.groups[0].autofailback:"),
        (CLUSTER.replace("[eth0]", "[]").replace("[node2]", "[node1]") + SECRET, "\nspec.groups[0].secondaries:"),
        (CLUSTER, "spec.preSharedSecret.secretKeyRef.name:"),
        (CLUSTER + SECRET.replace("secret:", "psk:"), "spec.preSharedSecret.secretKeyRef.key:"),
        (CLUSTER + SECRET.replace("S3cr#t", ""), "spec.preSharedSecret.secretKeyRef.key:"),
        (CLUSTER + SECRET.replace("stringData", "data"), "Secret edge-psk: data.secret:"),
        (CLUSTER + SECRET.replace('"S3cr#t"', "5"), "Secret edge-psk: stringData.secret:"),
        (CLUSTER + SECRET.replace('{secret: "S3cr#t"}', "[]"), "spec.preSharedSecret.secretKeyRef.key:"),
        (CLUSTER + SECRET.replace('{secret: "S3cr#t"}', "[a]"), "Secret edge-psk: stringData:"),
        (CLUSTER + SECRET.replace("name: edge-psk, ", ""), "document 2:"),
        (with_value("x") + SECRET, "Secret edge-psk:"),
        (CLUSTER + "  interfaces: [eth1]\n" + SECRET, "line 10:"),
        (with_value("*S3crt"), "line 7:"),
        (with_value("!S3crt x"), "line 7:"),
        (with_value('"S3cr'), "line 10:"),
        (with_value("S3cr\x00"), "line 7:"),
        ("a: " * 5000, "line 1:"),
        ("[" * 5000, "nested"),
        (with_value("!!int S3cr"), "line 7:"),
        (with_value("!!bool S3cr"), "line 7:"),
        (with_value("!!timestamp S3cr"), "line 7:"),
        (with_value('!!float ""'), "line 7:"),
    ],
    ids=lambda value: value[-50:],
)
def test_invalid_manifest_is_refused(text: str, location: str) -> None:
    message = refusal(text)
    assert location in message
    assert "S3cr" not in message


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7:8"),
        ("12:30", "12:30"),
        ("2026-01-02", "2026-01-02"),
        ("=", "="),
        ("5000", 5000),
        ("0x10", 16),
        ("1.5", 1.5),
        ("-.5e3", -500),
        ("1e3", 1000),
        ("08", 8),
        ("0o10", 8),
        ("y", True),
        ("N", False),
        ("1.2.3.4", "1.2.3.4"),
        ("true", True),
        ("on", True),
        ("~", None),
        ("", None),
    ],
)
def test_scalars_are_parsed_like_kubectl(text: str, expected: object) -> None:
    value = yaml_documents.read(f"value: {text}")[0].value["value"]
    assert value == expected
    assert type(value) is type(expected)


def test_anchors_and_merge_keys_work() -> None:
    text = CLUSTER.replace("interfaces: [eth0]", "interfaces: &lan [eth0]") + SECRET
    assert manifest_file.read(text).cluster.spec.interfaces == ("eth0",)
    (document,) = yaml_documents.read("a: &a {x: 1, z: 2}\nb: {x: 1, <<: *a, z: 3}")
    assert document.value["b"] == {"x": 1, "z": 3}


def as_list(kind: str, *items: object) -> str:
    return yaml.safe_dump({"apiVersion": "v1", "kind": kind, "items": list(items)})


RAW_CLUSTER, RAW_SECRET = yaml.safe_load_all(CLUSTER + SECRET)
SPELLINGS = {
    "tab before a comment": CLUSTER.replace("[eth0]", "[eth0]\t# LAN") + SECRET,
    "tab after a colon": CLUSTER.replace("kind: ", "kind:\t") + SECRET,
    "JSON with tabs": json.dumps({"apiVersion": "v1", "kind": "List", "items": [RAW_CLUSTER, RAW_SECRET]}, indent="\t"),
    "List": as_list("List", RAW_SECRET, RAW_CLUSTER),
    "SecretList": f"{CLUSTER}---\n"
    + as_list("SecretList", {field: RAW_SECRET[field] for field in ("metadata", "stringData")}),
    "anchor twice": CLUSTER.replace("primary: ", "primary: &n ").replace("[node2]", "[&n node2]") + SECRET,
    "base64 in lines": CLUSTER
    + SECRET.replace('stringData: {secret: "S3cr#t"}', "data:\n  secret: |\n    UzNj\n    ciN0"),
    "base64 at the end": CLUSTER
    + SECRET.replace('stringData: {secret: "S3cr#t"}\n', "data:\n  secret: |\n    UzNjciN0"),
    "Latin-1 in a comment": CLUSTER.replace("[eth0]", "[eth0] # B\udcfcro") + SECRET,
    "joined files of Windows": f"\ufeff{CLUSTER}{SECRET}".replace("---\n", "---\n\ufeff").replace("\n", "\r\n"),
    "no last line break": CLUSTER + SECRET.rstrip(),
}


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_other_spelling_gives_the_same_manifest(spelling: str) -> None:
    assert manifest_file.read(SPELLINGS[spelling]) == manifest_file.read(CLUSTER + SECRET)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (CLUSTER.replace("  groups", "\tgroups") + SECRET, "line 8: .* tab"),
        (CLUSTER.replace("name: g,", "name: n,") + SECRET, r"groups\[0\].name: .*quote it"),
        (CLUSTER.replace("apiVersion: ", "apiVersion:\xa0") + SECRET, "line 1: .*no-break space"),
        (CLUSTER.replace("kind: ", "kind:\xa0") + SECRET, "line 2: .*no-break space"),
        (CLUSTER.replace("[eth0]", "[eth0]] # a\xa0b") + SECRET, "line 5: .*expected key"),
        (with_value("089"), "value: .*quote it"),
        (CLUSTER.replace("node1,", "node1, <<: {primary: node3},") + SECRET, "line 9: .*<< .*'primary'"),
        (with_value("S3cr\udce9t"), "line 7: .*not UTF-8"),
        (CLUSTER.replace("[eth0]", "[b\udcfcro]") + SECRET, "line 5: .*not UTF-8"),
        (CLUSTER.replace("[eth0]", "[eth?]") + SECRET, "line 5: .*quote"),
        (CLUSTER.replace("[eth0]", "[2001:db8::]") + SECRET, "line 5: .*quote"),
        (with_value("! 1"), "line 7: .*tag"),
        (f"{CLUSTER}\ufeff{SECRET}", "line 10: .*byte order mark"),
        (f"{json.dumps(RAW_CLUSTER)}\n{json.dumps(RAW_SECRET)}", "line 2: .*---"),
        (as_list("List", RAW_CLUSTER, RAW_SECRET, 1), "document 1 item 3"),
        (CLUSTER + SECRET.replace('{secret: "S3cr#t"}\n', "\n  secret: |\n    S3cr#t"), "last line .* line break"),
    ],
    ids=lambda value: ascii(value[-30:]),
)
def test_ambiguous_manifest_is_rejected_with_the_cause(text: str, cause: str) -> None:
    assert re.search(cause, refusal(text))


@pytest.mark.parametrize(
    ("value", "secret"),
    [
        ("|\n      a", b"a\n"),
        ("|-\n      a", b"a"),
        ('" a "', b" a "),
        ('"\\ufeffa"', b"\xef\xbb\xbfa"),
        ("\ufffd", b"\xef\xbf\xbd"),
    ],
)
def test_every_character_of_a_secret_is_kept(value: str, secret: bytes) -> None:
    assert manifest_file.read(with_value(value)).secret == secret


def doubling(first: str, template: str, times: int) -> str:
    """Return anchors of which each refers to the one before it."""
    return f"a0: &a0 {first}\n" + "".join(
        f"a{i + 1}: &a{i + 1} {template.replace('@', f'*a{i}')}\n" for i in range(times)
    )


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        pytest.param("[" * 2**22, "nested", id="brackets"),
        pytest.param("- " * 2**21, "nested", id="dashes"),
        pytest.param(doubling("x", "[@]", 100), "nested", id="nested aliases"),
        pytest.param(doubling("x", "[@, @]", 60), "keys and values", id="aliases"),
        pytest.param(doubling("{x: 1}", "{<<: [@, @]}", 40), "keys and values", id="merges"),
        pytest.param(doubling("x" * 2**20, "[@, @]", 2), "4 MiB", id="aliases of a long text"),
        pytest.param("- a\n" * 2**20, "keys and values", id="items"),
        pytest.param("".join(f"%TAG !a{i}! b\n" for i in range(100_000)) + "---\n", "%TAG", id="directives"),
        pytest.param("a: &a [*a]", "its own anchor", id="cycle"),
    ],
)
def test_manifest_beyond_a_limit_is_rejected(text: str, cause: str) -> None:
    assert cause in refusal(text)


def test_manifest_at_the_limits_is_read() -> None:
    depth = yaml_documents.DEPTH_MOST
    assert yaml_documents.read("[" * depth + "]" * depth)
    assert yaml_documents.read(doubling("x", "[@]", depth - 1))
    (document,) = yaml_documents.read("- a\n" * (yaml_documents.VALUES_MOST - 1))
    assert len(document.value) == yaml_documents.VALUES_MOST - 1


def test_comments_are_found_after_tabs_and_wide_characters() -> None:
    assert yaml_documents.comments("# ü€\r\na: 'ü # no'\t# yes\r\nb: c # \udcfc") == [(1, 1), (2, 13), (3, 6)]


def test_stored_resource_is_a_valid_manifest() -> None:
    """The output of `kubectl get vyc edge -o yaml` is a valid manifest: status and server-side metadata are ignored."""
    thing = objects.cluster(status=objects.status())
    thing["metadata"] |= {"uid": "5e0c", "generation": 9, "creationTimestamp": objects.SINCE, "managedFields": []}
    cluster = manifest_file.read(yaml.safe_dump(thing) + SECRET).cluster
    assert (cluster.metadata.uid, cluster.metadata.generation) == (names.FILE_UID, 9)


@pytest.mark.parametrize(
    "path", sorted(set(ROOT.glob("examples/*.yaml")) - {ROOT / "examples/values.yaml"}), ids=lambda p: p.name
)
def test_examples_are_valid(path: Path) -> None:
    documents = path.read_text().split("---\n")
    ours = [text for text in documents if "\nkind: VyosCluster\n" in text or "\nkind: Secret\n" in text]
    manifest = manifest_file.read("---\n".join(ours), default_secret=b"default")
    assert (manifest.secret == b"default") == (path.name != "vyos-manual.yaml"), (
        "users would install a published secret"
    )
    assert manifest.cluster.spec.members[:2] == ("node1", "node2")


def test_example_of_the_vyos_manual_has_the_documented_values() -> None:
    manifest = manifest_file.read((ROOT / "examples/vyos-manual.yaml").read_text())
    config = node_config_render.render(manifest.cluster, "node1")
    assert (config.dead_ms, config.keepalive_ms, config.monitor_dead_ms) == (20_000, 5_000, 20_000)
    assert config.groups[0].addresses[0].text == "192.168.0.123/24/eth0"
    assert (config.interfaces, config.groups[0].auto_failback) == (("eth0",), False)
    assert manifest.secret == b"S3cr#t"


@pytest.mark.parametrize(
    "typo", ["{value:S3cr7531}", "{S3cr7531}", "{value: ab,S3cr7531}", "{7531}", "{secretKeyRef: {S3cr7531}}"]
)
def test_secret_that_a_typo_turns_into_a_field_name_is_not_quoted(typo: str) -> None:
    text = f"kind: VyosCluster\nspec:\n  preSharedSecret: {typo}\n"
    with pytest.raises(manifest_file.ManifestError, match=r"spec\.preSharedSecret") as caught:
        manifest_file.read(text)
    assert "7531" not in str(caught.value)
