"""keepalived with VRRP version 3 and preemption, configured for the shortest outages.

With a second link, VRRP runs on that and tracks the first, so that the loss of the first link's carrier is noticed at
once. (With two instances in a sync group, the backup waits as long as with one link.)
"""

from __future__ import annotations

import os
import shlex
import signal
from typing import ClassVar

from benchmarks.failover.cage import Cage
from benchmarks.failover.lan import LINKS, NODES
from benchmarks.failover.systems import newest_keepalived
from benchmarks.failover.systems.base import System

PRIORITIES = {"r1": 254, "r2": 253}
"""The highest ones, which have the shortest skew time."""
GIVEN_UP = 50
"""Priority of r1 for a planned move, which is below r2's. keepalived has no other command for this."""
ROUTER_ID = 51


class KeepalivedV3(System):
    """VRRP version 3: intervals down to 10 ms, without authentication."""

    name = "keepalived-v3"
    packages: ClassVar[tuple[str, ...]] = ("keepalived",)
    second_link = True
    rest_partition_ms = 5_500
    """keepalived repeats its gratuitous ARP 5 s after a takeover (garp_master_delay), which would hide an outage."""

    @property
    def dead_ms(self) -> float:
        """Return three advertisement intervals plus the backup's skew time (RFC 5798, 6.1)."""
        return (3 + (256 - PRIORITIES["r2"]) / 256) * self.setting.keepalive_ms

    def setup(self, node: str) -> str:
        self._write(node, PRIORITIES[node])
        return ""

    def program(self) -> str:
        return "keepalived"

    def command(self, node: str) -> str:
        config = self.directory(node) / "keepalived.conf"
        return f"exec {self.program()} -n -P -l -D -f {config} -p /run/k.pid -r /run/v.pid"

    def main(self, cage: Cage) -> int:
        return cage.named(b"keepalived")

    def switch(self, cage: Cage) -> None:
        self._write(NODES[0], GIVEN_UP)
        os.kill(self.main(cage), signal.SIGHUP)

    def switch_back(self, cage: Cage) -> None:
        self._write(NODES[0], PRIORITIES[NODES[0]])
        os.kill(self.main(cage), signal.SIGHUP)

    def _write(self, node: str, priority: int) -> None:
        names = [f"V{n}" for n in range(len(self.addresses))]
        blocks = [
            self._instance(name, ROUTER_ID + n, priority, address)
            for n, (name, address) in enumerate(zip(names, self.addresses, strict=True))
        ]
        # Without the last option, clients may keep the wrong MAC address for seconds after a partition.
        head = f"global_defs {{\n  router_id {node}\n  vrrp_version 3\n  vrrp_higher_prio_send_advert true\n}}\n"
        self.put(node, "keepalived.conf", head + "".join(blocks))

    def _instance(self, name: str, router: int, priority: int, address: str) -> str:
        interface = LINKS[self.links - 1]
        more = f"  virtual_ipaddress {{\n    {address}/24 dev eth0\n  }}\n"
        if interface != "eth0":
            more += "  track_interface {\n    eth0\n  }\n"
        return (
            f"vrrp_instance {name} {{\n  state BACKUP\n  interface {interface}\n  virtual_router_id {router}\n"
            f"  priority {priority}\n  advert_int {self.setting.keepalive_ms / 1000:g}\n{more}}}\n"
        )


class KeepalivedNewest(KeepalivedV3):
    """VRRP version 3 with the newest release of which Debian has the source."""

    name = newest_keepalived.NAME
    packages = newest_keepalived.PACKAGES

    @classmethod
    def build(cls) -> str:
        return newest_keepalived.build()

    def program(self) -> str:
        return shlex.quote(str(newest_keepalived.program()))
