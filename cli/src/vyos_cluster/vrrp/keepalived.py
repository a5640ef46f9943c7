"""Reader of the VRRP part of a keepalived.conf, as keepalived.conf(5) defines it."""

from __future__ import annotations

import re
from collections.abc import Sequence

from vyos_cluster.output.diagnostics import Place
from vyos_cluster.vrrp import keepalived_blocks, reader, reasons
from vyos_cluster.vrrp.keepalived_blocks import Statement
from vyos_cluster.vrrp.keepalived_text import Expander
from vyos_cluster.vrrp.model import (
    Check,
    ConversionReport,
    Instance,
    Router,
    Script,
    ScriptEvent,
    Setting,
    SyncGroup,
    Tracking,
)
from vyos_cluster.vrrp.reader import Reader
from vyos_cluster.vyos_config.tokenizer import Word

_UNDEFINED = re.compile(r"\$(\{[A-Za-z_]|[A-Za-z_])")
_SCRIPTS = {
    "notify_master": ScriptEvent.MASTER,
    "notify_backup": ScriptEvent.BACKUP,
    "notify_fault": ScriptEvent.FAULT,
    "notify_stop": ScriptEvent.STOP,
    "notify": ScriptEvent.ANY,
}
_NOT_CARRIED = {
    "accept": reasons.DEFAULT,
    "auth_hmac": "not carried: create a pre-shared secret, which authenticates heartbeats in the same way",
    "authentication": reasons.PASSWORD,
    "dont_track_primary": reasons.PRIMARY_LINK,
    "enable_script_security": reasons.DEFAULT,
    "garp_interval": reasons.ARP_TIMES,
    "garp_master_delay": reasons.ARP_TIMES,
    "garp_master_refresh_repeat": reasons.ARP_TIMES,
    "higher_prio_send_advert": reasons.DEFAULT,
    "down_timer_adverts": "not carried: set deadInterval to this number of keepalive intervals",
    "lvs_sync_daemon_interface": reasons.LVS,
    "mcast_dst_ip": reasons.MULTICAST,
    "mcast_src_ip": reasons.SOURCE,
    "notification_email": reasons.ALERT,
    "notification_email_from": reasons.ALERT,
    "notify_fifo": "not carried: use hooks, or the control socket of the agent",
    "preempt": reasons.DEFAULT,
    "promote_secondaries": "not needed: removing a shared address does not remove others",
    "router_id": "not needed: members have the names of their Nodes",
    "script_user": "not carried: hooks run as root",
    "smtp_alert": reasons.ALERT,
    "smtp_connect_timeout": reasons.ALERT,
    "smtp_server": reasons.ALERT,
    "static_ipaddress": reasons.HOST,
    "static_routes": reasons.HOST,
    "static_rules": reasons.HOST,
    "track_bfd": "not carried: shorten deadInterval to detect failures faster",
    "track_file": reasons.SCRIPT,
    "track_process": reasons.SCRIPT,
    "unicast_src_ip": reasons.SOURCE,
    "use_vmac": reasons.VIRTUAL_MAC,
    "version": reasons.NOT_VRRP,
    "virtual_router_id": reasons.VRID,
    "virtual_routes": reasons.ROUTES,
    "virtual_rules": reasons.ROUTES,
    "virtual_server": reasons.LVS,
    "virtual_server_group": reasons.LVS,
    "vrrp_garp_interval": reasons.ARP_TIMES,
    "vrrp_garp_master_delay": reasons.ARP_TIMES,
    "vrrp_garp_master_refresh_repeat": reasons.ARP_TIMES,
    "vrrp_mcast_group4": reasons.MULTICAST,
    "vrrp_mcast_group6": reasons.MULTICAST,
}
_ADDRESS_OPTIONS = ("dev", "brd", "broadcast", "label", "scope", "peer", "preferred_lft")
"""Options of a virtual address that have a value."""


def read(text: str, file: str, node: str, identity: str, report: ConversionReport) -> Router:
    """Return the VRRP configuration of a router. Raises Refused if the syntax is invalid."""
    expander = Expander(identity)
    statements = keepalived_blocks.parse(expander.lines(text, file))
    report.notes += expander.notes
    if expander.conditions and identity not in expander.conditions:
        at = min(expander.conditions.values())
        names = ", ".join(sorted(expander.conditions))
        what = f"the lines of @{names} are conditional, and this router is {identity!r}"
        report.add_note(at, f"{what}; if keepalived runs with --config-id ID here, write {node}@ID={file}")
    return _Reader(Router(node, Place(file=file)), report, statements).router


