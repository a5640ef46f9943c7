"""Check the documents' links, anchors and lists, and compare their numbers with the code's calculations."""

from __future__ import annotations

import re
from typing import get_args

import pytest
import yaml

from documents import reading
from documents.reading import ROOT
from vyos_agent.core.model import Drop
from vyos_api import __version__, lease_timing, names, states_and_reasons
from vyos_api.models.v1alpha1 import parse
from vyos_api.schema.durations import parse_ms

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
    for found in (found for fence in blocks for found in yaml.safe_load_all(fence.text)):
        if found.get("kind") == names.KIND:
            parse(found)


@pytest.mark.parametrize("page", PAGES)
def test_links_and_anchors_exist(page: str) -> None:
    assert {link: why for link in reading.links(page) if (why := broken(page, link))} == {}


@pytest.mark.parametrize("page", PAGES)
def test_named_tests_exist(page: str) -> None:
    """Tests that a page names exist. docs/security.md names tests for each line of its threat model."""
    for path, _, test in (
        name.partition("::") for name in re.findall(r"`(tests/[^`\s]+\.py[^`\s]*)`", reading.text(page))
    ):
        assert (ROOT / path).is_file(), path
        assert all(
            re.search(rf"^ *(class|(async )?def) {part}\b", (ROOT / path).read_text(), re.MULTILINE)
            for part in test.split("::")
            if part
        ), (path, test)


@pytest.mark.parametrize("page", PAGES)
def test_named_make_targets_exist(page: str) -> None:
    targets = re.findall(r"^([a-z0-9-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert set(re.findall(r"(?:`|\n)make ([a-z0-9][a-z0-9-]*)[` \n]", reading.text(page))) <= set(targets)


def test_paths_in_contributing_exist() -> None:
    named = re.findall(r"`((?:[\w.-]+/)+[\w.-]*|[A-Za-z]+\.(?:md|toml|yaml|json))`", reading.text("CONTRIBUTING.md"))
    assert {"crds/src/vyos_api", "pyproject.toml"} <= set(named)
    folders = (ROOT, ROOT / "charts/vyos-cluster")
    assert [p for p in named if p != "dist/" and not any((folder / p).exists() for folder in folders)] == []


def test_every_page_is_reachable_from_the_index() -> None:
    """Every page can be reached from the index; a decision can be reached from the list of decisions."""
    documented = {f"docs/{link.partition('#')[0]}" for link in reading.links("docs/index.md")}
    documented |= {f"docs/decisions/{link}" for link in reading.links("docs/decisions/README.md")}
    assert {p for p in PAGES if p.startswith("docs/")} - documented == {"docs/index.md"}


def test_interval_table_matches_the_code() -> None:
    row = re.compile(r"^\| (\w+) \| (\w+) \| (\d+) s \| (\d+) \|", re.MULTILINE)
    rows = row.findall(reading.text("docs/concepts.md"))
    assert len(rows) >= 5
    for keepalive, dead, life_s, lost in rows:
        keepalive_ms, dead_ms = parse_ms(keepalive), parse_ms(dead)
        assert lease_timing.lifetime_ms(dead_ms=dead_ms, keepalive_ms=keepalive_ms) == int(life_s) * 1000, (
            keepalive,
            dead,
        )
        assert lease_timing.lost_frames(dead_ms=dead_ms, keepalive_ms=keepalive_ms) == int(lost), (keepalive, dead)


def test_documented_keepalive_intervals_match_the_code() -> None:
    text = " ".join(reading.text("docs/from-keepalived.md").split())
    assert "tolerates one lost heartbeat. With `keepaliveInterval: 500ms`, it tolerates three" in text
    assert (
        lease_timing.lost_frames(dead_ms=3_700, keepalive_ms=1_000),
        lease_timing.lost_frames(dead_ms=3_700, keepalive_ms=500),
    ) == (1, 3)


def test_documented_symptoms_match_the_status() -> None:
    table = reading.text("docs/operations.md").partition("## Troubleshooting")[2]
    documented = set(re.findall(r"\b(?:[A-Z][a-z]+){2,}(?:s|MACs?)?\b|\b[A-Z][a-z]+MACs?\b", table))
    kinds = (states_and_reasons.ConditionType, *get_args(states_and_reasons.ConditionReason), states_and_reasons.Reason)
    known = {str(word) for kind in kinds for word in kind} | {str(drop) for drop in Drop}
    assert {"SplitBrain", "TwoMACs", "RotatingKey", "BadTag"} <= documented
    assert documented - known == set()


def test_documented_images_have_the_current_version() -> None:
    text = reading.text("docs/start.md") + (ROOT / "kind-config.yaml").read_text()
    assert set(re.findall(r"/vyos-cluster-(?:operator|agent):(\S+)", text)) == {__version__}
