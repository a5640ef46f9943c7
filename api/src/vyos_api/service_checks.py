"""Health checks that the operator adds to a group for Services with externalTrafficPolicy Local: names and messages.

kube-proxy serves them on each node: status 200 if a ready pod of the Service runs there, and 503 otherwise. Standard
library only.
"""

from __future__ import annotations

PREFIX = "Service "
"""The prefix of a Service check's name. It contains a space, so no user's check can have it."""
NO_POD = "status 503"
"""Beginning of the problem that an agent reports if the node has no ready pod."""


def name(service: str) -> str:
    """Return the name of the check for a Service, given as NAMESPACE/NAME."""
    return f"{PREFIX}{service}"


def explain(check: str, problem: str, members: str) -> str | None:
    """Return the cause and the fix of a failed check as a sentence; None for a user's check."""
    if not check.startswith(PREFIX):
        return None
    if problem.startswith(NO_POD):
        return f"{check} has no ready pod on {members}: run one there, or set its externalTrafficPolicy to Cluster."
    cause = f" ({problem})" if problem else ""
    return f"{check} cannot be checked on {members}{cause}: check whether kube-proxy runs there."
