"""Report the members that run another configuration. Without Kubernetes, each member reads its own file."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import AWAY
from vyos_api.status.problems import DIFFERS_MS, Problem


class ConfigurationComponent(Component):
    """Compares this member's `Config.digest` with the owner's or, on the owner, with each peer's ([SKEW-14])."""

    def __init__(self, member: LocalMember) -> None:
        self._member = member
        self._digests: dict[str, int] = {}
        """The latest digest of each member, including this one; 0 if it is not known."""
        self._other_checks: set[tuple[str, str]] = set()
        """The groups and peers with other monitors or checks. Their results cannot be compared, so a failure moves
        nothing. The digest covers them only for gateways."""
        self._timer: asyncio.TimerHandle | None = None
        """Runs for DIFFERS_MS after a digest has changed, or other checks have appeared."""

    def observe(self, notice: Notice) -> None:
        if notice is not Change.REPORT:
            return
        node = self._member.node
        before = self._digests
        stated = node.members.digests()
        self._digests = {name: stated.get(name) or before.get(name, 0) for name in node.config.members}
        was_edited = any(before.get(name) and before[name] != digest for name, digest in self._digests.items())
        known = self._other_checks
        gateways = {group.name for group in node.config.groups if group.is_gateway}
        groups = (group for group in node.report().groups if group.name not in gateways)
        self._other_checks = {(group.name, peer) for group in groups for peer in group.with_other_checks}
        if was_edited or not self._other_checks <= known:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = asyncio.get_running_loop().call_later(DIFFERS_MS / 1000, self._end_grace)

    def problems(self) -> Iterator[Problem]:
        core = self._member.node.config
        differing = {name for name, digest in self._digests.items() if digest not in (0, self._digests.get(core.me))}
        if not (differing or self._other_checks) or self._timer is not None:
            return

        report = self._member.node.report()
        away = {peer.name for peer in report.peers if peer.state in AWAY}
        owners = {group.name: group.owner for group in report.groups if group.owner not in (None, core.me)}
        for group in core.my_groups:
            compared = [owners[group.name]] if group.name in owners else group.members
            with_other_checks = {peer for name, peer in self._other_checks if name == group.name}
            for peer in sorted((differing | with_other_checks).intersection(compared) - away):
                yield Problem(
                    kind=ProblemKind.GATEWAY,
                    name=peer,
                    state=FailoverReason.CONFIGURATION_DIFFERS,
                    group=group.name,
                    member=peer if self._member.owns(group.name) else "",
                    effect=FailoverEffect.RISKS_OUTAGE,  # the owner's configuration may be the wrong one
                    fact=f"{' and '.join(sorted((core.me, peer)))} run different members, shared addresses, host "
                    "services, routes, uplinks, monitors or checks",
                    advice="apply the same manifest, and see whether one of them defers an edit",
                )

    async def close(self, *, keep: bool) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _end_grace(self) -> None:
        self._timer = None
        self._member.problems_changed()
