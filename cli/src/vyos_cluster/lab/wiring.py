"""Network namespaces, bridges and veth pairs. The lab, the demo, the testbed and the tests build their LANs with these.

All functions raise CommandError. This module needs only the standard library, because the testbed runs without .venv.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterable

from vyos_cluster.output.diagnostics import CommandError


def add_namespace(name: str) -> None:
    """Create a network namespace, and set its loopback interface up."""
    _ip("netns", "add", name)
    ip(name, "link", "set", "lo", "up")


def delete_namespace(name: str) -> None:
    """Delete the name of a network namespace. Its interfaces go with its last process."""
    _ip("netns", "delete", name)


def namespaces() -> list[str]:
    """Return the names of all network namespaces."""
    return [line.split()[0] for line in _ip("netns", "list").splitlines() if line]


def add_bridge(switch: str, name: str, *addresses: str) -> None:
    """Create a bridge in the namespace `switch`, without multicast snooping, because no LAN has a querier."""
    ip(switch, "link", "add", name, "type", "bridge", "stp_state", "0", "forward_delay", "0", "mcast_snooping", "0")
    _bring_up(switch, name, addresses)


def connect(host: str, interface: str, *addresses: str, switch: str, bridge: str, port: str, mac: str = "") -> None:
    """Connect a new interface in the namespace `host` to a new port of a bridge in the namespace `switch`.

    Each address has the form ADDRESS/PREFIX, and options of `ip address add` may follow it.
    """
    options = ("address", mac) if mac else ()
    # Inside the namespace: Linux 6.1 rejects a name that an interface of this machine has, such as eth0
    ip(host, "link", "add", "name", interface, *options, "type", "veth", "peer", "name", port, "netns", switch)
    ip(switch, "link", "set", port, "master", bridge, "up")
    _bring_up(host, interface, addresses)


def _bring_up(namespace: str, interface: str, addresses: Iterable[str]) -> None:
    for address in addresses:
        flags = ["nodad"] if ":" in address else []  # makes an IPv6 address usable at once
        ip(namespace, "address", "add", *address.split(), "dev", interface, *flags)
    ip(namespace, "link", "set", "dev", interface, "up")


def set_sysctl(namespace: str, path: str, value: int) -> None:
    """Write a file below /proc/sys/net, such as ipv4/ip_forward. Not every distribution installs `sysctl`."""
    execute(namespace, "sh", "-c", f'echo {value} >"$0"', f"/proc/sys/net/{path}")


def pids(namespace: str) -> list[int]:
    """Return the IDs of the processes in a namespace; none if it does not exist."""
    with contextlib.suppress(CommandError):
        return [int(line) for line in _ip("netns", "pids", namespace).split()]
    return []


def send_signal(processes: Iterable[int], number: signal.Signals) -> None:
    """Send a signal to those of the processes that still exist."""
    for pid in processes:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def kill_together(processes: list[int]) -> None:
    """Kill processes, so that none of them can react to the end of another."""
    send_signal(processes, signal.SIGSTOP)
    send_signal(processes, signal.SIGKILL)


def execute(namespace: str, *command: str) -> str:
    """Run a command in a namespace, and return its output."""
    return _ip("netns", "exec", namespace, *command)


def ip(namespace: str, *arguments: str) -> str:
    """Run `ip` in a namespace, and return its output."""
    return _ip("-n", namespace, *arguments)


def _ip(*arguments: str) -> str:
    try:
        result = subprocess.run(["ip", *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    except FileNotFoundError:
        raise CommandError("ip is not installed (Debian: apt-get install iproute2)") from None
    if result.returncode:
        raise CommandError(f"ip {' '.join(arguments)}: {(result.stderr or result.stdout).strip()}")
    return result.stdout
