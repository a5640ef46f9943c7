"""When a group changes its state: the guards of the state table (docs/protocol.md, section 8).

Each function evaluates one snapshot and makes at most one change of state, by a method of `group.GroupMachine`. The
guard of the new state then evaluates the same snapshot, until nothing changes.
"""

from __future__ import annotations

from vyos_agent.core.addresses import lease
from vyos_agent.core.election import ranking
from vyos_agent.core.election.snapshot import GroupSnapshot, Standing
from vyos_agent.core.model import Cause, MemberId, member_ids
from vyos_agent.core.ownership import handover, states
from vyos_agent.core.ownership.group import LINK_LOSS_WAIT_MS, GroupMachine
from vyos_agent.core.ownership.owner_probe import OwnerProbe
from vyos_agent.core.wire import Handover
from vyos_api.agent.node_config import Address
from vyos_api.states_and_reasons import OWNING, Reason, State

STEPS_MAX = 6
"""The limit of state changes for one snapshot. More would mean an endless loop."""


def decide(m: GroupMachine, snap: GroupSnapshot) -> None:
    """Make every change of state that this snapshot requires."""
    node = snap.node
    m.pending_config.end_waits(snap.now, node.config.init_dead_ms, same_generation=node.same_generation)
    m.learn_added(snap)
    m.track_links(snap)
    if isinstance(m.current, states.Owning):
        _end_waits(m.current.ownership, snap)
    steps = 0
    while steps < STEPS_MAX and _has_moved(m, snap):
        steps += 1
    if m.is_about_to_add and m.wanted:  # no kernel report follows if another group has already added the addresses
        m.record_kernel_result(node.held)
    m.learn_epoch(snap.view.epoch)
    m.learn_holders(snap)
    m.owner_tracker.update(snap, m.claim(snap) if m.state in OWNING else None)
    _vote(m, snap)
    m.signal = _signal(m, snap)
    accepts = m.state is State.STANDBY and m.signal.kind in (Handover.PREPARING, Handover.READY)
    m.set_offer(snap, handover.asker(snap) if accepts else None)
    _serve(m, snap)


def _has_moved(m: GroupMachine, snap: GroupSnapshot) -> bool:
    """Run the guard of the current state once. Returns whether the state changed."""
    before = m.state
    m.review_override(snap)
    m.update_ceded(snap)
    match m.current:
        case states.Listening():
            _listening(m, m.current, snap)
        case states.Standby():
            _standby(m, m.current, snap)
        case states.Owner():
            _owner(m, m.current, snap)
        case states.Asking():
            _asking(m, m.current, snap)
        case states.Giving():
            _giving(m, m.current, snap)
        case states.Suspended():
            _suspended(m, m.current, snap)
        case states.Yielding():
            _yielding(m, snap)
    return m.state is not before


# -- one guard for each state


def _listening(m: GroupMachine, listening: states.Listening, snap: GroupSnapshot) -> None:
    if listening.adoption is not None:
        _adopt_or_leave(m, listening, listening.adoption, snap)
        return
    has_listened = snap.node.listened or m.group.name in snap.node.reclaimable
    ready = has_listened and m.pending_config.since_ms is None
    swept = _holds_none(m, snap, excluding=snap.node.relocated)
    # The state Standby tells the peers that this member holds no address. Hearing an owner ends the wait for the other
    # members, because the only purpose of that wait is to discover an existing owner.
    if swept and (ready or (snap.view.claims and snap.node.awake)):
        m.listened(snap.now)


def _adopt_or_leave(
    m: GroupMachine, listening: states.Listening, adoption: lease.Adoption, snap: GroupSnapshot
) -> None:
    """Adopt the addresses of a previous incarnation, or let them be removed ([ADOPT-1] to [ADOPT-3]).

    Peers that have not acknowledged this incarnation may be about to take over, so adoption waits for them.
    """
    node = snap.node
    rival = ranking.strongest(snap.view.claims)
    # This member's epoch may be the one that it has just learned from that rival.
    beaten = rival is not None and rival.epoch >= m.epoch and not rival.withholds_all
    if beaten or not m.can_hold(snap) or snap.now >= adoption.end_ms:
        listening.adoption = None
    elif node.awake and node.acknowledged and (node.heard or snap.now >= adoption.due_ms):
        m.adopt(adoption, snap)
    elif snap.now >= adoption.due_ms:
        listening.adoption = None


