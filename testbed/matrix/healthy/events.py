"""The events of an administrator's week, and the rows in which each is tried.

An event returns when it is over, and all ports forward again. The first line of its docstring appears on the page.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from typing import NamedTuple

from testbed.lan.gateway import tcp
from testbed.lan.routers import port_name
from testbed.matrix.faults import DIRECT, LAN, UPLINK
from testbed.matrix.healthy.installations import WEB_PORT, FloatingIp, Installation, OwnRoutes
from testbed.matrix.healthy.switches import SHORT_MEMBERSHIP_S
from testbed.matrix.machine import MANIFEST, Machine
from testbed.matrix.site import drop, dropped_at
from testbed.matrix.systems import Recommended

Action = Callable[[Installation], None]
_DEFAULT_MULTICAST_GROUP = "239.251.252.253"
_DEFAULT_FALL = 3
_GLITCH_S = 2
_RECOVERY_S = 10
"""Long enough for a failed check to pass again."""


class EventRow(NamedTuple):
    """An event on one of INSTALLATIONS, with one of the KINDS of switches."""

    action: Action
    installation: str
    switch: str

    @property
    def event(self) -> str:
        return self.action.__name__.replace("_", "-")

    @property
    def words(self) -> str:
        return str(self.action.__doc__).splitlines()[0]

    @property
    def outage_s(self) -> int:
        """For how long the event itself keeps the clients' frames from passing."""
        is_glitch = self.action in (owner_lan_glitch, owner_uplink_glitch, both_uplinks_glitch, provider_glitch)
        return _GLITCH_S if is_glitch else 0

    def __str__(self) -> str:
        return f"{self.event}:{self.installation}:{self.switch}"


ROWS: list[EventRow] = []


def _on(*sites: str) -> Callable[[Action], Action]:
    """Add a row of an event for each INSTALLATION[:SWITCH]."""

    def add(action: Action) -> Action:
        for site in sites:
            installation, _, switch = site.partition(":")
            ROWS.append(EventRow(action, installation, switch or "plain"))
        return action

    return add


# -- the standby's network; the longest rows are first, so that a run ends soon after its last start


@_on("manual:stp", "manual:stp-snooping", "floating:stp", "floating:querier", "gateway:stp")
def standby_switch_reboots(site: Installation) -> None:
    """The standby's own switch is off for 8 s. Its trunk returns 5 s after its other ports."""
    site.switches.unplug(LAN)
    time.sleep(8)
    site.switches.isolate(LAN)
    time.sleep(5)
    site.switches.await_forwarding()


@_on("manual:stp", "floating:stp")
def standby_trunk_blocked(site: Installation) -> None:
    """The trunk to the standby's switch is out for 7 s, for 9 s, and for 11 s. The standby keeps its carrier."""
    for outage_s in (7, 9, 11):  # each ends at another time between two heartbeats
        time.sleep(_RECOVERY_S)
        site.switches.isolate(LAN)
        time.sleep(outage_s)
        site.switches.await_forwarding()


@_on("manual:stp", "manual:querier", "floating", "floating:stp-snooping", "gateway:stp-snooping")
def standby_replugged(site: Installation) -> None:
    """The standby's LAN cable is out for 10 s."""
    _replug(site, LAN)


@_on("gateway:stp")
def standby_uplink_replugged(site: Installation) -> None:
    """The standby's uplink cable is out for 10 s."""
    _replug(site, UPLINK)


# -- both machines


@_on("manual:no-querier", "floating:no-querier", "gateway:distant")
def nothing(site: Installation) -> None:
    """Nobody touches the site."""
    time.sleep(2 * SHORT_MEMBERSHIP_S)


@_on("manual:no-querier", "floating:no-querier")
def second_socket(site: Installation) -> None:
    """On both machines, another socket joins the heartbeats' multicast group, as a second cluster does."""
    for router in site.routers.routers:
        own, _, _ = site.routers.own_address(router).partition("/")
        membership = socket.inet_aton(_DEFAULT_MULTICAST_GROUP) + socket.inet_aton(own)
        listener = tcp(site.routers, router, kind=socket.SOCK_DGRAM)
        listener.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
    time.sleep(2 * SHORT_MEMBERSHIP_S)


