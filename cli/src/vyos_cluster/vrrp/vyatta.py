"""Conversion of `interfaces … vrrp vrrp-group N` (EdgeOS, Vyatta, VyOS 1.1) to the paths of `high-availability`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from vyos_cluster.vyos_config.tokenizer import ConfigPath, Word, texts

VMAC = "rfc-compatibility"
"""The normalized name of the older virtual MAC options. Their macvlan is named differently than in VyOS 1.3."""


def split_interface(path: ConfigPath) -> tuple[str, ConfigPath]:
    """Split an `interfaces` path into the kernel's interface name and the remaining words. Others give ("", ())."""
    if path[0].text != "interfaces" or len(path) < 3:
        return "", ()
    name = path[2].text
    rest = path[3:]
    while rest[1:] and rest[0].text in ("vif", "vif-s", "vif-c"):
        name = f"{name}.{rest[1].text}"
        rest = rest[2:]
    return name, rest


def settings(paths: Iterable[ConfigPath]) -> Iterator[ConfigPath]:
    """Yield the equivalent paths below `high-availability`. The group 7 of eth0.10 is called eth0-10-7."""
    known: set[str] = set()
    for path in paths:
        interface, rest = split_interface(path)
        match texts(rest):
            case ["vrrp", "vrrp-group", vrid, *option]:
                name = f"{interface.replace('.', '-')}-{vrid}"
                group = _words(rest[2], "vrrp", "group", name)
                if name not in known:
                    known.add(name)
                    yield *group, *_words(path[2], "interface", interface)
                    yield *group, *_words(rest[2], "vrid", vrid)
                if option[1:] and option[0] == "sync-group":
                    yield _words(rest[4], "vrrp", "sync-group", option[1], "member", name)
                else:
                    yield *group, *_option(rest[3:], interface, vrid)
            case ["vrrp", "start-delay", seconds] if seconds != "0":
                yield _words(rest[2], "vrrp", "global-parameters", "startup-delay", seconds)


def _option(words: ConfigPath, interface: str, vrid: str) -> ConfigPath:
    """Return an option of a group as VyOS 1.3 spells it; () if it has no effect."""
    match texts(words):
        case ["preempt" | "accept", "true"] | ["run-transition-scripts"]:
            return ()
        case ["preempt", "false"]:
            spelling = ["no-preempt"]
        case ["run-transition-scripts", state, script]:
            spelling = ["transition-script", state, f"{script} {state} {interface} {vrid}"]
        case ["rfc3768-compatibility" | "interface", *_]:
            spelling = [VMAC]
        case ["fast-advertise-interval", interval_ms] if interval_ms.isdecimal():
            spelling = ["advertise-interval", f"{float(interval_ms) / 1_000:.3f}"]
        case ["track-interface", *values]:
            spelling = ["track", "interface", *values]
        case _:
            return words
    return _words(words[0], *spelling)


def _words(origin: Word, *spelling: str) -> ConfigPath:
    return tuple(Word(text, origin.at) for text in spelling)
