"""Times as Kubernetes writes them: RFC 3339 in UTC. Standard library only."""

from __future__ import annotations

import datetime


def timestamp(moment: datetime.datetime) -> str:
    """Format a time as metav1.Time, which has whole seconds."""
    return moment.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def timestamp_of_ms(epoch_ms: int) -> str:
    """Format milliseconds since 1970 as metav1.Time."""
    return timestamp(datetime.datetime.fromtimestamp(epoch_ms // 1000, datetime.UTC))


def micro_timestamp(moment: datetime.datetime) -> str:
    """Format a time as metav1.MicroTime, which Leases and Events have."""
    return moment.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def milliseconds(text: str | None) -> int:
    """Convert an RFC 3339 timestamp to milliseconds since 1970; 0 if it is missing or invalid."""
    try:
        return int(datetime.datetime.fromisoformat(text or "").timestamp() * 1000)
    except ValueError:
        return 0
