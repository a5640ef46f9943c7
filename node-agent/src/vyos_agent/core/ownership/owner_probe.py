"""A standby without an uplink asks the LAN whether a silent owner is really dead ([LINK-9]).

Suppose that somebody works on the standby: its uplink is unplugged, and a new firewall drops the heartbeats. A takeover
would draw all clients from a healthy owner to a router that cannot forward. But if the owner has died, the standby is
better than nothing, because it still routes between the LANs. ARP and neighbor discovery tell the two cases apart.
"""

from __future__ import annotations

from collections.abc import Collection

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import first_on_each_port
from vyos_api.agent.node_config import Address, Group

INTERVAL_MS = 1_000
"""The time between two probes. One takes up to 0.6 s, and costs one packet for each LAN while the owner replies."""
LANS_MAX = 2
"""On how many LANs the owner is asked. The second one helps if the same mistake has cut this member off the first."""


class OwnerProbe:
    """The probes of one vacancy. They go on if the uplink returns, because the owner is then known to be alive."""

    def __init__(self, now: int) -> None:
        self.due_ms = now
        self._addresses: tuple[Address, ...] = ()
        self._is_silent = False

    @property
    def holds_back(self) -> bool:
        """Whether the owner replies, or the first result is still missing."""
        return bool(self._addresses) and not self._is_silent

    def follow(self, group: Group, snap: GroupSnapshot, withheld: Collection[str]) -> None:
        """Choose the first address on each of the first LANs that have a carrier, preferably with heartbeats."""
        # For an address that the owner withholds, a foreign host would reply.
        held = (address for address in group.addresses if address.scoped not in withheld)
        excluded = snap.down | snap.uplinks
        addresses = first_on_each_port(address for address in held if address.interface not in excluded)
        addresses.sort(key=lambda address: address.interface not in snap.node.config.interfaces)
        # If this member may only lack a minor LAN, it is better than an owner that has lost the first one.
        is_uplink_known = bool(snap.uplinks or group.uplinks)
        self._addresses = tuple(addresses[: LANS_MAX if is_uplink_known else 1])

    def ask(self, now: int) -> tuple[Address, ...]:
        """Return the addresses to probe now, and schedule the next probe."""
        if now < self.due_ms:
            return ()
        self.due_ms = now + INTERVAL_MS
        return self._addresses

    def record(self, asked: Collection[Address], taken: Collection[Address]) -> None:
        """Apply the result of a probe, which may be that of another group."""
        if all(address in asked for address in self._addresses):
            self._is_silent = not any(address in taken for address in self._addresses)
