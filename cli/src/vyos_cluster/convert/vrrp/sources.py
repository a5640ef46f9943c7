"""The configuration files of the routers, as the command line names them: NODE=FILE, or NODE@ID=FILE."""

from __future__ import annotations

import dataclasses
import re

from vyos_cluster.convert.vrrp import keepalived, reasons, vyos
from vyos_cluster.convert.vrrp.model import ConversionReport, Ip, Router
from vyos_cluster.convert.vyos import terminal, words
from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import InvalidInput, Place, Rank

_ARGUMENT = re.compile(r"([^/=@]+)(?:@([^/=@]+))?=(.+)", re.DOTALL)
_VYOS = re.compile(
    rf"^(?>(?:[^\S\n]|[+>:-]){{0,80}})(?=\S)((?:{terminal.PROMPT})?(?:{words.WRAPPER})?(set|show)[^\S\n]"
    r"|(high-availability|vrrp|interfaces|system|cluster|(sync-|vrrp-)?group [^\s{]+)[^\S\n]*\{)",
    re.MULTILINE,
)
"""A line that shows a VyOS configuration: a command, or the beginning of one of its blocks."""
_COLOR = re.compile(r"\x1b\[[0-9;]{0,20}m(?:\x1b\[K)?")
"""A color code, as `grep --color` writes it."""
_KEEPALIVED = re.compile(r"^[^\S\n]*(vrrp_instance|vrrp_sync_group)\b", re.MULTILINE)
_VRRP_SETTING = r"set high-availability |set interfaces [^\n]{1,80} vrrp |high-availability \{|vrrp_instance "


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
            text = read_text(self.file)
            if _VYOS.search(text) and not _KEEPALIVED.search(text):
                router = vyos.read(text, title, self.node, report)
            else:
                router = keepalived.read(text, title, self.node, self.identity, report)
        except InvalidInput as error:
            report.errors += error.within(title).errors
            return None

        if not router.instances and router.has_disabled_instances:
            report.add_note(router.at, f"{self.node} is no member: all its groups are disabled", Rank.OTHER_OWNER)
        elif not router.instances:
            self._report_no_instance(text, router.at, report)
        _report_repeated_address(router, report)
        return router

    def _report_no_instance(self, text: str, at: Place, report: ConversionReport) -> None:
        """Add an error, with the notes that may give its cause. Notes are not printed after an error."""
        what = f"there is no VRRP instance in the file of {self.node}"
        if hidden := terminal.hidden_setting(text, at.file, _VRRP_SETTING):
            place, cause = hidden
            report.add_error(place, f"{what}: {cause}")
            return
        report.add_error(at, f"{what}; give its whole configuration. `cluster` of VyOS is converted from one file")
        report.errors += [(n.at, n.text) for n in report.notes if n.at.file == at.file and n.rank is Rank.OTHER_OWNER]


def _report_repeated_address(router: Router, report: ConversionReport) -> None:
    """Add an error if two instances have one address on one interface, as those of two routers in one file do."""
    first_users: dict[tuple[Ip, str | None], str] = {}
    for name, instance in router.instances.items():
        for network, address in instance.addresses.items():
            first = first_users.setdefault((network.ip, instance.interface_of(address)), name)
            if first != name:
                what = f"{first} and {name} both have {network.ip}"
                report.add_error(address.at, f"{what}; {reasons.TWO_ROUTERS}, or else remove it from one")
                return


def read_text(file: str) -> str:
    """Return a file's text without color codes. Its lines may also end with carriage returns. Raises InvalidInput."""
    text = _COLOR.sub("", reading.read(file))
    return text if "\n" in text else text.replace("\r", "\n")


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
