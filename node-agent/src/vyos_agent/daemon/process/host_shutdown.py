"""Tell from the services that systemd has stopped whether the host is shutting down. Pure.

Nothing stops a container before the host's network goes down, so the daemon must notice the shutdown by itself. It sees
only which services run (../shutdown_watch.py). The host counts as shutting down while both of these hold:

* One of the BOOT_SERVICES has stopped. They have no process, so no upgrade and no crash restarts them.
* Another service has stopped together with it, or since. Somebody who stops or restarts only a boot service therefore
  moves nothing. To wait for more services would be too slow: the network stops milliseconds after the last of them.

A stop counts only if it was seen, so a service that has not started yet during a boot is no evidence. It counts until
the service runs again, and for at most EVIDENCE_MS. A wrong conclusion therefore ends by itself.
"""

from __future__ import annotations

from collections.abc import Mapping, Set

import msgspec

BOOT_SERVICES = frozenset({"systemd-random-seed.service", "systemd-user-sessions.service"})
"""A shutdown stops the first at once, but a system container lacks it. It stops the second after the users' sessions,
and always before the network."""
TOGETHER_MS = 2_000
"""A service that has stopped longer before a boot service is unrelated, like that of a user who has logged out."""
EVIDENCE_MS = 180_000
"""How long a stop counts. This is twice the time for which systemd waits for a service that does not stop."""
JOB_MS = 30_000
"""A service that ends sooner after its start is taken for a job, such as that of a timer. Its end is no evidence."""


class StoppedServices(msgspec.Struct, frozen=True):
    """The evidence of a shutdown, for a daemon that is restarted during it. This is a state file."""

    boot_id: str
    stopped_ms: Mapping[str, int]


class HostShutdown:
    """The services that have stopped recently. All times are the machine's uptime."""

    def __init__(self, running: Set[str], stopped_ms: Mapping[str, int]) -> None:
        """`stopped_ms` is what the previous daemon has seen since the same boot."""
        self.stopped_ms = dict(stopped_ms)
        """When each service that counts as evidence has stopped."""
        self._counts_from_ms = dict.fromkeys(running, 0)
        """For each running service, the time from which its end is evidence."""

    def update(self, running: Set[str], now_ms: int) -> None:
        """Record which services run now."""
        for service in running - self._counts_from_ms.keys():
            is_no_job = service in BOOT_SERVICES or service in self.stopped_ms
            self._counts_from_ms[service] = now_ms if is_no_job else now_ms + JOB_MS
        for service in self._counts_from_ms.keys() - running:
            if now_ms >= self._counts_from_ms.pop(service):
                self.stopped_ms[service] = now_ms
        for service in running:
            self.stopped_ms.pop(service, None)
        self.forget_old_stops(now_ms)

    def forget_old_stops(self, now_ms: int) -> None:
        """Drop the stops that no longer count."""
        self.stopped_ms = {service: at_ms for service, at_ms in self.stopped_ms.items() if now_ms < at_ms + EVIDENCE_MS}

    @property
    def has_begun(self) -> bool:
        """Whether the host is shutting down."""
        boot_stops_ms = [at_ms for service, at_ms in self.stopped_ms.items() if service in BOOT_SERVICES]
        other_stops_ms = [at_ms for service, at_ms in self.stopped_ms.items() if service not in BOOT_SERVICES]
        if not boot_stops_ms or not other_stops_ms:
            return False
        return max(other_stops_ms) >= min(boot_stops_ms) - TOGETHER_MS
