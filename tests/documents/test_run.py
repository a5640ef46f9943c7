"""Run the documents' blocks that are marked `run: here`, in a folder with the repository's and the page's files."""

from __future__ import annotations

import re

import pytest

from documents import reading
from documents.running import TIMEOUT_S, marked, playground, run

HERE = [page for page in reading.pages() if marked(page, "here")]


@pytest.fixture(scope="module", params=HERE)
def done(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[str, str]:
    """Return a page and the output of its commands."""
    page = str(request.param)
    return page, run(marked(page, "here"), playground(page, tmp_path_factory.mktemp("page")))


@pytest.mark.timeout(TIMEOUT_S)
def test_documented_commands_work(done: tuple[str, str]) -> None:
    page, outputs = done
    if page == "docs/from-vyos.md":  # the page says that its last two commands restore the input of the first one
        boot = next(f.text for f in reading.fences(page) if f.file == "config.boot")
        options = {line.strip() for line in boot.splitlines() if not re.search(r"[{}]|^#", line)}
        assert options <= {line.strip() for line in outputs.splitlines()}
        assert "set cluster group cluster primary node1" in outputs


def test_pages_with_runnable_blocks_exist() -> None:
    assert "docs/from-vyos.md" in HERE
