"""Find the interface for a shared address that has none configured. The most specific matching subnet decides.

The lookup is repeated whenever one of the node's own addresses is added or removed. A shared address changes
interface only when another subnet matches, so a late DHCP renewal does not move it.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from vyos_agent.core.model import Config
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.kernel.rtnetlink import KernelAddress
from vyos_api.agent.node_config import Address


@dataclasses.dataclass(frozen=True, slots=True)
class Subnet:
    """One of the node's own addresses that has a subnet, and its interface."""

    interface: str
    entry: KernelAddress


def find(address: str, subnets: Iterable[Subnet], preferred: Sequence[str]) -> str | None:
    """Return the interface, or None if no subnet contains the address.

    If several interfaces have the same subnet, a preferred interface wins, and otherwise the oldest interface.
    """
    ip = ipaddress.ip_address(address)
    fits = [subnet for subnet in subnets if subnet.entry.ip.version == ip.version and ip in subnet.entry.network]
    fits.sort(key=lambda subnet: (-subnet.entry.prefix, _rank(subnet.interface, preferred), subnet.entry.index))
    return fits[0].interface if fits else None


class InterfaceFinder:
    """Finds interfaces, and remembers them by cluster and address."""

    def __init__(self) -> None:
        self._interfaces: dict[tuple[str, str], str] = {}

    def locate(self, desired: DesiredCluster, subnets: Collection[Subnet]) -> DesiredCluster:
        """Fill in the interface of each address that has no configured interface, where the lookup succeeds."""
        if not desired.unlocated:
            return desired
        interfaces: dict[str, str | None] = dict.fromkeys(desired.unlocated)
        for address in desired.unlocated:
            key = (desired.config.cluster, address)
            if interface := find(address, subnets, desired.config.interfaces) or self._interfaces.get(key):
                interfaces[address] = interface
                self._interfaces[key] = interface
        return dataclasses.replace(desired, core=_with_interfaces(desired.core, interfaces))

    def keep(self, clusters: Collection[str]) -> None:
        """Forget all clusters except these."""
        self._interfaces = {
            (cluster, address): name for (cluster, address), name in self._interfaces.items() if cluster in clusters
        }


def _with_interfaces(core: Config, interfaces: Mapping[str, str | None]) -> Config:
    def located(address: Address) -> Address:
        return dataclasses.replace(address, interface=interfaces.get(address.ip, address.interface))

    groups = (msgspec.structs.replace(group, addresses=tuple(map(located, group.addresses))) for group in core.groups)
    return dataclasses.replace(core, groups=tuple(groups))


def _rank(name: str, preferred: Sequence[str]) -> int:
    return preferred.index(name) if name in preferred else len(preferred)
