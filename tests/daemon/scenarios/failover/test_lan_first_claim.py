"""Complete daemons on a LAN: no first claim while no heartbeat can pass, or a member has the address permanently."""

from __future__ import annotations

import contextlib
import dataclasses
import ipaddress
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from daemon.support import values, wire
from daemon.support.fakes import ETH0
from testbed.lan.routers import START_S, Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_agent.daemon.kernel.links import name_advice
from vyos_agent.daemon.lan import duplicate_search, packets

pytestmark = pytest.mark.netns

SHARED, SHARED6, OTHER = "192.168.0.123", "fd00::123", "192.168.0.124"
K, D, INIT = 100, 1000, 1500
QUIET_S = (INIT + 2 * D) / 1000
"""Long enough for a first claim that nothing prevents."""
MEMBERS = ("r1", "r2")


@contextlib.contextmanager
def routers(directory: Path, **changes: Any) -> Iterator[Lan]:
    """Start two routers with their daemons, which are not configured yet."""
    with lan(directory, *MEMBERS) as network:
        for name in MEMBERS:
            network[name].start()
        yield network


def configure(network: Lan, *names: str, addresses: tuple[str, ...] = (f"{SHARED}/24/eth0",), **changes: Any) -> None:
    group = values.group("cluster", *addresses, members=MEMBERS)
    for name in names or MEMBERS:
        times = {"keepalive_ms": K, "dead_ms": D, "init_dead_ms": INIT}
        network[name].configure(values.entry(values.config(name, group, **{**times, **changes})))


def stays_unclaimed(network: Lan, address: str = SHARED) -> None:
    time.sleep(QUIET_S)
    assert network.watcher.holders(address) == frozenset()
    assert [r.owner() for r in network.routers.values()] == [None, None]


def heartbeat(router: Router) -> list[tuple[str, str]]:
    return [(problem.name, problem.state) for problem in router.reported("Heartbeat")]


def why(router: Router) -> list[str]:
    reply = router.ask("status")
    assert reply is not None
    return list(reply["clusters"][0]["groups"][0]["waits"])


# -- without a link


