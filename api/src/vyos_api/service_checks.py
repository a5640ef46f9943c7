"""Health checks that the operator adds to a group for Services with externalTrafficPolicy Local: names and messages.

kube-proxy serves them on each node: status 200 if a ready pod of the Service runs there, and 503 otherwise. Standard
library only.
"""

from __future__ import annotations

PREFIX = "Service "
"""The prefix of a Service check's name. It contains a space, so no user's check can have it."""


def name(service: str) -> str:
    """Return the name of the check for a Service, given as NAMESPACE/NAME."""
    return f"{PREFIX}{service}"


def explain(check: str, problem: str, members: str) -> str | None:
    """Return the cause and the fix of a failed check as a sentence; None for a user's check."""
    if not check.startswith(PREFIX):
        return None
    cause = f" ({problem})" if problem else ""
    return (
        f"{check} fails its health check on {members}{cause}. Status 503 means that it has no ready pod there: run "
        "one, or set its externalTrafficPolicy to Cluster. For any other error, check that kube-proxy runs."
    )
