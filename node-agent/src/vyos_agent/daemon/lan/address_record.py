"""What a member remembers across a reboot, so that a reboot is no first use (docs/protocol.md [ELECT-22]). Pure.

Before a cluster uses an address for the first time, it asks the LAN, and leaves the address to any host that replies.
Once the cluster has held the address, a stranger's reply must no longer keep it down. A reply then counts only if it
may come from a member whose heartbeats do not arrive.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from vyos_agent.core.model import Config
from vyos_agent.core.report import NodeReport
from vyos_agent.core.wire_options import MACS_MAX
from vyos_api.agent.node_config import Address


class AddressRecord(msgspec.Struct, frozen=True):
    """The addresses that one cluster has held, and the MAC addresses of its members. This is a state file."""

    uid: str
    """The cluster's UID. Another cluster of the same name has no right to the addresses."""
    held: frozenset[str] = frozenset()
    """The configured addresses that any member has held, by `Address.scoped`."""
    macs: dict[str, tuple[bytes, ...]] = {}
    """The MAC addresses that each other member has last stated."""
    unmarked: frozenset[tuple[int, str, int]] = frozenset()
    """The interface index, IP and prefix of each address that this node holds in a kernel that stores no mark."""

    def updated(self, config: Config, report: NodeReport) -> AddressRecord:
        """Return this record with what the report shows, and without what is no longer configured."""
        held = {address.scoped for group in report.groups for address in (*group.addresses, *group.held_by_peer)}
        # An interface may be missing just after a boot, so a link-local address may lack its zone.
        configured = {address.ip for address in config.addresses}
        kept = frozenset(scoped for scoped in held | self.held if scoped.partition("%")[0] in configured)
        macs = {peer.name: peer.macs or self.macs.get(peer.name, ()) for peer in report.peers}
        return AddressRecord(self.uid, kept, macs, self.unmarked)

    def yields_to(self, address: Address, mac: bytes, unheard: Collection[str]) -> bool:
        """Return whether a reply from `mac` keeps this member from adding an address.

        An address that the cluster has held is left only to one of the `unheard` members, which may be its owner.
        """
        if address.scoped not in self.held:
            return True
        return any(self.may_have(member, mac) or mac.hex(":") == address.mac for member in unheard)

    def may_have(self, member: str, mac: bytes) -> bool:
        """Return whether a member has stated this MAC address, or not all of its own are known."""
        known = self.macs.get(member, ())
        is_complete = 0 < len(known) < MACS_MAX  # a frame has no room for more, so a full list may be cut off
        return mac in known or not is_complete
