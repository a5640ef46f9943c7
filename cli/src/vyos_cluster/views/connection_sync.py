"""The connection sync of a group, as a line of text."""

from __future__ import annotations

from vyos_api.status.group_summary import GroupSummary


def line(group: GroupSummary) -> str | None:
    """Return a line such as "1,500 on r1; r2 is in sync; lag 2 ms"; None without connection sync."""
    counts = group.connections
    if counts is None:
        return None
    parts = []
    if counts.entries is not None:
        parts.append(f"{counts.entries:,} on {group.owner}")
    for name, in_sync in group.standbys_in_sync.items():
        parts.append(f"{name} is in sync" if in_sync else f"{name} is not in sync")
    if counts.lag_ms is not None:
        parts.append(f"lag {counts.lag_ms} ms")
    return "; ".join(parts) or "no standby has a copy"
