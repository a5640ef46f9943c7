"""Builds the Debian package with the daemon, its unit and the command line, for any architecture and without root.

An ordinary virtual environment ends with an upgrade of Debian, because it has packages for one version of Python.
Here, the `site-packages` of each supported version is a link to the same directory. Compiled modules have their ABI in
their names, so those of all versions fit into it.
"""

import email.utils
import os
import re
import shutil
import sys
import zipfile
from importlib.metadata import EntryPoint, PathDistribution
from pathlib import Path

from typer.completion import get_completion_script  # type: ignore[attr-defined]  # typer does not re-export it

from hack.release import documents, imports, manuals, monitoring
from hack.release.images import MACHINES
from testbed.containers import environment
from testbed.containers.images import VERSION
from testbed.paths import REPO
from testbed.shell import run, step
from vyos_api.names import PACKAGE_DOCUMENTS

HOME = "usr/lib/vyos-cluster"
MINOR_VERSIONS = range(11, 15)
"""Of Python 3. Debian 12 has 3.11, and Debian 13 has 3.13."""
PROGRAMS = ("vyos-cluster", "vyos-cluster-heartbeat", "kubectl-vyos_cluster", "kubectl_complete-vyos_cluster")
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/vyos-cluster",
    "zsh": "usr/share/zsh/vendor-completions/_vyos-cluster",
    "fish": "usr/share/fish/vendor_completions.d/vyos-cluster.fish",
}
_LAUNCHER = "#!/{home}/bin/python3 -I\nimport sys\nfrom {module} import {function}\nsys.exit({function}())\n"


def build(work: Path, architecture: str, dist: Path, epoch: int) -> Path:
    """Build the package from the working tree, in the directory `work`, and return its path in `dist`.

    `epoch` is the time of its files, in seconds since 1970.
    """
    with step(f"Debian package for {architecture}"):
        source = work / f"deb-{architecture}/source"
        _add_environment(source, architecture)
        _write(source / monitoring.ALERTS, monitoring.alerts())
        _add_programs(source)
        _add_metadata(source / "debian", epoch)
        programs = [*_entry_points(source), *_unit_programs(source / "debian")]
        _add_module_list(source, programs)
        _add_manuals(source, programs, epoch)
        _add_documents(source)
        variables = {"DEB_HOST_ARCH": architecture, "DEB_RULES_REQUIRES_ROOT": "no", "SOURCE_DATE_EPOCH": str(epoch)}
        run("make", f"--directory={source}", "--file=debian/rules", "binary", env=os.environ | variables)
        (package,) = source.parent.glob("*.deb")
        dist.mkdir(parents=True, exist_ok=True)
        return Path(shutil.copy(package, dist))


def _add_environment(source: Path, architecture: str) -> None:
    home = source / HOME
    packages = home / "packages"
    locks = [REPO / f"requirements/{part}.lock" for part in ("agent", "cli")]
    for minor in MINOR_VERSIONS:
        installed = source.parent / f"python3.{minor}"
        environment.install(installed, MACHINES[architecture], locks, f"3.{minor}")
        # The programs of the dependencies name this machine's interpreter, and RECORD has their digests.
        shutil.copytree(
            installed, packages, dirs_exist_ok=True, ignore=shutil.ignore_patterns("bin", ".lock", "RECORD")
        )
        _link(home / f"lib/python3.{minor}/site-packages", "../../packages")
    run(sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={source.parent}")
    with zipfile.ZipFile(next(source.parent.glob("*.whl"))) as wheel:
        wheel.extractall(packages)
    shutil.rmtree(packages / "vyos_operator")
    _link(home / "bin/python3", "/usr/bin/python3")
    _write(home / "pyvenv.cfg", "home = /usr/bin\ninclude-system-site-packages = false\n")


def _entry_points(source: Path) -> list[EntryPoint]:
    project = PathDistribution(next((source / HOME).glob("packages/vyos_cluster-*.dist-info")))
    return [project.entry_points[name] for name in PROGRAMS]


def _add_programs(source: Path) -> None:
    for entry_point in _entry_points(source):
        name = entry_point.name
        launcher = source / HOME / "bin" / name
        _write(launcher, _LAUNCHER.format(home=HOME, module=entry_point.module, function=entry_point.attr))
        launcher.chmod(0o755)
        _link(source / "usr/bin" / name, f"/{HOME}/bin/{name}")
    for shell, path in COMPLETIONS.items():
        script = get_completion_script(prog_name="vyos-cluster", complete_var="_VYOS_CLUSTER_COMPLETE", shell=shell)
        _write(source / path, f"{script}\n")


def _unit_programs(debian: Path) -> list[EntryPoint]:
    """Return the modules that units run with `python3 -m`, under the names of these units."""
    return [
        EntryPoint(unit.stem.removeprefix("vyos-cluster."), module, "units")
        for unit in sorted(debian.glob("*.service"))
        for module in re.findall(r"^ExecStart=.* -m (\S+)", unit.read_text(), re.MULTILINE)
    ]


def _add_module_list(source: Path, programs: list[EntryPoint]) -> None:
    """List the files that postinst compiles."""
    files = imports.reachable(source / HOME / "packages", (program.module for program in programs))
    _write(source / HOME / "modules", "".join(f"/{file.relative_to(source)}\n" for file in files))


def _add_manuals(source: Path, programs: list[EntryPoint], epoch: int) -> None:
    for file, text in manuals.pages(programs, epoch).items():
        _write(source / f"usr/share/man/man{file.rpartition('.')[2]}" / file, text)


def _add_documents(source: Path) -> None:
    for name in documents.files():
        copy = source / PACKAGE_DOCUMENTS.lstrip("/") / name
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPO / name, copy)


def _add_metadata(debian: Path, epoch: int) -> None:
    # The copies get the current time, which dpkg lowers to `epoch`. It would keep the older times of a checkout.
    shutil.copytree(Path(__file__).with_name("debian"), debian, copy_function=shutil.copy)
    options = ("--program=/usr/bin/vyos-cluster-heartbeat", "--", *monitoring.DAEMON_OPTIONS)
    unit = run(sys.executable, "-m", "vyos_cluster", "manifest", "systemd-unit", *options)
    _write(debian / "vyos-cluster.service", documents.with_installed_paths(unit))
    python = f"python3 (>= 3.{MINOR_VERSIONS.start}), python3 (<< 3.{MINOR_VERSIONS.stop})"
    control = (debian / "control").read_text()
    _write(debian / "control", control.replace("${python:Depends}", python))
    maintainer = email.message_from_string(control)["Maintainer"]
    version = VERSION.replace("-", "~")  # a prerelease sorts before its release
    signature = f" -- {maintainer}  {email.utils.formatdate(epoch)}"
    _write(
        debian / "changelog",
        f"vyos-cluster ({version}) stable; urgency=medium\n\n  * See CHANGELOG.md.\n\n{signature}\n",
    )


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def _link(path: Path, target: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)
