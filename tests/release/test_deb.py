"""The contents of the Debian package. tests/e2e/guides/test_floating_ip.py installs, upgrades and purges it."""

import gzip
import re
import subprocess
import sys
from importlib.metadata import distribution
from pathlib import Path

import pytest

from hack.release import deb, documents, imports, manuals
from release.project import ROOT
from testbed.programs import packages
from testbed.shell import run
from vyos_agent.daemon.config import manifest_reader
from vyos_api.names import PACKAGE_DOCUMENTS
from vyos_api.states import HookEvent

SAMPLE = ROOT / "hack/release/debian/cluster.yaml.example"
NOT_PACKAGED = ("/etc/vyos-cluster/cluster.yaml", "/etc/vyos-cluster/hooks/", "/etc/kubernetes/", "/run/")
"""Files that the user, the daemon or Kubernetes creates, and directories of such files."""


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


def readable(page: str) -> str:
    """Return a manual page without its fonts and escapes."""
    return re.sub(r"\\f[BR]|\\(?=-)", "", page)


def named_files(text: str) -> set[str]:
    """Return the paths that a text names and that the package must have. A manual page has its uncompressed path."""
    paths = re.findall(r"(?<![\w/.-])(?:/usr|/etc|/run|docs|examples)/[\w./@-]*\w|[\w./-]+\.md\b", text)
    for name, section in re.findall(r"(vyos-cluster[\w.-]*)\((\d)\)", text):
        paths.append(f"/usr/share/man/man{section}/{name}.{section}")
    folders = tuple(path for path in NOT_PACKAGED if path.endswith("/"))
    return {path for path in paths if path not in NOT_PACKAGED and not path.startswith(folders)}


@pytest.fixture(scope="module")
def pages() -> dict[str, str]:
    programs = [distribution("vyos-cluster").entry_points[name] for name in deb.PROGRAMS]
    return {file: readable(text) for file, text in manuals.pages(programs, 0).items()}


def test_manual_pages_name_only_documents_of_the_package(pages: dict[str, str]) -> None:
    installed = {PACKAGE_DOCUMENTS, *(f"{PACKAGE_DOCUMENTS}/{name}" for name in documents.files())}
    named = {path for text in pages.values() for path in named_files(text)}
    assert named & installed
    assert not {path for path in named - installed if not path.startswith(("/etc/", "/usr/share/man/"))}


def test_manual_page_of_hooks_has_each_event_and_variable(pages: dict[str, str]) -> None:
    page = pages[manuals.HOOKS]
    assert set(re.findall(r"^\.TP\n(.+)", page, re.MULTILINE)) >= set(HookEvent)
    assert set(re.findall(r"\w+", page)) >= {"VYOS_CLUSTER_", "EPOCH", "AGAIN", "MAC", "VERDICT", "HEALTHY"}
    assert not re.findall(r"\]\(|```|<!--|\*\*|^\|", page, re.MULTILINE), "Markdown is left"


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    packages.require(["debhelper", "lintian"])
    dist = tmp_path_factory.mktemp("dist")
    run("make", f"--directory={ROOT}", "deb", f"DIST={dist}")
    return next(dist.glob("*.deb"))


@pytest.mark.e2e_long
@pytest.mark.building
@pytest.mark.timeout(600)
def test_lintian_has_no_error_or_warning(package: Path) -> None:
    """A missing or malformed manual page is a warning."""
    lintian = subprocess.run(["lintian", "--fail-on=error,warning", package], capture_output=True, text=True)
    assert lintian.returncode == 0, lintian.stdout + lintian.stderr


@pytest.mark.e2e_long
@pytest.mark.building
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


@pytest.mark.e2e_long
@pytest.mark.building
@pytest.mark.timeout(600)
def test_package_has_each_file_and_page_that_it_names(package: Path, tmp_path: Path) -> None:
    run("dpkg-deb", "--extract", str(package), str(tmp_path))
    compressed_pages = [path for path in tmp_path.glob("usr/share/man/*/*.gz") if not path.is_symlink()]
    texts = [readable(gzip.decompress(path.read_bytes()).decode()) for path in compressed_pages]
    texts += (path.read_text() for path in (*tmp_path.glob("**/systemd/system/*"), *tmp_path.glob("etc/*/*.example")))
    installed = {f"/{path.relative_to(tmp_path)}" for path in tmp_path.rglob("*")}
    installed |= {f"/{path.relative_to(tmp_path).with_suffix('')}" for path in compressed_pages}
    named = {path for text in texts for path in named_files(text)}
    assert f"/usr/share/man/man5/{manuals.HOOKS}" in named
    assert not named - installed
