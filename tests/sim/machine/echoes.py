"""The echo requests of the fast takeover. A kernel replies while it has power and is not paused."""

from __future__ import annotations

import asyncio
import functools
import typing
from collections.abc import Callable, Iterator, Mapping

from vyos_agent.core.events import Event
from vyos_agent.daemon.health.owner_pings import Step

if typing.TYPE_CHECKING:
    from sim.machine.host import Host


class PingThread:
    """Takes the product's steps in virtual time, in place of its thread and its sockets."""

    def __init__(self, host: Host) -> None:
        self._host, self._world = host, host.world
        self._owner = next(other for other in host.world.hosts.values() if other is not host)
        self.addresses: Mapping[str, object] = {}
        self._opened: Mapping[str, object] = {}
        self._replies_ms: dict[str, int] = {}
        self._sent_ms = 0
        self._stopped = False

    def start(self, steps: Iterator[Step], turn: Callable[[Event], None]) -> None:
        loop = asyncio.get_running_loop()

        def advance() -> None:
            while not self._stopped:
                if isinstance(step := next(steps), float):
                    loop.call_later(step / 1000, advance)
                    return
                turn(step)

        loop.call_soon(advance)

    def stop(self) -> None:
        self._stopped = True

    def is_outdated(self) -> bool:
        return self._opened != self.addresses

    def reopen(self) -> dict[str, set[str]]:
        self._replies_ms.clear()
        self._opened = self.addresses
        return {link: {self._host.lower_devices.get(link, link)} for link in self.addresses}

    def send(self, link: str) -> bool:
        me, network = self._host.name, self._world.network
        if (me, link) in network.deaf or me in network.refusing_icmp:
            return False
        self._sent_ms = self._world.now
        self._world.history.facts[f"echo request on {link}"] += 1
        network.carry_echo(me, self._owner.name, link, functools.partial(self._reply, link))
        return True

    def reply_ms(self, link: str) -> float | None:
        at_ms = self._replies_ms.pop(link, None)
        return None if at_ms is None else max(0, at_ms - self._sent_ms)

    def _reply(self, link: str) -> None:
        def arrive() -> None:
            self._replies_ms.setdefault(link, self._world.now)

        if self._owner.powered and not self._owner.clock.paused:
            self._world.network.carry_echo(self._owner.name, self._host.name, link, arrive)
        else:
            self._world.network.echo_lost_ms = self._world.now
