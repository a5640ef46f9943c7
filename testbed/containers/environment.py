"""The virtual environment of an image, created for any architecture without running a program of that architecture."""

import shutil
import sys
import zipfile
from importlib.metadata import PathDistribution
from pathlib import Path

from testbed.shell import run

HOME = "/opt/venv"  # as in the Dockerfiles
RELEASE = "3.11"
"""The images' version of Python: that of debian.SUITE, with which the end-to-end tests run."""
VERSION = f"python{RELEASE}"
UV = str(Path(sys.executable).with_name("uv"))
_LAUNCHER = """#!{home}/bin/python3
import sys
from {module} import {function}
sys.exit({function}())
"""


def create(root: Path, python: str, machine: str, lock: Path, compiler: str = sys.executable) -> None:
    """Create /opt/venv below `root`, with the packages of a lock file.

    `python` is the path of the interpreter in the image, and `machine` its architecture as in `uname -m`.
    `compiler` is an interpreter of the same version that runs on this machine.
    """
    venv, packages = _folders(root)
    (venv / "bin/python3").symlink_to(python)
    (venv / "bin/python").symlink_to("python3")
    (venv / "pyvenv.cfg").write_text(f"home = {Path(python).parent}\ninclude-system-site-packages = false\n")
    install(packages, machine, [lock], RELEASE)
    _remove_unused(packages)
    compile_modules(root, packages, compiler)


def add_project(root: Path, wheel: Path, compiler: str = sys.executable) -> None:
    """Create the files that the project's wheel adds to /opt/venv, below `root`."""
    venv, packages = _folders(root)
    with zipfile.ZipFile(wheel) as opened:  # a wheel without compiled parts needs only to be unpacked
        opened.extractall(packages)
    _remove_unused(packages)
    _launchers(venv / "bin", next(packages.glob("vyos_cluster-*.dist-info")))
    compile_modules(root, packages, compiler)


def _folders(root: Path) -> tuple[Path, Path]:
    """Create the environment's folder and the folder of its packages, and return them."""
    venv = root / HOME.lstrip("/")
    packages = venv / "lib" / VERSION / "site-packages"
    packages.mkdir(parents=True)
    (venv / "bin").mkdir()
    return venv, packages


def install(packages: Path, machine: str, locks: list[Path], release: str) -> None:
    """Install the wheels of lock files into a directory, for a release of Python such as "3.11"."""
    where = ["--python", sys.executable, "--target", str(packages), "--python-platform", f"{machine}-unknown-linux-gnu"]
    where += ["--python-version", release]
    requirements = (f"--requirements={lock}" for lock in locks)
    run(UV, "pip", "install", "-q", *where, "--no-deps", "--require-hashes", "--only-binary=:all:", *requirements)


def _remove_unused(packages: Path) -> None:
    """Remove the programs of the dependencies, which name this machine's interpreter, and the command line, whose
    dependencies are not installed.
    """
    unused = ("bin", "vyos_cluster")
    for name in unused:
        shutil.rmtree(packages / name, ignore_errors=True)
    (packages / ".lock").unlink(missing_ok=True)  # written by uv
    for record in packages.glob("*.dist-info/RECORD"):
        lines = record.read_text().splitlines(keepends=True)
        record.write_text("".join(line for line in lines if line.partition("/")[0] not in unused))


def _launchers(folder: Path, metadata: Path) -> None:
    """Write the programs of the operator and the agent."""
    for entry in PathDistribution(metadata).entry_points:
        if entry.group == "console_scripts" and not entry.module.startswith("vyos_cluster."):
            program = folder / entry.name
            program.write_text(_LAUNCHER.format(home=HOME, module=entry.module, function=entry.attr))
            program.chmod(0o755)


def compile_modules(root: Path, folder: Path, compiler: str) -> None:
    """Compile a folder below an image's root. Bytecode depends on Python's version, but not on the architecture.

    Python does not compare it with the source's time, because all files of an image get the same time.
    """
    options = ["-q", "--invalidation-mode=unchecked-hash", "-s", str(root), "-p", "/"]
    options += ["-x", "sitecustomize"]  # Debian's is an absolute link, which leads out of the image
    run(compiler, "-I", "-m", "compileall", *options, str(folder))
