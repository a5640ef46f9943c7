"""Which addresses must be added to or removed from the kernel, given those that it holds."""

import dataclasses

import pytest

from vyos_agent.daemon.kernel.addresses import address_diff
from vyos_agent.daemon.kernel.addresses.address_diff import AddressDiff, KernelSnapshot
from vyos_agent.daemon.kernel.rtnetlink import KernelAddress, Link
from vyos_api.agent.node_config import Address

ETH0 = Link(2, "eth0", bytes(6), 1, up=True, promotes=False)
OWN = KernelAddress(2, "192.168.0.11", 24, marked=False)
SHARED = Address("192.168.0.123", 24, "eth0")
V6 = Address("fd00::123", 64, "eth0")


def compare(
    *entries: KernelAddress,
    wanted: tuple[Address, ...] = (SHARED,),
    scope: tuple[Address, ...] = (SHARED, V6),
    own: tuple[KernelAddress, ...] = (),
) -> AddressDiff:
    return address_diff.compare(wanted, scope, own, KernelSnapshot({"eth0": ETH0}, {2: entries}))


def test_host_prefix_if_the_interface_is_in_the_subnet() -> None:
    diff = compare(OWN)
    assert diff.absent == {SHARED: KernelAddress(2, "192.168.0.123", 32)}
    assert not diff.promote
    assert compare(KernelAddress(2, "fd00::11", 64, marked=False), wanted=(V6,)).absent == {
        V6: KernelAddress(2, "fd00::123", 128)
    }


def test_configured_prefix_if_the_interface_is_not_in_the_subnet() -> None:
    for others in (
        (),
        (KernelAddress(2, "10.0.0.1", 8, marked=False),),
        (KernelAddress(2, "192.168.0.11", 28, marked=False),),
    ):
        diff = compare(*others)
        assert diff.absent == {SHARED: KernelAddress(2, "192.168.0.123", 24)}
        assert diff.promote == {2}, (
            "without promote_secondaries, the kernel would remove other secondary addresses together with this one"
        )


def test_promote_secondaries_is_not_set_again() -> None:
    link = dataclasses.replace(ETH0, promotes=True)
    assert not address_diff.compare((SHARED,), (SHARED,), (), KernelSnapshot({"eth0": link}, {2: ()})).promote


def test_other_shared_addresses_do_not_count_as_subnet() -> None:
    assert compare(KernelAddress(2, "192.168.0.124", 24)).absent == {SHARED: KernelAddress(2, "192.168.0.123", 24)}


@pytest.mark.parametrize("prefix", [24, 32])
def test_existing_address_is_kept(prefix: int) -> None:
    present = KernelAddress(2, "192.168.0.123", prefix, broadcast="192.168.0.255" if prefix == 24 else None)
    diff = compare(OWN, present)
    assert diff.present == {SHARED: present}
    assert (diff.absent, diff.surplus, diff.failed) == ({}, (), {})


def test_duplicate_forms_of_an_address_are_merged() -> None:
    first, second = KernelAddress(2, "192.168.0.123", 32), KernelAddress(2, "192.168.0.123", 24)
    diff = compare(OWN, first, second)
    assert diff.present == {SHARED: first}
    assert diff.surplus == (second,)


def test_only_addresses_of_an_earlier_run_are_removed() -> None:
    left, other = KernelAddress(2, "192.168.0.123", 32), KernelAddress(2, "192.168.0.200", 32)
    diff = compare(OWN, left, other, KernelAddress(2, "fd00::123", 128, marked=False), wanted=())
    assert diff.surplus == (left,), "addresses of another cluster, of the node, and without our mark must stay"


def test_kernel_without_ifa_proto() -> None:
    bare = KernelAddress(2, "192.168.0.123", 32, marked=False)
    assert SHARED in compare(OWN, bare).failed
    diff = compare(OWN, bare, own=(KernelAddress(2, "192.168.0.123", 32),))
    assert diff.present == {SHARED: bare}
    assert compare(OWN, bare, wanted=(), own=(KernelAddress(2, "192.168.0.123", 32),)).surplus == (bare,)


def test_address_of_the_node_is_never_changed() -> None:
    diff = compare(dataclasses.replace(OWN, address="192.168.0.123"))
    assert diff.failed.keys() == {SHARED}
    assert (diff.present, diff.absent, diff.surplus) == ({}, {}, ())


def test_missing_interface() -> None:
    diff = address_diff.compare((SHARED,), (SHARED,), (), KernelSnapshot({"eth0": None}, {}))
    assert "eth0" in diff.failed[SHARED]


def test_broadcast_address() -> None:
    assert address_diff.put(SHARED, KernelAddress(2, SHARED.ip, 24), 1, new=True).broadcast == "192.168.0.255"
    assert address_diff.put(SHARED, KernelAddress(2, SHARED.ip, 32), 1, new=True).broadcast is None
    written = dataclasses.replace(SHARED, broadcast="192.168.255.255")
    assert address_diff.put(written, KernelAddress(2, SHARED.ip, 32), 1, new=True).broadcast == "192.168.255.255"
    assert address_diff.put(V6, KernelAddress(2, V6.ip, 64), 1, new=True).broadcast is None


def test_link_local_address_of_another_interface_is_another_address() -> None:
    eth1 = dataclasses.replace(ETH0, index=3, name="eth1")
    mine, other = Address("fe80::1", 64, "eth0"), Address("fe80::1", 64, "eth1")
    present = {2: [KernelAddress(2, "fe80::1", 64)], 3: [KernelAddress(3, "fe80::1", 64)]}
    snapshot = KernelSnapshot({"eth0": ETH0, "eth1": eth1}, present)
    assert address_diff.compare((mine, other), (mine, other), (), snapshot).present == {
        mine: present[2][0],
        other: present[3][0],
    }
    assert address_diff.compare((mine,), (mine, other), (), snapshot).surplus == (present[3][0],)
    assert address_diff.compare((mine,), (mine, SHARED), (), snapshot).surplus == (), "another cluster has it on eth1"
    diff = address_diff.compare(
        (mine,), (mine, other), (), dataclasses.replace(snapshot, entries={2: [], 3: present[3]})
    )
    assert diff.surplus == (present[3][0],), "its removal must not wait for the address on eth0"
