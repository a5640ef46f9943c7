"""Name the cause of a decision for the log and the history, where its reason has several possible causes.

An owner whose cable is pulled gets the reason Slept, like one whose process was paused. When the cable is back, it gets
the reason Settled, like the loser of a split brain. Programs read these names, so only the sentences differ:

    Owner -> Suspended (Slept, epoch 1): r1 lost the carrier on eth0, so it first checks who owns the group.
    Suspended -> Yielding (Settled, epoch 1, r2): r1 lost the carrier on eth0, and r2 owns the group now.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from vyos_agent.core.effects import Decided
from vyos_agent.core.events import LinkChanged
from vyos_agent.core.model import NEVER_MS, LinkName
from vyos_agent.daemon.components.component import LocalMember
from vyos_agent.daemon.process.clock import now
from vyos_agent.daemon.telemetry.problem_log import NAMES_MAX
from vyos_api.states import OWNING, Quorum, Reason, State


class DecisionExplainer:
    """Explains the decisions of one cluster. It needs each link event and each decision, in their order."""

    def __init__(self, member: LocalMember, uplink_fault: Callable[[str], str]) -> None:
        """`uplink_fault` returns the fault of this member's own uplink for a group as a clause, or ""."""
        self._member = member
        self._uplink_fault = uplink_fault
        self._down_until_ms: dict[LinkName, int] = {}
        """When each link last regained its carrier; NEVER_MS while it has none."""
        self._suspensions: dict[str, str] = {}
        """Why each suspended group is suspended, as a clause."""

    def record_link(self, link: LinkChanged) -> None:
        """Record the state of a link."""
        if not link.up:
            self._down_until_ms[link.interface] = NEVER_MS
        elif self._down_until_ms.get(link.interface) == NEVER_MS:
            self._down_until_ms[link.interface] = now()

    def explain(self, decision: Decided) -> str:
        """Return a sentence with the cause, or "" if no more is known than the text of the reason says."""
        suspension = self._suspensions.pop(decision.group, "")
        if decision.after is State.SUSPENDED:
            self._suspensions[decision.group] = suspension or self._why_stalled(decision)
        if decision.before is State.YIELDING:  # this only repeats the reason of the release
            return ""

        match decision.reason:
            case Reason.SLEPT | Reason.HEARTBEATS_REFUSED:
                return f"{self._why_stalled(decision)}, so it first checks who owns the group."
            case Reason.SETTLED:
                return self._why_beaten(decision, suspension)
            case Reason.NO_QUORUM if cause := suspension or self._lost_heartbeat_carriers():
                return f"{cause}, and has too few votes to own the group."
            case Reason.PEER_LEFT if decision.peer and self._member.node.members.has_failed(decision.peer):
                return f"The daemon of {decision.peer} has crashed or hangs, and its guardian has released the group."
            case Reason.PEER_LEFT:
                return f"The daemon of {decision.peer} has shut down, or no longer serves this cluster."
        fault = self._fault_of_owner(decision) if decision.before in OWNING else ""
        return f"{fault}." if fault else ""

    def _why_stalled(self, decision: Decided) -> str:
        me = self._member.desired.core.me
        if decision.after_pause:
            return f"The daemon of {me} was paused"
        return self._lost_heartbeat_carriers() or f"{me} could not send heartbeats"

    def _why_beaten(self, decision: Decided, suspension: str) -> str:
        core = self._member.desired.core
        # An owner that was suspended, or had no carrier for any of its addresses, has not served beside the other one.
        interfaces = self._address_interfaces(decision.group)
        if cause := suspension or self._lost_all_carriers(interfaces):
            return f"{cause}, and {decision.peer} owns the group now."
        if core.quorum is not Quorum.NONE:  # only one of the two claims had the votes to add the addresses
            return ""
        if cause := self._lost_heartbeat_carriers():
            return f"{cause}, which caused a split brain. It has ended, and {decision.peer} keeps the group."
        return f"A split brain ended: {decision.peer} owned the group, too, and keeps it."

    def _fault_of_owner(self, decision: Decided) -> str:
        """Return the interfaces or checks for which this owner gives up a group, as a clause."""
        core = self._member.desired.core
        group = decision.group
        if decision.reason is Reason.LINK_LOST:
            return self._unplugged_ports(group)
        if decision.reason is Reason.PORT_FAILED:
            of_ports = self._unplugged_ports(group) or self._damaged_ports(group)
            clauses = ", and ".join(filter(None, (of_ports, self._uplink_fault(group))))
            return clauses if of_ports else clauses[:1].upper() + clauses[1:]  # a node's name keeps its case
        if decision.reason is Reason.CHECK_FAILED:
            checks = self._member.node.report().checks.get(group, {})
            if failed := [name for name, passes in checks.items() if passes is False]:
                return f"{core.me} fails the check {' and '.join(failed)}"
        return ""

    def _unplugged_ports(self, group: str) -> str:
        interfaces = self._address_interfaces(group)
        return self._lost_all_carriers([name for name in interfaces if self._down_until_ms.get(name) == NEVER_MS])

    def _damaged_ports(self, group: str) -> str:
        ports = self._member.node.report().damaged_ports.get(group)
        me = self._member.desired.core.me
        return f"{me} rarely or never reaches its neighbors on {', '.join(ports)}" if ports else ""

    def _address_interfaces(self, group: str) -> list[str]:
        addresses = self._member.desired.core.addresses_of(group)
        return list(dict.fromkeys(address.interface for address in addresses if address.interface))

    def _lost_heartbeat_carriers(self) -> str:
        return self._lost_all_carriers(self._member.desired.config.interfaces)

    def _lost_all_carriers(self, names: Sequence[str]) -> str:
        """Return a clause if all these interfaces lacked a carrier within the last dead interval, and else ""."""
        core = self._member.desired.core
        recent_ms = now() - core.dead_ms
        if not names or any(self._down_until_ms.get(name, recent_ms) <= recent_ms for name in names):
            return ""
        listed = ", ".join(names[:NAMES_MAX])
        if len(names) > NAMES_MAX:
            listed += f" and {len(names) - NAMES_MAX} more"
        return f"{core.me} lost the carrier on {listed}"
