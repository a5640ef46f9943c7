"""The contents of the Debian package. tests/e2e/test_floating_ip.py installs, upgrades and purges it."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from hack.release import deb, imports
from release.project import ROOT
from testbed.programs import packages
from testbed.shell import run
from vyos_agent.daemon.config import manifest_reader

SAMPLE = ROOT / "hack/release/debian/cluster.yaml.example"


def test_sample_passes_lint_but_serves_only_with_a_secret_of_the_user(tmp_path: Path) -> None:
    run(sys.executable, "-m", "vyos_cluster", "lint", str(SAMPLE))
    with pytest.raises(manifest_reader.FileError, match="preSharedSecret"):
        manifest_reader.load(SAMPLE, "node1", {})

    uncommented = re.sub(r"#(?=\S|  +(- name|http):)", "", SAMPLE.read_text())
    edited = tmp_path / "cluster.yaml"
    edited.write_text(uncommented.replace('""', "kD3vX9qLm2Zt7RbW5nYc8HsJ4fGp6AeU"))
    assert manifest_reader.load(edited, "node1", {}).config.groups[0].checks


@pytest.mark.parametrize(
    ("code", "needed"),
    [
        ("import os", ""),
        ("def later():\n    import lib.a", "lib/__init__ lib/a"),
        ("if TYPE_CHECKING:\n    import lib.b\nelse:\n    import lib.a", "lib/__init__ lib/a"),
        ("from lib import b", "lib/__init__ lib/a lib/b"),
        ("import_module('lib.a')", "lib/__init__ lib/a"),
        ("run([sys.executable, '-m', 'lib'])", "lib/__init__ lib/__main__"),
        ("import plugins", "plugins/__init__ plugins/a"),
        ("import lib.native", "lib/__init__ lib/__main__ lib/a lib/b"),
    ],
)
def test_each_kind_of_import_is_followed(tmp_path: Path, code: str, needed: str) -> None:
    files = dict.fromkeys(("lib/__init__.py", "lib/__main__.py", "lib/a.py", "lib/native.abi3.so", "plugins/a.py"), "")
    files |= {"program.py": code, "lib/b.py": "from .a import x", "plugins/__init__.py": "import_module(name)"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    assert imports.reachable(tmp_path, ["program"]) == [
        tmp_path / f"{name}.py" for name in (*needed.split(), "program")
    ]


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    packages.install(["debhelper", "lintian"])
    dist = tmp_path_factory.mktemp("dist")
    run("make", f"--directory={ROOT}", "deb", f"DIST={dist}")
    return next(dist.glob("*.deb"))


@pytest.mark.e2e_long
@pytest.mark.timeout(600)
def test_lintian_has_no_error_or_warning(package: Path) -> None:
    """A missing or malformed manual page is a warning."""
    lintian = subprocess.run(["lintian", "--fail-on=error,warning", package], capture_output=True, text=True)
    assert lintian.returncode == 0, lintian.stdout + lintian.stderr


@pytest.mark.e2e_long
@pytest.mark.timeout(600)
def test_programs_import_only_what_postinst_compiles(package: Path, tmp_path: Path) -> None:
    run("dpkg-deb", "--extract", str(package), str(tmp_path))
    home = tmp_path / deb.HOME
    (home / "bin/python3").unlink()  # debhelper has made it relative
    (home / "bin/python3").symlink_to("/usr/bin/python3")
    for program, *arguments in (*((name, "--help") for name in deb.PROGRAMS), ("vyos-cluster", "lint", str(SAMPLE))):
        run(str(home / "bin/python3"), "-I", str(home / "bin" / program), *arguments)
    imported = {cache.parents[1] / f"{cache.name.partition('.')[0]}.py" for cache in home.glob("packages/**/*.pyc")}
    compiled = {tmp_path / path.lstrip("/") for path in (home / "modules").read_text().splitlines()}
    assert imported
    assert not imported - compiled
