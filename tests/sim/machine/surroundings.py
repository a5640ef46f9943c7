"""What the daemon reaches besides kernel and systemd: the disk, programs, monitors, checks, the sync process and the
LAN."""

from __future__ import annotations

import asyncio
import ipaddress
import typing
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path

from vyos_agent.core.effects import AskNeighbors
from vyos_agent.core.events import Checked, NeighborsReplied
from vyos_agent.daemon.components import beacons
from vyos_agent.daemon.components.fence import NFT
from vyos_agent.daemon.gateway import profile
from vyos_agent.daemon.gateway.client import WAITS, OwnerSilent
from vyos_agent.daemon.gateway.host_next_hops import DOUBT_S
from vyos_agent.daemon.host.script_permissions import Permissions
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.lan.address_probe import ClusterProbes
from vyos_agent.daemon.lan.address_record import AddressRecord
from vyos_agent.daemon.lan.duplicate_search import ReplyFilter
from vyos_agent.daemon.sole_ownership import SoleOwnership
from vyos_agent.daemon.state_store import StateStore
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_agent.sync_protocol import ClusterSyncConfig, GroupKey, GroupState, GroupSyncConfig, MergeResult
from vyos_api.agent.node_config import Address, Group, NodeConfig
from vyos_api.states import HookEvent

if typing.TYPE_CHECKING:
    from sim.machine.host import Host

ASK_MS = 300
"""How long the LAN is asked whether another host has an address."""
STRANGER_MAC = b"strang"
NFT_MS = (5, 40)
CHECK_RUN_MS = 50
COPY_MS = 300
"""How long the first copy of the connections takes."""


class Disk(StateStore):
    """The state directory, whose contents the host keeps."""

    def __init__(self, host: Host) -> None:
        super().__init__(None)
        self._host = host

    def epochs(self, cluster_id: bytes) -> dict[str, int]:
        return dict(self._host.disk)

    def save_epochs(self, cluster_id: bytes, cluster: str, epochs: Mapping[str, int]) -> None:
        self._host.disk = dict(epochs)

    def addresses(self, cluster_id: bytes, uid: str) -> AddressRecord:
        return self._host.address_record or AddressRecord(uid)

    def save_addresses(self, cluster_id: bytes, record: AddressRecord) -> None:
        self._host.address_record = record

    def sole_ownership(self, cluster_id: bytes) -> SoleOwnership | None:
        return self._host.sole_ownership

    def save_sole_ownership(self, cluster_id: bytes, record: SoleOwnership | None) -> None:
        self._host.sole_ownership = record

    def default_routes(self) -> Mapping[int, str]:
        return self._host.default_routes

    def save_default_routes(self, interfaces: Mapping[int, str]) -> None:
        self._host.default_routes = interfaces

    def expected_routes(self) -> Mapping[int, typing.Any]:
        return self._host.expected_routes

    def save_expected_routes(self, routes: Mapping[int, typing.Any]) -> None:
        self._host.expected_routes = routes

    def endpoints(self, cluster_id: bytes) -> tuple[Endpoints, ...]:
        return self._host.endpoints

    def save_endpoints(self, cluster_id: bytes, endpoints: tuple[Endpoints, ...]) -> None:
        self._host.endpoints = endpoints


def inspect_script(host: Host, directory: Path, name: str) -> Permissions | None:
    return Permissions() if name in host.hooks_ms else None


