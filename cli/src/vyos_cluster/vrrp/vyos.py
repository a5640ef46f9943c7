"""Reader of `high-availability vrrp` of a VyOS configuration. `vyatta` converts the older syntax."""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from collections.abc import Iterator

from vyos_cluster.output.diagnostics import Place, Rank
from vyos_cluster.vrrp import reader, reasons, vyatta
from vyos_cluster.vrrp.command_lines import Command
from vyos_cluster.vrrp.model import (
    ConversionReport,
    Instance,
    Ip,
    PingTarget,
    Router,
    Script,
    ScriptEvent,
    SyncGroup,
    Tracking,
    VrrpCheck,
)
from vyos_cluster.vrrp.reader import Reader
from vyos_cluster.vyos_config import conntrack_sync, tokenizer
from vyos_cluster.vyos_config.tokenizer import ConfigPath, Word, texts

_BLOCKS = ("authentication", "garp", "global-parameters", "health-check", "track", "transition-script")
"""Nodes that have no value. In the syntax with braces, they are on a separate line."""
_ADDRESSES = ("address", "virtual-address", "excluded-address", "virtual-address-excluded")
"""Options that add a virtual address. VyOS 1.3 uses the names that begin with "virtual"."""
_SCRIPTS = {
    "master": ScriptEvent.MASTER,
    "backup": ScriptEvent.BACKUP,
    "fault": ScriptEvent.FAULT,
    "stop": ScriptEvent.STOP,
}
_NOT_CONVERTED = {
    "accept": reasons.NO_ACCEPT,
    "notify": reasons.NOTIFY,
    "path-monitor": reasons.SCRIPT,
    "route-to": reasons.SCRIPT,
    "weight": "not converted: a member that loses this link releases the group; to demote it, set onFailure: Demote",
    "authentication": reasons.PASSWORD,
    "description": "not converted: groups have no description",
    "snmp": reasons.SNMP,
    "version": reasons.NOT_VRRP,
    "virtual-server": reasons.LVS,
    "interval": reasons.ARP_TIMES,
    "master-delay": reasons.ARP_TIMES,
    "master-refresh-repeat": reasons.ARP_TIMES,
}


@dataclasses.dataclass(slots=True)
class _Health:
    """The options of a `health-check`, which is complete only at the end of the file."""

    name: str
    tracking: Tracking
    options: dict[str, ConfigPath] = dataclasses.field(default_factory=dict)
    """The words of each option (its name and its value), by option name."""


def read(text: str, file: str, node: str, report: ConversionReport) -> Router:
    """Return the VRRP configuration of a router. Raises InvalidInput if the syntax is invalid."""
    source = tokenizer.read(text, ("high-availability", "vrrp", "interfaces", "service"), file)
    # `show high-availability` prints what is below that node.
    paths = tuple((Word("high-availability", p[0].at), *p) if p[0].text == "vrrp" else p for p in source.paths)
    return _Reader(Router(node, Place(file=file)), report, paths).router


