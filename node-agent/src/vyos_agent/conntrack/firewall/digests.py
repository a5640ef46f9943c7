"""Read the administrator's part of the nftables ruleset, as a digest of each chain and of each static set or map.

The members of a gateway compare these digests, to report a standby whose firewall differs from the owner's. Whatever
differs between two correct routers is therefore left out: the chains of other programs, and sets that packets fill.

The ruleset is read by netlink, because a node need not have nft. The rules of ignored chains are not even requested, so
those of kube-proxy cost little. The numbers of attributes are those of linux/netfilter/nf_tables.h.
"""

from __future__ import annotations

import contextlib
import fnmatch
import itertools
import re
from collections.abc import Callable, Iterable, Iterator

from pyroute2.netlink import NETLINK_NETFILTER, NLM_F_DUMP

from vyos_agent.conntrack.firewall import nft_rule
from vyos_agent.conntrack.firewall.docker_rules import OWN_CHAINS, DockerRules
from vyos_agent.conntrack.firewall.nft_rule import Elements, NftRule
from vyos_agent.firewall_summary import FORWARD_CHAINS, OWN_TABLES, Firewall, RuleSummary, digest
from vyos_agent.netlink import nft_messages as nft
from vyos_agent.netlink.netlink_socket import HEADER, NetlinkSocket, nested
from vyos_agent.netlink.nft_messages import message, text, unpack

IGNORED = (
    f"{OWN_TABLES}*",
    *("KUBE-*", "kube-proxy", "kube-router*", "kube-network-policies", "IP-MASQ*", "KIND-*", "kindnet*"),
    *("CNI-*", "cni_*", "cni-br-iface-*", "FLANNEL-*", "flannel-*", "cali-*", "calico*", "CILIUM_*", "OLD_CILIUM_*"),
    *("ANTREA-*", "antrea"),
    *("WEAVE*", "OVN-*", "ovn-kubernetes", "DOCKER", "DOCKER-[!U]*", "docker-bridges", "NETAVARK*", "netavark"),
    *("f2b-*", "sshguard", "crowdsec*", "CROWDSEC*", "wg-quick-*", "netbird", "NETBIRD-*"),
    *("miniupnpd*", "prerouting_miniupnpd", "postrouting_miniupnpd", "MINIUPNPD*"),
    *("ts-input", "ts-forward", "ts-postrouting", "ts-clamp", "lxc/*", "lxd/*", "incus/*"),
    *("LIBVIRT_*", "libvirt_network", "libvirt-in", "libvirt-in-post", "libvirt-out", "libvirt-host-in"),
    *("libvirt-[IO]-*", "[IO]-vnet*", "F[IO]-vnet*", "HI-vnet*"),  # libvirt's filters for each virtual machine
)
"""The tables and chains of programs that keep their own state on each host: this daemon, Kubernetes, its network
plugins, container runtimes, ban lists, UPnP, VPN clients and hypervisors."""
_DOCKER_USER = "DOCKER-USER"
"""Docker creates this chain and the jump to it, but its rules are the administrator's."""
ELEMENTS_MAX = 2_048
"""The most elements of a set that are compared. A network counts twice. A blocklist of 100,000 would take 3 s."""
_LARGE = Elements(b"large")
_FOREIGN_RULE = re.compile(
    rb"cali:|cilium[-:]|flanneld |kube-router |KUBE-ROUTER |Antrea: |docker0\0"
    rb"|generated for (?:LXD|Incus) |wg-quick\(8\) rule for "
)
"""Matches the rules that those programs add to the built-in chains of iptables, and those that name docker0."""
_FAMILIES = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}
_DORMANT = 1
"""The flag of a table that is switched off."""
_ANONYMOUS = 1
"""The flag of a set that is written inside a rule."""
_DYNAMIC = 0x30
"""The flags of a set whose elements come and go: NFT_SET_TIMEOUT and NFT_SET_EVAL."""
# Key types, from nft's datatype.h.
_INTERFACE_INDEX = 20
_INTERFACE_NAME = 41
_TYPE_BITS = 6
"""The type of a concatenated key has this many bits for each part."""
_ACCEPT = (1).to_bytes(4)
_TABLE_NAME = 1
_TABLE_FLAGS = 2
_CHAIN_TABLE = 1
_CHAIN_NAME = 3
_CHAIN_HOOK = 4
_CHAIN_POLICY = 5
_CHAIN_TYPE = 7
_RULE_EXPRESSIONS = 4
_SET_NAME = 2
_SET_FLAGS = 3
_SET_KEY_TYPE = 4
_SET_DATA_TYPE = 6
_LIST_ELEMENTS = 3
_ELEMENT_KEY = 1
_ELEMENT_DATA = 2
_ELEMENT_FLAGS = 3
_ELEMENT_OBJECT = 9
_ELEMENT_KEY_END = 10
# The attributes that narrow a dump of rules, sets or elements.
_IN_TABLE = 1
_IN_CHAIN_OR_SET = 2
_ATTRIBUTE_HEADER_BYTES = 4

