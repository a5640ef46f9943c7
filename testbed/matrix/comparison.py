"""What the page and its picture compare: the single faults in words, and what clients experience in each. Pure."""

from __future__ import annotations

import enum
import statistics
from collections.abc import Mapping, Sequence

import msgspec

from testbed.matrix import faults
from testbed.matrix.faults import PAIR, Fault, Row
from testbed.matrix.judge import Outcome
from testbed.matrix.systems import Recommended
from testbed.matrix.trial import NOT_SERVED, WATCH_S

Outcomes = Mapping[str, Mapping[Row, Outcome]]
"""The results of a run, by the name of the system."""

WINDOW_S = Recommended.limit_s + WATCH_S
COMPARED = {"gateway": "VyosCluster", "keepalived": "keepalived"}
LEVEL_S = 1.0
"""A difference up to this may be chance: most rows run once, and checks run once a second."""
LOSS_TRIALS = 5
"""With random loss, one outage says little."""
_PARTS = {
    "r1": "Owner",
    "r1.lan": "Owner's LAN port",
    "r1.wan": "Owner's uplink",
    "r2": "Standby",
    "r2.lan": "Standby's LAN port",
    "r2.wan": "Standby's uplink",
    "cable": "Direct cable",
}
_KINDS = {
    "off": "loses power",
    "killed": "all daemons killed",
    "frozen": "all daemons frozen",
    "no-forward": "forwarding off",
    "carrier": "no carrier",
    "silent": "drops everything",
    "no-rx": "receives nothing",
    "no-tx": "sends nothing",
    "no-mcast": "passes only unicast",
    "loss": "50 % loss",
}
_ELSEWHERE = {
    "target:down": "ping target down",
    "provider:down": "provider down",
    "lan:off": "LAN switch off",
    "wan:off": "WAN switch off",
    "lan:noisy": "LAN loses some ARP packets and heartbeats",
    "lan:hostile": "invented hosts reply only to the standby",
    "lan:forgotten": "routers forget their neighbors",
    "lan:split-clients": "LAN splits, and the standby has the clients",
    "lan:split-idle": "LAN splits, and the standby has an idle host",
}


class Service(enum.Enum):
    """What the clients experience during a fault."""

    SERVED = "served"
    NOT_SERVED = "not served"
    IMPOSSIBLE = "no router could"


def trials(system: str, row: Row) -> int:
    """Return how often the outage of a row is measured."""
    is_compared = system in COMPARED and len(row) == 1
    return LOSS_TRIALS if is_compared and row[0].kind == "loss" else 1


def combined(outcomes: Sequence[Outcome]) -> Outcome:
    """Return the first trial of a row with the median outage of all. A long outage in any trial marks the row."""
    first, *repeats = outcomes
    if not repeats:
        return first
    lost_s = [outcome.lost_s for outcome in outcomes]
    findings = first.findings + [
        finding for repeat in repeats for finding in repeat.findings if finding.mark in NOT_SERVED
    ]
    return msgspec.structs.replace(first, findings=findings, lost_s=statistics.median(lost_s), trials_lost_s=lost_s)


def service(row: Row, outcome: Outcome) -> Service:
    if NOT_SERVED & set(outcome.marks):
        return Service.NOT_SERVED
    return Service.SERVED if faults.able(row, PAIR) else Service.IMPOSSIBLE


def leader(row: Row, outcomes: Outcomes) -> str | None:
    """Return the system that alone serves the clients, or else the one that loses less. None if they are level."""
    serving = [system for system in COMPARED if service(row, outcomes[system][row]) is Service.SERVED]
    if len(serving) == 1:
        return serving[0]
    better, worse = sorted(COMPARED, key=lambda system: outcomes[system][row].lost_s)
    difference_s = round(outcomes[worse][row].lost_s - outcomes[better][row].lost_s, 1)
    return better if difference_s > LEVEL_S else None


def in_words(fault: Fault) -> str:
    if fault.part in _PARTS:
        return f"{_PARTS[fault.part]}: {_KINDS[fault.kind]}"
    return f"Elsewhere: {_ELSEWHERE[str(fault)]}"


def sections() -> dict[str, dict[Fault, str]]:
    """Return the label of each single fault, by the heading of its part."""
    labels: dict[str, dict[Fault, str]] = {heading: {} for heading in (*_PARTS.values(), "Elsewhere")}
    for fault in faults.SINGLES:
        if fault.part in _PARTS:
            labels[_PARTS[fault.part]][fault] = _KINDS[fault.kind]
        else:
            labels["Elsewhere"][fault] = _ELSEWHERE[str(fault)]
    return labels
