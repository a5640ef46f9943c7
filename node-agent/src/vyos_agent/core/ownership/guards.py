"""When a group changes its state: the guards of the state table (docs/protocol.md, section 8).

Each function evaluates one snapshot and makes at most one change of state, by a method of `group.GroupMachine`. The
guard of the new state then evaluates the same snapshot, until nothing changes. `decide` is the entry point.

Claims, votes and the signals of a `handover` (ASK, READY, GO) are fields of the heartbeat frames. Nothing is sent from
here: the next frame states what the machine has become. A peer *acknowledges* the newest frame that it has received, so
`life.complete_ack > floor` proves that the peer has spoken since this member sent the frame numbered `floor`.
"""

from __future__ import annotations

from vyos_agent.core.addresses import lease
from vyos_agent.core.effects import Offer
from vyos_agent.core.election import ranking
from vyos_agent.core.election.snapshot import GroupSnapshot, Standing
from vyos_agent.core.model import Cause, MemberId, member_ids
from vyos_agent.core.ownership import handover, observations, states
from vyos_agent.core.ownership.down_links import LINK_LOSS_WAIT_MS
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.ownership.move_policy import ProposedMove, why_no_candidate
from vyos_agent.core.ownership.owner_probe import OwnerProbe
from vyos_agent.core.ownership.waits import NoClaim, NoMove
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent.node_config import Address
from vyos_api.states import OWNING, Reason, State

STEPS_MAX = 6
"""The limit of state changes for one snapshot. More would mean an endless loop."""


