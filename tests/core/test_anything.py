"""What one node never does, whatever the other members send and whatever fails.

- The epoch in its frames never decreases (docs/protocol.md [EPOCH-3]).
- It does not report Standby while it holds the address, or before it has told its host services to stop ([SETTLE-4],
  [SERVICE-2]).
- As an owner that holds its address, it always has an announcement scheduled ([ARP-1]).

The other members have a valid key but ignore the protocol: they claim, ask, give and refuse at random. `Dice` draws
STEPS events from a seed. For example, a peer sends GO without ASK, the node is paused for 4 s, and its link goes down.
The rules are checked after each event. `Lab` runs the node in virtual time, and SHARED is the group's address.
"""

from __future__ import annotations

import dataclasses
import random

import msgspec
import pytest

from core.lab import SHARED, Lab, ScriptedPeer, config, group
from vyos_agent.core.events import Configured, Forced, LinkChanged, Occupied, Served
from vyos_agent.core.model import NEVER_MS, Cause
from vyos_agent.core.ownership.group import GroupMachine
from vyos_agent.core.wire_entries import Handover
from vyos_api.states import Force, Serving, State

STEPS = 40


class Dice:
    """A random run."""

    def __init__(self, seed: int) -> None:
        rng = self.rng = random.Random(f"anything {seed}")
        units = rng.choice(((), ("ssh",)))
        self.group = group(members="abc", auto_failback=rng.random() < 0.5, failback_delay_ms=500, units=units)
        left_ms = {SHARED: 900} if rng.random() < 0.2 else None
        self.lab = Lab(config(rng.choice("ab"), [self.group]), left_ms=left_ms)
        names = [n for n in "abc" if n != self.lab.node.config.me]
        self.peers = [self.lab.scripted_peer(name).set_state(State.STANDBY, epoch=1) for name in names]
        self.lab.meet(*self.peers)
        self.acts = (
            self.wait, self.wait, self.send_frame, self.send_frame, self.stall, self.hearing, self.link, self.command,
            self.configure, self.serve, self.send, self.silence, self.occupy,
        )  # fmt: skip

    @property
    def peer(self) -> ScriptedPeer:
        return self.rng.choice(self.peers)

    def wait(self) -> None:
        self.lab.run(self.rng.choice((1, 20, 100, 600, 3_100)))

    def send_frame(self) -> None:
        rng, mine = self.rng, self.lab.entry().epoch
        self.peer.set_state(
            rng.choice([s for s in State if s]),
            epoch=rng.choice((0, 1, 2, 5, mine, mine + 1)),
            candidate=rng.random() < 0.7,
            ready=rng.random() < 0.7,
            handover=rng.choice(list(Handover)),
            target=rng.choice((self.lab.me, 0)),
            cause=rng.choice(list(Cause)),
            hard=rng.random() < 0.4,
            services_stopped=rng.random() < 0.8,
        ).send_frame()

    def stall(self) -> None:
        if SHARED in self.lab.holds() and self.rng.random() < 0.7:
            self.lab.kernel[SHARED] += 2_000  # the kernel removes it late
        self.lab.stall(self.rng.choice((200, 900, 1_400, 4_000)))

    def hearing(self) -> None:
        peer = self.peer
        peer.deaf = not peer.deaf

    def link(self) -> None:
        carries = self.rng.choice((None, None, False))
        self.lab.feed(LinkChanged("eth0", self.rng.random() < 0.6, carries))

    def occupy(self) -> None:
        self.lab.feed(Occupied(frozenset([SHARED.ip] if self.rng.random() < 0.4 else [])))

    def command(self) -> None:
        self.lab.feed(Forced(self.rng.choice(list(Force))))

    def configure(self) -> None:
        rng, old = self.rng, self.lab.node.config
        barred = tuple(rng.sample("abc", rng.choice((0, 0, 1))))
        groups = (msgspec.structs.replace(self.group, maintenance=barred),)
        new = dataclasses.replace(old, generation=old.generation + 1, standby=rng.random() < 0.3, groups=groups)
        self.lab.feed(Configured(new))

    def serve(self) -> None:
        if self.group.units:
            self.lab.feed(Served("g", self.rng.choice(list(Serving))))

    def send(self) -> None:
        self.lab.accepts = self.rng.random() < 0.7

    def silence(self) -> None:
        self.rng.choice((ScriptedPeer.stop_sending, ScriptedPeer.keep_sending))(self.peer)


@pytest.mark.parametrize("seed", range(24))
def test_node_invariants_hold_with_random_frames_and_faults(seed: int) -> None:
    dice = Dice(seed)
    lab, seen, highest = dice.lab, 0, 0
    for _ in range(STEPS):
        dice.rng.choice(dice.acts)()
        epochs = [lab.entry(sender=frame).epoch for _, frame in lab.sent_frames[seen:]]
        assert sorted(epochs) == epochs, "an epoch never decreases"
        assert not epochs or epochs[0] >= highest
        highest, seen = max([highest, *epochs]), len(lab.sent_frames)
        if lab.entry().state is State.STANDBY:
            assert SHARED not in lab.holds(), "a standby must not hold any address"
            ordered = [what for _, what in lab.events if what.startswith(("start", "stop"))]
            assert ordered[-1:] != ["start g"], "services must stop where the group is not owned"
        _announces(lab)


def _announces(lab: Lab) -> None:
    """Check that an owner that holds its addresses announces them in the end."""
    (machine,) = lab.node._groups.all  # noqa: SLF001 - no finite run shows that it never announces
    if _is_silent(lab, machine):
        lab.run(30)  # the node may not know yet what the kernel holds
        missing = _is_silent(lab, machine)
        assert not missing, f"{machine.state.name} ({machine.reason}) never announces again"


def _is_silent(lab: Lab, machine: GroupMachine) -> bool:
    announced = set(machine.announced)
    return bool(announced) and machine.announcements.due_ms >= NEVER_MS and lab.holds() >= announced
