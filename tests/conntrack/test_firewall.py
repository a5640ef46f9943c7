"""The comparison of two rulesets, as the real nft and iptables load them."""

from __future__ import annotations

import contextlib
import itertools
import re
import tracemalloc
from pathlib import Path
from typing import Any

import msgspec
import pytest
from pyroute2.netlink import NETLINK_NETFILTER

from sim.build import group
from testbed import netns
from testbed.programs import packages
from testbed.shell import run
from vyos_agent.conntrack.firewall import digests
from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.profile import Interface, LocalProfile, Profile, RulesetDigest
from vyos_agent.firewall_summary import DIGEST_METHOD
from vyos_agent.netlink.netlink_socket import NetlinkSocket
from vyos_api import limits
from vyos_api.agent.node_config import Address, Check, ForwardingProbe, Group, Route

pytestmark = pytest.mark.netns

GROUP = group(address=Address("203.0.113.2", 30, "eth1", mac="00:00:5e:00:01:07"))
NAT = "iptables-nft -t nat"
CHAIN = "chain inet t c"
IPSETS = "ipset create good hash:ip; ipset create bad hash:ip"
DOCKER = "iptables-nft -N DOCKER-USER; iptables-nft -A DOCKER-USER -j RETURN; iptables-nft -A FORWARD -j DOCKER-USER"
UPNP = (
    "nft 'table inet filter { chain miniupnpd {}; chain prerouting_miniupnpd {}; chain postrouting_miniupnpd {}; "
    "chain prerouting { type nat hook prerouting priority -100; jump prerouting_miniupnpd; }; }'"
)
"""The chains of MiniUPnP's nft_init.sh."""


def rule(text: str, before: str = "") -> str:
    return f"nft 'table inet t {{ {before} chain c {{ type nat hook postrouting priority 0; {text}; }}; }}'"


def inspect(script: str, *, second: bool = False) -> LocalProfile:
    """Run a script in a new namespace. Of each <A|B> in it, the `second` router gets B, and it has other indexes."""
    packages.require(["ipset", "iptables", "nftables"])
    with netns.private(), contextlib.closing(NetlinkSocket(NETLINK_NETFILTER)) as netlink:
        links = f"ip link add eth{int(second)} type veth peer name eth{int(not second)}; "
        run("sh", "-ec", links + re.sub(r"<(.*?)\|(.*?)>", r"\2" if second else r"\1", script))
        ruleset = digests.read(netlink, ["t/local*"])
    whole = RulesetDigest(DIGEST_METHOD, ruleset.digest)
    return LocalProfile(Profile(ruleset=whole, sketch=profile.sketch(ruleset)), ruleset)


