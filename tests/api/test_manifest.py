"""Manifest files, which a router reads without an API server: valid content, and the errors for invalid content."""

from __future__ import annotations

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
    found = manifest_file.read(CLUSTER + SECRET)
    assert found.secret == b"S3cr#t"
    assert "S3cr#t" not in repr(found)
    assert node_config_render.render(found.cluster, "node2").cluster == "edge"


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
    ("text", "message"),
    [
        ("", "the file must hold exactly one VyosCluster, not 0"),
        (CLUSTER + "---\n" + CLUSTER + SECRET, "the file must hold exactly one VyosCluster, not 2"),
        ("- a", "document 1: must be an object with apiVersion and kind"),
        (
            CLUSTER + SECRET + "---\nkind: Pod\n",
            "document 3: None/Pod is not used here; keep the VyosCluster and its Secret",
        ),
        (CLUSTER.replace("v1alpha1", "v2"), "apiVersion: must be cluster.vyos.io/v1alpha1, not 'cluster.vyos.io/v2'"),
        (
            CLUSTER.replace("name: g,", "name: g, autofailback: true,") + SECRET,
            "spec.groups[0].autofailback: is not a known field; did you mean autoFailback?",
        ),
        (
            CLUSTER.replace("[eth0]", "[]").replace("[node2]", "[node1]") + SECRET,
            "spec.interfaces: must have at least 1 item\n"
            "spec.groups[0].secondaries: secondaries must not contain the primary (node1)",
        ),
        (
            CLUSTER,
            "spec.preSharedSecret.secretKeyRef.name: the file holds no Secret 'edge-psk'; add it as a second document",
        ),
        (
            CLUSTER + SECRET.replace("secret:", "psk:"),
            "spec.preSharedSecret.secretKeyRef.key: Secret 'edge-psk' has no key 'secret'",
        ),
        (
            CLUSTER + SECRET.replace("S3cr#t", ""),
            "spec.preSharedSecret.secretKeyRef.key: key 'secret' of Secret 'edge-psk' is empty",
        ),
        (
            CLUSTER + SECRET.replace("stringData", "data"),
            "Secret edge-psk: data.secret: is not base64; plain text goes into stringData",
        ),
        (CLUSTER + SECRET.replace('"S3cr#t"', "5"), "Secret edge-psk: stringData.secret: must be a string (quote it)"),
        (
            CLUSTER + SECRET.replace('{secret: "S3cr#t"}', "[]"),
            "spec.preSharedSecret.secretKeyRef.key: Secret 'edge-psk' has no key 'secret'",
        ),
        (CLUSTER + SECRET.replace('{secret: "S3cr#t"}', "[a]"), "Secret edge-psk: stringData: must be an object"),
        (CLUSTER + SECRET.replace("name: edge-psk, ", ""), "document 2: Secret: metadata.name: is required"),
        (
            with_value("x") + SECRET,
            "Secret edge-psk: is not the one that spec.preSharedSecret.secretKeyRef names; remove it",
        ),
        (
            CLUSTER + "  interfaces: [eth1]\n" + SECRET,
            "line 10: not YAML as kubectl takes it: key 'interfaces' occurs twice in one object",
        ),
        (with_value("*S3crt"), "line 7: not YAML as kubectl takes it: found undefined alias ..."),
        (
            with_value("!S3crt x"),
            "line 7: not YAML as kubectl takes it: could not determine a constructor for the tag ...",
        ),
        (with_value('"S3cr'), "line 10: not YAML as kubectl takes it: found unexpected end of stream"),
        (with_value("S3cr\x00"), "line 7: not YAML as kubectl takes it: a character that YAML does not allow"),
        ("a: " * 5000, "line 1: not YAML as kubectl takes it: mapping values are not allowed here"),
        ("[" * 5000, "not YAML as kubectl takes it: it is nested too deeply"),
        (with_value("!!int S3cr"), "line 7: not YAML as kubectl takes it: a value does not fit its tag"),
        (with_value("!!bool S3cr"), "line 7: not YAML as kubectl takes it: a value does not fit its tag"),
        (with_value("!!timestamp S3cr"), "line 7: not YAML as kubectl takes it: a value does not fit its tag"),
        (with_value('!!float ""'), "line 7: not YAML as kubectl takes it: a value does not fit its tag"),
    ],
    ids=lambda value: value[-50:],
)
def test_invalid_manifest_is_refused(text: str, message: str) -> None:
    assert refusal(text) == message


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7:8"),
        ("12:30", "12:30"),
        ("2026-01-02", "2026-01-02"),
        ("=", "="),
        ("5000", 5000),
        ("0x10", 16),
        ("1.5", 1.5),
        ("-.5e3", -500.0),
        ("1e3", 1000.0),
        ("1.2.3.4", "1.2.3.4"),
        ("true", True),
        ("on", True),
        ("~", None),
        ("", None),
    ],
)
def test_scalars_are_parsed_like_kubectl(text: str, found: object) -> None:
    value = yaml.load(f"value: {text}", yaml_documents.Loader)["value"]
    assert value == found
    assert type(value) is type(found)


def test_anchors_and_merge_keys_work() -> None:
    text = CLUSTER.replace("interfaces: [eth0]", "interfaces: &lan [eth0]") + SECRET
    assert manifest_file.read(text).cluster.spec.interfaces == ("eth0",)
    assert yaml.load("a: &a {x: 1, y: 2}\nb: {<<: *a, y: 3}", yaml_documents.Loader)["b"] == {"x": 1, "y": 3}


def test_stored_resource_is_a_valid_manifest() -> None:
    """The output of `kubectl get vyc edge -o yaml` is a valid manifest: status and server-side metadata are ignored."""
    thing = objects.cluster(status=objects.status())
    thing["metadata"] |= {"uid": "5e0c", "generation": 9, "creationTimestamp": objects.SINCE, "managedFields": []}
    found = manifest_file.read(yaml.safe_dump(thing) + SECRET).cluster
    assert (found.metadata.uid, found.metadata.generation) == (names.FILE_UID, 9)


@pytest.mark.parametrize("path", sorted((ROOT / "examples").glob("*.yaml")), ids=lambda p: p.name)
def test_examples_are_valid(path: Path) -> None:
    without_service = path.read_text().partition("---\napiVersion: v1\nkind: Service\n")[0]
    found = manifest_file.read(without_service, default_secret=b"default")
    assert (found.secret == b"default") == (path.name != "seed.yaml"), "users would install a published secret"
    assert found.cluster.spec.members[:2] == ("node1", "node2")


def test_seed_manifest_has_the_documented_values() -> None:
    found = manifest_file.read((ROOT / "examples/seed.yaml").read_text())
    config = node_config_render.render(found.cluster, "node1")
    assert (config.dead_ms, config.keepalive_ms, config.monitor_dead_ms) == (20_000, 5_000, 20_000)
    assert config.groups[0].addresses[0].text == "192.168.0.123/24/eth0"
    assert (config.interfaces, config.groups[0].auto_failback) == (("eth0",), False)
    assert found.secret == b"S3cr#t"
