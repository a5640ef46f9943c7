"""Each single fault, with each set-up that the guides recommend. `sim.checks.service` says what must happen."""

from __future__ import annotations

from typing import NamedTuple

import pytest

from sim import episode
from sim.checks import service
from sim.faults.kinds import Fault
from sim.layouts import DEFAULT_MS, NOTICED_MS, SHORT_MS, Layout
from sim.machine.kernel import TRUNK
from sim.scenario import SERVED, Burst, Scenario
from vyos_api.states import Fence, Quorum

START_MS = 12_000
"""The time in which a site starts, tests its ports, and arms its fast takeover."""


class Site(NamedTuple):
    layout: Layout
    before: str = ""
    """What the administrator has done before the fault."""


SITES = {
    "defaults": Site(Layout(intervals_ms=DEFAULT_MS)),
    "host service": Site(Layout(has_unit=True, fence=Fence.NFTABLES)),
    "no addresses": Site(Layout(lans=0, has_unit=True)),
    "gateway": Site(Layout(is_gateway=True, has_second_link=True)),
    "fast takeover": Site(Layout(intervals_ms=SHORT_MS, has_second_link=True, fast_takeover_ms=300)),
    "four LANs": Site(Layout(is_gateway=True, lans=4)),
    "drained standby": Site(Layout(is_gateway=True, has_second_link=True), before="cordon b"),
    "majority": Site(Layout(members=("a", "b", "c"), quorum=Quorum.MAJORITY, fence=Fence.LIFETIME)),
    "witness": Site(Layout(quorum=Quorum.WITNESS, fence=Fence.LIFETIME)),
    "witness, two links": Site(Layout(quorum=Quorum.WITNESS, fence=Fence.LIFETIME, has_second_link=True)),
}
LAN = ",".join(TRUNK)
FAULTS = {
    "owner loses power": "power a",
    "owner's daemon is killed": "kill a",
    "owner's daemon hangs": "freeze a",
    "owner's LAN cable is pulled": f"cable a {LAN} carrier",
    "owner's LAN port is silent": f"cable a {LAN} silent",
    "standby loses power": "power b",
    "standby's LAN cable is pulled": f"cable b {LAN} carrier",
    "standby's LAN port is silent": f"cable b {LAN} silent",
}
OF_GATEWAYS = {
    "owner's uplink is pulled": "cable a eth1 carrier",
    "owner's uplink is silent": "cable a eth1 silent",
    "owner does not forward": "forwarding-off a",
    "standby does not forward, and owner is drained": "forwarding-off b; cordon a",
}
OF_SECOND_LINKS = {"second link is pulled": "cable a eth2 carrier"}
EXCEPTIONS = {
    ("witness", "owner's LAN port is silent"): service.KEEPS_THE_LEASE,
}
"""The cells in which clients are not served, each with its line of docs/limits.md."""


def faults_of(layout: Layout) -> dict[str, str]:
    return FAULTS | (OF_GATEWAYS if layout.is_gateway else {}) | (OF_SECOND_LINKS if layout.has_second_link else {})


@pytest.mark.parametrize(
    ("site", "fault"), [(name, fault) for name, site in SITES.items() for fault in faults_of(site.layout)]
)
def test_clients_are_served_in_time_if_a_member_could_serve_them(site: str, fault: str) -> None:
    layout, before = SITES[site]
    first, *later = filter(None, (before, *faults_of(layout)[fault].split("; ")))
    lines = (f"+{START_MS} {first}", *(f"+{NOTICED_MS} {command}" for command in later))
    # The last argument of a fault is its duration, which `judge` ignores.
    faults = tuple(Fault.parse(f"{line} 0") for line in lines)
    outcome = episode.play(Scenario.of_layout(f"table{SERVED}", layout), [Burst(faults, "served")])
    if outcome.broken is not None:
        raise outcome.broken
    verdicts = outcome.facts.keys() & set(service.VERDICTS)
    assert verdicts == {EXCEPTIONS.get((site, fault), service.SERVED)}
