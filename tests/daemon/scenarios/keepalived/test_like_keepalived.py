"""keepalived and the cluster that `vyos-cluster convert` makes of its configuration, under the same faults.

Each runs on a LAN of its own. After each fault and each repair, the same routers must hold the same things, unless a
note of the converter names the difference. With `-s`, the results are printed as a Markdown table.
test_like_conntrackd.py compares the connections that survive.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import re
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from typer.testing import CliRunner

from daemon.support.keepalived_conf import GLOBAL, block, instance
from testbed.lan.routers import START_S, Lan, Router, lan
from testbed.lan.waiting import wait
from testbed.programs import packages
from testbed.programs.keepalived import pid_options
from vyos_cluster.__main__ import app

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.host_programs, pytest.mark.timeout(300)]

LINK_QUIET_S = 1.5
"""Longer than each system waits before a move: the dead interval of 0.8 s, which also delays a failback."""
SCRIPT_QUIET_S = 4.0
"""A script runs every second, and a group with a failed Demote check waits 2.4 s more."""
LATE_S = 10.0
SECRET = "---\n{apiVersion: v1, kind: Secret, metadata: {name: edge-psk}, stringData: {secret: not-a-real-secret}}\n"
ROUTE = "10.9.0.0/16"
Holders = dict[str, list[str]]


def script(weight: int = 0) -> str:
    """Return a script that passes while the router has an interface `healthy`, so all routers can run the same."""
    ip = Path("/bin/ip").resolve()  # keepalived 2.3.3 disables a script whose path has the symbolic link /bin
    return block("vrrp_script s", f'script "{ip} link show dev healthy"', f"weight {weight}")


TRACK = block("track_script", "s")
SYNC = block("vrrp_sync_group G", block("group", "V1", "V2"))
UPLINK = block("track_interface", "eth1 weight -60")


@dataclasses.dataclass(frozen=True)
class Shape:
    """One keepalived.conf for all routers."""

    text: str
    differences: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The steps after which the holders differ, each with a part of the note that says so."""
    routers: tuple[str, ...] = ("r1", "r2")
    all_lose_eth1: bool = False


SHAPES = {
    "three routers, IPv6": Shape(instance(address="fd00::101/64"), routers=("r1", "r2", "r3")),
    "equal priorities": Shape(instance("mcast_src_ip $OWN", priorities="priority 100")),
    "active-active, two LANs": Shape(instance() + instance(vrid=2, link=1, priorities="@r1 priority 90")),
    "sync group, two LANs": Shape(
        SYNC + instance() + instance(vrid=2, link=1),
        {"eth1 of all down": "no other member can take over"},
        all_lose_eth1=True,
    ),
    "address on a second LAN": Shape(instance(block("virtual_ipaddress_excluded", "192.168.1.101/24 dev eth1"))),
    "sync group, weights": Shape(
        script(-60) + SYNC + instance(TRACK) + instance(block("track_interface", "eth1 weight -60"), vrid=2)
    ),
    "sync group, weighted uplink": Shape(SYNC + instance(UPLINK) + instance(UPLINK, vrid=2)),
    "sync group with another name on each router": Shape(
        script()
        + "@r1 $NAME=G\n@r2 $NAME=H\n"
        + block("vrrp_sync_group $NAME", block("group", "V1", "V2"), TRACK, "notify $NOTIFY")
        + instance()
        + instance(vrid=2)
    ),
    "state MASTER without a priority": Shape(instance(priorities="@r1 priority 150\n@r2 state MASTER")),
    "tracked uplink, nopreempt": Shape(instance("nopreempt", block("track_interface", "eth1"))),
    "weighted uplink": Shape(instance(block("track_interface", "eth1 weight 60"))),
    "VRRP on a link of its own": Shape(instance(link=1, address="192.168.0.101/24 dev eth0")),
    "script, notify": Shape(script() + instance(TRACK, "notify $NOTIFY")),
    "weighted script on r1 only": Shape(script(-60) + instance(block("track_script", "@r1 s"))),
    "virtual MAC, route": Shape(instance("use_vmac", block("virtual_routes", f"{ROUTE} via 192.168.1.1 dev eth1"))),
    "unicast": Shape(instance(block("unicast_peer", "@r1 192.168.0.12", "@r2 192.168.0.11"))),
}


