"""Check the documents' links, anchors and manifests, and compare their numbers with the code's calculations."""

from __future__ import annotations

import re

import pytest
import yaml
from typer.testing import CliRunner

from documents import reading
from documents.reading import ROOT
from hack import docs_fields
from testbed import sources
from testbed.programs import bins
from vyos_agent.daemon.host import service_lease
from vyos_api import lease_timing, names
from vyos_api.models.v1alpha1 import Spec, parse
from vyos_api.schema import crd
from vyos_api.schema.durations import parse_ms
from vyos_cluster.__main__ import app
from vyos_cluster.convert.vyos.host_access import needs_systemd

PAGES = reading.pages()


def broken(page: str, link: str) -> str | None:
    """Return why a link of a page is broken, or None."""
    target, _, anchor = link.partition("#")
    if "://" in target:
        return None
    path = ((ROOT / page).parent / target if target else ROOT / page).resolve()
    if not path.is_relative_to(ROOT) or not path.exists():
        return "there is no such file"
    there = str(path.relative_to(ROOT))
    if anchor and (there not in PAGES or anchor not in reading.anchors(there)):
        return "there is no such heading"
    return None


@pytest.mark.parametrize("page", PAGES)
def test_every_manifest_is_valid(page: str) -> None:
    blocks = [fence for fence in reading.fences(page) if fence.language == "yaml"]
    for manifest in (manifest for fence in blocks for manifest in yaml.safe_load_all(fence.text)):
        if manifest.get("kind") == names.KIND:
            parse(manifest)


def test_first_manifest_means_the_same_as_the_vyos_block_beside_it() -> None:
    block, manifest = [fence for fence in reading.fences("README.md") if fence.language in ("text", "yaml")][:2]
    result = CliRunner().invoke(app, ["convert", "--name=edge", "-"], input=block.text)
    _secret, converted = yaml.safe_load_all(result.stdout)
    shown = yaml.safe_load(manifest.text)
    converted["spec"]["preSharedSecret"] = shown["spec"]["preSharedSecret"]  # VyOS has no name for the Secret
    assert parse(converted).spec == parse(shown).spec
    assert shown == yaml.safe_load(reading.text("examples/cluster.yaml"))


def test_no_example_overwrites_a_secret_that_another_one_expects_from_the_user() -> None:
    contained = set()
    expected = set()
    for path in ROOT.glob("examples/**/*.yaml"):
        objects = yaml.safe_load_all(path.read_text())
        secrets = {secret["metadata"]["name"] for secret in objects if secret.get("kind") == "Secret"}
        contained |= secrets
        expected |= set(re.findall(r"secretKeyRef: \{name: ([\w-]+)", path.read_text())) - secrets
    assert contained
    assert expected
    assert contained.isdisjoint(expected)


def specs(text: str) -> list[Spec]:
    return [parse(manifest).spec for manifest in yaml.safe_load_all(text) if manifest.get("kind") == names.KIND]


@pytest.mark.parametrize("page", PAGES)
def test_manifests_run_with_the_values_that_the_page_installs(page: str) -> None:
    """Every page begins with examples/values.yaml."""
    has_systemd = yaml.safe_load(reading.text("examples/values.yaml"))["agents"]["hostServices"]["enabled"]
    for fence in reading.fences(page):
        has_systemd |= "agents.hostServices.enabled=true" in fence.text
        texts = [reading.text(path) for path in re.findall(r"kubectl apply -f (examples/\S+)", fence.text)]
        if fence.language == "yaml":
            texts.append(fence.text)
        assert has_systemd or not any(needs_systemd(spec) for text in texts for spec in specs(text)), fence.where


def test_examples_name_the_value_that_they_need() -> None:
    for path in ROOT.glob("examples/**/*.yaml"):
        if any(map(needs_systemd, specs(path.read_text()))):
            assert "agents.hostServices.enabled" in path.read_text(), path


@pytest.mark.parametrize("page", PAGES)
def test_links_and_anchors_exist(page: str) -> None:
    assert {link: why for link in reading.links(page) if (why := broken(page, link))} == {}


