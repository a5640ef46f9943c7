"""Serve the daemon's metrics on a machine without Kubernetes (docs/monitoring.md).

It asks the daemon's metrics socket at each scrape, and keeps nothing. That socket accepts no other request.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sys

from vyos_agent.metrics import http_server
from vyos_agent.metrics.daemon_page import CONTENT_TYPE, DaemonPage
from vyos_api.runtime import env_settings, log_format

SOCKET = "/run/vyos-cluster/metrics.sock"
USAGE = """usage: vyos-cluster-exporter [--help | --version]

Serves the metrics of the heartbeat daemon at /metrics. It is configured by the environment variables
METRICS_ADDRESS, METRICS_PORT, METRICS_SOCKET and LOG_LEVEL (INFO or DEBUG).
In the Debian package, it is no command: start it with systemctl enable --now vyos-cluster-exporter.
"""


def main() -> None:
    """Serve until a signal ends the process."""
    env_settings.handle_arguments(USAGE, sys.argv[1:])
    try:
        address = env_settings.address(os.environ, "METRICS_ADDRESS") or "127.0.0.1"
        port = env_settings.number(os.environ, "METRICS_PORT", http_server.DEFAULT_PORT, 1, 65535)
        socket = env_settings.path(os.environ, "METRICS_SOCKET", SOCKET)
        level = env_settings.choice(os.environ, "LOG_LEVEL", "INFO", ("INFO", "DEBUG"))
    except env_settings.SettingsError as error:
        print(error, file=sys.stderr)
        sys.exit(env_settings.BAD_USAGE)
    handler = logging.StreamHandler()
    handler.setFormatter(log_format.TextFormatter())
    logging.basicConfig(level=level, handlers=[handler])
    sys.excepthook = log_format.print_uncaught
    metrics = DaemonPage(socket)

    async def page() -> http_server.Response:
        return 200, await metrics.page(), CONTENT_TYPE

    try:
        asyncio.run(http_server.Server({b"/metrics": page}).serve(port, address))
    except OSError as error:
        sys.exit(f"{error}: set METRICS_ADDRESS to an address of this machine, and METRICS_PORT to a free port")


if __name__ == "__main__":
    main()
