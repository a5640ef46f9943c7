"""Which commit the working tree has. A page of measurements is published only with its commit.

A source archive has no commit, even if it was unpacked in another project's repository. sources.py lists the files.
"""

import shutil
import tempfile
from pathlib import Path

from testbed.paths import REPO
from testbed.shell import TestbedError, Unavailable, run

LAST_RELEASE = "5a808165"
"""The commit of 0.11.1."""
DOCUMENTS = ("docs/*", "*.md")
"""The files that cannot change a measurement. A star also matches slashes."""
_CODE = ("--", ".", *(f":!{pattern}" for pattern in DOCUMENTS))


def git(*arguments: str, repository: Path = REPO) -> str:
    """Run Git in the root of a clone, and return its output. Raises Unavailable without a clone or without Git."""
    if not (repository / ".git").exists():  # Git would search the parent directories
        raise Unavailable(f"this needs the project's Git history, but {repository} has no .git; use a clone")
    if not shutil.which("git"):
        raise Unavailable("this needs the project's Git history, but git is not installed; apt-get install git")
    return run("git", "-C", str(repository), *arguments)


def revision(*pathspecs: str, repository: Path = REPO) -> str | None:
    """Return the commit's full hash. None if Git cannot tell, or if the files (by default, all) differ from it."""
    try:
        if git("status", "--porcelain", *pathspecs, repository=repository):
            return None
        return git("rev-parse", "HEAD", repository=repository).strip()
    except TestbedError:
        return None


def current() -> str | None:
    """Return the commit of the code, or None if it has uncommitted changes or is not in Git."""
    commit = revision(*_CODE)
    return commit[:8] if commit else None


def is_checked_out(commit: str) -> bool:
    """Return True if the working tree has the code of this commit. Documents do not count."""
    return current() is not None and not git("diff", "--name-only", commit, *_CODE)


def extract(commit: str, folder: Path) -> None:
    """Write the sources of a commit to a folder. Raises TestbedError if the history does not have it."""
    with tempfile.NamedTemporaryFile() as archive:
        git("archive", "--format=tar", f"--output={archive.name}", commit)
        folder.mkdir(parents=True, exist_ok=True)
        run("tar", "--no-same-owner", "--no-same-permissions", "-xf", archive.name, "-C", str(folder))
