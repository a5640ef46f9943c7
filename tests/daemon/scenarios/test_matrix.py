"""A sample of the fault matrix (testbed/matrix/README.md), and what its rows do not measure. `-s` shows the figures."""

from __future__ import annotations

import bisect
import contextlib
import itertools
import random
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from daemon.support import wire
from e2e.upgrades import PREVIOUS
from testbed import commits
from testbed.lan import disturbances
from testbed.lan.waiting import wait
from testbed.matrix import faults, judge
from testbed.matrix.faults import Fault
from testbed.matrix.site import MORE_HOSTS, DaemonSite, site
from testbed.matrix.systems import Plain, Recommended
from testbed.matrix.table import Faults
from vyos_agent.daemon.lan.packets import ARP, ARP_REPLY, BROADCAST, ETH_P_ARP, ETHERNET

pytestmark = pytest.mark.netns

SWITCH_LIMIT = 15
"""ARP packets per second: the default of Cisco's dynamic ARP inspection."""
ONE_OF_EACH_KIND = (
    "gateway=target:down",
    "gateway=wan:off",
    "gateway=r1.lan:silent",
    "gateway=r1.wan:no-tx",
    "gateway=r2:no-forward",
    "gateway=cable:loss",
    "gateway=r1:off",
    "plain=r2.lan:no-rx",
    "plain=r2.lan:no-mcast",
    "plain=r1.lan:carrier",
    "plain=r1:killed",
    "plain=r1:frozen",
)
"""The longest rows come first."""


@pytest.mark.timeout(300)
def test_one_fault_of_each_kind(tmp_path: Path) -> None:
    table = Faults(watch_s=6)
    rows = table.select(ONE_OF_EACH_KIND)
    with ThreadPoolExecutor(len(rows)) as threads:
        outcomes = threads.map(lambda row: table.run(row, tmp_path / str(row)), rows)
    wrong = {name: outcome for name, outcome in zip(ONE_OF_EACH_KIND, outcomes, strict=True) if outcome.marks}
    assert not wrong, f"the logs are in {tmp_path}"


@contextlib.contextmanager
def serving(directory: Path, system: type[Recommended] = Recommended) -> Iterator[DaemonSite]:
    with site(directory, system) as built:
        judge.await_service(built)
        yield built


def count_moves(built: DaemonSite) -> int:
    return sum(len(built.routers.claims(router)) for router in built.running)


@pytest.mark.soak
@pytest.mark.timeout(1_500)
@pytest.mark.parametrize("loss_percent", [1, 5])
def test_loss_and_changing_clients_move_nothing(tmp_path: Path, loss_percent: int) -> None:
    with serving(tmp_path) as built:
        disturbances.lose_frames(built.routers, loss_percent)
        built.cause(Fault("lan", "hostile"))
        alarms, rng = set(), random.Random()
        for _ in range(240):
            host = rng.choice(("client", *MORE_HOSTS))
            built.routers.lan.bridge("link", "set", f"p-{host}", rng.choice(("up", "down")))
            time.sleep(5)  # 20 minutes in all
            alarms |= built.reports()
        print(f"\nat {loss_percent} %: {alarms or 'no alarm'}")
        assert count_moves(built) == 1
        assert loss_percent > 1 or not alarms


class ArpRate(NamedTuple):
    """Packets per second."""

    mean: float
    """Without replies to the requests of other hosts, and without what only the other router receives."""
    to_peer: float
    """The requests that only the other router receives."""
    peak: int
    budgeted_peak: int
    """Without unicast packets, and those from 0.0.0.0: a capture does not show which of them waited for the budget."""


def peak(times_s: list[float]) -> int:
    return max((bisect.bisect_left(times_s, at_s + 1) - number for number, at_s in enumerate(times_s)), default=0)


def is_budgeted(frame: bytes) -> bool:
    *_, sender, _, _ = ARP.unpack_from(frame, ETHERNET)
    return frame.startswith(BROADCAST) and any(sender)


def is_solicited(frame: bytes) -> bool:
    *_, operation, _, _, _, _ = ARP.unpack_from(frame, ETHERNET)
    return operation == ARP_REPLY and not frame.startswith(BROADCAST)


def arp_rates(built: DaemonSite, for_s: int) -> dict[str, ArpRate]:
    """Return how many ARP packets each port of a router sends."""
    with contextlib.ExitStack() as stack:
        taps = {}
        for router, link in itertools.product(built.routers.routers, ("eth0", "eth1")):
            mac = bytes.fromhex(router.exec("cat", f"/sys/class/net/{link}/address").replace(":", ""))
            taps[f"{router.name}.{link}"] = stack.enter_context(wire.listening(router.place, link)), mac
        sent: dict[str, list[tuple[float, bytes]]] = {port: [] for port in taps}
        for _ in range(for_s):
            time.sleep(1)  # the taps are read each second, so that their buffers do not overflow
            for port, (tap, mac) in taps.items():
                sent[port] += [
                    (at_s, frame) for at_s, frame in tap.frames() if frame[6:ETHERNET] == mac + ETH_P_ARP.to_bytes(2)
                ]
    assert any(sent.values()), "the taps have seen no ARP packet"
    rates = {}
    macs = tuple(mac for _, mac in taps.values())
    for port, frames in sent.items():
        budgeted_s = [at_s for at_s, frame in frames if is_budgeted(frame)]
        unsolicited = [frame for _, frame in frames if not is_solicited(frame)]
        to_peer = sum(frame.startswith(macs) for frame in unsolicited)
        mean = round((len(unsolicited) - to_peer) / for_s, 2)
        rates[port] = ArpRate(mean, round(to_peer / for_s, 2), peak([at_s for at_s, _ in frames]), peak(budgeted_s))
    return rates


