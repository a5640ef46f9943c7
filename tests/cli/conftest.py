"""Fixtures: the client for an API server with the CRD, golden files, and commands that start quickly."""

from collections.abc import Callable, Iterator
from functools import cache

import pytest
from typer.main import get_command

from api.conftest import client

__all__ = ["client"]
Golden = Callable[[str], None]


@pytest.fixture
def golden(request: pytest.FixtureRequest) -> Golden:
    """Compare a text with the test's file in `golden/`."""
    path = request.path.parent / "golden" / f"{request.node.name.removeprefix('test_golden_')}.txt"

    def compare(text: str) -> None:
        if request.config.getoption("--rewrite-transcripts"):
            path.write_text(text)
        assert text == path.read_text(), "after a rewording, run pytest tests/cli -k golden --rewrite-transcripts"

    return compare


@pytest.fixture(scope="session", autouse=True)
def _command_tree_is_built_once() -> Iterator[None]:
    """Let CliRunner reuse the tree of commands. To build it takes longer than to run most of them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("typer.testing._get_command", cache(get_command))
        yield
