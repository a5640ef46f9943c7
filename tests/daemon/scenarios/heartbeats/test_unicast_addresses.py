"""Heartbeats by unicast between the addresses of each interface, on switches that drop all multicast."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from testbed import netns
from testbed.lan.gateway import Gateway, gateway
from testbed.lan.routers import Router
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

FORMS = {"eth0": "192.168.0.1{}", "eth1": "fd01::1{}"}


def addresses(forms: dict[str, str]) -> list[dict[str, str]]:
    return [
        {"node": f"r{n}", "interface": name, "address": form.format(n)} for name, form in forms.items() for n in (1, 2)
    ]


def drop(routers: Gateway, match: str, *ports: str) -> None:
    for port in ports:
        chain = f"chain {port} {{ type filter hook ingress device {port} priority 0; {match} udp dport 694 drop; }}"
        netns.run(*routers.lan.inside("nft", f"table netdev switch {{ {chain}; }}"))


def links(router: Router) -> list[str]:
    (peer,) = (router.ask("status") or {})["clusters"][0]["peers"]
    return list(peer["links"])


def test_each_interface_is_a_link_of_its_own(tmp_path: Path) -> None:
    spec = {"interfaces": list(FORMS), "unicastAddresses": addresses(FORMS)}
    with gateway(tmp_path, group={"connectionSync": {"interface": "eth1"}}, **spec) as routers:
        r1, r2 = routers.routers
        drop(routers, "ether daddr & 1:0:0:0:0:0 != 0:0:0:0:0:0", "p-r1", "p-r2", "p1-r1", "p1-r2")
        routers.start_all()
        routers.await_copies()
        wait(lambda: links(r2) == ["eth0", "eth1"] and not r1.problems() + r2.problems(), "both links")
        drop(routers, "", "p-r1")
        wait(lambda: links(r2) == ["eth1"], "the loss of one link")
        assert routers.claims(r2) == []
        r1.kill_daemon()
        routers.settle(r2)
        assert routers.claims(r2) != ["PeerDead"], "the guardian's frame has not arrived"


@pytest.mark.e2e_long
def test_edits_of_the_addresses_move_nothing_although_one_member_is_late(tmp_path: Path) -> None:
    with gateway(tmp_path, deadInterval=1_000) as routers:
        r1, r2 = routers.routers
        for number, router in enumerate(routers.routers, 1):
            router.ip("address", "add", f"10.7.0.{number}/24", "dev", "eth0")
        routers.start_all()
        first, second = addresses({"eth0": FORMS["eth0"]}), addresses({"eth0": "10.7.0.{}"})
        for listed in (first, [first[0], second[1]], second, []):
            routers.spec["unicastAddresses"] = listed
            routers.generation += 1
            routers.reload(r2)
            frames = r2.frames()
            wait(lambda: r2.frames() > frames + 10, "two dead intervals")  # noqa: B023 - it is called here
            routers.reload(r1)
            for router in (r1, r2):
                router.await_old_endpoints_closed()
            routers.settle(r1)
        assert routers.claims(r2) == []
        routers.spec["unicastAddresses"] = addresses({"eth0": "10.8.0.{}"})
        routers.edit()
        wait(lambda: "NoAddress" in {state for _, _, state in r1.problems()}, "the report of a wrong address")
        routers.settle(r1)
        assert routers.claims(r2) == []


@pytest.mark.rule("PORT-2")
@pytest.mark.e2e_long
def test_member_that_starts_late_is_not_taken_for_a_neighbor(tmp_path: Path) -> None:
    """Its kernel replies to the owner, and it cannot reply to itself."""
    with gateway(tmp_path, interfaces=list(FORMS), unicastAddresses=addresses(FORMS)) as routers:
        r1, r2 = routers.routers
        drop(routers, "", "p-r1")
        routers.start(r1)
        time.sleep(3)  # r1 is alone, and names its neighbors
        routers.start(r2)
        routers.settle(r1)
        time.sleep(7)  # twice the rounds that a verdict needs
        assert "PortFailed" not in r1.log + r2.log
        r1.kill_daemon()
        routers.settle(r2)
        assert routers.claims(r2) == ["PeerLeft"]