def _standby(m: GroupMachine, standby: states.Standby, snap: GroupSnapshot) -> None:
    giver = handover.asker(snap)
    if giver is None or giver.peer.id != m.declined:
        m.declined = None
    if giver is not None and _may_take(m, giver, snap):
        m.take(snap, giver)
        return
    # A member that has just failed would fail again, so it takes over early only from an owner that died or left.
    damped = snap.now < m.backoff.reclaim_ms and m.owner_tracker.was_mine(snap)
    damped |= snap.now < m.backoff.retry_ms and m.owner_tracker.reason(snap) is Reason.PEER_RELEASED
    # A member that is releasing the group, or whose role is unknown, may hold the addresses without a claim.
    vacant = all(claim.owner in snap.node.cut_off.replaced for claim in snap.view.claims)
    open_to_claims = vacant and snap.view.blocked_until_ms is None and m.pending_config.since_ms is None
    # If no owner was ever heard, the silence may be a fault of this member's own links ([ELECT-14]).
    open_to_claims &= m.owner_tracker.last is not None or snap.may_claim_first(m.group)
    open_to_claims &= snap.node.may_claim and (m.wants_override or not _may_miss_the_owner(m, snap))
    open_to_claims &= m.group.name not in snap.node.barred
    m.lacks_quorum = False
    if not (open_to_claims and snap.node.awake and m.can_hold(snap)) or damped:
        standby.vacant_since_ms = None
        standby.owner_probe = None
        return
    if standby.vacant_since_ms is None:
        standby.vacant_since_ms = snap.now
    if _owner_may_still_serve(m, standby, snap) and not m.wants_override:
        return
    place = m.owner_tracker.place(snap, since=m.candidate_since)
    # All candidates notice the vacancy at once. Each waits until a better candidate's claim could have arrived.
    if snap.now - standby.vacant_since_ms < ranking.wait_ms(place, snap.node.config.keepalive_ms):
        return
    # A claim that cannot get a quorum would only raise the epoch, and take votes from a claim that can.
    if m.id not in snap.node.without_voters and not m.ballot.binds(snap.now):
        m.take_over(snap)
    else:
        m.lacks_quorum = True


