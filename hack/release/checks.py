"""What must be true before anything is built."""

import re
import shutil
from collections.abc import Iterable
from pathlib import Path

from hack.release.images import MACHINES
from testbed import commits
from testbed.shell import TestbedError

# https://semver.org, without build metadata, which an image's tag cannot contain
_SEMVER = re.compile(r"(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-[0-9A-Za-z.-]+)?")
_VERSION_FILE = "api/src/vyos_api/__init__.py"
_FIXES = {
    "dh": "apt-get install debhelper",
    "helm": "install Helm 3.14 or later",
    "kubectl": "install the version that fits your cluster",
    "mmdebstrap": "apt-get install mmdebstrap debian-archive-keyring, or set BASE_IMAGE=python:3.11-slim-bookworm",
    "skopeo": "install the package skopeo with apt-get, dnf or brew",
}


def version(wanted: str, current: str) -> None:
    """Raise TestbedError if `wanted` is not the version of the sources."""
    if not _SEMVER.fullmatch(wanted):
        raise TestbedError(
            f"VERSION={wanted!r} is not a semantic version; use MAJOR.MINOR.PATCH, for example {current}"
        )
    if wanted != current:
        raise TestbedError(
            f"VERSION={wanted}, but the version in {_VERSION_FILE} is {current}; change and commit it first "
            "(docs/releasing.md)"
        )


def clean_tree(repository: Path) -> None:
    """Raise TestbedError if the working tree differs from the commit that the release would name."""
    changed = commits.git("status", "--porcelain", repository=repository).splitlines()
    if changed:
        raise TestbedError(
            f"the working tree has {len(changed)} uncommitted changes, for example {changed[0][3:]}; "
            "commit or remove them, because the release names its commit"
        )


def tools(*names: str) -> None:
    """Raise TestbedError if a program is missing."""
    if missing := sorted({name for name in names if not shutil.which(name)}):
        raise TestbedError("\n".join(f"{name} is not on the PATH; {_FIXES[name]}" for name in missing))


def architectures(names: Iterable[str]) -> set[str]:
    """Return Kubernetes' names for architectures, also for those of `uname -m`. Raises TestbedError."""
    by_machine = {machine: architecture for architecture, machine in MACHINES.items()}
    wanted = {by_machine.get(name, name) for name in names}
    if unsupported := sorted(wanted - MACHINES.keys()):
        raise TestbedError(
            f"there are no images for {', '.join(unsupported)}; select {' or '.join(MACHINES)}, with ARCHITECTURES for "
            "`make images`, or with the chart's nodeSelectors for `make install`"
        )
    return wanted
