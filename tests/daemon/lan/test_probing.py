"""Address probes: requests and answers with a real kernel, verdicts, rivals, and probes before a first claim."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import functools
import ipaddress
import itertools
import secrets
import socket
import threading
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

import virtual_time
from daemon.support import wire
from daemon.support.observing import packet_sockets
from testbed import netns
from testbed.lan.waiting import until, wait
from testbed.netns import ip
from vyos_agent.daemon.kernel.rtnetlink import ARPHRD_ETHER, Kernel, Link
from vyos_agent.daemon.lan import announcer, packets, probe_sockets, prober
from vyos_agent.daemon.lan.address_probe import ClusterProbes, ProbeFailure, Role
from vyos_agent.daemon.lan.listener import ExtraSocket, NeighborListener, NeighborQuery
from vyos_agent.daemon.lan.prober import Prober
from vyos_agent.netlink import socket_filter
from vyos_api.agent.node_config import Address
from vyos_api.condition_reasons import VerifiedReason

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

SHARED, SHARED6 = Address("192.0.2.99", 24, "eth0"), Address("2001:db8::99", 64, "eth0")
FREE = Address("192.0.2.98", 24, "eth0")
OWNER, RIVAL = "192.0.2.2", "192.0.2.3"

FLOOD = 60


class Lan:
    """eth0 in this namespace, and two neighbours on the same link, each in its own namespace."""

    def __init__(self, owner: str, rival: str) -> None:
        self.owner = owner
        self.rival = rival
        kernel = Kernel()
        link = kernel.link("eth0")
        self.addresses = kernel.addresses()
        kernel.close()
        assert link is not None
        self.link: Link | None = link

    def has(self, place: str, *addresses: Address) -> None:
        for address in addresses:
            ip("addr", "add", f"{address.ip}/{address.prefix}", "dev", "eth0", *_nodad(address), netns=place or None)
            # Even with nodad, a kernel worker joins the solicited-node group later. It adds the local route after that.
            local_route = (f"-{address.version}", "route", "show", "table", "local", address.ip)
            wait(functools.partial(ip, *local_route, netns=place or None), f"the local route of {address.ip}")

    def loses(self, place: str, *addresses: Address) -> None:
        for address in addresses:
            ip("addr", "del", f"{address.ip}/{address.prefix}", "dev", "eth0", netns=place)

    def mac(self, place: str) -> str:
        return netns.run("ip", "netns", "exec", place, "cat", "/sys/class/net/eth0/address").strip()


def _nodad(address: Address) -> list[str]:
    return ["nodad"] if ":" in address.ip else []


@pytest.fixture
def lan() -> Iterator[Lan]:
    with netns.private():
        ip("link", "add", "br0", "type", "bridge", "mcast_snooping", "0")
        ip("link", "set", "br0", "up", "addrgenmode", "none")
        tag = secrets.token_hex(3)
        with netns.named(f"edge-{tag}-owner", f"edge-{tag}-rival") as names:
            ip("link", "add", "eth0", "type", "veth", "peer", "name", "p0")
            for name, port in zip(names, ("p1", "p2"), strict=True):
                ip("link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", name)
            for place in (None, *names):
                ip("link", "set", "eth0", "addrgenmode", "none", netns=place)
                ip("link", "set", "eth0", "up", netns=place)
            for port in ("p0", "p1", "p2"):
                ip("link", "set", port, "master", "br0", "up", "addrgenmode", "none")
            for place, last in ((None, 1), (names[0], 2), (names[1], 3)):
                ip("addr", "add", f"192.0.2.{last}/24", "dev", "eth0", netns=place)
                ip("addr", "add", f"fe80::{last}/64", "dev", "eth0", "nodad", netns=place)
                ip("addr", "add", f"2001:db8::{last}/64", "dev", "eth0", "nodad", netns=place)
            yield Lan(*names)


class ProbingNode:
    """This node's real `Prober` for one cluster, with a record of its callbacks. The owner is r2 by default."""

    def __init__(self, lan: Lan) -> None:
        self.lan = lan
        self.changes = 0
        self.rivals: list[Address] = []
        self.verified: set[tuple[Address, str]] = set()
        self.peer_ips: dict[str, str] = {"r2": OWNER}
        self.other_links: dict[str | None, Link | None] = {}
        self.prober = Prober(
            lambda name: lan.link if name == "eth0" else self.other_links.get(name), lambda _: lan.addresses
        )
        self.cluster = ClusterProbes(
            self.prober,
            "edge",
            peer_ip=lambda member, interface: self.peer_ips.get(member),
            on_change=self._changed,
            on_duplicate=lambda address, mac: self.rivals.append(address),
            on_verified=lambda address, owner: self.verified.add((address, owner)),
        )

    def _changed(self) -> None:
        self.changes += 1

    def probe_addresses(self, *addresses: Address, owner: str | None = "r2", mine: bool = False) -> None:
        self.cluster.set({address: Role(owner, mine=mine) for address in addresses})

    async def wait_for_failures(self, failures: dict[str, str]) -> None:
        try:
            await until(lambda: self.cluster.failures == failures)
        except AssertionError:
            raise AssertionError(f"{self.cluster.failures}, not {failures}") from None

    async def rounds(self, count: int) -> None:
        """Wait until each address was probed this often."""
        for _ in range(count):
            probes = list(self.cluster.probes.values())
            await until(lambda probes=probes: all(p.begun_ms is not None for p in probes))  # type: ignore[misc]
            await until(lambda probes=probes: all(p.begun_ms is None for p in probes))  # type: ignore[misc]


