"""Health checks that the operator adds to a group for Services with externalTrafficPolicy Local: their names.

kube-proxy serves them on each node: status 200 if a ready pod of the Service runs there, and 503 otherwise. Standard
library only.
"""

from __future__ import annotations

PREFIX = "Service "
"""The prefix of a Service check's name. It contains a space, so no user's check can have it."""


def name(service: str) -> str:
    """Return the name of the check for a Service, given as NAMESPACE/NAME."""
    return f"{PREFIX}{service}"
