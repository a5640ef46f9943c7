"""Faults of the testbed, and the methods that undo them. `testbed fault NAME ARGUMENTS` calls these methods.

A machine is node1, node2, node3, ctl (the API server) or client. Without an interface, a fault affects all interfaces
of the machine. Every method returns in less than a second, and does not wait for the effect.
"""

import signal
from itertools import product

from testbed import lifecycle
from testbed.layout import LAN_NETNS, PORTS
from testbed.machines import cgroups, daemons, network, nodes
from testbed.shell import TestbedError, quiet, run

_TABLE = "bridge testbed"


class Faults:
    def power_off(self, node: str) -> None:
        """Cut the power of NODE: all its processes end at once."""
        nodes.power_off(node)

    def power_on(self, node: str) -> None:
        """Switch NODE on. Its disk is unchanged."""
        nodes.power_on(node)

    def reboot(self, node: str) -> None:
        """Reboot NODE cleanly, with systemctl."""
        nodes.execute(node, "systemctl", "reboot")

    def shutdown(self, node: str) -> None:
        """Shut NODE down cleanly, with systemctl. power-on starts it again."""
        nodes.execute(node, "systemctl", "poweroff")

    def hang(self, node: str) -> None:
        """Freeze all processes of NODE. Its kernel still answers ARP and ping."""
        cgroups.freeze(nodes.check(node), frozen=True)

    def unhang(self, node: str) -> None:
        """Thaw the processes of NODE."""
        cgroups.freeze(nodes.check(node), frozen=False)

    def pull(self, machine: str, interface: str = "") -> None:
        """Unplug the cable of MACHINE [at INTERFACE]: the interface loses its carrier."""
        for port in _ports(machine, interface):
            network.ip(LAN_NETNS, "link", "set", port, "down")

    def plug(self, machine: str, interface: str = "") -> None:
        """Plug the cable of MACHINE in again."""
        for port in _ports(machine, interface):
            network.ip(LAN_NETNS, "link", "set", port, "up")

    def split(self, machine: str, other: str) -> None:
        """Block traffic between MACHINE and OTHER. Others still reach both."""
        one, two = ("{" + ", ".join(f'"{port}"' for port in _ports(name)) + "}" for name in (machine, other))
        commands = (
            f"add table {_TABLE}\n"
            f"add chain {_TABLE} cut {{ type filter hook forward priority 0; }}\n"
            f"add rule {_TABLE} cut iifname {one} oifname {two} drop\n"
            f"add rule {_TABLE} cut iifname {two} oifname {one} drop\n"
        )
        run(*network.inside(LAN_NETNS, "nft", "-f", "-"), stdin=commands)

    def partition(self, *sides: str) -> None:
        """Block traffic between groups of machines, such as node1,client and node2, on all LANs."""
        for index, side in enumerate(sides):
            for rest in sides[index + 1 :]:
                for machine, other in product(side.split(","), rest.split(",")):
                    self.split(machine, other)

    def heal(self) -> None:
        """Undo split and partition."""
        quiet(*network.inside(LAN_NETNS, "nft", "delete", "table", *_TABLE.split()))

    def api_stop(self) -> None:
        """Kill the API server."""
        daemons.end("kube-apiserver")

    def api_start(self) -> None:
        """Start the API server. It is ready after 2 to 3 s."""
        lifecycle.start_api_server()

    def api_hang(self) -> None:
        """Stop the API server's process with SIGSTOP. Connections stay open, requests get no answer."""
        daemons.send("kube-apiserver", signal.SIGSTOP)

    def api_resume(self) -> None:
        """Continue the API server's process."""
        daemons.send("kube-apiserver", signal.SIGCONT)

    def etcd_hang(self) -> None:
        """Stop etcd's process with SIGSTOP. After a delay, the API server answers most requests with 500 or 504."""
        daemons.send("etcd", signal.SIGSTOP)

    def etcd_resume(self) -> None:
        """Continue etcd's process."""
        daemons.send("etcd", signal.SIGCONT)

    def etcd_stop(self) -> None:
        """Kill etcd. The API server answers most requests with 500 or 504, at once or after a delay."""
        daemons.end("etcd")

    def etcd_start(self) -> None:
        """Start etcd with its previous data. The API server is ready within 1 to 2 s."""
        lifecycle.start_etcd()

    def service_stop(self, node: str, unit: str) -> None:
        """Stop a systemd unit of NODE, such as kubelet, containerd, kube-proxy or ssh."""
        nodes.execute(node, "systemctl", "stop", unit)

    def service_start(self, node: str, unit: str) -> None:
        """Start a systemd unit of NODE."""
        nodes.execute(node, "systemctl", "start", unit)

    def pause(self, node: str, container: str) -> None:
        """Pause a container on NODE. CONTAINER is its name in the pod."""
        nodes.freeze_container(node, container, frozen=True)

    def resume(self, node: str, container: str) -> None:
        """Resume a paused container on NODE."""
        nodes.freeze_container(node, container, frozen=False)

    def kill(self, node: str, container: str, signal_name: str = "KILL") -> None:
        """Send a signal (default: KILL) to the first process of a container on NODE. The kubelet restarts it."""
        nodes.signal_container(node, container, f"SIG{signal_name.removeprefix('SIG')}")


def _ports(machine: str, interface: str = "") -> list[str]:
    """Return the names of the switch ports of a machine."""
    if machine not in PORTS:
        raise TestbedError(f"unknown machine {machine!r}; the machines are {', '.join(PORTS)}")
    if interface and interface not in PORTS[machine]:
        raise TestbedError(f"{machine} has no interface {interface!r}; its interfaces are {', '.join(PORTS[machine])}")
    return [f"{machine}.{name}" for name in ([interface] if interface else PORTS[machine])]
