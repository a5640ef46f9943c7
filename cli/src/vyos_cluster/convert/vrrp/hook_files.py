"""The directory of hooks and of executables for checks, which call the scripts of VRRP. `convert --hooks` writes it.

VRRP names a script for each instance and state. An agent runs one hook for each event, with the arguments EVENT CLUSTER
GROUP. So each hook is a shell `case` over CLUSTER/GROUP/NODE, and all routers can have the same files.
"""

from __future__ import annotations

import dataclasses
import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from vyos_api import limits
from vyos_api.states import HookEvent, Reason
from vyos_cluster.convert.vrrp.model import Script, ScriptEvent, free_name

# Shell patterns for the reasons of a release that correspond to VRRP's FAULT and STOP.
_FAULT = "|".join((Reason.LINK_LOST, Reason.CHECK_FAILED, Reason.ADD_FAILED, Reason.SERVICE_FAILED))
_STOP = "|".join((Reason.LEAVING, Reason.REMOVED))
_ONCE = """\
# VRRP runs a script once for each change of state. To retry one that has failed, link reacquire to this file.
[ "$VYOS_CLUSTER_AGAIN" = 1 ] && [ "$VYOS_CLUSTER_RETRY" != 1 ] && exit 0
[ "$VYOS_CLUSTER_AGAIN" = 1 ] && [ "$1" = acquire ] && exit 1  # the failure stays reported
"""


@dataclasses.dataclass(slots=True)
class HookFiles:
    """The files for all routers of a cluster. Without `directory`, the user has to write them."""

    cluster: str
    directory: Path | None = None
    _checks: dict[str, str] = dataclasses.field(default_factory=dict)
    """The shell command of each executable, by file name."""
    _cases: dict[str, str] = dataclasses.field(default_factory=dict)
    """The branches of each hook, one for each group and router."""

    @property
    def needed(self) -> bool:
        """Whether the conversion has produced any hook or executable."""
        return bool(self._checks or self._cases)

    def add_check(self, name: str, line: str) -> str:
        """Add an executable with this line, and return its name. Checks with different lines get different names."""
        taken = {*HookEvent, *(other for other, text in self._checks.items() if text != line)}
        name = free_name(name, taken, limits.CHECK_NAME)
        self._checks[name] = line
        return name

    def add_scripts(self, group: str, node: str, scripts: Sequence[Script]) -> None:
        """Add the calls of the scripts that a group has on a router."""

        def calls(event: ScriptEvent) -> list[str]:
            commands = [script.command.line() for script in scripts if script.event is event]
            for script in scripts:
                if script.event is ScriptEvent.ANY:
                    commands.append(script.command.line(*script.subject, event.upper(), str(script.priority)))
            return commands

        backup = calls(ScriptEvent.BACKUP)
        fault = calls(ScriptEvent.FAULT)
        stop = calls(ScriptEvent.STOP)
        release = backup
        if fault or stop:
            # VRRP enters BACKUP when a fault ends. No hook runs then, so run the BACKUP scripts right after FAULT's.
            branches = {_FAULT: fault + backup, _STOP: stop or backup, "*": backup}
            release = ['case "$VYOS_CLUSTER_REASON" in', *_branches(branches), "esac"]

        key = shlex.quote(f"{self.cluster}/{group}/{node}")
        hooks = {HookEvent.ACQUIRE: calls(ScriptEvent.MASTER), HookEvent.RELEASE: release, HookEvent.STANDBY: backup}
        for hook, lines in hooks.items():
            if lines:
                self._cases[hook] = self._cases.get(hook, "") + "\n".join(_branches({key: lines})) + "\n"

    def write(self) -> None:
        """Write the files. Raises OSError, for example if a file exists that was not generated for this cluster."""
        if self.directory is None:
            return
        head = f"#!/bin/sh\n# Written by `vyos-cluster convert` for the VyosCluster {self.cluster}.\n"
        bodies = {name: f"{line}\n" for name, line in self._checks.items()}
        for hook, cases in self._cases.items():
            once = _ONCE if hook == HookEvent.ACQUIRE else ""
            bodies[hook] = f'{once}case "$2/$3/$VYOS_CLUSTER_NODE" in\n{cases}esac\n'

        self.directory.mkdir(0o755, parents=True, exist_ok=True)
        # A link, such as reacquire, is the administrator's.
        files = [path for path in self.directory.iterdir() if path.is_file() and not path.is_symlink()]
        ours = [path for path in files if path.read_bytes().startswith(head.encode())]
        for path in (self.directory / name for name in bodies):
            if os.path.lexists(path) and path not in ours:
                raise FileExistsError(f"{path} exists; name another directory, and merge the two files by hand")

        for path in ours:  # a hook of an earlier run would call scripts that are gone
            path.unlink()
        for name, body in bodies.items():
            (self.directory / name).touch(0o700, exist_ok=False)  # arguments may be secret
            (self.directory / name).write_text(head + body, "utf-8")


def _branches(branches: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the lines of a shell `case` for these commands by pattern."""
    lines = []
    for pattern, commands in branches.items():
        lines.append(f"{pattern})")
        lines += [f"    {command}" for command in commands]
        lines.append("    ;;")
    return lines
