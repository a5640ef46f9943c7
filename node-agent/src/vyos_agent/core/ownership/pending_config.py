"""Parts of a new configuration that wait until every living member has it too.

Otherwise, the member that is configured first could claim a new group before the preferred owner knows the group, or
add an address that another group's owner has not removed yet ([SKEW-1], [SKEW-2]).
"""

from __future__ import annotations

from collections.abc import Iterable

from vyos_api.agent.node_config import Address


class PendingConfig:
    """The new parts of one group: the group itself, or some of its addresses."""

    def __init__(self, since_ms: int | None) -> None:
        """`since_ms`: when the group was added while this member was running; None: it is not new."""
        self.since_ms = since_ms
        self.addresses: dict[Address, int] = {}
        """The new addresses, and since when each one waits."""
        self.contested: set[Address] = set()
        """Those that wait in any case, because a newer configuration has brought their former group back."""

    def learn(self, known: Iterable[Address], now_named: Iterable[Address], now: int | None) -> None:
        """Apply a change of the group's addresses. Added ones are new if `now` is given.

        An address whose prefix, broadcast or interface changes is not new, because no other member can hold it
        ([SKEW-11]).
        """
        old = {v.scoped for v in known}
        named = tuple(now_named)
        if now is not None:
            self.addresses.update({v: now for v in named if v.scoped not in old})
        self.addresses = {v: since_ms for v, since_ms in self.addresses.items() if v in named}

    def ripen(self, now: int, init_dead_ms: int, *, same_generation: bool) -> None:
        """Accept everything when all members have the configuration, or after the initial dead interval."""
        limit_ms = now if same_generation else now - init_dead_ms
        self.addresses = {
            v: since_ms for v, since_ms in self.addresses.items() if since_ms > limit_ms or v in self.contested
        }
        if self.since_ms is not None and self.since_ms <= limit_ms:
            self.since_ms = None

    def due_ms(self, init_dead_ms: int) -> list[int]:
        """When each part is accepted at the latest."""
        since = [*self.addresses.values(), *([] if self.since_ms is None else [self.since_ms])]
        return [since_ms + init_dead_ms for since_ms in since]
