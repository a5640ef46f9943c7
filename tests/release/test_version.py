"""The version is defined once, in api/src/vyos_api/__init__.py. The chart, images and programs have it."""

from __future__ import annotations

import functools
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

import vyos_operator.settings
from release.project import PROGRAMS, ROOT
from vyos_agent.kube_sync import settings as sync_settings
from vyos_api import __version__


@functools.cache
def program(name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run an installed console script."""
    command = [str(Path(sys.executable).with_name(name)), *arguments]
    return subprocess.run(command, env={"PATH": "/usr/bin:/bin"}, capture_output=True, text=True, timeout=60)


def test_chart_has_the_version() -> None:
    chart = yaml.safe_load((ROOT / "charts/vyos-cluster/Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (__version__, __version__)


@pytest.mark.parametrize("folder", ["operator", "node-agent"])
def test_image_has_the_version(folder: str) -> None:
    assert f'org.opencontainers.image.version="{__version__}"' in (ROOT / folder / "Dockerfile").read_text()


def test_image_tags_default_to_the_chart_version() -> None:
    values = yaml.safe_load((ROOT / "charts/vyos-cluster/values.yaml").read_text())
    assert (values["operator"]["image"]["tag"], values["agents"]["image"]["tag"]) == ("", "")


@pytest.mark.slow
@pytest.mark.parametrize("name", PROGRAMS)
def test_programs_refuse_unknown_options(name: str) -> None:
    done = program(name, "--vresion")
    assert (done.returncode, done.stdout) == (2, "")
    assert re.search(rf"[uU]sage: {name}", done.stderr)


@pytest.mark.parametrize(
    ("name", "settings"), [("vyos-cluster-operator", vyos_operator.settings), ("vyos-cluster-kube-sync", sync_settings)]
)
@pytest.mark.slow
def test_help_lists_every_environment_variable(name: str, settings: Any) -> None:
    read = set(re.findall(r"environ(?:, |\.get\()\"([A-Z_]+)\"", Path(settings.__file__).read_text()))
    assert {"AGENT_NAMESPACE", "LOG_FORMAT"} <= read
    assert read <= set(re.findall(r"[A-Z_]{3,}", program(name, "--help").stdout))
