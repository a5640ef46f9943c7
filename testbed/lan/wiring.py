"""Bridges and veth pairs. The testbed, the daemon's tests and the benchmarks all build their LANs with these."""

from testbed.netns import ip


def add_bridge(switch: str, name: str) -> None:
    """Create a bridge in the namespace `switch`, without multicast snooping, because no LAN has a querier."""
    ip(
        "link",
        "add",
        name,
        "type",
        "bridge",
        "stp_state",
        "0",
        "forward_delay",
        "0",
        "mcast_snooping",
        "0",
        netns=switch,
    )
    ip("link", "set", name, "up", netns=switch)


def connect(host: str, interface: str, *addresses: str, switch: str, bridge: str, port: str, mac: str = "") -> None:
    """Connect a new interface in the namespace `host` to a new port of a bridge in the namespace `switch`."""
    options = ("address", mac) if mac else ()
    # Inside the namespace: Linux 6.1 rejects a name that an interface of this machine has, such as eth0
    ip("link", "add", interface, *options, "type", "veth", "peer", "name", port, "netns", switch, netns=host)
    ip("link", "set", port, "master", bridge, "up", netns=switch)
    for address in addresses:  # options of `ip address add` may follow an address
        ip("address", "add", *address.split(), "dev", interface, *(["nodad"] if ":" in address else []), netns=host)
    ip("link", "set", interface, "up", netns=host)
