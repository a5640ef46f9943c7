"""`make release`: its checks, and that two builds of a commit have the same digests."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from hack.release import archives, checks
from hack.release.images import MACHINES, Builder, last_stage
from release.test_version import ROOT
from testbed.containers import environment
from testbed.containers.images import DOCKERFILES, IMAGES, buildah, images
from testbed.machines import nodes
from testbed.product import Product, group, manifest
from testbed.shell import CAGE, TestbedError, run
from vyos_api import __version__


def git(folder: Path, *arguments: str) -> str:
    who = ("-c", "user.name=x", "-c", "user.email=x@example.org", "-c", "commit.gpgsign=false")
    done = subprocess.run(["git", *who, *arguments], cwd=folder, capture_output=True, text=True, check=True)
    return done.stdout.strip()


@pytest.mark.parametrize(
    ("wanted", "problem"),
    [
        ("", "VERSION is missing"),
        ("v0.1.0", "not a semantic version"),
        ("0.1", "not a semantic version"),
        ("0.01.0", "not a semantic version"),
        ("0.1.0\n", "not a semantic version"),
        ("9.9.9", r"the version in api/src/vyos_api/__init__.py is 0\.1\.0"),
        ("0.1.0-rc.1", r"the version in api/src/vyos_api/__init__.py is 0\.1\.0"),
    ],
)
def test_wrong_version_is_refused(wanted: str, problem: str) -> None:
    checks.version("0.1.0", "0.1.0")
    with pytest.raises(TestbedError, match=problem):
        checks.version(wanted, "0.1.0")


def test_uncommitted_changes_are_refused(tmp_path: Path) -> None:
    git(tmp_path, "init", "-q")
    checks.clean_tree(tmp_path)
    (tmp_path / "stray").touch()
    with pytest.raises(TestbedError, match="1 uncommitted changes, for example stray"):
        checks.clean_tree(tmp_path)


@pytest.mark.parametrize("name", ["x.tar", "x.tgz"])
def test_archive_depends_only_on_its_content(tmp_path: Path, name: str) -> None:
    """Times, modes and the order in which files were created do not matter."""
    packed = []
    for number, order in enumerate(["abc", "cba", "abc"]):
        folder = tmp_path / str(number)
        (folder / "below").mkdir(parents=True)
        for letter in order:
            file = folder / "below" / letter
            file.write_text(letter)
            file.chmod(0o600 + number)
            os.utime(file, (number, number))
        if number == 2:
            (folder / "below/a").write_text("other")
        archives.pack(folder, tmp_path / name, epoch=1_700_000_000)
        packed.append((tmp_path / name).read_bytes())
    assert packed[0] == packed[1] != packed[2]
    with tarfile.open(tmp_path / name) as archive:
        entries = [(entry.name, entry.mode, entry.uid, entry.mtime) for entry in archive]
    assert entries == [(f"below/{letter}", 0o644, 0, 1_700_000_000) for letter in "abc"]


@pytest.mark.parametrize("name", DOCKERFILES)
def test_last_stage_of_the_dockerfiles_runs_no_command(name: str) -> None:
    """Release images for other architectures are built from this stage, without emulation."""
    stage = last_stage(ROOT / DOCKERFILES[name])
    assert re.findall(r"(?m)^(?:RUN|COPY|ADD) .*", stage) == [
        f"COPY --from=dependencies {environment.HOME} {environment.HOME}",
        "COPY --from=build /new /",
    ]


@pytest.mark.parametrize("name", DOCKERFILES)
def test_images_install_only_pinned_packages(name: str) -> None:
    """Every pip command of a build checks hashes, or uses no package index."""
    text = (ROOT / DOCKERFILES[name]).read_text().replace("\\\n", " ")
    runs = [part for line in re.findall(r"(?m)^RUN (.*)", text) for part in line.split("&&") if "bin/pip " in part]
    kept = ("--require-hashes", "--no-index", "--no-deps --no-build-isolation")
    assert len(runs) == 4
    assert [part for part in runs if not any(option in part for option in kept)] == []


@pytest.fixture
def bases(tmp_path: Path) -> Path:
    """Return a folder with base images: both.tar for all architectures, and arm64.tar. Their Python is only a link."""

    def call(*arguments: str) -> str:
        return run(*CAGE, *buildah(tmp_path / "storage"), *arguments).strip()

    tree = tmp_path / "base"
    (tree / "usr/bin").mkdir(parents=True)
    (tree / "usr/bin/python3").symlink_to(environment.VERSION)
    built = []
    for architecture in MACHINES:
        container = call("from", f"--arch={architecture}", "scratch")
        call("add", "-q", container, str(tree), "/")
        call("config", f"--arch={architecture}", container)
        built.append(call("commit", "-q", "--rm", container))
    call("manifest", "create", "localhost/base:1", *built)
    call("manifest", "push", "-q", "--all", "localhost/base:1", f"oci-archive:{tmp_path / 'both.tar'}:1")
    call("push", "-q", built[-1], f"oci-archive:{tmp_path / 'arm64.tar'}:1")
    return tmp_path


@pytest.mark.install
def test_base_image_must_have_all_architectures(bases: Path) -> None:
    (bases / "work").mkdir()
    builder = Builder(bases / "work", 1_700_000_000, "c" * 40, f"oci-archive:{bases / 'both.tar'}")
    assert {one.python for one in builder.bases.values()} == {f"/usr/bin/{environment.VERSION}"}
    assert len({one.image for one in builder.bases.values()}) == len(MACHINES)
    with pytest.raises(TestbedError, match=r"arm64\.tar must be for amd64 and arm64: no image for amd64"):
        Builder(bases / "work", 1_700_000_000, "c" * 40, f"oci-archive:{bases / 'arm64.tar'}")


@pytest.fixture(scope="module")
def releases(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """Build the current sources twice, in different folders, and return the folders with the files."""
    first, second = (tmp_path_factory.mktemp(name) for name in ("first", "second"))
    listed = run("git", "-C", str(ROOT), "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    for name in filter(None, listed.split("\0")):
        if (ROOT / name).is_file():
            (first / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, first / name)
    git(first, "init", "-q")
    git(first, "add", ".")
    git(first, "commit", "-qm", "release")
    git(second, "clone", "-q", str(first), ".")
    for folder in (first, second):
        (folder / ".venv").symlink_to(Path(sys.prefix))
        make = "make --old-file=.venv/.ready"  # for the inner calls too
        command = [*make.split(), f"MAKE={make}", "release", f"VERSION={__version__}", "BUILDER=https://example.org/ci"]
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    return [first / "dist", second / "dist"]


@pytest.mark.e2e_long
class TestRelease:
    def test_two_builds_have_the_same_digests(self, releases: list[Path]) -> None:
        first, second = ((folder / "SHA256SUMS").read_text().splitlines() for folder in releases)
        assert first == second
        run("sh", "-c", 'cd "$0" && sha256sum --check --strict SHA256SUMS', str(releases[0]))
        assert {line.split()[1] for line in first} | {"SHA256SUMS"} == {path.name for path in releases[0].iterdir()}

    def test_provenance_has_the_digest_of_each_file(self, releases: list[Path]) -> None:
        (statement,) = releases[0].glob("*.intoto.json")
        attested = {
            subject["name"]: subject["digest"]["sha256"] for subject in json.loads(statement.read_text())["subject"]
        }
        files = set(releases[0].iterdir()) - {statement, releases[0] / "SHA256SUMS"}
        assert attested == {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in files}

    @pytest.mark.parametrize("name", DOCKERFILES)
    def test_image_has_both_architectures(self, releases: list[Path], name: str, tmp_path: Path) -> None:
        by_architecture = {}
        for config, libraries in content(releases[0] / f"vyos-cluster-{name}-{__version__}.oci.tar", tmp_path):
            by_architecture[config["architecture"]] = libraries
            assert config["config"]["User"] == "65532:65532"
        assert by_architecture == {architecture: {machine} for architecture, machine in MACHINES.items()}

    @pytest.mark.parametrize("name", DOCKERFILES)
    def test_image_runs(self, releases: list[Path], name: str, tmp_path: Path) -> None:
        """The programs start with the image's own Python. This machine can run only its own architecture."""
        call = [*CAGE, *buildah(tmp_path)]
        image = run(
            *call, "pull", "-q", f"oci-archive:{releases[0] / f'vyos-cluster-{name}-{__version__}.oci.tar'}"
        ).strip()
        container = run(*call, "from", "--pull-never", image).strip()
        program = {"operator": "vyos-cluster-operator", "agent": "vyos-cluster-heartbeat"}[name]
        output = run(*call, "run", "--isolation=chroot", container, "--", program, "--version")
        assert output == f"{program} {__version__}\n"

    def test_helm_accepts_the_chart(self, releases: list[Path]) -> None:
        output = run(str(ROOT / "testbed/testbed"), "env")
        path = output.partition("PATH=")[2].partition(":")[0]
        shown = run(f"{path}/helm", "show", "chart", str(releases[0] / f"vyos-cluster-{__version__}.tgz"))
        assert yaml.safe_load(shown)["version"] == __version__

    @pytest.mark.timeout(600, func_only=True)
    def test_released_chart_and_images_fail_over(self, releases: list[Path], product: Product) -> None:
        testbed, address = product.testbed, "192.168.0.123"
        product.uninstall()
        for node in testbed.nodes:
            for name in DOCKERFILES:
                import_as_released(node, name, releases[0] / f"vyos-cluster-{name}-{__version__}.oci.tar")
        try:
            product.install(chart=releases[0] / f"vyos-cluster-{__version__}.tgz", tag="released")
            with product.cluster(manifest("released", group("a", ("node1", "node2"), f"{address}/24/eth0"))) as name:
                assert testbed.wait_holder(address) == "node1"
                testbed.fault.power_off("node1")
                assert testbed.wait_holder(address, other_than="node1") == "node2"
                product.wait_owner(name, "a", "node2")
        finally:
            testbed.mend()
            product.upgrade()