def decide(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Make every change of state that this snapshot requires."""
    observations.before_guards(machine, snap)
    for _ in range(STEPS_MAX):
        if not _run_guard(machine, snap):
            break
    observations.after_guards(machine, snap)

    _vote(machine, snap)
    machine.results.signal = _signal(machine, snap)
    _prepare(machine, snap)
    _serve(machine, snap)


def _run_guard(machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Run the guard of the current state once. Returns whether the state changed."""
    before = machine.state
    machine.results.wait = None
    machine.review_override(snap)
    match machine.current:
        case states.Listening():
            _listening(machine, machine.current, snap)
        case states.Standby():
            _standby(machine, machine.current, snap)
        case states.Owner():
            _owner(machine, machine.current, snap)
        case states.Asking():
            _asking(machine, machine.current, snap)
        case states.Giving():
            _giving(machine, machine.current, snap)
        case states.Suspended():
            _suspended(machine, machine.current, snap)
        case states.Yielding():
            _yielding(machine, snap)
    return machine.state is not before


# -- one guard for each state


def _listening(machine: GroupMachine, listening: states.Listening, snap: GroupSnapshot) -> None:
    if listening.adoption is not None:
        _adopt_or_leave(machine, listening, listening.adoption, snap)
        return
    has_listened = snap.node.listened or machine.group.name in snap.node.reclaimable
    ready = has_listened and machine.pending_config.since_ms is None
    holds_none = _holds_none(machine, snap, excluding=snap.node.relocated)
    # The state Standby tells the peers that this member holds no address. Hearing an owner ends the wait for the other
    # members, because the only purpose of that wait is to discover an existing owner.
    if holds_none and (ready or (snap.view.claims and snap.node.awake)):
        machine.finish_listening(snap.now)


def _adopt_or_leave(
    machine: GroupMachine, listening: states.Listening, adoption: lease.Adoption, snap: GroupSnapshot
) -> None:
    """Adopt the addresses of a previous incarnation, or let them be removed ([ADOPT-1] to [ADOPT-3]).

    Peers that have not acknowledged this incarnation may be about to take over, so adoption waits for them.
    """
    node = snap.node
    rival = ranking.strongest(snap.view.claims)
    # This member's epoch may be the one that it has just learned from that rival.
    beaten = rival is not None and rival.epoch >= machine.epoch and not rival.withholds_all
    if beaten or not machine.can_hold(snap) or snap.now >= adoption.end_ms:
        listening.adoption = None
    elif node.awake and node.acknowledged and (node.heard or snap.now >= adoption.due_ms):
        machine.adopt(adoption, snap)
    elif snap.now >= adoption.due_ms:
        listening.adoption = None


def _standby(machine: GroupMachine, standby: states.Standby, snap: GroupSnapshot) -> None:
    giver = handover.asker(snap)
    machine.failures.track_offer(giver)
    if giver is not None and _may_take(machine, giver, snap):
        machine.take(snap, giver)
        return

    machine.results.lacks_quorum = False
    is_vacant = _is_vacant(machine, snap)
    if is_vacant:
        machine.results.wait = _why_not_claim(machine, snap)
    if not is_vacant or machine.results.wait:
        standby.vacant_since_ms = None
        standby.owner_probe = None
        return

    if standby.vacant_since_ms is None:
        standby.vacant_since_ms = snap.now
    if _owner_may_still_serve(machine, standby, snap) and not machine.force_active.wants_override:
        machine.results.wait = NoClaim.OWNER_REPLIES
        return
    place = machine.owner_tracker.place(snap)
    # All candidates notice the vacancy at once. Each waits until a better candidate's claim could have arrived.
    if snap.now - standby.vacant_since_ms < ranking.wait_ms(place, snap.node.config.keepalive_ms):
        return
    # A claim that cannot get a quorum would only raise the epoch, and take votes from a claim that can.
    if machine.id not in snap.node.without_voters and not machine.ballot.binds(snap.now):
        machine.take_over(snap)
    else:
        machine.results.lacks_quorum = True
        machine.results.wait = NoClaim.NO_QUORUM


def _is_vacant(machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether the group needs an owner. The claim of a peer that has been cut off for long enough does not count."""
    if any(claim.owner not in snap.node.cut_off.replaced for claim in snap.view.claims):
        return False
    # A member that is releasing the group, or whose role is unknown, may hold the addresses without a claim.
    return snap.view.blocked_until_ms is None and machine.pending_config.since_ms is None


def _why_not_claim(machine: GroupMachine, snap: GroupSnapshot) -> NoClaim | None:
    """Return None if this member could hold the group, and would hear an owner if there were one."""
    node = snap.node
    if not node.awake:
        return NoClaim.STALLED
    if not node.may_claim:
        return NoClaim.LINKS_FAILED
    if machine.group.name in node.blocked_by_fast_takeover:
        return NoClaim.FAST_TAKEOVER
    # If no owner was ever heard, the silence may be a fault of this member's own links ([ELECT-14]).
    has_known_owner = machine.owner_tracker.last is not None
    if not has_known_owner and not snap.may_claim_first(machine.group):
        return NoClaim.NO_FIRST_CLAIM
    if _may_miss_the_owner(machine, snap) and not machine.force_active.wants_override:
        return NoClaim.OWN_PORT_BROKEN
    is_unheard = machine.owner_tracker.reason(snap) is Reason.PEER_DEAD
    if is_unheard and snap.now < machine.unheard_owner.beacon_until_ms and not machine.force_active.wants_override:
        return NoClaim.OWNER_ANNOUNCES
    if not machine.can_hold(snap):
        return NoClaim.CANNOT_HOLD
    return NoClaim.JUST_FAILED if _has_just_failed(machine, snap) else None


def _has_just_failed(machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether this member would probably fail again. It still replaces an owner that died or left ([ELECT-10])."""
    if snap.now < machine.failures.backoff.reclaim_ms and machine.owner_tracker.was_mine(snap):
        return True
    return snap.now < machine.failures.backoff.retry_ms and machine.owner_tracker.reason(snap) is Reason.PEER_RELEASED


def _may_miss_the_owner(machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether a broken port of this member may be why it hears no owner ([LINK-8], [PORT-9])."""
    node = snap.node
    has_first_lan = all(address.interface not in snap.down for address in machine.group.addresses[:1])
    if node.quorum_needed and machine.owner_tracker.was_mine(snap) and has_first_lan:
        return False  # it has lost its votes while it was unplugged, and gets none if there is a new owner
    lacks_heartbeat_lan = not snap.down.isdisjoint(node.config.interfaces)
    return machine.group.name in node.cut_off.held_back or (
        lacks_heartbeat_lan and bool(node.dead & member_ids(machine.group))
    )


def _owner_may_still_serve(machine: GroupMachine, standby: states.Standby, snap: GroupSnapshot) -> bool:
    """Whether this member has a fault, and has not seen that the unheard owner is gone from the LAN ([LINK-9])."""
    # With a quorum rule, a claim needs the votes without which the previous owner releases the group.
    is_unheard = machine.owner_tracker.reason(snap) is Reason.PEER_DEAD and not snap.node.quorum_needed
    must_probe = (snap.may_lack_uplink and is_unheard) or machine.unheard_owner.successor is not None
    if standby.owner_probe is None and must_probe:
        standby.owner_probe = OwnerProbe(snap.now)
    if standby.owner_probe is None:
        return False
    standby.owner_probe.follow(machine.group, snap, machine.first_use.withheld)
    return standby.owner_probe.holds_back


def _owner(machine: GroupMachine, owner: states.Owner, snap: GroupSnapshot) -> None:
    if _release_if_replaced(machine, snap) or _release_if_link_lost(machine, snap):
        return
    # The previous owner's wait is limited. Release now, so that it can resume while it still has the addresses.
    if machine.accepted is not None and snap.now >= machine.accepted.add_by_ms and not machine.holds_all(snap):
        if machine.authority.open:
            missing = min((address.text for address in machine.wanted if address not in snap.node.held), default=None)
            machine.release_after_add_failure(f"{missing or 'an address'} was not added in time", snap.now)
        else:
            machine.release(Reason.NO_QUORUM, snap.now)
        return

    proposal: ProposedMove | NoMove | None = NoMove.OTHER_HOLDER
    if not _is_unsettled(machine, snap):
        proposal = machine.move_policy.choose(machine.group, machine.me, snap, is_overridden=machine.is_overridden)
    if isinstance(proposal, NoMove):
        machine.results.wait = proposal if snap.has_fault or machine.move_policy.failed_here else None
    elif proposal is not None and _must_queue(proposal, snap):
        machine.results.wait = NoMove.CONGESTED
    elif proposal is not None:
        if proposal.target is not None:
            machine.ask(owner, snap, proposal.reason, proposal.target, override=proposal.override)
            return
        if proposal.reason in handover.ALWAYS_RELEASED:
            machine.release(proposal.reason, snap.now)
            return
        # No member can take the group, so it stays here.
        machine.move_policy.end_request()
        if proposal.reason is Reason.SERVICE_FAILED:
            machine.results.wait = why_no_candidate(snap)
        machine.record_decision(proposal.reason if proposal.reason is Reason.SERVICE_FAILED else Reason.CANCELLED)

    _keep_epoch_ahead(machine, snap)
    machine.defence.defend(snap, machine.announcements, in_handover=machine.accepted is not None)
    machine.defence.follow_edit(
        snap, machine.announcements, complete=machine.holds_all(snap) and not machine.pending_config.addresses
    )


def _must_queue(move: ProposedMove, snap: GroupSnapshot) -> bool:
    """Whether a move waits for other clusters. None does that escapes a broken port, which also fails checks."""
    if move.target is None or move.reason not in handover.PACED or not snap.node.is_congested:
        return False
    return snap.view.standings[move.target].candidate.health.damage >= snap.mine.health.damage


def _keep_epoch_ahead(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Raise the epoch above all known epochs ([EPOCH-2]), but let frames settle a conflict with a second owner.

    Otherwise the status, which accepts only the highest epoch, would name an old owner.
    """
    machine.status_claims.track_aware(snap, machine.epoch)
    rival = ranking.strongest(snap.view.claims)
    stated = machine.status_claims.to_outbid(snap, machine.epoch)
    if stated is not None or (rival is not None and rival.epoch >= machine.epoch) or snap.view.epoch > machine.epoch:
        machine.raise_epoch(max(snap.view.epoch, machine.epoch, stated or 0))
        machine.record_decision(Reason.EPOCH_RAISED)


def _asking(machine: GroupMachine, asking: states.Asking, snap: GroupSnapshot) -> None:
    move = asking.move
    if _release_if_replaced(machine, snap) or _release_if_link_lost(machine, snap):
        return
    target = snap.view.direct(move.target)
    reply = move.reply(target, snap.node.me)
    if reply is Handover.PREPARING and target is not None:
        reply = move.await_preparation(target, snap.now)
    elif reply is Handover.READY and target is not None and machine.group.connection_sync and not target.entry.in_sync:
        # The copy may be waiting for the broken port, and the clients are cut off meanwhile.
        is_stuck = move.reason is Reason.PORT_FAILED and not snap.damaged.isdisjoint(snap.node.config.interfaces)
        reply = Handover.READY if is_stuck else move.await_copy(target, snap.now)

    late = snap.now >= move.reply_by_ms
    over = late or not machine.move_policy.is_still_needed(move, machine.group, machine.me, snap)
    # Nothing has changed before READY, so cancelling costs nothing.
    if over or reply is Handover.REFUSE or _must_not_give(machine, target, snap):
        machine.keep(asking, snap, Reason.CANCELLED)
    elif reply is Handover.READY:
        machine.give(asking, snap)


def _giving(machine: GroupMachine, giving: states.Giving, snap: GroupSnapshot) -> None:
    move = giving.move
    claims = move.track_claim(machine.epoch, snap)
    target = snap.view.direct(move.target)
    if _release_if_replaced(machine, snap, excluding=move.target):
        return
    if move.taken_ms is not None and claims:
        # Clients send to this member until they have received the target's announcement.
        if snap.now - move.taken_ms >= move.overlap_ms:
            machine.release(Reason.HANDED_OVER, snap.now, snap.name(move.target))
    elif claims:
        return  # the target's kernel does not hold the addresses yet
    elif move.go_ms is None:
        _before_go(machine, giving, target, snap)
    elif move.not_taken(target, snap):
        # GO let the target claim the next epoch. Skip that epoch, so that a delayed claim loses ([HAND-10]).
        machine.raise_epoch(max(machine.epoch + 1, snap.view.epoch))
        machine.keep(giving, snap, Reason.TAKEN_BACK)


def _before_go(machine: GroupMachine, giving: states.Giving, target: Standing | None, snap: GroupSnapshot) -> None:
    """Wait until services have stopped and the kernel has shortened the lifetimes. The move can still be cancelled."""
    move = giving.move
    assert move.ready_ms is not None
    stuck = machine.services.cannot_stop()
    refused = move.reply(target, snap.node.me) is Handover.REFUSE
    # Services that do not stop would run twice. A hard move continues, because its target waits for them to stop.
    if _must_not_give(machine, target, snap) or refused or (stuck and not move.hard):
        machine.keep(giving, snap, Reason.CANCELLED)
    elif snap.now >= move.ready_ms + move.go_delay_ms and (stuck or machine.services.are_stopped(machine.group.units)):
        move.go(snap)


def _must_not_give(machine: GroupMachine, target: Standing | None, snap: GroupSnapshot) -> bool:
    """Whether the target is not heard, or was removed from the group and does not know it yet ([HAND-18]).

    An unheard target could not confirm that it holds the addresses. A removed target would have to give them back.
    """
    if target is None:
        return True
    peer = target.peer
    return peer.id not in member_ids(machine.group) and peer.generation < snap.node.config.generation


def _yielding(machine: GroupMachine, snap: GroupSnapshot) -> None:
    # Other members claim the group as soon as they hear Standby, so the kernel must have removed the addresses.
    if _holds_none(machine, snap, excluding=_held_for_other_groups(machine, snap)):
        machine.finish_release(snap.now)


def _held_for_other_groups(machine: GroupMachine, snap: GroupSnapshot) -> frozenset[Address]:
    """Return the addresses that may stay in the kernel although this member has released the group ([SKEW-12]).

    These addresses belong to other groups now. If the group was removed, a member with the old configuration would add
    them for the removed group, so this member reports Yielding while there may be such a member.
    """
    groups = snap.node.config.groups
    if machine.group in groups:
        return snap.node.relocated
    if machine.relocations.addresses or _may_be_claimed(machine, snap):
        return frozenset()
    return frozenset(address for group in groups for address in group.addresses)


def _may_be_claimed(machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether another member may still have this removed group in its configuration."""
    node = snap.node
    absent = any(member in node.names for member in (node.dead | node.left).intersection(member_ids(machine.group)))
    reported = {standing.entry.state for standing in snap.view.standings.values() if standing.peer.names(machine.id)}
    return absent or snap.now < machine.since_ms + node.config.dead_ms or not reported <= {State.NONE, State.YIELDING}


def _suspended(machine: GroupMachine, suspended: states.Suspended, snap: GroupSnapshot) -> None:
    if _release_if_replaced(machine, snap):
        return
    # Another member may have taken over during the stall. Only frames that were sent since then can rule that out.
    node = snap.node
    if node.reconfirmed and node.may_resume and (snap.linked or not node.isolated):
        machine.resume(suspended, snap)


# -- shared by several states; each `_release_if_...` returns whether it has released the group


def _holds_none(machine: GroupMachine, snap: GroupSnapshot, *, excluding: frozenset[Address]) -> bool:
    """Whether the kernel holds none of the group's addresses except `excluding`, by its newest report."""
    held = snap.node.maybe_held
    return held is not None and (held - excluding).isdisjoint(machine.group.addresses)


def _is_unsettled(machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether another member may still hold the addresses, so that no move can begin.

    A move would then add a third holder ([HAND-11]). A hard move waits only for the previous owner, and only for a
    short time, because this member may be about to stop.
    """
    if machine.move_policy.hard_reason(machine.group, machine.me, snap) is not None:
        return machine.accepted is not None and snap.now < machine.accepted.hard_wait_until_ms
    return bool(snap.view.claims) or snap.view.releasing_until_ms is not None


def _release_if_replaced(machine: GroupMachine, snap: GroupSnapshot, *, excluding: MemberId | None = None) -> bool:
    """Release the group if another member owns it, or may be elected. `excluding` is the target of a handover.

    Two owners compare the same two claims, so exactly one of them stays ([SETTLE-1]). An owner with a quorum is not
    beaten by an owner without addresses, because the latter has no quorum.
    """
    if machine.authority.is_lost(snap.now):  # [QUORUM-5]
        machine.release(Reason.NO_QUORUM, snap.now)
        return True
    if machine.group.name in snap.node.cut_off.held_back and not machine.is_overridden:
        machine.release(Reason.PORT_FAILED, snap.now)
        return True
    rivals = [
        claim
        for claim in snap.view.claims
        if claim.owner != excluding and claim.owner not in snap.node.cut_off.overruled
    ]
    if snap.node.quorum_needed and not machine.authority.pending:
        standings = snap.view.standings
        rivals = [claim for claim in rivals if claim.owner in standings and standings[claim.owner].entry.ready]
    rival = ranking.strongest(rivals)
    successor = machine.unheard_owner.successor
    if rival and rival.strength >= machine.claim(snap).strength:
        successor = rival.owner
    if successor is None:
        return False
    machine.release(Reason.SETTLED, snap.now, snap.name(successor))
    return True


def _release_if_link_lost(machine: GroupMachine, snap: GroupSnapshot) -> bool:
    """Release the group if an address's link is down and a less damaged candidate has replied since ([LINK-1]).

    An older frame proves nothing, because a switch that restarts disconnects the candidates too. The clients are
    cut off already, so this skips the 0.2 s for which a planned move would wait.
    """
    link_loss = machine.down_links.loss
    if link_loss is None or machine.is_overridden or snap.now < link_loss.at_ms + LINK_LOSS_WAIT_MS:
        return False
    sounder = [candidate for candidate in snap.view.candidates if candidate.is_sounder(snap.mine)]
    better = [candidate for candidate in sounder if not snap.waits_for_uplink(candidate)]
    heard = [standing for candidate in better if (standing := snap.view.direct(candidate.member)) is not None]
    if not any(standing.peer.life.complete_ack > link_loss.ack_floor for standing in heard):
        return False
    machine.release(Reason.LINK_LOST, snap.now)
    return True


def _may_take(machine: GroupMachine, giver: Standing, snap: GroupSnapshot) -> bool:
    """Whether the owner with the strongest claim gives the group to this member by a fresh GO ([HAND-6]).

    After an old GO, the owner may have taken the group back. A weaker owner cannot give the group away.
    """
    strongest = ranking.strongest(snap.view.claims)
    return (
        strongest is not None
        and strongest.owner == giver.peer.id
        and snap.node.awake
        and _is_willing(machine, giver, snap)
        and handover.go_is_fresh(giver, snap.node.sent, snap.node.config.keepalive_ms, snap.now)
    )


def _is_willing(machine: GroupMachine, giver: Standing, snap: GroupSnapshot) -> bool:
    # The giver repeats GO until it hears of the failure. Each repetition would cause another claim ([HAND-16]).
    if giver.peer.id == machine.failures.declined:
        return False
    if machine.ceded:  # for a moment after a partition; this member would lose the group again at once
        return False
    if giver.entry.cause is Cause.OVERRIDE:
        return machine.can_hold(snap) and snap.node.quorum_possible
    # In a hard move, a cordoned member or one that backs off is better than no owner.
    return machine.can_hold(snap) if giver.entry.hard else machine.is_candidate(snap)


def _vote(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """If the members vote, vote for this member's own claim, its handover target's claim, or the strongest claim."""
    if not snap.node.voting:
        return
    # After GO, the target may need this member's vote for its quorum.
    if isinstance(machine.current, states.Giving) and machine.current.move.go_ms is not None:
        machine.ballot.cast(snap, successor=machine.current.move.target)
    elif machine.state in OWNING:
        machine.ballot.keep(snap)
    else:
        machine.ballot.cast(snap, successor=None)


def _signal(machine: GroupMachine, snap: GroupSnapshot) -> handover.HandoverSignal:
    """Return what this member's frame says about a handover."""
    if isinstance(machine.current, states.Moving):
        return machine.current.move.signal
    asker = handover.asker(snap)
    if machine.state in OWNING:
        machine.force_active.end()
        # The giver removes its addresses when it hears READY, so the kernel must hold them here first ([HAND-7]).
        if asker is None or asker.entry.handover is not Handover.GO or not machine.holds_all(snap):
            return handover.refusal_of_unknown(snap)
        return handover.HandoverSignal(Handover.READY, asker.peer.id)

    if asker is not None:
        machine.force_active.end()
        if machine.state is not State.STANDBY or not snap.node.awake:
            return handover.HandoverSignal(Handover.REFUSE, asker.peer.id, Cause.NOT_STANDBY)
        if not _is_willing(machine, asker, snap):
            return handover.HandoverSignal(Handover.REFUSE, asker.peer.id, Cause.NOT_ABLE)
        return handover.HandoverSignal(Handover.READY if snap.prepared else Handover.PREPARING, asker.peer.id)

    return _request(machine, snap) or handover.refusal_of_unknown(snap)


def _request(machine: GroupMachine, snap: GroupSnapshot) -> handover.HandoverSignal | None:
    """After `force active`, ask the owner for the group until the request ends ([MOVE-6])."""
    if machine.force_active.until_ms is None:
        return None
    command = machine.force_active.command
    # The command line tells the user that such a member cannot take the group, so it must not take it later.
    could_claim = machine.state is State.STANDBY and snap.node.quorum_possible and not snap.node.mute
    is_able = machine.is_candidate(snap) or (command.override and could_claim and machine.can_hold(snap))
    if snap.now >= machine.force_active.until_ms or (command.drop_if_unable and not is_able):
        machine.force_active.end()
        machine.record_decision(Reason.CANCELLED)
        return None

    # The daemon checks this before it accepts the command, but only if it knows the owner, which a boot prevents.
    loses_connections = machine.group.connection_sync is not None and (not snap.mine.in_sync or snap.mine.health.unfit)
    owner = machine.owner_tracker.owner
    if owner is None or (command.needs_copy and loses_connections):
        return None
    return handover.HandoverSignal(Handover.WANT, owner.owner, Cause.OVERRIDE if command.override else Cause.REQUESTED)


def _prepare(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Record the offered handover that this standby has accepted, if it must prepare for it."""
    accepts = machine.state is State.STANDBY and machine.results.signal.kind in (Handover.PREPARING, Handover.READY)
    asker = handover.asker(snap) if accepts else None
    if asker is None:
        machine.results.offer = None
    elif not snap.prepared:
        machine.results.offer = Offer(asker.entry.epoch + 1, handover.taker_reason(asker), snap.name(asker.peer.id))


def _serve(machine: GroupMachine, snap: GroupSnapshot) -> None:
    """Decide whether the host services must run. They start once the addresses are added and no peer runs a service."""
    may_run = machine.state in (State.OWNER, State.ASKING)
    machine.services.track_peers(snap, may_run=may_run)
    if may_run:
        has_unheard_rival = snap.node.mute and machine.withholds_all(snap)
        must_wait = machine.services.awaited or machine.services.must_not_start(snap.now) or has_unheard_rival
        if machine.holds_all(snap) and not must_wait:
            machine.services.want(True)
    elif isinstance(machine.current, states.Listening) and (
        snap.node.maybe_held is None or machine.current.adoption is not None
    ):
        machine.services.want(None)  # the group may still be adopted, and a restart must not interrupt its services
    elif machine.state is not State.SUSPENDED:
        machine.services.want(False)
