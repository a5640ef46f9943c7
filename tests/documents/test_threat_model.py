"""Each promise of docs/security.md has a label such as [LAN-1], and a test that names it in `pytest.mark.threat`."""

from __future__ import annotations

import re

from documents import reading
from documents.reading import ROOT

PAGE = "docs/security.md"
LABEL = re.compile(r"\[([A-Z]+-\d+)\]")
MARKER = re.compile(r"^ *@pytest\.mark\.threat\(([^)]*)\)$", re.MULTILINE)


def test_every_statement_of_what_an_attacker_cannot_do_has_a_label() -> None:
    promises = [line for line in reading.text(PAGE).splitlines() if line.startswith("| **No:**")]
    assert promises
    assert [promise for promise in promises if not LABEL.search(promise)] == []


def test_every_label_has_a_test_and_every_marker_names_a_label() -> None:
    _introduction, _, sections = reading.text(PAGE).partition("\n## ")
    labels = LABEL.findall(sections)
    markers = [marker for path in ROOT.glob("tests/**/test_*.py") for marker in MARKER.findall(path.read_text())]
    assert len(labels) == len(set(labels))
    assert {label for marker in markers for label in re.findall(r'"(.+?)"', marker)} == set(labels)
