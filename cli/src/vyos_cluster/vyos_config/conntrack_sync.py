"""VyOS's `service conntrack-sync`, which corresponds to `connectionSync` of a group."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable
from typing import Any

from vyos_api import limits
from vyos_cluster.output.diagnostics import Place
from vyos_cluster.vyos_config.tokenizer import Path, Word, texts

DIFFERENCE = (
    "the agents copy the connections from and to the subnets of the group's addresses, on TCP port 694; list other "
    "networks in connectionSync.networks"
)


@dataclasses.dataclass(frozen=True, slots=True)
class ConntrackSync:
    """The service: the name of the group or sync group that it follows, and the interface that carries the copies."""

    group: str
    interface: Word | None
    at: Place
    unicast: bool
    """Whether the service names a peer, so that the interface may not carry multicast."""

    def note(self, interfaces: list[str]) -> str:
        """Return what changes. Call `field` first."""
        what = "connectionSync replaces it, without its filters, so delete it when you migrate"
        name = self.interface.text if self.interface else None
        link = "connectionSync.interface also carries heartbeats"
        if name is None:
            link = "the copies use the first heartbeat interface that works"
        elif name not in interfaces:
            how = "with its unicastAddresses" if self.unicast else "in place of another"
            link = f"the copies do not use {name} until you add it to interfaces, {how}, and to connectionSync"
        return f"conntrack-sync: {what}; {link}; {DIFFERENCE}"

    def field(self, interfaces: list[str]) -> dict[str, Any]:
        """Return `connectionSync`. Its interface must carry heartbeats, so it is added to `interfaces` if it fits."""
        name = self.interface.text if self.interface else None
        if name and not self.unicast and name not in interfaces and len(interfaces) < limits.INTERFACES:
            interfaces.append(name)
        return {"interface": name} if name in interfaces else {}


def find(paths: Iterable[Path], mechanism: str) -> ConntrackSync | None:
    """Return the service if it has this failover mechanism: `vrrp` or `cluster`."""
    ours = [path for path in paths if texts(path[:2]) == ("service", "conntrack-sync")]
    interface = next((path[3] for path in ours if path[3:] and path[2].text == "interface"), None)
    unicast = any(path[4:] and path[4].text == "peer" for path in ours)
    for path in ours:
        if path[5:] and texts(path[2:4]) == ("failover-mechanism", mechanism):
            return ConntrackSync(path[5].text, interface, path[1].at, unicast)
    return None
