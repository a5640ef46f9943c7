"""The address worker with virtual time. It does what `edge/kernel/address_worker.py` does with a real kernel.

It uses that module's arithmetic (`edge/kernel/address_diff.py`) and follows the same rules with separate code. The
newest Hold counts, and a late one sets shorter lifetimes. Before every write it checks whether the node may still hold
the address, and again after a slow write. A freeze may happen before this check, or between the check and the kernel
call.
"""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Mapping

from vyos_agent.core.events import Held
from vyos_agent.edge.kernel.address_diff import SLIP_MS, Grant, granted
from vyos_api.node_config import Address

if typing.TYPE_CHECKING:
    from sim.machine.host import Host

RETRY_MS = 1_000
"""A refused address is tried again with the next renewal, or after this time."""


class Keeper:
    """The address worker of one incarnation of the daemon."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._wanted: dict[Address, Grant] | None = None
        self._level = 0
        self._told: Held | None = None
        self._first = True
        self._queued = False
        self._passed: int | None = None
        """When the check succeeded, if the process was then frozen before the kernel call."""

    def hold(self, lifetimes_ms: Mapping[Address, int], at_ms: int) -> None:
        """Carry out a Hold after the duration of a netlink call."""
        old = self._wanted or {}
        wanted = {address: granted(old.get(address), life_ms, at_ms) for address, life_ms in lifetimes_ms.items()}
        if self._wanted is None or old.keys() != wanted.keys():
            self._level += 1
            self._told = None
        self._wanted = wanted
        self.wake()

    def wake(self) -> None:
        """Continue the pending work."""
        if not self._queued:
            self._queued = True
            self._host.later(self._host.netlink_delay_ms(), self._work)

    def thawed(self) -> None:
        """Continue after a freeze. A kernel call that was in progress finishes first."""
        passed, self._passed = self._passed, None
        if passed is not None:
            self._write(passed)

    def froze(self) -> None:
        """In half of the freezes, stop a pending call between its check and the kernel."""
        if self._queued and self._host.rng.random() < 0.5 and self._gate():
            self._passed = self._host.now

    def _work(self) -> None:
        self._queued = False
        if self._passed is None:
            self._write(self._host.now)

    def _gate(self) -> bool:
        node = self._host.node
        return node is not None and node.may_hold(self._host.now) and not self._released()

    def _released(self) -> bool:
        return self._host.guardian is not None and self._host.guardian.released

    def _write(self, gated_ms: int) -> None:
        """Write the addresses with the lifetimes and the check of `gated_ms`. The kernel answers as of now."""
        host, now = self._host, self._host.now
        if self._wanted is None or host.node is None:
            return
        held = host.kernel.holds(now)
        lives = dict.fromkeys(self._wanted, 0)
        if gated_ms != now or self._gate():
            for address, grant in self._wanted.items():
                if grant.due or address not in held:
                    lives[address] = 1000 * grant.seconds(gated_ms)
        left_ms = host.kernel.left_ms(now) if self._first else {}
        failed = host.kernel.apply(lives, now)
        if (now - gated_ms > SLIP_MS or self._released()) and not self._gate():
            for address, life_ms in lives.items():
                if life_ms:
                    host.kernel.remove(address)
        self._wanted = {v: g.written() if lives[v] and v not in failed else g for v, g in self._wanted.items()}
        host.look()
        answer = Held(
            host.kernel.holds(now), failed, {v: t for v, t in left_ms.items() if v in self._wanted or self._first}
        )
        self._first = False
        if failed:
            host.later(RETRY_MS, self.wake)
        if answer != self._told:
            self._told = dataclasses.replace(answer, left_ms={})
            level = self._level
            host.later(0, lambda: self._answer(level, answer))

    def _answer(self, level: int, answer: Held) -> None:
        if level == self._level:
            self._host.feed(answer)
