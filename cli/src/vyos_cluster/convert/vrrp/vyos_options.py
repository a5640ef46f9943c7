"""The options that VyOS, EdgeOS and Vyatta have below `high-availability`, and a check of each word against them.

VyOS never stores a word that it does not know. So such a word was abbreviated, mistyped or damaged in a copy, and the
router has a setting that the file does not show. That is an error. A word that resembles no option may also be from a
newer VyOS, and gets a note.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection, Mapping, Sequence

from vyos_cluster.convert.vrrp import vyatta
from vyos_cluster.convert.vrrp.model import ConversionReport
from vyos_cluster.convert.vyos import spelling
from vyos_cluster.convert.vyos.session import Session
from vyos_cluster.convert.vyos.words import ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import Rank


@dataclasses.dataclass(frozen=True, slots=True)
class _Option:
    has_value: bool = False
    repeats: bool = False
    """Whether the option keeps several values. Otherwise, a second `set` replaces the first."""
    options: Mapping[str, _Option] | None = dataclasses.field(default_factory=dict)
    """What may follow the value. None stands for anything, below an option that is not converted."""


def _block(*single_values: str, **more: _Option) -> _Option:
    return _Option(options=dict.fromkeys(single_values, _VALUE) | {n.replace("_", "-"): o for n, o in more.items()})


def _named(block: _Option) -> _Option:
    return _Option(has_value=True, repeats=True, options=block.options)


_FLAG = _Option()
_VALUE = _Option(has_value=True)
_VALUES = _named(_FLAG)
_ANYTHING = _Option(options=None)
_ADDRESS = _named(_block("interface"))
_GARP = _block("interval", "master-delay", "master-refresh", "master-refresh-repeat", "master-repeat")
_HEALTH_CHECK = _block("failure-count", "interval", "ping", "script", "timeout")
_SCRIPTS = _block("master", "backup", "fault", "stop", mode_force=_FLAG)
_TRACK = _block(
    interface=_named(_block(weight=_ANYTHING)), exclude_vrrp_interface=_FLAG, path_monitor=_ANYTHING, route_to=_ANYTHING
)
_GROUP = _block(
    *("interface", "vrid", "priority", "preempt", "preempt-delay", "advertise-interval", "hello-source-address"),
    *("sync-group", "version", "accept", "description"),
    **dict.fromkeys(("address", "virtual-address", "excluded-address", "virtual-address-excluded"), _ADDRESS),
    **dict.fromkeys(("disable", "no-preempt", "rfc3768-compatibility", vyatta.VMAC), _FLAG),
    peer_address=_VALUES,
    authentication=_block("password", "type"),
    garp=_GARP,
    health_check=_HEALTH_CHECK,
    notify=_ANYTHING,
    track=_TRACK,
    transition_script=_SCRIPTS,
)
_VRRP = _block(
    group=_named(_GROUP),
    sync_group=_named(_block(member=_VALUES, health_check=_HEALTH_CHECK, track=_TRACK, transition_script=_SCRIPTS)),
    global_parameters=_block("startup-delay", "version", garp=_GARP),
    snmp=_ANYTHING,
)
_TOP = _block(vrrp=_VRRP, disable=_FLAG, virtual_server=_ANYTHING)

NAMES = frozenset([*(_VRRP.options or ()), *(_GROUP.options or ()), "vrrp-group", "ethernet", "conntrack-sync"])
"""Words that VyOS has only below a top-level node."""
_OPTION_NAME = re.compile(r"[a-z][a-z0-9-]+")
ERRORS_MOST = 100
"""The number of errors after which the rest of a file is not checked."""


def checked(paths: Sequence[ConfigPath], session: Session, report: ConversionReport) -> list[ConfigPath]:
    """Return the settings below `high-availability` that the router has, each once. All others are reported."""
    settings: dict[tuple[str, ...], ConfigPath] = {}  # by their words, without a value that can be replaced
    for written in paths:
        if len(report.errors) >= ERRORS_MOST:
            break
        path, is_single_value = _known(written, report)
        if not path:
            continue
        key = (*texts(path[:-1]), "\n") if is_single_value else texts(path)
        earlier = settings.setdefault(key, path)
        value = path[-1]
        if earlier[-1].text == value.text:  # the first of its kind, or a repetition
            continue
        what = f"{path[-2].text} is given twice (first at {earlier[-1].at.text()})"
        if session.replaces(value):
            settings[key] = path
            report.add_note(value.at, f"{what}, and this value replaces that one", Rank.OTHER_OWNER)
        else:
            report.add_error(value.at, f"{what}, with two values; remove one, or give each router a file of its own")
    return list(settings.values())


def _known(path: ConfigPath, report: ConversionReport) -> tuple[ConfigPath, bool]:
    """Return a path, or () after reporting a word of it, and whether it ends with the only value of an option."""
    option = _TOP
    name = ""
    index = 0
    while index < len(path) and option.options is not None:
        word = path[index]
        if word.text.startswith("#") and not word.quoted:  # a comment of the shell
            path = path[:index]
            break
        if word.text not in option.options:
            _report_unknown(word, name, option.options, report)
            return (), False
        name = word.text
        option = option.options[name]
        index += 1
        if option.has_value and index < len(path):
            if name != "description" and (problem := spelling.damage(path[index])):
                report.add_error(path[index].at, problem)
                return (), False
            index += 1
        elif option.has_value:
            return path, False  # the reader reports a missing value if it needs one
    return path, option.has_value and not option.repeats


def _report_unknown(word: Word, parent: str, options: Collection[str], report: ConversionReport) -> None:
    if not options:  # the message omits the word, which may be a part of a password
        fix = "write each setting into a line of its own, and quote a value that contains spaces"
        report.add_error(word.at, f"this word is too many for {parent}; {fix}")
    elif problem := spelling.damage(word) or spelling.mistake(word.text, options):
        report.add_error(word.at, problem)
    elif word.text in NAMES or word.text in ("set", "vrrp") or not _OPTION_NAME.fullmatch(word.text):
        report.add_error(word.at, f"{parent or 'high-availability'} has no option {word.text!r}")
    else:
        text = "not converted: this option of VyOS is not known; if it is misspelled, correct it, and convert again"
        report.add_note(word.at, f"{word.text}: {text}", Rank.OTHER_OWNER)
