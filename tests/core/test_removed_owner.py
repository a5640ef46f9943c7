"""The choice of a successor while members have different configurations (docs/protocol.md section 11).

The *heir* is the best ready member by the new configuration, whose number is its *generation*. An owner that an edit
removes, cordons or puts into maintenance waits up to D until the heir reports that generation ([MOVE-10]). For an owner
that must leave, a member with a newer generation counts like one with its own ([MOVE-11]).

For example, the members are a, b and c, in this order, and generation 2 removes the owner a. Although c reports
generation 2 first, a waits for b. It asks c only if b has not reported it after D.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K               the keepalive interval, 500 ms
    D               the dead interval, 3,000 ms: a member that is silent for this time is dead
    trigger_move()  gives the owner the named reason to move, such as "leaving" or "cordon"
    lab.entry()     returns what the node's newest frame says about the group
    standby=True    in a configuration: the node is cordoned
"""

from __future__ import annotations

import dataclasses

import pytest

from core.lab import D, K, Lab, ScriptedPeer, config, group
from core.scenes import trigger_move
from vyos_agent.core.events import Configured
from vyos_api.states import Reason, State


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
