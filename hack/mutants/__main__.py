"""Run the mutants: apply each one to a copy of the project, and run the test that must fail.

    python -m hack.mutants [--only NAME] [--check] [--jobs N]

The exit code is 1 if a mutant's test passes, if a mutant no longer applies to the code, if there are fewer than 30
mutants or fewer than 20 that a simulator test detects, or if a test already fails without a mutant.
"""

from __future__ import annotations

import argparse
import concurrent.futures
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence

from hack.mutants import undefined_names
from hack.mutants.connections import CONNECTIONS
from hack.mutants.fast_takeover import FAST_TAKEOVER
from hack.mutants.first_use import FIRST_USE
from hack.mutants.frame import FRAME
from hack.mutants.guardian import GUARDIAN
from hack.mutants.kinds import ROOT, SOURCES, BrokenPromise, Mutant
from hack.mutants.lease import LEASE
from hack.mutants.membership import MEMBERSHIP
from hack.mutants.moves import MOVES
from hack.mutants.ports import PORTS
from hack.mutants.promises_daemon import DAEMON_PROMISES
from hack.mutants.promises_host import HOST_PROMISES
from hack.mutants.promises_keys import KEY_PROMISES
from hack.mutants.promises_kubernetes import KUBERNETES_PROMISES
from hack.mutants.quorum import QUORUM
from hack.mutants.skew import SKEW

NOT_COPIED = shutil.ignore_patterns(".git", ".venv", ".*_cache", ".hypothesis", "__pycache__", "build", "dist")
KEPT_MIN, SIMULATED_MIN = 30, 20
LIMIT_S = 300
"""For each mutant's test. A mutant may cause an endless loop."""
MUTANTS: tuple[Mutant | BrokenPromise, ...] = (
    *FRAME,
    *LEASE,
    *MEMBERSHIP,
    *MOVES,
    *SKEW,
    *QUORUM,
    *FIRST_USE,
    *GUARDIAN,
    *CONNECTIONS,
    *FAST_TAKEOVER,
    *PORTS,
    *DAEMON_PROMISES,
    *HOST_PROMISES,
    *KUBERNETES_PROMISES,
    *KEY_PROMISES,
)


def main(argv: Sequence[str]) -> int:
    """Run the mutants that the arguments select, and return the exit code."""
    parser = argparse.ArgumentParser(prog="mutants", description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--only", default="", help="run only mutants whose name contains this text")
    parser.add_argument("--check", action="store_true", help="check only whether the mutants apply to the code")
    parser.add_argument("--jobs", type=int, default=1, help="number of parallel test processes")
    args = parser.parse_args(argv)
    chosen = [m for m in MUTANTS if args.only in m.name]
    stale = [text for m in chosen if (text := _stale(m)) is not None]
    print("\n".join(stale) if stale else f"{len(chosen)} mutants apply")
    if args.check or stale:
        return 1 if stale else 0
    if not _healthy(chosen):
        return 1
    begun = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(args.jobs) as pool:
        alive = [m for m, dead in zip(chosen, pool.map(_is_detected, chosen), strict=True) if not dead]
    simulated = sum(m.killer.startswith("sim/") for m in chosen)
    print(f"\n{len(chosen) - len(alive)} of {len(chosen)} mutants detected, {simulated} by simulator tests, "
          f"in {time.monotonic() - begun:.0f} s")  # fmt: skip
    few = not args.only and (len(chosen) < KEPT_MIN or simulated < SIMULATED_MIN)
    return 1 if alive or few else 0


def _stale(mutant: Mutant | BrokenPromise) -> str | None:
    try:
        path, mutated = mutant.apply()
    except LookupError as error:
        return f"{error}: adapt the mutant to the code, or delete it if the safeguard was removed"
    if path.endswith(".py") and (names := undefined_names.find((ROOT / path).read_text(), mutated)):
        return f"{mutant.name}: nothing defines {', '.join(names)}: use the present names in the mutant's `new`"
    return None


def _healthy(mutants: Sequence[Mutant | BrokenPromise]) -> bool:
    killers = sorted({m.killer for m in mutants})
    done = _pytest(killers, ROOT)
    if done.returncode:
        print(f"without any mutant:\n{done.stdout[-4000:]}\nthe tests must pass without a mutant")
    return done.returncode == 0


def _is_detected(mutant: Mutant | BrokenPromise) -> bool:
    """Run one mutant, print its result, and return whether its test failed."""
    with tempfile.TemporaryDirectory(prefix="mutant-") as scratch:
        project = pathlib.Path(scratch)
        shutil.copytree(ROOT, project, symlinks=True, ignore=NOT_COPIED, dirs_exist_ok=True)
        path, text = mutant.apply()
        (project / path).write_text(text)
        try:
            done = _pytest([mutant.killer], project)
            # Exit code 1 means that tests failed. Any other code, such as for a usage error, does not count.
            dead, how = done.returncode == 1, _first_failure(done.stdout)
        except subprocess.TimeoutExpired:
            dead, how = True, f"did not end within {LIMIT_S} s"
    print(
        f"{'detected' if dead else 'MISSED  '} {mutant.name:<32} {mutant.defence}\n{'':41} {mutant.killer}: {how}",
        flush=True,
    )
    return dead


def _pytest(killers: Sequence[str], project: pathlib.Path) -> subprocess.CompletedProcess[str]:
    files, names = zip(*(killer.split("::") for killer in killers), strict=True)
    chosen = [*(f"tests/{f}" for f in dict.fromkeys(files)), "-k", " or ".join(dict.fromkeys(names))]
    # Only the message is needed. For a traceback, pytest parses the sources, which can crash CPython 3.11 (gh-106905).
    command = [sys.executable, "-m", "pytest", "-x", "-q", "--tb=line", "-p", "no:cacheprovider", *chosen]
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(str(project / source) for source in SOURCES)}
    limit_s = LIMIT_S * len(killers)
    return subprocess.run(command, cwd=project, env=env, capture_output=True, text=True, timeout=limit_s, check=False)


def _first_failure(output: str) -> str:
    match = re.search(r"^E +(\S.*)$", output, re.MULTILINE)
    return match.group(1)[:100] if match else "no failure"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