class _Reader(Reader):
    explanations = _NOT_CARRIED

    def __init__(self, router: Router, report: ConversionReport, statements: list[Statement]) -> None:
        super().__init__(router, report)
        self.version = Setting(2, router.at)
        self.scripts = {s.values[0].text: s for s in statements if s.option.text == "vrrp_script" and s.values}
        for statement in sorted(statements, key=lambda s: s.option.text != "global_defs"):
            match statement.option.text:
                case "global_defs":
                    self._global(statement)
                case "vrrp_instance":
                    self._instance(statement)
                case "vrrp_sync_group":
                    self._sync_group(statement)
                case "vrrp_script" | "vrrp_track_file" | "vrrp_track_process":
                    pass  # read where it is tracked; otherwise, it has no effect
                case _:
                    self.not_carried(statement.option)

    def _defined(self, words: Sequence[Word]) -> bool:
        """Return whether all macros in these words are defined. keepalived leaves undefined ones in the text."""
        unknown = [word for word in words if _UNDEFINED.search(word.text)]
        for word in unknown:
            self.report.fault(word.at, f"{word.text!r} is not defined; write its value here, or define it before")
        return not unknown

    def value(self, words: Sequence[Word]) -> Word | None:
        """Return the first value, unless it has an undefined macro."""
        word = super().value(words)
        return word if word and self._defined([word]) else None

    def _global(self, block: Statement) -> None:
        for statement in block.inner:
            match statement.option.text:
                case "vrrp_garp_master_repeat" | "vrrp_garp_master_refresh":
                    self.announcements(statement.words)
                case "vrrp_startup_delay":
                    self.router.startup_ms = self.seconds(statement.words, reader.DAY_S)
                case "vrrp_version":
                    self.version = self.whole(statement.words, 2, 3) or self.version
                case _:
                    self.not_carried(statement.option)

    def _instance(self, block: Statement) -> None:
        name = self.value(block.words)
        if name is None:
            return
        if name.text in self.router.instances:
            self.report.fault(name.at, f"there are two vrrp_instance {name.text}; rename one")
            return
        instance = self.router.instances[name.text] = Instance.named(name)
        for statement in block.inner:
            self._option(instance, statement)
        if any(s.option.text == "state" and [v.text for v in s.values[:1]] == ["MASTER"] for s in block.inner):
            self._initial_master(instance)
        versions = [self.whole(s.words, 2, 3) or self.version for s in block.inner if s.option.text == "version"]
        ipv6 = any(network.version == 6 for network in list(instance.addresses)[:1])
        if [self.version, *versions][-1].value == 2 and not ipv6 and instance.advert_ms.value % 1_000:
            text = "keepalived rounds this to whole seconds in VRRP version 2; it is carried as it is written"
            self.report.add_note(instance.advert_ms.at, f"advert_int: {text}")

    def _initial_master(self, instance: Instance) -> None:
        """Reset the options that keepalived ignores with `state MASTER`."""
        if not instance.preempt.value:
            text = "nopreempt: keepalived ignores it with state MASTER; set autoFailback: false if you want it"
            self.report.add_note(instance.preempt.at, text)
            instance.preempt = Setting(True, instance.preempt.at)
        if instance.preempt_delay_ms.value:
            text = "preempt_delay: keepalived ignores it with state MASTER; set failbackDelay if you want it"
            self.report.add_note(instance.preempt_delay_ms.at, text)
            instance.preempt_delay_ms = Setting(0, instance.preempt_delay_ms.at)

    def _option(self, instance: Instance, statement: Statement) -> None:
        if self.instance_option(instance, statement.words):
            return
        match statement.option.text:
            case "state":
                pass  # only the initial state; see _initial_master
            case "unicast_peer":
                instance.peers += [peer.option for peer in statement.inner if self._defined(peer.words)]
            case "virtual_ipaddress" | "virtual_ipaddress_excluded":
                for address in statement.inner:
                    if self._defined(address.words):
                        self._address(instance, address.words)
            case "garp_master_repeat" | "garp_master_refresh":
                self.announcements(statement.words)
            case _:
                self._tracking(instance.tracking, statement)

    def _address(self, instance: Instance, words: list[Word]) -> None:
        """Read `ADDRESS [dev INTERFACE] [brd ADDRESS] [...]`. The options may also come first."""
        found: dict[str, Word] = {}
        rest = iter(words)
        for word in rest:
            if word.text not in _ADDRESS_OPTIONS:
                key = "address" if "address" not in found else word.text
                found[key] = word
            elif value := next(rest, None):
                found[word.text] = value if word.text in ("dev", "brd", "broadcast") else word
            else:
                self.report.fault(word.at, f"{word.text} needs a value")
        address, interface = found.pop("address", None), found.pop("dev", None)
        broadcast = found.pop("brd", None) or found.pop("broadcast", None)
        if broadcast and broadcast.text in ("+", "-"):
            broadcast = None  # computed from the prefix length, which is the default
        if address is None:
            self.report.fault(words[0].at, "a virtual address is missing in this line")
            return
        for word in found.values():
            if "/" in word.text or "." in word.text or ":" in word.text:
                self.report.fault(word.at, f"write {word.text!r} into a line of its own: a line has one address")
            else:
                self.report.add_note(
                    word.at, f"{word.text}: not carried: a shared address has only an interface and a broadcast address"
                )
        self.address(instance, address, interface.text if interface else None, broadcast.text if broadcast else None)

    def _sync_group(self, block: Statement) -> None:
        name = self.value(block.words)
        if name is None:
            return
        if name.text in self.router.sync_groups:
            self.report.fault(name.at, f"there are two vrrp_sync_group {name.text}; rename one")
            return
        group = self.router.sync_groups[name.text] = SyncGroup(name)
        for statement in block.inner:
            if statement.option.text == "group":
                group.members += [word for member in statement.inner for word in member.words]
            else:
                self._tracking(group.tracking, statement)

    def _tracking(self, tracking: Tracking, statement: Statement) -> None:
        """Read an option that instances and sync groups have in common."""
        option = statement.option
        if option.text in _SCRIPTS:
            command = " ".join(word.text for word in statement.values[:1])
            tracking.scripts.append(Script(_SCRIPTS[option.text], option.text, command, option.at))
        elif option.text == "track_interface":
            for item in statement.inner:
                if self._defined(item.words):
                    tracking.interfaces.append(item.option)
                    self._weight(item)
        elif option.text == "track_script":
            for item in statement.inner:
                self._check(tracking, item)
        else:
            self.not_carried(option)

    def _weight(self, item: Statement) -> None:
        for word in item.values:
            if word.text == "weight":
                self.report.add_note(word.at, f"weight of a tracked interface: {reasons.WEIGHT}")

    def _check(self, tracking: Tracking, item: Statement) -> None:
        """Read a tracked script. Its `weight` can be here or in the script's own block."""
        name = item.option
        block = self.scripts.get(name.text)
        if block is None:
            text = f"there is no vrrp_script {name.text}, so keepalived ignores it"
            self.report.add_note(name.at, f"tracked script {name.text}: {text}")
            return
        command, interval_ms, timeout_ms = "", 1_000, None
        counts = {"fall": 1, "rise": 1}
        weights = [item.values[1]] if len(item.values) > 1 and item.values[0].text == "weight" else []
        directions = [word for word in item.values if word.text in ("reverse", "noreverse")]
        for statement in block.inner:
            match statement.option.text:
                case "script":
                    command = statement.values[0].text if statement.values else ""
                case "interval":
                    interval_ms = found.value if (found := self.seconds(statement.words, reader.DAY_S)) else interval_ms
                case "timeout":
                    timeout_ms = found.value if (found := self.seconds(statement.words, reader.DAY_S)) else None
                case "fall" | "rise":
                    count = self.whole(statement.words, 1, reader.COUNT_MOST)
                    counts[statement.option.text] = count.value if count else 1
                case "weight":
                    weights = weights or statement.values[:1]
                    directions = directions or [word for word in statement.values if word.text == "reverse"]
                case _:
                    self.not_carried(statement.option)
        for word in directions:
            if word.text == "reverse":
                text = "by hand: its executable must fail if the script succeeds, and succeed if the script fails"
                self.report.add_note(word.at, f"{name.text}: reverse: {text}")
        weighted = any(weight.text.strip("+-0") for weight in weights)
        tracking.checks.append(
            Check(name.text, command, name.at, interval_ms, timeout_ms or interval_ms, **counts, weighted=weighted)
        )
