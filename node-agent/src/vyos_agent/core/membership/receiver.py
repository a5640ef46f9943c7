"""The receiving side of the heartbeat: from a datagram to an update of `Peers`.

`Node` passes each datagram in. A frame only updates what is known, and may schedule a reply. Decisions about groups
follow when all queued frames are processed.
"""

from __future__ import annotations

import collections

from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.membership.send_schedule import SendSchedule
from vyos_agent.core.model import Config, Drop, Ending, MemberId, interface_of

_UNKNOWN_LINK = -1
"""The number of a link that the configuration lacks. It matches the link number of no frame."""


class HeartbeatReceiver:
    """Verifies datagrams, counts those that are dropped, and notices when this node must not go on."""

    def __init__(self, peers: Peers, schedule: SendSchedule) -> None:
        self.drops: collections.Counter[Drop] = collections.Counter()
        self.ending: Ending | None = None
        """Set once a frame shows that this node was rolled back, or must give way to another one with its name."""
        self._peers = peers
        self._schedule = schedule

    def receive(self, datagram: Datagram, config: Config, *, settled: bool, voting: bool) -> bool:
        """Process one datagram. Returns whether the node's report has changed.

        `settled` means that this node has finished listening after its start. `voting` means that the members vote.
        """
        frame = wire.unseal(datagram.data, config.cluster_id, config.keyring)
        if isinstance(frame, Drop):
            self.drops[frame] += 1 + datagram.copies
            return False
        if datagram.copies:
            self.drops[Drop.OLD] += datagram.copies

        peer = self._peers.table.get(frame.sender)
        newest = peer.newest if peer else 0
        link = config.interfaces.index(datagram.interface) if datagram.interface in config.interfaces else _UNKNOWN_LINK
        before = self._liveness(frame.sender)
        drop = self._peers.take(frame, datagram.at_ms, link, dead_ms=config.dead_ms)
        liveness_changed = self._liveness(frame.sender) != before

        source_changed = False
        if drop is None:
            if liveness_changed:
                self._peers.table[frame.sender].verified_source = datagram.source
            if frame.link == link:
                source_changed = self._record_source(frame.sender, datagram)
            if frame.reply_requested or liveness_changed:
                self._schedule.request_reply(datagram.at_ms)
            if frame.sequence > newest and not voting and self._joins_peer(frame, config, datagram.at_ms):
                self._schedule.send_by(datagram.at_ms)
        else:
            self._record_drop(drop, datagram.at_ms)

        # Of two nodes with one name, the one that has finished listening stays. The higher incarnation breaks a tie.
        duplicate = self._peers.duplicate
        if duplicate is not None and (duplicate.settled, duplicate.incarnation) > (settled, self._peers.incarnation):
            self.ending = Ending.TWIN
        return liveness_changed or source_changed

    def _liveness(self, member: MemberId) -> object:
        """Return a value that changes when a member comes alive, restarts, or begins to leave."""
        peer = self._peers.table.get(member)
        return (peer.alive, peer.life.incarnation, peer.leaving) if peer else None

    def _record_source(self, sender: MemberId, datagram: Datagram) -> bool:
        """Record the IP address from which a peer sends on an interface. Returns whether it is new."""
        peer = self._peers.table[sender]
        interface = interface_of(datagram.interface)
        if peer.sources.get(interface, "") == datagram.source:
            return False
        peer.sources[interface] = datagram.source
        return True

    def _record_drop(self, drop: Drop, at_ms: int) -> None:
        self.drops[drop] += 1
        if drop in (Drop.UNPROVED, Drop.OWN_NAME):
            # To prove that it is no replay, the sender needs a fresh frame that it can acknowledge.
            self._schedule.request_reply(at_ms)
        if drop is Drop.NEVER_SENT:
            self.ending = Ending.ROLLED_BACK

    def _joins_peer(self, frame: wire.Frame, config: Config, at_ms: int) -> bool:
        """Whether to send the next heartbeat right after this frame of the only peer, to save a wake-up ([SEND-6])."""
        if len(self._peers.members) != 1 or config.former:
            return False
        half_ms = config.keepalive_ms // 2
        # Ignore a frame that the peer sent right after this node's frame, or both would send once per round trip.
        return at_ms - self._schedule.last_ms > half_ms and all(entry.age_ms > half_ms for entry in frame.peers)
