"""What the tests of upgrades share: the sources of the previous release, and the API path of the agents' pods."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

import pytest

from hack.release import archives
from testbed.product import AGENTS_NAMESPACE, ROOT

PREVIOUS = "831e2726"
"""The commit of 0.3.0, and the tag of its images."""
PODS = f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods"


def extract(commit: str, folder: Path) -> None:
    """Write the sources of a commit to a folder."""
    with tempfile.NamedTemporaryFile() as archive:
        done = subprocess.run(["git", "-C", str(ROOT), "archive", commit], stdout=archive, stderr=subprocess.PIPE)
        if done.returncode != 0:
            pytest.fail(f"commit {commit} cannot be read: {done.stderr.decode().strip()}", pytrace=False)
        archives.unpack(Path(archive.name), folder)
