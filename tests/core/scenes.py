"""Initial situations that several tests of moves share."""

from __future__ import annotations

import dataclasses
from typing import Any

import msgspec

from core.lab import D, K, Lab, ScriptedPeer, as_owner, as_standby, config, group
from vyos_agent.core.election import ranking
from vyos_agent.core.events import Configured, Forced, Monitored, Served, Stopping
from vyos_agent.core.model import Cause, Config
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent.node_config import Group
from vyos_api.states import Force, Serving, State

MONITORS = ("192.0.2.1", "192.0.2.2")
LIST = ranking.list_hash(MONITORS)
UNITS = ("ssh", "bird")
V = 4 * K
"""The timeout of a handover, in milliseconds. It limits the wait for a reply, and the age of GO."""


def watched(**fields: Any) -> Config:
    return config(groups=[group(monitors=MONITORS, **fields)])


def owner_after_ask(*, config_: Config | None = None, names: str = "b") -> tuple[Lab, list[ScriptedPeer]]:
    """Return an owner that must hand its group over and asks its first peer."""
    lab, peers = as_owner(config_=config_, names=names)
    lab.run(1_000)
    lab.feed(Forced(Force.STANDBY))
    assert lab.state() is State.ASKING
    return lab, peers


def answer(peer: ScriptedPeer, kind: Handover, **fields: Any) -> ScriptedPeer:
    """Let the target answer with this handover message."""
    return peer.set_state(State.STANDBY, handover=kind, target=peer.lab.me, **fields)


def takes(peer: ScriptedPeer, **fields: Any) -> ScriptedPeer:
    """Let the target claim the group, and report that its kernel holds the addresses."""
    return peer.set_state(State.OWNER, handover=Handover.READY, target=peer.lab.me, **{"ready": False, **fields})


def owner_after_go(*, config_: Config | None = None) -> tuple[Lab, ScriptedPeer]:
    """Return an owner that has sent GO."""
    lab, (peer,) = owner_after_ask(config_=config_)
    answer(peer, Handover.READY).send_frame()
    lab.run(100)
    assert lab.state() is State.GIVING
    assert lab.entry().handover is Handover.GO
    return lab, peer


def as_handover_target(
    kind: Handover = Handover.ASK, cause: Cause = Cause.REQUESTED, **fields: Any
) -> tuple[Lab, ScriptedPeer]:
    """Return a standby, and an owner that asks it to take the group or gives it the group."""
    lab, peer = as_standby(epoch=5, lab=Lab(config(**fields)) if fields else None)
    lab.run(600)
    state = State.GIVING if kind is Handover.GO else State.ASKING
    peer.set_state(state, epoch=5, handover=kind, cause=cause, hard=cause is Cause.LEAVING, target=lab.me)
    return lab, peer


def owner_with_better_peer(how: str, **fields: Any) -> tuple[Lab, ScriptedPeer]:
    """Return an owner, and a peer that reaches more monitors, or has a better rank with autoFailback."""
    if how == "monitors":
        lab, (peer,) = as_owner(config_=watched())
        peer.set_state(State.STANDBY, **{"monitors": 2, "list_hash": LIST, **fields}).send_frame()
        lab.feed(Monitored(dict.fromkeys(MONITORS, False)))
    else:
        lab = Lab(config("b", [group(auto_failback=True, failback_delay_ms=1_500)]))
        lab.run(3 * D)
        assert lab.state() is State.OWNER
        peer = lab.scripted_peer("a").set_state(State.STANDBY, epoch=1, **fields)
        lab.meet(peer)
    return lab, peer


WAIT = {"monitors": 2 * K, "failback": 1_500}


def trigger_move(lab: Lab, how: str) -> None:
    plain = lab.node.config
    (only,) = plain.groups
    match how:
        case "leaving":
            lab.feed(Stopping())
        case "service":
            lab.feed(Served("g", Serving.FAILED))
        case "maintenance":
            configure(lab, msgspec.structs.replace(only, maintenance=("a",)))
        case "removed":
            configure(lab, msgspec.structs.replace(only, members=("b", "c")))
        case "cordon":
            lab.feed(Configured(dataclasses.replace(plain, standby=True)))


def configure(lab: Lab, changed: Group) -> None:
    lab.feed(Configured(dataclasses.replace(lab.node.config, groups=(changed,))))
