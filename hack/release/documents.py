"""The documents and examples in the Debian package, whose users have no clone."""

import posixpath
import re

from testbed import sources
from testbed.paths import REPO
from vyos_api.names import PACKAGE_DOCUMENTS

_FOLDERS = ("docs/", "examples/")
_FILES = ("README.md", "CHANGELOG.md", "SECURITY.md")
_PATH = re.compile(rf"(?<![\w/.-])(?:{'|'.join(_FOLDERS)})(?=\w)")
_LINK = re.compile(r"\[([^\]]+)\]\(([^)#\s]*)#?[^)\s]*\)")


def files() -> list[str]:
    """Return the files to install. They keep their relative paths, so that the links between them work."""
    return [name for name in sources.files() if name.startswith(_FOLDERS) or name in _FILES]


def with_installed_paths(text: str) -> str:
    """Replace paths such as docs/tuning.md with those in the package."""
    return _PATH.sub(rf"{PACKAGE_DOCUMENTS}/\g<0>", text)


def section(page: str, heading: str) -> str:
    """Return the Markdown below a `##` heading. Each link becomes its text, and the path if that is another page."""
    _, is_found, rest = (REPO / page).read_text(encoding="utf-8").partition(f"\n## {heading}\n")
    if not is_found:
        raise ValueError(f"{page} has no section {heading!r}: correct the heading in hack/release/manuals.py")

    def spelled_out(link: re.Match[str]) -> str:
        label, target = link.groups()
        if not target:
            return label
        if "://" not in target:
            target = posixpath.normpath(posixpath.join(PACKAGE_DOCUMENTS, posixpath.dirname(page), target))
        return f"{label} ({target})"

    return _LINK.sub(spelled_out, rest.partition("\n## ")[0])
