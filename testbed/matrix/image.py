"""The root file system of the routers: a Debian, and the product of any commit with its own systemd unit."""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from testbed import commits
from testbed.machines import bare, cgroups
from testbed.paths import REPO, cache, digest, locked
from testbed.shell import run, step

_PACKAGES = ("haproxy", "nftables", "openssh-server", "python3")
_SOURCES = ("api/src", "cli/src", "node-agent/src")
_LOCKS = ("requirements/agent.lock", "requirements/cli.lock")
_PYTHON = "3.11"
_MODULES = f"usr/local/lib/python{_PYTHON}/dist-packages"
_PROGRAM = "usr/local/bin/vyos-cluster-heartbeat"


@contextlib.contextmanager
def layers(commit: str | None) -> Iterator[list[Path]]:
    """Build the layers of an overlay, topmost first. Afterwards, remove them and the machines' cgroups.

    The product is a copy of a commit, or of the working tree.
    """
    os.umask(0o022)  # the daemon rejects hooks that others can write, and D-Bus must read the root file system
    with tempfile.TemporaryDirectory(dir=cache()) as folder:
        checkout = REPO
        if commit:
            checkout = Path(folder, "checkout")
            commits.extract(commit, checkout)
        yield [_product(checkout, Path(folder, "product")), _dependencies(checkout), bare.tree(*_PACKAGES)]
    for cgroup in cgroups.leftovers():
        with contextlib.suppress(OSError):  # a testbed uses it, too
            cgroup.rmdir()


def write(path: Path, text: str) -> None:
    """Write a file, and create its directory. A script becomes executable."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755 if text.startswith("#!") else 0o644)


def _product(checkout: Path, layer: Path) -> Path:
    modules = layer / _MODULES
    for source in _SOURCES:
        shutil.copytree(checkout / source, modules, dirs_exist_ok=True)
    run(sys.executable, "-m", "compileall", "-q", str(modules))
    write(layer / _PROGRAM, '#!/bin/sh\nexec python3 -m vyos_agent.heartbeat "$@"\n')
    command = (sys.executable, "-m", "vyos_cluster", "manifest", "systemd-unit", f"--program=/{_PROGRAM}")
    write(layer / "etc/systemd/system/vyos-cluster.service", run(*command, env={"PYTHONPATH": str(modules)}))
    return layer


def _dependencies(checkout: Path) -> Path:
    locks = [checkout / name for name in _LOCKS]
    layer = cache() / f"dependencies-{digest(*(lock.read_text() for lock in locks))}"
    with locked("dependencies"):
        if not layer.exists():
            with step("the product's dependencies"), tempfile.TemporaryDirectory(dir=cache()) as work:
                root = Path(work) / "root"
                options = [f"--target={root / _MODULES}", f"--python-version={_PYTHON}", "--only-binary=:all:"]
                run(sys.executable, "-m", "pip", "install", *options, *(f"--requirement={lock}" for lock in locks))
                root.rename(layer)
    return layer
