"""Complete daemons in front of a server: a provider's API, networks without ARP, and clients that return."""

from __future__ import annotations

import contextlib
import functools
import re
import socket
import time
from pathlib import Path
from typing import NamedTuple

import pytest

from daemon.support.lan_manifest import MANIFEST
from daemon.support.lan_moves import routers, run
from daemon.support.lan_pair import SHARED
from testbed import netns
from testbed.lan.mistakes import example
from testbed.lan.routers import Lan, lan, port_name
from testbed.lan.waiting import wait
from vyos_agent.daemon.host.acquire_repeats import FIRST_MS

__all__ = ["routers"]
pytestmark = pytest.mark.netns
long = pytest.mark.e2e_long

PATIENT_MANIFEST = re.sub("initDeadInterval: .*", "initDeadInterval: 30s", MANIFEST)
"""The first daemon waits for the second one."""
VERDICT_S = 45
"""Longer than a standby takes to report an owner that does not reply."""


class Connection(NamedTuple):
    client: socket.socket
    server: socket.socket


class Provider:
    """An acquire hook that records its successful calls, and fails while the file `outage` exists."""

    def __init__(self, directory: Path) -> None:
        self.outage = directory / "outage"
        self._calls = directory / "calls"
        self._calls.touch()
        self._manifest = directory / "cluster.yaml"
        self._manifest.write_text(PATIENT_MANIFEST)
        self._hooks = directory / "hooks"
        self._hooks.mkdir()
        hook = self._hooks / "acquire"
        hook.write_text(
            f"#!/bin/sh\n[ ! -e {self.outage} ] && echo $VYOS_CLUSTER_NODE $VYOS_CLUSTER_AGAIN >> {self._calls}"
        )
        hook.chmod(0o755)

    def link_reacquire(self) -> None:
        (self._hooks / "reacquire").symlink_to("acquire")

    def start(self, network: Lan) -> None:
        for router in network.routers.values():
            router.start(f"--hooks={self._hooks}", f"--config={self._manifest}")
        network.held_by("r1")

    def calls(self) -> list[str]:
        return self._calls.read_text().splitlines()


def test_failed_acquire_is_reported_until_reacquire_succeeds(routers: Lan, tmp_path: Path) -> None:
    provider = Provider(tmp_path)
    provider.outage.touch()
    provider.start(routers)
    wait(lambda: routers["r1"].reported("Hook"), "the failure")
    provider.outage.unlink()
    time.sleep(1.5 * FIRST_MS / 1000)  # long enough for a repeat of acquire, which must not come
    assert provider.calls() == []
    assert routers["r1"].reported("Hook")
    provider.link_reacquire()
    wait(lambda: not routers["r1"].reported("Hook"), "a repeat")
    assert provider.calls() == ["r1 1"]


@long
def test_repeats_end_with_the_release(routers: Lan, tmp_path: Path) -> None:
    provider = Provider(tmp_path)
    provider.link_reacquire()
    provider.outage.touch()
    provider.start(routers)
    wait(lambda: routers["r1"].reported("Hook"), "the failure")
    routers["r1"].ask("force", to="Standby", group="cluster")
    wait(lambda: routers["r2"].reported("Hook") and not routers["r1"].reported("Hook"), "the move")
    provider.outage.unlink()
    time.sleep(4 * FIRST_MS / 1000)  # long enough for two repeats, if r1 still made them
    assert provider.calls() == ["r2 1"]


@long
def test_owner_calls_the_provider_once_more_after_a_split_brain(routers: Lan, tmp_path: Path) -> None:
    provider = Provider(tmp_path)
    provider.link_reacquire()
    provider.start(routers)
    routers.all_hear_all()
    routers.isolate("r2", cut=True)
    wait(lambda: provider.calls() == ["r1 0", "r2 0"], "two owners")
    routers.isolate("r2", cut=False)
    wait(lambda: len(provider.calls()) > 2, "a repeat")
    time.sleep(3 * FIRST_MS / 1000)  # long enough for a second repeat, which must not come
    (owner,) = routers.watcher.holders(SHARED)
    assert provider.calls()[2:] == [f"{owner} 1"]


def test_move_closes_only_the_connections_whose_clients_reuse_their_port(routers: Lan) -> None:
    run(routers)
    owner = routers["r1"].place
    with contextlib.ExitStack() as sockets:

        def listen(place: str, port: int) -> socket.socket:
            create = functools.partial(socket.create_server, ("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
            return sockets.enter_context(netns.within(place, create))

        def connect(listener: socket.socket, ip: str, source: tuple[str, int] = ("", 0)) -> Connection:
            port = listener.getsockname()[1]
            place = owner if source[0] == SHARED else routers.place
            client = netns.within(place, lambda: socket.create_connection((ip, port), 10, source))
            server, _ = listener.accept()
            server.settimeout(10)
            return Connection(sockets.enter_context(client), sockets.enter_context(server))

        nfs = listen(owner, 2049)
        other = listen(owner, 5060)
        reusing = [connect(nfs, SHARED), connect(other, SHARED, ("", 700)), connect(other, SHARED, ("", 5060))]
        idle = connect(other, SHARED)
        on_own_address = connect(nfs, "192.168.0.11")
        client_ip, _ = idle.client.getsockname()
        outgoing = connect(listen(routers.place, 443), client_ip, (SHARED, 0))

        routers["r1"].ask("force", to="Standby", group="cluster")
        for connection in reusing:
            with pytest.raises(ConnectionAbortedError):
                connection.server.recv(1)

        routers["r2"].end()
        routers.held_by("r1")
        for connection in (idle, on_own_address, outgoing):
            connection.client.sendall(b"x")
            assert connection.server.recv(1) == b"x"


@long
def test_isolated_uplink_ports_are_no_problem_but_a_wrong_vlan_is(tmp_path: Path) -> None:
    with example(tmp_path) as gateway:
        network = gateway.lan
        for name in ("r1", "r2"):
            network.bridge("link", "set", port_name(name, 1), "type", "bridge_slave", "isolated", "on")
            network[name].end()  # a daemon remembers that it has reached its peer there
        gateway.start_all()
        time.sleep(VERDICT_S)
        assert not network["r2"].reported()
        network.bridge("link", "set", port_name("r2", 1), "nomaster")
        wait(lambda: network["r2"].reported("Answer"), "the wrong VLAN", 2 * VERDICT_S)


@long
def test_standby_outside_an_ipv6_lan_is_reported_although_it_has_an_ipv4_host_address(tmp_path: Path) -> None:
    manifest = tmp_path / "cluster.yaml"
    manifest.write_text(PATIENT_MANIFEST.replace(f"{SHARED}/24/eth0", "fd01::123/64/eth1"))
    with lan(tmp_path, "r1", "r2", links=2) as network:
        network.bridge("link", "set", port_name("r2", 1), "nomaster")
        for number, router in enumerate(network.routers.values(), 1):
            router.ip("-4", "address", "flush", "dev", "eth1")
            router.ip("address", "add", f"10.0.0.{number}/32", "dev", "eth1")
            router.start(f"--config={manifest}")
        wait(lambda: network["r2"].reported("Answer"), "the wrong VLAN", VERDICT_S)