class Converted:
    """The agents, on their LAN."""

    def __init__(self, network: Lan, directory: Path) -> None:
        self.lan = network
        self.directory = directory

    def start(self, router: Router) -> None:
        router.start("--config", str(self.directory / "edge.yaml"), "--hooks", str(self.directory / "hooks"))

    def stop(self, router: Router) -> None:
        router.end()

    def holders(self) -> Holders:
        """Return the routers that have each address, the route, and the state MASTER that a script has recorded."""
        holders: Holders = {}
        for name, router in self.lan.routers.items():
            held = [ROUTE] if router.ip("route", "show", ROUTE).strip() else []
            held += ["MASTER"] if "alias MASTER" in router.ip("link", "show", "lo") else []
            for link in json.loads(router.ip("-j", "address")):
                mac = f" at {link['address']}" if link["address"].startswith("00:00:5e") else ""
                if "LOWER_UP" in link["flags"]:  # without a carrier, an address answers nobody
                    held += [a["local"] + mac for a in link["addr_info"] if re.search(r"[.:]10\d$", a["local"])]
            for resource in held:
                holders.setdefault(resource, []).append(name)
        return holders


class Original(Converted):
    """keepalived, on its LAN."""

    def __init__(self, network: Lan, directory: Path) -> None:
        super().__init__(network, directory)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, router: Router) -> None:
        options = [f"--use-file={self.directory}/keepalived.conf", f"--config-id={router.name}"]
        options += pid_options(router.directory)
        command = ["keepalived", "--dont-fork", "--dont-respawn", "--vrrp", "--no-syslog", "--log-console", *options]
        with (router.directory / "log").open("ab") as log:
            self.processes[router.name] = subprocess.Popen(
                ["ip", "netns", "exec", router.place, *command], stdout=log, stderr=log
            )

    def stop(self, router: Router) -> None:
        if process := self.processes.pop(router.name, None):
            process.terminate()
            process.wait(START_S)


def convert(shape: Shape, directory: Path) -> str:
    """Write the files for both systems, and return the notes of the converter."""
    notify = directory / "notify"
    notify.write_text('#!/bin/sh\nexec /bin/ip link set dev lo alias "$3"\n')
    notify.chmod(0o700)
    macros = f"$NOTIFY={notify}\n@r1 $OWN=192.168.0.11\n@r2 $OWN=192.168.0.12\n"
    (directory / "keepalived.conf").write_text(macros + GLOBAL + shape.text)
    files = [f"{name}={directory}/keepalived.conf" for name in shape.routers]
    done = CliRunner().invoke(app, ["convert", "--hooks", str(directory / "hooks"), *files])
    assert done.exit_code == 0, done.output
    (directory / "edge.yaml").write_text(done.stdout + SECRET)
    return done.stderr


def set_health(router: Router, *, passes: bool) -> None:
    router.ip("link", "property", "add" if passes else "del", "dev", "lo", "altname", "healthy")