@pytest.fixture
async def desk(lan: Lan, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ProbingNode]:
    for name, value in (
        ("ROUND_MS", 300), ("FIRST_MS", 100), ("AGAIN_MS", 200), ("ASK_GAP_MS", 30), ("WAIT_MS", 150),
        ("GRAIN_MS", 5),
    ):  # fmt: skip
        monkeypatch.setattr(prober, name, value)
    monkeypatch.setattr(probe_sockets, "UPDATE_DELAY_MS", 5)
    desk = ProbingNode(lan)
    yield desk
    desk.prober.close()


def record_requests(monkeypatch: pytest.MonkeyPatch, address: Address) -> list[float]:
    """Return a list that gets the time of each request for this address, on the event loop's clock."""
    times_s = []
    ask = NeighborQuery.ask

    def recorded(query: NeighborQuery, target: object, *arguments: Any, **options: Any) -> bool:
        if str(target) == address.ip:
            times_s.append(virtual_time.now_s())
        return ask(query, target, *arguments, **options)

    monkeypatch.setattr(NeighborQuery, "ask", recorded)
    return times_s


def test_times_of_the_requests_are_as_documented(lan: Lan, monkeypatch: pytest.MonkeyPatch) -> None:
    """docs/platforms.md lists them for the people who set the rate limits of switches."""
    monkeypatch.setattr(prober, "now", virtual_time.now_ms)
    first_use_s = record_requests(monkeypatch, FREE)
    routine_s = record_requests(monkeypatch, SHARED)

    async def main() -> None:
        desk = ProbingNode(lan)
        with contextlib.closing(desk.prober):
            desk.probe_addresses(SHARED, owner="r1", mine=True)
            assert await desk.prober.find_duplicates(desk.cluster, [FREE]) == {}
            assert virtual_time.now_s() == pytest.approx(0.3)
            await asyncio.sleep(200)

    virtual_time.run(main())
    assert first_use_s == pytest.approx([0, 0.1, 0.2])
    assert 2 <= routine_s[0] <= 4
    gaps_s = [later_s - asked_s for asked_s, later_s in itertools.pairwise(routine_s)]
    assert len(gaps_s) > 8
    assert all(gap_s < 1 for gap_s in gaps_s[::2]), "each check asks twice"
    assert all(28 <= gap_s <= 39 for gap_s in gaps_s[1::2]), "30 s, and up to a quarter more to spread the checks"


async def test_answer_of_the_owner_is_not_reported(desk: ProbingNode, lan: Lan) -> None:
    lan.has(lan.owner, SHARED, SHARED6)
    desk.probe_addresses(SHARED, SHARED6)
    await desk.rounds(3)
    assert desk.cluster.failures == {}
    assert desk.changes == 0
    heard = {p.address: p.heard for p in desk.cluster.probes.values()}
    assert heard == {address: {bytes.fromhex(lan.mac(lan.owner).replace(":", ""))} for address in (SHARED, SHARED6)}, (
        "the owner must have been probed"
    )
    assert desk.verified == {(SHARED, "r2"), (SHARED6, "r2")}


