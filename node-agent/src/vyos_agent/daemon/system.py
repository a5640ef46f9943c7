"""The daemon's access to its machine: clock, kernel, sockets and child processes."""

from __future__ import annotations

import dataclasses
import select
import socket
import time
from collections.abc import Callable
from pathlib import Path

from vyos_agent.core.node import Node
from vyos_agent.daemon.components import fence
from vyos_agent.daemon.components.stale_sockets import CloseSockets
from vyos_agent.daemon.gateway.host_next_hops import Requests
from vyos_agent.daemon.gateway.nat_watch import NatSources
from vyos_agent.daemon.gateway.profile_reader import ProfileReader
from vyos_agent.daemon.health.checks import Checks
from vyos_agent.daemon.health.monitors import Monitors
from vyos_agent.daemon.health.ping_thread import PingThread
from vyos_agent.daemon.host import script_permissions
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.sync_process import SyncProcess
from vyos_agent.daemon.kernel import tcp_sockets
from vyos_agent.daemon.kernel.addresses.address_worker import AddressWorker
from vyos_agent.daemon.kernel.addresses.inspector import AddressInspector
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.nftables import source_nat
from vyos_agent.daemon.kernel.nftables.ruleset import Ruleset
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.daemon.lan.announcer import Announcer
from vyos_agent.daemon.lan.listener import RequestListener
from vyos_agent.daemon.lan.neighborhood import Neighborhood
from vyos_agent.daemon.lan.prober import Prober
from vyos_agent.daemon.process import cluster_lock
from vyos_agent.daemon.process.boot_id import read_boot_id
from vyos_agent.daemon.process.clock import Clock
from vyos_agent.daemon.runner import Runner
from vyos_agent.daemon.transport import memberships, multicast


@dataclasses.dataclass(frozen=True, slots=True)
class System:
    """The clock, and a factory for each part that does I/O. The defaults use Linux; the simulator passes in models."""

    clock: Clock = time
    # The kernel:
    kernel: type[Kernel] = Kernel
    boot_id: Callable[[], str] = read_boot_id
    links: type[Links] = Links
    interface_name: Callable[[int], str] = socket.if_indextoname
    address_worker: type[AddressWorker] = AddressWorker
    address_inspector: type[AddressInspector] = AddressInspector
    ruleset: type[Ruleset] = Ruleset
    nat_sources: NatSources = source_nat.sources
    snat_addresses: Callable[[], frozenset[bytes]] = source_nat.targets
    profile_reader: type[ProfileReader] = ProfileReader
    close_sockets: CloseSockets = tcp_sockets.close_stale
    # Sockets:
    multicast_socket: multicast.OpenSocket = multicast.open_socket
    refresh_membership: memberships.Refresh = memberships.refresh
    poll: Callable[[], select.poll] = select.poll
    fence_socket: Callable[[], socket.socket] = fence.open_socket
    lock: Callable[[str], socket.socket] = cluster_lock.lock
    announcer: type[Announcer] = Announcer
    prober: type[Prober] = Prober
    neighborhood: type[Neighborhood] = Neighborhood
    next_hop_requests: type[Requests] = Requests
    request_listener: type[RequestListener] = RequestListener
    monitors: type[Monitors] = Monitors
    checks: type[Checks] = Checks
    ping_thread: type[PingThread] = PingThread
    # Processes:
    inspect_script: Callable[[Path, str], script_permissions.Permissions | None] = script_permissions.inspect
    child_processes: type[ChildProcesses] = ChildProcesses
    sync_process: type[SyncProcess] = SyncProcess
    # These do no I/O. The simulator wraps them to check its invariants and to inject events.
    node: type[Node] = Node
    runner: type[Runner] = Runner


LINUX = System()
