"""Record the decisions of a cluster: in the log, in the counters of the metrics, and in the history of moves.

At the level DEBUG, the log also has the inputs of these decisions: the timers, the daemon's findings, and the ranking.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from vyos_agent.core import events
from vyos_agent.core.effects import Decided
from vyos_agent.core.events import Held
from vyos_agent.daemon.components.component import Announced, Change, Component, LocalMember, Notice, Verified
from vyos_agent.daemon.components.decision_explainer import DecisionExplainer
from vyos_agent.daemon.process.clock import now, wall_ms
from vyos_agent.daemon.telemetry.counters import TransitionCounter
from vyos_agent.daemon.telemetry.history import History, MoveContext
from vyos_api import __version__
from vyos_api.agent.control_protocol import ClusterHistory
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import OWNING, Reason

logger = logging.getLogger(__name__)

_LOGGED_EVENTS = (
    events.LinkChanged,
    events.Monitored,
    events.Checked,
    events.Rechecked,
    events.Served,
    events.InSync,
    events.Unprepared,
    events.Occupied,
    events.ObjectsRejected,
    events.DefaultRoutesDown,
    events.OwnUplinksFailed,
    events.LanAnswered,
    events.EchoesChanged,
    events.EchoesStopped,
)
"""The events for the level DEBUG. The others are periodic, can be caused by strangers, or contain the keys."""
_FAILURES = frozenset(
    {
        Reason.PEER_DEAD,
        Reason.FAST_TAKEOVER,
        Reason.FALSE_TAKEOVER,
        Reason.LINK_LOST,
        Reason.PORT_FAILED,
        Reason.MONITORS_LOST,
        Reason.CHECK_FAILED,
        Reason.SERVICE_FAILED,
        Reason.ADD_FAILED,
        Reason.NO_QUORUM,
        Reason.SETTLED,
        Reason.TAKEN_BACK,
        Reason.SLEPT,
        Reason.HEARTBEATS_REFUSED,
    }
)
"""The reasons for which a decision of an owner, or to become one, is a warning."""


class Journal(Component):
    """Records the state changes of one cluster's groups since the cluster was started on this node."""

    def __init__(self, member: LocalMember, uplink_fault: Callable[[str], str]) -> None:
        """See `DecisionExplainer` for `uplink_fault`."""
        self._member = member
        self._since_ms = wall_ms()
        self._history = History()
        self._explainer = DecisionExplainer(member, uplink_fault)
        self.transitions = TransitionCounter()
        self._logged_view: set[str] = set()

    def configure(self) -> tuple[()]:
        core = self._member.desired.core
        timers = f"keepalive {core.keepalive_ms} ms, dead {core.dead_ms} ms, initial dead {core.init_dead_ms} ms"
        self._log().debug("version %s, %s, links %s, quorum %s", __version__, timers, core.interfaces, core.quorum)
        return ()

    def record_events(self, inputs: Iterable[events.Event]) -> None:
        """Record what the daemon passes to the core, and log it at the level DEBUG."""
        for event in inputs:
            if isinstance(event, events.LinkChanged):
                self._explainer.record_link(event)
            if logger.isEnabledFor(logging.DEBUG):
                has_miss = isinstance(event, events.NeighborsReplied) and False in event.replied.values()
                if has_miss or isinstance(event, _LOGGED_EVENTS):
                    self._log().debug("%s", event)

    def observe(self, notice: Notice) -> None:
        match notice:
            case Decided():
                self._decided(notice)
            case Held():
                self._history.held(notice.addresses, now())
            case Announced(addresses):
                self._history.announced(addresses, now())
            case Verified(address, owner):
                self._history.verified(address, owner, now())
            case Change.REPORT if logger.isEnabledFor(logging.DEBUG):
                self._log_view()

    def history(self) -> ClusterHistory:
        """Return this member's changes of ownership."""
        config = self._member.desired.config
        groups = {group.name for group in self._member.desired.core.my_groups} | self._history.groups
        return ClusterHistory(config.cluster, self._since_ms, tuple(sorted(groups)), self._history.report())

    def _log(self) -> ClusterLogger:
        return ClusterLogger(logger, self._member.desired.config.cluster)

    def _log_view(self) -> None:
        """Log what has changed in the core's view of its peers, and in the ranking of each group."""
        node = self._member.node
        report = node.report()
        lines = [f"peer {peer.name} is {peer.state}, heard on {peer.links}" for peer in report.peers]
        for group in report.groups:
            lines.append(f"group {group.name}: owner {group.owner}, epoch {group.epoch}, wait: {group.wait}")
            lines += (f"group {group.name}: {candidate}" for candidate in group.candidates)
        changed = [line for line in lines if line not in self._logged_view]
        self._logged_view = set(lines)
        for line in changed:
            self._log().debug("%s", line)
        if changed:
            self._log().debug("dropped frames: %s", {drop.value: count for drop, count in node.drops.items()})

    def _decided(self, decision: Decided) -> None:
        desired = self._member.desired
        group = decision.group
        epoch = decision.epoch
        peer = decision.peer
        reason = decision.reason
        log = ClusterLogger(logger, f"{desired.config.cluster}/{group}", epoch=epoch, peer=peer, reason=reason)
        members = self._member.node.members
        details = [reason.value, f"epoch {epoch}"]
        if peer:
            details.append(members.unknown_senders().get(peer, peer))
        line = f"{decision.before} -> {decision.after} ({', '.join(details)})"
        explanation = self._explainer.explain(decision)
        follows_crash = reason is Reason.PEER_LEFT and peer is not None and members.has_failed(peer)
        if (reason in _FAILURES or follows_crash) and not OWNING.isdisjoint((decision.before, decision.after)):
            log.warning("%s: %s", line, explanation or reason.text)
        elif explanation:
            log.info("%s: %s", line, explanation)
        else:
            log.info("%s", line)

        self.transitions.decided(decision)
        heard_ms = None if peer is None else members.last_heard_ms(peer)
        context = MoveContext(now(), wall_ms(), desired.core.addresses_of(group), heard_ms, explanation)
        self._history.decided(decision, context)
