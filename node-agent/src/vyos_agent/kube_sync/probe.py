"""Check whether a heartbeat daemon responds, for the kubelet's exec probe. Exits with 0, or with 1 and the reason.

Each probe is a new process, so it imports neither json nor asyncio.
"""

from __future__ import annotations

import contextlib
import sys

from vyos_agent import control_client

TIMEOUT_S = 4.0
REQUEST = b'{"op":"report"}\n'


def main() -> None:
    """Probe the socket given as the only argument."""
    if len(sys.argv) != 2:
        sys.exit("usage: python3 -m vyos_agent.kube_sync.probe CONTROL_SOCKET")
    with contextlib.closing(control_client.Session(sys.argv[1], TIMEOUT_S)) as session:
        try:
            session.exchange(REQUEST)
        except control_client.ControlError as error:
            sys.exit(f"the daemon does not respond: {error}")


if __name__ == "__main__":
    main()
