"""The configuration files of the routers, as the command line names them: NODE=FILE, or NODE@ID=FILE."""

from __future__ import annotations

import dataclasses
import re

from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import InvalidInput
from vyos_cluster.vrrp import keepalived, vyos
from vyos_cluster.vrrp.model import ConversionReport, Router
from vyos_cluster.vyos_config import tokenizer

_ARGUMENT = re.compile(r"([^/=@]+)(?:@([^/=@]+))?=(.+)", re.DOTALL)
_VYOS = re.compile(
    rf"^[ \t]*((?:{tokenizer.PROMPT})?(?:{tokenizer.WRAPPER})?set[ \t]"
    r"|(high-availability|vrrp|interfaces|system|cluster)[ \t]*\{)",
    re.MULTILINE,
)
"""A line that shows a VyOS configuration: a `set` command, or the beginning of one of its blocks."""
_KEEPALIVED = re.compile(r"^[ \t]*(vrrp_instance|vrrp_sync_group)\b", re.MULTILINE)


@dataclasses.dataclass(frozen=True, slots=True)
class RouterFile:
    """A router's file. `identity` is the router's name in the @conditions of keepalived."""

    node: str
    identity: str
    file: str

    def read(self, report: ConversionReport) -> Router | None:
        """Return the VRRP configuration, or None after reporting the errors."""
        title = reading.title(self.file)
        try:
            text = reading.read(self.file)
            if _VYOS.search(text) and not _KEEPALIVED.search(text):
                return vyos.read(text, title, self.node, report)
            return keepalived.read(text, title, self.node, self.identity, report)
        except InvalidInput as error:
            report.errors += error.within(title).errors
            return None


def parse(argument: str) -> RouterFile | None:
    """Parse a NODE=FILE argument. Returns None for a plain file name."""
    match = _ARGUMENT.fullmatch(argument)
    if match is None:
        return None
    node, identity, file = match.groups()
    short_name, _, _ = node.partition(".")
    return RouterFile(node, identity or short_name, file)


def is_keepalived(text: str) -> bool:
    """Return whether this looks like a keepalived.conf with VRRP."""
    return _KEEPALIVED.search(text) is not None