Attributes = dict[int, bytes]


def read(netlink: NetlinkSocket, ignored: Iterable[str] = ()) -> Firewall:
    """Return the ruleset without the tables, chains and sets that match IGNORED or `ignored` (`spec.ignoredChains`).

    Raises OSError, for example if a table is replaced while it is being read.
    """
    pattern = re.compile("|".join(map(fnmatch.translate, (*IGNORED, *ignored))))
    firewall = Firewall()
    tables: dict[tuple[int, bytes], _Table] = {}
    for reply in netlink.dump(message(nft.GET_TABLE, NLM_F_DUMP, family=0)):
        family = reply[HEADER.size]
        attributes = dict(unpack(reply))
        name = attributes[_TABLE_NAME]
        is_dormant = int.from_bytes(attributes[_TABLE_FLAGS]) & _DORMANT
        if not (is_dormant or pattern.match(text(name))):
            tables[family, name] = _Table(netlink, family, text(name), pattern.match)

    for family in {family for family, _ in tables}:
        of_docker = (tables[family, name] for name in (b"filter\0", b"nat\0") if (family, name) in tables)
        docker = DockerRules(rule for table in of_docker for name in OWN_CHAINS for rule in table.rules(name))
        for reply in netlink.dump(message(nft.GET_CHAIN, NLM_F_DUMP, family=family)):
            if b"\0KUBE-" in reply:  # there may be thousands, so they are not even decoded
                continue
            chain = dict(unpack(reply))
            if table := tables.get((family, chain.get(_CHAIN_TABLE, b""))):
                table.add_chain(chain, docker, firewall)

    for table in tables.values():  # last, because the rules show which sets packets fill
        table.add_sets(firewall)
    return firewall


def _summary(rule: NftRule) -> RuleSummary:
    uses_conntrack = any(name == "ct" for name, _ in rule.expressions)
    return RuleSummary(frozenset(rule.interfaces), frozenset(rule.constants), rule.source_nat, uses_conntrack)


def _content(rule: NftRule) -> list[tuple[str, list[tuple[int, bytes]]]]:
    """Return what is hashed of a rule. Newer kernels list more attributes, which are zero unless the rule uses them."""
    content = []
    for name, attributes in rule.expressions:
        nonzero = sorted((kind, value) for kind, value in attributes.items() if any(value))
        content.append((name, nonzero))
    return content


def _key_parts(key_type: int) -> list[int]:
    """Return the type of each part of a set's key. A concatenation such as `iif . ip saddr` has several."""
    mask = (1 << _TYPE_BITS) - 1
    return [(key_type >> shift) & mask for shift in range(0, key_type.bit_length(), _TYPE_BITS)]


