"""Simulate `edge.transport.staged_heartbeats`: which frames one machine sends and receives on simulated LANs.

Which former endpoints are kept, and how frames are sealed for them, is the agent's own code (`Endpoints`, `Former`).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping

from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.core.model import Config, LinkName
from vyos_agent.edge.transport.endpoints import Endpoints
from vyos_agent.edge.transport.staged_heartbeats import FORMER_MAX, Former

PORT = 694
"""It stands for the multicast group, too: a frame reaches those who have the same of both."""


class Transport:
    """Outlives the daemon, as the state directory does."""

    def __init__(self, config: Config) -> None:
        self._endpoints = _endpoints_of(config, PORT)
        self._former: list[Former] = []
        self._count = 0
        self.core = config
        """The core's configuration: its links are those of all endpoints."""

    def apply(self, config: Config, port: int) -> None:
        """Use the endpoints of this configuration, and the former ones while they are needed."""
        new = _endpoints_of(config, port)
        former = self._former
        if not new.reaches(self._endpoints, config.keyring):
            self._count += 1
            former = [Former(self._endpoints, self._count, heartbeats=None), *former]  # type: ignore[arg-type]
        self._former = [f for f in former if not new.reaches(f.endpoints, config.keyring)][:FORMER_MAX]
        self._endpoints = new
        self._number(config)

    def forget(self) -> None:
        """Close the former endpoints, because every member has the new ones."""
        self._former = []
        self.core = dataclasses.replace(self.core, interfaces=self._endpoints.interfaces, former=())

    @property
    def changing(self) -> bool:
        """Whether former endpoints are in use."""
        return bool(self._former)

    @property
    def labels(self) -> dict[LinkName, str]:
        """The core's names of former links, and the interface that each is."""
        ring = self.core.keyring
        found = ((each, link) for each in self._former for link in self._endpoints.lacks(each.endpoints, ring))
        return {each.label(link): link for each, link in found if isinstance(link, str)}

    def out(self, datagrams: Mapping[LinkName, tuple[bytes, ...]]) -> Iterator[tuple[str, int, tuple[bytes, ...]]]:
        """What goes out, by interface and port."""
        for interface in self._endpoints.interfaces:
            if interface in datagrams:
                yield interface, self._endpoints.port, datagrams[interface]
        for each in self._former:
            for link, parts in each.out(datagrams).items():
                yield str(link), each.endpoints.port, parts

    def listens(self, interface: str, port: int) -> bool:
        """Whether a socket is open there."""
        return any(_hears(each, interface, port) for each in (self._endpoints, *(f.endpoints for f in self._former)))

    def taken(self, received: Iterable[tuple[Datagram, int]]) -> tuple[Datagram, ...]:
        """What the core is given of frames, each with the port that it came to."""
        found = []
        for frame, port in received:
            if _hears(self._endpoints, str(frame.interface), port) and not self._is_former(frame.data):
                found.append(frame)
            here = [f for f in self._former if _hears(f.endpoints, str(frame.interface), port)]
            found += [taken for f in here if (taken := f.taken(frame, self.core)) is not None]
        return tuple(found)

    def _is_former(self, data: bytes) -> bool:
        """Whether a frame has the key of former endpoints and not the present one."""
        if not self._former or len(data) < wire.FRAME_MIN:
            return False
        key = self.core.keyring.keys.get(data[5])
        mine = key is not None and wire.opens(data, data[5], key)
        return not mine and any(each.sealed(data) for each in self._former)

    def _number(self, config: Config) -> None:
        self.core = config
        labels = tuple(self.labels)
        if labels:
            self.core = dataclasses.replace(config, interfaces=(*config.interfaces, *labels), former=labels)


def _hears(endpoints: Endpoints, interface: str, port: int) -> bool:
    return port == endpoints.port and interface in endpoints.interfaces


def _endpoints_of(config: Config, port: int) -> Endpoints:
    key_id = config.keyring.send_id
    return Endpoints(
        group="239.251.252.253",
        port=port,
        ttl=1,
        interfaces=tuple(map(str, config.interfaces)),
        nodes={},
        unicast=False,
        key_id=key_id,
        key=config.keyring.keys[key_id],
    )