@pytest.mark.parametrize(
    "script",
    [
        rule("counter packets <1|2> bytes 9 quota 9 mbytes used <1|2> bytes accept comment <a|b>"),
        rule("meta l4proto tcp snat ip to 203.0.113.2:<1024-2000|3000-4000>; meta l4proto udp masquerade <to :9-99|>"),
        rule("oif eth1 accept; oif { eth0, lo } accept; oif . mark { eth0 . 1 } accept"),
        rule("accept", "chain d { fib saddr oif eth0 accept; };"),
        rule("tcp dport { <1, 2, 3|3, 2, 1> } accept", "<chain local { tcp dport { 8, 9 } drop; };|>"),
        rule("ip saddr @s drop", "set s { type ipv4_addr; flags <dynamic|timeout>; elements = { 10.0.0.<1|2> }; };"),
        "<:|nft 'table inet f2b-table { chain f2b-chain { type filter hook input priority -1; drop; }; }'>",
        f"{NAT} -A POSTROUTING -p tcp -j SNAT --to 203.0.113.2:<1-9|10-19>",
        f"<:|{NAT} -N KUBE-SERVICES; {NAT} -A KUBE-SERVICES -j RETURN; {NAT} -A OUTPUT -j KUBE-SERVICES>",
        f"{NAT} -A POSTROUTING -s 10.244.<1|2>.0/24 -m comment --comment 'flanneld masq' -j MASQUERADE",
        "<:|ipset create f2b-sshd hash:ip; iptables-nft -I INPUT -m set --match-set f2b-sshd src -j REJECT>",
        f"<:|ipset create other hash:ip>; {IPSETS}; iptables-nft -A FORWARD -m set --match-set good src -j ACCEPT",
        f"<:|ipset create other hash:ip>; {IPSETS}; iptables-nft -A FORWARD -j SET --add-set bad src",
        f"<:|ipset create x hash:ip>; {IPSETS}; iptables-nft -A FORWARD -j SET --add-set bad src --del-set good src",
        "<:|ipset create other hash:ip>; ipset create marks hash:ip skbinfo; "
        "iptables-nft -t mangle -A FORWARD -j SET --map-set marks src --map-mark",
        f"{UPNP}; <:|nft add rule inet filter prerouting_miniupnpd udp dport 3074 dnat ip to 10.0.1.7:3074>",
        f"{UPNP}; <:|nft add rule inet filter postrouting_miniupnpd udp sport 3074 snat ip to 203.0.113.2:3075>",
        f"<:|{DOCKER}>",
        "nft 'table ip antrea { set peer-pod-cidr { type ipv4_addr; elements = { 10.244.<1|2>.1 }; }; }'",
        "<:|nft 'table bridge nat { chain cni-br-iface-1-eth0 { drop; }; chain PREROUTING { "
        "type filter hook prerouting priority -300; iifname veth1 jump cni-br-iface-1-eth0; }; }'>",
        f"{NAT} -A POSTROUTING -s 10.<1|2>.0.0/24 -m comment --comment 'generated for LXD network a' -j MASQUERADE",
        f"{NAT} -A POSTROUTING -s 10.<1|2>.0.0/24 -m comment --comment 'generated for Incus network a' -j MASQUERADE",
        "<:|iptables-nft -t raw -A PREROUTING -d 10.0.0.1 -m comment --comment 'wg-quick(8) rule for wg0' -j DROP>",
        "<:|nft 'table ip filter { chain ts-clamp { type filter hook forward priority -150; accept; }; }'>",
        "<:|nft 'table ip filter { chain FI-vnet0 { drop; }; chain libvirt-in { goto FI-vnet0; }; }'>",
        "<:|nft 'table bridge nat { chain I-vnet0-mac { drop; }; chain libvirt-I-vnet0 { jump I-vnet0-mac; }; }'>",
    ],
)
def test_differences_that_are_left_out(script: str) -> None:
    assert inspect(script).firewall.digests == inspect(script, second=True).firewall.digests


