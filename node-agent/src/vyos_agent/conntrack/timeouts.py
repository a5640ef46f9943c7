"""Read the timeouts that packets can set on this node's entries. An entry with a longer timeout must be a copy.

A standby writes the owner's conntrack entries with timeouts of hours, and the first packet resets that. The results
here map (protocol, whether the entry is established or assured) to the longest ordinary timeout in seconds.
"""

from __future__ import annotations

import socket
from pathlib import Path

from vyos_agent.conntrack import timeout_policies
from vyos_agent.conntrack.entry import DNS_QUERIES, OTHER_PROTOCOLS, Timeouts

_IPPROTO_DCCP = 33
_SYSCTL_NAMES = {
    socket.IPPROTO_TCP: "tcp",
    socket.IPPROTO_UDP: "udp",
    socket.IPPROTO_UDPLITE: "udp",
    socket.IPPROTO_ICMP: "icmp",
    socket.IPPROTO_ICMPV6: "icmpv6",
    socket.IPPROTO_GRE: "gre",
    socket.IPPROTO_SCTP: "sctp",
    _IPPROTO_DCCP: "dccp",
    OTHER_PROTOCOLS: "generic",
    DNS_QUERIES: "udp",
}
_ONLY_ESTABLISHED = ("_stream", "_established", "_max_retrans", "_unacknowledged")
"""The suffixes of the sysctls that never extend the timeout of an entry that is not established or assured."""


def of_sysctls() -> Timeouts:
    """Return the default timeouts. A kernel without conntrack has none."""
    timeouts_s: dict[tuple[int, bool], int] = {}
    for protocol, name in _SYSCTL_NAMES.items():
        for path in Path("/proc/sys/net/netfilter").glob(f"nf_conntrack_{name}_timeout*"):
            only_established = path.name.endswith(_ONLY_ESTABLISHED)
            _extend(timeouts_s, protocol, int(path.read_text()), only_established=only_established)
    return timeouts_s


def with_policies() -> Timeouts:
    """Return the maximum of the default timeouts and all timeout policies, as an entry does not show its policy."""
    timeouts_s = dict(of_sysctls())
    for protocol, state, timeout_s in timeout_policies.read():
        only_established = (protocol, state) == (socket.IPPROTO_TCP, timeout_policies.TCP_ESTABLISHED)
        _extend(timeouts_s, protocol, timeout_s, only_established=only_established)
    return timeouts_s


def _extend(timeouts_s: dict[tuple[int, bool], int], protocol: int, timeout_s: int, *, only_established: bool) -> None:
    """Raise a protocol's timeouts to at least `timeout_s`."""
    timeouts_s[protocol, True] = max(timeouts_s.get((protocol, True), 0), timeout_s)
    if not only_established:
        timeouts_s[protocol, False] = max(timeouts_s.get((protocol, False), 0), timeout_s)
