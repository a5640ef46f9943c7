"""docs/protocol.md agrees with the tests and the code in its rules, names and table of states.

For example, a new rule in the document fails here until a test names it in `pytest.mark.rule`. A new `Reason` in the
code fails until section 22 and the table of states list it. `document.tables` returns the tables below a heading, and
`camel` converts a name such as NOT_STANDBY to the document's NotStandby.
"""

from __future__ import annotations

import enum
import re

import pytest

from core import document
from core.document import camel
from vyos_agent.core.model import Cause, Drop, Ending
from vyos_api.states import Reason, State


def test_every_rule_has_a_test_and_every_marker_names_a_rule(request: pytest.FixtureRequest) -> None:
    """End-to-end tests do not count, because they do not run everywhere."""
    sources = [p for p in (request.config.rootpath / "tests").rglob("test_*.py") if "e2e" not in p.parts]
    marks = [
        mark for p in sources for mark in re.findall(r"^ *@pytest\.mark\.rule\((.*)\)$", p.read_text(), re.MULTILINE)
    ]
    marked = {rule for mark in marks for rule in re.findall(r'"(.+?)"', mark)}
    rules = re.findall(r"^- \*\*\[([A-Z]+-\d+)\]\*\*", document.TEXT, re.MULTILINE)
    assert len(rules) == len(set(rules)) > 80
    assert marked == set(rules)
    assert set(re.findall(r"\[([A-Z]+-\d+)\]", document.TEXT)) == set(rules), "the text refers to existing rules only"


@pytest.mark.parametrize(
    ("kind", "section", "table"),
    [
        (Cause, "Causes", 0),
        (State, "8 The states", 0),
        (Drop, "22 Drops and reasons", 0),
        (Reason, "22 Drops and reasons", 1),
        (Ending, "22 Drops and reasons", 2),
    ],
)
def test_documented_names_match_the_code(kind: type[enum.Enum], section: str, table: int) -> None:
    rows = document.tables(section)[table]
    if kind in (Cause, State):  # frames contain the number
        assert [(int(row[0]), row[1]) for row in rows] == [(n, camel(m.name)) for n, m in enumerate(kind)]
    else:
        assert [row[0] for row in rows] == [m.value for m in kind]


def test_state_table_has_every_state_and_reason() -> None:
    rows = document.transitions()
    states = {camel(s.name) for s in State}
    assert {state for state, _, _ in rows} - {"any"} == {to for _, to, _ in rows} - {"gone"} == states
    assert {reason for _, _, reasons in rows for reason in reasons or ()} == {r.value for r in Reason}
