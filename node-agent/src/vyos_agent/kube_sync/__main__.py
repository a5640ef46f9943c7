"""Start kube-sync: read the settings, set up the log, and handle signals."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import sys
import time

import lightkube

from vyos_agent.kube_sync.api.kube_client import Api
from vyos_agent.kube_sync.app import KubeSync
from vyos_agent.kube_sync.settings import Settings, from_environment
from vyos_api import __version__
from vyos_api.runtime import env_settings
from vyos_api.runtime.env_settings import SettingsError
from vyos_api.runtime.log_format import JsonFormatter, TextFormatter, print_uncaught

logger = logging.getLogger(__name__)

USAGE = """usage: vyos-cluster-kube-sync [--help | --version]

Carries configurations from the Kubernetes API to the heartbeat daemon of this node, and its reports into the status.
Settings come from the environment: NODE_NAME, AGENT_NAMESPACE (both required), CONTROL_SOCKET, HEALTH_PORT,
METRICS_ADDRESS, METRICS_PORT, RELIST_SECONDS, LOG_LEVEL, LOG_FORMAT (text or json).
The API is that of the pod, or of KUBECONFIG.
"""


def main() -> None:
    """Run until SIGTERM or SIGINT. Exits with 2 if the environment is invalid."""
    env_settings.handle_arguments(USAGE, sys.argv[1:])
    try:
        settings = from_environment(os.environ)
        config = lightkube.KubeConfig.from_env().get()
        if config is None:
            raise lightkube.ConfigError("the kubeconfig has no current context")
        api = Api(config, settings.namespace, settings.node)
    except (SettingsError, lightkube.ConfigError) as error:
        print(f"vyos-cluster-kube-sync: {error}", file=sys.stderr)
        sys.exit(2)
    _set_up_logging(settings)
    sys.excepthook = print_uncaught
    sys.exit(asyncio.run(_run(settings, api)))


async def _run(settings: Settings, api: Api) -> int:
    """Run kube-sync, and return the exit code."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, _stop, stop)
    loop.add_signal_handler(signal.SIGINT, _stop, stop)
    logger.info("kube-sync %s for node %s, namespace %s", __version__, settings.node, settings.namespace)
    exit_code = 0
    try:
        await KubeSync(settings, api).run(stop)
    except* OSError as group:
        print(f"vyos-cluster-kube-sync: HEALTH_PORT: {group.exceptions[0]}", file=sys.stderr)
        exit_code = 1  # Python 3.11.2 would wrap the SystemExit of sys.exit() in an exception group here
    finally:
        await api.close()
    return exit_code


def _stop(stop: asyncio.Event) -> None:
    """Stop in an orderly way. A second signal ends the process immediately."""
    if stop.is_set():
        os._exit(1)
    stop.set()


def _set_up_logging(settings: Settings) -> None:
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(
        JsonFormatter() if settings.log_format == "json" else _Text("%(asctime)s %(levelname)s %(message)s")
    )
    logging.basicConfig(level=settings.log_level, handlers=[handler])
    # httpx logs every request at INFO.
    for name in ("httpx2", "httpcore2", "asyncio"):
        logging.getLogger(name).setLevel(logging.WARNING)


class _Text(TextFormatter):
    """Formats records as text with times in UTC, as in the status."""

    converter = staticmethod(time.gmtime)
    default_time_format = "%Y-%m-%dT%H:%M:%S"
    default_msec_format = "%s.%03dZ"


if __name__ == "__main__":
    main()
