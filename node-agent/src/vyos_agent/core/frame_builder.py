"""Build this node's frames: one datagram for each part and heartbeat interface. `wire` encodes and seals them."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from vyos_agent.core import wire
from vyos_agent.core.effects import Send
from vyos_agent.core.election.snapshot import RELEASING_EPOCH, GroupSnapshot
from vyos_agent.core.membership.peers import Peers
from vyos_agent.core.model import NOBODY, Cause, Config
from vyos_agent.core.ownership import obstacles, recheck
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.wire_entries import GroupEntry, NodeOptions
from vyos_api.states import OWNING


def frame(
    config: Config,
    peers: Peers,
    entries: Iterable[GroupEntry],
    now: int,
    *,
    leaving: bool,
    reply_requested: bool,
    node: NodeOptions,
    cut_off: bool = False,
    former: bool = True,
    votes: int = 0,
    consent: wire.Consent = wire.Consent.NONE,
) -> tuple[Send, int]:
    """Return the datagrams for each heartbeat interface, and their newest sequence number.

    With `former`, use old links too. `votes` is what the sender promises to living members (`membership.promises`).
    """
    whole = wire.Frame(
        sender=peers.me,
        incarnation=peers.incarnation,
        sequence=peers.sent.newest + 1,
        dead_ms=config.dead_ms,
        keepalive_ms=config.keepalive_ms,
        generation=config.generation,
        leaving=leaving,
        reply_requested=reply_requested,
        link=0,
        peers=peers.entries(now, config.dead_ms, votes),
        groups=tuple(entries),
        consent=consent,
        node=node,
        cut_off=cut_off,
        changes_path=bool(config.former),
    )
    parts = wire.split(whole)
    sealed = tuple([wire.seal(part, config.cluster_id, config.keyring) for part in parts])
    key_id = config.keyring.send_id
    key = config.keyring.keys[key_id]
    datagrams = {}
    for link, interface in enumerate(config.interfaces):
        if not former and interface in config.former:
            continue
        if link == whole.link:
            datagrams[interface] = sealed
        else:  # each datagram names its link, so that a copy from another link cannot pass for it
            datagrams[interface] = tuple(wire.reseal(data, link, key_id, key) for data in sealed)
    return Send(datagrams), parts[-1].sequence


def entry(machine: GroupMachine, snap: GroupSnapshot) -> GroupEntry:
    """Return this node's entry for one group, with the strongest claim that it heard directly.

    With a quorum rule, a member that does not own the group states the claim that it supports, and no other.
    """
    heard = snap.view.heard_claim
    relays_release = heard is not None and heard.epoch == RELEASING_EPOCH
    if snap.node.voting and machine.state not in OWNING and not relays_release:
        heard = machine.ballot.claim
    return GroupEntry(
        group=machine.id,
        epoch=machine.epoch,
        state=machine.state,
        rank=max(0, machine.rank),
        candidate=machine.is_candidate(snap),
        ready=machine.is_ready(snap) or (machine.holds_all(snap) and not machine.pending_config.addresses),
        services_stopped=machine.services.are_stopped(machine.group.units),
        occupied=snap.occupied,
        in_sync=snap.mine.in_sync or (machine.state in OWNING and machine.group.connection_sync is not None),
        health=snap.mine.health,
        list_hash=snap.mine.list_hash,
        handover=machine.results.signal.kind,
        cause=machine.results.signal.cause or (Cause.OVERRIDE if machine.is_overridden else Cause.NONE),
        hard=machine.results.signal.hard,
        target=machine.results.signal.partner,
        claim_owner=heard.owner if heard else NOBODY,
        claim_epoch=heard.epoch if heard else 0,
        claim_rank=heard.rank if heard else 0,
        claim_withholds_all=heard is not None and heard.withholds_all,
        withholds_all=machine.withholds_all(snap),
        withheld=_withheld(machine),
        keeping=any(moved.group == machine.group.name for moved in machine.relocations.addresses.values()),
        recheck=machine.move_policy.recheck.number if machine.state in OWNING else recheck.reply(snap),
        recently_failed=0 if machine.state in OWNING else recheck.recently_failed(machine.group, snap),
        obstacles=obstacles.find(machine, snap),
        awaits_services=machine.awaits_services,
        verdict=machine.forwarding.verdict,
        forwards=machine.forwarding.passes,
        profile=machine.forwarding.gateway_health.profile,
    )


def _withheld(machine: GroupMachine) -> int:
    """Return one bit for each address of the group that this owner must not add yet ([ELECT-19])."""
    withheld = machine.first_use.withheld
    if machine.state not in OWNING or not withheld:
        return 0
    return sum(1 << index for index, address in enumerate(machine.group.addresses) if address.scoped in withheld)


def is_news(old: GroupEntry | None, new: GroupEntry) -> bool:
    """Whether this member's own entry has a change that must be sent at once. A standby's new epoch can wait."""
    if old is None:
        return True
    if old == new:
        return False
    # Copy the fields whose change can wait, and see whether a difference remains.
    comparable = msgspec.structs.replace(
        old,
        epoch=old.epoch if new.state in OWNING else new.epoch,
        claim_owner=new.claim_owner,
        claim_epoch=new.claim_epoch,
        claim_rank=new.claim_rank,
        claim_withholds_all=new.claim_withholds_all,
        awaits_services=new.awaits_services,
    )
    return comparable != new


def is_relayed_news(old: GroupEntry | None, new: GroupEntry) -> bool:
    """Whether a peer's claim has appeared or ended. Members that cannot hear that peer depend on the relayed claim."""
    return old is not None and _relayed_claim(old) != _relayed_claim(new)


def _relayed_claim(entry: GroupEntry) -> tuple[int, int, bool]:
    return entry.claim_owner, entry.claim_epoch, entry.claim_withholds_all
