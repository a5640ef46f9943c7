"""Reader of the VRRP part of a keepalived.conf, as keepalived.conf(5) defines it.

`convert` calls `read` for each router. `keepalived_text` expands the macros, `keepalived_blocks` parses the statements,
and this module turns them into a `Router`. It follows what keepalived does, which is not always what the file says. For
example, `nopreempt` has no effect with `state MASTER`. Such options, and those that a VyosCluster lacks, get a note.
"""

from __future__ import annotations

import dataclasses
import posixpath
import re
from collections.abc import Sequence

from vyos_cluster.convert.vrrp import (
    keepalived_blocks,
    keepalived_files,
    keepalived_options,
    keepalived_routing,
    reader,
    reasons,
)
from vyos_cluster.convert.vrrp.command_lines import Command
from vyos_cluster.convert.vrrp.keepalived_blocks import Statement
from vyos_cluster.convert.vrrp.keepalived_text import Expander
from vyos_cluster.convert.vrrp.keepalived_tracking import (
    DEFINING_BLOCKS,
    TRACKING_OPTIONS,
    Definitions,
    TrackedItem,
    has_valid_options,
    own_user,
)
from vyos_cluster.convert.vrrp.keepalived_users import ScriptUsers
from vyos_cluster.convert.vrrp.model import (
    OWNER_PRIORITY,
    ConversionReport,
    Instance,
    Router,
    Script,
    ScriptEvent,
    Setting,
    SyncGroup,
    Tracking,
    VrrpCheck,
)
from vyos_cluster.convert.vrrp.reader import Reader
from vyos_cluster.convert.vyos import spelling
from vyos_cluster.convert.vyos.words import Word, texts
from vyos_cluster.output.diagnostics import Place, Rank

_UNDEFINED = re.compile(r"\$(\{[A-Za-z_]|[A-Za-z_])")
_SCRIPTS = {
    "notify_master": ScriptEvent.MASTER,
    "notify_backup": ScriptEvent.BACKUP,
    "notify_fault": ScriptEvent.FAULT,
    "notify_stop": ScriptEvent.STOP,
    "notify": ScriptEvent.ANY,
}
_STRICT = f"if it is on, it implies no_accept, which is {reasons.NO_ACCEPT}"
_NOT_CONVERTED = {
    "accept": reasons.DEFAULT,
    "auth_hmac": "not converted: create a pre-shared secret, which authenticates heartbeats in the same way",
    "authentication": reasons.PASSWORD,
    "enable_script_security": "not converted: the agent checks who can change a hook, but not the scripts it calls",
    "garp_interval": reasons.ARP_TIMES,
    "garp_master_delay": reasons.ARP_TIMES,
    "garp_master_refresh_repeat": reasons.ARP_TIMES,
    "higher_prio_send_advert": "not converted: after a split brain, the remaining owner always announces its addresses",
    "down_timer_adverts": "not converted: set deadInterval to this number of keepalive intervals",
    "lvs_sync_daemon": "not converted, so a move ends the connections of LVS: run ipvsadm --start-daemon",
    "lvs_sync_daemon_interface": reasons.LVS,
    "mcast_dst_ip": reasons.MULTICAST,
    "net_namespace": "not converted: the addresses are in the network namespace of the agent",
    "no_accept": reasons.NO_ACCEPT,
    "notification_email": reasons.ALERT,
    "notification_email_from": reasons.ALERT,
    "notify_deleted": reasons.NOTIFY,
    "notify_fifo": reasons.NOTIFY,
    "notify_fifo_script": reasons.NOTIFY,
    "notify_master_rx_lower_pri": reasons.NOTIFY,
    "promote_secondaries": "not needed: removing a shared address does not remove others",
    "router_id": "not needed: members have the names of their Nodes",
    "smtp_alert": reasons.ALERT,
    "smtp_connect_timeout": reasons.ALERT,
    "smtp_server": reasons.ALERT,
    "static_ipaddress": reasons.HOST,
    "static_routes": reasons.HOST,
    "static_rules": reasons.HOST,
    "strict_mode": _STRICT,
    "track_bfd": "not converted, so BFD no longer moves the group: shorten deadInterval to detect failures faster",
    "track_src_ip": reasons.SCRIPT,
    "unicast_ttl": "not converted: unicast heartbeats have the node's default TTL, and are authenticated",
    "use_ipvlan": "not converted: addresses are on the interface itself; change firewall rules that name the ipvlan",
    "vmac_xmit_base": reasons.DEFAULT,
    "version": reasons.NOT_VRRP,
    "virtual_server": reasons.LVS,
    "virtual_server_group": reasons.LVS,
    "vrrp_garp_interval": reasons.ARP_TIMES,
    "vrrp_garp_master_delay": reasons.ARP_TIMES,
    "vrrp_garp_master_refresh_repeat": reasons.ARP_TIMES,
    "vrrp_mcast_group4": reasons.MULTICAST,
    "vrrp_mcast_group6": reasons.MULTICAST,
    "vrrp_notify_fifo": reasons.NOTIFY,
    "vrrp_notify_fifo_script": reasons.NOTIFY,
    "vrrp_strict": _STRICT,
}
_RANKS = {
    "net_namespace": Rank.REQUIRED,
    "static_ipaddress": Rank.REQUIRED,
    "static_routes": Rank.REQUIRED,
    "static_rules": Rank.REQUIRED,
    "track_bfd": Rank.OTHER_OWNER,
    "track_src_ip": Rank.OTHER_OWNER,
}
_ADDRESS_OPTIONS = ("dev", "brd", "broadcast", "label", "scope", "peer", "preferred_lft", "track_group")
"""Options of a virtual address that have a value."""
_ADDRESS_FLAGS = ("home", "nodad", "-nodad", "mngtmpaddr", "noprefixroute", "autojoin", "no_track", "use_vmac")
_SYNC_WEIGHTS = ("sync_group_tracking_weight", "global_tracking")
WEIGHT_MOST = 254
FILE_WEIGHT_MOST = 2**31 - 1


