"""The links of a machine, and the addresses that its administrator configured."""

from __future__ import annotations

from collections.abc import Callable

from sim.machine.transport import Transport
from vyos_agent.core import events
from vyos_agent.core.model import LinkName


class Surroundings:
    """The environment of one machine. It does not change when the daemon restarts."""

    def __init__(self, feed: Callable[[events.Event], None], transport: Transport) -> None:
        self._feed = feed
        self.transport = transport
        self.links: dict[str, bool] = {}
        """Whether the interface has a carrier, by interface."""
        self.mute: set[str] = set()
        """Interfaces that are up but cannot send heartbeats."""
        self.occupied: set[str] = set()
        """Shared addresses of the cluster that are configured permanently on this machine."""

    def set_link(self, interface: str, up: bool) -> None:
        """Set or remove the carrier of an interface."""
        self.links[interface] = up
        self._tell(interface)

    def set_mute(self, interface: str, mute: bool) -> None:
        """Remove or restore the interface's address of the multicast group's family."""
        (self.mute.add if mute else self.mute.discard)(interface)
        self._tell(interface)

    def occupy(self, *addresses: str) -> None:
        """Set which shared addresses of the cluster are configured permanently here."""
        self.occupied = set(addresses)
        self._feed(events.Occupied(frozenset(addresses)))

    def initial_events(self) -> list[events.Event]:
        """Return the events that the daemon gets at its start."""
        found: list[events.Event] = [self._link(name) for name in dict.fromkeys((*self.links, *sorted(self.mute)))]
        found += self.former_links()
        return [*found, events.Occupied(frozenset(self.occupied))] if self.occupied else found

    def former_links(self) -> list[events.Event]:
        """Return the state of each former link."""
        return [self._link(interface, label) for label, interface in self.transport.labels.items()]

    def _tell(self, interface: str) -> None:
        self._feed(self._link(interface))
        for label, link in self.transport.labels.items():
            if link == interface:
                self._feed(self._link(interface, label))

    def _link(self, interface: str, label: LinkName | None = None) -> events.LinkChanged:
        """`label`: the core's name of a former link."""
        carries = False if interface in self.mute else None
        return events.LinkChanged(label or interface, self.links.get(interface, True), carries)