@pytest.mark.parametrize(
    ("script", "name"),
    [
        (rule("policy <drop|accept>"), CHAIN),
        (rule("<accept; drop|drop; accept>"), CHAIN),
        (rule("oif <eth0|eth1> accept"), CHAIN),
        (rule("tcp dport { 1, <2|3> } accept"), CHAIN),
        (rule("tcp dport <!=|> 1 accept"), CHAIN),
        (rule("meta l4proto tcp snat ip to 203.0.113.<2|3>:1-9"), CHAIN),
        (rule("drop", "<|flags dormant;>"), CHAIN),
        (rule("accept", "chain d { tcp dport 1 dnat ip to 10.0.0.1:<1|2>; };"), "chain inet t d"),
        (rule("accept", "map m { type inet_service : ipv4_addr; elements = { 1 : 10.0.0.<1|2> }; };"), "map inet t m"),
        (rule("<drop|accept>", "".join(f"chain x{n} {{ drop; }};" for n in range(300))), CHAIN),
        (f"{NAT} -A POSTROUTING -j SNAT --to 203.0.113.<2|3>", "chain ip nat POSTROUTING"),
        (f"{NAT} -A OUTPUT -d 10.0.0.<1|2> -m comment --comment 'for LXD' -j RETURN", "chain ip nat OUTPUT"),
        (rule("accept", "chain antrea-pods { tcp dport <1|2> drop; };"), "chain inet t antrea-pods"),
        ("<iptables-nft -P FORWARD DROP|:>", "chain ip filter FORWARD"),
        (f"{IPSETS}; iptables-nft -A FORWARD -m set --match-set <good|bad> src -j ACCEPT", "chain ip filter FORWARD"),
        (f"{IPSETS}; iptables-nft -A FORWARD -j SET --add-set <good|bad> src", "chain ip filter FORWARD"),
        (f"{IPSETS}; iptables-nft -A FORWARD -j SET --<add|del>-set bad src", "chain ip filter FORWARD"),
        (f"{IPSETS}; iptables-nft -A FORWARD -j SET --add-set bad <src|dst>", "chain ip filter FORWARD"),
        (f"{IPSETS}; iptables-nft -A FORWARD -j SET --add-set bad src --timeout <1|2>", "chain ip filter FORWARD"),
        (f"{UPNP}; <nft add rule inet filter prerouting tcp dport 1 drop|:>", "chain inet filter prerouting"),
        (f"{DOCKER}; <iptables-nft -I DOCKER-USER -i eth0 -j ACCEPT|:>", "chain ip filter DOCKER-USER"),
    ],
    ids=itertools.count(),
)
def test_difference_names_only_its_chain(script: str, name: str) -> None:
    received = msgspec.msgpack.decode(msgspec.msgpack.encode(inspect(script, second=True).profile), type=Profile)
    (problem,) = profile.compare_rulesets("r1", inspect(script), "r2", received, owns=False)
    assert re.findall(r"(?:chain|map) \w+ \w+ [\w-]+", problem.message) == [name]


@pytest.mark.parametrize("owns", [False, True])
def test_chain_that_only_the_peer_has_is_reported_by_a_standby(owns: bool) -> None:
    """The standby's own `status` would be green otherwise. An owner learns of its standby's chain from that standby."""
    script = "nft add table inet t; nft add chain inet t c; <:|nft 'add chain inet t more; add rule inet t more drop'>"
    theirs = inspect(script, second=True).profile
    problems = profile.compare_rulesets("r1", inspect(script), "r2", theirs, owns=owns)
    assert [problem.state for problem in problems] == ([] if owns else ["RulesetDiffers"])


def docker(version: str) -> str:
    """Return the commands that load what a real dockerd has written. The files say how it was set up."""
    files = Path(__file__).with_name("docker_rules")
    load = f"iptables-nft-restore {files}/{version}.ipv4; ip6tables-nft-restore {files}/{version}.ipv6"
    return f"{load}; ip6tables-nft -P FORWARD ACCEPT"  # Docker 20.10 sets DROP, which would cut off clients


DOCKER_VERSIONS = pytest.mark.parametrize("version", ["20.10", "28"])


@DOCKER_VERSIONS
def test_rules_of_docker_are_left_out(version: str) -> None:
    assert inspect(docker(version)).firewall.digests == {}


