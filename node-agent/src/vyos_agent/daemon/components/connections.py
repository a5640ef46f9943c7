"""Configure the sync process to copy the conntrack entries of each group from its owner, and report its state.

The sync process is a child of the daemon, and knows nothing of elections. After each change, `_configure_process` gives
it the whole picture: who owns each group, and how to reach that member. In the other direction, `_review` reads the
process's reports, and passes on to the core which groups are in sync.

Entries normally flow from the owner to the standbys. A *merge* is the exception: a member that loses a group without a
handover, as at the end of a split brain, sends its entries to the new owner, which may lack them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from vyos_agent.core.effects import Decided
from vyos_agent.core.events import Event, InSync, Listing
from vyos_agent.core.model import placeholder_name, wire_id
from vyos_agent.core.report import CoreGroupReport
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice, PeerAddress
from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.uplinks import AddressHistory, Uplinks, ips
from vyos_agent.daemon.host.sync_process import SyncProcess
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.process.clock import now
from vyos_agent.sync_protocol import (
    COPYING,
    MERGE_S,
    ClusterSyncConfig,
    GroupState,
    GroupSyncConfig,
    PeerPath,
    SyncProblem,
)
from vyos_api.agent.node_config import Group, subnets
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import CONNECTIONS_LOST, FailoverEffect, ProblemKind
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import OWNING, Reason
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem

logger = logging.getLogger(__name__)

CATCH_UP_S = 60.0
"""The longest time that a new member reports itself not ready while it waits for conntrack entries."""
LOSS_REPORT_MS = 60_000
"""How long a failed merge is reported. This is long enough to cause a Kubernetes Event, but not an alert."""
LATE = Finding(
    f"it could not pass its conntrack entries to the owner within {MERGE_S:g} s", "see the condition FailoverReady"
)


class _Merge(NamedTuple):
    """A pending transfer of a previous owner's conntrack entries to the new owner (docs/protocol.md [SYNC-11])."""

    until_ms: int
    """The deadline, which also serves as the ID of the request."""
    contested: bool
    """Whether the group had two owners. If it did not, the next owner reports missing conntrack entries itself."""


class _FailedMerge(NamedTuple):
    reported_until_ms: int
    cause: Finding


