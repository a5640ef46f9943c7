"""The script with which systemd removes a group's addresses after the daemon and its guardian were killed.

The lease stops the host services, but the kernel keeps the addresses for up to 30 s. It replies to ARP requests beside
the next owner, and rejects the clients that believe it. So the unit that stops the services also runs this script.

The script first waits until the peers take over. An earlier removal would only cut off the clients that the kernel
still serves, such as those of a gateway. A daemon that starts the services meanwhile ends the script, because its unit
conflicts with them.
"""

from __future__ import annotations

import dataclasses
import os
import shlex

from vyos_agent.daemon.process import cluster_lock
from vyos_api.agent.node_config import Address

NETWORK_NAMESPACE = "/proc/self/ns/net"


@dataclasses.dataclass(frozen=True, slots=True)
class AddressRemoval:
    """The addresses to remove, unless a daemon runs their cluster `delay_ms` after the lease has ended."""

    cluster: str
    addresses: tuple[Address, ...]
    delay_ms: int

    def script(self) -> str:
        """Return the commands for a POSIX shell. If a program is missing, they remove nothing, and still succeed."""
        namespace = shlex.quote(os.readlink(NETWORK_NAMESPACE))
        lock = shlex.quote(f" @{cluster_lock.PREFIX}{self.cluster}".replace(".", r"\.") + "$")
        lines = [
            f"sleep {self.delay_ms / 1000:.3f} || exit 0",
            f'test "$(readlink {NETWORK_NAMESPACE})" = {namespace} || exit 0',
            f"grep -q {lock} /proc/net/unix",
            "test $? = 1 || exit 0",
        ]
        # `to` matches any prefix length. `dynamic` spares a permanent address, which only another program can have set.
        for address in self.addresses:
            if address.device is not None:
                lines.append(f"ip address flush dev {shlex.quote(address.device)} to {address.ip} dynamic")
        return "\n".join([*lines, "exit 0", ""])
