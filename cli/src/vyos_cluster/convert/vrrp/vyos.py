"""Reader of `high-availability vrrp` of a VyOS configuration. `vyatta` converts the older syntax.

`convert` calls `read` for each router. The configuration arrives as *paths*: the words of one `set` command, such as
`high-availability vrrp group LAN priority 150`. Each method matches the first words, and passes the others on. What
VyOS calls a group is an `Instance` here. Options that a VyosCluster lacks get a note in the report.
"""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from collections.abc import Collection, Iterator, Mapping

from vyos_cluster.convert.vrrp import one_router, reader, reasons, vyatta, vyos_options
from vyos_cluster.convert.vrrp.command_lines import Command
from vyos_cluster.convert.vrrp.model import (
    ConversionReport,
    Instance,
    Ip,
    PingTarget,
    Router,
    Script,
    ScriptEvent,
    Setting,
    SyncGroup,
    Tracking,
    VrrpCheck,
)
from vyos_cluster.convert.vrrp.reader import Reader
from vyos_cluster.convert.vyos import conntrack_sync, tokenizer
from vyos_cluster.convert.vyos.session import Session
from vyos_cluster.convert.vyos.words import ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import Place, Rank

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
    source = tokenizer.read(text, ("high-availability", "vrrp", "interfaces", "service"), file, vyos_options.NAMES)
    report.notes += source.session.notes
    # `show high-availability` prints what is below that node.
    paths = tuple((Word("high-availability", p[0].at), *p) if p[0].text == "vrrp" else p for p in source.paths)
    one_router.check(paths, source.session)
    return _Reader(Router(node, Place(file=file)), report, paths, source.session).router


