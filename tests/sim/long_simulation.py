"""Run thousands of random scenarios until enough hours are simulated.

    python -m sim.long_simulation --hours 1000 [--seed 7] [--jobs 2]  print the counts; stop at the first failure
    python -m sim.long_simulation --replay FILE                       run a transcript again, and print its log

Set PYTHONPATH=tests.

SIGTERM stops the run early, and prints the counts so far. After 100 simulated hours, a run also fails if a kind of
fault happened less than a hundred times, or if a transition of the state table never happened.
"""

from __future__ import annotations

import argparse
import collections
import concurrent.futures
import dataclasses
import itertools
import pathlib
import random
import signal
import sys
import time
from collections.abc import Iterator, Sequence

from hack.state_table import ROWS
from sim import episode, shrink
from sim.checks import service
from sim.episode import Outcome
from sim.faults.kinds import KINDS
from sim.memo import shared_decoding
from sim.scenario import FORWARDING, GATEWAY, HOUR_MS, LAN, PINGS, QUORUM, READY, SERVED, WIDE, Scenario
from sim.witness import COUNTED
from vyos_api.runtime import env_settings

EACH_KIND_MIN = 100
FAULTS_PER_HOUR_MIN = 30
HOURS_PER_ANSWER = 10
"""Each event of the witness must happen at least once in this many hours."""
EVERY_RUNS = 20
FULL_HOURS = 100
"""Runs with at least this many hours must include every kind of fault and every row of the state table."""


@dataclasses.dataclass(slots=True)
class Total:
    """The sums of all runs."""

    simulated_ms: int = 0
    fast_ms: int = 0
    """The part of the time with keepalive intervals of 1 s or less."""
    runs: int = 0
    done: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    transitions: collections.Counter[tuple[str, str, str]] = dataclasses.field(default_factory=collections.Counter)
    facts: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    excuses: collections.Counter[tuple[str, str]] = dataclasses.field(default_factory=collections.Counter)
    armed: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)

    def add(self, outcome: Outcome) -> None:
        """Add the result of a run."""
        self.runs += 1
        self.simulated_ms += outcome.simulated_ms
        self.fast_ms += outcome.simulated_ms * (outcome.keepalive_ms <= 1_000)
        self.done += outcome.done
        self.transitions += outcome.transitions
        self.facts += outcome.facts
        self.excuses += outcome.excuses
        self.armed += outcome.armed

    @property
    def lacks_fast_hours(self) -> bool:
        """Whether less than half of the time had keepalive intervals of 1 s or less. A complete run then goes on."""
        return 2 * self.fast_ms < self.simulated_ms

    def missing(self) -> list[str]:
        """Return what a complete run must include and this one did not."""
        hours = self.simulated_ms / HOUR_MS
        shortfalls = [
            f"fault {k}: {self.done[k]} times, not {EACH_KIND_MIN}" for k in KINDS if self.done[k] < EACH_KIND_MIN
        ]
        rare = [what for what in COUNTED if self.facts[f"witness {what}"] < hours / HOURS_PER_ANSWER]
        shortfalls += [f"witness {what}: less than once in {HOURS_PER_ANSWER} hours" for what in rare]
        shortfalls += [
            f"transition never made: {row.text}" for row in ROWS if not row.count(self.transitions, self.facts)
        ]
        if self.done.total() < FAULTS_PER_HOUR_MIN * hours:
            shortfalls.append(
                f"{self.done.total()} faults in {hours:.0f} hours: fewer than {FAULTS_PER_HOUR_MIN} an hour"
            )
        if self.lacks_fast_hours:
            shortfalls.append(f"only {self.fast_ms / HOUR_MS:.1f} of {hours:.1f} hours at keepalives of 1 s or less")
        return shortfalls

    def print(self, seconds: float) -> None:
        """Print the counts."""
        hours = self.simulated_ms / HOUR_MS
        print(
            f"\n{hours:.1f} hours simulated in {self.runs} runs and {seconds:.0f} s "
            f"({60 * hours / max(seconds, 1):.1f} hours a minute); {self.fast_ms / HOUR_MS:.1f} of them at keepalives "
            f"of 1 s or less; {self.done.total()} faults"
        )
        for name in sorted(KINDS):
            print(f"  fault {name:<18} {self.done[name]:>8}")
        for what in COUNTED:
            print(f"  witness {what:<26} {self.facts[f'witness {what}']:>8}")
        print(f"  asked the LAN for new addresses    {self.facts['asked the LAN']:>8}")
        for verdict in ("not ready", "ready, and taken over"):
            print(f"  FailoverReady: {verdict:<21} {self.facts[verdict]:>6}")
        for verdict in service.VERDICTS:
            print(f"  {self.facts[verdict]:>8}  clients: {verdict}")
        for row in ROWS:
            print(f"  {row.count(self.transitions, self.facts):>8}  {row.text}")
        print("\nexcuses and waits that were used")
        for (invariant, cause), count in sorted(self.excuses.items()):
            print(f"  {invariant:<14} {cause:<40} {count:>8}")
        claims = self.armed["claims"]
        print(f"\nof {claims} claims, the share for which an invariant was armed")
        for invariant in sorted(self.armed.keys() - {"claims"}):
            print(f"  {invariant:<28} {self.armed[invariant] / claims:>6.1%}")


