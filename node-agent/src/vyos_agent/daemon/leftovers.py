"""Remove the routes, rules, macvlans and fences that no cluster uses any more. Unlike addresses, they never expire."""

from __future__ import annotations

import contextlib
import errno
from collections.abc import Callable, Collection

from vyos_agent.daemon.cluster import Cluster
from vyos_agent.daemon.components import fence
from vyos_agent.daemon.kernel.addresses.kube_proxy import has_harmless_copies
from vyos_agent.daemon.kernel.routing import objects
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.daemon.process.object_locks import ObjectLocks
from vyos_agent.daemon.shared_resources import SharedResources


async def remove(
    shared: SharedResources, locks: ObjectLocks, clusters: Collection[Cluster], served: Callable[[], frozenset[str]]
) -> None:
    """Remove what neither these running clusters nor other daemons use. Raises OSError.

    `served()` returns the names of the clusters whose fences stay. They may change while the kernel is read.
    """
    kernel = shared.system.kernel
    named = {address.ip for cluster in clusters for address in cluster.desired.core.addresses}
    if any(map(_is_removed_owner, clusters)):  # it has no locks on the objects that it still uses
        raise OSError(errno.EBUSY, "a handover is under way")
    await shared.links.run(lambda: objects.sweep(kernel, locks.is_locked))
    unknown = await shared.links.run(lambda: _marked_addresses(kernel)) - named
    await fence.sweep(shared.executor, shared.ruleset, served(), may_be_needed=bool(unknown))


def _is_removed_owner(cluster: Cluster) -> bool:
    core = cluster.desired.core
    return any(cluster.owns(group.name) for group in core.groups if core.me not in group.members)


def _marked_addresses(open_kernel: type[Kernel]) -> set[str]:
    """Return the IP addresses that any daemon has added. Blocks. Raises OSError."""
    with contextlib.closing(open_kernel()) as kernel:
        return {address.address for address in kernel.addresses(skip=has_harmless_copies) if address.marked}
