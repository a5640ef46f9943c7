"""Run the same scenarios with the product of the working tree and of another commit, and print those that got worse.

Both sides use the working tree's simulator. The exit code is 1 if a scenario is worse, or cannot be compared.
"""

from __future__ import annotations

import argparse
import collections
import random
import sys
from collections.abc import Sequence

import msgspec

from sim import versions
from sim.compare import scenarios
from sim.compare.result import TITLES, Result
from testbed import commits
from testbed.paths import REPO
from testbed.shell import TestbedError

JUDGE = "sim.compare.judge"
COLUMNS = {"lost_s": "lost s", "green_s": "green s", "owner_green_s": "owner green s", "broken": "broken"}
"""The figures that are also added up for each set-up."""


def _print_by_setup(pairs: Sequence[tuple[Result, Result]]) -> None:
    by_setup = collections.defaultdict(list)
    for before, after in pairs:
        by_setup[scenarios.draw(after.number).setup_name].append((before, after))
    print(f"{'base -> here':18}{'scenarios':>10}", *(f"{title:>17}" for title in COLUMNS.values()))
    for name, counted in sorted(by_setup.items()):
        changes = ("{:,.0f} -> {:,.0f}".format(*_totals(counted, field)) for field in COLUMNS)
        print(f"{name:18}{len(counted):10}", *(f"{change:>17}" for change in changes))
    print()


def _totals(pairs: Sequence[tuple[Result, Result]], field: str) -> tuple[float, float]:
    return sum(getattr(before, field) for before, _ in pairs), sum(getattr(after, field) for _, after in pairs)


def report(commit: str, old: Sequence[Result], new: Sequence[Result]) -> bool:
    """Print the scenarios that are worse, and then the totals. Returns whether one is, or is not compared."""
    pairs = list(zip(old, new, strict=True))
    worse = [(before, after) for before, after in pairs if after.worse_in(before)]
    for before, after in worse:
        print(f"worse in {', '.join(after.worse_in(before))}: {scenarios.draw(after.number)}")
        print(f"  base: {before}\n  here: {after}\n  make compare BASE={commit} SHOW={after.number}\n")

    complete = [(before, after) for before, after in pairs if not (before.error or after.error)]
    _print_by_setup(complete)
    uncordoned = [(before, after) for before, after in complete if not scenarios.draw(after.number).has_cordon]
    rows = [(title, field, complete) for field, title in TITLES.items()]
    rows.append(("  of these, in scenarios without a cordon", "moves", uncordoned))
    print(f"{'':60}{commit:>10}{'here':>10}")
    for title, field, counted in rows:
        base_total, total = _totals(counted, field)
        print(f"{title:60}{base_total:10,.0f}{total:10,.0f}")

    better = [after for before, after in complete if before.worse_in(after) and not after.worse_in(before)]
    different = [after for before, after in pairs if before != after]
    print(f"\n{len(pairs)} scenarios: {len(different)} differ, {len(better)} are better, {len(worse)} are worse")
    failed = [before for before in old if before.error]
    if failed:
        print(f"{len(failed)} are not compared, because the base fails, as in {failed[0].number}: {failed[0].error}")
    return bool(worse or failed)


def main() -> int:
    parser = argparse.ArgumentParser(prog="make compare", description=__doc__)
    parser.add_argument("--base", default=commits.LAST_RELEASE, help="the other commit")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="the number of the first scenario")
    parser.add_argument("--count", type=int, default=500)
    parser.add_argument("--show", type=int, help="print both timelines of the scenario with this number")
    options = parser.parse_args()
    if options.count < 1:
        parser.error("COUNT must be 1 or more")

    commit = versions.short_hash(options.base)
    if options.show is not None:
        print(scenarios.draw(options.show))
        print(f"\n== {commit}\n{versions.run_at(JUDGE, commit, options.show)}")
        print(f"== here\n{versions.run(JUDGE, REPO, options.show)}", end="")
        return 0
    print(f"make compare BASE={commit} SEED={options.seed} COUNT={options.count}\n", flush=True)
    old = versions.run_at(JUDGE, commit, options.seed, options.count)
    new = versions.run(JUDGE, REPO, options.seed, options.count)
    decoder = msgspec.json.Decoder(Result)
    return int(report(commit, decoder.decode_lines(old), decoder.decode_lines(new)))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except TestbedError as error:
        sys.exit(f"compare: {error}")
