"""keepalived with VRRP version 3 and preemption, configured for the shortest outages.

With a second link, VRRP runs on that and tracks the first, so that the loss of the first link's carrier is noticed at
once. (With two instances in a sync group, the backup waits as long as with one link.)
"""

from __future__ import annotations

import shlex
from typing import ClassVar

from benchmarks.failover.cage import Cage
from benchmarks.failover.lan import LINKS, NODES
from benchmarks.failover.systems import newest_keepalived
from benchmarks.failover.systems.base import System
from testbed.keepalived import PRIORITIES, block, global_defs

ROUTER_ID = 51


class KeepalivedV3(System):
    """VRRP version 3: intervals down to 10 ms, without authentication."""

    name = "keepalived-v3"
    packages: ClassVar[tuple[str, ...]] = ("keepalived",)
    published = ("keepalived.conf",)
    second_link = True
    rest_partition_ms = 5_500
    """keepalived repeats its gratuitous ARP 5 s after a takeover (garp_master_delay), which would hide an outage."""

    @property
    def dead_ms(self) -> float:
        """Return three advertisement intervals plus the backup's skew time (RFC 5798, 6.1)."""
        return (3 + (256 - PRIORITIES["r2"]) / 256) * self.setting.keepalive_ms

    def setup(self, node: str) -> str:
        lines = [*global_defs(), "# A 1 in this file causes a planned move, without a reload."]
        lines += block("track_file standby", [f"file {self.put(node, 'standby', '0')}", "weight -2"])
        for number, address in enumerate(self.addresses):
            lines += block(f"vrrp_instance V{number}", self._instance(ROUTER_ID + number, PRIORITIES[node], address))
        self.put(node, "keepalived.conf", "\n".join(lines) + "\n")
        return ""

    def program(self) -> str:
        return "keepalived"

    def command(self, node: str) -> str:
        config = self.directory(node) / "keepalived.conf"
        return f"exec {self.program()} -n -P -l -f {config} -p /run/k.pid -r /run/v.pid"

    def main(self, cage: Cage) -> int:
        return cage.named(b"keepalived")

    def switch(self, cage: Cage) -> None:
        self.put(NODES[0], "standby", "1")

    def switch_back(self, cage: Cage) -> None:
        self.put(NODES[0], "standby", "0")

    def _instance(self, router: int, priority: int, address: str) -> list[str]:
        interface = LINKS[self.links - 1]
        return [
            "state BACKUP",
            f"interface {interface}",
            f"virtual_router_id {router}",
            f"priority {priority}",
            f"advert_int {self.setting.keepalive_ms / 1000:g}",
            *block("virtual_ipaddress", [f"{address}/24 dev eth0"]),
            *block("track_file", ["standby"]),
            *block("track_interface", [] if interface == "eth0" else ["eth0"]),
        ]


class KeepalivedNewest(KeepalivedV3):
    """VRRP version 3 with the newest release of which Debian has the source."""

    name = newest_keepalived.NAME
    packages = newest_keepalived.PACKAGES

    @classmethod
    def build(cls) -> str:
        return newest_keepalived.build()

    def program(self) -> str:
        return shlex.quote(str(newest_keepalived.program()))
