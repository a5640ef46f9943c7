"""Starts the lab's daemons. The sandbox ends them."""

import os
import subprocess
from collections.abc import Mapping, Sequence

from testbed import layout
from testbed.paths import STATE

LOGS = STATE / "log"


def start(machine: str, name: str, command: Sequence[str], variables: Mapping[str, str] | None = None) -> None:
    """Start a daemon in the network namespace of a machine. Its output goes to MACHINE-NAME.log."""
    with (LOGS / f"{machine}-{name}.log").open("ab") as log:
        subprocess.Popen(
            ["ip", "netns", "exec", layout.netns(machine), *command],
            env={**os.environ, **(variables or {})},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,  # Ctrl-C in the user's shell must not reach it
        )
