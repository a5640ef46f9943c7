"""How health checks decide who owns a group (docs/protocol.md section 9).

- Frames state how many checks a member passes. A check without a result counts as passed, but the member is not ready
  for a planned move ([CHECK-1], [CHECK-2]).
- An owner hands the group to a member that passes more checks, and one check outweighs all monitors ([CHECK-4],
  [CHECK-5]).
- A member that fails a *required* check does not claim the group, and releases it even without a target ([CHECK-3]).
- Checks of Kubernetes Services, and being *favored* by the operator, decide only between members with equal checks and
  monitors ([CHECK-9], [FAVOR-1]).

For example, the owner a fails one of two checks, and reaches both monitors. The standby b passes both checks, and
reaches no monitor. After 2 K, a asks b to take the group.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K                     the keepalive interval, 500 ms
    D                     the dead interval, 3,000 ms: a member that is silent for this time is dead
    WEB, DNS              checks that are not required (`onFailure: Demote`)
    NEEDED                a required check (`onFailure: Release`)
    ADDRESSES, LIST       two monitored addresses, and the hash by which frames identify them with WEB and DNS
    as_owner()            returns the node as the owner with epoch 1, and a list of its peers, which are standbys
    as_standby()          returns the node as a standby, and the peer b, which is the owner with epoch 5
    as_handover_target()  returns a standby, and an owner whose next frame has the given signal, or ASK
    checked()             returns a configuration with these checks and the two monitors
    report()              gives the node the results of its checks, by name
    lab.entry()           returns what the node's newest frame says about the group
"""

from __future__ import annotations

import dataclasses
from typing import Any

import msgspec
import pytest

from core.lab import D, K, Lab, ScriptedPeer, as_owner, as_standby, config, group
from core.scenes import as_handover_target
from sim.build import check
from vyos_agent.core.election import ranking
from vyos_agent.core.events import Checked, Monitored
from vyos_agent.core.model import Cause, Config
from vyos_agent.core.wire_entries import Handover
from vyos_api.agent.node_config import Check
from vyos_api.states import Reason, State

WEB, DNS = check("web"), check("dns")
NEEDED = check("web", releases=True)
ADDRESSES = ("192.0.2.1", "192.0.2.2")
LIST = ranking.list_hash(ADDRESSES, ("web", "dns"))


def checked(*checks: Check, **fields: Any) -> Config:
    return config(groups=[group(checks=checks, monitors=ADDRESSES, **fields)])


def report(lab: Lab, **results: bool) -> Lab:
    lab.feed(Checked({"g": results}))
    return lab


def reaches(peer: ScriptedPeer, passed: int, monitors: int = 2) -> ScriptedPeer:
    """Let a standby say how many checks it passes, and how many monitors it reaches."""
    return peer.set_state(State.STANDBY, checks=passed, monitors=monitors, list_hash=LIST)


def passing(check: Check, **fields: Any) -> tuple[Lab, ScriptedPeer]:
    """Return an owner that passes this check, and a peer that stands by."""
    lab = report(Lab(config(groups=[group(checks=[check])])), web=True)
    peer = lab.scripted_peer("b").set_state(State.STANDBY, **fields)
    lab.meet(peer).run(2 * K)
    assert lab.state() is State.OWNER
    return lab, peer


@pytest.mark.rule("CHECK-1")
def test_checks_and_monitors_are_counted_separately() -> None:
    lab, _ = as_owner(config_=checked(WEB, DNS))
    lab.feed(Monitored(dict.fromkeys(ADDRESSES, False)))
    assert (lab.entry().health.checks, lab.entry().health.monitors, lab.entry().list_hash) == (2, 0, LIST)
    report(lab, web=True, dns=False)
    assert (lab.entry().health.checks, lab.entry().health.monitors) == (1, 0)
    assert ranking.list_hash(ADDRESSES, ()) == ranking.list_hash(ADDRESSES) != LIST


@pytest.mark.rule("CHECK-2")
def test_check_without_a_result_counts_as_passed_but_not_ready() -> None:
    lab, _ = as_standby(lab=Lab(checked(WEB, DNS)))
    lab.feed(Monitored(dict.fromkeys(ADDRESSES, True)))
    report(lab, web=True)
    assert lab.entry().health.checks == 2
    assert lab.entry().candidate
    assert not lab.entry().ready
    report(lab, web=True, dns=False)
    assert lab.entry().ready


@pytest.mark.rule("CHECK-3")
def test_member_that_fails_a_required_check_claims_no_group() -> None:
    lab, peer = as_standby(lab=Lab(config(groups=[group(checks=[NEEDED])])))
    for passes, able in ((None, False), (True, True), (False, False)):
        if passes is not None:
            report(lab, web=passes)
        assert lab.entry().candidate is able
    peer.set_state(
        State.ASKING, epoch=5, handover=Handover.ASK, cause=Cause.LEAVING, hard=True, target=lab.me
    ).send_frame()
    lab.run(K)
    assert lab.entry().handover is Handover.REFUSE
    peer.stop_sending()
    lab.run(3 * D)
    assert lab.state() is State.STANDBY
    report(lab, web=True)
    lab.run(2 * K)
    assert lab.state() is State.OWNER


