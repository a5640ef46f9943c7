"""`make test-os`: runs tests with the programs of another Linux distribution, and with only cgroup v2.

The tests use that distribution's Python, systemd, nft and DHCP clients, but this machine's kernel. Its root file system
is in the cache. Each run gets a copy of the project with a new .venv, and all that it writes is in memory, except
downloads and test reports. The script `in-distribution` sets that up.
"""

import argparse
import functools
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from testbed import debian, requirements, sources
from testbed.machines import cgroups
from testbed.paths import HERE, REPO, cache, digest, locked
from testbed.programs import packages
from testbed.shell import TestbedError, end_with_parent, exit_code, progress, run, wait
from testbed.vm.system import built

DEBIAN_SUITES = ("trixie", "forky", "sid", "bookworm")
UBUNTU_SUITES = ("noble",)
_PACKAGES = ["make", "python3-venv", "dbus", "netbase", *packages.TEST, *packages.HOST_PROGRAMS]


def main() -> int:
    """Run the command in the distribution, and return its exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", help="code name of a release of Debian or Ubuntu")
    parser.add_argument("command", nargs=argparse.REMAINDER, help="runs in the copy of the project, after `make setup`")
    arguments = parser.parse_args()
    end_with_parent()
    return exit_code("test-os", lambda: _run(arguments.suite, arguments.command), "interrupted")


def _run(suite: str, command: list[str]) -> int:
    if suite not in DEBIAN_SUITES + UBUNTU_SUITES:
        raise TestbedError(f"SUITE={suite}: use one of {', '.join(DEBIAN_SUITES + UBUNTU_SUITES)}")
    if reason := requirements.lacks_root():
        raise TestbedError(reason)
    cgroup = _cgroup_v2_mount() / f"vyos-test-{suite}-{os.getpid()}"
    root = _root_file_system(suite)
    downloads = cache() / f"downloads-{suite}"
    reports = REPO / f"build/tests-{suite}"
    for folder in (downloads, reports):
        folder.mkdir(parents=True, exist_ok=True)
    progress(f"testing in {suite}, from {root}")
    with tempfile.TemporaryDirectory(prefix="vyos-test-os-") as folder_name:
        work = Path(folder_name)
        _copy_project(work / "project")
        folders = {"LOWER": root, "WORK": work, "DOWNLOADS": downloads, "REPORTS": reports, "CGROUP": cgroup}
        variables = [f"{name}={path}" for name, path in folders.items()]
        cgroup.mkdir()
        try:
            cage = requirements.cage("--uts", "--ipc")
            return subprocess.call([*cage, "env", *variables, HERE / "in-distribution", *command])
        finally:
            wait(lambda: cgroups.remove(cgroup), 30, f"the processes in {cgroup} to end")


def _cgroup_v2_mount() -> Path:
    """Return where this machine has mounted cgroup v2. With "hybrid" cgroups, that is /sys/fs/cgroup/unified."""
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, mount_point, file_system, *_ = line.split()
        if file_system == "cgroup2":
            return Path(mount_point)
    raise TestbedError("cgroup v2 is not mounted; run `mkdir /run/cgroup2 && mount -t cgroup2 none /run/cgroup2`")


def _root_file_system(suite: str) -> Path:
    """Return the directory with a suite's root file system. Build it if it is not in the cache."""
    packages.require(packages.OS)
    key = digest(*_PACKAGES)
    with locked(suite):
        return built(suite, key, f"root file system of {suite}", functools.partial(_bootstrap, suite)) / "root"


def _bootstrap(suite: str, folder: Path) -> None:
    options = []
    if suite in UBUNTU_SUITES:
        # Debian 12 has no package with Ubuntu's keys
        debian.unpack(folder / "keys", "ubuntu-keyring", "trixie")
        keyring = folder / "keys/usr/share/keyrings/ubuntu-archive-keyring.gpg"
        options = ["--components=main,universe", f"--keyring={keyring}"]
    debian.bootstrap(folder / "root", _PACKAGES, *options, suite=suite)


def _copy_project(target: Path) -> None:
    """Copy the sources as they are now, and the history, from which some tests take the previous release."""
    if (REPO / ".git").exists():
        run("git", "clone", "--quiet", "--no-checkout", str(REPO), str(target))
        run("git", "-C", str(target), "read-tree", "HEAD")
    sources.copy(target)


if __name__ == "__main__":
    sys.exit(main())