class Programs:
    """Runs hooks and nft, which take time."""

    def __init__(self, host: Host) -> None:
        self._host = host

    async def run(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        host = self._host
        assert argv[0] == NFT
        before = host.kernel.answers()
        await asyncio.sleep(host.rng.randint(*NFT_MS) / 1000)
        host.kernel.newer_than_fence = host.kernel.answers() - before
        host.kernel.load_fence(" ".join(argv[1:]))
        host.kernel.newer_than_fence = frozenset()
        return ""

    async def run_hook(self, argv: list[str], environment: dict[str, str], limit_s: float) -> str:
        host = self._host
        _, event, _, group = argv
        host.world.note(host.name, f"runs the hook {event} of {group}")
        host.world.hook_began(host, event, group)
        await asyncio.sleep(min(host.hooks_ms.get(event, 0) / 1000, limit_s))
        host.world.hook_ended(host, event, group)
        if host.hooked_group in (None, group):
            host.on_hook(event)
        if event == HookEvent.VERDICT_CHANGED:
            if host.is_webhook_down:
                return "exit code 7"
            host.messages.append(environment)
        return ""


class LanPings:
    """Reports which hosts of eth0 reply to pings. Unlike ARP, these must pass the firewalls."""

    def __init__(self, host: Host, answer: Callable[[Mapping[str, bool]], None]) -> None:
        self._host = host
        self._answer = answer

    def set(self, addresses: Iterable[str], **intervals: object) -> None:
        network, name = self._host.world.network, self._host.name
        is_filtered = name in network.dropping_icmp or (name, "eth0") in network.mute
        asyncio.get_running_loop().call_soon(self._answer, dict.fromkeys(addresses, not is_filtered))

    def close(self) -> None:
        pass


class Monitors:
    """Reports which monitors the host reaches, in place of pings."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._answer: Callable[[Mapping[str, bool]], None] | None = None
        self._targets: tuple[str, ...] = ()

    def open(self, cluster: str, answer: Callable[[Mapping[str, bool]], None]) -> Monitors | LanPings:
        if cluster == beacons.NAME:
            return LanPings(self._host, answer)
        self._answer = answer
        return self

    def set(self, addresses: Iterable[str], **intervals: object) -> None:
        self._targets = tuple(addresses)
        asyncio.get_running_loop().call_later(self._host.monitored_after_ms / 1000, self.report)

    def report(self) -> None:
        if self._answer is not None and self._targets:
            self._answer({target: self._host.monitors.get(target, True) for target in self._targets})

    def close(self) -> None:
        self._answer = None


class Checks:
    """Reports which health checks pass on the host, in place of running them."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._answer: Callable[[Checked, Mapping[str, Mapping[str, str]]], None] | None = None
        self._names: dict[str, list[str]] = {}
        self.run_ms = CHECK_RUN_MS
        self.about_to_fail: tuple[str, ...] = ()
        """The groups with a check whose runs fail, but not yet `fall` times."""
        self.about_to_pass: tuple[str, ...] = ()
        """The names of the failed checks whose next run passes."""
        self.recently_failed: frozenset[str] = frozenset()
        """The names of the checks that pass, but have just had a failed run."""
        self._recovering: set[tuple[str, str]] = set()

    def open(self, cluster: str, answer: Callable[[Checked, Mapping[str, Mapping[str, str]]], None]) -> typing.Any:
        self._answer = answer
        self.opened = _OpenChecks(self)
        return self.opened

    def set(self, config: NodeConfig) -> None:
        self._names = {group.name: [check.name for check in group.all_checks] for group in config.groups}
        asyncio.get_running_loop().call_later(self._host.monitored_after_ms / 1000, self.report)

    def report(self) -> None:
        failing = self._host.failing
        if self._answer is not None:
            results = {g: {name: (g, name) not in failing for name in names} for g, names in self._names.items()}
            errors = {
                g: {name: "simulated" for name in names if (g, name) in failing} for g, names in self._names.items()
            }
            self._answer(Checked(results, frozenset(self._recovering & failing)), errors)

    def end_repeat(self, group: str, names: Collection[str], on_done: Callable[[], None]) -> None:
        self._recovering = {(group, name) for name in names if name in self.about_to_pass}
        self.report()
        on_done()

    async def close(self) -> None:
        pass


class _OpenChecks:
    def __init__(self, checks: Checks) -> None:
        self._checks = checks
        self.proxy_may_restart: frozenset[str] = frozenset()

    def set(self, config: NodeConfig, owned: object) -> None:
        self._checks.set(config)

    def own(self, group: str, *, owns: bool) -> None:
        """The simulated checks run on every member."""

    def set_ownerless(self, groups: object) -> None:
        """The simulated checks have no `rise`."""

    def recheck(self, group: str, on_passed: Callable[[frozenset[str]], None]) -> None:
        if group not in self._checks.about_to_fail:
            asyncio.get_running_loop().call_later(self._checks.run_ms / 1000, on_passed, self._checks.recently_failed)

    def repeat_failed(self, group: str, names: Collection[str], on_done: Callable[[], None]) -> None:
        run_s = self._checks.run_ms / 1000
        asyncio.get_running_loop().call_later(run_s, self._checks.end_repeat, group, names, on_done)

    def close(self) -> None:
        pass


class SyncProcess:
    """Reports a group as in sync while the owner that the daemon has named runs, is reachable, and does not stall."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.states: dict[GroupKey, GroupState] = {}
        self.problem = None
        self.errors = dict[str, int]()
        self.listing = False
        self.listeners: set[Callable[[], None]] = set()
        self._config: ClusterSyncConfig | None = None
        self._timer: asyncio.TimerHandle | None = None

    def configure(self, name: str, cluster: ClusterSyncConfig) -> None:
        if cluster != self._config:
            self._config = cluster
            self._report_after(COPY_MS)

    def forget(self, cluster_id: str) -> None:
        self._config = None

    async def close(self) -> None:
        pass

    def _report_after(self, wait_ms: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._config is not None and any(group.members for group in self._config.groups):
            self._timer = asyncio.get_running_loop().call_later(wait_ms / 1000, self._report)

    def _report(self) -> None:
        if (config := self._config) is not None:
            states = [
                GroupState(
                    (config.id, g.name),
                    g.owner,
                    self._is_copied(g),
                    merged=MergeResult(g.merge),
                    definition=g.definition,
                )
                for g in config.groups
                if g.members
            ]
            self.states = {state.key: state for state in states}
            self._report_after(max(COPY_MS, self._host.config.keepalive_ms))
            for listener in tuple(self.listeners):
                listener()

    def _is_copied(self, group: GroupSyncConfig) -> bool:
        me, world = self._host, self._host.world
        owner = world.hosts.get(group.owner or "")
        if owner is None or owner is me or not owner.runs or {me.name, owner.name} & world.stalled_copies:
            return False
        return world.network.hears(me.name, owner.name) and world.network.hears(owner.name, me.name)


class ProfileReader:
    """The host's settings, and the echo requests of forwarding checks. A host's name stands for its MAC address."""

    def __init__(self, host: Host) -> None:
        self._host = host

    async def inspect(self, group: Group, config: object, role: object) -> profile.LocalProfile:
        name = self._host.name
        interface = profile.Interface(name not in self._host.world.not_forwarding, 1500, name.encode())
        return profile.LocalProfile(profile.Profile(dict.fromkeys(profile.interfaces(group), interface)))

    def client(self) -> ProfileReader:
        return self

    async def run(self, probe: object, macs: Mapping[Address, bytes], timeout_s: float) -> bool:
        world, network, me = self._host.world, self._host.world.network, self._host.name
        gateway, owner = next(((address, mac.decode()) for address, mac in macs.items()), (None, ""))
        has_gateway = gateway is not None and gateway in world.held.get(owner, ())
        lan = (gateway.interface or "") if gateway else ""
        replies = [has_gateway and network.passes(me, owner, lan) and network.passes(owner, me, lan) for _ in WAITS]
        if owner not in world.dropping | world.not_forwarding and any(reply and world.path(owner) for reply in replies):
            return True
        await asyncio.sleep(timeout_s)
        if not any(replies[1:]):
            if me in world.have_dropped:  # it may have handed over to this owner ([GATEWAY-1])
                world.have_dropped.add(owner)
            raise OwnerSilent("the owner does not reply", "check the LAN")
        world.have_dropped.add(owner)
        return False

    def close(self) -> None:
        pass


class NextHopRequests:
    def __init__(self, host: Host) -> None:
        self._host = host

    async def ask(self, link: Link, via: str) -> bool:
        has_replied = self._host.world.neighbors.replies(self._host, ipaddress.ip_address(via).packed, link.name)
        await asyncio.sleep(0 if has_replied else DOUBT_S)
        return has_replied

    def close(self) -> None:
        pass


class AddressInspector:
    """Finds nothing. Sysctls and the routes of other programs are tested with real kernels."""

    faults = ()

    def watch(self, groups: object) -> None:
        pass

    def follow(self, failed: object, on_repair: object) -> None:
        pass


class RequestListener:
    """Receives nothing. What a client does with two replies is tested with real kernels."""

    def __init__(self, link: object) -> None:
        pass

    def filenos(self) -> list[int]:
        return []

    def close(self) -> None:
        pass


class Lan:
    """ARP, in place of the announcer and the prober. The periodic checks of the owners are not simulated."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def announce(self, address: Address, *, with_reply: bool = True) -> bool:
        self._host.world.announce(self._host, (address,))
        return True

    def within_budget(self, address: Address, announce: Callable[[], object]) -> None:
        asyncio.get_running_loop().call_soon(announce)

    def announce_to(self, address: Address, mac: bytes, is_wanted: Callable[[], bool]) -> None:
        if is_wanted():
            self._host.world.neighbors.announced_to(self._host, address, mac)

    async def macs_of_peer(self, target: object) -> frozenset[bytes]:
        """Return no reply. The replies only change a message, so they are not simulated."""
        return frozenset()

    async def find_duplicates(
        self, probes: object, addresses: Collection[Address], living: Collection[str], counts: ReplyFilter
    ) -> dict[Address, bytes]:
        world = self._host.world
        world.asks_lan(self._host, addresses)
        await asyncio.sleep(ASK_MS / 1000)
        taken = world.taken(self._host, addresses, living)
        macs = {address: STRANGER_MAC if name is None else world.hosts[name].mac for address, name in taken.items()}
        return {address: mac for address, mac in macs.items() if counts(address, mac, False)}

    async def ask(
        self, request: AskNeighbors, shared: object, members: object, served: Callable[[], Collection[Address]]
    ) -> NeighborsReplied:
        return await self._host.world.neighbors.ask(self._host, request, served)

    def set(self, probes: ClusterProbes, roles: object) -> None:
        self._host.on_used = probes.on_used

    def report(self, probes: object, strangers: object) -> None:
        pass

    def close(self) -> None:
        pass
