"""VyOS's `service conntrack-sync`, which corresponds to `connectionSync` of all groups.

conntrack-sync copies all conntrack entries of a router, whereas `connectionSync` copies those of one group's networks.
So `convert` enables it for each group, and adds 0.0.0.0/0 or ::/0 to the networks of one of them.
"""

from __future__ import annotations

import contextlib
import dataclasses
import ipaddress
from collections.abc import Iterable, Sequence
from typing import Any

from vyos_api import limits
from vyos_cluster.convert.vyos import spelling
from vyos_cluster.convert.vyos.words import ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import InvalidInput, Place

_ALL = {4: "0.0.0.0/0", 6: "::/0"}
_SERVICES = (("service", "conntrack-sync"), ("service", "connsync"))
"""The configuration paths of the service in VyOS and in Vyatta 5600."""
_KEYWORDS = {
    ("service",): ("conntrack-sync",),
    ("conntrack-sync",): ("failover-mechanism", "interface"),
    ("conntrack-sync", "failover-mechanism"): ("vrrp", "cluster"),
}
"""The keywords that are read, by the words before them. VyOS has no similar ones there."""


@dataclasses.dataclass(frozen=True, slots=True)
class ConntrackSync:
    """The settings of `service conntrack-sync`: the group or sync group that it follows, and its interface."""

    group: str
    interface: Word | None
    at: Place
    unicast: bool
    """Whether the service names a peer, so that the interface may not carry multicast."""

    def note(self, interfaces: list[str]) -> str:
        """Return a note on how connectionSync differs from conntrack-sync. Call `field` first."""
        what = "connectionSync replaces it, without its filters, so delete it when you migrate"
        name = self.interface.text if self.interface else None
        link = "connectionSync.interface also carries heartbeats"
        if name is None:
            link = "sync uses the first heartbeat interface that works"
        elif name not in interfaces:
            how = "with its unicastAddresses" if self.unicast else "in place of another"
            link = f"sync does not use {name} until you add it to interfaces, {how}, and to connectionSync"
        return f"conntrack-sync: {what}; {link}"

    def field(self, interfaces: list[str]) -> dict[str, Any]:
        """Return `connectionSync`. The sync link must carry heartbeats, so add it to `interfaces` if possible."""
        name = self.interface.text if self.interface else None
        if name and not self.unicast and name not in interfaces and len(interfaces) < limits.INTERFACES:
            interfaces.append(name)
        return {"interface": name} if name in interfaces else {}


def find(paths: Iterable[ConfigPath], mechanism: str) -> ConntrackSync | None:
    """Return the conntrack-sync settings, if any. `group` is "" unless they use `mechanism` (`vrrp` or `cluster`)."""
    services = [path for path in paths if path[0].text == "service"]
    for path in services:
        _check_words(path)
    ours = [path for path in services if texts(path[:2]) in _SERVICES]
    if not ours:
        return None

    interfaces = []
    unicast = False
    for _, _, *option in ours:
        match option:
            case [Word(text="interface"), name, *_]:
                interfaces.append(name)
        match texts(option):
            case [_, _, "peer", *_] | ["remote-peer", *_]:  # the first is `interface NAME peer ADDRESS`
                unicast = True
    interface = interfaces[0] if interfaces else None

    for _, service, *option in ours:
        match texts(option):
            case ["failover-mechanism", kind, _, group, *_] if kind == mechanism:
                return ConntrackSync(group, interface, service.at, unicast)
    _, service, *_ = ours[0]
    return ConntrackSync("", interface, service.at, unicast)


def _check_words(path: ConfigPath) -> None:
    """Raise InvalidInput if a setting of `service` is meant for conntrack-sync, but would not be read."""
    is_ours = texts(path[:2]) in _SERVICES
    for index, word in enumerate(path if is_ours else path[:2]):
        keywords = _KEYWORDS.get(texts(path[1:index]) or ("service",), ())
        if index and (problem := spelling.damage(word) or spelling.mistake(word.text, keywords)):
            raise InvalidInput((word.at, problem))


def copy_all(groups: Sequence[dict[str, Any]], controlling: int, field: dict[str, Any]) -> str:
    """Set `connectionSync` on all groups with an address, to cover every forwarded connection. Returns a note.

    `groups` are the items of `spec.groups`. The group with the index `controlling` is preferred for the connections
    outside all subnets. `field` is what all groups have in common.
    """
    ordered = [groups[controlling], *groups[:controlling], *groups[controlling + 1 :]]
    gateways = [(group, subnets) for group in ordered if (subnets := _subnets(group))]
    # List only IP versions with a shared address, because the owner must forward every listed version to be healthy.
    catch_all: dict[int, str] = {}  # the name of the group that has the /0, by IP version
    for group, subnets in gateways:
        versions = sorted({subnet.version for subnet in subnets} - catch_all.keys())
        catch_all |= dict.fromkeys(versions, group["name"])
        group["connectionSync"] = dict(field)
        if not versions:  # the group keeps the default networks, which are its subnets
            continue
        networks = [_ALL[version] for version in versions]
        if len(gateways) > 1:
            networks += [str(subnet) for subnet in subnets if subnet.prefixlen and not subnet.is_link_local]
        group["connectionSync"]["networks"] = networks[: limits.NETWORKS]

    families = " and ".join(f"IPv{version}" for version in catch_all)
    note = f"the agents sync all forwarded {families} connections, on TCP port 694"
    if len(gateways) > 1:
        note += (
            "; while the groups have different owners, a connection without NAT survives only if it passes the owner "
            "of the first group that has its subnet, or else the owner of "
            f"{' or '.join(dict.fromkeys(catch_all.values()))}, so list each group's clients in connectionSync.networks"
        )
    return note


def _subnets(group: dict[str, Any]) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    subnets = []
    for service in group.get("services", ()):
        with contextlib.suppress(ValueError):  # a host service
            address = "/".join(service.split("/")[:2])  # of ADDRESS/PREFIX/INTERFACE
            subnets.append(ipaddress.ip_interface(address).network)
    return list(dict.fromkeys(subnets))
