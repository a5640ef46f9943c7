"""Which commit the working tree has. A page of measurements is published only with its commit."""

from testbed.paths import REPO
from testbed.shell import quiet, run

_GIT = ("git", "-C", str(REPO))
_CODE = ("--", ".", ":!docs", ":!*.md")


def is_checked_out(commit: str) -> bool:
    """Return True if the working tree has the code of this commit. Documents do not count."""
    return quiet(*_GIT, "diff", "--quiet", commit, *_CODE) and not run(*_GIT, "status", "--porcelain", *_CODE)


def current() -> str | None:
    """Return the commit of the code, or None if it has uncommitted changes or is not in Git."""
    return run(*_GIT, "rev-parse", "--short=8", "HEAD").strip() if is_checked_out("HEAD") else None
