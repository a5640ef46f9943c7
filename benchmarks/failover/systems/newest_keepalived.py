"""Builds the keepalived of Debian unstable from its source, once per machine.

apt downloads the source from the machine's Debian mirror, and checks it against the signed index. It uses a temporary
directory for its lists, so the machine's package sources do not change.
"""

from __future__ import annotations

import tempfile
from pathlib import Path

from testbed import paths
from testbed.shell import TestbedError, run, step

NAME = "keepalived-newest"
SUITE = "unstable"
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
PACKAGES = ("debian-archive-keyring", "gcc", "libc6-dev", "libssl-dev", "make", "pkgconf")


def program() -> Path:
    """Return the path of the program in the cache."""
    return paths.cache() / NAME


def build() -> str:
    """Build the program unless it is in the cache, and return its version."""
    with paths.locked(NAME):
        if not program().exists():
            with step(f"build keepalived from Debian {SUITE}"), tempfile.TemporaryDirectory(dir=paths.cache()) as name:
                run("tar", "-xf", str(_download(Path(name))), "--strip-components=1", "-C", name)
                run("env", "-C", name, "./configure", "--disable-dependency-tracking")
                run("make", "-C", name)
                Path(name, "keepalived/keepalived").replace(program())
    return run("sh", "-c", '"$0" --version 2>&1', str(program())).split()[1].removeprefix("v")


def _download(directory: Path) -> Path:
    """Return the archive of the upstream release."""
    mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    if not mirrors:
        raise TestbedError(f"apt knows no Debian mirror: run apt-get update, or set SYSTEMS without {NAME}")
    (directory / "lists/partial").mkdir(parents=True)
    (directory / "sources.list").write_text(f"deb-src [signed-by={KEYRING}] {mirrors[0]} {SUITE} main\n")
    options = {"Etc::SourceList": "sources.list", "Etc::SourceParts": "none", "State::Lists": "lists", "Cache": ""}
    apt = ["env", "-C", str(directory), "apt-get", *(f"-oDir::{key}={directory / to}" for key, to in options.items())]
    run(*apt, "update", "--error-on=any")
    # Without --only-source, apt looks for the version of the installed package.
    run(*apt, "source", "--only-source", "--download-only", "--tar-only", "keepalived")
    return next(directory.glob("keepalived_*.orig.tar.?z"))
