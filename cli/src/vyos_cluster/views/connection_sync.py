"""The connection sync of a group, as a line of text."""

from __future__ import annotations

from vyos_cluster.views.group_summary import GroupSummary


def line(group: GroupSummary) -> str | None:
    """Return a line such as "1,500 on r1; r2 is in sync; lag 2 ms"; None without connection sync."""
    counts = group.connections
    if counts is None:
        return None
    parts = [] if counts.entries is None else [f"{counts.entries:,} on {group.owner}"]
    parts += [f"{name} is {'' if in_sync else 'not '}in sync" for name, in_sync in group.standbys_in_sync.items()]
    parts += [] if counts.lag_ms is None else [f"lag {counts.lag_ms} ms"]
    return "; ".join(parts) or "no standby has a copy"
