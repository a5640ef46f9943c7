"""What this member remembers or awaits that would prevent or delay a failover ([MOVE-17]).

A present fault, such as a failed check, is reported by the part of the daemon that finds it. But some of the `guards`
also depend on the past. For example, a host service has failed on r2, and the group has moved to r1. r2 now has no
fault that anybody can see, yet r1 would not hand the group to it for the next 30 s. Such facts are `Obstacle`s. They
are stated in frames, so that the status of each member shows them. Only moves to a last resort depend on them.

The daemon of r2 keeps reporting that failure after the 30 s, until the service has run again. Frames cannot carry such
details, so one obstacle, NOT_READY, stands for all problems that the daemon of a standby reports. From an owner, it
means that its default route does not work, which the standby could not see otherwise.
"""

from __future__ import annotations

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.model import MemberId, Obstacle
from vyos_agent.core.ownership.group import GroupMachine
from vyos_api.states import OWNING


def find(machine: GroupMachine, snap: GroupSnapshot) -> Obstacle:
    """Return this member's obstacles in a group."""
    if machine.state in OWNING:
        of_trial = Obstacle.TRIAL_FAILED if failed_targets(machine, snap) else Obstacle.NONE
        return of_trial | Obstacle.NOT_READY if snap.reports_offline else of_trial

    if machine.rank < 0 or machine.me in machine.group.maintenance:
        return Obstacle.NONE  # this member is not expected to take over
    if not snap.view.claims:
        return Obstacle.NONE if snap.node.may_claim else Obstacle.AWAITS_HEARTBEAT

    obstacles = Obstacle.NONE
    if snap.unverified:
        obstacles |= Obstacle.PORT_UNVERIFIED
    if machine.failures.backoff.is_blocking(snap.now):
        obstacles |= Obstacle.BACKING_OFF
    if snap.node.config.standby and not snap.view.candidates:
        obstacles |= Obstacle.CORDONED
    if machine.failures.handover_cause:
        obstacles |= Obstacle.HANDOVER_FAILED
    if snap.reports_not_ready:
        obstacles |= Obstacle.NOT_READY
    return obstacles


def failed_targets(machine: GroupMachine, snap: GroupSnapshot) -> list[MemberId]:
    """Return the candidates to which an owner does not hand the group, because they have failed a trial."""
    failed_handovers = machine.move_policy.failed_handovers
    standbys = (standby.member for standby in snap.view.candidates)
    return [standby for standby in standbys if failed_handovers.is_blocking(standby, snap.now)]
