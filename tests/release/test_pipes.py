"""A program whose output is not read to the end (`| head`) ends with an exit code, and without a traceback."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow
ROOT = Path(__file__).resolve().parents[2]
BIN = Path(sys.executable).parent


@pytest.mark.parametrize(
    "command",
    [
        f"{BIN}/vyos-cluster --help",
        f"{BIN}/vyos-cluster lint -o yaml examples/vyos-manual.yaml",
        f"{BIN}/kubectl_complete-vyos_cluster sh",
        f"{BIN}/vyos-cluster-operator --version",
        f"{BIN}/vyos-cluster-kube-sync --help",
        f"{BIN}/vyos-cluster-heartbeat --help",
        f"{sys.executable} -m vyos_api.schema.crd --print",
        "testbed/testbed fault",
    ],
)
def test_closed_output_pipe_causes_no_traceback(command: str) -> None:
    reading, writing = os.pipe()
    os.close(reading)
    try:
        done = subprocess.run(command.split(), cwd=ROOT, stdout=writing, stderr=subprocess.PIPE, text=True, timeout=60)
    finally:
        os.close(writing)
    assert done.stderr == ""
    assert done.returncode in (0, 1)
