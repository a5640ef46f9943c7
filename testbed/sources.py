"""Which files are the project's sources. This does not ask Git, so a clone and a source archive agree."""

import shutil
from collections.abc import Iterator
from pathlib import Path

from pathspec import GitIgnoreSpec

from testbed.paths import REPO
from testbed.programs import packages
from testbed.shell import run

_FOREIGN = ("pyvenv.cfg", ".git")
"""A subdirectory with one of these is a virtual environment or another clone, whatever its name."""


def files() -> list[str]:
    """Return the sorted relative paths of all files that .gitignore does not exclude, including new ones."""
    ignored = GitIgnoreSpec.from_lines([".git", *(REPO / ".gitignore").read_text().splitlines()])
    return sorted(_walk(REPO, ignored))


def _walk(folder: Path, ignored: GitIgnoreSpec) -> Iterator[str]:
    """Yield the sources in a folder. The library's own walk would also enter ignored directories, such as .venv."""
    for path in folder.iterdir():
        name = str(path.relative_to(REPO))
        if path.is_file() and not ignored.match_file(name):
            yield name
        elif path.is_dir() and not ignored.match_file(f"{name}/") and not _is_foreign(path):
            yield from _walk(path, ignored)


def _is_foreign(folder: Path) -> bool:
    return folder.is_symlink() or any((folder / name).exists() for name in _FOREIGN)


def copy(target: Path) -> None:
    """Copy the sources to a directory."""
    for name in files():
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPO / name, target / name, follow_symlinks=False)


def copy_as_repository(target: Path) -> None:
    """Create a Git repository whose only commit has the sources."""
    packages.require(["git"])
    copy(target)
    settings = ("-c", "user.name=x", "-c", "user.email=x@example.org", "-c", "commit.gpgsign=false")
    for command in (["init"], ["add", "--force", "."], ["commit", "--message=sources"]):
        run("git", "-C", str(target), *settings, *command)
