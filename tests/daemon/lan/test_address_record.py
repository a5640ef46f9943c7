"""Which replies keep a member from adding an address after a reboot."""

from __future__ import annotations

import pytest

from core.lab import SHARED, Lab, config, group
from vyos_agent.core.wire_entries import NodeOptions
from vyos_agent.daemon.lan.address_record import AddressRecord
from vyos_agent.daemon.state_store import StateStore
from vyos_api.agent.node_config import Address
from vyos_api.states import State

pytestmark = pytest.mark.rule("ELECT-22")

PEER, STRANGER, VIRTUAL = b"member", b"strang", b"virtua"
OTHER = Address("192.0.2.124", 24, "eth0")


@pytest.mark.parametrize(
    ("stated", "unheard", "reply", "yields"),
    [
        ((PEER,), [], STRANGER, False),
        ((PEER,), [], VIRTUAL, False),
        ((PEER,), ["b"], STRANGER, False),
        ((PEER,), ["b"], PEER, True),
        ((PEER,), ["b"], VIRTUAL, True),
        ((), ["b"], STRANGER, True),
        (tuple(number.to_bytes(6) for number in range(9)), ["b"], STRANGER, True),
    ],
)
def test_held_address_is_left_only_to_an_unheard_member(
    stated: tuple[bytes, ...], unheard: list[str], reply: bytes, yields: bool
) -> None:
    held = Address(SHARED.ip, 24, "eth0", mac=VIRTUAL.hex(":"))
    lab = Lab(config(groups=[group(addresses=(held, OTHER))], asks_first=True))
    peer = lab.scripted_peer("b").set_state(State.OWNER, epoch=1, withheld=0b10)
    peer.options = NodeOptions(macs=stated)
    lab.meet(peer)
    record = AddressRecord("uid").updated(lab.node.config, lab.node.report())
    assert record.yields_to(held, reply, unheard) is yields
    assert record.yields_to(OTHER, reply, unheard), "the owner has never held it"


def test_address_that_leaves_the_spec_is_forgotten() -> None:
    node = Lab().node
    record = AddressRecord("uid", frozenset({SHARED.ip, OTHER.ip}))
    assert record.updated(node.config, node.report()).held == {SHARED.ip}


def test_new_cluster_of_the_same_name_has_held_nothing() -> None:
    state = StateStore(None)
    state.save_addresses(bytes(16), AddressRecord("old", frozenset({SHARED.ip})))
    assert state.addresses(bytes(16), "old").held
    assert not state.addresses(bytes(16), "new").held
