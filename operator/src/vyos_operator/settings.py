"""The operator's settings, read from environment variables. An invalid value is an error that names the variable."""

from __future__ import annotations

import dataclasses
import socket
from collections.abc import Mapping

from vyos_api.runtime import env_settings
from vyos_api.schema import cel_rules


@dataclasses.dataclass(frozen=True)
class Settings:
    """The validated settings."""

    operator_namespace: str
    """The namespace of the Secrets with pre-shared secrets."""
    agent_namespace: str
    """The namespace of the agents, their ConfigMaps and key Secrets."""
    liveness_port: int = 8080
    liveness_address: str = ""
    """The address of /healthz, /readyz and /metrics; empty for all addresses."""
    log_format: str = "text"
    resync_s: int = 600
    """The interval at which all clusters are reconciled without a change."""
    audit_s: int = 60
    """The interval at which the watches are compared with lists."""
    api_address: str = ""
    """The ClusterIP of the API server; empty if unknown."""
    instance: str = "vyos-cluster-operator"
    """The name of the operator's pod, for Events and leader election."""
    services: bool = False
    """Whether to assign shared addresses to Services of type LoadBalancer."""
    report_external_ips: bool = False
    """Whether gateways report Services with external IPs that are neither shared nor allowed."""
    allowed_external_ips: frozenset[str] = frozenset()
    """The external IPs that any Service may use, in canonical form."""
    protect_last_member: bool = False
    """Whether to protect the pod of a working member of each group from rollouts."""
    owner_labels: bool = False
    """Whether the operator may label the Nodes of owners."""
    agent_daemon_set: str = ""
    """The name of the agents' DaemonSet, whose Events say why a pod was rejected; empty to watch no Events."""


def from_environment(environ: Mapping[str, str]) -> Settings:
    """Read the settings. Raises SettingsError."""
    return Settings(
        operator_namespace=env_settings.namespace(environ, "OPERATOR_NAMESPACE", "the namespace this operator runs in"),
        agent_namespace=env_settings.namespace(environ, "AGENT_NAMESPACE", "the namespace of the agents"),
        liveness_port=env_settings.number(environ, "LIVENESS_PORT", Settings.liveness_port, 1, 65535),
        liveness_address=env_settings.address(environ, "LIVENESS_ADDRESS"),
        log_format=env_settings.choice(environ, "LOG_FORMAT", Settings.log_format, env_settings.LOG_FORMATS),
        resync_s=env_settings.number(environ, "RESYNC_SECONDS", Settings.resync_s, 1, 86_400),
        audit_s=env_settings.number(environ, "AUDIT_SECONDS", Settings.audit_s, 1, 3_600),
        # The chart's operator.apiServer overrides KUBERNETES_SERVICE_HOST, possibly with a shared address.
        api_address=_address(environ.get("KUBERNETES_PORT_443_TCP_ADDR") or environ.get("KUBERNETES_SERVICE_HOST", "")),
        instance=(environ.get("POD_NAME") or socket.gethostname())[:128],  # the limit of Event.reportingInstance
        services=_flag(environ, "SERVICES_ENABLED"),
        report_external_ips=_flag(environ, "REPORT_EXTERNAL_IPS"),
        allowed_external_ips=_addresses(environ, "ALLOWED_EXTERNAL_IPS"),
        owner_labels=_flag(environ, "OWNER_LABELS"),
        protect_last_member=_flag(environ, "PROTECT_LAST_MEMBER"),
        agent_daemon_set=environ.get("AGENT_DAEMON_SET", ""),
    )


def _flag(environ: Mapping[str, str], name: str) -> bool:
    return env_settings.choice(environ, name, "false", ("false", "true")) == "true"


def _addresses(environ: Mapping[str, str], name: str) -> frozenset[str]:
    texts = environ.get(name, "").replace(",", " ").split()
    if invalid := [text for text in texts if not _address(text)]:
        raise env_settings.SettingsError(f"{name}: {invalid[0]!r} is not an IP address: list them without a prefix")
    return frozenset(map(_address, texts))


def _address(text: str) -> str:
    """Return an IP address in canonical form, or "" for any other text, such as a host name."""
    ip = cel_rules.parse_ip(text)
    return "" if ip is None else str(ip)