@DOCKER_VERSIONS
@pytest.mark.parametrize(
    ("own", "chain"),
    [
        ("-I DOCKER-USER -i eth1 -o br-0123456789ab -j DROP", "filter DOCKER-USER"),
        ("-I DOCKER-USER -i docker0 -j DROP", "filter DOCKER-USER"),
        ("-A INPUT -i br-0123456789ab -j DROP", "filter INPUT"),
        ("-A FORWARD -i br-lan -j ACCEPT", "filter FORWARD"),
        ("-A FORWARD -i eth1 -o web0 -j DROP", "filter FORWARD"),
        ("-A FORWARD -i br-0123456789ab -p tcp --dport 25 -j DROP", "filter FORWARD"),
        ("-A FORWARD -i web0 -d 10.0.0.0/12 -j DROP", "filter FORWARD"),
        ("-A FORWARD -i br-0123456789ab -j DROP", "filter FORWARD"),
        ("-A FORWARD -i web0 ! -o web0 -j REJECT", "filter FORWARD"),
        ("-A FORWARD -o web0 -m conntrack --ctstate NEW -j DROP", "filter FORWARD"),
        ("-A FORWARD -o web0 -m iprange --src-range 10.0.0.1-10.0.0.9 -j ACCEPT", "filter FORWARD"),
        ("-t nat -A POSTROUTING -s 192.168.0.0/24 -o web0 -j MASQUERADE", "nat POSTROUTING"),
        ("-t nat -A POSTROUTING -s 172.22.0.0/16 ! -o web0 -p tcp --dport 25 -j MASQUERADE", "nat POSTROUTING"),
        ("-t raw -A PREROUTING -s 203.0.113.9 -i web0 -j DROP", "raw PREROUTING"),
        ("-t raw -A PREROUTING -d 10.0.0.9 ! -i web0 -j CT --notrack", "raw PREROUTING"),
        ("-t nat -A POSTROUTING -s 10.0.0.0/24 ! -o br-guest -j MASQUERADE", "nat POSTROUTING"),
        ("-t nat -A POSTROUTING -s 10.0.0.0/24 -d 10.0.0.0/24 -j MASQUERADE", "nat POSTROUTING"),
        ("-t nat -A POSTROUTING -s 10.0.0.5 -d 10.0.0.5 -p tcp --dport 80 -j MASQUERADE", "nat POSTROUTING"),
        ("-t nat -A POSTROUTING -s 10.0.0.5 -d 172.17.0.2 -p tcp --dport 80 -j MASQUERADE", "nat POSTROUTING"),
        ("-t raw -A PREROUTING -d 127.0.0.0/8 ! -i lo -j DROP", "raw PREROUTING"),
        ("-t raw -A PREROUTING -d 127.0.0.1 ! -i lo -j DROP", "raw PREROUTING"),
    ],
)
def test_own_rule_beside_those_of_docker_is_compared(version: str, own: str, chain: str) -> None:
    assert list(inspect(f"{docker(version)}; iptables-nft {own}").firewall.digests) == [f"chain ip {chain}"]


def test_range_of_published_ports_needs_little_memory() -> None:
    """The sync process has a small heap, and a TURN server publishes 16,384 ports."""
    forward = "echo -A DOCKER ! -i docker0 -p udp --dport $port -j DNAT --to 172.17.0.2:$port"
    rules = f"echo '*nat'; echo -N DOCKER; for port in $(seq 1000); do {forward}; done; echo COMMIT"
    tracemalloc.start()
    try:
        inspect(f"({rules}) | iptables-nft-restore")
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 2 << 20


def test_own_rule_may_name_the_bridge_that_docker_has_made_on_each_router() -> None:
    script = f"{DOCKER}; iptables-nft -I DOCKER-USER -i eth1 -o br-<0123456789ab|ba9876543210> -j DROP"
    assert inspect(script).firewall.digests == inspect(script, second=True).firewall.digests != {}


def test_only_the_policy_of_forward_is_left_out_for_servers() -> None:
    own = "iptables-nft -A FORWARD -i eth0 -j ACCEPT"
    drop = "iptables-nft -P FORWARD DROP; ip6tables-nft -P FORWARD DROP"
    digests = [
        inspect(script).firewall.without_forward_policy().digest for script in (":", drop, own, f"{own}; {drop}")
    ]
    assert digests[0] == digests[1] != digests[2] == digests[3]


LAN = Address("192.168.0.80", 24, "eth0")
SOURCE_ROUTE = Route("198.51.100.0/24", via="192.168.0.1", source=LAN.ip)


