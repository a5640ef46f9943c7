"""What all our best configurations of keepalived have in common. Each measurement adds its own instances."""

from __future__ import annotations

from collections.abc import Sequence

PRIORITIES = {"r1": 254, "r2": 253}
"""The highest ones, which have the shortest skew time."""
_GLOBALS = (
    "vrrp_version 3",
    "# Without this, clients may keep the wrong MAC address for seconds after there were two masters.",
    "vrrp_higher_prio_send_advert true",
    "# Real-time priority, which VyosCluster has by default.",
    "vrrp_rt_priority 2",
    "# By default, the kernel kills keepalived after 10 ms of uninterrupted work.",
    "vrrp_rlimit_rttime 1000000",
)


def global_defs(*more: str) -> list[str]:
    return block("global_defs", [*_GLOBALS, *more])


def block(head: str, lines: Sequence[str]) -> list[str]:
    """Return the lines of a block; none if it is empty."""
    return [f"{head} {{", *(f"  {line}" for line in lines), "}"] if lines else []
