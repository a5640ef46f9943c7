"""The rounds of `make chaos` that judge FailoverReady by a failover.

If it has been True for 30 s since the last fault, and the owner dies, a standby must get every address of the spec.
"""

from __future__ import annotations

import collections
import random
import tempfile
import time
from pathlib import Path

from testbed.lan.mistakes import REPORT_S
from testbed.lan.readiness import FAULTS, LatentFault, with_fault
from testbed.lan.waiting import wait

TAKEOVER_S = 10


def play(seed: str, end_s: float, drawn: collections.Counter[str]) -> bool:
    """Try each fault on a new cluster until the monotonic time `end_s`. Returns whether none has failed."""
    print(f"chaos: round {seed}: FailoverReady", flush=True)
    for name in random.Random(seed).sample([*FAULTS], len(FAULTS)):
        if time.monotonic() < end_s:
            drawn[f"FailoverReady: {name}"] += 1
            try:
                print(f"{time.strftime('%T')} {name}: {_try(FAULTS[name])}", flush=True)
            except AssertionError as error:
                print(f"chaos: FAILED: {name}: {error}")
                return False
    return True


def _try(fault: LatentFault) -> str:
    with tempfile.TemporaryDirectory() as directory, with_fault(Path(directory), fault) as (routers, status):
        if not status.stays("True", REPORT_S) and (status.stays("False", 5) or not status.stays("True", REPORT_S)):
            return "not ready"
        owner = next(router for router in routers.routers if router.process and router.state() == "Owner")
        routers.power_off(owner)
        wait(
            lambda: all(names - {owner.name} for names in routers.holders()), "a takeover of all addresses", TAKEOVER_S
        )
        return "ready, and taken over"
