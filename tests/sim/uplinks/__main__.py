"""Search random scenarios for a broken promise (`judge`), with the working tree's product and, to compare, another.

The exit code is 1 if the working tree breaks the promise.
"""

from __future__ import annotations

import argparse
import random
import sys
from collections.abc import Sequence

import msgspec

from sim import versions
from sim.uplinks import scenarios
from sim.uplinks.judge import Result
from testbed.paths import REPO
from testbed.shell import TestbedError

JUDGE = "sim.uplinks.judge"
WORST = 5


def _print_totals(product: str, results: Sequence[Result]) -> None:
    for members in ("ab", "abc"):
        counted = [result for result in results if scenarios.draw(result.number).setup.members == members]
        print(
            f"{product}, {len(members)} routers: {len(counted)} scenarios,",
            f"{sum(bool(result.breaches) for result in counted)} break the promise,",
            f"{sum(result.ends_offline for result in counted)} end offline,",
            f"{sum(result.offline_s for result in counted):,} s offline,",
            f"{sum(result.moves for result in counted):,} moves",
        )


def _print_worst(old: Sequence[Result], new: Sequence[Result]) -> None:
    pairs = sorted(zip(old, new, strict=True), key=lambda pair: pair[0].offline_s - pair[1].offline_s)
    for before, after in pairs[:WORST]:
        if after.offline_s > before.offline_s:
            print(f"{after.number} is worse, {before.offline_s} -> {after.offline_s} s: {scenarios.draw(after.number)}")


def main() -> int:
    parser = argparse.ArgumentParser(prog="make sim-uplinks", description=__doc__)
    parser.add_argument("--base", help="a commit to compare with")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the number of the first scenario")
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--show", type=int, help="print the timeline of the scenario with this number")
    options = parser.parse_args()
    commit = options.base and versions.short_hash(options.base)
    if options.show is not None:
        print(scenarios.draw(options.show))
        if commit:
            print(f"\n== {commit}\n{versions.run_at(JUDGE, commit, options.show)}")
        print(f"== here\n{versions.run(JUDGE, REPO, options.show)}", end="")
        return 0

    print(f"make sim-uplinks SEED={options.seed} COUNT={options.count}\n", flush=True)
    decoder = msgspec.json.Decoder(Result)
    new = decoder.decode_lines(versions.run(JUDGE, REPO, options.seed, options.count))
    broken = [result for result in new if result.breaches]
    for result in broken:
        print(f"{', '.join(result.breaches)}: {scenarios.draw(result.number)}")
        print(f"  make sim-uplinks SHOW={result.number}\n")
    if commit:
        old = decoder.decode_lines(versions.run_at(JUDGE, commit, options.seed, options.count))
        _print_worst(old, new)
        _print_totals(commit, old)
    _print_totals("here", new)
    return int(bool(broken))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except TestbedError as error:
        sys.exit(f"sim-uplinks: {error}")
