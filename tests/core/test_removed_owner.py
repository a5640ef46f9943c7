"""Rules about the heir, the owner's successor in a new configuration (docs/protocol.md section 11)."""

from __future__ import annotations

import dataclasses

import pytest

from core.lab import D, K, Lab, ScriptedPeer, config, group
from core.scenes import trigger_move
from vyos_agent.core.events import Configured
from vyos_api.states_and_reasons import Reason, State


def _two_that_stand_by() -> tuple[Lab, ScriptedPeer, ScriptedPeer]:
    lab = Lab(config(groups=[group(members="abc")]))
    b, c = (lab.scripted_peer(name).set_state(State.STANDBY) for name in "bc")
    lab.meet(b, c).run(K)
    assert lab.state() is State.OWNER
    return lab, b, c


@pytest.mark.rule("MOVE-10")
@pytest.mark.parametrize("how", ["maintenance", "removed", "cordon"])
@pytest.mark.parametrize("learns", [True, False])
def test_removed_owner_waits_for_its_heir(how: str, learns: bool) -> None:
    lab, b, c = _two_that_stand_by()
    changed = {
        "maintenance": {"groups": (group(members="abc", maintenance=("a",)),)},
        "removed": {"groups": (group(members="bc"),)},
        "cordon": {"standby": True},
    }[how]
    lab.feed(Configured(dataclasses.replace(lab.node.config, generation=2, **changed)))
    since = lab.now
    c.generation = 2
    c.set_state(State.STANDBY).send_frame()
    lab.run(D - K)
    assert lab.decided()[-1].reason is Reason.FIRST_CLAIM, "c has the configuration, but b is the heir"
    if learns:
        b.generation = 2
        b.set_state(State.STANDBY).send_frame()
        lab.run(2)
        assert (lab.state(), lab.entry().target) == (State.ASKING, b.id)
    else:
        lab.run(since + D + 2 - lab.now)
        assert (lab.state(), lab.entry().target) == (State.ASKING, c.id)


@pytest.mark.rule("MOVE-11")
@pytest.mark.parametrize("knows", ["b", "c"])
def test_heir_with_a_newer_generation_takes_over(knows: str) -> None:
    lab, b, c = _two_that_stand_by()
    newer = {"b": b, "c": c}[knows]
    newer.generation = 2
    newer.send_frame()
    trigger_move(lab, "leaving")
    lab.run(2)
    assert (lab.state(), lab.entry().target) == (State.ASKING, b.id)
