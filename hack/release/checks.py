"""What must be true before a release is built."""

import os
import re
import shutil
from pathlib import Path

from testbed.shell import TestbedError, run

# https://semver.org, without build metadata, which an image's tag cannot contain
_SEMVER = re.compile(r"(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-[0-9A-Za-z.-]+)?")
_VERSION_FILE = "api/src/vyos_api/__init__.py"


def version(wanted: str, current: str) -> None:
    """Raise TestbedError if `wanted` is not the version of the sources."""
    if not wanted:
        raise TestbedError(f"VERSION is missing; run: make release VERSION={current}")
    if not _SEMVER.fullmatch(wanted):
        raise TestbedError(
            f"VERSION={wanted!r} is not a semantic version; use MAJOR.MINOR.PATCH, for example {current}"
        )
    if wanted != current:
        raise TestbedError(
            f"VERSION={wanted}, but the version in {_VERSION_FILE} is {current}; change and commit it first "
            "(CONTRIBUTING.md, section Release)"
        )


def clean_tree(repository: Path) -> None:
    """Raise TestbedError if the working tree differs from the commit that the release would name."""
    changed = run("git", "-C", str(repository), "status", "--porcelain").splitlines()
    if changed:
        raise TestbedError(
            f"the working tree has {len(changed)} uncommitted changes, for example {changed[0][3:]}; "
            "commit or remove them, because the release names its commit"
        )


def tools(names: list[str]) -> None:
    """Raise TestbedError if a program or root access is missing."""
    missing = [name for name in names if not shutil.which(name)]
    if missing:
        raise TestbedError(
            f"not installed: {' '.join(missing)}; on Debian or Ubuntu: apt-get install {' '.join(missing)}"
        )
    if os.geteuid() != 0:
        raise TestbedError("buildah needs root access here; run `make release` as root")
