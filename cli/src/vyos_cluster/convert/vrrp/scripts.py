"""The scripts that VRRP runs when its state changes. They become host services or hooks.

If each router runs `systemctl start dnsmasq` as master and `systemctl stop dnsmasq` as backup, dnsmasq becomes a host
service of the group, and those scripts are dropped. The agent's hooks call the scripts that do anything else.
"""

from __future__ import annotations

from collections.abc import Sequence

from vyos_api import host_units
from vyos_cluster.convert.vrrp.grouping import VrrpGroup
from vyos_cluster.convert.vrrp.hook_files import HookFiles
from vyos_cluster.convert.vrrp.model import ConversionReport, Script, ScriptEvent
from vyos_cluster.output.diagnostics import Rank

_HOOK_TEXTS = {
    ScriptEvent.MASTER: "the hook `acquire`",
    ScriptEvent.BACKUP: "the hooks `release` and `standby`",
    ScriptEvent.FAULT: "the hook `release`",
    ScriptEvent.STOP: "the hook `release`",
    ScriptEvent.ANY: "the hooks `acquire`, `release` and `standby`",
}
_HANDOVER = "a router that hands a group over, also because it stops or a check fails, runs only the scripts for BACKUP"
_DIFFERENCES = {
    ScriptEvent.FAULT: f"it runs only on an owner that releases the group because of a fault, and on one that is cut "
    f"off only when it hears its successor; {_HANDOVER}",
    ScriptEvent.STOP: f"it runs only on an owner that stops while no other member can take over; {_HANDOVER}",
    ScriptEvent.ANY: f"only an owner reports FAULT and STOP, and PRIORITY never changes; {_HANDOVER}",
}


def host_services(group: VrrpGroup, groups: Sequence[VrrpGroup], room: int, report: ConversionReport) -> list[str]:
    """Return at most `room` units that each member starts as master and stops as backup, for this group only."""
    scripts = [script for _, script in _scripts(group)]
    of_other_groups: set[str] = set()
    for other in groups:
        if other is not group:
            of_other_groups |= _controlled_units([script for _, script in _scripts(other)])

    units: list[str] = []
    for unit in dict.fromkeys(unit for script in scripts for unit in _started_units(script)):
        if unit in of_other_groups or host_units.is_needed(host_units.full_name(unit)):
            continue
        if len(units) < room and _runs_on_master_only(group, unit):
            units.append(unit)

    # A script that remains must not start or stop a unit that the agent controls. Giving up such a unit may make
    # another script remain, so this is repeated.
    while True:
        still_scripted = _controlled_units([script for script in scripts if not _replaced(script, units)])
        if still_scripted.isdisjoint(units):
            break
        units = [unit for unit in units if unit not in still_scripted]

    for script in scripts:
        for unit in _started_units(script):
            if unit in units:
                what = f"{unit} is a host service of {group.name}, so the group also moves if it fails"
                fix = f"by hand: systemctl disable {unit}, and allow it in the chart (agents.hostServices.allow)"
                report.add_note(script.at, f"{what}; {fix}", Rank.REQUIRED)
    return units


def _started_units(script: Script) -> list[str]:
    return [unit for unit, runs in script.command.unit_actions() if runs]


def _controlled_units(scripts: Sequence[Script]) -> set[str]:
    """Return the units that these scripts start or stop."""
    return {unit for script in scripts for unit, _ in script.command.unit_actions()}


def _runs_on_master_only(group: VrrpGroup, unit: str) -> bool:
    """Return whether each member starts a unit as master, and stops it as backup."""
    starting = set()
    stopping = set()
    for node, script in _scripts(group):
        actions = script.command.unit_actions()
        if script.event is ScriptEvent.MASTER and (unit, True) in actions:
            starting.add(node)
        if script.event is ScriptEvent.BACKUP and (unit, False) in actions:
            stopping.add(node)
    return all(node in starting and node in stopping for node in group.order)


def hooks(group: VrrpGroup, name: str, units: Sequence[str], files: HookFiles, report: ConversionReport) -> None:
    """Turn the scripts of the group `name` into hooks, unless its host services (`units`) replace them."""
    remaining = [(node, script) for node, script in _scripts(group) if not _replaced(script, units)]
    for member in group.order:
        files.add_scripts(name, member, [script for node, script in remaining if node == member])

    for _, script in remaining:
        nodes = dict.fromkeys(
            node
            for node, other in remaining
            if other.event is script.event and other.command.title == script.command.title
        )
        what = f"{script.command.title} for group {name} in {_HOOK_TEXTS[script.event]} of {', '.join(nodes)}"
        if files.directory:
            text = f"{files.directory} runs {what}"
        elif script.event is ScriptEvent.ANY:
            arguments = "it expects TYPE NAME STATE PRIORITY, and a hook gets EVENT CLUSTER GROUP"
            text = f"by hand, or with --hooks DIR: run {what}; {arguments}"
        else:
            text = f"by hand, or with --hooks DIR: run {what}"
        if script.event in (ScriptEvent.MASTER, ScriptEvent.ANY):
            text += "; if it calls conntrackd, use connectionSync instead"
        report.add_note(script.at, f"{script.option}: {text}; a hook is killed after 2m, or 10s if another waits")
        report.add_command_notes(script.at, script.command)
        if script.event in _DIFFERENCES:
            report.add_note(script.at, f"{script.option}: {_DIFFERENCES[script.event]}")


def _scripts(group: VrrpGroup) -> list[tuple[str, Script]]:
    """Return the scripts with their nodes, except those that connection sync replaces."""
    scripts = [(node, script) for node, tracking in group.tracking for script in tracking.scripts]
    return [(node, script) for node, script in scripts if not script.command.controls_conntrackd()]


def _replaced(script: Script, units: Sequence[str]) -> bool:
    """Return whether these host services do all that the script does."""
    actions = script.command.unit_actions()
    as_owner = script.event is ScriptEvent.MASTER
    return bool(actions) and all(unit in units and runs == as_owner for unit, runs in actions)