@_on("floating")
def database_hangs(site: Installation) -> None:
    """The common database hangs three times, just long enough to fail the owner's check."""
    assert isinstance(site, FloatingIp)
    owner, _, _ = site.routers.own_address(site.owner.router).partition("/")
    for _ in range(3):
        site.database.hang(owner, _DEFAULT_FALL)
        time.sleep(_RECOVERY_S)


@_on("floating")
def web_server_down(site: Installation) -> None:
    """The server behind both proxies accepts no new connection for 6 s, for 9 s, and for 12 s."""
    for outage_s in (6, 9, 12):
        _outage(site, f"tcp dport {WEB_PORT}", outage_s)


@_on("gateway")
def target_down(site: Installation) -> None:
    """The host that the `forwarding` check pings is down for 8 s."""
    _outage(site, f"ip daddr {Recommended.target}", 8)


@_on("gateway")
def direct_cable_replugged(site: Installation) -> None:
    """The cable between the routers is out for 10 s."""
    _replug(site, DIRECT)


@_on("own-routes")
def check_fails_without_uplink(site: Installation) -> None:
    """The owner's script fails for 15 s, while the standby's uplink cable is out."""
    site.switches.unplug(UPLINK)
    time.sleep(2)
    site.owner.write(OwnRoutes.failure, "")
    time.sleep(15)
    site.owner.path(OwnRoutes.failure).unlink()
    time.sleep(_RECOVERY_S)
    site.switches.plug(UPLINK)
    site.switches.await_forwarding()


@_on("manual", "floating", "gateway")
def group_added(site: Installation) -> None:
    """An edit adds an unrelated group, on the standby 5 s later than on the owner."""
    group = {"name": "other", "primary": "r1", "secondaries": ["r2"], "services": ["192.168.0.99/24/eth0"]}
    site.spec["groups"].append(group)
    for machine in site.machines:
        machine.write_manifest(site.spec)
        machine.shell("systemctl reload vyos-cluster")
        time.sleep(5)


@_on("gateway")
def neighbors_flushed(site: Installation) -> None:
    """All hosts flush their ARP entries."""
    for host in site.routers.lan.routers.values():
        host.ip("neighbor", "flush", "all")


# -- glitches, which for a while look like a dead port


@_on("gateway", "floating")
def owner_lan_glitch(site: Installation) -> None:
    """The owner's LAN port passes nothing for 2 s, three times."""
    _glitches(site, port_name("r1", LAN))


@_on("gateway")
def owner_uplink_glitch(site: Installation) -> None:
    """The owner's uplink passes nothing for 2 s, three times."""
    _glitches(site, port_name("r1", UPLINK))


@_on("gateway")
def both_uplinks_glitch(site: Installation) -> None:
    """Both uplinks pass nothing for 2 s, three times, as when their switch reconverges."""
    _glitches(site, port_name("r1", UPLINK), port_name("r2", UPLINK))


@_on("gateway")
def provider_glitch(site: Installation) -> None:
    """The provider's router is silent for 2 s, three times."""
    _glitches(site, port_name("server", UPLINK))


@_on("gateway")
def provider_limits_arp(site: Installation) -> None:
    """For 40 s, the provider's router replies to only one ARP request a second."""
    replies = f"iifname {port_name('server', UPLINK)} arp operation reply"
    _outage(site, f"{replies} limit rate over 1/second burst 1 packets", 40)


# -- the standby


@_on("manual:stp", "manual:no-querier", "floating:stp", "gateway:stp", "gateway:distant")
def standby_reboots(site: Installation) -> None:
    """The standby shuts down, and boots 10 s later."""
    site.standby.shut_down()
    standby_loses_power(site)


@_on("floating:querier", "gateway")
def standby_loses_power(site: Installation) -> None:
    """The standby has no power for 10 s."""
    site.standby.power_off()
    site.switches.unplug(*site.routers.links)
    time.sleep(10)
    site.switches.plug(*site.routers.links)
    site.standby.power_on()
    site.switches.await_forwarding()
    site.standby.await_daemon()


@_on("manual", "floating", "gateway")
def standby_frozen(site: Installation) -> None:
    """All processes of the standby stop for 5 s more than `deadInterval`."""
    site.standby.freeze(frozen=True)
    time.sleep(site.dead_s + 5)
    site.standby.freeze(frozen=False)