@pytest.mark.e2e_long
@pytest.mark.rule("PORT-5", "PORT-16")
@pytest.mark.timeout(400)
def test_requests_stay_within_the_limit_of_a_switch(tmp_path: Path) -> None:
    with serving(tmp_path) as built:
        time.sleep(40)  # until the announcements of the first claim have ended
        at_rest = arp_rates(built, 60)  # one period of the refresh
        print(f"\nat rest: {at_rest}")
        assert all(rate.mean <= 1 for rate in at_rest.values())
        assert 0 < at_rest["r2.eth1"].to_peer <= 2
        for fault in faults.parse("r2.lan:silent+r2.wan:silent+cable:carrier"):
            built.cause(fault)
            in_doubt = arp_rates(built, 15)  # the requests slow down after 10 s
            print(f"with {fault}: {in_doubt}")
            assert all(rate.peak < SWITCH_LIMIT for rate in in_doubt.values())
            if fault.part == "cable":  # r2 then claims the group, and the announcements of a move do not wait
                in_doubt = {port: rate for port, rate in in_doubt.items() if port.startswith("r1")}
            assert all(rate.budgeted_peak <= 10 for rate in in_doubt.values())


@pytest.mark.e2e_long
@pytest.mark.rule("ADOPT-8")
@pytest.mark.parametrize("is_replugged", [False, True])
def test_restart_of_the_survivor_is_short_unless_its_port_may_be_blocked(tmp_path: Path, is_replugged: bool) -> None:
    class Patient(Plain):
        def prepare(self) -> None:
            super().prepare()
            self.routers.spec["initDeadInterval"] = "60s"

    with serving(tmp_path, Patient) as built:
        survivor = built.routers.lan["r1"]
        built.cause(Fault("r2", "off"))
        wait(lambda: survivor.reported(state="Dead"), "the death of r2")
        survivor.end(signal.SIGTERM)
        if is_replugged:
            built.routers.lan.bridge("link", "set", "p-r1", "down")
            built.routers.lan.bridge("link", "set", "p-r1", "up")
        built.system.start(survivor)
        time.sleep(12)  # four dead intervals
        assert built.holders() == (set() if is_replugged else {"r1"})


@pytest.mark.e2e_long
@pytest.mark.rule("LINK-9")
def test_unplugged_standby_that_drops_heartbeats_replaces_only_a_dead_owner(tmp_path: Path) -> None:
    with serving(tmp_path) as built:
        standby = built.routers.lan["r2"]
        built.cause(Fault("r2.wan", "carrier"))
        standby.exec("nft", "table inet work { chain c { type filter hook input priority 0; udp dport 694 drop; }; }")
        wait(lambda: standby.reported(state="Dead"), "r2 to miss the owner")
        time.sleep(5)  # five probes
        assert count_moves(built) == 1
        built.cause(Fault("r1", "off"))
        wait(lambda: built.holders() == {"r2"}, "the takeover")


@pytest.mark.e2e_long
@pytest.mark.rule("PORT-9")
def test_deaf_standby_cedes_the_uplink_without_a_false_alarm(tmp_path: Path) -> None:
    with serving(tmp_path) as built:
        standby = built.routers.lan["r2"]
        for fault in faults.parse("cable:carrier+r2.lan:silent"):
            built.cause(fault)
        wait(lambda: standby.reported(state="Ceded"), "r2 to cede the uplink")
        time.sleep(12)  # longer than one announcement holds it back
        assert not standby.ip("address", "show", "dev", "eth1", "scope", "global")
        assert standby.reported(kind="Answer") + standby.reported(kind="Routing") == []


@pytest.mark.e2e_long
@pytest.mark.rule("PORT-4")
@pytest.mark.timeout(400)
@pytest.mark.parametrize("old", faults.PAIR)
@pytest.mark.parametrize("broken", faults.PAIR)
def test_faults_beside_the_previous_release(tmp_path: Path, old: str, broken: str) -> None:
    commits.extract(PREVIOUS, sources := tmp_path / "previous")

    class Mixed(Recommended):
        def prepare(self) -> None:
            super().prepare()
            self.routers.lan[old].environment["PYTHONPATH"] = f"{sources}/node-agent/src:{sources}/api/src"
            self.routers.lan[old].environment["PYTHONDONTWRITEBYTECODE"] = ""

    with serving(tmp_path, Mixed) as built:
        assert any(sources.glob("node-agent/**/*.pyc")), "the previous release does not run"
        # A port counts as dead after 8 s of requests, and a member after 3 s of silence.
        for fault, fault_s in ((Fault(f"{broken}.lan", "silent"), 20), (Fault(broken, "off"), 10)):
            owners = [built.holders()]
            built.cause(fault)
            for step in range(2 * (fault_s + 10)):
                if step == 2 * fault_s:
                    built.repair()
                time.sleep(0.5)  # the repair is watched for 10 s
                owners.append(built.holders())
            changes = [holders for holders, _ in itertools.groupby(sample for sample in owners if len(sample) == 1)]
            print(f"\n{fault}, {old} is old: {changes}")
            # One sample may fall into a handover, in which both hold the address for about 50 ms.
            assert not any(len(earlier) > 1 and len(later) > 1 for earlier, later in itertools.pairwise(owners))
            assert len(changes) <= 2
        assert changes[-1] == set(faults.PAIR) - {broken}
