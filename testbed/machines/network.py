"""Network namespaces, bridges and cables of the testbed (diagram: layout.py). The machine's own interfaces do not
change.
"""

from pathlib import Path

from testbed import layout
from testbed.layout import LAN_NETNS, NODES, PORTS, netns
from testbed.shell import quiet, run
from vyos_cluster.lab import wiring

BRIDGE_NETFILTER = Path("/proc/sys/net/bridge")
"""It exists if the kernel has loaded br_netfilter."""


def ip(namespace: str, *arguments: str) -> str:
    """Run `ip` in a network namespace."""
    return run("ip", "-n", namespace, *arguments)


def inside(namespace: str, *command: str) -> list[str]:
    """Return a command line that runs a command in a network namespace."""
    return ["nsenter", f"--net=/run/netns/{namespace}", "--", *command]


def up() -> None:
    """Create the LANs, and connect ctl, client and the root namespace. Nodes are connected when they boot."""
    wiring.add_namespace(LAN_NETNS)
    for interface in layout.INTERFACES:
        wiring.add_bridge(LAN_NETNS, f"br-{interface}")
    if BRIDGE_NETFILTER.exists():
        # Without this, iptables rules would apply to bridged frames. The default is 1 in each new namespace.
        for table in ("iptables", "ip6tables", "arptables"):
            wiring.set_sysctl(LAN_NETNS, f"bridge/bridge-nf-call-{table}", 0)
    for name in ("ctl", "client"):
        wiring.add_namespace(netns(name))
        _cable(name)
    root, ctl = layout.ROOT_INTERFACE, netns("ctl")
    run("ip", "link", "add", root, "type", "veth", "peer", "name", root, "netns", ctl)
    run("ip", "addr", "add", f"{layout.ROOT_ADDRESS}/30", "dev", root)
    run("ip", "link", "set", root, "up")
    ip(ctl, "addr", "add", f"{layout.API_ADDRESS}/30", "dev", root)
    ip(ctl, "link", "set", root, "up")
    for node in NODES:  # the API server connects to pods, for example for webhooks
        ip(ctl, "route", "add", layout.pod_network(node), "via", layout.address(node))


def cable(node: str) -> None:
    """Create a node's network namespace, cables, addresses and routes, which a reboot removes."""
    namespace = netns(node)
    wiring.add_namespace(namespace)
    _cable(node)
    for path, value in (("ip_forward", 1), ("conf/all/rp_filter", 0), ("conf/default/rp_filter", 0)):
        wiring.set_sysctl(namespace, f"ipv4/{path}", value)
    for other in NODES:
        if other != node:
            ip(namespace, "route", "add", layout.pod_network(other), "via", layout.address(other))
    # ctl does not forward packets. But without a route for Service addresses, the kernel reports "network is
    # unreachable" before kube-proxy's rules can translate them.
    ip(namespace, "route", "add", "default", "via", layout.CTL_ADDRESS)


def cable_bare(node: str) -> None:
    """Create a node's network namespace and cables, with interfaces as the kernel and udev leave them."""
    namespace = netns(node)
    wiring.add_namespace(namespace)
    wiring.set_sysctl(namespace, "ipv4/ip_forward", 0)  # a namespace inherits this machine's value
    for slot, lan in enumerate(PORTS[node], 1):
        name, mac = f"enp{slot}s0", f"02:00:00:00:0{layout.number(node)}:0{slot}"
        wiring.connect(namespace, name, switch=LAN_NETNS, bridge=f"br-{lan}", port=f"{node}.{lan}", mac=mac)
        ip(namespace, "link", "set", name, "down")


def down() -> None:
    """Remove all namespaces and interfaces of the testbed that exist."""
    quiet("ip", "link", "del", layout.ROOT_INTERFACE)
    for name in PORTS:
        uncable(name)
    for interface in layout.INTERFACES:
        quiet("ip", "-n", LAN_NETNS, "link", "del", f"br-{interface}")
    quiet("ip", "netns", "del", LAN_NETNS)


def leftovers() -> list[str]:
    """Return the testbed's namespaces and interfaces that exist."""
    names = [LAN_NETNS, *(netns(name) for name in PORTS)]
    listed = wiring.namespaces()
    namespaces = [name for name in names if name in listed]
    return [*namespaces, layout.ROOT_INTERFACE] if quiet("ip", "link", "show", layout.ROOT_INTERFACE) else namespaces


def _cable(name: str) -> None:
    """Create a machine's cables. The switch's ends are named MACHINE.INTERFACE, so that faults can select them."""
    for interface in PORTS[name]:
        port = f"{name}.{interface}"
        addresses = f"{layout.address(name, interface)}/24", f"{layout.address6(name, interface)}/64"
        wiring.connect(netns(name), interface, *addresses, switch=LAN_NETNS, bridge=f"br-{interface}", port=port)


def uncable(name: str) -> None:
    """Remove a machine's cables and network namespace."""
    # Remove the cables explicitly: another mount namespace may keep the network namespace alive after its deletion, and
    # the cables would remain connected.
    for interface in PORTS[name]:
        quiet("ip", "-n", LAN_NETNS, "link", "del", f"{name}.{interface}")
    quiet("ip", "netns", "del", netns(name))