def seeds(seed: str) -> Iterator[str]:
    """Yield seeds. Two of three scenarios, and about half of the time, have keepalive intervals of 1 s or less.

    After every second scenario, there is an additional one whose members vote, and after every sixth, one with
    strangers on the LAN, two of gateways, two with forwarding checks, and three with a fast
    takeover. One of three is followed by one with many LANs. Three short ones after each judge FailoverReady, and four
    the service of clients. The seeds of the other scenarios do not depend on these.
    """
    for index in itertools.count():
        yield f"{seed}/{index}/{'any' if index % 3 == 0 else 'fast'}"
        yield from (f"{seed}/{index}{READY}{rest}any" for rest in ("", QUORUM[1:], QUORUM[1:] + GATEWAY[1:]))
        yield from (f"{seed}/{index}{SERVED}{number}" for number in range(4))
        if index % 3 == 1:
            yield f"{seed}/{index}{WIDE}{QUORUM[1:] * (index % 6 == 4)}any"
        if index % 2:
            yield f"{seed}/{index}{QUORUM}{'any' if index % 3 == 0 else 'fast'}"
        if index % 6 == 0:
            yield from (f"{seed}/{index}{PINGS}{rest}" for rest in ("any", "fast", f"{GATEWAY[1:]}fast"))
        if index % 6 == 2:
            yield f"{seed}/{index}{FORWARDING}{QUORUM[1:] * (index % 12 == 8)}any"
            yield f"{seed}/{index}{FORWARDING}{GATEWAY[1:]}fast"
        if index % 6 == 5:
            yield f"{seed}/{index}{LAN}{'any' if index % 12 == 5 else 'fast'}"
            yield f"{seed}/{index}{GATEWAY}any"
            yield f"{seed}/{index}{GATEWAY}{QUORUM[1:] * (index % 12 == 5)}fast"


def run(seed: str) -> Outcome:
    """Run one scenario, possibly in a separate process."""
    scenario = Scenario.drawn(seed)
    with shared_decoding():
        return episode.play(scenario, until_ms=scenario.length_ms)


def main(argv: Sequence[str]) -> int:
    """Run the command, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="sim.long_simulation", description=__doc__.splitlines()[0] if __doc__ else None
    )
    parser.add_argument("--hours", type=float, default=1.0, help="simulated hours")
    parser.add_argument("--seed", default=str(random.randrange(10**9)), help="default: a random one")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    parser.add_argument("--replay", type=pathlib.Path, help="run this transcript again")
    parser.add_argument("--out", type=pathlib.Path, default=pathlib.Path(), help="folder for transcripts of failures")
    args = parser.parse_args(argv)
    if args.replay is not None:
        return replay(args.replay)
    total, begun = Total(), time.monotonic()
    ended: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, frame: ended.append(number))
    print(f"seed {args.seed}, {args.hours:g} hours", flush=True)
    with concurrent.futures.ProcessPoolExecutor(max_workers=args.jobs) as pool:
        source = seeds(args.seed)
        running = {pool.submit(run, next(source)) for _ in range(2 * args.jobs)}
        while running:
            done, running = concurrent.futures.wait(running, return_when=concurrent.futures.FIRST_COMPLETED)
            for future in done:
                outcome = future.result()
                total.add(outcome)
                if outcome.broken is not None:
                    pool.shutdown(cancel_futures=True)
                    return failed(outcome, args.out)
                if total.simulated_ms < args.hours * HOUR_MS and not ended:
                    running.add(pool.submit(run, next(source)))
                elif total.lacks_fast_hours and args.hours >= FULL_HOURS and not ended:
                    running.add(pool.submit(run, next(seed for seed in source if seed.endswith("fast"))))
                if total.runs % EVERY_RUNS == 0:
                    print(f"  {total.simulated_ms / HOUR_MS:.0f} h, {total.done.total()} faults", flush=True)
    total.print(time.monotonic() - begun)
    missing = total.missing() if total.simulated_ms >= FULL_HOURS * HOUR_MS else []
    print("\n".join(missing) or "no invariant broken")
    return 1 if missing else 0


def failed(outcome: Outcome, folder: pathlib.Path) -> int:
    """Print the seed and a shortened transcript that reproduces the failure. Return the exit code."""
    print(
        f"\nscenario {outcome.seed} is broken after {outcome.simulated_ms} ms: {outcome.broken}\n\nshortening ...",
        flush=True,
    )
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(1))
    with shared_decoding():
        short = shrink.shrink(Scenario.drawn(outcome.seed), outcome.bursts)
    path = folder / f"failed-{outcome.seed.replace('/', '-')}.txt"
    comment = "".join(f"# {line}\n" for line in str(short.broken).splitlines())
    path.write_text(comment + episode.write(short.seed, short.bursts))
    print(f"{path.read_text()}\nrun it again: PYTHONPATH=tests {sys.executable} -m sim.long_simulation --replay {path}")
    return 1


def replay(path: pathlib.Path) -> int:
    """Run a transcript, print its log, and return the exit code."""
    scenario, bursts = episode.read(path.read_text())
    outcome = episode.play(scenario, bursts)
    print("\n".join(outcome.log))
    print(outcome.broken or "no invariant broken")
    return 1 if outcome.broken is not None else 0


if __name__ == "__main__":
    with env_settings.quiet_broken_pipe():
        sys.exit(main(sys.argv[1:]))
