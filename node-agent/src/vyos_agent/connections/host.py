"""What a router needs besides the entries to carry connections, and what a standby lacks of its owner's."""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from pathlib import Path

import msgspec

from vyos_agent.connections.entry import DUMP, HEADER, REQUEST
from vyos_agent.connections.table import Table
from vyos_agent.edge.kernel.netlink_socket import NetlinkSocket
from vyos_api.states_and_reasons import FailoverReason

FORWARDING = {4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}
TABLE_MAX, EVENTS = "net.netfilter.nf_conntrack_max", "net.netfilter.nf_conntrack_events"
_NETLINK_NETFILTER, _GET_CHAINS = 12, 10 << 8 | 4
_TYPE_NAT = b"\x08\x00\x07\x00nat\0"
"""The attribute NFTA_CHAIN_TYPE of a chain for NAT."""


class Host(msgspec.Struct, frozen=True):
    """The settings of one node."""

    table_max: int = 0
    forwards: tuple[int, ...] = ()
    """IP versions."""
    translates: bool = False
    """Whether it has a chain for NAT. Without one, the kernel ignores the translation in an entry."""


def read() -> Host:
    """Return the settings of this node."""
    return Host(_sysctl(TABLE_MAX) or 0, tuple(v for v, name in FORWARDING.items() if _sysctl(name)), _translates())


def unsupported(table: Table) -> str:
    """Return why this kernel cannot take part, and the fix; "" if it can."""
    try:
        table.probe()
    except OSError as error:
        return f"the kernel does not list its connections ({error.strerror}): run modprobe nf_conntrack_netlink"
    return "" if _sysctl(EVENTS) else f"the kernel reports no changes of connections: set the sysctl {EVENTS} to 1"


def lacks(mine: Host, owners: Host, owner: str, versions: Collection[int]) -> dict[str, str]:
    """Return what this node lacks to replace the owner, by FailoverReason. `versions`: the group's IP versions."""
    found: dict[str, str] = {}
    if missing := [FORWARDING[v] for v in owners.forwards if v in versions and v not in mine.forwards]:
        found[FailoverReason.NOT_FORWARDING] = f"it does not forward, as {owner} does: set {' and '.join(missing)} to 1"
    if owners.translates and not mine.translates:
        found[FailoverReason.NO_NAT] = f"it has no rules for NAT: load the same firewall as on {owner}"
    if mine.table_max < owners.table_max:
        cure = f"set {TABLE_MAX} to {owners.table_max}, as on {owner}"
        found[FailoverReason.TABLE_TOO_SMALL] = f"its conntrack table holds only {mine.table_max} entries: {cure}"
    return found


def _sysctl(name: str) -> int | None:
    try:
        return int(Path("/proc/sys", *name.split(".")).read_text())
    except OSError:
        return None


def _translates() -> bool:
    for legacy in ("ip_tables_names", "ip6_tables_names"):
        with contextlib.suppress(OSError):
            if "nat" in Path("/proc/net", legacy).read_text().split():
                return True
    with contextlib.suppress(OSError), contextlib.closing(NetlinkSocket(_NETLINK_NETFILTER)) as netlink:
        chains = netlink.dump(HEADER.pack(20, _GET_CHAINS, REQUEST | DUMP, 0, 0) + bytes(4))
        return any(_TYPE_NAT in chain for chain in chains)
    return False
