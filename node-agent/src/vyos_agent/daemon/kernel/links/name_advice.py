"""Advice for a spec that names the wrong interface. Pure."""

from __future__ import annotations

from vyos_api.status.finding import Finding


def if_named_differently(name: str) -> str:
    """Return the advice for an interface that this node lacks. All members use one spec, but their names may differ."""
    return f"if it has another name there, run ip link property add dev OTHER_NAME altname {name}"


def instead_of_port(me: str, name: str, master: str) -> Finding:
    """Return the mistake and the advice for a port of a bridge or a bond."""
    return Finding(f"{name} on {me} is a port of {master}", f"name {master} instead of {name} in the spec")
