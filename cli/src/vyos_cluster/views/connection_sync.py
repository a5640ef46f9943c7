"""The connection sync of a group, as a line of text and as data."""

from __future__ import annotations

from typing import Any

from vyos_cluster.views.group_view import GroupView


def line(group: GroupView) -> str | None:
    """Return a line such as "1,500 on r1; r2 is in sync; lag 2 ms"; None without connection sync."""
    counts = group.connections
    if counts is None:
        return None
    parts = [] if counts.entries is None else [f"{counts.entries:,} on {group.owner}"]
    parts += [f"{name} is {'' if in_sync else 'not '}in sync" for name, in_sync in _standbys(group).items()]
    parts += [] if counts.lag_ms is None else [f"lag {counts.lag_ms} ms"]
    return "; ".join(parts) or "no standby has a copy"


def fields(group: GroupView) -> dict[str, Any]:
    """Return the field for JSON and YAML; none without connection sync."""
    counts = group.connections
    if counts is None:
        return {}
    return {"connections": {"entries": counts.entries, "lagMs": counts.lag_ms, "inSync": _standbys(group)}}


def _standbys(group: GroupView) -> dict[str, bool]:
    return {m.name: m.in_sync for m in group.members if m.name != group.owner and m.in_sync is not None}
