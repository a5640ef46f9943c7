"""Paths of the fields of a spec that a deviation or a finding is about, for messages. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from vyos_api.agent.node_config import MACVLAN_TEXT, Address, is_link_local
from vyos_api.models import services
from vyos_api.models.services import Unit
from vyos_api.models.v1alpha1 import Spec
from vyos_api.schema import cel_rules
from vyos_operator.status import wording


def member(groups: Iterable[Sequence[str]], name: str) -> str:
    """Return the path of the first field that names a member. `groups` lists each group's members, primary first."""
    for number, members in enumerate(groups):
        if name in members:
            place = members.index(name)
            return f"spec.groups[{number}].{f'secondaries[{place - 1}]' if place else 'primary'}"
    return "spec.groups"


def members(spec: Spec, names: Iterable[str]) -> str:
    """Return the field paths at which a spec first names these members, joined for a message."""
    groups = [group.members for group in spec.groups]
    return wording.names(member(groups, name) for name in names)


def shared_addresses(spec: Spec) -> Iterator[tuple[str, Address]]:
    """Return the path and the content of each shared address."""
    return ((path, service) for path, _, service in _services(spec) if isinstance(service, Address))


def monitors(spec: Spec) -> dict[str, str]:
    """Return the path of each monitor, by its address."""
    return {
        str(ip): f"spec.groups[{i}].monitors[{j}]"
        for i, group in enumerate(spec.groups)
        for j, text in enumerate(group.monitors)
        if (ip := cel_rules.parse_ip(text)) is not None
    }


def interface(spec: Spec | None, name: str) -> str:
    """Return all paths of an interface; spec.interfaces if there are none, or if the spec is invalid."""
    if spec is None:
        return "spec.interfaces"
    paths = [f"spec.interfaces[{i}]" for i, text in enumerate(spec.interfaces) if text == name]
    paths += [path for path, _, s in _services(spec) if isinstance(s, Address) and s.interface == name]
    return wording.names(paths) or "spec.interfaces"


def address(spec: Spec | None, text: str) -> str:
    """Return the path of a shared address, given with or without prefix and interface; spec.groups if there is none."""
    paths = (path for path, shared in (shared_addresses(spec) if spec else ()) if is_same(shared, text))
    return next(paths, "spec.groups")


def is_same(address: Address, text: str) -> bool:
    """Return whether `text`, in the form IP[/PREFIX[/INTERFACE]], refers to this shared address."""
    ip, _, interface = (*text.split("/"), "", "")[:3]
    local = is_link_local(ip) and interface and address.interface
    return ip == address.ip and (not local or interface == address.interface)


def monitor(spec: Spec | None, text: str) -> str:
    """Return the path of a monitor; spec.groups if there is none."""
    return (monitors(spec) if spec else {}).get(text, "spec.groups")


def check(spec: Spec | None, group: str, name: str) -> str:
    """Return the path of a health check of a group; spec.groups if there is none."""
    paths = (
        f"spec.groups[{i}].checks[{j}]"
        for i, spec_group in enumerate(spec.groups if spec else ())
        for j, spec_check in enumerate(spec_group.checks)
        if (spec_group.name, spec_check.name) == (group, name)
    )
    return next(paths, "spec.groups")


def kernel_object(spec: Spec | None, group: str, text: str) -> str:
    """Return the path of a kernel object of a group, given by its text; spec.groups if there is none."""
    if text.startswith(MACVLAN_TEXT):
        return _group_field(spec, group, "virtualMAC")
    paths = (
        f"spec.groups[{i}].{field}[{j}]"
        for (i, field, j), route_or_rule in (spec.kernel_objects() if spec else ())
        if spec and (spec.groups[i].name, route_or_rule.text) == (group, text)
    )
    return next(paths, "spec.groups")


def deferred(spec: Spec | None, group: str, name: str) -> str:
    """Return the path of a deferred edit, whose name is an address, the text of a route or uplink, or "check NAME"."""
    kind, _, rest = name.partition(" ")
    if kind == "uplink":
        return _group_field(spec, group, "uplinks")
    if kind == "check":
        return check(spec, group, rest)
    return kernel_object(spec, group, name) if rest else address(spec, name)


def unit(spec: Spec | None, group: str, name: str) -> str:
    """Return the path of a host service of a group; spec.groups if there is none."""
    entries = _services(spec) if spec else ()
    return next((path for path, owner, service in entries if (owner, service) == (group, Unit(name))), "spec.groups")


def _group_field(spec: Spec | None, name: str, field: str) -> str:
    groups = enumerate(spec.groups if spec else ())
    return next((f"spec.groups[{i}].{field}" for i, group in groups if group.name == name), "spec.groups")


def _services(spec: Spec) -> Iterator[tuple[str, str, Address | Unit]]:
    """Yield the path, the group and the content of each service."""
    for i, group in enumerate(spec.groups):
        for j, text in enumerate(group.services):
            yield f"spec.groups[{i}].services[{j}]", group.name, services.parse(text)
