"""The rules of the fence, as text for the nft program. `daemon.components.fence` explains and loads them. Pure.

The fence makes shared addresses unreachable when the daemon stops renewing them. Each address is in a set `fenced`.
It is also in a set `live`, but only until a timeout. The ingress chain drops packets to an address that is fenced and
not live. The daemon sends renewal packets, for which the egress chain restarts the timeout, and which it then drops.

`@nh,OFFSET,LENGTH` selects bits, counted from the IPv6 header: the next header is at 48, the destination at 192, and
the target of a neighbor solicitation at 384.
"""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from collections.abc import Callable, Iterable, Mapping, Sequence

from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_api.agent.node_config import Address, is_link_local

MARK = 0x7679
PROTOCOL = 253
"""An experimental IP protocol number (RFC 3692). With the mark and the destination, it identifies renewal packets."""
UNQUOTABLE = frozenset('"*\\')
"""Characters that the kernel allows in interface names, but that nft's quoted strings cannot contain."""
KEYS = {"4": "typeof ip daddr", "6": "typeof @nh,192,128", "mac": "typeof ether saddr"}
"""The key type of each set. IPv6 uses raw bytes, so that the same sets also match neighbor solicitations."""
IS_IPV6 = "@nh,0,4 6"
"""Matches IPv6 packets. With `meta protocol ip6`, nft could not load its own listing of the table, which would break
every saved copy of the router's ruleset."""


@dataclasses.dataclass(frozen=True, slots=True)
class FenceTable:
    """The contents of a fence's nftables table."""

    addresses: frozenset[Address]
    links: frozenset[tuple[int, str]]
    """The index and name of each interface. A recreated interface has a new index, and needs new chains."""
    life_ms: int


def removal(table: str) -> str:
    """Return the transaction that removes a table, whether it exists or not."""
    return f"add table netdev {table}; delete table netdev {table}"


def replacement(
    table: str, wanted: FenceTable, left_ms: Mapping[Address, int], find_link: Callable[[str | None], Link | None]
) -> str:
    """Return the transaction that replaces a table. Without a renewal, addresses stay reachable for `left_ms`."""
    # Each zone has two sets. A zone is an IP version, an interface's link-local addresses, or its virtual MACs.
    zones: dict[str, list[Address]] = {"4": [], "6": []}
    for address in sorted(wanted.addresses, key=lambda address: address.scoped):
        link = find_link(address.interface)
        if is_link_local(address.ip):
            zones.setdefault(f"6_{link.index if link is not None else 0}", []).append(address)
        else:
            zones["6" if ":" in address.ip else "4"].append(address)
        if address.mac is not None and link is not None:
            zones.setdefault(f"mac_{link.index}", []).append(address)
    alive = {address: ms for address, ms in left_ms.items() if ms > 0}
    body = f"{_sets(zones, alive, wanted.life_ms)} {_chains(sorted(wanted.links), zones, wanted.life_ms)}"
    return f"{removal(table)}; table netdev {table} {{ {body} }}"


def arguments(transaction: str) -> list[str]:
    """Split a transaction before each set and chain, because Linux limits one argument to 128 KiB. nft joins them."""
    return re.split("(?<=;) (?=set |chain )", transaction)


def unquotable(wanted: FenceTable | None) -> str:
    """Return an error if nft cannot quote the kernel's name of an interface, or else ""."""
    names = sorted(name for _, name in wanted.links) if wanted is not None else []
    invalid = next((name for name in names if not UNQUOTABLE.isdisjoint(name)), None)
    return "" if invalid is None else f"the interface name {invalid!r} is not supported: rename the interface"


def _sets(zones: Mapping[str, Sequence[Address]], left_ms: Mapping[Address, int], life_ms: int) -> str:
    sets: list[str] = []
    for zone, addresses in zones.items():
        kind, _, _ = zone.partition("_")
        key = KEYS[kind]
        elements = {address: str(address.mac) if kind == "mac" else _element(address) for address in addresses}
        fenced = ", ".join(dict.fromkeys(elements.values()))
        ends_ms = {element: left_ms[address] for address, element in elements.items() if address in left_ms}
        # Each element gets the full timeout, because nft cannot load a listing in which `expires` exceeds `timeout`.
        alive = ", ".join(f"{element} timeout {life_ms}ms expires {ms}ms" for element, ms in ends_ms.items())
        sets.append(f"set fenced{zone} {{ {key}; {_elements_clause(fenced)} }}")
        flags = f"size 65535; flags dynamic,timeout; timeout {life_ms}ms;"
        sets.append(f"set live{zone} {{ {key}; {flags} {_elements_clause(alive)} }}")
    return "; ".join(sets) + ";"


def _elements_clause(elements: str) -> str:
    return f"elements = {{ {elements} }};" if elements else ""


def _element(address: Address) -> str:
    ip = ipaddress.ip_address(address.ip)
    return str(ip) if ip.version == 4 else f"0x{int(ip):032x}"


def _chains(links: Iterable[tuple[int, str]], zones: Iterable[str], life_ms: int) -> str:
    ours = f"meta mark {MARK:#x}"
    local = "fib daddr . iif type local"  # a router that forwards packets to the owner must not drop them
    egress = [
        f"{ours} ip protocol {PROTOCOL} ip daddr @fenced4 update @live4 {{ ip daddr timeout {life_ms}ms }} drop",
        f"{ours} {IS_IPV6} @nh,48,8 {PROTOCOL} @nh,192,128 @fenced6 "
        f"update @live6 {{ @nh,192,128 timeout {life_ms}ms }} drop",
    ]
    ingress = [
        f"ip daddr @fenced4 ip daddr != @live4 {local} drop",
        f"{IS_IPV6} @nh,192,128 @fenced6 @nh,192,128 != @live6 {local} drop",
        "arp operation request arp daddr ip @fenced4 arp daddr ip != @live4 drop",
        "icmpv6 type nd-neighbor-solicit @nh,384,128 @fenced6 @nh,384,128 != @live6 drop",
    ]
    text = ""
    for number, (index, name) in enumerate(links):
        for hook, rules in (("egress", egress), ("ingress", ingress)):
            head = f'type filter hook {hook} device "{name}" priority -300;'
            chain = list(rules)
            if f"6_{index}" in zones:  # repeat the IPv6 rules with the sets of this interface's link-local addresses
                chain.append("ether type { 0x8100, 0x88a8 } accept")  # a VLAN on this interface is another link
                chain += [re.sub("@(fenced6|live6)", rf"@\1_{index}", rule) for rule in rules if "@fenced6" in rule]
            if f"mac_{index}" in zones:
                chain = [*_mac_rules(hook, index, life_ms), *chain]
            text += f"chain {hook}{number} {{ {head} {'; '.join(chain)}; }} ; "
    return text


def _mac_rules(hook: str, index: int, life_ms: int) -> list[str]:
    field = "ether saddr" if hook == "egress" else "ether daddr"
    fenced = f"@fencedmac_{index}"
    live = f"@livemac_{index}"
    renewal = f"meta mark {MARK:#x} {field} {fenced} update {live} {{ {field} timeout {life_ms}ms }}"
    # Another group may have the same MAC address in a VLAN, whose frames pass this interface with a tag.
    drop = f"ether type {{ ip, ip6, arp }} {field} {fenced} {field} != {live} drop"
    return [renewal, drop] if hook == "egress" else [drop]