async def test_addresses_are_checked_in_batches(desk: ProbingNode) -> None:
    desk.probe_addresses(*(Address(f"192.0.2.{100 + n}", 24, "eth0") for n in range(prober.BATCH_SIZE)), mine=True)
    for _ in range(2):
        assert len({probe.next_ms for probe in desk.cluster.probes.values()}) == 1
        await desk.rounds(1)


async def test_missing_answer_is_reported(desk: ProbingNode, lan: Lan) -> None:
    desk.probe_addresses(SHARED, SHARED6)
    await desk.rounds(1)
    assert desk.cluster.failures == {}, "one probe without an answer must not be reported"
    await desk.wait_for_failures({SHARED.ip: "NoAnswer", SHARED6.ip: "NoAnswer"})
    lan.has(lan.owner, SHARED, SHARED6)
    await desk.wait_for_failures({})


@pytest.mark.threat("LAN-15")
async def test_answer_of_another_host_is_reported(
    desk: ProbingNode, lan: Lan, caplog: pytest.LogCaptureFixture
) -> None:
    lan.has(lan.rival, SHARED, SHARED6)
    desk.probe_addresses(SHARED, SHARED6)
    await desk.wait_for_failures({SHARED.ip: "WrongMAC", SHARED6.ip: "WrongMAC"})
    assert lan.mac(lan.rival) in caplog.text
    assert desk.verified == set()
    lan.loses(lan.rival, SHARED, SHARED6)
    lan.has(lan.owner, SHARED, SHARED6)
    await desk.wait_for_failures({})


@pytest.mark.e2e_long
async def test_probe_with_an_unknown_owner(desk: ProbingNode, lan: Lan) -> None:
    desk.peer_ips.clear()
    lan.has(lan.rival, SHARED)
    desk.probe_addresses(SHARED)
    await desk.rounds(3)
    assert desk.cluster.failures == {}, "if the owner is unknown, a single answer must not be reported"
    assert desk.verified == set()


@pytest.mark.e2e_long
async def test_dropped_virtual_mac_is_reported_until_ten_checks_have_passed(desk: ProbingNode, lan: Lan) -> None:
    address = Address(SHARED.ip, 24, "eth0", mac="00:00:5e:00:01:07")
    ip("link", "add", "virtual", "up", "link", "eth0", "address", address.mac, "type", "macvlan", netns=lan.owner)
    ip("address", "add", f"{address.ip}/24", "dev", "virtual", netns=lan.owner)
    sysctls = ("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.virtual.rp_filter=0")
    netns.run("ip", "netns", "exec", lan.owner, "sysctl", "-qw", *sysctls)
    chain = f"chain c {{ type filter hook egress device p1 priority 0; ether daddr {address.mac} drop; }}"
    netns.run("nft", f"table netdev hypervisor {{ {chain}; }}")
    desk.probe_addresses(address)
    await desk.wait_for_failures({address.ip: "VirtualMACDropped"})

    netns.run("nft", "delete table netdev hypervisor")
    await desk.rounds(2)
    assert desk.cluster.failures, "a switch that learns the MAC address on two ports in turn passes some checks"
    await desk.wait_for_failures({})


async def test_answers_of_two_hosts_are_reported(desk: ProbingNode, lan: Lan) -> None:
    lan.has(lan.owner, SHARED, SHARED6)
    lan.has(lan.rival, SHARED, SHARED6)
    desk.probe_addresses(SHARED, SHARED6)
    await desk.wait_for_failures({SHARED.ip: "TwoMACs", SHARED6.ip: "TwoMACs"})
    assert desk.verified == set()


