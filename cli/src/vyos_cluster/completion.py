"""`kubectl_complete-vyos_cluster`: shell completion for `kubectl vyos-cluster`.

kubectl runs the program of this name with the words of the command line, the last one incomplete. It expects one
candidate per line, and then a directive (the protocol of cobra). The candidates come from the shell completion of
`vyos-cluster`.
"""

from __future__ import annotations

import contextlib
import io
import os
import shlex
import sys
from collections.abc import Sequence

from vyos_api.runtime import env_settings
from vyos_cluster.__main__ import app

PROGRAM = "vyos-cluster"
NO_FILES = 4
"""cobra's ShellCompDirectiveNoFileComp: the shell offers only the candidates."""
FILES = 0
"""cobra's ShellCompDirectiveDefault: without a candidate, the shell completes file names."""


def offer(words: Sequence[str]) -> str:
    """Return the candidates for the last word, one per line, and the directive."""
    prefix = words[-1] if words else ""
    environment = {
        "_VYOS_CLUSTER_COMPLETE": "complete_bash",
        "COMP_WORDS": shlex.join([PROGRAM, *words]),
        "COMP_CWORD": str(max(1, len(words))),
    }
    os.environ.update(environment)
    output = io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.suppress(SystemExit):
        app(prog_name=PROGRAM)
    candidates = output.getvalue().split()
    files = not candidates and not prefix.startswith("-")
    return "\n".join([*candidates, f":{FILES if files else NO_FILES}", ""])


def main() -> None:
    """Print the candidates for the command line that kubectl passes."""
    with env_settings.quiet_broken_pipe():
        sys.stdout.write(offer(sys.argv[1:]))
