"""Rules of policy routing as kernel objects of a group (`object_kind.ObjectKind`)."""

from __future__ import annotations

import functools
import ipaddress
import socket
from collections.abc import Iterator

from pyroute2.netlink import NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, rtnl
from pyroute2.netlink.rtnl.fibmsg import FR_ACT_TO_TBL, fibmsg

from vyos_agent.daemon.kernel.routing.object_kind import FAMILIES, PROTOCOL, network_text
from vyos_agent.netlink.netlink_socket import NetlinkSocket, decoded, encode
from vyos_api.agent.node_config import RoutingRule

EVENT_GROUPS: int = rtnl.RTMGRP_IPV4_RULE | rtnl.RTMGRP_IPV6_RULE
IGNORED_EVENTS: tuple[tuple[tuple[int, int], ...], ...] = ()


def addition(rule: RoutingRule, index: int | None, *, replace: bool) -> bytes:
    """Encode the request that adds a rule. Its key is the whole rule, so there is nothing to replace."""
    return _request(rtnl.RTM_NEWRULE, NLM_F_CREATE | NLM_F_EXCL, rule)


def removal(rule: RoutingRule) -> bytes:
    """Encode the request that removes a rule of ours."""
    return _request(rtnl.RTM_DELRULE, 0, rule)


def listed(netlink: NetlinkSocket) -> Iterator[RoutingRule]:
    """Yield our rules."""
    versions = {family: version for version, family in FAMILIES.items()}
    for reply in netlink.dump(encode(fibmsg(), rtnl.RTM_GETRULE, NLM_F_DUMP, {"family": socket.AF_UNSPEC})):
        with decoded(fibmsg(), reply) as rule:
            if rule["family"] in versions and rule.get_attr("FRA_PROTOCOL") == PROTOCOL:
                family = rule["family"]
                source = network_text(family, rule.get_attr("FRA_SRC"), rule["src_len"]) if rule["src_len"] else None
                to = network_text(family, rule.get_attr("FRA_DST"), rule["dst_len"]) if rule["dst_len"] else None
                table = rule.get_attr("FRA_TABLE")
                priority = rule.get_attr("FRA_PRIORITY")
                yield RoutingRule(versions[family], table, priority, source, to, rule.get_attr("FRA_FWMARK"))


def sources(netlink: NetlinkSocket) -> Iterator[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    """Yield the source networks by which the rules of all programs select packets. Raises OSError."""
    for reply in netlink.dump(encode(fibmsg(), rtnl.RTM_GETRULE, NLM_F_DUMP, {"family": socket.AF_UNSPEC})):
        with decoded(fibmsg(), reply) as rule:
            if rule["family"] in FAMILIES.values() and rule["src_len"]:
                yield ipaddress.ip_network((rule.get_attr("FRA_SRC"), rule["src_len"]), strict=False)


def may_divert(rule: RoutingRule, ip: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    """Return whether the rule could match the unmarked packets that this node sends to `ip`."""
    reaches = ip.version == rule.version and (rule.to is None or ip in ipaddress.ip_network(rule.to))
    return reaches and rule.mark is None


@functools.lru_cache(maxsize=1024)
def _request(kind: int, flags: int, rule: RoutingRule) -> bytes:
    fields = {"family": FAMILIES[rule.version], "action": FR_ACT_TO_TBL}
    attributes: list[tuple[str, object]] = [
        ("FRA_TABLE", rule.table),
        ("FRA_PRIORITY", rule.priority),
        ("FRA_PROTOCOL", PROTOCOL),
        ("FRA_FWMARK", rule.mark or None),
    ]
    for name, prefix, text in (("FRA_SRC", "src_len", rule.source), ("FRA_DST", "dst_len", rule.to)):
        if text is not None:
            network = ipaddress.ip_network(text)
            fields[prefix] = network.prefixlen
            attributes.append((name, str(network.network_address)))
    return encode(fibmsg(), kind, flags, fields, attributes)