@_on("manual", "floating", "floating:distant", "gateway")
def standby_restarts(site: Installation) -> None:
    """The standby's daemon is restarted, as by an upgrade."""
    site.standby.shell("systemctl restart vyos-cluster")


@_on("manual", "gateway")
def standby_killed(site: Installation) -> None:
    """The standby's daemon gets `kill -9`, and systemd starts it again."""
    site.standby.shell("systemctl kill --signal=KILL vyos-cluster")
    site.standby.await_daemon()


@_on("floating")
def standby_service_stopped(site: Installation) -> None:
    """The standby's haproxy is stopped for 10 s."""
    site.standby.shell("systemctl stop haproxy; sleep 10; systemctl start haproxy")


@_on("gateway")
def standby_firewall_restarts(site: Installation) -> None:
    """The standby flushes all rules of nftables, and loads them again."""
    site.standby.shell("systemctl restart nftables")


# -- the owner


@_on("manual")
def owner_very_slow_reload(site: Installation) -> None:
    """`systemctl daemon-reload` takes 12 s on the owner."""
    _reload_systemd(site.owner, 12)


@_on("manual", "fast-manual", "floating")
def owner_slow_reload(site: Installation) -> None:
    """`systemctl daemon-reload` takes 2 s on the owner."""
    _reload_systemd(site.owner, 2)


@_on("manual", "fast-manual")
def owner_systemd_reexec(site: Installation) -> None:
    """The owner runs `systemctl daemon-reexec` and restarts journald, as an upgrade of systemd does."""
    site.owner.shell("systemctl daemon-reexec; systemctl restart systemd-journald")


@_on("manual", "fast-manual")
def owner_dbus_restarts(site: Installation) -> None:
    """The owner's D-Bus is restarted."""
    site.owner.shell("systemctl restart dbus")


@_on("manual", "floating", "gateway")
def owner_firewall_reloads(site: Installation) -> None:
    """The owner reloads its firewall."""
    site.owner.shell("systemctl reload nftables")


@_on("fast-manual", "floating")
def owner_service_reloads(site: Installation) -> None:
    """The owner reloads ssh or haproxy."""
    site.owner.shell(f"systemctl reload {site.service}")


@_on("fast-manual")
def owner_invalid_edit(site: Installation) -> None:
    """The owner reloads a manifest with a syntax error, and 5 s later the previous one."""
    site.owner.write(MANIFEST, "spec: [")
    site.owner.shell("systemctl reload vyos-cluster || true")
    time.sleep(5)
    site.owner.write_manifest(site.spec)
    site.owner.shell("systemctl reload vyos-cluster")


@_on("manual", "fast-manual", "floating", "gateway")
def owner_pauses(site: Installation) -> None:
    """The owner's daemon pauses five times for half a second."""
    for _ in range(5):
        site.owner.shell("pids=$(pgrep python3); kill -STOP $pids; sleep 0.5; kill -CONT $pids")
        time.sleep(1.6)  # so that each pause begins at another time between two heartbeats


def _replug(site: Installation, link: int) -> None:
    site.switches.unplug(link)
    time.sleep(10)
    site.switches.plug(link)
    site.switches.await_forwarding()


def _outage(site: Installation, match: str, outage_s: int) -> None:
    """Let the switches drop what a match of nftables selects, and then let the checks recover."""
    drop(site.routers.lan.place, [match])
    time.sleep(outage_s)
    drop(site.routers.lan.place, [])
    time.sleep(_RECOVERY_S)


def _glitches(site: Installation, *ports: str) -> None:
    for _ in range(3):
        drop(site.routers.lan.place, [match for port in ports for match in dropped_at(port, "silent")])
        time.sleep(_GLITCH_S)
        drop(site.routers.lan.place, [])
        time.sleep(_RECOVERY_S + 0.7)  # so that each begins at another time between two probes


def _reload_systemd(machine: Machine, duration_s: int) -> None:
    machine.write("run/systemd/system-generators/slow", f"#!/bin/sh\nsleep {duration_s}\n")
    machine.shell("systemctl daemon-reload")
