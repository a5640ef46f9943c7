"""What the daemon may ask about the other members, as `Node.members`.

Frames, and therefore the core's tables, identify a member by a hash of its name. The daemon uses the names.
"""

from __future__ import annotations

from vyos_agent.core.groups import Groups
from vyos_agent.core.membership.gaps import GapHistogram
from vyos_agent.core.membership.peer import FOREVER_AGO
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config, MemberId, interface_of, placeholder_name, wire_id
from vyos_agent.core.wire_entries import GroupEntry
from vyos_api.states import State


class MemberDirectory:
    """A read-only view of the peers, by name."""

    def __init__(self, peers: Peers, groups: Groups) -> None:
        self.names: dict[MemberId, str] = {}
        """The name of each member of the configuration, including this one."""
        self._peers = peers
        self._groups = groups
        self._own_digest: dict[str, int] = {}
        self._interfaces: list[str | None] = []

    def configure(self, config: Config) -> None:
        """Apply a configuration. Only `Node` calls this."""
        self.names = {MemberId(wire_id(name)): name for name in config.members}
        self._own_digest = {config.me: config.digest}
        self._interfaces = [interface_of(link) for link in config.interfaces]

    @property
    def alone(self) -> bool:
        """Whether no other living member of the configuration could take this node's groups."""
        return not any(peer.id in self._peers.members and not peer.leaving for peer in self._peers.living())

    @property
    def has_lost_all_peers(self) -> bool:
        """Whether there are other members, and each is dead, has left, or is cut off ([ADOPT-8])."""
        peers = [self._peers.table[member] for member in self._peers.members]
        return bool(peers) and all(peer.leaving or peer.cut_off or not peer.alive for peer in peers)

    def last_heard_ms(self, member: str) -> int | None:
        """Return when the newest valid frame of a member was received; None if this incarnation has received none."""
        peer = self._peers.table.get(MemberId(wire_id(member)))
        return None if peer is None or peer.last_ms == FOREVER_AGO else peer.last_ms

    def has_failed(self, member: str) -> bool:
        """Return whether a member has left because its daemon crashed or hangs, and not because it was stopped."""
        peer = self._peers.table.get(MemberId(wire_id(member)))
        return peer is not None and peer.has_failed

    def followers(self, group: str) -> frozenset[str]:
        """Return the peers that stand by in a group, and name this member as its owner."""
        entries = self._peer_entries(group).items()
        return frozenset(
            name for name, entry in entries if entry.state is State.STANDBY and entry.claim_owner == self._peers.me
        )

    def rivals(self, group: str) -> frozenset[str]:
        """Return the peers that own a group, and are not handing it over."""
        return frozenset(name for name, entry in self._peer_entries(group).items() if entry.state is State.OWNER)

    def _peer_entries(self, group: str) -> dict[str, GroupEntry]:
        return {
            self.names[member]: standing.entry
            for member, standing in self._groups.standings(group).items()
            if member in self.names and not standing.peer.leaving
        }

    def sources(self) -> dict[str, dict[str | None, str]]:
        """Return where the authentic frames of each peer last came from, by interface. The key None is for unicast.

        A living peer that was removed from the configuration is included, because it may still own a group.
        """
        members = self._peers.members.union(peer.id for peer in self._peers.living())
        return {
            self.names.get(member) or placeholder_name(member): self._peers.table[member].sources for member in members
        }

    def unknown_senders(self) -> dict[str, str]:
        """Return the address of each verified, living sender that the configuration does not name ([LIFE-6]).

        The keys are their placeholder names. A sender that is leaving is omitted.
        """
        senders = {}
        for peer in self._peers.living():
            if peer.id not in self.names and not peer.leaving:
                name = placeholder_name(peer.id)
                by_link = (peer.sources[interface] for interface in self._interfaces if interface in peer.sources)
                senders[name] = next(by_link, peer.verified_source) or name
        return senders

    def gaps(self) -> dict[str, GapHistogram]:
        """Return the gaps between the heartbeats of each other member, by name. The values change with each frame."""
        return {self.names[member]: self._peers.table[member].gaps for member in self._peers.members}

    def digests(self) -> dict[str, int]:
        """Return the `Config.digest` of this member, and that in each peer's latest frame; 0 if it has stated none."""
        stated = {
            name: self._peers.table[member].options.digest
            for member, name in self.names.items()
            if member in self._peers.table
        }
        return stated | self._own_digest
