"""What a group learns from each snapshot, before and after the `guards` run. Nothing here changes the group's state."""

from __future__ import annotations

from vyos_agent.core.election.ranking import strongest
from vyos_agent.core.election.snapshot import GroupSnapshot
from vyos_agent.core.ownership import states
from vyos_agent.core.ownership.group import GroupMachine, LinkLoss
from vyos_api.states import OWNING, Reason, State


def before_guards(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Update the waits, links and failures on which the guards depend."""
    machine.pending_config.end_waits(snap.now, snap.node.config.init_dead_ms, same_generation=snap.node.same_generation)
    _learn_added(machine, snap)
    _track_links(machine, snap)
    machine.rejected.review(machine.group.addresses, snap)
    machine.services.record_carrier(snap.now, is_unplugged=snap.is_unplugged)
    _pause_services(machine, snap)
    if isinstance(machine.current, states.Owning):
        _end_waits(machine.current.ownership, snap)
    _forget_failed_handovers(machine, snap)
    if machine.unheard_successor not in snap.node.dead:  # its frames decide again
        machine.unheard_successor = None
    giving = machine.current.move if isinstance(machine.current, states.Giving) else None
    is_requested = giving is not None and giving.reason is Reason.HANDOVER_REQUESTED
    machine.move_policy.cordon.update(snap, machine.state, gives_on_request=is_requested)


def review_override(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """End an override after a new fault. Find the addresses to leave to a peer; there are none during an override."""
    if isinstance(machine.current, states.Owning):
        ownership = machine.current.ownership
        if ownership.override and not ownership.override.review(machine.group, snap, machine.forwarding.failed):
            ownership.override = None
    ceded = snap.node.cut_off.ceded.intersection(machine.group.addresses)
    machine.ceded = frozenset() if machine.is_overridden else ceded


def after_guards(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Record who owns the group in its new state, and with which epoch and addresses."""
    if machine.is_about_to_add and machine.wanted:  # no kernel report follows if another group has already added them
        machine.record_kernel_result(snap.node.held)
    if machine.state not in OWNING:  # an owner's epoch is its claim, and only `raise_epoch` changes it
        machine.epoch = max(machine.epoch, snap.view.epoch)
    _learn_holders(machine, snap)
    machine.owner_tracker.update(snap, machine.claim(snap) if machine.state in OWNING else None)


def _learn_added(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Stop delaying new addresses once an owner with the same configuration holds them ([SKEW-2])."""
    if not machine.pending_config.addresses or machine.state in OWNING:
        return
    claim = strongest(snap.view.claims)
    owner = snap.view.direct(claim.owner) if claim is not None else None
    if owner is None or owner.entry.state not in OWNING or not owner.entry.ready:
        return
    # In a frame of several parts, the generation arrives before the entry.
    is_complete = owner.peer.life.newest_complete == owner.peer.newest
    if owner.peer.generation == snap.node.config.generation and is_complete:
        machine.pending_config.addresses.clear()


def _track_links(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Record the sequence number at which this member became a candidate, or lost a link as the owner."""
    if not machine.is_candidate(snap):
        machine.candidate_since = None
    elif machine.candidate_since is None:
        machine.candidate_since = snap.node.sent.newest
    if snap.linked or machine.state not in OWNING:
        machine.link_loss = None
    elif machine.link_loss is None or machine.link_loss.interfaces != snap.down:
        machine.link_loss = LinkLoss(snap.now, snap.node.sent.newest, snap.down)
    machine.on_down_link = frozenset(address for address in machine.on_down_link if address.interface in snap.down)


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
            machine.move_policy.failed_here = False
            machine.backoff.reset()


def _end_waits(ownership: states.Ownership, snap: GroupSnapshot) -> None:
    """End a new owner's waits for its preparation ([HAND-21]) and for the previous owner, on success or timeout."""
    if ownership.prepare_by_ms is not None and (snap.prepared or snap.now >= ownership.prepare_by_ms):
        ownership.prepare_by_ms = None
    accepted = ownership.accepted
    if accepted and (snap.now >= accepted.until_ms or all(claim.owner != accepted.giver for claim in snap.view.claims)):
        ownership.accepted = None


def _forget_failed_handovers(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Forget the failed handovers, to this member or from it, whose target has proved that it works."""
    machine.move_policy.failed_handovers.forget_repaired(snap, stands_by=machine.state is State.STANDBY)
    if machine.handover_failure and machine.accepted is None and machine.holds_all(snap):
        machine.handover_failure = ""
        if machine.backoff.awaits_trial(snap.now):
            machine.backoff.reset()


def _learn_holders(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Learn from another owner's frames which addresses no member has held ([ELECT-18]).

    An owner that is not heard directly is assumed to hold all addresses. So is one with another generation of the
    configuration, because it may list them in a different order.
    """
    machine.held_by_peer = ()
    machine.owner_has_other_generation = False
    rival = strongest(snap.view.claims)
    if rival is None:
        return

    owner = snap.view.standings.get(rival.owner)
    withheld: frozenset[str] = frozenset()
    is_stated = False
    if owner is not None and owner.entry.state in OWNING:
        if owner.peer.generation == snap.node.config.generation:
            is_stated = True
            bits = owner.entry.withheld  # bit i stands for the group's address i
            addresses = machine.group.addresses
            withheld = frozenset(address.scoped for i, address in enumerate(addresses) if bits & (1 << i))
            if owner.entry.ready:
                machine.held_by_peer = tuple(address for address in addresses if address.scoped not in withheld)
        else:
            machine.owner_has_other_generation = True

    if machine.state in OWNING:
        if machine.state is State.OWNER:
            machine.first_use.record_held({address.scoped for address in machine.held_by_peer})
    elif is_stated or machine.owner_tracker.last is None:
        machine.first_use.learn(withheld)
