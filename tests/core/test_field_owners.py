"""A field of a `GroupMachine`, or of one of its parts, is assigned only in the module that defines it.

`ownership/group.py` states this rule and its exceptions. The check reads the source, and relies on the habit of the
core to call a group's state machine `machine`. It does not follow a part that is first assigned to a variable.
"""

from __future__ import annotations

import ast
import pathlib
import re
from collections.abc import Iterator

import pytest

from vyos_agent import core

CORE = pathlib.Path(core.__file__).parent
FOREIGN = {
    "ownership/group.py": r"self\.(?!current\.)\w+\.",  # a field of a part, but not the data of the state
    "ownership/guards.py": r"machine\.(?!results\.)",
}
"""What a module must not change, if that differs from everything in a `machine`."""
CHANGING_METHODS = {"add", "append", "clear", "discard", "extend", "pop", "setdefault"}


def foreign_changes(module: str, source: str) -> Iterator[str]:
    """Yield each field that the module assigns, deletes or changes in place, although it belongs to another one."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(ctx=ast.Store() | ast.Del()) | ast.Subscript(ctx=ast.Store() | ast.Del()):
                changed = ast.unparse(node)
            case ast.Call(func=ast.Attribute(value=container, attr=method)) if method in CHANGING_METHODS:
                changed = ast.unparse(container)
            case _:
                continue
        if re.match(FOREIGN.get(module, r"machine\."), changed):
            yield f"{module}:{node.lineno}: {changed}"


def test_each_part_assigns_only_its_own_fields() -> None:
    sources = {str(path.relative_to(CORE)): path.read_text() for path in CORE.rglob("*.py")}
    assert FOREIGN.keys() <= sources.keys()
    changes = [change for module, source in sources.items() for change in foreign_changes(module, source)]
    assert not changes, "move the rule that changes the field into the class that defines the field"


@pytest.mark.parametrize(
    ("module", "statement", "is_allowed"),
    [
        ("groups.py", "machine.epoch += 1", False),
        ("groups.py", "del machine.relocations.addresses[address]", False),
        ("groups.py", "machine.pending_config.addresses.clear()", False),
        ("groups.py", "machine.results.wait = None", False),
        ("groups.py", "epochs[machine.id] = machine.epoch", True),
        ("ownership/guards.py", "machine.results.wait = None", True),
        ("ownership/guards.py", "machine.failures.declined = None", False),
        ("ownership/group.py", "self.move_policy.forced = None", False),
        ("ownership/group.py", "self.current.adoption = None", True),
        ("ownership/group.py", "self.epoch = 1", True),
    ],
)
def test_foreign_change_is_detected(module: str, statement: str, is_allowed: bool) -> None:
    assert any(foreign_changes(module, statement)) is not is_allowed
