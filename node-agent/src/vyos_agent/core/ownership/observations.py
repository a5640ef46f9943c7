"""What a group learns from each snapshot, before and after the `guards` run. Nothing here changes the group's state."""

from __future__ import annotations

from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.ownership import states
from vyos_agent.core.ownership.group import GroupMachine
from vyos_api.states import OWNING, Reason, State


def before_guards(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Update the waits, links and failures on which the guards depend."""
    machine.pending_config.end_waits(snap.now, snap.node.config.init_dead_ms, same_generation=snap.node.same_generation)
    if machine.state not in OWNING:
        machine.pending_config.learn_added(snap)
    machine.owner_tracker.track_candidacy(snap, is_candidate=machine.is_candidate(snap))
    machine.down_links.update(snap, is_owner=machine.state in OWNING)
    machine.rejected.review(machine.group.addresses, snap)
    machine.services.record_carrier(snap.now, is_unplugged=snap.is_unplugged)
    _pause_services(machine, snap)
    if isinstance(machine.current, states.Owning):
        machine.current.ownership.end_waits(snap)
    _forget_failed_handovers(machine, snap)
    machine.unheard_owner.update(snap)
    giving = machine.current.move if isinstance(machine.current, states.Giving) else None
    is_requested = giving is not None and giving.reason is Reason.HANDOVER_REQUESTED
    machine.move_policy.cordon.update(snap, machine.state, gives_on_request=is_requested)


def after_guards(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Record who owns the group in its new state, and with which epoch and addresses."""
    if machine.is_about_to_add and machine.wanted:  # no kernel report follows if another group has already added them
        machine.record_kernel_result(snap.node.held)
    machine.learn_epoch(snap.view.epoch)
    _learn_holders(machine, snap)
    machine.owner_tracker.update(snap, machine.claim(snap) if machine.state in OWNING else None)


def _pause_services(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Stop the host services if this owner cannot send frames, so that a peer is about to start them ([LINK-6])."""
    has_lease_ended = machine.move_policy.failed_here
    if machine.state is State.SUSPENDED:
        # Without a probe for its addresses, only the back-off of a failure keeps it from running them beside a peer.
        must_pause = not snap.linked or (has_lease_ended and not snap.node.can_send and snap.node.config.asks_first)
    else:
        must_pause = machine.state is State.OWNER and has_lease_ended and snap.now < machine.services.excused_until_ms
    if must_pause:
        machine.services.want(False)
        if has_lease_ended:  # that has stopped them already, which was no fault of theirs
            machine.move_policy.excuse_services()
            machine.failures.backoff.reset()


def _forget_failed_handovers(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Forget the failed handovers, to this member or from it, whose target has proved that it works."""
    machine.move_policy.failed_handovers.forget_repaired(snap, stands_by=machine.state is State.STANDBY)
    if machine.failures.handover_cause and machine.accepted is None and machine.holds_all(snap):
        machine.failures.record_success(snap.now)


def _learn_holders(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Learn from another owner's frames which addresses no member has held ([ELECT-18]).

    An owner that is not heard directly, or that has another generation of the configuration, is assumed to hold all
    addresses.
    """
    stated = machine.peer_addresses
    stated.update(machine.group.addresses, snap)
    if not snap.view.claims:
        return
    if machine.state in OWNING:
        if machine.state is State.OWNER:
            machine.first_use.record_held({address.scoped for address in stated.held})
    elif stated.withheld is not None or machine.owner_tracker.last is None:
        machine.first_use.learn(stated.withheld or frozenset())
