"""A router's own uplink eth1, which a hook or a host service may bring up only on the owner."""

from __future__ import annotations

from sim.machine.host import Host
from sim.machine.kernel import NEXT_HOP

PORT = "eth1"
UNIT = "wan.service"
HOOK_MS = 100
_RAISING_HOOKS = ("before-acquire", "acquire", "reacquire")


class Uplink:
    """The link, the switch port behind it, and the DHCP client. Call `update` often, and after each change.

    The cable is the kernel's (`sim.cluster.plug`). Once the link is set up and plugged in, these steps follow each
    other: the carrier comes, the switch port begins to forward, and the lease brings the default route.
    """

    def __init__(self, host: Host, raised_by: str | None, *, stays_enabled: bool = False, is_static: bool = False):
        """`raised_by` is a hook of the group g, a unit, or None for an uplink that is always up.

        With `stays_enabled`, it starts only the DHCP client. With `is_static`, it adds the route itself.
        """
        self.carrier_ms = 1_000
        self.blocked_ms = 0
        """For how long the switch port then drops all frames, as with spanning tree."""
        self.lease_ms = 2_000
        self.gets_lease = True
        self.is_silent = False
        """Whether the modem keeps the carrier and the lease, but passes nothing."""
        self.idle_port: str | None = None
        """The port of a default route that is used while this uplink has none."""
        self.has_route = False
        self.passes = False
        self._host = host
        self._raised_by = raised_by
        self._stays_enabled = stays_enabled
        self._is_static = is_static
        self._is_hooked = False
        self._linked_ms: int | None = None
        """Since when the link is set up and plugged in."""
        self._asking_ms: int | None = None
        """Since when the requests of the DHCP client reach a server."""
        if raised_by in _RAISING_HOOKS:
            host.hooks_ms = dict.fromkeys((raised_by, "reacquire", "release", "standby"), HOOK_MS)
            host.hooked_group = "g"
            host.on_hook = self._run_hook

    @property
    def is_intact(self) -> bool:
        """Whether the uplink would work some time after it is brought up."""
        return self._is_plugged and not self.is_silent and (self.gets_lease or self._is_static)

    @property
    def works(self) -> bool:
        return self.has_route and self.passes

    def set_times(self, *, carrier_ms: int, blocked_ms: int = 0, lease_ms: int = 2_000) -> None:
        """Change the times of the next start. A link that is up stays so."""
        if self.passes:
            self._linked_ms = self._host.world.now - carrier_ms - blocked_ms
        self.carrier_ms = carrier_ms
        self.blocked_ms = blocked_ms
        self.lease_ms = lease_ms

    def update(self) -> None:
        host = self._host
        now = host.world.now
        self._is_hooked = self._is_hooked and host.powered
        is_enabled = host.powered and (self._is_raised or self._stays_enabled)
        self._linked_ms = _since(self._linked_ms, now, holds=is_enabled and self._is_plugged)
        linked_for_ms = -1 if self._linked_ms is None else now - self._linked_ms
        has_carrier = linked_for_ms >= self.carrier_ms
        self.passes = linked_for_ms >= self.carrier_ms + self.blocked_ms and not self.is_silent

        may_have_lease = self._is_raised and has_carrier and self.gets_lease
        self._asking_ms = _since(self._asking_ms, now, holds=may_have_lease and self.passes)
        is_granted = self._asking_ms is not None and now >= self._asking_ms + self.lease_ms
        has_lease = may_have_lease and (self.has_route or is_granted)
        self.has_route = self._is_raised and is_enabled if self._is_static else has_lease

        host.kernel.set_enabled(PORT, is_enabled=is_enabled, is_negotiating=not has_carrier)
        cut_on = host.world.network.cut_on
        (cut_on.add if has_carrier and not self.passes else cut_on.discard)((host.name, NEXT_HOP, PORT))
        port = PORT if self.has_route else self.idle_port
        if port != host.kernel.default_route or host.kernel.source_nat != {PORT}:
            host.kernel.set_default_route(port, has_source_nat=True)
            host.kernel.source_nat = {PORT}

    @property
    def _is_plugged(self) -> bool:
        return self._host.kernel.carrier.get(PORT, True)

    @property
    def _is_raised(self) -> bool:
        """A unit brings the uplink up when it has started, and takes it down as soon as it begins to stop."""
        if self._raised_by is None or self._raised_by in _RAISING_HOOKS:
            return self._raised_by is None or self._is_hooked
        systemd = self._host.systemd
        return self._raised_by in systemd.running and self._raised_by not in systemd.jobs

    def _run_hook(self, event: str) -> None:
        self._is_hooked = event in _RAISING_HOOKS
        self.update()


def _since(since_ms: int | None, now: int, *, holds: bool) -> int | None:
    """Return since when a condition holds, given the previous result."""
    if not holds:
        return None
    return now if since_ms is None else since_ms
