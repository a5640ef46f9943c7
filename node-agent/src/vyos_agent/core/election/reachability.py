"""Whether this node may assume that silent members are dead.

A member that cannot send heartbeats usually receives none either. It makes no first claim until it can send frames, and
has listened ([ELECT-14]). A link that works again may still be blocked by spanning tree, so a member that had no
working link makes no claim at all until it hears a member ([LINK-4]).

For example, a standby's only cable is pulled, and plugged in again:

    0 s    The carrier is lost. The owner soon looks dead, but a member without any link cannot take over.
    60 s   The carrier returns, but the switch still drops all frames. `may_claim` is false.
    90 s   The switch port opens, and the owner is heard. A claim at 60 s would now be a second owner.

If nobody is heard, the wait ends shortly after initDeadInterval, because the owner may really have died.
"""

from __future__ import annotations

from vyos_agent.core.election.local_health import LocalHealth
from vyos_agent.core.events import Restarted
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import Config

PORT_LATE_MS = 2_000
"""The margin for a spanning tree port to open after its two forward delays. A Linux bridge needs 0.5 s."""
RECLAIM_MS = 1_000
"""How long a sole owner with a working port listens after its restart. A peer replies to its first frame at once."""


class Reachability:
    """Since when this node has been able to send frames, and whether it has heard a member since."""

    def __init__(self, now: int) -> None:
        self.can_send = True
        """Whether the newest frame was accepted for sending."""
        self._listens_since_ms = now
        self._heard_all = False
        """Whether all members have been alive since `_listens_since_ms`."""
        self._mute_since_ms: int | None = None
        self._works = True
        """Whether a heartbeat link can carry a frame."""
        self._carriers = 0
        """The number of heartbeat interfaces with a carrier."""
        self._lost_ms: int | None = None
        """When the last working link failed; None if a member was heard since."""
        self._wait_until_ms = 0
        """The earliest time for a claim after a link has recovered; 0 if claims need not wait."""
        self._had_peers = False
        """Whether a member was living when the links failed. It may have taken over since."""
        self._own_fault = False
        """Whether sending fails although all links have a carrier. A peer's death cannot cause such a fault."""
        self._served_alone: frozenset[str] = frozenset()
        """The groups that this member served without a living peer just before its daemon restarted."""
        self._reclaim_ms = 0

    @property
    def mute(self) -> bool:
        """Whether no heartbeat link can carry a frame now, and no member is alive."""
        return self._mute_since_ms is not None

    def update(self, config: Config, health: LocalHealth, peers: Peers, now: int) -> bool:
        """Record the state of the links and the peers. Returns whether `mute` or `may_claim` has changed."""
        before = self.mute, self.may_claim(now)
        works = not peers.members or (self.can_send and health.carries(config.interfaces))
        if works or peers.living():  # a living member has heard this node, whatever is known about the links
            if self._mute_since_ms is not None and now - self._mute_since_ms >= config.dead_ms:
                self._listens_since_ms = now
                self._heard_all = False
            self._mute_since_ms = None
        elif self._mute_since_ms is None:
            self._mute_since_ms = now
        self._heard_all = self._heard_all or peers.all_members_alive()

        carriers = len([link for link in config.interfaces if isinstance(link, str) and health.up(link)])
        # The kernel accepts unicast frames even without a carrier.
        self._track_outage(works and (carriers > 0 or not peers.members), carriers, config, peers, now)
        self._own_fault = not works and all(map(health.up, config.interfaces))
        return (self.mute, self.may_claim(now)) != before

    def _track_outage(self, works: bool, carriers: int, config: Config, peers: Peers, now: int) -> None:
        """Begin the wait for a blocked switch port when a link recovers, and end it when a member is heard."""
        lost_ms = self._lost_ms
        if lost_ms is not None:
            has_recovered = (works and not self._works) or carriers > self._carriers
            # A flapping link must not extend the wait forever.
            is_flapping = self._wait_until_ms != 0 and now - lost_ms < config.init_dead_ms
            if any(peer.last_ms > lost_ms for peer in peers.table.values()):
                self._lost_ms = None
                self._wait_until_ms = 0
                self._had_peers = False
            elif has_recovered and not is_flapping:
                self._wait_until_ms = now + config.init_dead_ms + PORT_LATE_MS + config.keepalive_ms

        if self._works and not works:
            self._lost_ms = now
            if peers.living():
                self._had_peers = True
        self._works = works
        self._carriers = carriers

    def may_claim(self, now: int) -> bool:
        """Whether this node may claim a group that has no owner ([LINK-4], [LINK-5])."""
        return self._lost_ms is None or (now >= self._wait_until_ms and not self._own_fault)

    def may_resume(self, now: int) -> bool:
        """Whether this node may serve a group again for which it was suspended ([LINK-7])."""
        return not self._had_peers or now >= self._wait_until_ms

    def may_claim_first(self, init_dead_ms: int, now: int) -> bool:
        """Whether this node may claim a group that never had an owner."""
        return not self.mute and (self._heard_all or now >= self._listens_since_ms + init_dead_ms)

    def record_restart(self, restart: Restarted, dead_ms: int, now: int) -> None:
        """Let this node claim these groups soon: no switch port is blocked, and no peer boots with it."""
        self._served_alone = restart.groups
        self._reclaim_ms = now + (min(RECLAIM_MS, dead_ms) if restart.could_receive else dead_ms)

    def forget_restart(self) -> None:
        """Wait as after any other start, because a carrier has changed."""
        self._served_alone = frozenset()

    def reclaimable(self, now: int) -> frozenset[str]:
        """Return the groups for which the short wait after a restart is over ([ADOPT-8])."""
        return self._served_alone if now >= self._reclaim_ms else frozenset()

    def due_ms(self, init_dead_ms: int, now: int) -> list[int]:
        """When `may_claim`, `may_claim_first` or `reclaimable` changes without an event."""
        return [ms for ms in (self._listens_since_ms + init_dead_ms, self._wait_until_ms, self._reclaim_ms) if ms > now]
