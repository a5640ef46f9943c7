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

PRIORITIES = {"r1": 254, "r2": 253}
"""The highest ones, which have the shortest skew time."""
HEAD = """global_defs {{
  vrrp_version 3
  # Without this, clients may keep the wrong MAC address for seconds after a partition.
  vrrp_higher_prio_send_advert true
  # Real-time priority, which VyosCluster has by default.
  vrrp_rt_priority 2
  vrrp_rlimit_rttime 1000000
}}
# A 1 in this file causes a planned move, without a reload.
track_file standby {{
  file {standby}
  weight -2
}}
"""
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
        head = HEAD.format(standby=self.put(node, "standby", "0"))
        instances = (
            self._instance(f"V{number}", ROUTER_ID + number, PRIORITIES[node], address)
            for number, address in enumerate(self.addresses)
        )
        self.put(node, "keepalived.conf", head + "".join(instances))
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

    def _instance(self, name: str, router: int, priority: int, address: str) -> str:
        interface = LINKS[self.links - 1]
        more = f"  virtual_ipaddress {{\n    {address}/24 dev eth0\n  }}\n"
        more += "  track_file {\n    standby\n  }\n"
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
