"""Start daemons on a LAN with several links, and ask over which links they hear each other."""

from __future__ import annotations

import msgspec

from daemon.support import values
from daemon.support.lan_pair import D, K
from testbed.lan.routers import Lan


def run(network: Lan, *names: str, **changes: object) -> None:
    for name in names:
        config = values.config(name, keepalive_ms=K, dead_ms=D, init_dead_ms=4000)
        network[name].start()
        network[name].configure(values.entry(msgspec.structs.replace(config, **changes)))  # type: ignore[arg-type]
    network.held_by("r1")
    network.all_hear_all()


def links(network: Lan, name: str) -> list[str]:
    """Return the links over which the router hears its only peer."""
    reply = network[name].ask("status")
    assert reply is not None
    ((peer,),) = [c["peers"] for c in reply["clusters"]]
    return list(peer["links"])
