"""Parse Markdown as far as the tests need it: fences and their marks, inline code, headings, links.

A fence of commands is ```sh. A fence that also shows their output is ```console, with its commands after `$ ` or `# `.
The line above the fence states which tests run it:

    <!-- run: here -->                     a test runs it in a copy of the page's files (test_run.py)
    <!-- run: api server -->               a test runs it against a real API server with the chart (test_api_server.py)
    <!-- run: lab -->                      a test runs it with a lab that the page starts (test_lab.py)
    <!-- run: demo -->                     a test runs it in the shell of `make demo KEEP=1` (e2e/guides/test_demo.py)
    <!-- run: demo without NAT -->         the same, while the standby lacks its NAT rule
    <!-- run: testbed -->                   a test runs it on three routers under Kubernetes
                                           (e2e/guides/test_documents.py)
    <!-- run: readme -->                   the same, with the recommended values (e2e/guides/test_readme_values.py)
    <!-- run: tutorial -->                 a test runs it, and the page starts its own testbed
                                           (e2e/guides/test_tutorial.py)
    <!-- run: node1, node2 -->             a test runs it on these fresh machines
                                           (e2e/guides/test_tutorial_two_machines.py)
    <!-- run: node1, systemd -->           only without Kubernetes (vm/test_two_machines.py); also kubernetes
    <!-- run: systemd -->                  only without Kubernetes (test_gateway_guides.py)
    <!-- run: values -->                   also manifest, workstation, client, owner: see e2e/guides/test_floating_ip.py
    <!-- run: status -->                   e2e/guides/test_trial.py runs it after each fault
    <!-- run: mail -->                     also webhook: a test runs it as a hook (test_notifications.py)
    <!-- run: faq -->                      a test runs it on two machines with real daemons (test_faq.py)
    <!-- run: migration on both -->        also node1, node2: a test runs it beside keepalived (test_migration.py)
    <!-- run: api server, testbed -->       both of these tests run it
    <!-- not run: why -->                  no test runs it, for this reason

The output in a ```console fence is compared with what its commands print, except for spaces, times and ages. If a fence
begins with the comment `# NAME` of a file, the commands of its page find its text in that file. A ```yaml fence that
begins with `# in NAME` has fields that the reader adds to that file. If it has a mark, the tests add them, too.
"""

from __future__ import annotations

import dataclasses
import functools
import re
import textwrap
from pathlib import Path

from testbed import sources

ROOT = Path(__file__).resolve().parents[2]
FENCE = re.compile(r"^( *)```([a-z]*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
MARK = re.compile(r"<!-- ((?:not )?[a-z]+): (.+) -->")
FILE = re.compile(r"# ([\w.-]+\.(?:yaml|boot|conf))\n")
EDIT = re.compile(r"# in ([\w.-]+\.yaml)\n")
LINK = re.compile(r"\[[^\]\n]*\]\(([^)\s]+)\)")
INLINE = re.compile(r"(?<!`)`([^`\n]+)`(?!`)")
HEADING = re.compile(r"^#{1,6} (.+)$", re.MULTILINE)
PROMPT = re.compile(r"^[$#] (.+)$", re.MULTILINE)


@dataclasses.dataclass(frozen=True)
class Fence:
    """A block of code, with the mark above it."""

    page: str
    line: int
    language: str
    text: str
    mark: tuple[str, str] | None

    @property
    def where(self) -> str:
        """Return the block's page and line, for messages."""
        return f"{self.page}:{self.line}"

    @property
    def anchor(self) -> str:
        """Return the anchor of the heading above the block."""
        before = "\n".join(text(self.page).splitlines()[: self.line - 1])
        return _anchor(HEADING.findall(FENCE.sub("", before))[-1])

    @property
    def ways(self) -> frozenset[str]:
        """Return the ways in which tests run the block."""
        kind, how = self.mark or ("", "")
        return frozenset(how.split(", ")) if kind == "run" else frozenset()

    @property
    def script(self) -> str:
        """Return the commands of the block."""
        if edited := EDIT.match(self.text):
            return f"python '{ROOT}/tests/documents/editing.py' {edited[1]} <<'END'\n{self.text}END\n"
        return "\n".join(PROMPT.findall(self.text)) + "\n" if self.language == "console" else self.text

    @property
    def printed(self) -> list[str]:
        """Return the output that a transcript shows, normalized by `comparable`."""
        return comparable(PROMPT.sub("", self.text)) if self.language == "console" else []

    @property
    def file(self) -> str | None:
        """Return the name of the file that the block contains, if it names one."""
        match = FILE.match(self.text)
        return match[1] if match else None


@functools.cache
def pages() -> tuple[str, ...]:
    """Return the paths of all documents of the repository, including new ones that are not yet in git."""
    return tuple(name for name in sources.files() if name.endswith(".md"))


@functools.cache
def text(page: str) -> str:
    """Return the text of a page."""
    return (ROOT / page).read_text(encoding="utf-8")


@functools.cache
def fences(page: str) -> tuple[Fence, ...]:
    """Return all blocks of a page in order."""
    whole = text(page)
    blocks = []
    for match in FENCE.finditer(whole):
        before = whole[: match.start()].splitlines()
        mark = MARK.fullmatch(before[-1].strip()) if before else None
        setting = (mark[1], mark[2]) if mark else None
        blocks.append(Fence(page, len(before) + 1, match[2], textwrap.dedent(match[3]), setting))
    return tuple(blocks)


def comparable(printed: str) -> list[str]:
    """Return the lines without what differs between runs: spaces, times and ages."""
    lines = (re.sub(r"\b\d+(\.\d+)? ?(ms|s|m)\b", "TIME", " ".join(line.split())) for line in printed.splitlines())
    return [line for line in lines if line]


def prose(page: str) -> str:
    """Return the page without its blocks of code."""
    return FENCE.sub("", text(page))


def quoted(page: str, command: str) -> str:
    """Return a command, after checking that a sentence of the page names it."""
    assert f"`{command}`" in " ".join(prose(page).split()), f"{page} no longer names `{command}`"
    return command


def links(page: str) -> tuple[str, ...]:
    """Return the targets of all links."""
    return tuple(LINK.findall(INLINE.sub("", prose(page))))


@functools.cache
def anchors(page: str) -> frozenset[str]:
    """Return the anchors of a page's headings, as GitHub generates them."""
    counts: dict[str, int] = {}
    for heading in HEADING.findall(prose(page)):
        name = _anchor(heading)
        counts[name] = counts.get(name, 0) + 1
    return frozenset(f"{name}-{i}" if i else name for name, count in counts.items() for i in range(count))


def _anchor(heading: str) -> str:
    return re.sub(r"[^\w\- ]", "", heading.strip().lower()).replace(" ", "-")
