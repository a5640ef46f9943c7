"""A source archive has no .git. Its user may have no Git at all, or unpack it in another project's repository."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from documents import reading
from testbed import commits, sources
from testbed.containers import images
from testbed.shell import Unavailable


def test_documents_are_found_without_git_and_beside_build_results(tmp_path: Path) -> None:
    sources.copy(tmp_path)
    for name in (".venv/README.md", "build/bench/benchmarks.md", "my-env/pyvenv.cfg", "my-env/README.md"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    command = [sys.executable, "-c", r"from documents import reading; print(*reading.pages(), sep='\n')"]
    env = os.environ | {"PATH": "", "PYTHONPATH": f"{tmp_path}:{tmp_path / 'tests'}"}
    pages = subprocess.check_output(command, cwd=tmp_path, env=env, text=True).splitlines()
    assert {"README.md", "docs/install.md"} < set(pages) == set(reading.pages())


@pytest.mark.slow
def test_images_do_not_name_the_commit_of_an_enclosing_repository(tmp_path: Path) -> None:
    sources.copy_as_repository(tmp_path)
    archive = tmp_path / "archive"
    archive.mkdir()
    assert images.labels(tmp_path)
    assert not images.labels(archive)
    with pytest.raises(Unavailable):
        commits.git("log", repository=archive)
