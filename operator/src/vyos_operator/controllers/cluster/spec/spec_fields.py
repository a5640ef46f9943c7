"""Paths of the fields of a spec that a problem or an objection is about, for messages. Pure.

An agent names what has failed, such as the address 192.168.0.1. The user needs the field to edit, such as
spec.groups[0].services[1].
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from vyos_api.agent.node_config import MACVLAN_TEXT, Address, is_link_local
from vyos_api.models import services
from vyos_api.models.services import Unit
from vyos_api.models.v1alpha1 import Spec
from vyos_api.problem_kinds import ProblemKind
from vyos_api.schema import cel_rules
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster.status import wording


def member(groups: Iterable[Sequence[str]], name: str) -> str:
    """Return the path of the first field that names a member. `groups` lists each group's members, primary first."""
    for number, members in enumerate(groups):
        if name in members:
            place = members.index(name)
            field = "primary" if place == 0 else f"secondaries[{place - 1}]"
            return f"spec.groups[{number}].{field}"
    return "spec.groups"


def members(spec: Spec, names: Iterable[str]) -> str:
    """Return the field paths at which a spec first names these members, joined for a message."""
    groups = [group.members for group in spec.groups]
    return wording.names(member(groups, name) for name in names)


def shared_addresses(spec: Spec) -> Iterator[tuple[str, Address]]:
    """Return the path and the content of each shared address."""
    return ((path, service) for path, _, service in _services(spec) if isinstance(service, Address))


def units(spec: Spec) -> Iterator[tuple[str, str]]:
    """Return the path and the full name of each host service."""
    return ((path, service.name) for path, _, service in _services(spec) if isinstance(service, Unit))


def monitors(spec: Spec) -> dict[str, str]:
    """Return the path of each monitor, by its address."""
    paths = {}
    for i, group in enumerate(spec.groups):
        for j, text in enumerate(group.monitors):
            if (ip := cel_rules.parse_ip(text)) is not None:
                paths[str(ip)] = f"spec.groups[{i}].monitors[{j}]"
    return paths


def of_problem(spec: Spec, problem: Problem) -> str:
    """Return the paths of the fields that a problem is about; "" if it is about none."""
    group = problem.group
    name = problem.name
    match problem.kind:
        case ProblemKind.INTERFACE | ProblemKind.HEARTBEAT:
            paths = [f"spec.interfaces[{i}]" for i, text in enumerate(spec.interfaces) if text == name]
            paths += [path for path, address in shared_addresses(spec) if address.interface == name]
            return wording.names(paths)
        case ProblemKind.ADDRESS:
            return _address(spec, name)
        case ProblemKind.MONITOR:
            return monitors(spec).get(name, "")
        case ProblemKind.CHECK:
            return _check(spec, group, name)
        case ProblemKind.ROUTING:
            return _kernel_object(spec, group, name)
        case ProblemKind.SERVICE:
            return next((path for path, of, service in _services(spec) if (of, service) == (group, Unit(name))), "")
        case ProblemKind.CONFIGURATION:
            return _deferred(spec, group, name)
    return ""


def _address(spec: Spec, text: str) -> str:
    return next((path for path, shared in shared_addresses(spec) if is_same(shared, text)), "")


def is_same(address: Address, text: str) -> bool:
    """Return whether `text`, in the form IP[/PREFIX[/INTERFACE]], refers to this shared address."""
    ip, _, rest = text.partition("/")
    _prefix, _, rest = rest.partition("/")
    interface, _, _ = rest.partition("/")
    if is_link_local(ip) and interface and address.interface:  # each interface can have the same link-local address
        return ip == address.ip and interface == address.interface
    return ip == address.ip


def _check(spec: Spec, group: str, name: str) -> str:
    for i, spec_group in enumerate(spec.groups):
        for j, check in enumerate(spec_group.checks):
            if spec_group.name == group and check.name == name:
                return f"spec.groups[{i}].checks[{j}]"
    return ""


def _kernel_object(spec: Spec, group: str, text: str) -> str:
    if text.startswith(MACVLAN_TEXT):
        return _group_field(spec, group, "virtualMAC")
    paths = (
        f"spec.groups[{i}].{field}[{j}]"
        for (i, field, j), route_or_rule in spec.kernel_objects()
        if (spec.groups[i].name, route_or_rule.text) == (group, text)
    )
    return next(paths, "")


def _deferred(spec: Spec, group: str, name: str) -> str:
    """Return the path of a deferred edit, whose name is an address, the text of a route or uplink, or "check NAME"."""
    kind, _, rest = name.partition(" ")
    if kind == "uplink":
        return _group_field(spec, group, "uplinks")
    if kind == "check":
        return _check(spec, group, rest)
    return _kernel_object(spec, group, name) if rest else _address(spec, name)


def _group_field(spec: Spec, name: str, field: str) -> str:
    return next((f"spec.groups[{i}].{field}" for i, group in enumerate(spec.groups) if group.name == name), "")


def _services(spec: Spec) -> Iterator[tuple[str, str, Address | Unit]]:
    """Yield the path, the group and the content of each service."""
    for i, group in enumerate(spec.groups):
        for j, text in enumerate(group.services):
            yield f"spec.groups[{i}].services[{j}]", group.name, services.parse(text)
