"""Ordinary events happen as in `transcripts/`. `--rewrite-transcripts` writes these files again."""

from __future__ import annotations

import pathlib

import pytest

from sim.golden import STORIES

pytestmark = pytest.mark.essential

FOLDER = pathlib.Path(__file__).parent / "transcripts"


@pytest.mark.parametrize("name", STORIES)
def test_transcripts_are_unchanged(name: str, request: pytest.FixtureRequest) -> None:
    path = FOLDER / f"{name}.txt"
    log = "\n".join(STORIES[name]()) + "\n"
    if request.config.getoption("--rewrite-transcripts"):
        path.write_text(log)
    assert path.exists(), "write the transcript of a new story with --rewrite-transcripts"
    assert log == path.read_text()


def test_every_transcript_has_a_test_case() -> None:
    assert {p.stem for p in FOLDER.glob("*.txt")} == STORIES.keys()
