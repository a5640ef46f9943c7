"""The systems under test: how to configure, start and move each. The keys are the names in build/bench.json."""

from __future__ import annotations

from benchmarks.failover.systems.base import System
from benchmarks.failover.systems.heartbeat import Heartbeat
from benchmarks.failover.systems.keepalived import KeepalivedNewest, KeepalivedV2, KeepalivedV3
from benchmarks.failover.systems.ours import VyosCluster
from benchmarks.failover.systems.ucarp import Ucarp

SYSTEMS: dict[str, type[System]] = {
    s.name: s for s in (VyosCluster, KeepalivedV2, KeepalivedV3, KeepalivedNewest, Heartbeat, Ucarp)
}
