"""Read the firewall's conntrack timeout policies."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP

from vyos_agent.netlink.netlink_socket import NetlinkSocket, nested
from vyos_agent.netlink.nft_messages import NFTABLES, message, unpack

_GET_OBJECT, _OBJECT_TYPE, _OBJECT_DATA, _CT_TIMEOUT, _NFT_PROTOCOL, _NFT_STATES = NFTABLES << 8 | 19, 3, 4, 7, 2, 3
"""From linux/netfilter/nf_tables.h."""
_GET_POLICY, _POLICY_PROTOCOL, _POLICY_STATES, TCP_ESTABLISHED = 0x801, 3, 4, 3
"""From linux/netfilter/nfnetlink_cttimeout.h."""


def read() -> list[tuple[int, int, int]]:
    """Return the protocol, the state and the seconds of each timeout of each policy."""
    return [(protocol, state, int.from_bytes(value)) for protocol, data in _policies() for state, value in nested(data)]


def _policies() -> Iterator[tuple[int, bytes]]:
    """Yield the protocol and the encoded timeouts of each `ct timeout` of nftables, and each policy of nfct."""
    with contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        with contextlib.suppress(OSError):  # the kernel may lack either subsystem
            for reply in netlink.dump(message(_GET_OBJECT, NLM_F_DUMP, {_OBJECT_TYPE: _CT_TIMEOUT}, family=0)):
                policy = dict(nested(dict(unpack(reply))[_OBJECT_DATA]))
                yield policy[_NFT_PROTOCOL][0], policy.get(_NFT_STATES, b"")
        with contextlib.suppress(OSError):
            for reply in netlink.dump(message(_GET_POLICY, NLM_F_DUMP, family=0)):
                policy = dict(unpack(reply))
                yield policy[_POLICY_PROTOCOL][0], policy.get(_POLICY_STATES, b"")
