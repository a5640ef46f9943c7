"""Wheel and sdist, as `make dist` builds them: their contents, and that they install and run with the lock files."""

from __future__ import annotations

import json
import subprocess
import sys
import tarfile
import zipfile
from email.parser import HeaderParser
from importlib.metadata import distributions
from pathlib import Path

import pytest

from hack import generate
from hack.release import archives
from release.project import PROGRAMS, ROOT, SCRIPTS, pinned
from testbed import sources
from vyos_api import __version__

WHEEL = f"vyos_cluster-{__version__}-py3-none-any.whl"
SDIST = f"vyos_cluster-{__version__}.tar.gz"
EXTRAS = {"operator": "vyos_operator", "agent": "vyos_agent", "cli": "vyos_cluster"}
PACKAGES = {"vyos_api": "api/src/vyos_api"} | {
    "vyos_operator": "operator/src/vyos_operator",
    "vyos_agent": "node-agent/src/vyos_agent",
    "vyos_cluster": "cli/src/vyos_cluster",
}
IMPORT_ALL = """
import importlib, pkgutil, sys
skipped, *packages = sys.argv[1:]
for package in packages:
    for module in pkgutil.walk_packages(importlib.import_module(package).__path__, package + "."):
        if module.name != skipped:
            importlib.import_module(module.name)
"""
SEALED_KEYS = "vyos_api.keys.sealed_keys"
"""Needs a library that only the operator and the agent have."""


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Run a command outside this repository's environment, and return its output."""
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False, timeout=110)
    assert done.returncode == 0, f"{command}: {done.stdout[-2000:]}{done.stderr[-2000:]}"
    return done.stdout


def uv(*arguments: str | Path) -> None:
    """Run uv. It uses the packages that `make setup` has cached, and downloads only missing ones."""
    program = Path(sys.executable).with_name("uv")
    done = subprocess.run([program, *arguments, "--offline"], capture_output=True, check=False, timeout=60)
    if done.returncode != 0:
        run(program, *arguments)


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("dist")
    run("make", "--silent", "--old-file=.venv/.ready", "dist", f"DIST={folder}", cwd=ROOT)
    assert {path.name for path in folder.iterdir()} == {WHEEL, SDIST}
    return folder


