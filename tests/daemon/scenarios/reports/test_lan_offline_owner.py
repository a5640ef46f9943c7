"""What the commands and the log say when the uplink of an owner fails. Only the LAN, eth0, has a shared address."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.commanding import command
from daemon.support import values
from daemon.support.lan_pair import SHARED, D, K
from testbed.lan.routers import Lan, Router, lan, port_name
from testbed.lan.waiting import wait

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.rule("MOVE-15")]


@contextlib.contextmanager
def routers(directory: Path, nat_rule: str, *, forwarding: str = "ip_forward") -> Iterator[Lan]:
    group = values.group("cluster", f"{SHARED}/24/eth0", members=("r1", "r2"))
    with lan(directory, "r1", "r2", links=2) as network:
        network.bridge("address", "add", "192.168.1.1/24", "dev", "br1")
        for name, router in network.routers.items():
            router.ip("route", "add", "default", "via", "192.168.1.1")
            router.exec("sysctl", "-w", "net.ipv4.ip_forward=0", f"net.ipv4.{forwarding}=1")
            router.exec(
                "nft", f"table ip nat {{ chain out {{ type nat hook postrouting priority 100; {nat_rule}; }}; }}"
            )
            router.start()
            router.configure(values.entry(values.config(name, group, keepalive_ms=K, dead_ms=D)))
        network.held_by("r1")
        network.all_hear_all()
        wait(lambda: is_ready(network["r1"]), "a green status")
        yield network


def is_ready(router: Router) -> bool:
    return command(router, "status", "--require-ready").exit_code == 0


def first_line(router: Router) -> str:
    return command(router, "status").stdout.splitlines()[0]


def test_report_of_an_unplugged_uplink_holds_back_no_command(tmp_path: Path) -> None:
    with routers(tmp_path, "masquerade") as network:
        owner = network["r1"]
        network.cable("r1", plugged=False, link=1)
        wait(lambda: "eth1" in first_line(owner), "the report", 20)
        assert not is_ready(owner)
        wait(lambda: not is_ready(network["r2"]), "the standby to learn of it")
        assert owner.state() == "Owner"

        assert command(owner, "drill").exit_code == 0
        network.held_by("r1")
        wait(lambda: "eth1" in first_line(owner), "the report after the drill", 20)
        assert command(owner, "force", "standby").exit_code == 0
        network.held_by("r2")
        wait(lambda: is_ready(owner), "the report to end")


def test_advice_ends_the_report_of_an_unused_port_but_not_that_of_a_later_loss(tmp_path: Path) -> None:
    """The route moves to the LAN's port. The file is deleted while the daemon runs, as the advice has it."""
    with routers(tmp_path, "masquerade") as network:
        owner = network["r1"]
        network.cable("r1", plugged=False, link=1)
        owner.ip("route", "replace", "default", "via", "192.168.0.254")
        wait(lambda: "eth1" in first_line(owner), "the report", 20)
        (owner.directory / "state" / "expected-routes").unlink()
        network["r2"].end()
        owner.end()
        owner.start()
        network["r2"].start()
        network.held_by("r1")
        time.sleep(15)  # longer than the report would wait
        assert is_ready(owner)

        owner.ip("route", "delete", "default")
        wait(lambda: "default route on eth0" in first_line(owner), "the report", 45)


def test_lost_route_of_a_tunnel_is_reported_after_a_restart(tmp_path: Path) -> None:
    """PPPoE has such a route."""
    with routers(tmp_path, "oifname tun0 masquerade") as network:
        owner = network["r1"]
        network["r2"].end()
        owner.end()
        owner.ip("tuntap", "add", "tun0", "mode", "tun")
        owner.ip("link", "set", "tun0", "up")
        owner.ip("route", "replace", "default", "dev", "tun0")
        record = owner.directory / "state" / "expected-routes"
        record.unlink()
        owner.start()
        wait(record.exists, "the record of the route")
        owner.end()
        owner.ip("link", "delete", "tun0")
        owner.start()
        network["r2"].start()
        network.held_by("r1")
        wait(lambda: "default route" in first_line(owner), "the report", 45)
        assert owner.state() == "Owner"


def test_owner_that_forwards_only_on_single_interfaces_is_reported(tmp_path: Path) -> None:
    with routers(tmp_path, "masquerade", forwarding="conf.eth1.forwarding") as network:
        network["r1"].ip("route", "delete", "default")
        wait(lambda: "eth1" in first_line(network["r1"]), "the report", 45)


def test_move_for_a_lost_lease_is_logged_with_its_cause(tmp_path: Path) -> None:
    with routers(tmp_path, "ip saddr 192.168.0.0/24 masquerade") as network:
        network["r1"].ip("route", "delete", "default")
        network.held_by("r2", timeout_s=30)
        (line, *_) = (line for line in network["r1"].log.splitlines() if "Owner -> Asking" in line)
        assert "eth1 of r1 has no default route" in line


