"""The sending side of the heartbeat: when a frame is due, and whether it requests a reply.

`Node` calls `frame_if_due` in each turn, after its decisions. Every frame states this member's whole state, so one
frame serves all of these reasons at once:

    periodic  the keepalive interval is over; it is shorter during a handover and after a fast takeover
    news      the peers must learn of a change at once ([SEND-2])
    reply     a peer has asked for a frame, or something must be relayed; replies are rate-limited
    request   a peer is late or misses pings, and gets a chance to show that it is alive ([LIFE-11])

After an edit of the heartbeat links, there are also test frames, which use only the new links (see `PathChange`).
"""

from __future__ import annotations

from vyos_agent.core import frame_builder, wire
from vyos_agent.core.cut_off import CutOff
from vyos_agent.core.effects import Send
from vyos_agent.core.fast_takeover import CLAIM_GAP_MS, FastTakeoverMachine
from vyos_agent.core.groups import Groups
from vyos_agent.core.lifecycle import GracefulLeave, StallGuard
from vyos_agent.core.membership import late_peers
from vyos_agent.core.membership.path_change import PathChange
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.membership.send_schedule import SendSchedule
from vyos_agent.core.model import Config
from vyos_agent.core.ownership.handover import RESEND_MS
from vyos_agent.core.ports import unused_claims
from vyos_agent.core.ports.ports import Ports
from vyos_agent.core.quorum_rule import QuorumRule
from vyos_agent.core.wire_entries import NodeOptions

SEQUENCE_MAX = wire.LOW_32 - 256
"""The number of frames after which a node restarts with a new incarnation (16 months at 100 frames a second). Peer
lists contain only the low half of a sequence number, so a replay from before an overflow would count as fresh."""


class HeartbeatSender:
    """Makes the frames of one node. Its arguments are the parts of the node that have a say in a frame."""

    def __init__(
        self,
        config: Config,
        schedule: SendSchedule,
        peers: Peers,
        groups: Groups,
        ports: Ports,
        cut_off: CutOff,
        quorum: QuorumRule,
        fast_takeover: FastTakeoverMachine,
        stall_guard: StallGuard,
        graceful_leave: GracefulLeave,
    ) -> None:
        self._config = config
        self._schedule = schedule
        self._peers = peers
        self._groups = groups
        self._ports = ports
        self._cut_off = cut_off
        self._quorum = quorum
        self._fast_takeover = fast_takeover
        self._stall_guard = stall_guard
        self._graceful_leave = graceful_leave

        self.path_change = PathChange()
        self.macs: tuple[bytes, ...] = ()
        """The MAC addresses that the frames state."""
        self._digest = 0
        """The `Config.digest` that the frames state. `configure` sets it."""
        self.is_exhausted = False
        """Whether the sequence numbers are used up, so that the node must restart."""
        self._stated_ports: object = ((), False)
        """The port reports and the cut-off flag, as `track_ports` last saw them."""

    def configure(self, config: Config, now: int) -> None:
        """Apply a configuration, including the first one."""
        before = self._config
        self._config = config
        self._digest = config.digest
        self.path_change.configure(config, now)
        # Send a frame now, because the timeouts of the guardian and the fence start at the last frame, which may be too
        # old for the new limits ([SKEW-13]). Edited routes, rules and macvlans also wait for the next frame.
        if _lease_settings(config) != _lease_settings(before) or _objects(config) != _objects(before):
            self._schedule.next_ms = now

    def track_ports(self, now: int) -> None:
        """Schedule an extra frame if this member has new results for its ports, which the peers compare with theirs."""
        before = self._stated_ports
        self._stated_ports = (self._ports.reports, self._cut_off.is_cut_off)
        if self._stated_ports != before and self._ports.heard:
            self._schedule.request_reply(now)

    def send_ahead_of(self, steps_ms: list[int], now: int) -> None:
        """Schedule a frame soon, and just before these times, so that an unheard owner can reply ([PORT-13])."""
        times_ms = [at_ms - unused_claims.FRAME_LEAD_MS for at_ms in steps_ms]
        times_ms.append(now + unused_claims.FRAME_GAP_MS)
        self._schedule.send_by(min(at_ms for at_ms in times_ms if at_ms > now))

    @property
    def request_ms(self) -> int:
        """When a late peer must be asked for a frame, or NEVER_MS."""
        return late_peers.request_ms(self._peers, self._config, self._schedule.last_ms)

    def due_ms(self) -> list[int]:
        """When to call `frame_if_due` if no event comes before."""
        return [self._schedule.next_ms, self._schedule.reply_ms, self.path_change.due_ms, self.request_ms]

    def frame_if_due(self, now: int, *, has_news: bool, is_request: bool = False) -> tuple[Send, ...]:
        """Return one frame if there is a reason to send, and otherwise nothing."""
        is_reply = self._schedule.take_reply(now)
        is_regular = has_news or is_request or is_reply or now >= self._schedule.next_ms
        is_test = not is_regular and now >= self.path_change.due_ms and not self._graceful_leave.begun
        self.path_change.proving = is_test
        if not (is_regular or is_test):
            return ()

        wants_reply = self._wants_reply(now, is_only_reply=is_reply and not has_news)
        first_sequence = self._peers.sent.newest + 1
        send = self._frame(now, reply_requested=wants_reply or is_request)
        self.path_change.record_sent(first_sequence, self._peers.sent.newest, now, proof=is_test)
        if is_test:  # it replaces no periodic frame, because members on the old links miss it
            return (Send(send.datagrams, proof=True),)

        self._schedule.last_ms = now
        self._schedule.next_ms = now + self._interval_ms()
        return (send,)

    def _wants_reply(self, now: int, *, is_only_reply: bool) -> bool:
        awaits_ack = (
            self.path_change.proving  # peers acknowledge only the newest frame, so a later reply would prove nothing
            or not self._stall_guard.awake
            or self._groups.summary.wants_reply
            or self._fast_takeover.unsettled
        )
        # A reply without news does not request a reply, or two nodes would answer each other endlessly.
        if awaits_ack and not is_only_reply:
            return True
        return self._quorum.wants_reply(self._groups.all, self._peers, self._config, now)

    def _frame(self, now: int, *, reply_requested: bool) -> Send:
        """Build the next frame, and log it as sent."""
        send, newest = frame_builder.frame(
            self._config,
            self._peers,
            self._groups.entries.values(),
            now,
            node=NodeOptions(self.macs, self._ports.reports, self._digest),
            cut_off=self._cut_off.is_cut_off,
            leaving=self._graceful_leave.begun,
            reply_requested=reply_requested,
            former=self.path_change.uses_old_links and not self.path_change.proving,
            votes=self._quorum.promise(now),
            consent=self._fast_takeover.consent,
        )
        if newest > SEQUENCE_MAX:
            self.is_exhausted = True
        self._peers.sent.record(newest, now, self._config.dead_ms)
        return send

    def _interval_ms(self) -> int:
        """Return the time until the next periodic frame."""
        if self._fast_takeover.unsettled:
            return min(CLAIM_GAP_MS, self._config.keepalive_ms)
        if self._groups.summary.fast_frames:
            return min(RESEND_MS, self._config.keepalive_ms)
        return self._config.keepalive_ms


def _lease_settings(config: Config) -> tuple[object, ...]:
    return config.keepalive_ms, config.dead_ms, config.fence, config.quiet


def _objects(config: Config) -> dict[str, object]:
    return {group.name: (group.objects, group.macvlans) for group in config.groups if group.has_objects}
