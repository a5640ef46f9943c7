"""`make test` and `make test-all`: run the named phases that this machine allows, and say what was left out, and why.

The Makefile defines the phases. They run one after another, because a daemon that waits for a processor loses its
addresses. With CI=true, a phase that cannot run is a failure.
"""

from __future__ import annotations

import collections
import dataclasses
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree

from testbed import requirements
from testbed.paths import HERE, REPO
from testbed.programs import bins, packages
from testbed.shell import TestbedError, end_with_parent, exit_code

_SKIP = "skipped[@type='pytest.skip']"
"""The element of a skipped test in a JUnit report. An expected failure has another type."""


@dataclasses.dataclass(frozen=True)
class Phase:
    """What a phase needs."""

    lacks: Callable[[], str | None] = lambda: None
    has_namespaces: bool = False
    """Some of its tests create network namespaces. Without root, it runs in the sandbox, if there is one."""


def _lacks_routers() -> str | None:
    return requirements.lacks_sandbox() or requirements.lacks_programs("nft", "ping")


PHASES = {
    "check": Phase(),
    "slow": Phase(),
    "apiserver": Phase(requirements.lacks_api_server, has_namespaces=True),
    "netns": Phase(_lacks_routers, has_namespaces=True),
    "e2e": Phase(requirements.lacks_testbed),
    "programs": Phase(_lacks_routers, has_namespaces=True),
}
PHASES |= {f"{name}-extended": PHASES[name] for name in ("apiserver", "netns", "e2e")}


def run(names: list[str]) -> int:
    """Run phases, and return 0 if at least one has run and none has failed."""
    if unknown := set(names) - set(PHASES):
        raise TestbedError(f"PHASES: {', '.join(unknown)} is not valid; choose from {', '.join(PHASES)}")
    began_s = time.monotonic()
    if packages.can_install():  # first, because a phase may lack only these
        packages.install(packages.TEST)
    if any(not PHASES[name].lacks() for name in names):
        _install_kubernetes()
    is_ci = requirements.is_ci()
    verdicts, rows, left_out = [], [], []
    for name in names:
        start_s = time.monotonic()
        counts = ""
        if reason := PHASES[name].lacks():
            verdicts.append("FAILED" if is_ci else "left out")
            left_out.append(f"{name:18} all tests: {reason}{'; CI=true requires them' if is_ci else ''}")
        else:
            report = REPO / f"build/tests/{name}.xml"
            verdicts.append("passed" if _passes(name, report) else "FAILED")
            left_out += [f"{name:18} {count} skipped: {why}" for why, count in _skips(report).most_common()]
            counts = _counts(report)
        rows.append(f"{name:18} {time.monotonic() - start_s:5.0f} s  {verdicts[-1]}{counts}")
    print("=== phases", *rows, f"{'total':18} {time.monotonic() - began_s:5.0f} s", sep="\n")
    if left_out:
        print("=== left out", *left_out, sep="\n")
    return 0 if "passed" in verdicts and "FAILED" not in verdicts else 1


def _install_kubernetes() -> None:
    """Install Kubernetes if it can run. The sandbox has no network, so the tests cannot do that themselves."""
    if not requirements.lacks_api_server():
        for version in (os.environ.get(bins.CHOICE, ""), bins.OLDEST):
            if subprocess.call([sys.executable, HERE / "testbed", "bins"], env=os.environ | {bins.CHOICE: version}):
                raise TestbedError("Kubernetes could not be installed; `make check` does not need it")


def _passes(name: str, report: Path) -> bool:
    in_sandbox = PHASES[name].has_namespaces and requirements.lacks_root() and not requirements.lacks_sandbox()
    print(f"=== {name}{', in a user namespace' if in_sandbox else ''}", flush=True)
    report.unlink(missing_ok=True)
    command = ["make", "--no-print-directory", f"phase-{name}", f"REPORT={report.relative_to(REPO)}"]
    if in_sandbox:  # nothing in it outlives an interrupt
        return subprocess.call([*requirements.sandbox(), *command]) == 0
    with subprocess.Popen(command) as make:
        try:
            return make.wait() == 0
        finally:
            make.terminate()  # make passes this on to pytest, and waits for its cleanup
            make.wait()


def _counts(report: Path) -> str:
    """Return the counts of a JUnit report as an addition to the verdict, such as " (9 passed, 0 failed, 1 skipped)"."""
    if not report.exists():  # the phase has failed before pytest
        return ""
    outcomes: collections.Counter[str] = collections.Counter()
    for test in ElementTree.parse(report).iter("testcase"):
        if test.find("failure") is not None or test.find("error") is not None:
            outcomes["failed"] += 1
        elif test.find(_SKIP) is not None:
            outcomes["skipped"] += 1
        else:
            outcomes["passed"] += 1
    return f" ({outcomes['passed']} passed, {outcomes['failed']} failed, {outcomes['skipped']} skipped)"


def _skips(report: Path) -> collections.Counter[str]:
    """Return how many tests of a JUnit report were skipped, for each reason."""
    if not report.exists():  # the phase has failed before pytest
        return collections.Counter()
    skips = ElementTree.parse(report).iterfind(f".//{_SKIP}")
    return collections.Counter(skip.attrib["message"] for skip in skips)


if __name__ == "__main__":
    end_with_parent()
    sys.exit(exit_code("test", lambda: run(sys.argv[1:]), "interrupted"))
