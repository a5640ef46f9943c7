"""The parts of hack/release. test_release_publish.py runs its commands."""

from __future__ import annotations

import io
import os
import re
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
import yaml

from hack.release import archives, bases, checks, oci
from hack.release.images import last_stage
from hack.release.registry import Registry
from release.project import ROOT
from testbed import requirements
from testbed.containers import environment
from testbed.containers.images import DOCKERFILES
from testbed.programs import packages, wheels
from testbed.shell import TestbedError, Unavailable, run


@pytest.mark.parametrize(
    ("wanted", "problem"),
    [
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
    if reason := requirements.lacks_programs("git"):
        raise Unavailable(reason)
    run("git", "init", str(tmp_path))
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
    """hack/release/images.py implements only these instructions."""
    stage = last_stage(ROOT / DOCKERFILES[name])
    assert [word for word, _ in stage if word != "ENTRYPOINT"] == ["LABEL", "COPY", "COPY", "ENV", "USER"]
    assert [arguments for word, arguments in stage if word == "COPY"] == [
        f"--from=dependencies {environment.HOME} {environment.HOME}",
        "--from=build /new /",
    ]


@pytest.mark.parametrize("name", DOCKERFILES)
def test_images_install_only_pinned_packages(name: str) -> None:
    """Every pip command of a build checks hashes, or uses no package index."""
    text = (ROOT / DOCKERFILES[name]).read_text().replace("\\\n", " ")
    runs = [part for line in re.findall(r"(?m)^RUN (.*)", text) for part in line.split("&&") if "bin/pip " in part]
    kept = ("--require-hashes", "--no-index", "--no-deps --no-build-isolation")
    assert len(runs) == 4
    assert [part for part in runs if not any(option in part for option in kept)] == []


def test_base_image_gets_reproducible_bytecode_unless_it_has_some(tmp_path: Path) -> None:
    stdlib = f"usr/local/lib/{environment.VERSION}"
    for name, text in (("asyncio/tasks.py", "STATES = {'a', 'b'}"), ("test/bad.py", "(")):
        source = tmp_path / "slim" / stdlib / name
        source.parent.mkdir(parents=True)
        source.write_text(text)
    image = oci.Image("arm64", [oci.layer(tmp_path / "slim")], {})
    slim = bases.Base(image, f"/usr/local/bin/{environment.VERSION}", "")
    compiled = bases.with_bytecode(slim, tmp_path / "first", sys.executable)
    with tarfile.open(fileobj=io.BytesIO(compiled.image.layers[-1].content)) as archive:
        added = [entry.name for entry in archive if entry.isfile()]
    assert added == [f"{stdlib}/asyncio/__pycache__/tasks.{sys.implementation.cache_tag}.pyc"]
    assert bases.with_bytecode(slim, tmp_path / "second", sys.executable) == compiled
    assert bases.with_bytecode(compiled, tmp_path / "third", sys.executable) == compiled


@pytest.mark.e2e_long
def test_base_image_must_have_the_architecture_and_the_tested_python(tmp_path: Path) -> None:
    packages.require(["skopeo"])
    images = []
    for architecture, python in (("arm64", "python3.11"), ("amd64", "python3.13")):
        (tmp_path / architecture / "usr/local/bin").mkdir(parents=True)
        (tmp_path / architecture / "usr/local/bin" / python).touch()
        images.append(oci.Image(architecture, [oci.layer(tmp_path / architecture)], {"Env": ["LANG=C.UTF-8"]}))
    oci.write(tmp_path / "both", "base", images)
    base = bases.pull(tmp_path / "only-arm64", "arm64", f"oci:{tmp_path}/both")
    assert (base.image, base.python) == (images[0], "/usr/local/bin/python3.11")
    with pytest.raises(TestbedError, match=r"no python3\.11"):
        bases.pull(tmp_path / "newer", "amd64", f"oci:{tmp_path}/both")
    with pytest.raises(TestbedError, match="is for arm64"):
        bases.pull(tmp_path / "foreign", "amd64", f"oci:{tmp_path}/only-arm64")


@pytest.mark.parametrize(
    "path", ["", "team", "team/images", "https://example.org", "example.org/a:1", "example.org//a"]
)
def test_invalid_registry_is_rejected(path: str) -> None:
    with pytest.raises(TestbedError, match="REGISTRY"):
        Registry(path)


@pytest.mark.parametrize("path", ["example.org", "example.org:5000/a-b/c_d.e", "localhost/a", "nas:5000", "192.0.2.1"])
def test_valid_registry_is_accepted(path: str) -> None:
    assert Registry(path).repository("agent") == f"{path}/vyos-cluster-agent"


@pytest.mark.parametrize("dockerfile", DOCKERFILES.values())
def test_default_base_image_is_public_and_has_the_tested_python(dockerfile: str) -> None:
    """Dependabot reads only FROM lines, so the default must be a stage."""
    text = (ROOT / dockerfile).read_text()
    (stage,) = re.findall(r"(?m)^FROM \${BASE_IMAGE:-(.*)}", text)
    assert re.findall(rf"(?m)^FROM python:(\d+\.\d+)\S* AS {stage}$", text) == [environment.RELEASE]


def test_self_hosted_jobs_need_the_variable_and_exclude_pull_requests() -> None:
    workflows = [yaml.load(path.read_text(), yaml.BaseLoader) for path in ROOT.glob(".github/workflows/*.yaml")]
    jobs = [(workflow["on"], job) for workflow in workflows for job in workflow["jobs"].values()]
    self_hosted = [(events, job.get("if", "")) for events, job in jobs if "self-hosted" in job.get("runs-on", "")]
    assert self_hosted
    for events, condition in self_hosted:
        assert "vars.SELF_HOSTED == 'true'" in condition
        assert "pull_request" not in events or condition.startswith("github.event_name != 'pull_request' && ")


@pytest.mark.parametrize(("value", "exit_code"), [("", 1), ("false", 1), ("true", 0)])
def test_release_fails_at_once_without_a_self_hosted_runner(value: str, exit_code: int) -> None:
    jobs = yaml.safe_load((ROOT / ".github/workflows/release.yaml").read_text())["jobs"]
    assert [name for name, job in jobs.items() if "needs" not in job] == ["runner"]
    (step,) = jobs["runner"]["steps"]
    assert subprocess.call(["bash", "-ec", step["run"]], env=os.environ | {"SELF_HOSTED": value}) == exit_code


@pytest.mark.e2e_long
def test_workflows_pass_actionlint(tmp_path: Path) -> None:
    packages.require(["shellcheck"])  # actionlint checks the scripts with it
    actionlint = "actionlint[sha256='1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209']"  # 1.7.12
    with wheels.installed(ROOT / "testbed/rattler.lock") as venv:
        run(str(venv / "bin/python"), "-P", str(ROOT / "testbed/programs/conda.py"), str(tmp_path), actionlint)
    subprocess.run([tmp_path / "bin/actionlint"], cwd=ROOT, check=True)