async def test_owner_detects_a_conflicting_answer(desk: ProbingNode, lan: Lan) -> None:
    desk.probe_addresses(SHARED, SHARED6, owner="r1", mine=True)
    await desk.rounds(2)
    assert desk.cluster.failures == {}
    lan.has(lan.rival, SHARED, SHARED6)
    await desk.wait_for_failures({SHARED.ip: "TwoMACs", SHARED6.ip: "TwoMACs"})
    assert set(desk.rivals) == {SHARED, SHARED6}
    lan.loses(lan.rival, SHARED, SHARED6)
    await desk.wait_for_failures({})


async def test_owner_detects_a_conflict_if_only_its_macvlan_has_ipv6(desk: ProbingNode, lan: Lan) -> None:
    netns.run("sysctl", "-w", "net.ipv6.conf.eth0.disable_ipv6=1")
    lan.addresses = [entry for entry in lan.addresses if entry.ip.version == 4]
    lan.has(lan.rival, SHARED6)
    desk.probe_addresses(dataclasses.replace(SHARED6, mac="00:00:5e:00:02:33"), owner="r1", mine=True)
    await desk.wait_for_failures({SHARED6.ip: "TwoMACs"})


async def test_new_owner_has_no_socket_in_the_path_of_forwarded_packets(desk: ProbingNode) -> None:
    def protocols() -> set[str]:
        heading, *rows = Path("/proc/thread-self/net/packet").read_text().splitlines()
        return {row.split()[heading.split().index("Proto")] for row in rows}

    only_sends = "0000"
    arp = "0806"
    desk.probe_addresses(SHARED6, owner="r2", mine=False)
    assert protocols() > {only_sends, arp}
    desk.probe_addresses(SHARED6, owner="r1", mine=True)
    await until(lambda: protocols() == {only_sends, arp})