class _Table:
    """Adds the chains and sets of one table to a `Firewall`. `matches(name)` is true for a name to ignore."""

    def __init__(self, netlink: NetlinkSocket, family: int, name: str, matches: Callable[[str], object]) -> None:
        self._netlink = netlink
        self._family = family
        self._name = name
        self._matches = matches
        self._title = f"{_FAMILIES.get(family, family)} {name}"
        self._sets: dict[str, Elements] = {}
        self._compared_sets: dict[str, str] = {}
        """The kind ("set" or "map") of each set that is compared between members, by name."""
        for attributes in self._dump(nft.GET_SET):
            set_name = text(attributes[_SET_NAME])
            flags = int.from_bytes(attributes.get(_SET_FLAGS, b""))
            if not flags & _DYNAMIC and not self._ignores(set_name):
                self._sets[set_name] = self._elements(set_name, int.from_bytes(attributes[_SET_KEY_TYPE]))
                if not flags & _ANONYMOUS:
                    self._compared_sets[set_name] = "map" if _SET_DATA_TYPE in attributes else "set"

    def add_chain(self, chain: Attributes, docker: DockerRules, firewall: Firewall) -> None:
        chain_name = text(chain[_CHAIN_NAME])
        if self._ignores(chain_name):
            return
        rules = list(self.rules(chain_name))
        if rules and rules[-1].only_returns:  # a final `return` has no effect
            rules.pop()
        for rule in rules:
            for name in rule.updates:
                self._compared_sets.pop(name, None)
        title = f"chain {self._title} {nft_rule.chain_name(chain[_CHAIN_NAME])}"
        # The summaries include Docker's rules, which do the NAT of a LAN whose bridge was given to Docker.
        if rules and _FAMILIES.get(self._family) in ("inet", "ip", "ip6"):
            firewall.rules[title] = [_summary(rule) for rule in rules if rule.interfaces or rule.source_nat]

        contents = [_content(rule) for rule in rules if not docker.has(self._name, chain_name, rule)]
        # An empty chain counts as missing, because iptables creates its built-in chains when they are first used.
        if not contents and chain.get(_CHAIN_POLICY, _ACCEPT) == _ACCEPT:
            return
        earlier = firewall.digests.get(title)  # all anonymous chains of a table have the same title
        hook_policy_type = [chain.get(kind) for kind in (_CHAIN_HOOK, _CHAIN_POLICY, _CHAIN_TYPE)]
        firewall.digests[title] = digest((title, earlier, hook_policy_type, contents))
        if contents and title in FORWARD_CHAINS:
            firewall.forward_rules[title] = digest((title, contents))

    def add_sets(self, firewall: Firewall) -> None:
        for name, kind in self._compared_sets.items():
            title = f"{kind} {self._title} {name}"
            firewall.digests[title] = digest((title, self._sets[name].digest))
        large = (name for name, elements in self._sets.items() if elements is _LARGE)
        firewall.large_sets.extend(f"{self._compared_sets.get(name, 'set')} {self._title} {name}" for name in large)

    def rules(self, chain_name: str) -> Iterator[NftRule]:
        """Yield the rules of a chain, except those of ignored programs."""
        for attributes in self._dump(nft.GET_RULE, chain_name):
            if not chain_name.startswith("DOCKER") and _FOREIGN_RULE.search(b"".join(attributes.values())):
                continue
            rule = nft_rule.parse(attributes.get(_RULE_EXPRESSIONS, b""), lambda name: self._sets.get(name, Elements()))
            if rule.expressions and not self._uses_ignored(rule):
                yield rule

    def _uses_ignored(self, rule: NftRule) -> bool:
        return rule.calls == _DOCKER_USER or any(map(self._ignores, filter(None, (rule.calls, *rule.ipsets))))

    def _ignores(self, name: str) -> bool:
        return bool(self._matches(name) or self._matches(f"{self._name}/{name}"))

    def _dump(self, kind: int, name: str = "") -> Iterator[Attributes]:
        wanted = {_IN_TABLE: self._name, _IN_CHAIN_OR_SET: name} if name else {_IN_TABLE: self._name}
        request = message(kind, NLM_F_DUMP, wanted, family=self._family)
        return (dict(unpack(reply)) for reply in self._netlink.dump(request))

    def _elements(self, name: str, key_type: int) -> Elements:
        """Read a set, and summarize it. Interface indexes differ between nodes, so they are not hashed."""
        request = message(
            nft.GET_ELEMENTS, NLM_F_DUMP, {_IN_TABLE: self._name, _IN_CHAIN_OR_SET: name}, family=self._family
        )
        with contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:  # closing it ends the kernel's dump
            lists = (dict(unpack(reply)).get(_LIST_ELEMENTS, b"") for reply in netlink.stream(request))
            encoded = list(itertools.islice((item for items in lists for _, item in nested(items)), ELEMENTS_MAX + 1))
        if len(encoded) > ELEMENTS_MAX:
            return _LARGE

        parts = _key_parts(key_type)
        total = 0  # a sum, because each kernel lists a hash table in another order
        interfaces = set()
        interval_ends = []
        for element in (dict(nested(item)) for item in encoded):
            key = element.get(_ELEMENT_KEY, b"")[_ATTRIBUTE_HEADER_BYTES:]
            key_end = element.get(_ELEMENT_KEY_END)
            if _INTERFACE_INDEX in parts:
                key = nft_rule.interface_name(key).encode() if len(parts) == 1 else b""
                key_end = None
            ends_interval = any(element.get(_ELEMENT_FLAGS, b""))
            if key_type == _INTERFACE_NAME and ends_interval and key:  # a catch-all element has a flag, and no key
                interval_ends.append(key)
            elif key_type in (_INTERFACE_INDEX, _INTERFACE_NAME):
                interfaces.add(text(key))
            values = map(element.get, (_ELEMENT_DATA, _ELEMENT_FLAGS, _ELEMENT_OBJECT))
            total += int.from_bytes(digest((key, key_end, *values)))
        if interval_ends:
            interfaces = _interval_patterns(interfaces, interval_ends)
        return Elements(digest(total), frozenset(interfaces))


def _interval_patterns(starts: set[str], ends: list[bytes]) -> set[str]:
    """Return the names and wildcards of a set of interface names that the kernel stores as intervals.

    An interval ends at the first key that it excludes. For eth1*, that is eth2. For eth1, it is eth1 with a 1 in the
    last byte of its padding. Adjacent intervals may be merged, and then only the first and the last pattern are found.
    """
    names = {text(end[:-1]) for end in ends if end[-1]}
    successors = [text(end) for end in ends if any(end) and not end[-1]]
    prefixes = (starts - names) | {successor[:-1] + chr(ord(successor[-1]) - 1) for successor in successors}
    return names | {f"{prefix}*" for prefix in prefixes}