def steps(shape: Shape, original: Original) -> Iterator[tuple[str, float, Callable[[Converted], object]]]:
    """Yield the name of each step, for how long nothing must change afterwards, and what it does to a system."""

    def masters() -> list[str]:
        return sorted({name for names in original.holders().values() for name in names})

    def health(name: str, *, passes: bool) -> Callable[[Converted], object]:
        return lambda system: set_health(system.lan[name], passes=passes)

    def cable(name: str, link: int, *, plugged: bool) -> Callable[[Converted], object]:
        return lambda system: system.lan.cable(name, plugged=plugged, link=link)

    owner = masters()[0]
    other = next(name for name in shape.routers if name != owner)
    if "vrrp_script" in shape.text:
        yield f"script fails on {owner}", SCRIPT_QUIET_S, health(owner, passes=False)
        yield f"script fails on {other}", SCRIPT_QUIET_S, health(other, passes=False)
        yield f"script passes on {owner}", SCRIPT_QUIET_S, health(owner, passes=True)
        yield f"script passes on {other}", LINK_QUIET_S, health(other, passes=True)
    yield f"{owner} stops", LINK_QUIET_S, lambda system: system.stop(system.lan[owner])
    yield f"{owner} starts", LINK_QUIET_S, lambda system: system.start(system.lan[owner])
    for link in sorted({int(number) for number in re.findall(r"eth(\d)", shape.text)}):
        for name in masters():
            yield f"eth{link} of {name} down", LINK_QUIET_S, cable(name, link, plugged=False)
            yield f"eth{link} of {name} up", LINK_QUIET_S, cable(name, link, plugged=True)
    if shape.all_lose_eth1:
        yield "eth1 of all down", LINK_QUIET_S, lambda s: [cable(n, 1, plugged=False)(s) for n in (other, owner)]


def settle(original: Original, converted: Converted, quiet_s: float, *, same: bool) -> tuple[Holders, Holders]:
    """Return the holders of both systems when they have stopped changing. An unexpected result gets more time."""
    last, since = None, time.monotonic()
    while True:
        now = original.holders(), converted.holders()
        if now != last:
            last, since = now, time.monotonic()
        if time.monotonic() - since > (quiet_s if (now[0] == now[1]) == same else LATE_S):
            return now
        time.sleep(0.1)


def text(holders: Holders) -> str:
    return "/".join(dict.fromkeys("+".join(names) for _, names in sorted(holders.items()))) or "nobody"


@pytest.fixture(scope="module")
def table() -> Iterator[list[str]]:
    packages.require(["keepalived"])
    rows = ["| configuration | steps | the same holders | differences: keepalived, here | note |", "| --- " * 5 + "|"]
    yield rows
    print("", *rows, sep="\n")


@pytest.mark.parametrize("name", SHAPES)
def test_holders_are_the_same_or_a_note_names_the_difference(name: str, table: list[str], tmp_path: Path) -> None:
    shape = SHAPES[name]
    notes = convert(shape, tmp_path)
    results: dict[str, tuple[Holders, Holders]] = {}
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as threads:
        lans = []
        for side in ("original", "converted"):
            (tmp_path / side).mkdir()
            lans.append(stack.enter_context(lan(tmp_path / side, *shape.routers, links=2)))
        original, converted = Original(lans[0], tmp_path), Converted(lans[1], tmp_path)
        for router in (router for network in lans for router in network.routers.values()):
            set_health(router, passes=True)
        list(threads.map(converted.start, converted.lan.routers.values()))
        first = wait(converted.holders, "a first owner", START_S)
        owner = min(first.items())[1][0]
        # Without preemption, the first router to start keeps the addresses.
        for router in sorted(original.lan.routers.values(), key=lambda router: router.name != owner):
            stack.callback(original.stop, router)
            original.start(router)
            wait(original.holders, "a first master")
        results["start"] = settle(original, converted, LINK_QUIET_S, same=True)
        for step, quiet_s, do in steps(shape, original):
            list(threads.map(do, (original, converted)))
            results[step] = settle(original, converted, quiet_s, same=step not in shape.differences)
    different = {step: both for step, both in results.items() if both[0] != both[1]}
    said = "; ".join(f"{step}: {text(theirs)}, {text(ours)}" for step, (theirs, ours) in different.items())
    named = "; ".join(dict.fromkeys(shape.differences.values()))
    table.append(f"| {name} | {len(results)} | {len(results) - len(different)} | {said or '–'} | {named or '–'} |")
    assert ("MASTER" in results["start"][0]) == ("notify" in shape.text)
    assert len({text(theirs) for theirs, _ in results.values()}) > 1, "the faults must move something"
    assert different.keys() == shape.differences.keys(), different
    assert [note for note in shape.differences.values() if note not in notes] == []
