"""Complete daemons tell blocked heartbeats from a peer that is off, and a peer from a foreign host."""

from __future__ import annotations

import signal
import time
from pathlib import Path

import pytest

from daemon.support import values
from daemon.support.lan_pair import SERVICES, SHARED, D, config
from testbed import netns
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_agent.daemon.components.unheard_peers import ROUND_S

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]

PORT = 6940
ADDRESSES = {"r1": "192.168.0.11", "r2": "192.168.0.12"}


def start(network: Lan, *names: str, **changes: object) -> None:
    for name in names:
        network[name].start()
        network[name].configure(values.entry(config(name, ("r1", "r2"), port=PORT, **changes)))


def block_heartbeats(network: Lan) -> None:
    for router in network.routers.values():
        router.exec("nft", "add table inet t; add chain inet t i { type filter hook input priority 0; }")
        router.exec("nft", f"add rule inet t i udp dport {PORT} drop")


def blocked_peers(router: Router) -> list[str]:
    return [problem.cause for problem in router.reported("Link", "Blocked")]


def names_port(router: Router, kind: str) -> bool:
    return any(str(PORT) in problem.message for problem in router.reported(kind))


def diagnoses(router: Router, kind: str) -> set[str]:
    """Return which of the two standard terms a router's problems of this kind have before their advice."""
    causes = " ".join(problem.fact for problem in router.reported(kind))
    return {term for term in ("split brain", "duplicate address") if term in causes}


@pytest.mark.parametrize("mcast_group", ["239.251.252.253", "ff05::694"])
def test_peer_behind_a_firewall_is_reported_until_it_is_heard(tmp_path: Path, mcast_group: str) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        start(network, "r1", "r2", mcast_group=mcast_group)
        network.held_by("r1")
        network.all_hear_all()
        block_heartbeats(network)
        wait(lambda: blocked_peers(network["r1"]) == ["r2"], "r1 to report r2")
        wait(lambda: blocked_peers(network["r2"]) == ["r1"], "r2 to report r1")
        wait(lambda: names_port(network["r1"], "Answer"), "the conflict to be traced to the heartbeats")
        assert diagnoses(network["r1"], "Answer") == {"split brain"}
        for router in network.routers.values():
            router.exec("nft", "delete table inet t")
        network.all_hear_all()
        assert blocked_peers(network["r1"]) == blocked_peers(network["r2"]) == []
        for router in network.routers.values():
            assert "duplicate address" not in diagnoses(router, "Answer")


@pytest.mark.rule("LINK-10")
@pytest.mark.parametrize(("shared", "client"), [(SERVICES[0], "192.168.0.13"), (SERVICES[1], "fd00::13")])
def test_owner_with_a_client_stays_alone_until_it_dies(tmp_path: Path, shared: str, client: str) -> None:
    address = shared.partition("/")[0]
    with lan(tmp_path, "r1", "r2", "client") as network:
        start(network, "r1", "r2", groups=(values.group("cluster", shared, members=("r1", "r2")),))
        network.held_by("r1", address=address)
        network.all_hear_all()
        network["r1"].exec("ping", "-c1", "-w5", client)
        block_heartbeats(network)
        wait(lambda: blocked_peers(network["r2"]) == ["r1"], "r2 to report r1")
        time.sleep(5 * D / 1000)
        assert network["r2"].moves() == []
        network["r1"].end(signal.SIGKILL)
        wait(lambda: network["r2"].state() == "Owner", "the takeover", 10)


@pytest.mark.rule("LINK-10")
def test_owner_whose_switch_port_passes_only_arp_is_replaced(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2", "client") as network:
        start(network, "r1", "r2")
        network.held_by("r1")
        network.all_hear_all()
        network["r1"].exec("ping", "-c1", "-w5", "192.168.0.13")
        chain = "type filter hook ingress device p-r1 priority 0; ether type != arp drop;"
        netns.run(*network.inside("nft", f"table netdev t {{ chain c {{ {chain} }}; }}"))
        network.held_by("r2", timeout_s=15)


def test_foreign_host_is_not_taken_for_a_peer_that_is_off(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        start(network, "r1", "r2")
        network.held_by("r1")
        network.all_hear_all()
        network.cable("r2", plugged=False)
        for address in (ADDRESSES["r2"], SHARED):
            network.bridge("addr", "add", f"{address}/24", "dev", "br0")
        wait(lambda: network["r1"].reported("Peer"), "r1 to miss r2")
        time.sleep(2 * ROUND_S)
        wait(lambda: network["r1"].reported("Answer"), "the conflict", 60)
        assert blocked_peers(network["r1"]) == []
        assert not names_port(network["r1"], "Answer")
        assert diagnoses(network["r1"], "Answer") == {"duplicate address"}


def test_member_that_was_never_heard_is_only_suspected(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        block_heartbeats(network)
        start(network, "r1")
        network.held_by("r1")
        start(network, "r2", conflict_policy="Refuse")
        wait(lambda: names_port(network["r2"], "Address"), "advice on the heartbeats")
        assert diagnoses(network["r2"], "Address") == {"split brain", "duplicate address"}
        assert blocked_peers(network["r2"]) == []


def test_peer_with_a_configured_address_is_reported_until_it_is_off(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        start(network, "r1", unicast_addresses={"eth0": ADDRESSES})
        wait(lambda: blocked_peers(network["r1"]) == ["r2"], "r1 to report r2, which runs no daemon")
        network.cable("r2", plugged=False)
        wait(lambda: not blocked_peers(network["r1"]), "the report to end")
