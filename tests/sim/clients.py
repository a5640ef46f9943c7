"""Clients of the shared addresses. Each is an ARP cache that keeps the last answer.

A client receives announcements and sometimes sends an ARP request. All holders then answer, and the last answer stays.
One kind of client receives everything on the shared LAN. The other is connected to one router, and receives only what
this router can receive.
"""

from __future__ import annotations

import dataclasses
import random
import typing
from collections.abc import Iterable

from vyos_api.agent.node_config import Address

if typing.TYPE_CHECKING:
    from sim.world import World


@dataclasses.dataclass(slots=True)
class Client:
    """A client. `attached` is the host to which it is connected; None: it receives everything."""

    name: str
    attached: str | None = None
    cache: dict[Address, str] = dataclasses.field(default_factory=dict)


class Clients:
    def __init__(self, world: World, seed: int | str, attached: Iterable[str]) -> None:
        self._world = world
        self._rng = random.Random(f"clients {seed}")
        self.all = [Client("everywhere"), *(Client(f"beside {name}", name) for name in attached)]
        self.flips: list[tuple[int, str, Address, str, str]] = []
        """(time, client, address, old host, new host) of each cache change since the last check of the invariants."""

    def announced(self, host: str, addresses: Iterable[Address]) -> None:
        """Update the caches after a gratuitous ARP pair or an unsolicited neighbour advertisement."""
        for client in self.all:
            if self._hears(client, host):
                for address in addresses:
                    self._learn(client, address, host)

    def changed(self, address: Address) -> None:
        """Let each client send two ARP requests shortly after the holders of an address changed."""
        for client in self.all:
            for wait_ms in (self._rng.randint(0, 100), self._rng.randint(100, 3_000)):
                self._world.at(self._world.now + wait_ms, lambda c=client: self.probe(c, address))  # type: ignore[misc]

    def probe(self, client: Client, address: Address) -> None:
        """Send an ARP request. All holders of the address answer, in random order."""
        answers = [h for h in self._world.holders(address) if self._hears(client, h)]
        if answers:
            self._learn(client, address, self._rng.choice(sorted(answers)))

    def _hears(self, client: Client, host: str) -> bool:
        return client.attached in (None, host) or (host, client.attached) not in self._world.network.cut

    def _learn(self, client: Client, address: Address, host: str) -> None:
        old = client.cache.get(address)
        client.cache[address] = host
        if old is not None and old != host:
            self._world.changed()
            self.flips.append((self._world.now, client.name, address, old, host))
