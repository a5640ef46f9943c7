"""Print this node's links, addresses, routes, rules and settings as JSON, for `vyos-cluster support-bundle`.

The agent's image has no `ip`. This runs in the daemon's container, so its memory must stay small even if the node has a
full BGP table.
"""

from __future__ import annotations

import itertools
import json
import os
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pyroute2.netlink import NLM_F_DUMP, NLMSG_DONE, NLMSG_ERROR, rtnl
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg
from pyroute2.netlink.rtnl.marshal import MarshalRtnl

from vyos_agent.netlink.netlink_socket import RECEIVE_BYTES, encode

OBJECTS_MAX = 2_000
"""The limit for each kind of object: links, addresses, routes and rules."""
DUMPS = {
    "links": rtnl.RTM_GETLINK,
    "addresses": rtnl.RTM_GETADDR,
    "routes": rtnl.RTM_GETROUTE,
    "rules": rtnl.RTM_GETRULE,
}
SYSCTLS = (
    "ipv4/ip_forward",
    "ipv4/conf/*/arp_*",
    "ipv4/conf/*/rp_filter",
    "ipv4/conf/*/promote_secondaries",
    "ipv4/igmp_max_memberships",
    "ipv6/conf/*/forwarding",
    "ipv6/conf/*/disable_ipv6",
    "netfilter/nf_conntrack_*",
)


def _dump(kind: int) -> Iterator[dict[str, Any]]:
    """Yield the scalar attributes of each object. Nested attributes are omitted, as they may contain tunnel keys."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as sock:
        sock.send(encode(ifinfmsg(), kind, NLM_F_DUMP, {}))  # all zeros, which means "all families" in each dump
        while True:
            for message in MarshalRtnl().parse(sock.recv(RECEIVE_BYTES)):
                if message["header"]["type"] in (NLMSG_DONE, NLMSG_ERROR):
                    return
                attributes = [(attribute.name, attribute.value) for attribute in message["attrs"]]
                fields = [*message.items(), *attributes]
                yield {name: value for name, value in fields if isinstance(value, int | str) and name != "UNKNOWN"}


def _sysctls() -> Iterator[tuple[str, str]]:
    for pattern in SYSCTLS:
        for path in sorted(Path("/proc/sys/net").glob(pattern)):
            name = ".".join(path.relative_to("/proc/sys").parts)
            try:
                yield name, path.read_text().strip()
            except OSError as error:
                yield name, f"({error.strerror})"


def main() -> None:
    """Print the kernel version, the network objects and the sysctls as JSON."""
    dumps = {name: list(itertools.islice(_dump(kind), OBJECTS_MAX)) for name, kind in DUMPS.items()}
    json.dump({"kernel": os.uname().release, **dumps, "sysctls": dict(_sysctls())}, sys.stdout, indent=1)


if __name__ == "__main__":
    main()
