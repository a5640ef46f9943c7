"""Record which groups this member serves alone, and report them to the core after a short restart ([ADOPT-8]).

A daemon that starts and hears no peer normally waits for initDeadInterval before it claims a group. If its peers were
already dead before the restart, that wait only prolongs the outage. So a *sole owner* keeps a record on disk.
"""

from __future__ import annotations

import asyncio

from vyos_agent.core.events import Restarted
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.process.clock import uptime_ms
from vyos_agent.daemon.sole_ownership import SoleOwnership
from vyos_agent.daemon.state_store import StateStore
from vyos_api.states import OWNING, Reason, State

REFRESH_S = 10.0
"""How often a sole owner writes its record, because a daemon that is killed cannot say when it ended. That leaves 20 s
of the default initDeadInterval for its restart."""


class RestartComponent(Component):
    """The state file of a sole owner. Nothing is written while a peer is alive."""

    def __init__(self, member: LocalMember, links: Links, state: StateStore, boot_id: str) -> None:
        self._member = member
        self._links = links
        self._state = state
        self._boot_id = boot_id
        self._is_starting = True
        self._groups: frozenset[str] = frozenset()
        self._could_receive = False
        self._timer: asyncio.TimerHandle | None = None

    def configure(self) -> list[Restarted]:
        core = self._member.desired.core
        saved = self._state.sole_ownership(core.cluster_id) if self._is_starting else None
        self._is_starting = False
        if saved is None or not saved.is_continued_by(self._present(), core.init_dead_ms):
            return []
        self._groups = saved.groups
        return [Restarted(saved.groups, saved.could_receive)]

    def observe(self, notice: Notice) -> None:
        if notice is not Change.REPORT:
            return
        node = self._member.node
        self._could_receive = node.can_receive
        reports = node.report().groups if node.members.has_lost_all_peers else ()
        groups = frozenset(group.name for group in reports if group.state in OWNING)
        # A release on the way out is no end of the service.
        groups |= self._groups.intersection(group.name for group in reports if group.reason is Reason.LEAVING)
        if not groups and any(group.state is State.LISTENING for group in reports):
            return  # the previous run's record still applies, if this one is restarted too

        must_start_refreshing = bool(groups) and self._timer is None
        if groups != self._groups or must_start_refreshing:
            self._groups = groups
            self._save()

    async def close(self, *, keep: bool) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._state.save_sole_ownership(self._member.desired.core.cluster_id, self._present())

    def _save(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(REFRESH_S, self._save) if self._groups else None
        self._could_receive = self._member.node.can_receive
        self._state.save_sole_ownership(self._member.desired.core.cluster_id, self._present() if self._groups else None)

    def _present(self) -> SoleOwnership:
        """Return the record as of now. Its carrier counts show the next run whether a link was down in between."""
        desired = self._member.desired
        names = {*desired.config.interfaces, *(address.interface for address in desired.core.addresses)}
        links = filter(None, map(self._links.get, names))
        carriers = {link.name: (link.index, link.details.carrier_changes) for link in links}
        return SoleOwnership(desired.uid, self._groups, self._boot_id, uptime_ms(), carriers, self._could_receive)
