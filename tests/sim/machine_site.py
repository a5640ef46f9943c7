"""A simulated site with the faults of machines and firewalls, which testbed/matrix/smallest/rows.py explains."""

from __future__ import annotations

from sim.build import SHARED, group
from sim.cluster import reconfigure
from sim.site import SimulatedSite
from testbed.matrix.faults import PAIR, Fault
from vyos_api.agent.node_config import Address

SHUTDOWN_S = 1
"""The time from the daemon's SIGTERM until a machine that shuts down has no network."""
_OTHER_GROUP = group("other", PAIR, address=Address("192.168.0.99", 24, "eth0"))
_FIREWALLS = ("no-heartbeats", "no-ip", "no-ip-in")


class MachineSite(SimulatedSite):
    """Each fault has its own end."""

    def cause(self, fault: Fault) -> None:
        world = self.world
        world.note("site", str(fault))
        host = world.hosts.get(fault.part)
        match fault.kind if host else None:
            case "off":
                host.power_off()
            case "killed" | "hung":
                host.shut_down()
            case "crashed":
                host.kill()
            case "frozen":
                host.freeze()
            case "stopped":
                host.terminate()
            case "shut-down":
                host.terminate()
                self.wait(SHUTDOWN_S)
                host.power_off()
            case "check-fails":
                host.check("g", "web", passes=False)
            case "edited":
                reconfigure(world, host.name, groups=(*host.config.groups, _OTHER_GROUP))
        self._faults.append(fault)
        self._wire()

    def end(self, fault: Fault) -> None:
        self.world.note("site", f"{fault} ends")
        super().end(fault)
        host = self.world.hosts.get(fault.part)
        match fault.kind if host else None:
            case "off" | "killed" | "hung" | "crashed" | "stopped" | "shut-down":
                host.start()
            case "frozen":
                host.thaw()
            case "check-fails":
                host.check("g", "web", passes=True)

    def _wire(self) -> None:
        super()._wire()
        network = self.world.network
        network.dropping_heartbeats = {name for name in PAIR if self._has(name, *_FIREWALLS)}
        network.dropping_icmp = {name for name in PAIR if self._has(name, "no-ip", "no-ip-in")}
        network.refusing_heartbeats = {name for name in PAIR if self._has(name, "no-ip")}
        self.world.strangers = {SHARED} if self._has("lan", "proxy") else set()

    def _without_carrier(self, fault: Fault) -> list[tuple[str, str]]:
        if fault.part in PAIR and fault.kind in ("off", "shut-down"):
            return [(fault.part, "eth0"), (fault.part, "eth1")]
        return super()._without_carrier(fault)

    def _has(self, part: str, *kinds: str) -> bool:
        return any(fault.part == part and fault.kind in kinds for fault in self._faults)
