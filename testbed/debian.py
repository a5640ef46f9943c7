"""Creates root file systems from Debian packages with mmdebstrap."""

import os
import re
from pathlib import Path

from testbed.shell import CAGE, run

SUITE = "bookworm"
"""The Debian release of the nodes and images. It does not depend on this machine's distribution."""
UNPACK = ("--quiet", "--mode=chrootless", "--variant=extract", "--skip=check/chrootless")
"""Options to only unpack packages. Debian 13's check denies root this mode because of scripts, but none is run."""
# Not needed in tests: a third of the size
_WITHOUT = ("/usr/share/doc/*", "/usr/share/locale/*", "/usr/share/man/*")


def sources(suite: str = SUITE) -> list[str]:
    """Return this machine's package sources for a release. Without any, mmdebstrap uses Debian's default mirror.

    The variable VYOS_CLUSTER_APT_SOURCES names other files or mirrors.
    """
    if chosen := os.environ.get("VYOS_CLUSTER_APT_SOURCES"):
        return chosen.split()
    folder = Path("/etc/apt")
    files = [folder / "sources.list", *sorted((folder / "sources.list.d").glob("*.sources"))]
    files += sorted((folder / "sources.list.d").glob("*.list"))
    word = re.compile(rf"^[^#]*\s{re.escape(suite)}(\s|$)", re.MULTILINE)
    return [str(file) for file in files if file.exists() and word.search(file.read_text())]


def bootstrap(target: Path, packages: list[str], *more_options: str, suite: str = SUITE) -> None:
    """Create a minimal Debian with these packages, as a directory or, if the name ends so, as a tar file.

    `more_options` are those of mmdebstrap.
    """
    without = [f"--dpkgopt=path-exclude={pattern}" for pattern in _WITHOUT]
    include = f"--include={','.join(packages)}"
    env = {**os.environ, "TMPDIR": str(target.parent)}  # the caller removes this directory in any case
    options = ["--quiet", "--variant=minbase", "--dpkgopt=force-unsafe-io", include, *without]  # no fsync
    run(*CAGE, "mmdebstrap", *options, *more_options, suite, str(target), *sources(suite), env=env)


def unpack(target: Path, package: str, suite: str) -> None:
    """Create a directory with the files of a package from any release, and of its dependencies. It needs no root."""
    options = [*UNPACK, f"--include={package}"]
    run("mmdebstrap", *options, suite, str(target), *sources(suite))


def extract(target: Path, packages: list[str], architecture: str) -> None:
    """Create a tar file with these packages and their dependencies for any architecture, without running their scripts.

    Afterwards, only the users and the CA certificates are configured, because Python needs nothing else.
    """
    before = 'mkdir -p "$1/usr/bin" "$1/usr/sbin" "$1/usr/lib" && ln -s usr/bin usr/sbin usr/lib "$1"'  # merged /usr
    after = [
        'cp "$1/usr/share/base-passwd/passwd.master" "$1/etc/passwd"',
        'cp "$1/usr/share/base-passwd/group.master" "$1/etc/group"',
        'cat "$1"/usr/share/ca-certificates/mozilla/*.crt >"$1/etc/ssl/certs/ca-certificates.crt"',
        'rm "$1/etc/hostname" "$1/etc/resolv.conf" "$1"/etc/apt/sources.list.d/*',  # copies of this machine's files
    ]
    env = {**os.environ, "TMPDIR": str(target.parent)}
    options = ["--quiet", "--variant=extract", f"--architectures={architecture}", f"--include={','.join(packages)}"]
    hooks = [f"--setup-hook={before}", *(f"--extract-hook={command}" for command in after)]
    run(*CAGE, "mmdebstrap", *options, *hooks, SUITE, str(target), *sources(), env=env)