@pytest.mark.parametrize(
    ("changes", "is_reported"),
    [
        ({}, False),
        ({"objects": (SOURCE_ROUTE, Route("10.0.0.0/8", via="192.168.0.1"))}, True),
        ({"objects": (Route("0.0.0.0/0", interface="eth1", source=LAN.ip),)}, True),
        ({"addresses": (LAN, *GROUP.addresses)}, True),
        ({"checks": (Check("internet", ForwardingProbe(("198.51.100.1",)), 2_000, 1_000, fall=3, rise=2),)}, True),
    ],
)
def test_standby_must_forward_unless_the_routes_only_choose_a_source(
    changes: dict[str, Any], is_reported: bool
) -> None:
    shared = msgspec.structs.replace(GROUP, **{"addresses": (LAN,), "objects": (SOURCE_ROUTE,)} | changes)
    mine = Profile(dict.fromkeys(profile.interfaces(shared), Interface(forwards=False, mtu=1500, mac=b"")))
    theirs = Profile(dict.fromkeys(profile.interfaces(shared), Interface(forwards=True, mtu=1500, mac=b"")))
    reasons = {problem.state for problem in profile.compare(shared, "r2", LocalProfile(mine), "r1", theirs)}
    assert reasons == ({"NotForwarding"} if is_reported else set())


def test_difference_names_the_versions_of_the_tools_as_a_cause() -> None:
    """Debian 12 and 13 compile one file to different expressions. The members cannot tell that from different files."""
    script = rule("tcp dport <22|23> accept")
    (problem,) = profile.compare_rulesets("r1", inspect(script), "r2", inspect(script, second=True).profile, owns=False)
    assert {"nft", "iptables", "versions"} <= set(problem.advice.split())
    assert len(problem.message) <= limits.PROBLEM_TEXT


def blocklist(size: int) -> str:
    """Return a ruleset with a set whose elements all differ between the two members."""
    elements = ", ".join(f"10.{n >> 8}.{n & 255}.<1|2>" for n in range(size))
    return rule("ip saddr @bad drop", f"set bad {{ type ipv4_addr; elements = {{ {elements} }}; }};")


def test_elements_of_a_large_set_are_not_compared() -> None:
    assert inspect(blocklist(2_048)).firewall.large_sets == []
    script = blocklist(2_049)
    one, other = inspect(script).firewall, inspect(script, second=True).firewall
    assert (one.digests, one.large_sets) == (other.digests, ["set inet t bad"])
    empty = inspect(rule("ip saddr @bad drop", "set bad { type ipv4_addr; };")).firewall
    assert empty.digests != one.digests


def test_digests_of_different_methods_are_not_compared() -> None:
    mine = Profile(ruleset=RulesetDigest(1, b"one"))
    others = (
        Profile(ruleset=RulesetDigest(1, b"two")),
        Profile(ruleset=RulesetDigest(2, b"two")),
        Profile(),
    )
    assert [mine.has_other_ruleset(other) for other in others] == [True, False, False]


@pytest.mark.parametrize(
    ("script", "has_nat", "misses_macvlan"),
    [
        (rule("oif eth1 snat ip to 203.0.113.2"), True, True),
        (rule('oifname "eth1*" masquerade'), True, False),
        (rule("ip saddr 10.244.0.0/16 masquerade; oifname { eth0, eth1 } drop"), False, True),
        (rule("ip saddr 203.0.113.0/30 masquerade"), True, False),
        (rule("oifname eth7 snat ip to 203.0.113.2; ct status dnat snat ip to 203.0.113.2"), False, False),
        (rule("oifname { eth1, eth1v7v4 } drop"), False, False),
        (rule('oifname { "eth1*", lo } drop'), False, False),
        (rule("oifname eth1 udp dport 694 accept"), False, False),
        (f"{NAT} -A POSTROUTING -j SNAT --to 203.0.113.2", True, False),
        (f"{NAT} -A POSTROUTING -o eth1 -j MASQUERADE", True, True),
    ],
)
def test_rules_for_the_group(script: str, has_nat: bool, misses_macvlan: bool) -> None:
    mine = inspect(script)
    assert profile.has_nat(mine.firewall, GROUP) == has_nat
    assert bool(list(profile.own_problems(GROUP, "r1", mine, 694))) == misses_macvlan


