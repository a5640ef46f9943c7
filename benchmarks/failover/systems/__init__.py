"""The systems under test: how to configure, start and move each. The keys are the names in build/bench.json."""

from __future__ import annotations

from benchmarks.failover.systems.base import System
from benchmarks.failover.systems.heartbeat import Heartbeat
from benchmarks.failover.systems.keepalived import KeepalivedNewest, KeepalivedV3
from benchmarks.failover.systems.ours import VyosCluster

SYSTEMS: dict[str, type[System]] = {s.name: s for s in (VyosCluster, KeepalivedV3, KeepalivedNewest, Heartbeat)}
