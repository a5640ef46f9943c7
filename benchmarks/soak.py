"""`make soak`: runs pairs of our daemon at rest, and then on busy CPUs. Fails if a group moves or memory grows."""

from __future__ import annotations

import argparse
import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks import cost, machine
from benchmarks.failover import cage
from benchmarks.failover.lan import NODES, PREFIX, lan
from benchmarks.failover.probe import Prober
from benchmarks.failover.session import session
from testbed.shell import exit_code, progress

SYSTEM, SETTINGS, GROUPS = "vyoscluster", ("A", "B"), 10
SAMPLE_S = 10.0
GROWTH_MAX_KIB = 512
"""Between the medians of the first and the last tenth of the samples. In 30 minutes at setting B, this is 30 bytes for
each heartbeat, which is less than an object needs."""


def main() -> int:
    """Run both phases and return the exit code."""
    parser = argparse.ArgumentParser(prog="soak", description=__doc__, allow_abbrev=False)
    parser.add_argument("--rest-minutes", type=float, required=True)
    parser.add_argument("--load-minutes", type=float, required=True)
    options = parser.parse_args()

    def run() -> int:
        machine.prepare([SYSTEM])
        phases = (("at rest", options.rest_minutes, 0), ("with busy CPUs", options.load_minutes, os.cpu_count() or 1))
        passed = [_phase(name, minutes, busy) for name, minutes, busy in phases if minutes > 0]
        return 0 if all(passed) else 1

    return exit_code("soak", run, "interrupted")


def _phase(name: str, minutes: float, busy_cpus: int) -> bool:
    """Print a line for each daemon, and return True if all have passed."""
    progress(f"{minutes:g} minutes {name}")
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=f"{PREFIX}-")))
        watchers = {}
        daemons: dict[tuple[str, str], list[int]] = {}
        for setting in SETTINGS:
            network = stack.enter_context(lan())
            prober = stack.enter_context(contextlib.closing(Prober(network.places["c"])))
            pair = stack.enter_context(session(network, prober, directory / setting, SYSTEM, setting, groups=GROUPS))
            pair.steady()
            watchers[setting] = network.watcher
            network.watcher.counts = dict.fromkeys(NODES, 0)
            daemons |= {(setting, node): pair.pids(node) for node in NODES}
        for _ in range(busy_cpus):
            busy = subprocess.Popen([sys.executable, "-c", "while True: pass"], preexec_fn=cage.die_with_parent)
            stack.callback(busy.wait)
            stack.callback(busy.kill)
        samples, end_s = [], time.monotonic() + minutes * 60
        while time.monotonic() < end_s:
            time.sleep(SAMPLE_S)
            samples.append({key: cost.memory_kib(pids) for key, pids in daemons.items()})
        tenth, passed = max(1, len(samples) // 10), True
        for (setting, node), pids in daemons.items():
            used = [sample[setting, node] for sample in samples]
            first, last = statistics.median(used[:tenth]), statistics.median(used[-tenth:])
            changes = watchers[setting].counts[node]
            checks = {
                f"an address was added or removed {changes} times": changes > 0,
                "its memory grew": last - first > GROWTH_MAX_KIB,
                "a process ended": not all(cost.memory_kib([pid]) for pid in pids),
            }
            problems = "; ".join(text for text, failed in checks.items() if failed)
            result = f"FAILED: {problems}" if problems else "passed"
            print(f"{name}, setting {setting}, {node}: {first / 1024:.1f} to {last / 1024:.1f} MiB, {result}")
            passed &= not problems
    return passed


if __name__ == "__main__":
    sys.exit(main())