def test_no_first_claim_without_the_heartbeat_interface(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        configure(network, interfaces=("eth9",))
        stays_unclaimed(network)
        for router in network.routers.values():
            assert heartbeat(router) == [("eth9", "Missing")]
            assert "altname eth9" in why(router)[-1]
        configure(network, generation=2)
        network.held_by("r1")
        network.all_hear_all()
        wait(lambda: all(r.problems() == [] for r in network.routers.values()), "all problems to go")
        assert why(network["r2"]) == []


def test_port_in_the_spec_is_reported_with_its_bridge(tmp_path: Path) -> None:
    advice = name_advice.instead_of_port("r1", "eth0", "lan7").advice
    with lan(tmp_path, "r1") as network:
        router = network["r1"]

        def advised_states() -> list[str]:
            return [problem.state for problem in router.reported() if advice in problem.message]

        router.ip("link", "add", "lan7", "up", "type", "bridge")
        router.ip("link", "set", "eth0", "master", "lan7")
        router.ip("addr", "add", "192.168.0.11/24", "dev", "lan7")
        router.start()
        configure(network, "r1", addresses=(f"{SHARED}/24/lan7",))
        router.logged(advice)
        assert advised_states() == [], "a port that can send heartbeats is no problem"
        wait(lambda: advice in str(router.ask("status")), "the notice")

        router.ip("-4", "addr", "flush", "dev", "eth0")
        wait(lambda: advised_states() == ["NoAddress"], "the advice for the heartbeats")

        configure(network, "r1", generation=2, interfaces=("lan7",), addresses=(f"{OTHER}/24/eth0",))
        wait(lambda: advised_states() == ["Failed"], "the advice for the shared address", START_S)


@pytest.mark.e2e_long
def test_no_first_claim_with_ipv4_multicast_on_an_ipv6_only_lan(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        for router in network.routers.values():
            router.ip("-4", "addr", "flush", "dev", "eth0")
        configure(network, addresses=(f"{SHARED6}/64/eth0",))
        stays_unclaimed(network, SHARED6)
        for router in network.routers.values():
            assert heartbeat(router) == [("eth0", "NoAddress")]
        for number, name in enumerate(MEMBERS, 1):
            network[name].ip("addr", "add", f"192.168.0.1{number}/24", "dev", "eth0")
        network.held_by("r1", address=SHARED6)
        network.all_hear_all()
        wait(lambda: all(r.problems() == [] for r in network.routers.values()), "all problems to go")
        assert network.watcher.most(SHARED6, 0) == 1


def test_first_claim_with_ipv6_multicast_on_an_ipv6_only_lan(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        for router in network.routers.values():
            router.ip("-4", "addr", "flush", "dev", "eth0")
        configure(network, addresses=(f"{SHARED6}/64/eth0",), mcast_group="ff05::4:2")
        network.held_by("r1", address=SHARED6)
        network.all_hear_all()


def test_single_member_waits_for_its_carrier_and_then_listens(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        network.cable("r1", plugged=False)
        configure(network, "r1")
        stays_unclaimed(network)
        assert heartbeat(network["r1"]) == [("eth0", "Down")]
        plugged = time.monotonic()
        network.cable("r1", plugged=True)
        network.held_by("r1")
        assert time.monotonic() - plugged > 0.9 * INIT / 1000, (
            "after its carrier is up, the member must listen for initDeadInterval"
        )


@pytest.mark.e2e_long
def test_heartbeats_rejected_by_a_firewall_are_reported(tmp_path: Path) -> None:
    """Heartbeats that a firewall rejects are reported.

    An nftables rule rejects each frame at once.
    """
    with routers(tmp_path) as network:
        for router in network.routers.values():
            router.exec("nft", "add table ip t; add chain ip t o { type filter hook output priority 0; }")
            router.exec("nft", "add rule ip t o ip daddr 239.251.252.253 reject")
        configure(network)
        stays_unclaimed(network)
        for router in network.routers.values():
            assert heartbeat(router) == [("eth0", "Refused")]
            router.exec("nft", "delete table ip t")
        network.held_by("r1")
        assert network.watcher.most(SHARED, 0) == 1


# -- a member's own address


def occupied(router: Router) -> list[tuple[str, str]]:
    return [(problem.name, problem.cause) for problem in router.reported("Address", "Occupied")]


@pytest.mark.parametrize(
    ("address", "prefix", "member", "device"), [(SHARED, 24, "r2", "lo"), (SHARED6, 64, "r1", "eth0")]
)
def test_no_first_claim_of_an_address_that_a_member_has_permanently(
    tmp_path: Path, address: str, prefix: int, member: str, device: str
) -> None:
    text = f"{address}/{prefix}/eth0"
    with routers(tmp_path) as network:
        network[member].ip("addr", "add", f"{address}/{prefix}", "dev", device)
        other = network["r1" if member == "r2" else "r2"]
        configure(network, member, other.name, addresses=(text,))  # alone, the other member would claim after INIT
        stays_unclaimed(network, address)
        assert occupied(network[member]) == [(text, device)]
        assert occupied(other) == []
        for router in network.routers.values():
            assert [member in cause for cause in why(router)] == [True]
        assert f"{address}/{prefix}" in network[member].ip("addr", "show", "dev", device), (
            "the permanent address must stay"
        )
        network[member].ip("addr", "del", f"{address}/{prefix}", "dev", device)
        network.held_by("r1", address=address)
        wait(lambda: not occupied(network[member]), "the problem to go")


@pytest.mark.e2e_long
@pytest.mark.parametrize(("prefix", "device"), [(32, "lo"), (24, "eth0")])
def test_address_configured_permanently_at_runtime(tmp_path: Path, prefix: int, device: str) -> None:
    """The owner keeps its group. The standby reports the address, and is no longer a candidate until it is removed."""
    with routers(tmp_path) as network:
        configure(network)
        network.held_by("r1")
        network.all_hear_all()
        since = time.monotonic()
        network["r2"].ip("addr", "add", f"{SHARED}/32", "dev", "eth0")
        wait(lambda: occupied(network["r2"]), "r2 to report it")
        network["r1"].ip("addr", "add", f"{SHARED}/{prefix}", "dev", device)
        wait(lambda: occupied(network["r1"]), "the owner to report it")
        time.sleep(QUIET_S)
        assert network["r1"].state() == "Owner"
        assert network.watcher.holders(SHARED) == {"r1"}
        assert network.watcher.without_holder_s(SHARED, since) == 0
        network["r1"].end()
        assert f"{SHARED}/{prefix}" in network["r1"].ip("addr", "show", "dev", device), (
            "the permanent address must stay"
        )
        time.sleep(QUIET_S)
        assert network["r2"].state() == "Standby"
        assert f"{SHARED}/32" in network["r2"].ip("addr", "show", "dev", "eth0"), "the permanent address must stay"
        network["r2"].ip("addr", "del", f"{SHARED}/32", "dev", "eth0")
        network.held_by("r2")


def imitate_ipvs(router: Router, address: str, *, strict_arp: bool) -> None:
    """Do what kube-proxy does for a Service in IPVS mode. Not every kernel has dummy interfaces, so use a bridge."""
    router.exec("sysctl", f"net.ipv4.conf.all.arp_ignore={int(strict_arp)}")
    router.ip("link", "add", "kube-ipvs0", "type", "bridge")
    router.ip("addr", "add", address, "dev", "kube-ipvs0")


@pytest.mark.parametrize(("address", "prefix", "strict_arp"), [(SHARED, 24, True), (SHARED6, 64, False)])
def test_address_that_kube_proxy_has_added_to_every_node_is_claimed_and_moves(
    tmp_path: Path, address: str, prefix: int, strict_arp: bool
) -> None:
    with routers(tmp_path) as network:
        for router in network.routers.values():
            imitate_ipvs(router, address, strict_arp=strict_arp)
        configure(network, addresses=(f"{address}/{prefix}/eth0",), conflict_policy="Refuse")
        network.held_by("r1", address=address)
        network.all_hear_all()
        network["r1"].end()
        network.held_by("r2", address=address)
        assert occupied(network["r2"]) == []
        assert address in network["r1"].ip("addr", "show", "dev", "kube-ipvs0"), "kube-proxy's copy must stay"


@pytest.mark.e2e_long
def test_no_first_claim_in_ipvs_mode_without_strict_arp(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        imitate_ipvs(network["r2"], SHARED, strict_arp=False)
        configure(network, "r2", "r1")  # alone, r1 would claim after INIT
        stays_unclaimed(network)
        assert "strictARP" in network["r2"].reported("Address", "Occupied")[0].message

        network["r2"].exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=1")  # what strictARP sets
        wait(lambda: not occupied(network["r2"]), "the end of the report", 20)
        network.held_by("r1")


# -- an address of another host


def in_use(router: Router) -> list[tuple[str, str]]:
    return [(problem.name, problem.cause) for problem in router.reported("Address", "InUse")]


@pytest.mark.parametrize(("address", "prefix"), [(SHARED, 24), (SHARED6, 64)])
def test_address_in_use_by_another_host_is_not_added(tmp_path: Path, address: str, prefix: int) -> None:
    """The group's other address is served, also by the next owner. The last one gets the address when it is free."""
    texts = (f"{address}/{prefix}/eth0", f"{OTHER}/24/eth0")
    with lan(tmp_path, *MEMBERS, "stranger") as network:
        stranger = network["stranger"]
        stranger.ip("addr", "add", f"{address}/{prefix}", "dev", "eth0", *(["nodad"] if ":" in address else []))
        mac = stranger.exec("cat", "/sys/class/net/eth0/address").strip()
        for name in MEMBERS:
            network[name].start()
        configure(network, addresses=texts, conflict_policy="Refuse")
        network.held_by("r1", address=OTHER)
        network.all_hear_all()
        wait(lambda: in_use(network["r1"]) == [(texts[0], mac)], "r1 to report it")
        assert in_use(network["r2"]) == []
        network["r1"].send(signal.SIGKILL)
        network.held_by("r2", address=OTHER)
        wait(lambda: in_use(network["r2"]) == [(texts[0], mac)], "r2 to report it")
        assert address not in network.watcher.spans, "no member may have added the address"
        stranger.ip("addr", "del", f"{address}/{prefix}", "dev", "eth0")
        network.held_by("r2", address=address)
        wait(lambda: in_use(network["r2"]) == [], "the problem to go")


@pytest.mark.threat("LAN-15")
@pytest.mark.rule("ELECT-22")
@pytest.mark.parametrize("booting", [("r2",), pytest.param(MEMBERS, marks=pytest.mark.e2e_long)], ids="+".join)
def test_reboot_is_no_first_use(tmp_path: Path, booting: tuple[str, ...]) -> None:
    """r2 has never held the address itself."""
    with lan(tmp_path, *MEMBERS, "stranger") as network:
        for name in MEMBERS:
            network[name].start()
        configure(network, conflict_policy="Refuse")
        network.held_by("r1")
        wait(lambda: remembers(network["r2"]), "r2 to record the address")
        for name in reversed(MEMBERS):
            network[name].end()
        network["stranger"].ip("addr", "add", f"{SHARED}/24", "dev", "eth0")
        for name in booting:
            network[name].start()
        wait(lambda: network.watcher.holders(SHARED).intersection(booting), "a member to add the address")


@pytest.mark.e2e_long
@pytest.mark.rule("ELECT-21")
def test_rebooted_member_leaves_the_address_to_an_owner_that_it_does_not_hear(tmp_path: Path) -> None:
    with routers(tmp_path) as network:
        r2 = network["r2"]
        configure(network, conflict_policy="Refuse")
        network.held_by("r1")
        wait(lambda: remembers(r2), "r2 to record the address")
        r2.end()
        r2.exec("nft", "table ip t { chain c { type filter hook input priority 0; udp dport 694 drop; }; }")
        r2.start()
        wait(lambda: in_use(r2), "r2 to report it")
        assert network.watcher.most(SHARED, 0) == 1


def remembers(router: Router) -> bool:
    return any(SHARED in path.read_text() for path in (router.directory / "state").glob("*.addresses"))


def test_only_a_first_claim_probes_the_address(tmp_path: Path) -> None:
    """Between its claim and its address, the first owner asks the LAN three times. The next owner does not ask."""
    with routers(tmp_path) as network, wire.listening(network["r2"].place) as capture:
        configure(network, conflict_policy="Refuse")
        network.held_by("r1")
        network.all_hear_all()
        asked = questions(network["r1"], list(capture.frames()))
        assert len(asked) == duplicate_search.PROBES
        assert asked[-1] - asked[0] > (duplicate_search.PROBES - 1) * duplicate_search.PROBE_GAP_MS / 2000
        network["r1"].send(signal.SIGKILL)
        network.held_by("r2")
        assert questions(network["r2"], list(capture.frames())) == []


def questions(router: Router, frames: list[tuple[float, bytes]]) -> list[float]:
    """Return when the router asked who has the address, from its last claim until its kernel had the address."""
    wait(lambda: "addresses" in router.moves()[0]["stepsMs"], "the address")
    move = router.moves()[0]
    begin_s, took_s = move["atMs"] / 1000, move["stepsMs"]["addresses"] / 1000
    mac = bytes.fromhex(router.exec("cat", "/sys/class/net/eth0/address").strip().replace(":", ""))
    question = packets.request_frame(ipaddress.ip_address(SHARED), dataclasses.replace(ETH0, mac=mac), None)
    return [at for at, data in frames if data == question and begin_s <= at <= begin_s + took_s]


# -- unicast


@pytest.mark.e2e_long
def test_unicast_heartbeats_work_without_the_configured_interface(tmp_path: Path) -> None:
    nodes = {"r1": ("192.168.0.11",), "r2": ("192.168.0.12",)}
    with routers(tmp_path) as network:
        configure(network, "r1", interfaces=("eth9",), unicast=True, nodes=nodes)
        network.held_by("r1")
        assert heartbeat(network["r1"]) == [], "a member that is alone and can send its frames must report no problem"
        configure(network, "r2", interfaces=("eth9",), unicast=True, nodes=nodes)
        network.all_hear_all()
        time.sleep(QUIET_S)
        assert network.watcher.holders(SHARED) == {"r1"}
        assert network.watcher.most(SHARED, 0) == 1
