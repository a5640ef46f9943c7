"""The model of `spec.announcements`, with the default count and intervals."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from vyos_api import limits
from vyos_api.schema.durations import Duration
from vyos_api.schema.field_types import ApiModel, DurationField


class Announcements(ApiModel):
    """Gratuitous ARP and unsolicited neighbor advertisements that the owner sends after adding an address."""

    count: Annotated[int, Field(ge=1, le=limits.ANNOUNCEMENTS)] = 5
    """Number of announcements after a move. The first is sent immediately."""
    interval: Annotated[Duration, DurationField("interval", least="10ms", most="1m")] = Duration(200, "200ms")
    """Time between the announcements after a move. Linux clients ignore a second change of an ARP entry within one
    second (locktime), so count times interval should be longer than that."""
    refresh: Annotated[Duration, DurationField("refresh", least="1s", most="24h")] = Duration(60_000, "60s")
    """Interval at which the owner repeats the announcement for as long as it has the address."""
