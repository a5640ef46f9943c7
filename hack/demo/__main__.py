"""`make demo`: chooses the most real form that this machine allows, installs what that needs, and starts the tour.

This runs before .venv exists, so it uses only the standard library.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator

from testbed import requirements
from testbed.paths import REPO, cache
from testbed.shell import TestbedError, end_with_parent, exit_code, in_parallel, progress, run, step

FORMS = {"testbed": requirements.lacks_testbed, "kind": requirements.lacks_kind, "lab": requirements.lacks_lab}
"""The most real form comes first."""
SETUP = ("make", "--silent", ".venv/.product")
TOUR = (str(REPO / ".venv/bin/python"), "-m", "hack.demo.tour")
ALWAYS_WORKS = """What does work here:
  make check   runs the fast tests, with failovers in the simulator
  make test    adds the tests with real programs that this machine allows
  make setup   installs the command line, for `.venv/bin/vyos-cluster lint examples/gateway.yaml` and `convert`"""


def main() -> int:
    """Run the demo and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--on", help="the form; the default is the first that can run")
    parser.add_argument("--keep", default="0", help="1: end in a shell in the lab")
    arguments = parser.parse_args()
    end_with_parent()
    return exit_code("demo", lambda: _run(arguments.on, arguments.keep), "interrupted; everything was removed")


def _run(wanted: str | None, keep: str) -> int:
    if wanted not in (None, *FORMS):
        raise TestbedError(f"ON={wanted}: use one of {', '.join(FORMS)}, vm")
    if keep not in ("0", "1"):
        raise TestbedError(f"KEEP={keep}: use 1 or 0")
    if keep == "1" and wanted not in (None, "lab"):
        raise TestbedError("KEEP=1 needs ON=lab. To keep a cluster with kubelets, run `testbed/testbed up`")
    form = _choose("lab" if keep == "1" else wanted)
    if form != "lab":
        with step("install the Python packages in .venv"):
            run(*SETUP)
        os.execv(TOUR[0], [*TOUR, form])
    _install_for_lab()
    command = [*requirements.sandbox(), *TOUR, form]
    if keep == "1":
        with _terminal_restored():
            code = subprocess.call([*command, "--keep"])
    else:
        code = subprocess.call(command)
    if code < 0:
        raise TestbedError(f"ended by {signal.Signals(-code).name}; everything was removed")
    return code


def _choose(wanted: str | None) -> str:
    """Return the wanted form, or else the first that can run. Raises TestbedError, which says what does work."""
    reasons = {}
    for form in [wanted] if wanted else FORMS:
        if reason := FORMS[form]():
            reasons[form] = reason
            continue
        for skipped, reason in reasons.items():
            progress(f"not ON={skipped}: {reason}")
        progress(f"using ON={form}")
        return form
    lines = ["cannot run on this machine; nothing was installed"]
    lines += [f"  ON={form}: {reason}" for form, reason in reasons.items()]
    possible = [f"make demo ON={form}" for form, lacks in FORMS.items() if not lacks()]
    lines.append(f"What does work here: {', or '.join(possible)}" if possible else ALWAYS_WORKS)
    raise TestbedError("\n".join(lines))


@contextlib.contextmanager
def _terminal_restored() -> Iterator[None]:
    """Take the terminal back from the lab's shell, which cannot name a process group outside of its PID namespace."""
    was_foreground = False
    with contextlib.suppress(OSError):  # there is no terminal
        was_foreground = os.tcgetpgrp(0) == os.getpgrp()
    yield
    if was_foreground:
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)
        with contextlib.suppress(OSError):  # it has hung up
            os.tcsetpgrp(0, os.getpgrp())


def _install_for_lab() -> None:
    """Install everything beforehand, because the sandbox has no network."""
    cage = requirements.cage()
    download = (sys.executable, "-m", "testbed.programs.bins")
    with step(f"install the Python packages in .venv, and Kubernetes in {cache()}"):
        in_parallel(lambda: run(*cage, *SETUP), lambda: run(*cage, *download))


if __name__ == "__main__":
    sys.exit(main())
