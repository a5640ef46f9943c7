"""Conversion of `interfaces … vrrp vrrp-group N` (EdgeOS, Vyatta, VyOS 1.1) to the paths of `high-availability`.

This lets `vyos` read both syntaxes. A path is the words of one `set` command. For example,
`interfaces ethernet eth0 vif 10 vrrp vrrp-group 7 priority 150` becomes `vrrp group eth0-10-7 priority 150`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from vyos_cluster.convert.vyos import spelling
from vyos_cluster.convert.vyos.words import ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import InvalidInput

VMAC = "rfc-compatibility"
"""The normalized name of the older virtual MAC options. Their macvlan is named as before VyOS 1.4."""


def split_interface(path: ConfigPath) -> tuple[str, ConfigPath]:
    """Split an `interfaces` path into the kernel's interface name and the remaining words. Others give ("", ())."""
    if path[0].text != "interfaces" or len(path) < 3:
        return "", ()
    _, _kind, interface, *rest = path
    name = interface.text
    while len(rest) > 1 and rest[0].text in ("vif", "vif-s", "vif-c"):
        _, vlan, *rest = rest
        name = f"{name}.{vlan.text}"
    return name, tuple(rest)


def settings(paths: Iterable[ConfigPath]) -> Iterator[ConfigPath]:
    """Yield the equivalent paths below `high-availability`. The group 7 of eth0.10 is called eth0-10-7."""
    known: set[str] = set()
    for path in paths:
        interface, rest = split_interface(path)
        match texts(rest):
            case ["vrrp", "vrrp-group", vrid, *_]:
                _, _, interface_word, *_ = path
                _, _, vrid_word, *option = rest
                name = f"{interface.replace('.', '-')}-{vrid}"
                group = _words(vrid_word, "vrrp", "group", name)
                if name not in known:  # the newer syntax has options for what this one says in the path
                    known.add(name)
                    yield *group, *_words(interface_word, "interface", interface)
                    yield *group, *_words(vrid_word, "vrid", vrid)
                yield *group, *_option(tuple(option), interface, vrid)
            case ["vrrp", "start-delay", seconds]:
                if seconds != "0":
                    yield _words(rest[2], "vrrp", "global-parameters", "startup-delay", seconds)
            case ["vrrp", option_name, *_]:
                problem = spelling.mistake(option_name, ("vrrp-group", "start-delay"))
                raise InvalidInput((rest[1].at, problem or f"{option_name!r} is not understood below vrrp"))
            case [node, option_name, _, *_] if "vrrp".startswith(node) and "vrrp-group".startswith(option_name):
                raise InvalidInput((rest[0].at, spelling.mistake(node, ("vrrp",))))
            case [node, *others] if "vrrp-group" in others[:-1]:
                raise InvalidInput((rest[0].at, f"VRRP below {node!r} of an interface cannot be converted"))


def _option(words: ConfigPath, interface: str, vrid: str) -> ConfigPath:
    """Return an option of a group as VyOS 1.3 spells it; () if it has no effect."""
    match texts(words):
        case ["accept", "true"] | ["run-transition-scripts"]:
            return ()
        case ["run-transition-scripts", state, script]:
            renamed = ["transition-script", state, f"{script} {state} {interface} {vrid}"]
        case ["rfc3768-compatibility"] | ["interface", *_]:
            renamed = [VMAC]
        case ["fast-advertise-interval", interval_ms] if interval_ms.isdecimal():
            renamed = ["advertise-interval", f"{float(interval_ms) / 1_000:.3f}"]
        case ["track-interface", *values]:
            renamed = ["track", "interface", *values]
        case _:
            return words
    return _words(words[0], *renamed)


def _words(origin: Word, *renamed: str) -> ConfigPath:
    """Return new words at the position of `origin`, so that messages about them point into the file."""
    return tuple(Word(text, origin.at) for text in renamed)