def dual_stack(parent: str) -> Group:
    ipv4 = Address("203.0.113.2", 30, parent, mac="00:00:5e:00:01:07")
    ipv6 = Address("2001:db8::2", 64, parent, mac="00:00:5e:00:02:07")
    return msgspec.structs.replace(GROUP, addresses=(ipv4, ipv6))


def advice(script: str, gateway: Group) -> list[str]:
    return [problem.message for problem in profile.own_problems(gateway, "r1", inspect(script), 694)]


@pytest.mark.parametrize(
    ("parent", "macvlans"),
    [("eth1", ["eth1v7v4", "eth1v7v6"]), ("enp1s0f0.1000", ["p1s0f0.1000v7v4", "p1s0f0.1000v7v6"])],
)
def test_advice_names_exactly_the_macvlans(parent: str, macvlans: list[str]) -> None:
    (message,) = advice(rule(f'oifname "{parent}" drop'), dual_stack(parent))
    assert re.findall(r'"(.*?)"', message) == macvlans
    names = ", ".join(f'"{name}"' for name in (parent, *macvlans))
    assert advice(rule(f"oifname {{ {names} }} drop"), dual_stack(parent)) == []


@pytest.mark.parametrize(
    ("pattern", "is_reported"), [("enp1s0f0.100*", True), ("enp*", True), ("enp2*", False), ("enp1s0f0.1000*", False)]
)
@pytest.mark.parametrize("match", ['"PATTERN"', '{ "PATTERN", "enp1s0f0.101", "wg*" }'])
def test_wildcard_that_misses_a_shortened_name_is_reported(match: str, pattern: str, is_reported: bool) -> None:
    script = rule(f"oifname {match.replace('PATTERN', pattern)} drop")
    assert bool(advice(script, dual_stack("enp1s0f0.100"))) == is_reported


@pytest.mark.parametrize(
    ("script", "is_reported"),
    [
        (rule("oifname { eth1, eth1v8v4, eth1v8v6 } drop"), True),
        (rule("oifname { eth1, eth1v7v4 } masquerade"), False),
        (rule("oifname != { eth1, eth1v7v4 } return; snat ip to 203.0.113.2"), False),
        (rule("oifname { eth1, eth1v7v4 } udp dport 67 drop"), False),
        (rule("oifname vmap { eth1 : accept, eth1v7v4 : accept }"), False),
        (rule("oifname vmap { eth0 : accept, * : drop }"), False),
        (rule('oifname vmap { "eth0*" : accept, * : drop }'), False),
        (rule("accept", "chain d { iifname { eth1, eth1v7v4 } tcp dport 1 dnat ip to 10.0.0.1; };"), False),
        (rule("oifname eth1 drop; oifname eth1v7v4 drop; oifname eth1v7v6 drop"), False),
        (rule('oifname { eth1, "eth1v*" } drop'), False),
        (rule('oifname { eth1, eth2, "wg*" } drop'), True),
        (rule('oifname { "eth0*", eth1 } drop'), True),
        (rule('oifname { "eth1*", eth2 } drop'), False),
        (rule('oifname { "eth1*", "eth2*" } drop'), False),
        (rule('oifname { "eth0*", lo } drop'), False),
        (rule("oifgroup 7 drop"), False),
        ("iptables-nft -A INPUT -i eth1 -j DROP; iptables-nft -A INPUT -i eth1v7v4 -j DROP", False),
    ],
    ids=itertools.count(),
)
def test_chain_that_matches_the_interface_needs_one_of_its_macvlans(script: str, is_reported: bool) -> None:
    assert bool(advice(script, dual_stack("eth1"))) == is_reported
