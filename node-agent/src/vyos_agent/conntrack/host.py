"""What a router needs besides the entries to carry connections, and what a standby lacks of its owner's."""

from __future__ import annotations

import functools
from collections.abc import Iterable
from pathlib import Path

import msgspec

from vyos_agent.conntrack import nat, timeouts
from vyos_agent.conntrack.entry import Timeouts
from vyos_agent.conntrack.table import Table
from vyos_agent.sync_protocol import GroupSyncConfig
from vyos_api.states_and_reasons import FailoverReason

FORWARDING = {4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}
TABLE_MAX, EVENTS = "net.netfilter.nf_conntrack_max", "net.netfilter.nf_conntrack_events"


class Host(msgspec.Struct, frozen=True):
    """The settings of one node, as PONG has them."""

    table_max: int = 0
    forwards: tuple[int, ...] = ()
    """IP versions."""
    translates: bool = False
    """Whether it has a chain for NAT."""
    snat: dict[str, bool] = {}
    """For each address of the group in its configuration: whether it translates sources to it."""


class Settings:
    """The settings of this node at one moment."""

    def __init__(self, known_nat: nat.Nat | None = None) -> None:
        self._table_max = _sysctl(TABLE_MAX) or 0
        self._forwards = tuple(v for v, name in FORWARDING.items() if _sysctl(name))
        self.nat = nat.read(known_nat)

    @functools.cached_property
    def timeouts_s(self) -> Timeouts:
        """The default timeouts. A node at rest never reads them."""
        return timeouts.of_sysctls()

    def of(self, group: GroupSyncConfig) -> Host:
        """Return those that matter for a group."""
        snat = {address: self.nat.translates_to(address) for address in group.addresses}
        return Host(self._table_max, self._forwards, self.nat.enabled, snat)


def unsupported(table: Table) -> str:
    """Return why this kernel cannot take part, and the fix; "" if it can."""
    try:
        table.probe()
    except OSError as error:
        return f"the kernel does not list its connections ({error.strerror}): run modprobe nf_conntrack_netlink"
    return "" if _sysctl(EVENTS) else f"the kernel reports no changes of connections: set the sysctl {EVENTS} to 1"


def owner_lacks(mine: Host, group: GroupSyncConfig) -> dict[str, str]:
    """Return what the owner lacks, by FailoverReason. Its standbys only compare themselves with it."""
    if missing := [FORWARDING[v] for v in _versions(group.networks) if v not in mine.forwards]:
        hint = f"set {' and '.join(missing)} to 1, or list only routed networks in connectionSync.networks"
        return {FailoverReason.OWNER_UNHEALTHY: f"the owner, {group.owner}, does not forward: {hint}"}
    return {}


def compare(mine: Host, owners: Host, group: GroupSyncConfig) -> dict[str, str]:
    """Return what this standby lacks to replace the owner, and the NAT that only the owner lacks, by FailoverReason."""
    found: dict[str, str] = {}
    owner, versions = group.owner, _versions((*group.networks, *group.addresses))
    if missing := [FORWARDING[v] for v in owners.forwards if v in versions and v not in mine.forwards]:
        found[FailoverReason.NOT_FORWARDING] = f"it does not forward, as {owner} does: set {' and '.join(missing)} to 1"
    if owners.translates and not mine.translates:
        found[FailoverReason.NO_NAT] = f"it has no rules for NAT: load the same firewall as on {owner}"
    elif address := _missing_snat(mine, owners):
        found[FailoverReason.NO_NAT] = f"no rule translates to {address} there: load the same firewall as on {owner}"
    if address := _missing_snat(owners, mine):
        hint = "load the same firewall as on its standby"
        found[FailoverReason.OWNER_UNHEALTHY] = f"the owner, {owner}, has no rule that translates to {address}: {hint}"
    if mine.table_max < owners.table_max:
        hint = f"set {TABLE_MAX} to {owners.table_max}, as on {owner}"
        hint += "; kube-proxy overwrites it at each start unless its conntrack.maxPerCore is 0"
        found[FailoverReason.TABLE_TOO_SMALL] = f"its conntrack table holds only {mine.table_max} entries: {hint}"
    return found


def _missing_snat(host: Host, other: Host) -> str | None:
    """Return an address that both have in their configuration, and to which only the other one translates."""
    return next((address for address, found in host.snat.items() if other.snat.get(address) and not found), None)


def _versions(addresses: Iterable[str]) -> list[int]:
    return sorted({6 if ":" in text else 4 for text in addresses})


def _sysctl(name: str) -> int | None:
    try:
        return int(Path("/proc/sys", *name.split(".")).read_text())
    except OSError:
        return None
