"""When an owner invites probes of a next hop that is far away, and what a standby then finds, with a real kernel.

tests/daemon/scenarios/gateway/test_delay.py shows what follows from that for a whole pair.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed import netns
from testbed.lan.delay_line import Delay
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait
from vyos_agent.daemon.gateway.next_hop import DOUBT_GAP_S, NextHopTest, Situation
from vyos_agent.daemon.gateway.profile import NextHop
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.daemon.lan.listener import NeighborQuery
from vyos_agent.daemon.lan.packets import Sender

pytestmark = [pytest.mark.netns, pytest.mark.rule("GATEWAY-7")]

OWNER = ipaddress.ip_address("192.168.0.11")
PROVIDER = ipaddress.ip_address("192.168.0.12")


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "owner", "provider", "standby") as network:
        yield network


async def invited_macs(delay: Delay) -> list[str]:
    """Test the next hop once as the owner of a pair, and return the MAC addresses in the invitations."""
    with contextlib.closing(Kernel()) as kernel:
        link = kernel.link("eth0")
    assert link is not None
    macs: list[str] = []
    situation = Situation(
        owns=True,
        sender=lambda: Sender(OWNER, link.mac),
        of_peers=[NextHop.UNKNOWN],
        invite=lambda mac: macs.append(mac.hex(":")),
    )
    with contextlib.closing(NeighborQuery()) as query, contextlib.closing(NextHopTest(query, link, PROVIDER)) as test:
        began_s = time.monotonic()
        assert await test.run(situation) == NextHop.REPLIES
        assert time.monotonic() - began_s >= delay.round_trip_s
    return macs


def invited_behind(network: Lan, delay: Delay) -> list[str]:
    return netns.within(network["owner"].place, lambda: asyncio.run(invited_macs(delay)))


def test_reply_to_the_first_request_invites_a_probe(network: Lan) -> None:
    delay = Delay(round_trip_s=0.2)
    network.delay("provider", delay)

    def attempt() -> list[str]:
        """Test once. A busy machine can make the reply too late, and the daemon would then try again, too."""
        macs = invited_behind(network, delay)
        if not macs:
            time.sleep(1)  # so that the reply to a repeated request cannot count for the next attempt
        return macs

    macs = wait(attempt, "an invitation", 10)
    assert macs == network["provider"].exec("cat", "/sys/class/net/eth0/address").split()


def test_reply_after_a_repeated_request_invites_no_probe(network: Lan) -> None:
    delay = Delay(round_trip_s=0.26)
    network.delay("provider", delay)
    assert invited_behind(network, delay) == []


async def state_after_invitation(mac: bytes) -> NextHop:
    """Accept one invitation as a standby without an address, and return the state of the next hop a second later."""
    with contextlib.closing(Kernel()) as kernel:
        link = kernel.link("eth0")
    assert link is not None
    situation = Situation(owns=False, sender=lambda: None, of_peers=[NextHop.REPLIES], invite=lambda mac: None)
    with contextlib.closing(NeighborQuery()) as query, contextlib.closing(NextHopTest(query, link, PROVIDER)) as test:
        assert await test.run(situation) == NextHop.UNKNOWN
        test.accept_invitation(mac)
        await asyncio.sleep(1)  # longer than the round trip, so that a late reply cannot count for the next call
        return await test.run(situation)


def test_standby_at_another_site_gets_the_reply_of_a_slow_next_hop(network: Lan) -> None:
    network.delay("provider", Delay(round_trip_s=0.25))
    network.delay("standby", Delay(round_trip_s=0.45))
    mac = bytes.fromhex(network["provider"].exec("cat", "/sys/class/net/eth0/address").replace(":", ""))

    def gets_reply() -> bool:
        """Probe once. A busy machine can make the reply too late, and the daemon tolerates a miss, too."""
        state = netns.within(network["standby"].place, lambda: asyncio.run(state_after_invitation(mac)))
        return state == NextHop.REPLIES

    wait(gets_reply, "a reply to the standby's probe", 10)


async def state_after_own_probe() -> NextHop:
    """Test twice as the owner of a standby that gets no reply. The first test invites, and the second one probes."""
    with contextlib.closing(Kernel()) as kernel:
        link = kernel.link("eth0")
    assert link is not None
    situation = Situation(
        owns=True, sender=lambda: Sender(OWNER, link.mac), of_peers=[NextHop.SILENT], invite=lambda mac: None
    )
    with contextlib.closing(NeighborQuery()) as query, contextlib.closing(NextHopTest(query, link, PROVIDER)) as test:
        assert await test.run(situation) == NextHop.REPLIES
        await asyncio.sleep(DOUBT_GAP_S)
        return await test.run(situation)


@pytest.mark.parametrize(
    ("member", "hook", "state"),
    [("owner", "egress", NextHop.REPLIES), ("provider", "ingress", NextHop.IGNORES_PROBES)],
    ids=["not sent", "ignored"],
)
def test_only_a_probe_that_was_sent_counts_as_ignored(network: Lan, member: str, hook: str, state: NextHop) -> None:
    """A drop in the egress hook makes the send fail with ENOBUFS."""
    chain = f"chain probes {{ type filter hook {hook} device eth0 priority 0; arp saddr ip 0.0.0.0 drop; }}"
    network[member].exec("nft", f"table netdev test {{ {chain}; }}")
    assert netns.within(network["owner"].place, lambda: asyncio.run(state_after_own_probe())) == state