def _may_miss_the_owner(m: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether a broken port of this member may be why it hears no owner ([LINK-8], [PORT-9])."""
    node = snap.node
    lacks_heartbeat_lan = not snap.down.isdisjoint(node.config.interfaces)
    return m.group.name in node.cut_off.held_back or (lacks_heartbeat_lan and bool(node.dead & member_ids(m.group)))


def _owner_may_still_serve(m: GroupMachine, standby: states.Standby, snap: GroupSnapshot) -> bool:
    """Whether this member lacks an uplink, and has not seen that the unheard owner is gone from the LAN ([LINK-9])."""
    # With a quorum rule, a claim needs the votes without which the previous owner releases the group.
    is_unheard = m.owner_tracker.reason(snap) is Reason.PEER_DEAD and not snap.node.quorum_needed
    if standby.owner_probe is None and snap.may_lack_uplink and is_unheard:
        standby.owner_probe = OwnerProbe(snap.now)
    if standby.owner_probe is None:
        return False
    standby.owner_probe.follow(m.group, snap)
    return standby.owner_probe.holds_back


def _owner(m: GroupMachine, owner: states.Owner, snap: GroupSnapshot) -> None:
    if _has_no_quorum(m, snap) or _is_beaten(m, snap) or _has_lost_link(m, snap):
        return
    # The previous owner's wait is limited. Release now, so that it can resume while it still has the addresses.
    if m.accepted is not None and snap.now >= m.accepted.add_by_ms and not m.holds_all(snap):
        if m.authority.open:
            m.failed(snap.now)
        else:
            m.release(Reason.NO_QUORUM, snap.now)
        return
    proposal = None
    if not _is_unsettled(m, snap):
        proposal = m.move_policy.choose(m.group, m.me, snap, is_overridden=m.is_overridden)
    if proposal is not None and proposal.target is not None:
        m.ask(owner, snap, proposal.reason, proposal.target, override=proposal.override)
        return
    if proposal is not None and proposal.reason in handover.ALWAYS_RELEASED:
        m.release(proposal.reason, snap.now)
        return
    if proposal is not None:
        m.move_policy.forced = None
        m.record_decision(proposal.reason if proposal.reason is Reason.SERVICE_FAILED else Reason.CANCELLED)
    _keep_epoch_ahead(m, snap)
    m.defence.defend(snap, m.announcements, in_handover=m.accepted is not None)
    m.defence.follow_edit(snap, m.announcements, complete=m.holds_all(snap) and not m.pending_config.addresses)


def _keep_epoch_ahead(m: GroupMachine, snap: GroupSnapshot) -> None:
    """Raise the epoch above all known epochs ([EPOCH-2]), but let frames settle a conflict with a second owner.

    Otherwise the status, which accepts only the highest epoch, would name an old owner.
    """
    m.status_claims.track_aware(snap, m.epoch)
    rival = ranking.strongest(snap.view.claims)
    stated = m.status_claims.to_outbid(snap, m.epoch)
    if stated is not None or (rival is not None and rival.epoch >= m.epoch) or snap.view.epoch > m.epoch:
        m.raise_epoch(max(snap.view.epoch, m.epoch, stated or 0))
        m.record_decision(Reason.EPOCH_RAISED)


def _asking(m: GroupMachine, asking: states.Asking, snap: GroupSnapshot) -> None:
    move = asking.move
    if _has_no_quorum(m, snap) or _is_beaten(m, snap) or _has_lost_link(m, snap):
        return
    target = snap.view.direct(move.target)
    reply = move.reply(target, snap.node.me)
    if reply is Handover.PREPARING and target is not None:
        reply = move.await_preparation(target, snap.now)
    elif reply is Handover.READY and target is not None and m.group.connection_sync and not target.entry.in_sync:
        # The copy may be waiting for the broken port, and the clients are cut off meanwhile.
        is_stuck = move.reason is Reason.PORT_FAILED and not snap.damaged.isdisjoint(snap.node.config.interfaces)
        reply = Handover.READY if is_stuck else move.await_copy(target, snap.now)
    late = snap.now >= move.reply_by_ms
    over = late or not m.move_policy.still(move, m.group, m.me, snap)
    # Nothing has changed before READY, so cancelling costs nothing.
    if over or reply is Handover.REFUSE or _must_not_give(m, target, snap):
        m.keep(asking, snap, Reason.CANCELLED)
    elif reply is Handover.READY:
        m.give(asking, snap)


def _giving(m: GroupMachine, giving: states.Giving, snap: GroupSnapshot) -> None:
    move = giving.move
    claims = move.track_claim(m.epoch, snap)
    target = snap.view.direct(move.target)
    if _has_no_quorum(m, snap) or _is_beaten(m, snap, excluding=move.target):
        return
    if move.taken_ms is not None and claims:
        # Clients send to this member until they have received the target's announcement.
        if snap.now - move.taken_ms >= move.overlap_ms:
            m.release(Reason.HANDED_OVER, snap.now, snap.name(move.target))
    elif claims:
        return  # the target's kernel does not hold the addresses yet
    elif move.go_ms is None:
        _before_go(m, giving, target, snap)
    elif move.not_taken(target, snap):
        # GO let the target claim the next epoch. Skip that epoch, so that a delayed claim loses ([HAND-10]).
        m.raise_epoch(max(m.epoch + 1, snap.view.epoch))
        m.keep(giving, snap, Reason.TAKEN_BACK)


def _before_go(m: GroupMachine, giving: states.Giving, target: Standing | None, snap: GroupSnapshot) -> None:
    """Wait until services have stopped and the kernel has shortened the lifetimes. The move can still be cancelled."""
    move = giving.move
    assert move.given_ms is not None
    stuck = m.services.cannot_stop()
    refused = move.reply(target, snap.node.me) is Handover.REFUSE
    # Services that do not stop would run twice. A hard move continues, because its target waits for them to stop.
    if _must_not_give(m, target, snap) or refused or (stuck and not move.hard):
        m.keep(giving, snap, Reason.CANCELLED)
    elif snap.now >= move.given_ms + handover.GO_DELAY_MS and (stuck or m.services.stopped(m.group.units)):
        move.go(snap)


def _must_not_give(m: GroupMachine, target: Standing | None, snap: GroupSnapshot) -> bool:
    """Whether the target is not heard, or was removed from the group and does not know it yet ([HAND-18]).

    An unheard target could not confirm that it holds the addresses. A removed target would have to give them back.
    """
    if target is None:
        return True
    peer = target.peer
    return peer.id not in member_ids(m.group) and peer.generation < snap.node.config.generation


def _yielding(m: GroupMachine, snap: GroupSnapshot) -> None:
    # Other members claim the group as soon as they hear Standby, so the kernel must have removed the addresses.
    if _holds_none(m, snap, excluding=_held_for_other_groups(m, snap)):
        m.released(snap.now)


def _held_for_other_groups(m: GroupMachine, snap: GroupSnapshot) -> frozenset[Address]:
    """Return the addresses that may stay in the kernel although this member has released the group ([SKEW-12]).

    These addresses belong to other groups now. If the group was removed, a member with the old configuration would add
    them for the removed group, so this member reports Yielding while there may be such a member.
    """
    groups = snap.node.config.groups
    if m.group in groups:
        return snap.node.relocated
    if m.relocated or _may_be_claimed(m, snap):
        return frozenset()
    return frozenset(address for group in groups for address in group.addresses)


def _may_be_claimed(m: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether another member may still have this removed group in its configuration."""
    node = snap.node
    absent = any(member in node.names for member in (node.dead | node.left).intersection(member_ids(m.group)))
    reported = {s.entry.state for s in snap.view.standings.values() if s.peer.names(m.id)}
    return absent or snap.now < m.since_ms + node.config.dead_ms or not reported <= {State.NONE, State.YIELDING}


def _suspended(m: GroupMachine, suspended: states.Suspended, snap: GroupSnapshot) -> None:
    if _has_no_quorum(m, snap):
        return
    # Another member may have taken over during the stall. Only frames that were sent since then can rule that out.
    node = snap.node
    if not _is_beaten(m, snap) and node.reconfirmed and node.may_resume and (snap.linked or not node.isolated):
        m.resume(suspended, snap)


# -- shared by several states


def _holds_none(m: GroupMachine, snap: GroupSnapshot, *, excluding: frozenset[Address]) -> bool:
    """Whether the kernel holds none of the group's addresses except `excluding`, by its newest report."""
    held = snap.node.maybe_held
    return held is not None and (held - excluding).isdisjoint(m.group.addresses)


def _is_unsettled(m: GroupMachine, snap: GroupSnapshot) -> bool:
    """Whether another member may still hold the addresses, so that no move can begin.

    A move would then add a third holder ([HAND-11]). A hard move waits only for the previous owner, and only for a
    short time, because this member may be about to stop.
    """
    if m.move_policy.hard(m.group, m.me, snap) is not None:
        return m.accepted is not None and snap.now < m.accepted.hard_wait_until_ms
    return bool(snap.view.claims) or snap.view.releasing_until_ms is not None


def _has_no_quorum(m: GroupMachine, snap: GroupSnapshot) -> bool:
    """Release the group if this owner has no quorum, because the voters may elect another owner ([QUORUM-5])."""
    if not m.authority.is_lost(snap.now):
        return False
    m.release(Reason.NO_QUORUM, snap.now)
    return True


def _is_beaten(m: GroupMachine, snap: GroupSnapshot, *, excluding: MemberId | None = None) -> bool:
    """Release the group if another claim is stronger ([SETTLE-1]). `excluding` is the target of a handover.

    Both owners compare the same two claims, so exactly one of them stays.

    An owner with a quorum is not beaten by an owner without addresses, because the latter has no quorum.
    """
    if m.group.name in snap.node.cut_off.held_back and not m.is_overridden:
        m.release(Reason.PORT_FAILED, snap.now)
        return True
    rivals = [c for c in snap.view.claims if c.owner != excluding and c.owner not in snap.node.cut_off.overruled]
    if snap.node.quorum_needed and not m.authority.pending:
        standings = snap.view.standings
        rivals = [c for c in rivals if c.owner in standings and standings[c.owner].entry.ready]
    rival = ranking.strongest(rivals)
    if rival is None or rival.strength < m.claim(snap).strength:
        return False
    m.release(Reason.SETTLED, snap.now, snap.name(rival.owner))
    return True


def _has_lost_link(m: GroupMachine, snap: GroupSnapshot) -> bool:
    """Release the group if an address's link is down and a less damaged candidate has replied since ([LINK-1]).

    An older frame proves nothing, because a switch that restarts disconnects the candidates too.
    """
    link_loss = m.link_loss
    if link_loss is None or m.is_overridden or snap.now < link_loss.at_ms + LINK_LOSS_WAIT_MS:
        return False
    better = [c for c in snap.view.candidates if c.is_sounder(snap.mine)]
    heard = [s for c in better if (s := snap.view.direct(c.member)) is not None]
    if not any(s.peer.acked > link_loss.ack_floor for s in heard):
        return False
    m.release(Reason.LINK_LOST, snap.now)
    return True


def _may_take(m: GroupMachine, giver: Standing, snap: GroupSnapshot) -> bool:
    """Whether the owner with the strongest claim gives the group to this member by a fresh GO ([HAND-6]).

    After an old GO, the owner may have taken the group back. A weaker owner cannot give the group away.
    """
    strongest = ranking.strongest(snap.view.claims)
    return (
        strongest is not None
        and strongest.owner == giver.peer.id
        and snap.node.awake
        and _is_willing(m, giver, snap)
        and handover.go_is_fresh(giver, snap.node.sent, snap.node.config.keepalive_ms, snap.now)
    )


def _is_willing(m: GroupMachine, giver: Standing, snap: GroupSnapshot) -> bool:
    # The giver repeats GO until it hears of the failure. Each repetition would cause another claim ([HAND-16]).
    if giver.peer.id == m.declined:
        return False
    if m.ceded:  # for a moment after a partition; this member would lose the group again at once
        return False
    if giver.entry.cause is Cause.OVERRIDE:
        return m.can_hold(snap) and snap.node.quorum_possible
    # In a hard move, a cordoned member or one that backs off is better than no owner.
    return m.can_hold(snap) if giver.entry.hard else m.candidate(snap)


def _end_waits(ownership: states.Ownership, snap: GroupSnapshot) -> None:
    """End a new owner's waits for its preparation ([HAND-21]) and for the previous owner, on success or timeout."""
    if ownership.prepare_by_ms is not None and (snap.prepared or snap.now >= ownership.prepare_by_ms):
        ownership.prepare_by_ms = None
    accepted = ownership.accepted
    if accepted and (snap.now >= accepted.until_ms or all(claim.owner != accepted.giver for claim in snap.view.claims)):
        ownership.accepted = None


def _vote(m: GroupMachine, snap: GroupSnapshot) -> None:
    """If the members vote, vote for this member's own claim, its handover target's claim, or the strongest claim."""
    if not snap.node.voting:
        return
    # After GO, the target may need this member's vote for its quorum.
    if isinstance(m.current, states.Giving) and m.current.move.go_ms is not None:
        m.ballot.cast(snap, successor=m.current.move.target)
    elif m.state in OWNING:
        m.ballot.keep(snap)
    else:
        m.ballot.cast(snap, successor=None)


def _signal(m: GroupMachine, snap: GroupSnapshot) -> handover.HandoverSignal:
    """Return what this member's frame says about a handover."""
    if isinstance(m.current, states.Moving):
        return m.current.move.signal
    asker = handover.asker(snap)
    if m.state in OWNING:
        m.force_active_until_ms = None
        # The giver removes its addresses when it hears READY, so the kernel must hold them here first ([HAND-7]).
        if asker is None or asker.entry.handover is not Handover.GO or not m.holds_all(snap):
            return handover.refusal_of_unknown(snap)
        return handover.HandoverSignal(Handover.READY, asker.peer.id)
    if asker is not None:
        m.force_active_until_ms = None
        if m.state is not State.STANDBY or not snap.node.awake:
            return handover.HandoverSignal(Handover.REFUSE, asker.peer.id, Cause.NOT_STANDBY)
        if not _is_willing(m, asker, snap):
            return handover.HandoverSignal(Handover.REFUSE, asker.peer.id, Cause.NOT_ABLE)
        return handover.HandoverSignal(Handover.READY if snap.prepared else Handover.PREPARING, asker.peer.id)
    owner = m.owner_tracker.owner
    if m.force_active_until_ms is not None and snap.now >= m.force_active_until_ms:
        m.force_active_until_ms = None
        m.record_decision(Reason.CANCELLED)
    if m.force_active_until_ms is not None and owner is not None:
        return handover.HandoverSignal(Handover.WANT, owner.owner, m.force_active_cause)
    return handover.refusal_of_unknown(snap)


def _serve(m: GroupMachine, snap: GroupSnapshot) -> None:
    """Decide whether the host services must run. They start once the addresses are added and no peer runs a service."""
    others = {s.peer.id for s in snap.view.standings.values() if not s.entry.services_stopped}
    others -= snap.node.cut_off.overruled  # they cannot learn that they should stop
    m.services.await_stop(snap.node.presumed_dead.union(others) if m.state in (State.OWNER, State.ASKING) else ())
    if m.state in (State.OWNER, State.ASKING):
        if m.holds_all(snap) and not m.services.awaited:
            m.services.want(True)
    elif isinstance(m.current, states.Listening) and (snap.node.maybe_held is None or m.current.adoption is not None):
        m.services.want(None)  # the group may still be adopted, and a restart must not interrupt its services
    elif m.state is not State.SUSPENDED:
        m.services.want(False)
