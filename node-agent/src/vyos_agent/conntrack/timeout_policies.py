"""Read the firewall's conntrack timeout policies.

A policy gives some connections other timeouts than the sysctls do. The sync process recognizes a copied entry by its
long timeout, so it must know how long an ordinary one can be (`timeouts.with_policies`).
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP

from vyos_agent.netlink.netlink_socket import NetlinkSocket, nested
from vyos_agent.netlink.nft_messages import NFTABLES, message, unpack

# For `ct timeout` objects of nftables, from linux/netfilter/nf_tables.h.
_GET_OBJECT = (NFTABLES << 8) | 19  # NFT_MSG_GETOBJ
_OBJECT_TYPE = 3
_OBJECT_DATA = 4
_CT_TIMEOUT = 7
_NFT_PROTOCOL = 2
_NFT_STATES = 3

# For the policies of nfct, from linux/netfilter/nfnetlink_cttimeout.h.
_GET_POLICY = 0x801  # IPCTNL_MSG_TIMEOUT_GET
_POLICY_PROTOCOL = 3
_POLICY_STATES = 4

TCP_ESTABLISHED = 3
"""The number of this state in both kinds of policy (CTA_TIMEOUT_TCP_ESTABLISHED)."""


def read() -> list[tuple[int, int, int]]:
    """Return the protocol, the state and the seconds of each timeout of each policy."""
    timeouts = []
    for protocol, states in _policies():
        for state, seconds in nested(states):
            timeouts.append((protocol, state, int.from_bytes(seconds)))
    return timeouts


def _policies() -> Iterator[tuple[int, bytes]]:
    """Yield the protocol and the encoded timeouts of each `ct timeout` of nftables, and each policy of nfct."""
    with contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        with contextlib.suppress(OSError):  # the kernel may lack either subsystem
            for reply in netlink.dump(message(_GET_OBJECT, NLM_F_DUMP, {_OBJECT_TYPE: _CT_TIMEOUT}, family=0)):
                attributes = dict(unpack(reply))
                policy = dict(nested(attributes[_OBJECT_DATA]))
                yield int.from_bytes(policy[_NFT_PROTOCOL]), policy.get(_NFT_STATES, b"")
        with contextlib.suppress(OSError):
            for reply in netlink.dump(message(_GET_POLICY, NLM_F_DUMP, family=0)):
                policy = dict(unpack(reply))
                yield int.from_bytes(policy[_POLICY_PROTOCOL]), policy.get(_POLICY_STATES, b"")