class _Reader(Reader):
    explanations = _NOT_CONVERTED
    ranks = dict.fromkeys(("path-monitor", "route-to", "weight"), Rank.OTHER_OWNER)

    def __init__(
        self, router: Router, report: ConversionReport, paths: tuple[ConfigPath, ...], session: Session
    ) -> None:
        super().__init__(router, report)
        self.health: dict[Place, _Health] = {}
        """The health checks, by the position of the name of their group or sync group."""
        self.virtual_macs: dict[str, Word] = {}
        """The option `rfc3768-compatibility`, by the name of its group."""

        settings = [tuple(rest) for top, *rest in paths if top.text == "high-availability" and rest]
        settings += vyatta.settings(paths)
        settings = vyos_options.checked(settings, session, report)
        self.is_before_1_4 = any(texts(path[3:4]) == ("virtual-address",) for path in settings)
        disabled = set()
        for path in settings:
            match texts(path):
                case ["vrrp", "group", name, "disable"]:
                    disabled.add(("vrrp", "group", name))
                    self.report.add_note(path[2].at, f"group {name}: not converted: it is disabled")
                    router.has_disabled_instances = True
        for path in settings:
            if texts(path[:3]) not in disabled:
                self._node(path)

        # The remaining steps depend on several options, which may be in any order.
        for health in self.health.values():
            self._health_check(health)
        if service := conntrack_sync.find(paths, "vrrp"):
            sync_group = router.sync_groups.setdefault(service.group, SyncGroup(Word(service.group, service.at)))
            sync_group.tracking.conntrack = service
        own: dict[str, dict[Ip, None]] = {}
        for interface, ip in _interface_addresses(paths):
            own.setdefault(interface, {})[ip] = None
        interfaces = {ip: interface for interface, ips in reversed(own.items()) for ip in ips}
        for instance in router.instances.values():
            self._complete(instance, own, interfaces)
        self.finish()

    def _complete(self, instance: Instance, own: Mapping[str, Collection[Ip]], interfaces: Mapping[Ip, str]) -> None:
        """Derive the settings that depend on several options.

        `own` has the router's permanent addresses by interface, and `interfaces` the first interface of each.
        """
        interface = instance.interface.text if instance.interface else ""
        on_interface = own.get(interface, ())
        # VRRP for IPv6 uses link-local addresses, which are not configured.
        instance.source = instance.source or next((ip for ip in on_interface if ip.version == 4), None)
        name = interfaces.get(instance.source, interface) if instance.source else interface
        if instance.source_option and name != interface:
            text = f"{instance.source} is on {name}, but heartbeats use {interface}; to use {name}, name it instead"
            self.report.add_note(
                instance.source_option.at, f"{text} in interfaces and unicastAddresses", Rank.TWO_OWNERS
            )

        if not on_interface:  # only the priority can then show that a virtual address is permanent
            self.owner_priority(instance)
        for network, address in instance.addresses.items():
            if network.ip in own.get(address.interface or interface, ()):
                self.permanent_address(address.at, f"this router has {network.ip} permanently")

        if option := self.virtual_macs.get(instance.name.text):
            version = next((network.version for network in instance.addresses), 4)
            suffix = "" if option.text == vyatta.VMAC or self.is_before_1_4 else f"v{version}"
            vrid = instance.vrid.value if instance.vrid else 0
            self.virtual_mac(instance, option, f"{interface}v{vrid}{suffix}")

    def _node(self, path: ConfigPath) -> None:
        """Read one path below `high-availability`."""
        match texts(path):
            case ["disable", *_]:
                text = "high-availability is disabled; remove `disable` if it should be converted"
                self.report.add_error(path[0].at, text)
            case ["vrrp", "group" | "sync-group" as kind]:
                self.report.add_error(path[1].at, f"{kind} needs a name")
            case ["vrrp", "group", name, *rest]:
                instance = self.router.instances.get(name) or self.add_instance(path[2])
                if rest:
                    self._group(instance, path[3:])
            case ["vrrp", "sync-group", name, *rest]:
                group = self.add_sync_group(path[2])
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
        block, *option = words
        if not option:
            self.not_converted(block)
        elif option[0].text in ("master-repeat", "master-refresh"):
            self.announcements(option)
        else:
            self.not_converted(option[0])

    def _group(self, instance: Instance, words: ConfigPath) -> None:
        if self.instance_option(instance, words):
            return
        match words[0].text:
            case "peer-address":
                if peer := self.value(words):
                    instance.peers.append(reader.without_prefix(peer))
            case "preempt":
                value = self.value(words)
                if value and value.text not in ("true", "false"):
                    fix = "if it abbreviates preempt-delay, write the whole word"
                    self.report.add_error(value.at, f"preempt must be true or false, not {value.text!r}; {fix}")
                elif value:
                    instance.preempt = Setting(value.text == "true", words[0].at)
            case "sync-group":
                if group := self.value(words):
                    self.add_sync_group(group).members.append(instance.name)
            case "rfc3768-compatibility" | vyatta.VMAC:
                self.virtual_macs[instance.name.text] = words[0]
            case "track" if texts(words[1:]) == ("exclude-vrrp-interface",):
                self.ignore_interface(instance, words[1])
            case "garp":
                self._garp(words)
            case option if option in _ADDRESSES:
                # With braces, the address is also on a separate line before its interface
                interface = None
                match texts(words):
                    case [_option, _address, "interface", name, *_]:
                        interface = name
                if address := self.value(words):
                    self.address(instance, address, interface)
            case _:
                self._tracking(instance.name, instance.tracking, words)

    def _sync_group(self, group: SyncGroup, words: ConfigPath) -> None:
        if words[0].text == "member":
            if member := self.value(words):
                group.members.append(member)
        else:
            self._tracking(group.name, group.tracking, words)

    def _tracking(self, name: Word, tracking: Tracking, words: ConfigPath) -> None:
        """Read an option that groups and sync groups have in common."""
        match texts(words):
            case ["transition-script", event, *_] if event in _SCRIPTS:
                script = self.value(words[1:])
                command = _transition(script.text) if script else None
                if command and command.words:
                    tracking.scripts.append(Script(_SCRIPTS[event], f"transition-script {event}", command, words[1].at))
            case ["track", "interface", *_]:
                if interface := self.value(words[1:]):
                    tracking.checks.append(VrrpCheck.of_link(interface))
                if len(words) > 3:  # an option of the interface, such as its weight
                    self.not_converted(words[3])
            case ["health-check", "failure-count" | "interval" | "ping" | "script" as option, *_]:
                if self.value(words[1:]):
                    health = self.health.setdefault(name.at, _Health(name.text, tracking))
                    health.options[option] = words[1:]
            case [block, _, *_] if block in _BLOCKS and block not in _NOT_CONVERTED:
                self.not_converted(words[1])
            case _:
                self.not_converted(words[0])

    def _health_check(self, health: _Health) -> None:
        options = health.options

        def number(option: str, default: int) -> int:
            setting = self.integer(options[option], 1, reader.COUNT_MOST) if option in options else None
            return setting.value if setting else default

        interval_ms = number("interval", default=60) * 1_000
        count = number("failure-count", default=3)
        if "ping" in options and (address := self.ip(options["ping"])):
            _, target, *_ = options["ping"]
            health.tracking.pings.append(PingTarget(str(address), interval_ms * count, target.at))
        if "script" in options:
            _, script, *_ = options["script"]
            command = Command.split(script.text)
            if command.words:
                name = f"health-check-{health.name}"
                check = VrrpCheck(name, script.at, command, interval_ms=interval_ms, timeout_ms=interval_ms, fall=count)
                health.tracking.checks.append(check)


def _transition(text: str) -> Command:
    """Return the command of a transition script. VyOS gives it to a shell."""
    return Command(("/bin/sh", "-c", text)) if re.search(r"[;&|<>$`*]", text) else Command.split(text)


def _interface_addresses(paths: tuple[ConfigPath, ...]) -> Iterator[tuple[str, Ip]]:
    for name, rest in map(vyatta.split_interface, paths):
        if len(rest) == 2 and "address".startswith(rest[0].text):
            try:
                yield name, ipaddress.ip_interface(rest[1].text).ip
            except ValueError:
                continue  # dhcp
