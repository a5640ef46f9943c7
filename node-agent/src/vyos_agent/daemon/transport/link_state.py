"""Track which links of a cluster are up and which can carry heartbeats: its interfaces, and the unicast link."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from vyos_agent.core.events import LinkChanged
from vyos_agent.core.model import LinkName, interface_of
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.transport.link_check import link_problem, missing_unicast_address
from vyos_agent.daemon.transport.staged_heartbeats import StagedHeartbeats
from vyos_api.agent.control_protocol import Problem
from vyos_api.agent.node_config import LinkProbe


class LinkStates:
    """The link states of one cluster. Call `events` after a new configuration, and `update` after a link event."""

    def __init__(
        self,
        links: Links,
        addresses: NodeAddresses,
        heartbeats: StagedHeartbeats,
        on_change: Callable[[LinkChanged], None],
    ) -> None:
        self._links = links
        self._addresses = addresses
        self._reported: dict[LinkName, tuple[LinkChanged, Problem | None]] = {}
        self._soon = False
        self._unsure = True
        self._heartbeats = heartbeats
        self._on_change = on_change
        self._desired: DesiredCluster | None = None

    def events(self, desired: DesiredCluster) -> list[LinkChanged]:
        """Return the state of every link that this member uses."""
        self._desired = desired
        self._unsure = True
        names = dict.fromkeys([*interfaces(desired), *self._heartbeats.core.interfaces])
        self._reported = {name: self._state(name, desired) for name in names}
        return [event for event, _ in self._reported.values()]

    def update(self) -> None:
        """Report every link whose state has changed."""
        self._soon = False
        self._unsure = True
        desired = self._desired
        if desired is None:
            return
        for name, before in list(self._reported.items()):
            state = self._state(name, desired)
            if state != before:
                self._reported[name] = state
                self._on_change(state[0])

    def sent(self) -> None:
        """Review the links after a frame, unless multicast sockets accepted both this frame and the previous one."""
        before = self._unsure
        self._unsure = not self._heartbeats.only_multicast_accepted
        if before or self._unsure:
            self.review()

    def review(self) -> None:
        """Update the links soon, after a frame was sent or an address changed."""
        desired = self._desired
        if desired is None or self._soon:
            return
        if any(self._state(name, desired) != state for name, state in self._reported.items()):
            self._soon = True  # later, because the caller is in the middle of a turn
            asyncio.get_running_loop().call_soon(self.update)

    def problems(self) -> list[Problem]:
        """Return why heartbeat interfaces cannot carry frames."""
        names = self._desired.config.interfaces if self._desired is not None else ()
        return [why for name in names if (why := self._reported[name][1]) is not None]

    def _state(self, name: LinkName, desired: DesiredCluster) -> tuple[LinkChanged, Problem | None]:
        """Return the state for the core, and why the link cannot carry heartbeats."""
        interface = interface_of(name)
        if interface is None:
            return LinkChanged(name, self._unicast_is_up(desired), self._heartbeats.over(name).unicast_accepted), None
        mac = link.mac if (link := self._links.get(interface)) is not None else b""
        if name not in (*self._heartbeats.core.interfaces, *desired.config.interfaces):
            return LinkChanged(name, self._is_up(interface), mac=mac), None
        why = self._problem(desired.core.me, name, interface)
        return LinkChanged(name, self._is_up(interface), why is None, mac), why

    def _problem(self, me: str, name: LinkName, interface: str) -> Problem | None:
        link = self._links.get(interface)
        heartbeats = self._heartbeats.over(name)
        group = heartbeats.endpoints.group
        error = heartbeats.send_error(interface)
        if link is None or interface not in heartbeats.endpoints.addresses:
            families = self._addresses.families(link.index) if link else None
            return link_problem(me, interface, link, group=group, families=families, error=error)
        own = heartbeats.unicast_address(interface)
        if link.up and own is not None and not self._addresses.has(own):
            return missing_unicast_address(me, interface, own)
        return link_problem(me, interface, link, group=group, families=None, error=error)

    def scope(self) -> int:
        """Return the interface for link-local monitors: the first one that carries heartbeats."""
        link = self._links.get(self._desired.config.interfaces[0]) if self._desired is not None else None
        return link.index if link is not None else 0

    def close(self) -> None:
        """Stop reporting link changes."""
        self._desired = None

    def _is_up(self, name: str) -> bool:
        link = self._links.get(name)
        return link is not None and link.up

    def _unicast_is_up(self, desired: DesiredCluster) -> bool:
        """Return whether unicast frames arrive, over any interface, or a heartbeat interface has a carrier."""
        heard_ms = self._heartbeats.unicast_heard_ms
        lately = heard_ms is not None and now() - heard_ms < desired.core.dead_ms
        return lately or any(self._is_up(name) for name in desired.config.interfaces)


def watched(desired: DesiredCluster) -> set[str]:
    """Return the interfaces that a member uses, those that its checks and routes name, and its macvlans."""
    groups = desired.core.my_groups
    checked = (c.probe.interface for g in groups for c in g.checks if isinstance(c.probe, LinkProbe))
    routed = (o.interface for g in groups for o in g.objects if o.interface)
    uplinks = (name for g in desired.core.groups for uplink in g.uplinks for name in uplink.names)
    return {*interfaces(desired), *checked, *routed, *uplinks, *(macvlan.name for macvlan in desired.core.macvlans)}


def interfaces(desired: DesiredCluster) -> tuple[str, ...]:
    """Return every interface that a member uses: those with heartbeats, then those of its groups' addresses."""
    with_addresses = (address.interface for address in desired.core.addresses if address.interface is not None)
    return tuple(dict.fromkeys([*desired.config.interfaces, *with_addresses]))
