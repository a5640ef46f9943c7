"""The model of the fast takeover (`spec.fastTakeover`)."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Annotated

from vyos_api.schema.durations import Duration
from vyos_api.schema.field_types import ApiModel, DurationField


class FastTakeover(ApiModel):
    """The standby pings the owner's kernel on the heartbeat links, and takes over when it stops replying."""

    timeout: Annotated[Duration, DurationField("timeout", least="20ms", many=True)] = Duration(100, "100ms")
    """How long the owner's kernel may be silent, from 20ms to half of deadInterval. Virtual machines need 300ms or
    more."""

    def problems(
        self, members: Collection[str], interfaces: Collection[str], quorum: str, dead_interval: Duration
    ) -> Iterator[tuple[tuple[str, ...], str]]:
        """Yield a path below this field, and a message, for each conflict with the rest of the spec."""
        if len(interfaces) < 2:
            why = "with one, a standby whose cable fails would take over from a healthy owner"
            yield (), f"needs two heartbeat links: {why}. Add one to spec.interfaces, or remove fastTakeover"
        if len(members) > 2:
            why = "a broken path between two of them would move the groups"
            yield (), f"needs exactly two members, not {len(members)}: {why}. Remove members, or fastTakeover"
        if quorum != "None":
            yield (), "has no effect with a quorum, whose votes last for deadInterval. Remove quorum or fastTakeover"
        if 2 * self.timeout.ms > dead_interval.ms:
            yield ("timeout",), f"timeout ({self.timeout}) must be at most half of deadInterval ({dead_interval})"
