"""Read and validate the environment variables of kube-sync.

They contain no secrets and nothing about any cluster. The client library reads the API server's address and the token
itself. An error names the variable. The chart sets them from its values (agents.kubeSync).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from vyos_agent.metrics.http_server import DEFAULT_PORT
from vyos_api.runtime import env_settings

LOG_LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR")


@dataclasses.dataclass(frozen=True)
class Settings:
    """The validated settings."""

    node: str
    """The Kubernetes name of this node."""
    namespace: str
    """The namespace in which the operator writes ConfigMaps for agents."""
    control_socket: str = "/run/vyos-cluster/control.sock"
    """The heartbeat daemon's control socket."""
    health_port: int = 9694
    """TCP port of /healthz, /readyz and /metrics on 127.0.0.1; 0 disables them."""
    metrics_address: str = ""
    """An address of the node on which /metrics is also served; "" for none."""
    metrics_port: int = DEFAULT_PORT
    relist_s: int = 60
    """The interval at which all objects are listed again, which corrects failures of watches."""
    log_level: str = "INFO"
    log_format: str = "text"


def from_environment(environ: Mapping[str, str]) -> Settings:
    """Read the settings from the environment. Raises SettingsError."""
    return Settings(
        node=env_settings.node(environ, "NODE_NAME", "the node that this agent runs on"),
        namespace=env_settings.namespace(environ, "AGENT_NAMESPACE", "the namespace of the agents"),
        control_socket=env_settings.path(environ, "CONTROL_SOCKET", Settings.control_socket),
        health_port=env_settings.number(environ, "HEALTH_PORT", Settings.health_port, 0, 65535),
        metrics_address=env_settings.address(environ, "METRICS_ADDRESS"),
        metrics_port=env_settings.number(environ, "METRICS_PORT", Settings.metrics_port, 1, 65535),
        relist_s=env_settings.number(environ, "RELIST_SECONDS", Settings.relist_s, 1, 3600),
        log_level=env_settings.choice(environ, "LOG_LEVEL", Settings.log_level, LOG_LEVELS),
        log_format=env_settings.choice(environ, "LOG_FORMAT", Settings.log_format, env_settings.LOG_FORMATS),
    )
