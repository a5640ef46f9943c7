"""Decide how long a held address may wait for an interface on which IPv6 is disabled.

NetworkManager sets `disable_ipv6` for a moment whenever it activates or reapplies a profile. The kernel removes all
IPv6 addresses of the interface, and rejects new ones with EACCES. The core releases a whole group for one rejected
address. So the address worker does not report this error at once, but tries again:

    0 ms     another program disables IPv6. The address is rejected, and is reported as neither held nor failed
    20 ms    the worker makes another pass, and the address is rejected again
    50 ms    the program enables IPv6
    60 ms    the address is added, and the core announces it

If IPv6 stays disabled, the error is reported after GRACE_MS. An address that this node was not holding gets no grace:
another member may be waiting to serve it.
"""

from __future__ import annotations

import errno
from collections.abc import Collection

from vyos_agent.daemon.kernel.rtnetlink import KernelAddress
from vyos_api.agent.node_config import Address

GRACE_MS = 300
"""For how long an address is tried again. If IPv6 stays disabled, the failover is this much later."""
RETRY_MS = 20


class Ipv6Grace:
    """The addresses of one cluster that wait for IPv6. Only the address worker's thread uses it."""

    def __init__(self) -> None:
        self.waiting: dict[Address, KernelAddress] = {}
        """The addresses that the current pass has excused, and that need another pass after RETRY_MS."""
        self._held: frozenset[Address] = frozenset()
        """The wanted addresses that the kernel has had. One may be missing for several passes before it is rejected,
        because it is not added with less than a second of its lifetime left."""
        self._since_ms: dict[Address, int] = {}
        """When each address that was held, and is still missing, was first rejected."""

    def begin_pass(self, wanted: Collection[Address], placed: Collection[Address]) -> None:
        """Record which addresses the core wants, and which the kernel had after the previous pass."""
        self.waiting = {}
        self._held = self._held.union(placed).intersection(wanted)
        self._since_ms = {
            address: since_ms
            for address, since_ms in self._since_ms.items()
            if address in wanted and address not in placed
        }

    def excuses(self, address: Address, entry: KernelAddress, error: OSError, at_ms: int) -> bool:
        """Return whether a rejected address is to be tried again instead of being reported. If so, it is `waiting`."""
        if error.errno != errno.EACCES or entry.ip.version != 6 or address not in self._held:
            return False
        since_ms = self._since_ms.setdefault(address, at_ms)
        if at_ms + RETRY_MS > since_ms + GRACE_MS:
            return False
        self.waiting[address] = entry
        return True