class _Reader(Reader):
    explanations = _NOT_CONVERTED
    ranks = dict.fromkeys(("path-monitor", "route-to", "weight"), Rank.OTHER_OWNER)

    def __init__(self, router: Router, report: ConversionReport, paths: tuple[ConfigPath, ...]) -> None:
        super().__init__(router, report)
        self.health: dict[Place, _Health] = {}
        self.virtual_macs: dict[str, Word] = {}
        """The option `rfc3768-compatibility`, by the name of its group."""
        settings = [path[1:] for path in paths if path[0].text == "high-availability" and path[1:]]
        settings += vyatta.settings(paths)
        disabled = [path[2] for path in settings if texts(path[:2] + path[3:]) == ("vrrp", "group", "disable")]
        for group in disabled:
            self.report.add_note(group.at, f"group {group.text}: not converted: it is disabled")
        for path in settings:
            if texts(path[:3]) not in [("vrrp", "group", group.text) for group in disabled]:
                self._node(path)
        for health in self.health.values():
            self._health_check(health)
        if service := conntrack_sync.find(paths, "vrrp"):
            unknown = SyncGroup(Word(service.group, service.at))
            router.sync_groups.setdefault(service.group, unknown).tracking.conntrack = service
        own = list(_interface_addresses(paths))
        for instance in router.instances.values():
            self._complete(instance, own)
        self.finish()

    def _complete(self, instance: Instance, own: list[tuple[str, Ip]]) -> None:
        """Derive the settings that depend on several options. `own` lists the router's permanent addresses."""
        interface = instance.interface.text if instance.interface else ""
        beside = [ip for name, ip in own if name == interface]
        # VRRP for IPv6 uses link-local addresses, which are not configured.
        instance.source = instance.source or next((ip for ip in beside if ip.version == 4), None)
        name = next((name for name, ip in own if ip == instance.source), interface)
        if instance.source_option and name != interface:
            text = f"{instance.source} is on {name}, but heartbeats use {interface}; to use {name}, name it instead"
            self.report.add_note(
                instance.source_option.at, f"{text} in interfaces and unicastAddresses", Rank.TWO_OWNERS
            )
        if not beside:
            self.owner_priority(instance)
        for network, address in instance.addresses.items():
            if (address.interface or interface, network.ip) in own:
                self.permanent_address(address.at, f"this router has {network.ip} permanently")
        if option := self.virtual_macs.get(instance.name.text):
            version = next((network.version for network in instance.addresses), 4)
            suffix = "" if option.text == vyatta.VMAC else f"v{version}"
            self.virtual_mac(instance, option, f"{interface}v{instance.vrid.value if instance.vrid else 0}{suffix}")

    def _node(self, path: ConfigPath) -> None:
        match texts(path):
            case ["disable", *_]:
                text = "high-availability is disabled; remove `disable` if it should be converted"
                self.report.add_error(path[0].at, text)
            case ["vrrp", "group" | "sync-group" as kind]:
                self.report.add_error(path[1].at, f"{kind} needs a name")
            case ["vrrp", "group", name, *rest]:
                instance = self.router.instances.setdefault(name, Instance.named(path[2]))
                if rest:
                    self._group(instance, path[3:])
            case ["vrrp", "sync-group", name, *rest]:
                group = self.router.sync_groups.setdefault(name, SyncGroup(path[2]))
                if rest:
                    self._sync_group(group, path[3:])
            case ["vrrp", "global-parameters", "startup-delay", *_]:
                self.router.startup_ms = self.seconds(path[2:], reader.DAY_S)
            case ["vrrp", "global-parameters", "garp", *_]:
                self._garp(path[2:])
            case ["vrrp", "global-parameters", _, *_]:
                self.not_converted(path[2])
            case ["vrrp"]:
                pass
            case ["vrrp", *_]:
                self.not_converted(path[1])
            case _:
                self.not_converted(path[0])

    def not_converted(self, option: Word) -> None:
        """Report an option, except a block whose content is reported."""
        if option.text not in _BLOCKS or option.text in self.explanations:
            super().not_converted(option)

    def _garp(self, words: ConfigPath) -> None:
        if words[1:] and words[1].text in ("master-repeat", "master-refresh"):
            self.announcements(words[1:])
        else:
            self.not_converted(words[1] if words[1:] else words[0])

    def _group(self, instance: Instance, words: ConfigPath) -> None:
        if self.instance_option(instance, words):
            return
        match words[0].text:
            case "peer-address":
                instance.peers += [reader.without_prefix(peer)] if (peer := self.value(words)) else []
            case "rfc3768-compatibility" | vyatta.VMAC:
                self.virtual_macs[instance.name.text] = words[0]
            case "track" if texts(words[1:]) == ("exclude-vrrp-interface",):
                self.ignore_interface(instance, words[1])
            case "garp":
                self._garp(words)
            case option if option in _ADDRESSES:
                # With braces, the address is also on a separate line before its interface
                interface = words[3].text if texts(words[2:3]) == ("interface",) and words[3:] else None
                if address := self.value(words):
                    self.address(instance, address, interface)
            case _:
                self._tracking(instance.name, instance.tracking, words)

    def _sync_group(self, group: SyncGroup, words: ConfigPath) -> None:
        if words[0].text == "member":
            group.members += [member] if (member := self.value(words)) else []
        else:
            self._tracking(group.name, group.tracking, words)

    def _tracking(self, name: Word, tracking: Tracking, words: ConfigPath) -> None:
        """Read an option that groups and sync groups have in common."""
        match texts(words):
            case ["transition-script", event, *_] if event in _SCRIPTS:
                if (word := self.value(words[1:])) and (command := _transition(word.text)).words:
                    tracking.scripts.append(Script(_SCRIPTS[event], f"transition-script {event}", command, words[1].at))
            case ["track", "interface", *_]:
                tracking.checks += [VrrpCheck.of_link(interface)] if (interface := self.value(words[1:])) else []
                if words[3:]:
                    self.not_converted(words[3])
            case ["health-check", option, *_]:
                if self.value(words[1:]):
                    self.health.setdefault(name.at, _Health(name.text, tracking)).options[option] = words[1:]
            case [block, _, *_] if block in _BLOCKS and block not in _NOT_CONVERTED:
                self.not_converted(words[1])
            case _:
                self.not_converted(words[0])

    def _health_check(self, health: _Health) -> None:
        options = health.options

        def number(option: str, default: int) -> int:
            setting = self.integer(options[option], 1, reader.COUNT_MOST) if option in options else None
            return setting.value if setting else default

        interval_ms = number("interval", 60) * 1_000
        count = number("failure-count", 3)
        if "ping" in options and (address := self.ip(options["ping"])):
            health.tracking.pings.append(PingTarget(str(address), interval_ms * count, options["ping"][1].at))
        if "script" in options and (command := Command.split(options["script"][1].text)).words:
            name = f"health-check-{health.name}"
            at = options["script"][1].at
            health.tracking.checks.append(
                VrrpCheck(name, at, command, interval_ms=interval_ms, timeout_ms=interval_ms, fall=count)
            )


def _transition(text: str) -> Command:
    """Return the command of a transition script. VyOS gives it to a shell."""
    return Command(("/bin/sh", "-c", text)) if re.search(r"[;&|<>$`*]", text) else Command.split(text)


def _interface_addresses(paths: tuple[ConfigPath, ...]) -> Iterator[tuple[str, Ip]]:
    for name, rest in map(vyatta.split_interface, paths):
        if len(rest) == 2 and rest[0].text == "address":
            try:
                yield name, ipaddress.ip_interface(rest[1].text).ip
            except ValueError:
                continue  # dhcp
