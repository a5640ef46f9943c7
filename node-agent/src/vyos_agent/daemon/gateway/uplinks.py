"""The addresses that the provider has given a group's uplinks (docs/protocol.md, section 32).

An uplink gets its address from a DHCP or PPP client, which runs only on the owner, as a host service. The agent only
observes these addresses. It reports those that are missing or on the wrong member. Connection sync needs their history,
to delete the conntrack entries with NAT to an address that the provider has replaced.
"""

from __future__ import annotations

import collections
import ipaddress
from collections.abc import Iterator
from typing import NamedTuple

from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.profile import UplinkAddresses, problem
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import ARPHRD_ETHER, KernelAddress
from vyos_api import limits
from vyos_api.agent.node_config import Group, Uplink, subnets
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem


class _Assigned(NamedTuple):
    uplink: Uplink
    entry: KernelAddress


class Uplinks:
    """Looks up this node's uplinks in the daemon's tables of links and addresses. No method blocks."""

    def __init__(self, links: Links, addresses: NodeAddresses) -> None:
        self._links = links
        self._addresses = addresses

    def addresses(self, group: Group) -> UplinkAddresses:
        """Return the addresses that this node has on the uplinks of a group."""
        addresses: UplinkAddresses = {}
        for uplink, entry in self._assigned(group):
            key = profile.key(uplink.interface, entry.ip.version)
            addresses[key] = (*addresses.get(key, ()), entry.ip.packed)
        return addresses

    def texts(self, group: Group) -> tuple[str, ...]:
        """Return this node's addresses on the uplinks of a group, as ADDRESS/PREFIX/INTERFACE."""
        return tuple(f"{entry.address}/{entry.prefix}/{uplink.interface}" for uplink, entry in self._assigned(group))

    def problems(self, group: Group, me: str, *, owns: bool) -> Iterator[Problem]:
        """Yield the problems of this member's uplinks. An uplink that its client creates (ppp0) may be missing."""
        if owns and group.uplinks:
            yield from self._problems_of_owner(group, me)
        yield from self._problems_of_interfaces(group, me, owns=owns)

    def _problems_of_owner(self, group: Group, me: str) -> Iterator[Problem]:
        assigned = self._assigned(group)
        # An IPv6 address may come from a router advertisement, although the client has no lease.
        version = min((address.version for address in group.addresses), default=4)
        if all(entry.ip.version != version for _, entry in assigned):
            names = " or ".join(self.device(uplink) for uplink in group.uplinks)
            hint = "see the journal of the DHCP or PPP client there, and check its interface and the provider"
            if not any(self._links.get(uplink.interface) for uplink in group.uplinks):
                hint = (
                    "the interface does not exist; check its name or altname, or the journal of its DHCP or PPP client"
                )
            finding = Finding(f"the owner, {me}, has no IPv{version} address on {names}", hint)
            yield problem(FailoverReason.NO_UPLINK_ADDRESS, FailoverEffect.RISKS_OUTAGE, "", finding)

        for uplink, entry in assigned:
            lans = subnets(address for address in group.addresses if address.interface != uplink.interface)
            for lan in filter(entry.network.overlaps, map(ipaddress.ip_network, lans)):
                fact = f"the provider's network {entry.network} on {me} overlaps {lan}"
                finding = Finding(fact, "renumber one of them")
                yield problem(FailoverReason.UPLINK_OVERLAPS, FailoverEffect.RISKS_OUTAGE, uplink.interface, finding)

    def _problems_of_interfaces(self, group: Group, me: str, *, owns: bool) -> Iterator[Problem]:
        for uplink in group.uplinks:
            name = uplink.interface
            link = self._links.get(uplink.interface)
            device = self.device(uplink)
            # Without a virtual MAC, a disabled interface is normal, because the DHCP or PPP client may enable it.
            if link and link.type == ARPHRD_ETHER and not link.up and (link.details.enabled or uplink.mac):
                finding = Finding(f"the uplink {name} of {me} is down", "set it up, and check its cable")
                yield problem(FailoverReason.UPLINK_DOWN, FailoverEffect.RANKS_LOWER, name, finding)

            beside_macvlan = self._on(name) if device != name else []
            ipv4_addresses = [entry for entry in self._on(device) if entry.ip.version == 4]
            if beside_macvlan:
                address = beside_macvlan[0].address
                hint = f"turn off DHCP and IPv6 on {name}, and run the client on {device}"
                finding = Finding(f"{me} has {address} on {name}, so the provider sees its real MAC address", hint)
                yield problem(FailoverReason.UPLINK_IN_USE, FailoverEffect.RISKS_OUTAGE, name, finding)
            elif ipv4_addresses and not owns:
                hint = "only the group's host service may add it, and must remove it when it stops"
                finding = Finding(f"the standby {me} has {ipv4_addresses[0].address} on {device}", hint)
                yield problem(FailoverReason.UPLINK_IN_USE, FailoverEffect.RISKS_OUTAGE, name, finding)

    def device(self, uplink: Uplink) -> str:
        """Return the name of the uplink's macvlan if that exists, and otherwise the uplink's interface."""
        return uplink.macvlan.name if uplink.macvlan and self._links.get(uplink.macvlan.name) else uplink.interface

    def _assigned(self, group: Group) -> list[_Assigned]:
        """Return the addresses from the provider, IPv4 first, and at most as many as a profile can hold."""
        shared = {address.ip for address in group.addresses}  # kernels before 5.18 do not mark shared addresses
        usable = []
        for uplink in group.uplinks:
            entries = (entry for name in uplink.names for entry in self._on(name))
            for entry in entries:
                if not entry.ip.is_link_local and entry.address not in shared:
                    usable.append(_Assigned(uplink, entry))
        usable.sort(key=lambda assigned: assigned.entry.ip.version)
        return usable[: limits.UPLINK_ADDRESSES]

    def _on(self, interface: str) -> list[KernelAddress]:
        link = self._links.get(interface)
        return list(self._addresses.on(link.index)) if link else []


class AddressHistory:
    """The uplink addresses of one group over time. An address stays current until it is replaced ([UPLINK-2])."""

    def __init__(self) -> None:
        self._latest: UplinkAddresses = {}
        self._replaced = collections.deque[str](maxlen=2 * limits.UPLINK_ADDRESSES)

    def update(self, group: Group, owner_addresses: UplinkAddresses) -> None:
        """Record the addresses that the owner has now."""
        keys = [profile.key(uplink.interface, version) for uplink in group.uplinks for version in (4, 6)]
        before = {key: self._latest.get(key, ()) for key in keys}
        self._latest = {key: owner_addresses.get(key) or before[key] for key in keys}
        self._replaced.extend(ip for ip in ips(before) if ip not in self.current)

    @property
    def current(self) -> tuple[str, ...]:
        """The latest uplink addresses. They stay current while a new owner waits for addresses from the provider."""
        return ips(self._latest)

    @property
    def replaced(self) -> tuple[str, ...]:
        """The most recent uplink addresses that the provider has replaced."""
        return tuple(ip for ip in self._replaced if ip not in self.current)


def ips(addresses: UplinkAddresses) -> tuple[str, ...]:
    """Return addresses as text, sorted. They may come from a peer, so those of an invalid length are left out."""
    packed = {address for of_uplink in addresses.values() for address in of_uplink}
    return tuple(str(ipaddress.ip_address(address)) for address in sorted(packed) if len(address) in (4, 16))