def test_index_links_every_page() -> None:
    """No site is published, so a reader of the repository does not see the menu of mkdocs.yml."""
    linked = {link.partition("#")[0] for link in reading.links("docs/index.md")}
    assert {path.name for path in ROOT.glob("docs/*.md")} - linked == {"index.md"}


def test_pages_that_code_messages_and_examples_name_exist() -> None:
    reference = re.compile(r"\bdocs/[\w/-]+\.md(?:#[\w-]+)?")
    named = {
        (name, link)
        for name in sources.files()
        if not name.startswith("tests/stability/")  # the samples of earlier releases never change
        for link in reference.findall((ROOT / name).read_bytes().decode(errors="ignore"))
    }
    assert ("hack/release/obstacles.py", "docs/install.md#registries") in named
    assert {(name, link): why for name, link in named if (why := broken("README.md", link))} == {}


@pytest.mark.parametrize("page", PAGES)
def test_named_tests_exist(page: str) -> None:
    """Tests that a page names exist."""
    for path, _, test in (
        name.partition("::") for name in re.findall(r"`(tests/[^`\s]+\.py[^`\s]*)`", reading.text(page))
    ):
        assert (ROOT / path).is_file(), path
        assert all(
            re.search(rf"^ *(class|(async )?def) {part}\b", (ROOT / path).read_text(), re.MULTILINE)
            for part in test.split("::")
            if part
        ), (path, test)


def test_gateway_tutorial_shows_the_files_that_it_installs() -> None:
    blocks = reading.fences("docs/gateway.md")
    assert {file.read_text() for file in (ROOT / "examples/router").iterdir()} <= {block.text for block in blocks}
    (manifest,) = (block for block in blocks if block.anchor == "4-start-the-gateway")
    assert yaml.safe_load(manifest.text) == yaml.safe_load(reading.text("examples/gateway.yaml"))


def test_reference_marks_the_fields_that_the_stability_page_calls_experimental() -> None:
    section = reading.text("docs/stability.md").partition("## What is experimental")[2].partition("\n## ")[0]
    listed = set(re.findall(r"`(spec\.[\w.\[\]]+)", section))
    fields = docs_fields.fields("spec", crd.schema()["properties"]["spec"])
    assert listed
    assert {field.path for field in fields if "experimental" in field.description.lower()} == listed


def test_interval_table_matches_the_code() -> None:
    row = re.compile(r"^\| (\w+) \| (\w+) \| (\d+) s \| (\d+) \|", re.MULTILINE)
    rows = row.findall(reading.text("docs/tuning.md"))
    assert len(rows) >= 5
    for keepalive, dead, life_s, lost in rows:
        keepalive_ms, dead_ms = parse_ms(keepalive), parse_ms(dead)
        assert lease_timing.lifetime_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms) == int(life_s) * 1000, (
            keepalive,
            dead,
        )
        assert lease_timing.lost_frames(dead_ms=dead_ms, keepalive_ms=keepalive_ms) == int(lost), (keepalive, dead)


def test_table_of_tolerated_stalls_matches_the_code() -> None:
    row = re.compile(r"^\| (\w+) \| (\w+) \| ([\d.]+) s \| ([\d.]+) s \|", re.MULTILINE)
    rows = row.findall(reading.text("docs/tuning.md"))
    assert rows
    for keepalive, dead, life_s, stall_s in rows:
        life_ms = service_lease.life_ms(dead_ms=parse_ms(dead), keepalive_ms=parse_ms(keepalive))
        # The page rounds down to a tenth of a second.
        assert float(life_s) == life_ms // 100 / 10, (keepalive, dead)
        assert float(stall_s) == (life_ms - parse_ms(keepalive)) // 100 / 10, (keepalive, dead)


def test_tutorial_installs_the_kubernetes_whose_api_server_is_tested() -> None:
    (minor_version,) = re.findall(r"/stable-([\d.]+)\.txt", reading.text("docs/gateway-kubernetes.md"))
    assert bins.NEWEST.startswith(f"v{minor_version}."), "update testbed/programs/kubernetes/go.mod"
    assert bins.NEWEST.removeprefix("v") in (ROOT / "docs/testing.md").read_text()