class ConnectionComponent(Component):
    """The connection sync of one cluster."""

    def __init__(self, member: LocalMember, process: SyncProcess, links: Links, uplinks: Uplinks) -> None:
        self.catching_up = any(group.connection_sync is not None for group in member.desired.core.my_groups)
        """Whether this member has just started, and still waits for its first copy of the conntrack entries."""
        self._member = member
        self._process = process
        self._links = links
        self._uplinks = uplinks
        self._histories: dict[str, AddressHistory] = {}
        self._id = member.desired.core.cluster_id.hex()
        self._owners: dict[str, str | None] = {}
        """The owner of each group whose conntrack entries this member sends or receives."""
        self._definitions: dict[str, GroupSyncConfig] = {}
        self._requested: dict[str, int] = {}
        """The `definition` of each group in the latest configuration for the sync process."""
        self._in_sync: frozenset[str] = frozenset()
        self._listing = False
        """The latest result of `_must_disarm` that the core has got."""
        self._lost: frozenset[str] = frozenset()
        """The groups for which a loss of connections has been logged."""
        self._problems: list[Problem] = []
        self._merges: dict[str, _Merge] = {}
        self._failed_merges: dict[str, _FailedMerge] = {}
        self._catch_up_timer: asyncio.TimerHandle | None = None
        if self.catching_up:
            self._catch_up_timer = asyncio.get_running_loop().call_later(CATCH_UP_S, self._caught_up)
        process.listeners.add(self._review)

    def configure(self) -> list[Event]:
        self._definitions = {group.name: _definition(group) for group in self._member.desired.core.groups}
        self._listing = self._must_disarm()
        return [Listing(self._listing)]

    def observe(self, notice: Notice) -> None:
        if notice is Change.REPORT_POSTPONED:  # the sync process must know of a claim before clients use the addresses
            self._configure_process()
        elif isinstance(notice, Change):
            self._configure_process()
            self._review()
        elif isinstance(notice, Decided) and notice.group in self._owners:
            if notice.after in OWNING:
                self._merges.pop(notice.group, None)
            elif notice.before in OWNING and notice.reason is not Reason.HANDED_OVER:
                until_ms = now() + round(MERGE_S * 1000)
                self._merges[notice.group] = _Merge(until_ms, contested=notice.reason is Reason.SETTLED)

    def problems(self) -> list[Problem]:
        return self._problems

    def states(self) -> dict[str, GroupState]:
        """Return the latest report on each group that has connection sync."""
        return {name: self._state(name) or GroupState((self._id, name), owner) for name, owner in self._owners.items()}

    async def close(self, *, keep: bool) -> None:
        if self._catch_up_timer is not None:
            self._catch_up_timer.cancel()
        self._owners = {}
        self._process.listeners.discard(self._review)
        self._process.forget(self._id)

    def _configure_process(self) -> None:
        desired = self._member.desired
        peers = self._member.peer_addresses()
        with_uplinks = (group.name for group in desired.core.groups if group.uplinks)
        self._histories = {name: self._histories.get(name, AddressHistory()) for name in with_uplinks}

        needs_reports = any(group.is_gateway for group in desired.core.groups)
        reports = {group.name: group for group in self._member.node.report().groups} if needs_reports else {}
        groups = tuple(self._group(group, reports.get(group.name), peers) for group in desired.core.groups)
        self._owners = {group.name: group.owner for group in groups if group.members}
        self._requested = {group.name: group.definition for group in groups if group.members}

        sending_key_first = sorted(desired.keys.keys, key=lambda key: key.use != "send")
        sync_config = ClusterSyncConfig(
            id=self._id,
            node=desired.core.me,
            port=desired.config.port,
            keys=tuple(key.secret for key in sending_key_first),
            peers=tuple(peer.address for peer in peers),
            groups=groups,
            interfaces=tuple(map(self._links.kernel_name, desired.config.interfaces)),
            fast_takeover=bool(desired.config.fast_takeover_ms),
            has_gateway=any(group.is_gateway for group in desired.core.my_groups),
            ignored_chains=desired.config.ignored_chains,
        )
        self._process.configure(desired.config.cluster, sync_config)

        before = self._lost
        self._lost = frozenset(name for name, group in reports.items() if group.connections_lost)
        for name in self._lost - before:
            self._log(name).warning("connections may be lost, because this member was not in sync")

    def _group(self, group: Group, report: CoreGroupReport | None, peers: Sequence[PeerAddress]) -> GroupSyncConfig:
        """Return a group's settings for the sync process. They have `members` only if its entries are copied."""
        sync = group.connection_sync
        sync_config = msgspec.structs.replace(
            self._definitions[group.name],
            interfaces=tuple(map(self._links.kernel_name, self._definitions[group.name].interfaces)),
            held=tuple(address.ip for address in report.addresses) if report else (),
            has_routes=report is not None and bool(group.objects),
        )
        if group.uplinks and report is not None:
            sync_config = self._with_uplinks(sync_config, group, report)
        if sync is None or report is None:  # a member removed from the group has a report while it is still the owner
            return sync_config

        owner = self._member.desired.core.me if report.state in OWNING else report.owner
        paths = []
        for peer in peers:
            if peer.member == owner and peer.source is not None and sync.interface in (None, peer.interface):
                link = self._links.get(peer.interface)
                is_doubted = peer.interface in self._member.node.doubted_links
                paths.append(PeerPath(peer.address, peer.source, link.index if link else 0, is_doubted))

        previous = self._owners.get(group.name)
        if previous is not None and owner == placeholder_name(wire_id(previous)):
            owner = previous  # it was removed from the spec, and its stream must go on until it has handed over
        merge = self._merges[group.name].until_ms if group.name in self._merges else 0
        lacking = report.connections_lost or report.reason is Reason.FIRST_CLAIM
        return msgspec.structs.replace(
            sync_config,
            members=group.members,
            owner=owner,
            owner_alias=placeholder_name(wire_id(owner)) if owner else None,
            epoch=report.epoch,
            paths=tuple(paths),
            merge=merge,
            without_copy=lacking if report.state in OWNING else self.catching_up,
        )

    def _with_uplinks(self, sync_config: GroupSyncConfig, group: Group, report: CoreGroupReport) -> GroupSyncConfig:
        """Return `sync_config` with the addresses that the provider has assigned to the owner ([UPLINK-2])."""
        history = self._histories[group.name]
        held = self._uplinks.addresses(group) if report.state in OWNING else {}
        owner_profile = profile.Codec(group).decode(report.profiles.get(report.owner or "", b""))
        history.update(group, owner_profile.uplink_addresses if owner_profile else held)
        return msgspec.structs.replace(
            sync_config,
            addresses=sync_config.addresses + history.current,
            held=sync_config.held + ips(held),
            replaced=history.replaced,
            uplinks=tuple(self._links.kernel_name(name) for uplink in group.uplinks for name in uplink.names),
            has_routes=True,
        )

    def _state(self, name: str) -> GroupState | None:
        """Return the sync process's report on a group, or None if there is no report for the current owner.

        After an edit of the group's addresses or networks, the process ends its stream and asks for a new copy. Its
        report from before that edit must not let a move begin, which would then end without a copy.
        """
        state = self._process.states.get((self._id, name))
        if state is None or state.owner != self._owners[name]:
            return None
        if state.in_sync and state.definition != self._requested[name]:
            outdated = SyncProblem(FailoverReason.NOT_IN_SYNC, FailoverEffect.LOSES_CONNECTIONS, COPYING)
            return msgspec.structs.replace(state, in_sync=False, problems=(*state.problems, outdated))
        return state

    def _end_merges(self) -> None:
        """Forget the merges that have a result or have missed their deadline, and keep the failures for the status."""
        self._failed_merges = {
            name: failure for name, failure in self._failed_merges.items() if now() < failure.reported_until_ms
        }
        for name, merge in list(self._merges.items()):
            state = self._process.states.get((self._id, name))
            problem: Finding | None = LATE  # unless the process has a result for this merge, which is None for success
            if state and state.merged.merge == merge.until_ms:
                problem = state.merged.problem
            if problem != LATE or now() >= merge.until_ms:
                del self._merges[name]
                self._configure_process()
                if problem and merge.contested:
                    self._failed_merges[name] = _FailedMerge(now() + LOSS_REPORT_MS, problem)

    def _must_disarm(self) -> bool:
        """Return whether a conntrack dump for any cluster disarms the fast takeover (docs/protocol.md [SYNC-17])."""
        return self._process.listing and bool(self._member.desired.config.fast_takeover_ms)

    def _review(self) -> None:
        """Pass the sync process's latest reports on to the core, the status and the log."""
        must_disarm = self._must_disarm()
        if must_disarm != self._listing:
            self._listing = must_disarm
            self._member.turn(Listing(must_disarm))

        self._end_merges()
        in_sync = frozenset(name for name in self._owners if (state := self._state(name)) and state.in_sync)
        self._update_problems()

        for name in in_sync - self._in_sync:
            self._log(name).info("in sync with %s", self._owners[name])
        core = self._member.desired.core
        synced = (group.name for group in core.my_groups if group.connection_sync is not None)
        if self.catching_up and all(name in in_sync or self._owners.get(name) == core.me for name in synced):
            self._caught_up()
        if in_sync != self._in_sync:
            self._in_sync = in_sync
            self._member.turn(InSync(in_sync))

    def _update_problems(self) -> None:
        before = self._problems
        self._problems = list(self._find_problems())
        if before != self._problems:
            self._member.problems_changed()

    def _caught_up(self) -> None:
        self.catching_up = False
        self._member.problems_changed()

    def _find_problems(self) -> Iterator[Problem]:
        """Yield the problems of the sync process, and those that it has observed, with their groups."""
        core = self._member.desired.core
        observed = list[tuple[str, SyncProblem]]()
        if self._owners and self._process.problem:
            ended = SyncProblem(FailoverReason.NOT_RUNNING, FailoverEffect.LOSES_CONNECTIONS, self._process.problem)
            observed.append(("", ended))
        for name in self._owners:
            if state := self._state(name):
                observed += ((name, problem) for problem in state.problems)
        for name, (_, cause) in self._failed_merges.items():
            fact = f"connections may have been lost when another owner replaced this one, because {cause.fact}"
            observed.append((name, SyncProblem(CONNECTIONS_LOST, FailoverEffect.NONE, Finding(fact, cause.advice))))
        for group, problem in observed:
            yield Problem(
                kind=ProblemKind.CONNECTIONS,
                name="",
                state=problem.reason,
                group=group,
                effect=problem.effect,
                fact=f"connection sync on {core.me}: {problem.finding.fact}",
                advice=problem.finding.advice,
            )

    def _log(self, group: str) -> ClusterLogger:
        return ClusterLogger(logger, f"{self._member.desired.config.cluster}/{group}")


def _definition(group: Group) -> GroupSyncConfig:
    """Return the part of a group's configuration for the sync process that does not depend on who owns it."""
    interfaces = {name for address in group.addresses for name in (address.interface, address.device) if name}
    return GroupSyncConfig(
        group.name,
        tuple(address.ip for address in group.addresses),
        group.connection_sync.networks if group.connection_sync else (),
        subnets=subnets(group.addresses),
        interfaces=tuple(sorted(interfaces)),
    )