def test_server_that_does_not_forward_stays_green(tmp_path: Path) -> None:
    with routers(tmp_path, "masquerade", forwarding="conf.default.forwarding") as network:
        network.cable("r1", plugged=False, link=1)
        time.sleep(15)  # longer than the report would wait
        assert is_ready(network["r1"])


def test_report_ends_when_a_vpn_adds_the_route_in_two_halves(tmp_path: Path) -> None:
    with routers(tmp_path, "masquerade") as network:
        owner = network["r1"]
        owner.ip("route", "delete", "default")
        wait(lambda: not is_ready(owner), "the report", 45)
        for half in ("0.0.0.0/1", "128.0.0.0/1"):
            owner.ip("route", "add", half, "via", "192.168.1.1")
        wait(lambda: is_ready(owner), "the report to end")


def test_force_shows_a_standby_that_only_the_owners_tunnel_has_the_route(tmp_path: Path) -> None:
    """eth1 had the route when the system was installed. Now only the owner has one, as with PPPoE."""
    with routers(tmp_path, "ip saddr 192.168.0.0/24 masquerade") as network:
        router = network["r2"]
        router.ip("route", "delete", "default")
        router.ip("tuntap", "add", "tun0", "mode", "tun")
        router.ip("link", "set", "tun0", "up")
        wait(lambda: router.reported(state="UplinkDown"), "the report")
        router.ask("force", to="Active")
        network.held_by("r2")
        router.ip("route", "add", "default", "dev", "tun0")
        wait(lambda: is_ready(router), "the report to end")
        assert command(router, "force", "standby").exit_code == 0
        router.ip("route", "delete", "default")
        time.sleep(2)  # the daemon reports a lost route at once
        assert not router.reported(state="UplinkDown")


def test_full_bgp_table_with_bogon_routes_does_not_hide_the_default_route(tmp_path: Path) -> None:
    with routers(tmp_path, "oifname eth1 masquerade") as network:
        owner = network["r1"]
        owner.ip("route", "add", "blackhole", "192.0.0.0/24")
        owner.ip("route", "add", "198.41.0.0/24", "via", "192.168.1.1")
        owner.ip("route", "add", "default", "via", "192.168.1.1", "metric", "9")  # makes the daemon look again
        time.sleep(2)  # the daemon reports a lost route at once
        assert is_ready(owner)

        owner.ip("route", "flush", "exact", "0.0.0.0/0")
        time.sleep(1)  # so that the lookup for that event still finds the route of the table
        owner.ip("route", "delete", "198.41.0.0/24")
        wait(lambda: not is_ready(owner), "the report", 20)

        owner.ip("route", "add", "198.41.0.0/24", "via", "192.168.1.1")
        wait(lambda: not owner.reported(state="UplinkDown"), "the report to end", 20)


def test_bgp_table_that_arrives_after_the_start_replaces_the_default_route(tmp_path: Path) -> None:
    """Neither the table nor the bogon routes cause an event, and a routing daemon adds both some time after a boot."""
    with routers(tmp_path, "oifname eth1 masquerade") as network:
        standby = network["r2"]
        standby.end()
        standby.ip("route", "delete", "default")
        standby.start()
        wait(lambda: standby.reported(state="UplinkDown"), "the report")
        time.sleep(3)  # the start causes lookups of its own, which must not find the next change
        standby.ip("route", "add", "blackhole", "192.0.0.0/24")
        standby.ip("route", "add", "198.41.0.0/24", "via", "192.168.1.1")
        wait(lambda: not standby.reported(state="UplinkDown"), "the report to end", 20)


def test_default_route_is_watched_when_the_bgp_table_that_hid_it_goes(tmp_path: Path) -> None:
    """The daemon has never seen that route, because the table was there before its first start."""
    with routers(tmp_path, "oifname eth1 masquerade") as network:
        owner = network["r1"]
        network["r2"].end()
        owner.end()
        (owner.directory / "state" / "expected-routes").unlink()
        owner.ip("route", "add", "blackhole", "192.0.0.0/24")
        owner.ip("route", "add", "198.41.0.0/24", "via", "192.168.1.1")
        owner.start()
        network["r2"].start()
        network.held_by("r1")
        wait(lambda: is_ready(owner), "a green status")
        time.sleep(3)  # the start causes lookups of its own, which must not find the next change

        network.bridge("link", "set", port_name("r1", 1), "nomaster", "arp", "off")  # the next hop falls silent
        owner.ip("route", "delete", "198.41.0.0/24")
        network.held_by("r2", timeout_s=45)
