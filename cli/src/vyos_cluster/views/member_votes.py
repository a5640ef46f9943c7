"""The votes of members, as `show status`, `explain` and `watch` show them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from vyos_api.agent.control_protocol import ClusterStatus, Votes
from vyos_cluster.output.diagnostics import printable


def of_daemon(node: str, cluster: ClusterStatus) -> dict[str, Votes]:
    """Return the votes by member. A daemon knows only its own."""
    return {} if cluster.votes is None else {node: cluster.votes}


def lines(votes: Mapping[str, Votes]) -> list[str]:
    """Return a line for each member."""
    return [
        f"Votes of {name}: {v.present} ({v.needed} needed)" + (f", witness {printable(v.witness)}" if v.witness else "")
        for name, v in votes.items()
    ]


def fields(votes: Mapping[str, Votes]) -> dict[str, Any]:
    """Return the field `quorum` for JSON and YAML; nothing if no member reports votes."""
    found = {name: {"votes": v.present, "needed": v.needed, "witness": v.witness} for name, v in votes.items()}
    return {"quorum": found} if found else {}
