"""Search for failures with new seeds until the time is up: `make explore MINUTES=60`.

`make test` runs fixed seeds only. Every failure found here becomes a fixed case: an `@example`, a schedule in
tests/sim, or a row of a table. The output has the result of each search, and the command that repeats it. The exit code
is 1 if there was a failure.
"""

from __future__ import annotations

import argparse
import random
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
SIM_HOURS = 10
FUZZ_INPUTS = 1_000_000
LAST_LINES = 60
"""How much of a failed search's output is printed."""
COMPLETED, CUT_OFF, FAILED = "no failure", "cut off by the time limit, with no failure so far", "FAILED"


def searches(seed: int, jobs: int, markers: str) -> Iterator[str]:
    """Yield the command of each kind of search in turn. Each round uses the next seed."""
    python = "PYTHONPATH=tests .venv/bin/python -m"
    pytest = f"{python} pytest -q -x -n {jobs} -m {shlex.quote(markers)}"
    tests = sorted((ROOT / "tests").rglob("test_*.py"))
    properties = [str(path.relative_to(ROOT)) for path in tests if "from hypothesis import" in path.read_text()]
    while True:
        yield f"{python} sim.long_simulation --hours {SIM_HOURS} --seed explore-{seed} --jobs {jobs} --out build"
        # Ten times as many examples would exceed the time limit of a test
        yield f"HYPOTHESIS_PROFILE=explore {pytest} --timeout=0 --hypothesis-seed={seed} {' '.join(properties)}"
        yield f"{python} fuzz.fuzzer --inputs {FUZZ_INPUTS} --seed {seed}"
        yield f"{pytest} -p randomly --randomly-seed={seed}"
        seed += 1


def run(command: str, limit_s: float) -> tuple[str, str]:
    """Run a command for `limit_s` at most. Return the result and the output."""
    with tempfile.TemporaryFile("w+") as output:
        process = subprocess.Popen(
            ["bash", "-c", f"exec env {command}"], cwd=ROOT, stdout=output, stderr=subprocess.STDOUT
        )
        result = COMPLETED
        try:
            process.wait(limit_s)
        except subprocess.TimeoutExpired:
            result = CUT_OFF
        finally:
            process.terminate()
            code = process.wait()
        output.seek(0)
        return (result if code in (0, -signal.SIGTERM) else FAILED), output.read()


def main(argv: Sequence[str]) -> int:
    """Run the searches, and return the exit code."""
    parser = argparse.ArgumentParser(prog="explore", description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--minutes", type=float, required=True)
    parser.add_argument("--jobs", type=int, required=True, help="processes for each search")
    parser.add_argument("--markers", required=True, help="pytest's expression for the tests to run")
    options = parser.parse_args(argv)
    (ROOT / "build").mkdir(exist_ok=True)
    end_s = time.monotonic() + 60 * options.minutes
    failures = 0
    for command in searches(random.SystemRandom().randrange(2**31), options.jobs, options.markers):
        left_s = end_s - time.monotonic()
        if left_s <= 0:
            break
        print(command, flush=True)
        result, output = run(command, left_s)
        if result == FAILED:
            failures += 1
            print("\n".join(output.splitlines()[-LAST_LINES:]))
        print(f"  {result}", flush=True)
    print(f"{failures} searches failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
