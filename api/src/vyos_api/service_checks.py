"""The names of the health checks that the operator adds to a group with Kubernetes Services. Standard library only.

Each Service with externalTrafficPolicy Local has one. kube-proxy serves it on each node: status 200 if a ready pod of
the Service runs there, and 503 otherwise. One more check asks whether kube-proxy itself works.
"""

from __future__ import annotations

PREFIX = "Service "
"""The prefix of a Service check's name. It contains a space, so no user's check can have it."""
PROXY = "kube-proxy health"
"""The name of the check of kube-proxy."""


def name(service: str) -> str:
    """Return the name of the check for a Service, given as NAMESPACE/NAME."""
    return f"{PREFIX}{service}"
