"""The addresses of one group that another owner holds or withholds, according to its frames ([ELECT-18])."""

from __future__ import annotations

from vyos_agent.core.election.ranking import strongest
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING


class PeerAddresses:
    """What the peer with the strongest claim states about the group's addresses.

    A frame identifies an address by its position in the group. So it states nothing if its sender has another
    generation of the configuration, which may list the addresses in a different order.
    """

    def __init__(self) -> None:
        self.held: tuple[Address, ...] = ()
        """The addresses that the peer holds."""
        self.withheld: frozenset[str] | None = None
        """The addresses that the peer must not add yet, by `Address.scoped`; None if no frame states them."""
        self.has_other_generation = False
        """Whether the peer has another generation of the configuration."""

    def update(self, addresses: tuple[Address, ...], snap: GroupSnapshot) -> None:
        """Read the peer's newest frame. `addresses` are those of the group."""
        self.held = ()
        self.withheld = None
        self.has_other_generation = False
        rival = strongest(snap.view.claims)
        owner = snap.view.standings.get(rival.owner) if rival is not None else None
        if owner is None or owner.entry.state not in OWNING:
            return
        if owner.peer.generation != snap.node.config.generation:
            self.has_other_generation = True
            return

        bits = owner.entry.withheld  # bit i stands for the group's address i
        self.withheld = frozenset(address.scoped for i, address in enumerate(addresses) if bits & (1 << i))
        if owner.entry.ready:
            self.held = tuple(address for address in addresses if address.scoped not in self.withheld)
