"""The NAT of a node, as the real nft and iptables load it."""

from __future__ import annotations

import asyncio

import pytest

from daemon.support.failing_calls import FailingCalls
from testbed import netns
from testbed.lan.waiting import until
from testbed.programs import packages
from testbed.shell import run
from vyos_agent.conntrack import nat
from vyos_agent.conntrack.firewall.rulesets import Rulesets
from vyos_agent.netlink.netlink_socket import NetlinkSocket

pytestmark = pytest.mark.netns

V4, V6 = "203.0.113.2", "2001:db8::2"
NFT = "nft 'add table inet t; add chain inet t a { type nat hook %s priority 0; }; add chain inet t b; %s'"
IPTABLES = "iptables-nft -t nat"


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (NFT % ("postrouting", f"add rule inet t a snat ip to {V4}"), [V4]),
        (NFT % ("postrouting", f"add rule inet t a meta l4proto tcp snat ip6 to [{V6}]:1024-2048"), [V6]),
        (NFT % ("postrouting", f"add rule inet t b snat ip to {V4}; add rule inet t a goto b"), [V4]),
        (NFT % ("postrouting", f"add rule inet t b snat ip to {V4}"), []),
        (NFT % ("postrouting", f"add rule inet t a ip daddr {V4} masquerade"), []),
        (NFT % ("prerouting", f"add rule inet t a ip daddr {V4} dnat ip to 10.0.0.1"), []),
        (f"{IPTABLES} -N WAN; {IPTABLES} -A POSTROUTING -j WAN; {IPTABLES} -A WAN -j SNAT --to {V4}", [V4]),
        (f"ip6{IPTABLES[2:]} -A POSTROUTING -j SNAT --to {V6}", [V6]),
        (f"{IPTABLES} -A POSTROUTING -d {V4} -j ACCEPT", []),
        (NFT % ("postrouting", f"add rule inet t a ip daddr {V4} snat ip to 10.0.0.1"), []),
        ("iptables-legacy -t nat -A POSTROUTING -j MASQUERADE", []),
    ],
)
def test_only_reachable_rules_for_source_nat_count(script: str, expected: list[str]) -> None:
    packages.require(["iptables", "nftables"])
    with netns.private():
        assert not nat.read().enabled
        run("sh", "-ec", script)
        nat_rules = nat.read()
    assert nat_rules.enabled
    assert list(filter(nat_rules.has_snat_to, (V4, V6))) == expected


async def test_failed_read_is_repeated_and_keeps_the_previous_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    packages.require(["nftables"])
    with netns.private():
        run("sh", "-ec", NFT % ("postrouting", f"add rule inet t a snat ip to {V4}"))
        rulesets = Rulesets(asyncio.Event())
        run("nft", f"add rule inet t a snat ip6 to {V6}")
        dumps = FailingCalls(monkeypatch, NetlinkSocket, "dump", 2)
        task = asyncio.create_task(rulesets.run())
        try:
            await until(lambda: dumps.failed == 2 or not rulesets.nat.enabled)
            assert rulesets.nat.has_snat_to(V4)
            await until(lambda: rulesets.nat.has_snat_to(V6))
        finally:
            task.cancel()
