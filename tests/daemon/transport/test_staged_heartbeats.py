"""Old endpoints for heartbeats: which changes need them, and what is sent to members that know only them."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec import structs

from core.lab import KEY, Lab, config
from daemon.support import values
from vyos_agent.core import wire
from vyos_agent.core.events import Datagram
from vyos_agent.core.model import UNICAST, Config, Keyring, VirtualLink
from vyos_agent.daemon.transport.endpoints import Endpoints, endpoints_of
from vyos_agent.daemon.transport.staged_heartbeats import NO_LINK, OldEndpoints

ENDPOINTS = Endpoints(
    "239.251.252.253", 694, 1, ("eth0", "eth1"), {"b": ("192.0.2.2",)}, unicast=True, key_id=1, key=KEY
)
OTHER_KEY = bytes(32)
RING = Keyring(1, {1: KEY})


@pytest.mark.parametrize(
    ("change", "covers"),
    [
        ({}, True),
        ({"ttl": 2}, True),
        ({"nodes": {}}, True),
        ({"unicast": False}, False),
        ({"port": 695}, False),
        ({"group": "239.1.1.1"}, False),
        ({"interfaces": ("eth0",)}, False),
        ({"interfaces": ("eth1", "eth0")}, False),
        ({"interfaces": ("eth0", "eth1", "eth2")}, False),  # unicast has another number
        ({"interfaces": ("eth0", "eth1", "eth2"), "unicast": False}, False),
    ],
)
def test_changes_that_need_former_endpoints(change: dict[str, object], covers: bool) -> None:
    changed = dataclasses.replace(ENDPOINTS, **change)  # type: ignore[arg-type]  # each case sets other fields
    assert changed.covers(ENDPOINTS, RING) is covers


def test_added_endpoints_need_no_former_endpoints() -> None:
    plain = dataclasses.replace(ENDPOINTS, unicast=False)
    assert ENDPOINTS.covers(plain, RING)
    assert dataclasses.replace(plain, interfaces=("eth0", "eth1", "eth2")).covers(plain, RING)


def test_key_still_in_the_keyring_needs_no_former_endpoints() -> None:
    """A former key in the keyring needs no former endpoints: keys are changed in steps (docs/decisions/0008)."""
    new = dataclasses.replace(ENDPOINTS, key_id=2, key=OTHER_KEY)
    assert new.covers(ENDPOINTS, Keyring(2, {1: KEY, 2: OTHER_KEY}))
    assert not new.covers(ENDPOINTS, Keyring(2, {2: OTHER_KEY}))
    assert not dataclasses.replace(ENDPOINTS, key=OTHER_KEY).covers(ENDPOINTS, Keyring(1, {1: OTHER_KEY})), (
        "another key with the same id must need the former endpoints"
    )


def test_key_is_not_in_the_text_of_endpoints() -> None:
    assert "secret" not in repr(ENDPOINTS)
    assert repr(KEY) not in repr(ENDPOINTS)


def test_endpoints_of_a_configuration() -> None:
    endpoints = endpoints_of(values.desired())
    assert (endpoints.group, endpoints.port, endpoints.links, endpoints.key) == (
        "239.251.252.253",
        694,
        ("eth0",),
        values.SECRET,
    )


@pytest.fixture
def former() -> OldEndpoints:
    # `heartbeats` holds the sockets, which these tests do not need
    return OldEndpoints(dataclasses.replace(ENDPOINTS, key=OTHER_KEY), 7, heartbeats=None, since_s=0)  # type: ignore[arg-type]


def staged(former: OldEndpoints) -> Config:
    labels = tuple(map(former.label, former.endpoints.links))
    return config(interfaces=("eth9", *labels), former=labels)


def test_frames_sent_to_former_endpoints(former: OldEndpoints) -> None:
    lab = Lab(staged(former))
    _, datagrams = lab.sent[-1]
    assert list(datagrams) == ["eth9", VirtualLink("eth0", 7), VirtualLink("eth1", 7), VirtualLink(None, 7)]
    out = former.outgoing(datagrams)
    assert list(out) == ["eth0", "eth1", UNICAST]
    mine = wire.unseal(datagrams["eth9"][0], lab.node.config.cluster_id, RING)
    assert isinstance(mine, wire.Frame)
    for link, parts in enumerate(out.values()):
        frames = [wire.unseal(data, lab.node.config.cluster_id, Keyring(1, {1: OTHER_KEY})) for data in parts]
        assert frames == [structs.replace(mine, link=link)]
    assert former.outgoing({"eth9": datagrams["eth9"]}) == {}, (
        "a frame for the new endpoints only must not be sent to the former ones"
    )


@pytest.mark.parametrize(("interface", "link", "number"), [("eth0", 0, 1), ("eth1", 1, 2), ("eth0", 1, NO_LINK)])
def test_frames_received_on_former_endpoints(former: OldEndpoints, interface: str, link: int, number: int) -> None:
    lab = Lab(staged(former))
    peer = lab.scripted_peer("b")
    peer.ring = Keyring(1, {1: OTHER_KEY})
    core = lab.node.config
    taken = former.incoming(Datagram(peer.sealed(link=link), interface, 5), core)
    assert taken is not None
    assert (taken.interface, taken.at_ms) == (VirtualLink(interface, 7), 5)
    beat = wire.unseal(taken.data, core.cluster_id, core.keyring)
    assert isinstance(beat, wire.Frame)
    assert (beat.link, beat.sender) == (number, peer.id)


def test_forged_frame_on_a_former_endpoint_is_dropped(former: OldEndpoints) -> None:
    lab = Lab(staged(former))
    data = lab.scripted_peer("b").sealed()
    assert former.incoming(Datagram(data, "eth0", 5), lab.node.config) is None, (
        "a frame that is sealed with the new key must not be accepted over the former endpoints"
    )
    assert former.incoming(Datagram(b"short", "eth0", 5), lab.node.config) is None
