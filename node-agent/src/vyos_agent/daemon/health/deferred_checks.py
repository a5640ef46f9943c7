"""Defer a new or changed health check that this node cannot run, so that the edit takes no address away.

For example, an edit adds an `exec` check with `onFailure: Release`, and the chart gives no access to systemd.
The check would fail on every member, and none would hold the addresses. `defer` returns the configuration with the
previous version of that check or, if there is none, with this member exempt from it. The check stays in the list,
because members compare their results only if they have the same checks.

This is never worse than before the edit. A check that is already in use is another matter: it may guard against a
wrong owner, so it fails when it can no longer be run.
"""

from __future__ import annotations

import asyncio
import dataclasses
import enum
from collections.abc import Iterable

import msgspec

from vyos_agent.daemon.config.configure_request import AppliedGroups, DesiredCluster
from vyos_agent.daemon.host.hooks import Executor, Hooks
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.kernel import deferred_edits
from vyos_api.agent.node_config import Check, ExecProbe, Group, UnitProbe
from vyos_api.host_units import SCRIPT_HINT
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

READ_S = 1.0
"""How long an edit waits for the directory of the hooks, which may be on a disk that hangs."""


class _Harm(enum.IntEnum):
    """What happens if a check fails on every member."""

    NONE = enum.auto()
    GROUP_KEEPS_MOVING = enum.auto()
    NO_OWNER = enum.auto()

    @classmethod
    def of(cls, check: Check) -> _Harm:
        if check.on_failure == "Release":
            return cls.NO_OWNER
        return cls.GROUP_KEEPS_MOVING if check.when == "Owner" else cls.NONE


@dataclasses.dataclass(frozen=True, slots=True)
class Installation:
    """The parts of the daemon that `exec` and `unit` checks need."""

    hooks: Hooks
    services: HostServices
    executor: Executor

    async def obstacle(self, check: Check) -> Finding | None:
        """Return why a check cannot be run here, whatever its result would be."""
        if isinstance(check.probe, UnitProbe):
            return self.services.obstacle()
        if not isinstance(check.probe, ExecProbe):
            return None
        command = check.probe.command
        try:
            async with asyncio.timeout(READ_S):
                obstacle = await self.hooks.obstacle(command, may_link_to_volume=check.when == "Owner")
        except TimeoutError:
            return Finding(f"{command} cannot be read", "check the disk with the directory of the hooks")
        is_run_by_systemd = self.executor is self.services
        if obstacle is None and is_run_by_systemd and self.services.obstacle():
            return Finding("this daemon has no access to systemd", SCRIPT_HINT)
        return obstacle


async def defer(installation: Installation, desired: DesiredCluster, previous: AppliedGroups) -> DesiredCluster:
    """Return the usable configuration, with a problem for each deferred check."""
    me = desired.core.me
    groups = []
    problems: list[Problem] = []
    for group in desired.core.groups:
        has_run_here = any(old.name == group.name and me in old.members for old in previous.in_use)
        if not has_run_here or me not in group.members:
            groups.append(group)
            continue
        edit = _Edit(installation, me, group, previous)
        checks = tuple([await edit.usable(check) for check in group.checks])
        groups.append(msgspec.structs.replace(group, checks=checks))
        problems += edit.deferred
    if not problems:
        return desired
    return dataclasses.replace(
        desired,
        config=msgspec.structs.replace(desired.config, groups=tuple(groups)),
        core=dataclasses.replace(desired.core, groups=tuple(groups)),
        deferred=(*desired.deferred, *problems),
    )


class _Edit:
    """The difference between the running checks of one group and those in the new spec."""

    def __init__(self, installation: Installation, me: str, group: Group, previous: AppliedGroups) -> None:
        self.deferred: list[Problem] = []
        self._installation = installation
        self._me = me
        self._group = group
        self._in_use = self._my_checks(previous.in_use)
        self._written = self._my_checks(previous.written)

    async def usable(self, check: Check) -> Check:
        """Return the check as written, its previous version, or a version that this member does not run."""
        old = self._in_use.get(check.name)
        if check == old or not check.runs_on(self._me) or _Harm.of(check) is _Harm.NONE:
            return check
        obstacle = await self._installation.obstacle(check)
        if obstacle is None:
            return check
        if old is None:
            self._report(check, obstacle, "the check counts as passed there")
            others = tuple(member for member in self._group.members if member != self._me)
            return msgspec.structs.replace(check, members=others)

        # A deferred check stays deferred even if the old one cannot be run for a moment, as at boot.
        was_deferred = check == self._written.get(check.name)
        if not was_deferred and _Harm.of(old) >= _Harm.of(check) and await self._installation.obstacle(old):
            return check  # the old check is no better
        self._report(check, obstacle, "the check stays as it was")
        return old

    def _my_checks(self, groups: Iterable[Group]) -> dict[str, Check]:
        checks = (check for group in groups if group.name == self._group.name for check in group.checks)
        return {check.name: check for check in checks if check.runs_on(self._me)}

    def _report(self, check: Check, obstacle: Finding, outcome: str) -> None:
        cause = f"{obstacle.fact}, so {outcome}"
        name = f"check {check.name}"
        self.deferred.append(deferred_edits.deferral(self._me, self._group.name, name, cause, obstacle.advice))
