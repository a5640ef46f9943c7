"""Track which links of a cluster are up and which can carry heartbeats: its interfaces, and the unicast link.

The core gets a `LinkChanged` for each change, and the status gets the `problems`. A link with a carrier may still be
unable to carry heartbeats, because it has no address or a firewall rejects the frames. The kernel has no event for the
latter, so the states are also reviewed after a frame was sent.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from typing import NamedTuple

from vyos_agent.core.events import LinkChanged
from vyos_agent.core.model import LinkName, interface_of
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.transport.link_check import link_problem, missing_unicast_address, port_problem
from vyos_agent.daemon.transport.staged_heartbeats import StagedHeartbeats
from vyos_api.agent.node_config import LinkProbe
from vyos_api.status.problems import Problem


class _LinkState(NamedTuple):
    event: LinkChanged
    problem: Problem | None = None
    """Why the link cannot carry heartbeats."""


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
        self._reported: dict[LinkName, _LinkState] = {}
        self._is_update_scheduled = False
        self._unsure = True
        """Whether the links must be reviewed after the next frame, even if all sockets accept it."""
        self._heartbeats = heartbeats
        self._on_change = on_change
        self._desired: DesiredCluster | None = None

    def events(self, desired: DesiredCluster) -> list[LinkChanged]:
        """Return the state of every link that this member uses."""
        self._desired = desired
        self._unsure = True
        names = dict.fromkeys([*interfaces(desired), *self._heartbeats.core.interfaces])
        self._reported = {name: self._state(name, desired) for name in names}
        return [state.event for state in self._reported.values()]

    def update(self) -> None:
        """Report every link whose state has changed."""
        self._is_update_scheduled = False
        self._unsure = True
        desired = self._desired
        if desired is None:
            return
        for name, before in list(self._reported.items()):
            state = self._state(name, desired)
            if state != before:
                self._reported[name] = state
                self._on_change(state.event)

    def sent(self) -> None:
        """Review the links after a frame, unless multicast sockets accepted both this frame and the previous one."""
        before = self._unsure
        self._unsure = not self._heartbeats.only_multicast_accepted
        if before or self._unsure:
            self.review()

    def review(self) -> None:
        """Update the links soon, after a frame was sent or an address changed."""
        desired = self._desired
        if desired is None or self._is_update_scheduled:
            return
        if any(self._state(name, desired) != state for name, state in self._reported.items()):
            self._is_update_scheduled = True  # later, because the caller is in the middle of a turn
            asyncio.get_running_loop().call_soon(self.update)

    def problems(self) -> list[Problem]:
        """Return why heartbeat interfaces cannot carry frames."""
        names = self._desired.config.interfaces if self._desired is not None else ()
        states = (self._reported[name] for name in names)
        return [state.problem for state in states if state.problem is not None]

    def port_problems(self) -> Iterator[Problem]:
        """Yield, as notices, the heartbeat interfaces that are ports of a bridge or a bond."""
        if self._desired is None:
            return
        for name in self._desired.config.interfaces:
            link = self._links.get(name)
            if link is not None and link.port_of:
                yield port_problem(self._desired.core.me, name, link.port_of)

    def _state(self, name: LinkName, desired: DesiredCluster) -> _LinkState:
        interface = interface_of(name)
        if interface is None:  # the unicast link
            can_send = self._heartbeats.over(name).unicast_accepted
            return _LinkState(LinkChanged(name, self._unicast_is_up(desired), can_send))

        link = self._links.get(interface)
        mac = link.mac if link is not None else b""
        carries_heartbeats = name in self._heartbeats.core.interfaces or name in desired.config.interfaces
        if not carries_heartbeats:
            return _LinkState(LinkChanged(name, self._is_up(interface), mac=mac))

        problem = self._problem(desired.core.me, name, interface)
        can_send = problem is None
        return _LinkState(LinkChanged(name, self._is_up(interface), can_send, mac), problem)

    def _problem(self, me: str, name: LinkName, interface: str) -> Problem | None:
        link = self._links.get(interface)
        heartbeats = self._heartbeats.over(name)
        group = heartbeats.endpoints.group
        error = heartbeats.send_error(interface)
        if link is None or interface not in heartbeats.endpoints.addresses:
            families = self._addresses.families(link.index) if link else None
            return link_problem(me, interface, link, group=group, families=families, error=error)

        # This interface carries frames by unicast, so the IP version of the multicast group does not matter.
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
    names = set(interfaces(desired))
    for group in desired.core.my_groups:
        names.update(check.probe.interface for check in group.checks if isinstance(check.probe, LinkProbe))
        names.update(obj.interface for obj in group.objects if obj.interface)
    for group in desired.core.groups:
        for uplink in group.uplinks:
            names.update(uplink.names)
    names.update(macvlan.name for macvlan in desired.core.macvlans)
    return names


def interfaces(desired: DesiredCluster) -> tuple[str, ...]:
    """Return every interface that a member uses: those with heartbeats, then those of its groups' addresses."""
    with_addresses = (address.interface for address in desired.core.addresses if address.interface is not None)
    return tuple(dict.fromkeys([*desired.config.interfaces, *with_addresses]))
