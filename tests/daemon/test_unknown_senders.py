"""When a sender that the configuration does not name is reported. The core is real, and time is virtual."""

from __future__ import annotations

import asyncio
import functools
import itertools
from collections.abc import Awaitable, Callable

import pytest

import virtual_time
from core.lab import D, K, Lab, ScriptedPeer, as_owner, config, group
from daemon.support import values
from vyos_agent.core import events
from vyos_agent.core.membership.peers import STRANGERS_MAX
from vyos_agent.daemon.components.component import Change
from vyos_agent.daemon.components.unknown_senders import UnknownSenderComponent
from vyos_api.names import FILE_UID
from vyos_api.states import State
from vyos_api.status.problems import Problem

GRACE_MS = 120_000
ADDRESS = "192.168.0.13"


class Cluster:
    """What the component needs of its cluster: the owner `a`, which hears its standbys."""

    def __init__(self, uid: str = FILE_UID, standbys: str = "b") -> None:
        self.desired = values.desired(uid=uid)
        self.lab: Lab = as_owner(names=standbys)[0]
        self.node = self.lab.node
        self.component = UnknownSenderComponent(self)  # type: ignore[arg-type]
        self.senders: dict[ScriptedPeer, str] = {}
        """The source address of each further sender."""
        self.recording: list[bytes] = []
        self.problems: list[Problem] = []
        """As in the daemon, they are collected only after the core or the component has announced a change."""
        self._revision = self.node.revision

    def problems_changed(self) -> None:
        self.problems = list(self.component.problems())

    def add_sender(self, name: str = "x", address: str = ADDRESS) -> ScriptedPeer:
        sender = self.lab.scripted_peer(name).set_state(State.STANDBY)
        self.senders[sender] = address
        return sender

    def hear(self, data: bytes, address: str) -> None:
        self.lab.feed(events.Woke((events.Datagram(data, "eth0", self.lab.now, address),)))

    async def run(self, for_ms: int, replayed: Callable[[], bytes] | None = None) -> None:
        for _ in range(for_ms // K):
            for sender, address in self.senders.items():
                self.recording.append(sender.sealed())
                self.hear(self.recording[-1], address)
            if replayed is not None:
                self.hear(replayed(), ADDRESS)
            self.lab.run(K)
            if self.node.revision != self._revision:
                self._revision = self.node.revision
                self.component.observe(Change.REPORT)
                self.problems_changed()
            await asyncio.sleep(K / 1000)


def in_virtual_time(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    @functools.wraps(test)
    def run(**arguments: object) -> None:
        virtual_time.run(test(**arguments))  # type: ignore[arg-type]

    return run


@pytest.mark.parametrize("address", [ADDRESS, "fe80::5054:ff:fe12:3456"])
@pytest.mark.parametrize("link", [0, 1], ids=["same interfaces", "other list of interfaces"])
@in_virtual_time
async def test_sender_is_reported_from_two_minutes_until_it_is_dead(address: str, link: int) -> None:
    cluster = Cluster()
    cluster.add_sender(address=address).link = link
    await cluster.run(GRACE_MS - D)
    assert not cluster.problems
    await cluster.run(2 * D)
    (problem,) = cluster.problems
    assert (problem.state, problem.effect, problem.cause) == ("UnknownSender", "RisksOutage", address)
    assert address in problem.fact
    assert "metadata.name" in problem.advice
    assert not list(cluster.component.notices())

    cluster.senders.clear()
    await cluster.run(D + K)
    assert not cluster.problems


@in_virtual_time
async def test_report_ends_at_once_if_the_sender_leaves_or_becomes_a_member() -> None:
    cluster = Cluster()
    leaving = cluster.add_sender("x")
    cluster.add_sender("y", "192.168.0.14")
    await cluster.run(GRACE_MS + D)
    leaving.leaving = True
    await cluster.run(K)
    assert [problem.cause for problem in cluster.problems] == ["192.168.0.14"]
    cluster.lab.feed(events.Configured(config(groups=[group(members="aby")], generation=2)))
    await cluster.run(K)
    assert not cluster.problems


@in_virtual_time
async def test_removed_member_has_two_minutes_from_its_removal() -> None:
    cluster = Cluster(standbys="bc")
    await cluster.run(GRACE_MS + D)
    cluster.lab.feed(events.Configured(config(generation=2)))
    await cluster.run(GRACE_MS - D)
    assert not cluster.problems
    await cluster.run(2 * D)
    assert [problem.state for problem in cluster.problems] == ["UnknownSender"]


@in_virtual_time
async def test_under_the_operator_it_is_only_a_notice() -> None:
    cluster = Cluster(uid=values.UID)
    cluster.add_sender()
    await cluster.run(GRACE_MS + D)
    assert not cluster.problems
    assert [(notice.cause, notice.effect) for notice in cluster.component.notices()] == [(ADDRESS, "None")]


@pytest.mark.parametrize("is_whole_life", [False, True], ids=["last frame", "whole life"])
@pytest.mark.parametrize("has_restarted", [False, True], ids=["same run", "next run"])
@in_virtual_time
async def test_replayed_frames_cause_nothing(is_whole_life: bool, has_restarted: bool) -> None:
    cluster = Cluster()
    cluster.add_sender()
    await cluster.run(GRACE_MS + 3 * D)
    cluster.senders.clear()
    frames = iter(cluster.recording) if is_whole_life else itertools.repeat(cluster.recording[-1])
    if has_restarted:
        cluster = Cluster()
        cluster.lab = Lab(incarnation=0xA1A1)
        cluster.node = cluster.lab.node
    await cluster.run(D + K, replayed=frames.__next__)
    assert not cluster.problems
    await cluster.run(GRACE_MS + D, replayed=frames.__next__)
    assert not cluster.problems


@in_virtual_time
async def test_message_lists_two_senders_and_counts_the_others() -> None:
    cluster = Cluster()
    for number in range(STRANGERS_MAX + 4):
        cluster.add_sender(f"x{number}", f"192.168.100.{100 + number}")
    await cluster.run(GRACE_MS + D)
    (problem,) = cluster.problems
    assert f" {STRANGERS_MAX - 2} " in problem.cause
    assert problem.message.count("192.168.100.") == 2