@pytest.mark.rule("CHECK-3")
def test_owner_that_fails_a_required_check_releases() -> None:
    lab, _ = passing(NEEDED, candidate=False, ready=False)
    report(lab, web=False)
    assert lab.state() is State.ASKING, "without a better target, any member that stands by is asked"
    lab.run(10 * K)
    assert lab.state() is State.STANDBY
    assert lab.holds() == frozenset()
    assert lab.decided()[-1].reason is Reason.CHECK_FAILED


@pytest.mark.rule("CHECK-4")
@pytest.mark.parametrize(
    ("passed", "monitors", "reason"),
    [(2, 0, Reason.CHECK_FAILED), (1, 2, None), (0, 2, None)],
    ids=["more checks", "a tie", "fewer checks"],
)
def test_group_moves_to_a_member_that_passes_more_checks(passed: int, monitors: int, reason: Reason | None) -> None:
    lab, (peer,) = as_owner(config_=checked(WEB, DNS))
    lab.feed(Monitored(dict.fromkeys(ADDRESSES, True)))
    reaches(peer, passed, monitors).send_frame()
    report(lab, web=False, dns=True)
    lab.run(2 * K - 10)
    assert lab.state() is State.OWNER, "a check that recovers soon moves nothing"
    lab.run(20)
    assert lab.state() is (State.OWNER if reason is None else State.ASKING)
    if reason is not None:
        assert lab.decided()[-1].reason is reason


@pytest.mark.rule("CHECK-5")
@pytest.mark.parametrize(("check", "hard"), [(WEB, False), (NEEDED, True)], ids=["Demote", "Release"])
def test_failed_check_is_the_cause_of_the_move(check: Check, hard: bool) -> None:
    lab, _ = passing(check, checks=1, list_hash=ranking.list_hash((), ("web",)))
    report(lab, web=False)
    lab.run(3 * K)
    assert (lab.entry().handover, lab.entry().cause, lab.entry().hard) == (Handover.ASK, Cause.CHECK_FAILED, hard)


@pytest.mark.rule("CHECK-5")
def test_target_reports_the_failed_check_as_reason() -> None:
    lab, peer = as_handover_target(Handover.GO, Cause.CHECK_FAILED)
    peer.send_frame()
    lab.run(10)
    assert lab.state() is State.OWNER
    assert lab.decided()[-1].reason is Reason.CHECK_FAILED


SERVICE = check("Service shop/web")


@pytest.mark.rule("CHECK-9")
@pytest.mark.parametrize(("checks", "monitors", "moves"), [(2, 2, True), (2, 1, False), (1, 2, False)])
def test_service_moves_a_group_only_to_a_member_that_is_as_healthy(checks: int, monitors: int, moves: bool) -> None:
    lab, (peer,) = as_owner(config_=checked(WEB, DNS, SERVICE))
    lab.feed(Monitored(dict.fromkeys(ADDRESSES, True)))
    lab.feed(Checked({"g": {"web": True, "dns": True, SERVICE.name: False}}))
    assert (lab.entry().health.checks, lab.entry().health.unserved, lab.entry().list_hash) == (2, 1, LIST)
    reaches(peer, checks, monitors).send_frame()
    asked = False
    for _ in range(100):
        lab.run(K // 2)
        asked |= lab.state() is State.ASKING
    assert asked is moves


@pytest.mark.rule("FAVOR-1")
@pytest.mark.parametrize(("favored", "monitors", "moves"), [("b", 2, True), ("b", 1, False), ("ab", 2, False)])
def test_group_moves_to_a_favored_member_that_is_as_healthy(favored: str, monitors: int, moves: bool) -> None:
    base = checked(WEB, DNS)
    groups = (msgspec.structs.replace(base.groups[0], favored=tuple(favored)),)
    lab, (peer,) = as_owner(config_=dataclasses.replace(base, groups=groups))
    report(lab, web=True, dns=True).feed(Monitored(dict.fromkeys(ADDRESSES, True)))
    assert (lab.entry().health.favored, lab.entry().list_hash) == ("a" in favored, LIST)
    peer.set_state(State.STANDBY, checks=2, monitors=monitors, list_hash=LIST, favored=True).send_frame()
    asked_ms = []
    for elapsed_ms in range(100, 7_000, 100):
        lab.run(100)
        if lab.state() is State.ASKING:
            asked_ms.append(elapsed_ms)
    assert bool(asked_ms) is moves
    assert all(elapsed_ms >= 5_000 for elapsed_ms in asked_ms)
