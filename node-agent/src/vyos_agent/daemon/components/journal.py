"""Record the decisions of a cluster: in the log, in the counters of the metrics, and in the history of moves."""

from __future__ import annotations

import logging

from vyos_agent.core.effects import Decided
from vyos_agent.core.events import Held
from vyos_agent.daemon.components.component import Announced, Component, LocalMember, Notice, Verified
from vyos_agent.daemon.process.clock import now, wall_ms
from vyos_agent.daemon.telemetry.counters import TransitionCounter
from vyos_agent.daemon.telemetry.history import History, MoveContext
from vyos_api.agent.control_protocol import ClusterHistory
from vyos_api.runtime.log_format import ClusterLogger

logger = logging.getLogger(__name__)


class Journal(Component):
    """Records the state changes of one cluster's groups since the cluster was started on this node."""

    def __init__(self, member: LocalMember) -> None:
        self._member = member
        self._since_ms = wall_ms()
        self._history = History()
        self.transitions = TransitionCounter()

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

    def history(self) -> ClusterHistory:
        """Return this member's changes of ownership."""
        config = self._member.desired.config
        groups = {group.name for group in self._member.desired.core.my_groups} | self._history.groups
        return ClusterHistory(config.cluster, self._since_ms, tuple(sorted(groups)), self._history.report())

    def _decided(self, decision: Decided) -> None:
        desired = self._member.desired
        group = decision.group
        epoch = decision.epoch
        peer = decision.peer
        reason = decision.reason
        log = ClusterLogger(logger, f"{desired.config.cluster}/{group}", epoch=epoch, peer=peer, reason=reason)
        details = [reason.value, f"epoch {epoch}"]
        if peer:
            details.append(peer)
        log.info("%s -> %s (%s)", decision.before, decision.after, ", ".join(details))

        self.transitions.decided(decision)
        heard_ms = None if peer is None else self._member.node.members.last_heard_ms(peer)
        self._history.decided(decision, MoveContext(now(), wall_ms(), desired.core.addresses_of(group), heard_ms))
