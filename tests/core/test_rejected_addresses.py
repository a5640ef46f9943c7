"""An owner whose kernel rejects one of the group's two addresses."""

from __future__ import annotations

import pytest

from core.lab import INIT, SHARED, D, K, Lab, as_standby, config, group
from vyos_agent.core.addresses.rejected import RETRY_MS
from vyos_agent.core.events import Held, LinkChanged
from vyos_api.agent.node_config import Address
from vyos_api.states import Reason, State

SHARED6 = Address("2001:db8::123", 64, "eth0")


def without_ipv6() -> Lab:
    lab = Lab(config(groups=[group(addresses=(SHARED, SHARED6))]))
    lab.refuses.add(SHARED6)
    return lab


def has_released(lab: Lab) -> bool:
    return any(decision.reason is Reason.ADD_FAILED for decision in lab.decided())


@pytest.mark.parametrize("leaves", [False, True])
@pytest.mark.rule("LINK-11")
def test_last_member_serves_the_other_address_and_adds_the_rejected_one_after_a_repair(leaves: bool) -> None:
    lab, owner = as_standby(lab=without_ipv6())
    owner.stop_sending()
    if leaves:
        owner.set_state(State.STANDBY, epoch=5, candidate=False, ready=False).send_frame(leaving=True)
    lab.run(2 * D + 3 * RETRY_MS)
    assert lab.holds() == {SHARED}
    assert lab.when(f"announce {SHARED.ip}")
    assert not lab.when("remove")

    lab.refuses.clear()
    lab.run(RETRY_MS + K)
    assert lab.holds() == {SHARED, SHARED6}
    assert not has_released(lab)


@pytest.mark.rule("LINK-11")
def test_last_member_releases_the_group_once_another_one_is_ready() -> None:
    lab = without_ipv6().run(3 * INIT)
    peer = lab.scripted_peer("b").set_state(State.STANDBY, candidate=False, ready=False)
    lab.meet(peer).run(2 * RETRY_MS)
    assert (lab.holds(), has_released(lab)) == ({SHARED}, False)

    peer.set_state(State.STANDBY)
    lab.run(2 * K)
    assert (lab.holds(), has_released(lab)) == (set(), True)


@pytest.mark.rule("LINK-11")
def test_owner_with_a_standby_releases_the_group() -> None:
    lab = without_ipv6()
    lab.meet(lab.scripted_peer("b").set_state(State.STANDBY)).run(2 * K)
    assert (lab.holds(), has_released(lab)) == (set(), True)


@pytest.mark.rule("LINK-11")
def test_last_member_without_any_address_releases_the_group() -> None:
    lab = without_ipv6()
    lab.refuses.add(SHARED)
    assert has_released(lab.run(3 * INIT))


@pytest.mark.parametrize("has_standby", [False, True])
@pytest.mark.rule("LINK-8")
def test_owner_whose_only_interface_is_created_again_does_not_back_off(has_standby: bool) -> None:
    lab = Lab(config(interfaces=("eth1",)))
    lab.heard_on = "eth1"
    peer = lab.scripted_peer("b").set_state(State.STANDBY, candidate=has_standby, ready=has_standby)
    lab.meet(peer).run(INIT)
    assert lab.holds() == {SHARED}

    lab.refuses.add(SHARED)
    lab.feed(LinkChanged("eth0", False))
    lab.feed(Held(frozenset(), {SHARED: "there is no interface eth0"}))
    lab.run(2 * K)
    assert (lab.state() is State.STANDBY) == has_standby
    assert not lab.entry().candidate

    lab.refuses.clear()
    lab.feed(LinkChanged("eth0", True))
    lab.run(2 * D)
    assert (lab.holds(), has_released(lab)) == ({SHARED}, False)