@pytest.fixture(scope="module", params=EXTRAS)
def installed(request: pytest.FixtureRequest, dist: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create a virtual environment with the packages of the extra's lock file and the wheel.

    It is named after the extra.
    """
    venv: Path = tmp_path_factory.mktemp("venv") / request.param
    run(sys.executable, "-m", "venv", "--without-pip", venv)
    python = f"--python={venv / 'bin/python'}"
    lock = ROOT / f"requirements/{request.param}.lock"
    uv("pip", "sync", "-q", python, "--require-hashes", "--only-binary=:all:", lock)
    uv("pip", "check", python)  # before the wheel, which requires the packages of all parts
    uv("pip", "install", "-q", python, "--no-deps", dist / WHEEL)
    return venv


@pytest.mark.slow
class TestWheel:
    def test_content(self, dist: Path) -> None:
        """The wheel contains all modules, the type markers and the licence. It has no tests, charts or bytecode."""
        wanted = {
            f"{name}{path.removeprefix(folder)}"
            for name, folder in PACKAGES.items()
            for path in sources.files()
            if path.startswith(folder)
        }
        files = set(zipfile.ZipFile(dist / WHEEL).namelist())
        about = {name for name in files if ".dist-info/" in name}
        assert files - about >= wanted
        assert {name.split("/")[0] for name in files - about} == set(PACKAGES)
        assert {name for name in files if name.endswith("py.typed")} == {f"{name}/py.typed" for name in PACKAGES}
        assert f"vyos_cluster-{__version__}.dist-info/licenses/LICENSE" in about
        assert not [name for name in files if "__pycache__" in name]

    def test_metadata(self, dist: Path) -> None:
        text = zipfile.ZipFile(dist / WHEEL).read(f"vyos_cluster-{__version__}.dist-info/METADATA").decode()
        metadata = HeaderParser().parsestr(text)
        assert (metadata["Name"], metadata["Version"]) == ("vyos-cluster", __version__)
        assert (metadata["License-Expression"], metadata["Requires-Python"]) == ("Apache-2.0", ">=3.11")
        assert set(metadata.get_all("Provides-Extra") or ()) == {"dev"}


@pytest.mark.slow
class TestSdist:
    def test_content(self, dist: Path) -> None:
        """The sdist contains all sources, including the tests."""
        with tarfile.open(dist / SDIST) as archive:
            files = {name.partition("/")[2] for name in archive.getnames()}
        assert files >= {*sources.files(), "PKG-INFO"}
        junk = (".git/", ".venv/", "dist/", "build/", ".mypy_cache/", ".ruff_cache/", ".hypothesis/")
        assert not [name for name in files if name.startswith(junk) or "__pycache__" in name]

    def test_builds_the_same_wheel(self, dist: Path, tmp_path: Path) -> None:
        archives.unpack(dist / SDIST, tmp_path)
        (tree,) = tmp_path.iterdir()
        run(sys.executable, "-m", "hatchling", "build", "--target=wheel", "--directory=out", cwd=tree)
        assert (tree / "out" / WHEEL).read_bytes() == (dist / WHEEL).read_bytes()


@pytest.mark.install
class TestInstalled:
    def test_nothing_is_missing(self, installed: Path) -> None:
        """Every module can be imported."""
        skipped = SEALED_KEYS if installed.name == "cli" else ""
        python = (installed / "bin/python", "-P", "-c", IMPORT_ALL)
        run(*python, skipped, "vyos_api", EXTRAS[installed.name], cwd=installed)

    def test_programs(self, installed: Path) -> None:
        for name, entry in SCRIPTS.items():
            program = installed / "bin" / name
            assert program.exists()
            if entry.startswith(EXTRAS[installed.name]) and name in PROGRAMS:
                assert run(program, "--version", cwd=installed).split()[1] == __version__
                assert f"sage: {name}" in run(program, "--help", cwd=installed)

    @pytest.mark.parametrize("installed", ["cli"], indirect=True)
    def test_crd_is_available_from_the_installed_package(self, installed: Path) -> None:
        python = (installed / "bin/python", "-m", "vyos_api.schema.crd")
        assert run(*python, "--print", cwd=installed) == (ROOT / generate.PLAIN).read_text()


@pytest.mark.install
@pytest.mark.timeout(300)
@pytest.mark.parametrize("installer", ["uv tool", "pip"])
def test_plain_installation_gives_programs_that_run(
    installer: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The constraints add no package. They only select the tested versions."""
    programs, constraints = tmp_path / "bin", tmp_path / "constraints.txt"
    constraints.write_text("\n".join(f"{package.name}=={package.version}" for package in distributions()))
    if installer == "pip":
        run(sys.executable, "-m", "venv", tmp_path)
        run(programs / "pip", "install", "-q", "--no-compile", "-c", constraints, ROOT)
    else:
        monkeypatch.setenv("UV_TOOL_DIR", str(tmp_path / "tools"))
        monkeypatch.setenv("UV_TOOL_BIN_DIR", str(programs))
        uv("tool", "install", "-q", f"--python={sys.executable}", "-c", constraints, ROOT)
    for name in SCRIPTS:
        assert run(programs / name, "--help", cwd=tmp_path)
    run(programs / "vyos-cluster", "lint", "examples/vyos-manual.yaml", cwd=ROOT)


@pytest.mark.install
def test_sbom_of_the_wheel(tmp_path: Path) -> None:
    """Only one of the three SBOMs is tested, because each takes 15 s. They differ only in their lock file."""
    run("make", "--silent", "--old-file=.venv/.ready", "sbom", "EXTRAS=agent", f"DIST={tmp_path}", cwd=ROOT)
    bill = json.loads((tmp_path / f"vyos-cluster-agent-{__version__}.cdx.json").read_text())
    packages = {component["purl"].removeprefix("pkg:pypi/").replace("@", "==") for component in bill["components"]}
    assert {"pydantic", "pyyaml"} <= {name.partition("==")[0] for name in packages}
    assert packages <= pinned("agent")