def import_as_released(node: str, name: str, archive: Path) -> None:
    """Import an image with the tag `released`. Its own tag is that of the testbed's image, which is restored."""
    ctr = ("ctr", "-n", "k8s.io", "images")
    nodes.execute(node, *ctr, "remove", IMAGES[name])
    try:
        nodes.import_image(node, archive)
        nodes.execute(node, *ctr, "tag", "--force", IMAGES[name], f"{IMAGES[name].rpartition(':')[0]}:released")
    finally:
        nodes.import_image(node, images() / f"{name}.tar")


def names(layer: Path) -> list[str]:
    with tarfile.open(layer) as opened:
        return opened.getnames()


def content(archive: Path, work: Path) -> Iterator[tuple[dict[str, Any], set[str]]]:
    """Return the configuration of each image in an OCI archive, and the machines of its compiled Python modules."""
    archives.unpack(archive, work)

    def blob(digest: str) -> Path:
        return work / "blobs" / digest.replace(":", "/")

    (index,) = json.loads((work / "index.json").read_text())["manifests"]
    for entry in json.loads(blob(index["digest"]).read_text())["manifests"]:
        image = json.loads(blob(entry["digest"]).read_text())
        dependencies, project = (names(blob(layer["digest"])) for layer in image["layers"][-2:])
        assert any(name.endswith("site-packages/vyos_operator") for name in project)
        machines = {match[1] for name in dependencies if (match := re.search(r"-311-(\w+)-linux-gnu\.so$", name))}
        yield json.loads(blob(image["config"]["digest"]).read_text()), machines
