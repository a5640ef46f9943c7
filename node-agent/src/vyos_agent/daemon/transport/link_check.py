"""Check whether a heartbeat link can carry frames and, if not, why and what to do."""

from __future__ import annotations

from collections.abc import Collection

from vyos_agent.daemon.kernel.links import name_advice
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem


def link_problem(
    me: str, name: str, link: Link | None, *, group: str, families: Collection[int] | None, error: str | None
) -> Problem | None:
    """Return why an interface cannot carry heartbeats, given its IP versions (`families`) and last send `error`."""
    if link is None or not link.up:
        return interface_down(me, name, exists=link is not None)
    version = 6 if ":" in group else 4
    if families is not None and version not in families:
        if link.port_of:
            return _problem(name, "NoAddress", name_advice.instead_of_port(me, name, link.port_of))
        lacks = f"IPv{version}"
        has = "IPv6" if version == 4 else "IPv4"
        hint = f"give it one, or set spec.mcastGroup to an {has} group"
        fact = f"{name} on {me} has no {lacks} address for mcastGroup {group}"
        return _problem(name, "NoAddress", Finding(fact, hint))
    if error is not None:
        hint = "look at the node's firewall and log"
        if error == "EADDRNOTAVAIL":
            hint = f"{name} needs an IP address of its own, which must not be a shared address in the spec"
        finding = Finding(f"{me} cannot send heartbeats on {name} ({error})", hint)
        return _problem(name, "Refused", finding, cause=error)
    return None


def interface_down(me: str, name: str, *, exists: bool) -> Problem:
    """Return the problem of an interface that is missing or has no carrier, and that no group needs."""
    if exists:
        hint = "connect it and set it up, or correct the spec"
        return _problem(name, "Down", Finding(f"{name} is down on {me}", hint))
    hint = f"correct the spec, or create the interface; {name_advice.if_named_differently(name)}"
    return _problem(name, "Missing", Finding(f"{name} does not exist on {me}", hint))


def port_problem(me: str, name: str, master: str) -> Problem:
    """Return a notice that heartbeats do not arrive on a port, although it has an address and can send them."""
    fact, advice = name_advice.instead_of_port(me, name, master)
    return Problem(ProblemKind.INTERFACE, name, "InterfaceIsPort", effect=FailoverEffect.NONE, fact=fact, advice=advice)


def missing_unicast_address(me: str, name: str, address: str) -> Problem:
    """Return the problem of an interface for which `spec.unicastAddresses` names an address that this node lacks."""
    finding = Finding(f"{me} does not have {address}", f"add it to {name}, or correct spec.unicastAddresses")
    return _problem(name, "NoAddress", finding, cause=address)


def _problem(name: str, state: str, finding: Finding, cause: str = "") -> Problem:
    return Problem(
        kind=ProblemKind.INTERFACE,
        name=name,
        state=state,
        reason=DegradedReason.INTERFACE_DOWN,
        effect=FailoverEffect.NONE,
        fact=finding.fact,
        advice=finding.advice,
        cause=cause,
    )