@pytest.mark.threat("LAN-15")
@pytest.mark.parametrize("shared", [SHARED, SHARED6], ids=["IPv4", "IPv6"])
async def test_owner_detects_a_conflicting_announcement(
    desk: ProbingNode, lan: Lan, shared: Address, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(prober, "ROUND_MS", 60_000)
    desk.probe_addresses(shared, owner="r1", mine=True)
    await desk.rounds(1)
    mac = bytes.fromhex("020000000099")

    def announce() -> None:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sock:
            (frame,) = announcer.frames(shared.ip, dataclasses.replace(lan.link, mac=mac), with_reply=False)
            sock.sendto(frame, ("eth0", 0))

    netns.within(lan.rival, announce)
    await desk.wait_for_failures({shared.ip: "TwoMACs"})
    assert desk.rivals == [shared]
    await desk.wait_for_failures({})


async def test_arp_flood_causes_few_interface_lookups(
    desk: ProbingNode, lan: Lan, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A flood of ARP messages does not cause a lookup of the node's interfaces for each message.

    A node can have hundreds of interfaces, and the event loop must send heartbeats.
    """
    lookups: list[int] = []
    monkeypatch.setattr(prober, "own_macs", lambda: lookups.append(1) or frozenset())
    monkeypatch.setattr(prober, "ROUND_MS", 60_000)
    monkeypatch.setattr(prober, "AGAIN_MS", 60_000)
    desk.probe_addresses(SHARED, owner="r1", mine=True)
    await desk.rounds(1)

    def announce() -> None:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sock:
            for last in range(FLOOD):
                frame = packets.gratuitous(
                    ipaddress.IPv4Address(SHARED.ip), bytes([2, 0, 0, 0, 0, last]), packets.ARP_REQUEST
                )
                sock.sendto(frame, ("eth0", 0))

    lookups.clear()
    netns.within(lan.rival, announce)
    await desk.wait_for_failures({SHARED.ip: "TwoMACs"})
    await until(lambda: len(desk.rivals) >= FLOOD)
    assert [len(p.heard) for p in desk.cluster.probes.values()] == [prober.HEARD_MAX]
    assert 0 < len(lookups) <= FLOOD // 4, "lookups must be once per iteration of the event loop, not once per message"


@pytest.mark.e2e_long
async def test_new_owner_is_probed_again(desk: ProbingNode, lan: Lan) -> None:
    desk.probe_addresses(SHARED)
    await desk.wait_for_failures({SHARED.ip: "NoAnswer"})
    desk.probe_addresses(SHARED, owner=None)
    assert desk.cluster.failures == {}
    await desk.rounds(0)
    desk.probe_addresses(SHARED, owner="r3")
    assert desk.cluster.failures == {}
    await desk.wait_for_failures({SHARED.ip: "NoAnswer"})


async def test_no_result_without_a_link(desk: ProbingNode, lan: Lan) -> None:
    for_sending = packet_sockets()
    desk.probe_addresses(SHARED)
    await desk.wait_for_failures({SHARED.ip: "NoAnswer"})
    lan.link = None
    await desk.wait_for_failures({})
    await until(lambda: packet_sockets() == for_sending)


async def test_carrier_loss_does_not_reopen_sockets(desk: ProbingNode, lan: Lan) -> None:
    """A lost carrier does not close and reopen the sockets.

    Closing one blocks for a grace period of the kernel, at the moment when a claim may be due.
    """
    for_sending = packet_sockets()
    desk.probe_addresses(SHARED)
    before = packet_sockets() - for_sending
    assert before
    assert lan.link is not None
    lan.link = dataclasses.replace(lan.link, up=False)
    desk.probe_addresses(SHARED, owner="r3")
    await asyncio.sleep(2 * probe_sockets.UPDATE_DELAY_MS / 1000)  # the deferred update of the listeners runs first
    assert packet_sockets() - for_sending == before
    lan.link = dataclasses.replace(lan.link, index=lan.link.index + 1)
    desk.probe_addresses(SHARED, owner="r2")
    await until(lambda: before.isdisjoint(packet_sockets()))


@pytest.mark.parametrize("numbered", [True, False])
async def test_no_request_claims_the_own_address_of_a_member(desk: ProbingNode, lan: Lan, numbered: bool) -> None:
    """Its network manager would give the address up, if it were just starting."""
    assert lan.link is not None
    lan.has(lan.owner, SHARED)
    if not numbered:
        lan.addresses = []
    with wire.listening(lan.owner) as tap:
        desk.probe_addresses(SHARED)
        await desk.rounds(1)
        await desk.prober.find_duplicates(desk.cluster, [FREE], ["r2"])
        frames = {data for _, data in tap.frames()}
    assert packets.request_frame(ipaddress.ip_address(FREE.ip), lan.link, None) in frames
    assert packets.request_frame(ipaddress.ip_address(OWNER), lan.link, None) not in frames


@pytest.mark.e2e_long
async def test_answer_of_another_interface_of_the_node_is_not_a_conflict(desk: ProbingNode, lan: Lan) -> None:
    """With arp_ignore 0, Linux answers on each interface for the addresses of all interfaces."""
    ip("link", "add", "eth1", "type", "veth", "peer", "name", "p9")
    for name in ("eth1", "p9"):
        ip("link", "set", name, "up")
    ip("link", "set", "p9", "master", "br0")
    lan.has("", SHARED)
    desk.probe_addresses(SHARED, owner="r1", mine=True)
    await desk.rounds(3)
    assert desk.cluster.failures == {}
    lan.has(lan.rival, SHARED)
    await desk.wait_for_failures({SHARED.ip: "TwoMACs"})


# -- before an address is used for the first time


@pytest.mark.rule("ELECT-17")
async def test_address_in_use_is_detected(desk: ProbingNode, lan: Lan) -> None:
    lan.has(lan.rival, SHARED, SHARED6)
    desk.probe_addresses(
        SHARED, SHARED6, owner="r1", mine=True
    )  # so that only the questions before a claim are about FREE
    assert lan.link is not None
    request_frame = packets.request_frame(ipaddress.ip_address(FREE.ip), lan.link, None)
    with wire.listening(lan.owner) as tap:
        duplicates = await desk.prober.find_duplicates(desk.cluster, [SHARED, SHARED6, FREE])
        end_s = time.time()
        asked = [at for at, data in tap.frames() if data == request_frame]
    assert len(asked) == 3
    assert end_s - asked[-1] > 0.09, "the last question needs time for an answer, too"
    assert {address: mac.hex(":") for address, mac in duplicates.items()} == dict.fromkeys(
        (SHARED, SHARED6), lan.mac(lan.rival)
    )
    desk.prober.report(desk.cluster, duplicates)
    assert desk.cluster.failures == {SHARED.ip: "TwoMACs", SHARED6.ip: "TwoMACs"}
    assert set(desk.rivals) == {SHARED, SHARED6}


@pytest.mark.rule("ELECT-17")
async def test_link_local_address_in_use_on_one_of_two_interfaces(desk: ProbingNode, lan: Lan) -> None:
    ip("link", "add", "eth1", "type", "veth", "peer", "name", "peer1")
    for name in ("eth1", "peer1"):
        ip("link", "set", name, "up")
    kernel = Kernel()
    links = {name: kernel.link(name) for name in ("eth0", "eth1")}
    kernel.close()
    desk.other_links.update(links)
    one, two = (Address("fe80::99", 64, name) for name in links)
    lan.has(lan.rival, one)
    duplicates = await desk.prober.find_duplicates(desk.cluster, [one, two])
    assert duplicates.keys() == {one}
    desk.probe_addresses(one, two, owner="r1", mine=True)
    desk.prober.report(desk.cluster, duplicates)
    assert desk.cluster.failures == {"fe80::99%eth0": "TwoMACs"}


@pytest.mark.rule("ELECT-22")
@pytest.mark.parametrize("is_cache", [False, True])
async def test_second_check_tells_a_holder_from_an_arp_cache(desk: ProbingNode, lan: Lan, is_cache: bool) -> None:
    lan.has(lan.rival, SHARED)
    if is_cache:
        chain = "type filter hook input priority 0; meta pkttype host drop;"
        netns.run("ip", "netns", "exec", lan.rival, "nft", f"table arp t {{ chain c {{ {chain} }}; }}")
    for expected in (True, not is_cache):
        duplicates = await desk.prober.find_duplicates(
            desk.cluster, [SHARED], (), lambda _, mac, by_proxy: not by_proxy
        )
        assert bool(duplicates) is expected


@pytest.mark.rule("ELECT-20")
async def test_address_of_a_living_member_is_not_in_use(desk: ProbingNode, lan: Lan) -> None:
    """What a living member owns is known, so such an address is left from its earlier incarnation."""
    lan.has(lan.owner, SHARED, SHARED6)
    assert await desk.prober.find_duplicates(desk.cluster, [SHARED, SHARED6], ["r2", "r3"]) == {}
    assert (await desk.prober.find_duplicates(desk.cluster, [SHARED, SHARED6], ["r3"])).keys() == {SHARED, SHARED6}


@pytest.mark.rule("ELECT-17")
async def test_address_in_use_on_an_interface_with_an_alternative_name(desk: ProbingNode, lan: Lan) -> None:
    desk.other_links["uplink"] = lan.link
    address = Address(SHARED.ip, SHARED.prefix, "uplink")
    lan.has(lan.rival, address)
    assert (await desk.prober.find_duplicates(desk.cluster, [address])).keys() == {address}


@pytest.mark.rule("ELECT-17")
@pytest.mark.parametrize("together", [True, False], ids=["one cluster", "a cluster each"])
async def test_hundreds_of_addresses_in_use_are_detected_with_one_listener(
    desk: ProbingNode, lan: Lan, together: bool
) -> None:
    addresses = [Address(f"10.0.{n // 200}.{n % 200 + 1}", 32, "eth0") for n in range(400)]
    ip("route", "add", "local", "10.0.0.0/23", "dev", "lo", netns=lan.rival)
    ip("link", "set", "lo", "up", netns=lan.rival)
    before = packet_sockets()
    roles = [addresses] if together else [[address] for address in addresses]
    checks = asyncio.gather(*(desk.prober.find_duplicates(desk.cluster, role, ["r2"]) for role in roles))
    await asyncio.sleep(0)  # one turn of the event loop, in which every check starts
    assert len(packet_sockets() - before) == 1
    assert {address for duplicates in await checks for address in duplicates} == set(addresses)
    await until(lambda: packet_sockets() == before)


@pytest.mark.rule("ELECT-17")
async def test_answer_from_before_the_check_does_not_count(desk: ProbingNode, lan: Lan) -> None:
    desk.probe_addresses(SHARED)
    lan.has(lan.owner, SHARED)
    await desk.rounds(1)
    assert lan.link is not None
    with contextlib.closing(NeighborQuery()) as query:
        query.ask(
            ipaddress.ip_address(SHARED.ip), lan.link, None
        )  # the answer stays queued, because nothing is awaited
    lan.loses(lan.owner, SHARED)
    assert await desk.prober.find_duplicates(desk.cluster, [SHARED]) == {}


@pytest.mark.rule("ELECT-17")
async def test_address_in_use_is_detected_after_the_interface_has_returned(desk: ProbingNode, lan: Lan) -> None:
    lan.has(lan.rival, SHARED)
    desk.probe_addresses(SHARED)
    ip("link", "set", "eth0", "down", "name", "away")
    ip("link", "set", "away", "netns", lan.owner)
    ip("link", "set", "away", "netns", str(threading.get_native_id()), netns=lan.owner)
    ip("link", "set", "away", "name", "eth0")
    ip("link", "set", "eth0", "up")
    assert lan.link is not None
    assert socket.if_nametoindex("eth0") == lan.link.index
    wait(lambda: "state forwarding" in netns.run("bridge", "link", "show", "dev", "p0"), "the bridge to forward")
    assert (await desk.prober.find_duplicates(desk.cluster, [SHARED])).keys() == {SHARED}


@pytest.mark.rule("ELECT-17")
async def test_refused_filter_skips_one_check_with_a_warning(
    desk: ProbingNode, lan: Lan, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    lan.has(lan.rival, SHARED)
    desk.probe_addresses(FREE)
    with monkeypatch.context() as patch:
        patch.setattr(socket_filter, "attach", mock.Mock(side_effect=OSError(errno.ENOMEM, "no memory")))
        assert await desk.prober.find_duplicates(desk.cluster, [SHARED]) == {}
    assert "eth0: cannot check whether its addresses are in use" in caplog.text
    assert (await desk.prober.find_duplicates(desk.cluster, [SHARED])).keys() == {SHARED}


async def test_probe_without_ethernet_returns_immediately(desk: ProbingNode, lan: Lan) -> None:
    assert lan.link is not None
    lan.link = dataclasses.replace(lan.link, type=ARPHRD_ETHER + 1)
    with pytest.raises(StopIteration) as done:
        desk.prober.find_duplicates(desk.cluster, [SHARED, SHARED6]).send(None)  # fails if it waits for anything
    assert done.value.value == {}


# -- frames on the link


@pytest.mark.parametrize("extra", [ExtraSocket.TAP, ExtraSocket.ICMPV6])
async def test_socket_filter_passes_only_requested_addresses(lan: Lan, extra: ExtraSocket) -> None:
    assert lan.link is not None
    lan.has(lan.owner, SHARED, SHARED6)
    listener, query = NeighborListener(lan.link), NeighborQuery()
    other = ipaddress.ip_address(OWNER)
    try:
        listener.use(extra)
        listener.want([ipaddress.ip_address(SHARED.ip)])
        for address in (SHARED.ip, SHARED6.ip, OWNER):
            assert query.ask(ipaddress.ip_address(address), lan.link, None)
        replies: list[object] = []
        await until(lambda: replies.extend(listener.receive()) or replies)
        await until(lambda: not list(listener.receive()))
        assert len(replies) == 1
        listener.want([other, ipaddress.ip_address(SHARED6.ip)])
        query.ask(other, lan.link, None)
        query.ask(ipaddress.ip_address(SHARED6.ip), lan.link, None)
        both: list[object] = []
        await until(lambda: both.extend(listener.receive()) or len(both) == 2)
    finally:
        listener.close()
        query.close()


async def test_socket_filter_for_many_addresses(lan: Lan) -> None:
    assert lan.link is not None
    netns.limit_options()
    listener = NeighborListener(lan.link)
    try:
        listener.use(ExtraSocket.TAP)
        for first in (1, 2):  # the kernel has both filters while it replaces one
            listener.want(
                [ipaddress.ip_address(base) + i for base in ("10.0.0.0", "fd00::") for i in range(first, first + 256)]
            )
    finally:
        listener.close()


def test_names_of_the_results() -> None:
    assert {str(a) for a in ProbeFailure} <= set(VerifiedReason)
