"""Finding the interface of an address that names none: which subnet is chosen, and what is remembered."""

from __future__ import annotations

import pytest

from daemon.support import values
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.kernel.addresses.interface_lookup import InterfaceFinder, Subnet, find
from vyos_agent.daemon.kernel.rtnetlink import KernelAddress
from vyos_api.agent.node_config import Address


def subnet(interface: str, text: str, index: int = 2) -> Subnet:
    address, prefix = text.split("/")
    return Subnet(interface, KernelAddress(index, address, int(prefix), marked=False))


WIDE, NARROW = subnet("eth0", "10.0.0.1/8", 2), subnet("eth1", "10.1.2.1/24", 3)


@pytest.mark.parametrize(
    ("address", "subnets", "interface"),
    [
        ("10.1.2.9", [WIDE, NARROW], "eth1"),
        ("10.9.9.9", [WIDE, NARROW], "eth0"),
        ("192.0.2.1", [WIDE, NARROW], None),
        ("fd00::9", [WIDE, subnet("eth2", "fd00::1/64")], "eth2"),
        ("10.1.2.9", [NARROW, subnet("eth7", "10.1.2.2/24", 1)], "eth7"),
        ("fe80::9", [subnet("eth1", "fe80::1/64", 1), subnet("eth5", "fe80::2/64", 9)], "eth5"),
    ],
    ids=["most specific", "only one", "none", "its family", "the older of two", "one with heartbeats of two"],
)
def test_interface_is_chosen_by_subnet(address: str, subnets: list[Subnet], interface: str | None) -> None:
    assert find(address, subnets, ("eth5",)) == interface


def sought(*texts: str) -> DesiredCluster:
    addresses = tuple(Address(*t.split("/")[:1], int(t.split("/")[1])) for t in texts)
    return values.desired("r1", values.group(addresses=(*addresses, Address("192.0.2.9", 24, "eth9"))))


def places(desired: DesiredCluster) -> dict[str, str | None]:
    return {address.ip: address.interface for address in desired.core.groups[0].addresses}


def test_only_missing_interfaces_are_filled_in() -> None:
    desired = sought("10.1.2.9/24", "172.16.0.1/24")
    assert places(desired) == {"10.1.2.9": None, "172.16.0.1": None, "192.0.2.9": "eth9"}
    located = InterfaceFinder().locate(desired, [WIDE, NARROW])
    assert places(located) == {"10.1.2.9": "eth1", "172.16.0.1": None, "192.0.2.9": "eth9"}
    assert located.config == desired.config


def test_interface_is_kept_until_another_subnet_matches() -> None:
    finder, desired = InterfaceFinder(), sought("10.1.2.9/24")
    first = finder.locate(desired, [WIDE, NARROW])
    assert finder.locate(first, []) == first
    assert places(finder.locate(first, [WIDE])) == {"10.1.2.9": "eth0", "192.0.2.9": "eth9"}
    finder.keep(())
    assert places(finder.locate(desired, []))["10.1.2.9"] is None


def test_configuration_with_all_interfaces_is_unchanged() -> None:
    desired = values.desired()
    assert InterfaceFinder().locate(desired, [WIDE]) is desired
