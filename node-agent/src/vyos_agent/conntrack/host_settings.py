"""Compare the NAT and conntrack settings of a standby with those of the owner.

Copied conntrack entries are useless on a standby that lacks the NAT rules or the room for them. So the owner sends its
settings (`Host`) over the sync stream, and the standby reports each difference as a problem in the status.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from vyos_agent import forwarding_sysctls
from vyos_agent.conntrack import nat, timeouts
from vyos_agent.conntrack.entry import Timeouts
from vyos_agent.conntrack.table import ConntrackTable
from vyos_agent.sync_protocol import GroupSyncConfig, SyncProblem
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.status.finding import Finding

FORWARDING = {4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}
TABLE_MAX = "net.netfilter.nf_conntrack_max"
EVENTS = "net.netfilter.nf_conntrack_events"


class Host(msgspec.Struct, frozen=True):
    """The settings of one node, as sent in a PONG record."""

    table_max: int = 0
    forwards: tuple[int, ...] = ()
    """The IP versions that the node forwards."""
    translates: bool = False
    """Whether the node has a NAT chain."""
    snat: dict[str, bool] = {}
    """Whether the node has an SNAT rule for each address of the group."""


class ConntrackSettings:
    """The settings of this node at one moment."""

    def __init__(self, rules: nat.Nat) -> None:
        self._table_max = _sysctl(TABLE_MAX) or 0
        self.nat = rules
        self._hosts: dict[tuple[str, ...], Host] = {}
        """The results of `of`, by the group's addresses. Each report and each PONG needs one."""

    @functools.cached_property
    def timeouts_s(self) -> Timeouts:
        """The default conntrack timeouts. They are read on first use, because an idle node does not need them."""
        return timeouts.of_sysctls()

    def of(self, group: GroupSyncConfig) -> Host:
        """Return the settings that matter for a group."""
        if group.addresses not in self._hosts:
            snat = {address: self.nat.has_snat_to(address) for address in group.addresses}
            forwards = tuple(version for version in FORWARDING if _forwards(version, group.interfaces))
            self._hosts[group.addresses] = Host(self._table_max, forwards, self.nat.enabled, snat)
        return self._hosts[group.addresses]


def unsupported(table: ConntrackTable) -> Finding | None:
    """Return why this kernel cannot sync conntrack entries, and the fix; None if it can."""
    try:
        table.probe()
    except OSError as error:
        return Finding(f"the conntrack table cannot be read ({error.strerror})", "run modprobe nf_conntrack_netlink")
    return None if _sysctl(EVENTS) else Finding("the kernel sends no conntrack events", f"set the sysctl {EVENTS} to 1")


def owner_problems(mine: Host, group: GroupSyncConfig) -> Iterator[SyncProblem]:
    """Yield the problems of the owner's settings."""
    if missing := [FORWARDING[version] for version in _versions(group.networks) if version not in mine.forwards]:
        hint = f"set {' and '.join(missing)} to 1, or list only routed networks in connectionSync.networks"
        finding = Finding(f"the owner, {group.owner}, does not forward", hint)
        yield SyncProblem(FailoverReason.OWNER_UNHEALTHY, FailoverEffect.RISKS_OUTAGE, finding)


def compare(mine: Host, owners: Host, owner: str) -> Iterator[SyncProblem]:
    """Yield the differences in NAT (including iptables-legacy), in SNAT for each address, and in the table's size.

    The daemon compares the other settings of a gateway's members.
    """
    if mine == owners:
        return
    hint = f"load the same firewall as on {owner}"
    if owners.translates and not mine.translates:
        finding = Finding("it has no NAT rules", hint)
        yield SyncProblem(FailoverReason.NO_NAT, FailoverEffect.LOSES_CONNECTIONS, finding)
    elif address := _missing_snat(mine, owners):
        finding = Finding(f"it has no SNAT rule for {address}", hint)
        yield SyncProblem(FailoverReason.NO_NAT, FailoverEffect.LOSES_CONNECTIONS, finding)
    if address := _missing_snat(owners, mine):
        fact = f"the owner, {owner}, has no SNAT rule for {address}"
        finding = Finding(fact, "load the same firewall as on its standby")
        yield SyncProblem(FailoverReason.OWNER_UNHEALTHY, FailoverEffect.RISKS_OUTAGE, finding)
    if mine.table_max < owners.table_max:
        hint = f"set {TABLE_MAX} to {owners.table_max}, as on {owner}"
        hint += "; kube-proxy overwrites it unless its conntrack.maxPerCore is 0"
        finding = Finding(f"its conntrack table holds only {mine.table_max} entries", hint)
        yield SyncProblem(FailoverReason.TABLE_TOO_SMALL, FailoverEffect.LOSES_SOME_CONNECTIONS, finding)


def _missing_snat(host: Host, other: Host) -> str | None:
    """Return a shared address for which `other` has an SNAT rule and `host` has none."""
    return next((address for address, has_rule in host.snat.items() if other.snat.get(address) and not has_rule), None)


def _versions(addresses: Iterable[str]) -> list[int]:
    return sorted({6 if ":" in text else 4 for text in addresses})


def _forwards(version: int, interfaces: Iterable[str]) -> bool:
    """Whether this node forwards at all, or from any of these interfaces. The daemon compares each interface."""
    for interface in ("all", *interfaces):
        with contextlib.suppress(OSError):
            if forwarding_sysctls.forwards(version, interface):
                return True
    return False


def _sysctl(name: str) -> int | None:
    try:
        return int(Path("/proc/sys", *name.split(".")).read_text())
    except OSError:
        return None
