"""Track the node's own addresses: the IP versions and subnets of each interface, and which addresses are permanent.

They are read before a cluster is started or changed, and shortly after an address was added or removed. Changes in
quick succession cause only one read.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import logging
import socket
from collections.abc import Callable, Sequence

from vyos_agent.daemon.kernel.addresses import kube_proxy
from vyos_agent.daemon.kernel.addresses.interface_lookup import Subnet
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.retry import Retry
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, identity
from vyos_agent.daemon.process import background
from vyos_api.agent.node_config import Address, is_link_local

logger = logging.getLogger(__name__)

PERMANENT_S = 60
"""An unmarked address with a longer lifetime counts as permanent. This daemon only sets shorter lifetimes."""
SETTLE_S = 0.05
"""How long a read waits for further changes."""
STRICT_ARP_S = 5.0
"""How often to look whether kube-proxy's copies have become harmless. The kernel sends no event for that sysctl."""


class NodeAddresses:
    """The node's own addresses. One object per daemon, used in the event loop."""

    def __init__(
        self, links: Links, open_kernel: type[Kernel] = Kernel, name_of: Callable[[int], str] = socket.if_indextoname
    ) -> None:
        self.listeners: set[Callable[[], None]] = set()
        """Called after each change."""
        self._links = links
        self._open_kernel = open_kernel
        self._name_of = name_of
        self._entries: tuple[KernelAddress, ...] | None = None
        self._by_index: dict[int, list[KernelAddress]] = {}
        self._ips: frozenset[str] = frozenset()
        self._is_stale = asyncio.Event()
        """Set if an address has changed since the last read began, so that another read must follow."""
        self._retry = Retry(logger)
        self._strict_arp_timer: asyncio.TimerHandle | None = None
        self._task = background.start("addresses of the node", self._watch, on_error=self.moved)

    async def read(self) -> None:
        """Read the addresses now, so that a new cluster knows them before it can claim a group."""
        self._is_stale.clear()
        try:
            entries = await self._links.run(self._ask)
        except OSError as error:
            self._retry.failed(f"cannot read the node's addresses: {error.strerror}", self.moved)
            return
        self._retry.end()
        before = self._entries
        self._entries = entries
        self._by_index = {}
        self._ips = frozenset(entry.address for entry in entries)
        for entry in entries:
            self._by_index.setdefault(entry.index, []).append(entry)
        self._await_strict_arp(self._index_of_copies())
        if _comparable(before) != _comparable(entries):
            for listener in tuple(self.listeners):
                listener()

    def moved(self) -> None:
        """Schedule another read, because an address was added or removed by another program."""
        self._is_stale.set()

    @property
    def entries(self) -> tuple[KernelAddress, ...]:
        """The addresses without this project's mark, in the kernel's order."""
        return self._entries or ()

    def on(self, index: int) -> Sequence[KernelAddress]:
        """Return the `entries` of one interface."""
        return self._by_index.get(index, ())

    def is_routed(self, index: int) -> bool:
        """Return whether an interface has an address besides those in fe80::/10. A pod's veth has none."""
        return not all(is_link_local(entry.address) for entry in self.on(index))

    def has(self, ip: str) -> bool:
        """Return whether the node has this IP address as its own address on any interface."""
        return ip in self._ips

    def families(self, index: int) -> frozenset[int] | None:
        """Return the IP versions that an interface has addresses of, or None if they are not known yet."""
        return None if self._entries is None else frozenset(entry.ip.version for entry in self.on(index))

    def permanent_on(self, address: Address) -> str | None:
        """Return the interface on which the administrator has set this address permanently, or None."""
        if not self.has(address.ip):
            return None
        wanted = identity(address, self._links.get(address.interface))
        entries = [entry for entry in self.entries if entry.identity == wanted and entry.left_s > PERMANENT_S]
        return next((name for entry in entries if (name := self._interface(entry)) is not None), None)

    def subnets(self) -> list[Subnet]:
        """Return the addresses that have a subnet."""
        entries = [entry for entry in self.entries if entry.prefix < entry.ip.max_prefixlen]
        return [Subnet(name, entry) for entry in entries if (name := self._interface(entry)) is not None]

    async def close(self) -> None:
        """Stop reading addresses."""
        self._await_strict_arp(None)
        self._task.cancel()
        await asyncio.wait([self._task])

    async def _watch(self) -> None:
        while await self._is_stale.wait():
            await asyncio.sleep(SETTLE_S)
            await self.read()

    def _index_of_copies(self) -> int | None:
        """Return kube-proxy's interface if its copies count as the node's addresses, because strictARP is off."""
        of_hosts = (entries[0] for entries in self._by_index.values() if entries[0].prefix == ipaddress.IPV4LENGTH)
        return next((entry.index for entry in of_hosts if self._interface(entry) == kube_proxy.INTERFACE), None)

    def _await_strict_arp(self, index: int | None) -> None:
        """Read the addresses again once the copies on this interface are harmless. None ends the wait."""
        if self._strict_arp_timer is not None:
            self._strict_arp_timer.cancel()
        if index is not None:
            self._strict_arp_timer = asyncio.get_running_loop().call_later(STRICT_ARP_S, self._check_strict_arp, index)

    def _check_strict_arp(self, index: int) -> None:
        self._await_strict_arp(index)
        with contextlib.suppress(OSError):
            if kube_proxy.has_harmless_copies(socket.AF_INET, index):
                self.moved()

    def _ask(self) -> tuple[KernelAddress, ...]:
        with contextlib.closing(self._open_kernel()) as kernel:
            return tuple(entry for entry in kernel.addresses(skip=kube_proxy.has_harmless_copies) if not entry.marked)

    def _interface(self, entry: KernelAddress) -> str | None:
        try:
            return self._name_of(entry.index)
        except OSError:  # the interface has been removed
            return None


def _comparable(entries: tuple[KernelAddress, ...] | None) -> object:
    """Return a value that changes when an address changes or becomes permanent."""
    return None if entries is None else frozenset((entry, entry.left_s > PERMANENT_S) for entry in entries)
