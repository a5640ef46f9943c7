"""The program vyos-cluster-heartbeat: the heartbeat daemon and its guardian.

The processes are separated before the daemon's modules are loaded, so that the guardian needs little memory.
"""

from __future__ import annotations

import sys

from vyos_agent.guardian import process as guardian


def main() -> int:
    """Start both processes. Returns only in the daemon's process, with its exit code."""
    plans = guardian.start()
    from vyos_agent.daemon import program

    return program.main(plans=plans)


if __name__ == "__main__":
    sys.exit(main())
