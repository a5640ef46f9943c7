"""Rejects a VyOS file that may hold the settings of two routers.

Merging them would look like a valid result. If r1 has the default priority and r2 has 200, then r1 would get 200, too.
Both routers of a pair have the same groups, so such a file describes a group twice. So does a file that shows one
router twice, but then both descriptions are the same.
"""

from __future__ import annotations

import collections
import itertools
from collections.abc import Sequence

from vyos_cluster.convert.vrrp import reasons
from vyos_cluster.convert.vyos.session import Session
from vyos_cluster.convert.vyos.words import ConfigPath, texts
from vyos_cluster.output.diagnostics import InvalidInput

_Setting = tuple[str, ...]


def check(paths: Sequence[ConfigPath], session: Session) -> None:
    """Raise InvalidInput unless two routers can be ruled out."""
    if len(session.hosts) > 1:
        first, second, *_ = session.hosts
        what = f"this file has two routers, {first.text!r} and {second.text!r}"
        raise InvalidInput((second.at, f"{what}; give each a file of its own, or remove the old name of a renamed one"))
    if session.is_named and not session.repeats_itself:
        return

    occurrences: dict[_Setting, list[ConfigPath]] = collections.defaultdict(list)
    for path in paths:
        occurrences[texts(path)].append(path)
    # Routers with equal groups still differ in their own addresses. But a user who types a group types nothing else.
    compares_all = not (session.is_named or session.has_changes)
    rarest: dict[_Setting, list[ConfigPath]] = {}  # the occurrences of each group's rarest setting; () is the file
    for setting in _without_blocks(sorted(occurrences)):
        scope = () if compares_all else _group(setting)
        rarest[scope] = min(rarest.get(scope, occurrences[setting]), occurrences[setting], key=len)

    for setting, repetitions in occurrences.items():
        if not _is_in_each_description(setting):
            continue
        odd = rarest[() if compares_all else _group(setting)]
        if len(odd) < len(repetitions):
            first_at = repetitions[0][-1].at
            what = f"group {_group(setting)[-1]} is given twice (first at {first_at.text()})"
            difference = f"the setting at {odd[0][-1].at.text()} is not repeated"
            fix = f"{reasons.TWO_ROUTERS}, or else keep only one copy"
            raise InvalidInput((repetitions[1][-1].at, f"{what}, but {difference}; {fix}"))


def _without_blocks(settings: Sequence[_Setting]) -> list[_Setting]:
    """Return the sorted settings that have none below them. Only the syntax with braces has a line for the others."""
    pairs = itertools.pairwise([*settings, ()])
    return [setting for setting, following in pairs if following[: len(setting)] != setting]


def _group(setting: _Setting) -> _Setting:
    """Return the words up to the name of a setting's VRRP group; none if it is not in a group."""
    if setting[:3] == ("high-availability", "vrrp", "group"):
        return setting[:4]
    if setting[0] == "interfaces" and "vrrp-group" in setting:
        return setting[: setting.index("vrrp-group") + 2]
    return ()


def _is_in_each_description(setting: _Setting) -> bool:
    """Return whether both routers have this setting: a group's ID, or its address in EdgeOS, which has no `vrid`."""
    group = _group(setting)
    option = "virtual-address" if setting[0] == "interfaces" else "vrid"
    return bool(group) and setting[len(group) : -1] == (option,)