def read(text: str, file: str, node: str, identity: str, report: ConversionReport) -> Router:
    """Return the VRRP configuration of a router. Raises InvalidInput if the syntax is invalid."""
    expander = Expander(identity)
    statements = keepalived_options.known(keepalived_blocks.parse(expander.lines(text, file)), report)
    report.notes += expander.notes
    if expander.conditions and identity not in expander.conditions:
        at = min(expander.conditions.values())
        names = ", ".join(sorted(expander.conditions))
        what = f"the lines of @{names} are conditional, and this router is {identity!r}"
        report.add_note(
            at, f"{what}; if keepalived runs with --config-id ID here, write {node}@ID={file}", Rank.OTHER_OWNER
        )
    return _Reader(Router(node, Place(file=file)), report, statements).router


class _Reader(Reader):
    explanations = _NOT_CONVERTED
    ranks = _RANKS

    def __init__(self, router: Router, report: ConversionReport, statements: list[Statement]) -> None:
        super().__init__(router, report)
        self.version = Setting(2, router.at)
        self.script_users = ScriptUsers(statements)
        self.vmac_prefix = "vrrp"
        self.definitions = Definitions(statements, self.script_users, report)
        self.instance_names = {s.values[0].text for s in statements if s.option.text == "vrrp_instance" and s.values}
        self.rule_priorities = dict.fromkeys((4, 6), keepalived_routing.FIRST_PRIORITY)
        """The default priority of the next rule, by IP version."""
        self.weighing: set[str] = set()
        """The sync groups whose instances use weights."""
        self.files: dict[Word, list[TrackedItem]] = {}
        """The tracked files, by the name of an instance or a sync group. Their effect depends on later blocks."""

        # global_defs is read first, because it has the defaults for the other blocks.
        for statement in sorted(statements, key=lambda s: s.option.text != "global_defs"):
            match statement.option.text:
                case "global_defs":
                    self._global(statement)
                case "vrrp_instance":
                    self._instance(statement)
                case "vrrp_sync_group":
                    self._sync_group(statement)
                case option if option in DEFINING_BLOCKS:
                    self.definitions.add(statement)
                case _:
                    self.not_converted(statement.option)
        self.definitions.finish()
        groups = reversed(router.sync_groups.values())
        self.first_sync_groups = {member.text: group for group in groups for member in group.members}
        members: dict[str, list[Instance]] = {name: [] for name in router.sync_groups}
        for instance in router.instances.values():
            self._weigh(instance)
            if sync := self._sync_group_of(instance):
                members[sync.name.text].append(instance)
        for name, sync_group in router.sync_groups.items():
            self._weigh_sync_group(sync_group, members[name])
        for instance in router.instances.values():
            sync = self._sync_group_of(instance)
            checks = instance.tracking.checks + (sync.tracking.checks if sync else [])
            instance.bonus = sum(max(check.weight, 0) for check in checks)
        self.finish()

    def _defined(self, words: Sequence[Word]) -> bool:
        """Return whether all macros in these words are defined. keepalived leaves undefined ones in the text."""
        unknown = [word for word in words if _UNDEFINED.search(word.text)]
        for word in unknown:
            self.report.add_error(word.at, f"{word.text!r} is not defined; write its value here, or define it before")
        return not unknown

    def value(self, words: Sequence[Word]) -> Word | None:
        """Return the first value of an option, unless it has an undefined macro."""
        word = super().value(words)
        return word if word and self._defined([word]) else None

    def _global(self, block: Statement) -> None:
        for statement in block.inner:
            match statement.option.text:
                case "vrrp_garp_master_repeat" | "vrrp_garp_master_refresh":
                    self.announcements(statement.words)
                case "vrrp_startup_delay":
                    self.router.startup_ms = self.seconds(statement.words, reader.DAY_S)
                case "script_user":
                    pass  # `script_users` has read it
                case "vmac_prefix":
                    if prefix := self.value(statement.words):
                        self.vmac_prefix = prefix.text
                case "vrrp_version":
                    self.version = self.integer(statement.words, 2, 3) or self.version
                case _:
                    self.not_converted(statement.option)

    def _instance(self, block: Statement) -> None:
        name = self.value(block.words)
        if name is None:
            return
        if name.text in self.router.instances:
            what = f"there are two vrrp_instance {name.text}"
            self.report.add_error(name.at, f"{what}; {reasons.TWO_ROUTERS}, or else rename one")
            return

        instance = self.add_instance(name)
        master = next((s for s in block.inner if texts(s.words[:2]) == ("state", "MASTER")), None)
        if master:  # this is the default priority of an initial master
            instance.priority = Setting(OWNER_PRIORITY, master.option.at)
        for statement in block.inner:
            self._option(instance, statement)
        instance.tracking.checks += self._scripts_and_processes(block)
        self.files[name] = self.definitions.items(block, "track_file")

        # The remaining steps depend on several options, which may be in any order.
        for statement in block.inner:
            if statement.option.text == "use_vmac":
                self._use_vmac(instance, statement)
        self.owner_priority(instance)
        _add_arguments(instance.tracking, "INSTANCE", name, instance.priority.value)
        if master:
            self._initial_master(instance)

        version = self.version
        for statement in block.inner:
            if statement.option.text == "version":
                version = self.integer(statement.words, 2, 3) or self.version
        first_address = next(iter(instance.addresses), None)
        is_ipv6 = first_address is not None and first_address.version == 6  # IPv6 always uses VRRP version 3
        if version.value == 2 and not is_ipv6 and instance.advert_ms.value % 1_000:
            text = "keepalived rounds this to whole seconds in VRRP version 2; the exact value is used here"
            self.report.add_note(instance.advert_ms.at, f"advert_int: {text}")

    def _use_vmac(self, instance: Instance, statement: Statement) -> None:
        """Read `use_vmac [NAME] [MAC]`. If the MAC address has only five bytes, the VRID is appended."""
        vrid = instance.vrid.value if instance.vrid else 0
        name = f"{self.vmac_prefix}.{vrid}"
        address = None
        for text in texts(statement.values):
            if ":" not in text:
                name = text
            else:
                address = f"{text.rstrip(':')}:{vrid:02x}" if text.rstrip(":").count(":") == 4 else text
        self.virtual_mac(instance, statement.option, name, address)

    def _weigh(self, instance: Instance) -> None:
        """Apply the weights of an instance as keepalived 2.2.7 does.

        An address owner ignores them all. A member of a sync group without `sync_group_tracking_weight` ignores those
        of scripts and files. It applies those of interfaces and processes, although the manual and the log deny that.
        """
        sync = self._sync_group_of(instance)
        is_owner = instance.priority.value == OWNER_PRIORITY
        fixed = is_owner or (sync is not None and sync.name.text not in self.weighing)
        for item in self.files[instance.name]:
            instance.tracking.checks += self._file(item, fixed_priority=fixed)

        if not fixed:
            return
        where = f"with priority {OWNER_PRIORITY}" if is_owner else f"in a sync group without {_SYNC_WEIGHTS[0]}"
        for check in instance.tracking.weighted:
            if is_owner or not (check.link or check.process):
                text = f"not converted: keepalived ignores it, because it has a weight {where}"
                self.report.add_note(check.at, f"{check.name}: {text}")
                instance.tracking.checks.remove(check)

    def _weigh_sync_group(self, sync: SyncGroup, members: Sequence[Instance]) -> None:
        """Apply the weights that depend on all members of a sync group. Call it after `_weigh`."""
        has_owner = any(member.priority.value == OWNER_PRIORITY for member in members)
        if has_owner:  # keepalived clears the group's own weights, so each failure is a fault
            sync.tracking.checks = [dataclasses.replace(check, weight=0) for check in sync.tracking.checks]
        for item in self.files[sync.name]:
            sync.tracking.checks += self._file(item, unweighted=has_owner)

        # A backup takes a sync group over only if it outranks the master in every instance.
        if sync.tracking.weighted:
            return
        weighted = {member.name.text: {check.name for check in member.tracking.weighted} for member in members}
        # If each member has some weighted check, these may fail together, and then move the group.
        keeps_checks = sync.name.text in self.weighing or all(weighted.values())
        for member in members:
            for check in member.tracking.weighted:
                steady = next((name for name, checks in weighted.items() if check.name not in checks), None)
                if steady is None:
                    continue
                why = f"it moves nothing in keepalived, because {steady} in the same sync group keeps its priority"
                if keeps_checks:
                    self.report.add_note(check.at, f"{check.name}: {why}; here, it moves the group", Rank.OTHER_OWNER)
                else:
                    self.report.add_note(check.at, f"{check.name}: not converted: {why}")
                    member.tracking.checks.remove(check)

    def _sync_group_of(self, instance: Instance) -> SyncGroup | None:
        """Return the first sync group that lists an instance. keepalived ignores it in the others."""
        return self.first_sync_groups.get(instance.name.text)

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
            case "state" | "use_vmac":
                pass  # they depend on other options; see _instance
            case "preempt":
                instance.preempt = Setting(True, statement.option.at)
            case "dont_track_primary":
                self.ignore_interface(instance, statement.option)
            case "virtual_routes" | "virtual_rules":
                for line in statement.inner:
                    if self._defined(line.words):
                        self._routing(instance, statement.option.text.removeprefix("virtual_"), line)
            case "unicast_peer":
                instance.peers += [
                    reader.without_prefix(peer.option) for peer in statement.inner if self._defined(peer.words)
                ]
            case "virtual_ipaddress" | "virtual_ipaddress_excluded":
                for address in statement.inner:
                    if self._defined(address.words):
                        self._address(instance, address.words)
            case "garp_master_repeat" | "garp_master_refresh":
                self.announcements(statement.words)
            case _:
                self._tracking(instance.tracking, statement)

    def _routing(self, instance: Instance, field: str, line: Statement) -> None:
        words = texts(line.words)
        at = line.option.at
        ip_version = 6 if "inet6" in words or any(":" in word for word in words) else 4
        try:
            if field == "routes":
                item = keepalived_routing.route(words)
            else:
                default_priority = self.rule_priorities[ip_version]
                item = keepalived_routing.rule(words, default_priority)
                if item["priority"] == default_priority:
                    self.rule_priorities[ip_version] -= 1
        except ValueError as error:
            self.report.add_note(at, f"not converted: {error}; {reasons.ROUTING}")
            return
        instance.routing.append((field, Setting(item, at)))
        if "interface" in item and "no_track" not in words:  # keepalived tracks the interface of a route
            instance.tracking.checks.append(VrrpCheck.of_link(Word(item["interface"], at)))

    def _address(self, instance: Instance, words: list[Word]) -> None:
        """Read `ADDRESS [dev INTERFACE] [brd ADDRESS] [...]`. The options may also come first."""
        options: dict[str, Word] = {}
        rest = iter(words)
        for word in rest:
            if word.text not in _ADDRESS_OPTIONS:
                key = "address" if "address" not in options else word.text
                options[key] = word
            elif word.text == "dev" and "dev" in options:
                self.report.add_error(word.at, "dev is given twice, so keepalived ignores this address; remove one")
                return
            elif value := next(rest, None):
                # Of an option that is not converted, keep the name for the note below.
                options[word.text] = value if word.text in ("dev", "brd", "broadcast") else word
            else:
                self.report.add_error(word.at, f"{word.text} needs a value")

        address = options.pop("address", None)
        interface = options.pop("dev", None)
        broadcast = options.pop("brd", None) or options.pop("broadcast", None)
        if broadcast and broadcast.text in ("+", "-"):
            broadcast = None  # computed from the prefix length, which is the default
        if address is None:
            self.report.add_error(words[0].at, "a virtual address is missing in this line")
            return

        for word in options.values():
            if "/" in word.text or "." in word.text or ":" in word.text:
                self.report.add_error(word.at, f"write {word.text!r} into a line of its own: a line has one address")
            elif word.text not in (*_ADDRESS_OPTIONS, *_ADDRESS_FLAGS):
                text = "not converted: keepalived does not know this option of an address; an interface needs `dev`"
                self.report.add_note(word.at, f"{word.text}: {text}", Rank.OTHER_OWNER)
            else:
                self.report.add_note(
                    word.at,
                    f"{word.text}: not converted: a shared address has only an interface and a broadcast address",
                )
        self.address(instance, address, interface.text if interface else None, broadcast.text if broadcast else None)

    def _sync_group(self, block: Statement) -> None:
        name = self.value(block.words)
        if name is None:
            return
        if name.text in self.router.sync_groups:
            what = f"there are two vrrp_sync_group {name.text}"
            self.report.add_error(name.at, f"{what}; {reasons.TWO_ROUTERS}, or else rename one")
            return

        member_lists = [index for index, s in enumerate(block.inner) if s.option.text == "group" and s.inner]
        if len(member_lists) > 1:
            what = f"keepalived ignores a second `group`, and all that follows it in {name.text}"
            fix = "list all members in the first, and convert again"
            self.report.add_note(block.inner[member_lists[1]].option.at, f"group: not converted: {what}; {fix}")
            block = Statement(block.words, block.inner[: member_lists[1]])

        group = self.add_sync_group(name)
        for statement in block.inner:
            if statement.option.text == "group" and statement.inner:
                group.members += [word for member in statement.inner for word in member.words]
            elif statement.option.text == "group" or statement.option.text in self.instance_names:
                what = "members must be inside `group { }`, so these instances do not move together, as in keepalived"
                fix = f"to let them move together and use the scripts and checks of {name.text}, write them there"
                text = f"{name.text}: {what}; {fix}, and convert again"
                self.report.add_note(statement.option.at, text, Rank.OTHER_OWNER)
            elif statement.option.text in _SYNC_WEIGHTS:
                self.weighing.add(name.text)
            else:
                self._tracking(group.tracking, statement)
        group.tracking.checks += self._scripts_and_processes(block)
        self.files[name] = self.definitions.items(block, "track_file")
        _add_arguments(group.tracking, "GROUP", name, 0)

    def _tracking(self, tracking: Tracking, statement: Statement) -> None:
        """Read an option that instances and sync groups have in common."""
        option = statement.option
        if option.text in _SCRIPTS:
            if any(script.option == option.text for script in tracking.scripts):
                self.report.add_note(option.at, f"{option.text}: not converted: keepalived runs only the first one")
            elif why := self.script_users.why_ignored(statement.values[1:]):
                self.report.add_note(option.at, f"{option.text}: not converted: {why}")
            elif command := self._command(statement, user=statement.values[1:]):
                tracking.scripts.append(Script(_SCRIPTS[option.text], option.text, command, option.at))
        elif option.text == "track_interface":
            for item in statement.inner:
                if self._defined(item.words) and has_valid_options(item, self.report):
                    weight, reverse = self._weight(item.values)
                    tracking.checks.append(VrrpCheck.of_link(item.option, weight, reverse=reverse))
        elif option.text not in TRACKING_OPTIONS:  # `definitions` reads those
            self.not_converted(option)

    def _command(self, statement: Statement, user: Sequence[Word]) -> Command | None:
        """Read `OPTION COMMAND`. `user` is the script's own `[USER [GROUP]]`."""
        command = Command.split(statement.values[0].text if statement.values else "")
        if not command.words:
            return None
        if command.words[0].startswith("{{"):
            self.report.add_error(statement.option.at, spelling.TEMPLATE)
        if command.is_shell_syntax:
            what = "keepalived ignores it, because it runs no shell, and the first word is no program"
            fix = "to run it, write /bin/sh -c '...', and convert again"
            self.report.add_note(statement.option.at, f"{statement.option.text}: not converted: {what}; {fix}")
            return None
        return self.script_users.assign(command, statement, user)

    def _weight(self, *sources: Sequence[Word], most: int = WEIGHT_MOST) -> tuple[int, bool]:
        """Read `weight N [reverse|noreverse]`. A later source overrides an earlier one.

        Returns `weight` and `reverse` of a VrrpCheck. With `reverse`, that weight is -N.
        """
        weight = 0
        reverse = False
        for words in sources:
            if texts(words[:1]) == ("weight",):
                number = self.integer(words, -most, most)
                weight = number.value if number else 0
                if len(words) > 2:
                    reverse = words[2].text == "reverse"
        if reverse:
            weight = -weight
        return weight, reverse

    def _file(self, item: TrackedItem, *, fixed_priority: bool = False, unweighted: bool = False) -> list[VrrpCheck]:
        """Return the checks for a tracked file. `weight` comes from `item` or the file's definition, or is 1."""
        name = item.line.option
        # Of several `file` or `weight` lines, keepalived uses the first.
        options = {statement.option.text: statement.words for statement in reversed(item.definition.inner)}
        path = self.value(options["file"])
        if path is None:
            return []

        default = [Word("weight", name.at), Word("1", name.at)]
        weight, reverse = self._weight(options.get("weight", default), item.line.values, most=FILE_WEIGHT_MOST)
        written_weight = -weight if reverse else weight
        if fixed_priority and written_weight not in (0, 1):  # keepalived replaces the default by 0
            return [VrrpCheck(name.text, name.at, weight=weight)]  # `_weigh` reports and removes it
        if fixed_priority or unweighted:
            weight = 0

        initial = 0
        if init := options.get("init_file"):
            initial = next((int(text) for text in texts(init) if re.fullmatch("-?[0-9]{1,9}", text)), 0)
            text = f"nothing creates or resets {path.text} any more; while it is missing, it counts as {initial}"
            self.report.add_note(init[0].at, f"init_file: {text}")
        if 0 < abs(weight) < keepalived_files.FAULT_WEIGHT:
            text = f"the size of the number in {path.text} no longer counts: it is taken as -1, 0 or 1"
            self.report.add_note(name.at, f"{name.text}: {text}", Rank.OTHER_OWNER)
        return keepalived_files.checks(name, path.text, initial, weight, reverse=reverse)

    def _scripts_and_processes(self, block: Statement) -> list[VrrpCheck]:
        """Return the checks for the scripts and processes that an instance or a sync group tracks."""
        items = self.definitions.items(block, "track_script") + self.definitions.items(block, "track_process")
        return [check for item in items if (check := self._check(item))]

    def _check(self, item: TrackedItem) -> VrrpCheck | None:
        """Read a tracked script or process. `weight` comes from its line or from its definition."""
        name = item.line.option
        command = None
        process = ""
        must_be_absent = False
        interval_ms = 1_000
        timeout_ms = None
        fall = 1
        rise = 1
        weight_words: Sequence[Word] = ()
        for statement in item.definition.inner:
            match statement.option.text:
                case "script" if statement.values:
                    command = self._command(statement, user=own_user(item.definition))
                case "process" if command or not statement.values:
                    self.report.add_note(statement.option.at, "process: not converted: keepalived uses only the first")
                case "process":
                    command = item.process_command(texts(statement.values))
                    process = posixpath.basename(statement.values[0].text)
                case "full_command" | "param_match":
                    pass  # read with the process
                case "quorum_max" if texts(statement.values) == ("0",):
                    must_be_absent = True
                case "interval":
                    if setting := self.seconds(statement.words, reader.DAY_S):
                        interval_ms = setting.value
                case "timeout":
                    setting = self.seconds(statement.words, reader.DAY_S)
                    timeout_ms = setting.value if setting else None
                case "fall":
                    if setting := self.integer(statement.words, 1, reader.COUNT_MOST):
                        fall = setting.value
                case "rise":
                    if setting := self.integer(statement.words, 1, reader.COUNT_MOST):
                        rise = setting.value
                case "weight":
                    weight_words = statement.words
                case "user" | "script":
                    pass  # read with the script
                case _:
                    self.not_converted(statement.option)

        if command is None:
            self.report.add_note(
                name.at, f"{name.text}: not converted: keepalived ignores it, because it has nothing to run"
            )
            return None

        weight, reverse = self._weight(weight_words, item.line.values)
        # keepalived counts the script's own results, so with `reverse`, `rise` successes are the failure.
        return VrrpCheck(
            name.text,
            name.at,
            command,
            interval_ms=interval_ms,
            timeout_ms=timeout_ms or interval_ms,
            fall=rise if reverse else fall,
            rise=fall if reverse else rise,
            weight=weight,
            reverse=reverse != must_be_absent,
            process=process,
        )


def _add_arguments(tracking: Tracking, kind: str, name: Word, priority: int) -> None:
    """Give the scripts the arguments that keepalived adds to `notify`."""
    tracking.scripts = [dataclasses.replace(s, subject=(kind, name.text), priority=priority) for s in tracking.scripts]
