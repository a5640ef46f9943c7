"""Check whether a heartbeat link can carry frames and, if not, why and what to do."""

from __future__ import annotations

from collections.abc import Collection

from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_api.agent.control_protocol import Deviation
from vyos_api.states_and_reasons import DeviationKind


def link_problem(
    name: str, link: Link | None, group: str, families: Collection[int] | None, error: str | None
) -> Deviation | None:
    """Return why an interface cannot carry heartbeats, given its IP versions (`families`) and last send `error`."""
    kind = DeviationKind.INTERFACE
    if link is None:
        message = f"there is no such interface: correct spec.interfaces, or create {name}"
        return Deviation(kind, name, "Missing", message=message)
    if not link.up:
        message = "it has no carrier: connect it and set it up, or name another in spec.interfaces"
        return Deviation(kind, name, "Down", message=message)
    version = 6 if ":" in group else 4
    if families is not None and version not in families:
        lacks, has = f"IPv{version}", "IPv6" if version == 4 else "IPv4"
        hint = f"give it one, or set spec.mcastGroup to an {has} group"
        message = f"it has no {lacks} address of its own for mcastGroup {group}: {hint}"
        return Deviation(kind, name, "NoAddress", message=message)
    if error is not None:
        message = f"the kernel rejects heartbeats ({error}): look at the node's firewall and log"
        return Deviation(kind, name, "Refused", message=message, cause=error)
    return None


def missing_unicast_address(name: str, address: str) -> Deviation:
    """Return the problem of an interface for which `spec.unicastAddresses` names an address that this node lacks."""
    message = f"this node does not have {address}: add it to {name}, or correct spec.unicastAddresses"
    return Deviation(DeviationKind.INTERFACE, name, "NoAddress", message=message, cause=address)
