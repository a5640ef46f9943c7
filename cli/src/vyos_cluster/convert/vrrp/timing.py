"""Conversion of VRRP's per-instance intervals to the intervals of a VyosCluster, which apply to all groups."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

from vyos_api import lease_timing, limits
from vyos_api.schema import durations
from vyos_cluster.convert.vrrp.grouping import VrrpGroup
from vyos_cluster.convert.vrrp.model import ConversionReport, Router, Setting

KEEPALIVE_MOST_MS = 7_000
"""The longest keepalive interval. Above it, the dead interval of VRRP would exceed the 30 s that the API allows."""
DEAD_STEP_MS = 100
"""The dead interval is rounded up to a multiple of this."""
INTERVAL_UNDER_MS = durations.parse_ms(limits.INTERVAL_UNDER)


def text(value_ms: int) -> str:
    """Return a duration for a manifest."""
    return f"{value_ms}ms" if value_ms % 1_000 else f"{value_ms // 1_000}s"


def fields(groups: Sequence[VrrpGroup], routers: Sequence[Router], report: ConversionReport) -> dict[str, Any]:
    """Return the spec's fields for intervals and announcements."""
    keepalive_ms = _keepalive_ms(groups, report)
    dead_ms = _dead_ms(groups, keepalive_ms, report)
    intervals: dict[str, Any] = {"keepaliveInterval": text(keepalive_ms), "deadInterval": text(dead_ms)}
    intervals |= _monitor_dead(groups, keepalive_ms, report)

    starts = [router.startup_ms for router in routers if router.startup_ms]
    if starts:
        start = _longest(starts)
        intervals["initDeadInterval"] = text(max(start.value, dead_ms))
        report.where["spec.initDeadInterval"] = start.at
        if start.value < dead_ms:
            report.add_note(start.at, f"initDeadInterval must be at least deadInterval, so it is {text(dead_ms)}")
    else:
        what = f"a router that starts while another is down waits 30s for it, and not {text(dead_ms)} as in VRRP"
        report.add_note(routers[0].at, f"{what}; initDeadInterval sets this time")
    return intervals | _announcements(routers, report)


def _longest(settings: Sequence[Setting[int]]) -> Setting[int]:
    return max(settings, key=lambda s: s.value)


def _keepalive_ms(groups: Sequence[VrrpGroup], report: ConversionReport) -> int:
    settings = [instance.advert_ms for group in groups for instance in group.instances]
    longest = _longest(settings)
    report.where |= {"spec.keepaliveInterval": longest.at, "spec.deadInterval": longest.at}
    values_ms = sorted({setting.value for setting in settings})
    if len(values_ms) > 1:
        listed = ", ".join(text(value_ms) for value_ms in values_ms)
        what = (
            f"the instances have different advertisement intervals ({listed}), and a cluster has one keepaliveInterval"
        )
        report.add_note(longest.at, f"{what}: the longest is used")
    if longest.value > KEEPALIVE_MOST_MS:
        what = f"keepaliveInterval is {text(KEEPALIVE_MOST_MS)} instead of {text(longest.value)}"
        report.add_note(longest.at, f"{what}, because deadInterval must be less than 30s")
    return min(longest.value, KEEPALIVE_MOST_MS)


def _dead_ms(groups: Sequence[VrrpGroup], keepalive_ms: int, report: ConversionReport) -> int:
    """Return how long the first secondary waits in VRRP: three intervals and the skew time (RFC 5798, 6.1).

    The result is up to one interval longer if `fence: Lifetime` then tolerates a lost heartbeat.
    """
    first_secondaries = [instance for group in groups for instance in group.on(group.order[1])]
    lowest_priority = min(instance.best_priority for instance in first_secondaries)
    skew_ms = keepalive_ms * (256 - lowest_priority) / 256
    master_down_ms = 3 * keepalive_ms + skew_ms
    vrrp_ms = math.ceil(master_down_ms / DEAD_STEP_MS) * DEAD_STEP_MS

    longer = range(vrrp_ms, min(vrrp_ms + keepalive_ms + 1, INTERVAL_UNDER_MS), DEAD_STEP_MS)
    safe_ms = next(
        (ms for ms in longer if lease_timing.lost_frames(dead_ms=ms, keepalive_ms=keepalive_ms) > 0), vrrp_ms
    )
    if safe_ms > vrrp_ms:
        what = f"deadInterval is {text(safe_ms)}, which is {text(safe_ms - vrrp_ms)} longer than a backup waits in VRRP"
        why = "a shorter one tolerates no lost heartbeat with fence: Lifetime"
        report.add_note(report.where["spec.deadInterval"], f"{what}: {why}")
    return safe_ms


def _monitor_dead(groups: Sequence[VrrpGroup], keepalive_ms: int, report: ConversionReport) -> dict[str, str]:
    trackings = [tracking for group in groups for _, tracking in group.tracking]
    pings = [ping for tracking in trackings for ping in tracking.pings]
    if not pings:
        return {}
    longest = max(pings, key=lambda ping: ping.dead_ms)
    least_ms = 3 * keepalive_ms
    most_ms = INTERVAL_UNDER_MS - 1_000
    dead_ms = min(max(longest.dead_ms, least_ms), most_ms)
    report.where["spec.monitorDeadInterval"] = longest.at
    for ping in (ping for ping in pings if ping.dead_ms != dead_ms):
        what = f"{ping.address} counts as unreachable after {text(dead_ms)} instead of {text(ping.dead_ms)}"
        report.add_note(ping.at, f"{what}: a cluster has one monitorDeadInterval, from three heartbeats to 29s")
    return {"monitorDeadInterval": text(dead_ms)}


def _announcements(routers: Sequence[Router], report: ConversionReport) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    if counts := [count for router in routers for count in router.announcements]:
        most = _longest(counts)
        settings["count"] = min(max(most.value, 1), limits.ANNOUNCEMENTS)
        if settings["count"] != most.value:
            report.add_note(
                most.at, f"announcements.count must be 1 to {limits.ANNOUNCEMENTS}, so it is {settings['count']}"
            )

    if times := [refresh for router in routers for refresh in router.refresh_ms]:
        longest = _longest(times)
        if longest.value >= 1_000:
            settings["refresh"] = text(longest.value)
        else:
            report.add_note(longest.at, "announcements.refresh must be at least 1s, and is 60s by default")
    return {"announcements": settings} if settings else {}
