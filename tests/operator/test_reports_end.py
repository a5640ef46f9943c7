"""Each reason of docs/conditions.md ends after its repair, without a restart and without `force`.

A row of TABLE has the reasons that a fault gives, the fault, and the repair. Its class says where it runs. A reason
that must outlast the repair says so in its message, which the row checks.
"""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from sim import build
from sim.build import INTERNET, SHARED
from sim.cluster import cluster as simulated_cluster
from sim.cluster import plug, reconfigure
from sim.machine.kernel import NEXT_HOP
from sim.site import HOSTS
from testbed.lan import mistakes
from testbed.lan.gateway import INSIDE, Gateway
from testbed.lan.readiness import Status
from testbed.matrix.status import Collector
from vyos_agent.core.events import Forced, Listing
from vyos_agent.core.model import Keyring
from vyos_api.agent.node_config import Address, Route
from vyos_api.states import Force, Quorum
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster import plan
from vyos_operator.controllers.cluster.observed import Absence, World
from vyos_operator.controllers.cluster.spec.node_addresses import UsedAddresses
from vyos_operator.kube import resources

from . import worlds
from .reasons import ENUMS
from .services import service
from .watched import Watched, body, child
from .worlds import Json, cluster, group

TESTS = Path(__file__).parents[1]
NOTICED_S = 60
Step = Callable[[Any], object]


@dataclasses.dataclass(frozen=True)
class Row:
    reasons: str
    """Such as "Degraded/MemberDown FailoverReady/NoStandby"."""


@dataclasses.dataclass(frozen=True)
class NoFault(Row):
    """Reasons that need no repair."""


@dataclasses.dataclass(frozen=True)
class Elsewhere(Row):
    """Another test causes these reasons, and asserts their end after the repair."""

    test: str


@dataclasses.dataclass(frozen=True)
class Fault(Row):
    cause: Step
    repair: Step
    settings: Json = dataclasses.field(default_factory=dict)
    ends_s: int = 60
    """The time from the repair in which all conditions must be green."""
    trial: Step | None = None
    """What ends a report that must outlast the repair."""
    says: str = ""
    """The words by which the message announces that trial, or a backoff."""


class Simulated(Fault):
    """The daemons a and b run in the simulator, and a is the owner. The steps get a `SimulatedSite`."""


class Planned(Fault):
    """The operator plans for node1 and node2. The steps get a `PlannedSite`."""


class Cached(Fault):
    """The operator's controllers see objects change. The steps get a `CachedSite`."""


class Real(Fault):
    """The daemons r1 and r2 run the example of docs/gateway.md, and r1 is the owner. The steps get the `Gateway`."""


def with_hidden(conditions: list[Json], problems: list[Problem]) -> list[Json]:
    """Repeat each condition with the reason of each problem in its message. It shows only the most important one."""
    return conditions + [
        condition | {"reason": reason}
        for condition, problem in itertools.product(conditions, problems)
        for reason in ENUMS.get(condition["type"], ())
        if reason == (problem.reason or problem.state) and problem.message in condition["message"]
    ]


class SimulatedSite:
    def __init__(self, members: str = "ab", **settings: Any) -> None:
        self.world = simulated_cluster(members, check=False, asks_first=True, **settings)
        self.world.neighbors.hosts |= {"eth0": list(HOSTS.values()), "eth1": [NEXT_HOP]}
        self.world.neighbors.known["a", "eth0"] = dict.fromkeys(HOSTS.values())
        self.world.have_dropped.update(members)  # lets a forwarding check blame any of them
        self.network = self.world.network
        self.a = self.world.hosts["a"]
        self.b = self.world.hosts["b"]
        self.without_api: set[str] = set()
        self._status = Collector(build.desired(self.a.config, 694, {}).config)

    def wait(self, seconds: int) -> None:
        self.world.run(1000 * seconds)

    def conditions(self) -> list[Json]:
        hosts = self.world.hosts.values()
        newest = max((host.config for host in hosts), key=lambda config: config.generation)
        self._status.config = build.desired(newest, 694, {}).config
        reports = [host.agent.report() for host in hosts if host.runs and host.name not in self.without_api]
        self._status.write(reports)
        shown = self._status.all_conditions([report.node for report in reports], expired=self.without_api)
        return with_hidden(shown, [problem for report in reports for problem in report.clusters[0].problems])

    def edit(self, members: str = "", **fields: Any) -> None:
        """Change fields of the group on these members; by default, on all."""
        for name in members or self.world.hosts:
            groups = (msgspec.structs.replace(self.world.hosts[name].config.groups[0], **fields),)
            reconfigure(self.world, name, groups=groups)

    def set(self, members: str, **fields: Any) -> None:
        """Change fields of these members' configurations, in the same generation."""
        for name in members:
            reconfigure(self.world, name, generation=self.world.hosts[name].config.generation, **fields)

    def plug(self, members: str, interface: str, *, up: bool) -> None:
        for name in members:
            plug(self.world, name, up=up, interface=interface)


class PlannedSite:
    """Its agents apply each configuration at once. node2 adds `stated` to its entry."""

    def __init__(self, **fields: Any) -> None:
        self.world: World = worlds.world(cluster(**fields))
        self.stated: Json = {}
        self.is_reporting = True
        self._fields = fields

    def wait(self, seconds: int) -> None:
        self.world = worlds.carried_out(self.world)
        generation = self.world.cluster["metadata"]["generation"]
        owner = worlds.node_entry("node1", generation, cluster=("Owner", "node1"))
        standby = worlds.node_entry("node2", generation, cluster=("Standby", "node1"))
        standby |= {"fastTakeover": {"state": "Armed"}} | self.stated
        owner |= {"fastTakeover": {"state": "NotStandby"}}
        if self.is_reporting:
            self.world = worlds.reported(self.world, owner, standby, groups=(worlds.owned("node1"),))

    def conditions(self) -> list[Json]:
        return worlds.carried_out(self.world).cluster["status"]["conditions"]

    def edit(self, *groups: Json, **fields: Any) -> None:
        self.world = worlds.edited(self.world, cluster(*groups, **self._fields | fields))

    def set(self, **fields: Any) -> None:
        self.world = dataclasses.replace(self.world, **fields)

    def create(self, *groups: Json, **fields: Any) -> None:
        """Replace the cluster by a new one, for which no agent has reported."""
        self.world = worlds.world(cluster(*groups), **fields)
        self.is_reporting = False

    def start_agents(self) -> None:
        self.set(agents=dict.fromkeys(self.world.nodes), secret=worlds.secret(secret=worlds.SECRET))
        self.is_reporting = True


class CachedSite:
    """The operator has the chart's default permissions. Its agents have not reported."""

    def __init__(self) -> None:
        self.watched = Watched(report_external_ips=True)
        self.watched.put(resources.SECRETS, worlds.secret(secret=worlds.SECRET))
        self._versions = itertools.count(1)
        self.edit()

    def conditions(self) -> list[Json]:
        assessment = plan.assess(self.watched.world("edge"))
        problems = self.watched.manager.clusters.review(assessment)
        return [{"type": "Degraded", "reason": problem.reason, "message": problem.message} for problem in problems]

    def edit(self, **fields: Any) -> None:
        version = next(self._versions)
        edge = body("edge", group() | fields, version=version, generation=version)
        self.watched.put(resources.CLUSTERS, edge)
        self.watched.put(resources.CONFIG_MAPS, child(edge, "node1", version))

    def expose(self, *external_ips: str) -> None:
        exposed = service()
        exposed["spec"]["externalIPs"] = list(external_ips)
        exposed["metadata"]["resourceVersion"] = str(next(self._versions))
        self.watched.put(resources.SERVICES, exposed)


class RealSite:
    def __init__(self, gateway: Gateway) -> None:
        self._routers = gateway.routers
        self._status = Status(gateway)
        self.wait = time.sleep

    def conditions(self) -> list[Json]:
        problems = [problem for router in self._routers for problem in router.reported()]
        return with_hidden(self._status.all_conditions(), problems)


def on_standby(commands: str) -> Step:
    return lambda routers: mistakes.shell(routers, routers.routers[1], commands)


def on_client(commands: str) -> Step:
    return lambda routers: routers.client.exec("sh", "-ec", commands)


def both(*steps: Step) -> Step:
    return lambda site: [step(site) for step in steps]


def force(member: str, *, override: bool = False) -> Step:
    return lambda site: site.world.hosts[member].feed(Forced(Force.ACTIVE, "g", override=override))


def seconds(count: int) -> Step:
    return lambda site: site.wait(count)


def own_uplink(interface: str | None) -> Step:
    """Give b a NAT rule for eth1, and a default route on this interface, or none."""
    return lambda site: site.b.kernel.set_default_route(interface, has_source_nat=True)


def unknown(kind: str) -> Step:
    """Let node2 report a problem that only a newer release knows."""
    return lambda site: site.stated.update(deviations=[{"kind": kind, "name": "x", "state": "Novel", "effect": "None"}])


UNIT = "named.service"
MONITOR = "192.0.2.1"
EXTRA = Address("192.168.0.124", 24, "eth0")
TWO_LINKS = {"interfaces": ("eth0", "eth1")}
FAST = TWO_LINKS | {"fast_takeover_ms": 300}
VOTERS = {"members": "abc", "quorum": Quorum.MAJORITY, "dead_ms": 4_000}
ROUTED = {"objects": [Route("0.0.0.0/0", "192.168.0.254")]}
CHECKED = {"checks": [build.check()]}
FORWARDED = {"checks": [INTERNET]}
NO_POD = Absence("has no running agent", "start it", dead=True)
SHARED_ON_NODE = UsedAddresses({"192.168.0.123": "the InternalIP of node3"})

# fmt: off
TABLE: list[Row] = [
    NoFault("Ready/Healthy Accepted/Accepted Programmed/Programmed Available/Available Verified/Verified"),
    NoFault("FailoverReady/Ready FastTakeoverArmed/Armed Degraded/Healthy"),

    # Routers and their links
    Simulated("Degraded/MemberDown FailoverReady/NoStandby Verified/NotChecked FastTakeoverArmed/NotStandby",
              lambda s: s.b.power_off(), lambda s: s.b.start(), FAST),
    Simulated("FailoverReady/NotReporting", lambda s: s.without_api.add("b"), lambda s: s.without_api.clear()),
    Simulated("Available/NotReporting", lambda s: s.without_api.add("a"), lambda s: s.without_api.clear()),
    Simulated("Degraded/InterfaceDown FastTakeoverArmed/TooFewLinks",
              lambda s: s.plug("b", "eth1", up=False), lambda s: s.plug("b", "eth1", up=True), FAST),
    Simulated("Degraded/InterfaceDown",  # the owner's uplink, without a NAT rule
              both(lambda s: s.world.hosts["a"].kernel.set_default_route("eth1", has_source_nat=False), seconds(1),
                   lambda s: s.plug("a", "eth1", up=False)),
              lambda s: s.plug("a", "eth1", up=True)),
    Simulated("Available/NoHeartbeatLink Degraded/NoHeartbeatLink",
              lambda s: s.plug("ab", "eth0", up=False), lambda s: s.plug("ab", "eth0", up=True)),
    Simulated("Degraded/MemberDown",  # a firewall blocks the heartbeats
              lambda s: s.network.refusing_heartbeats.add("b"), lambda s: s.network.refusing_heartbeats.clear()),
    Simulated("Available/SplitBrain Degraded/SplitBrain",
              lambda s: s.world.partition("a", "b"), lambda s: s.world.heal()),
    Simulated("Degraded/PeerUnheard",  # b is installed again, with another secret
              both(lambda s: s.b.power_off(), lambda s: setattr(s.b, "endpoints", ()),
                   lambda s: s.set("b", keyring=Keyring(2, {2: bytes(32)})), lambda s: s.b.start()),
              lambda s: s.set("b", keyring=build.KEYRING)),
    Simulated("Degraded/HeartbeatsLost FailoverReady/HeartbeatsLost",
              lambda s: s.network.no_multicast.add(("b", "eth0")), lambda s: s.network.no_multicast.clear(), TWO_LINKS),
    Simulated("FailoverReady/PortFailed",
              lambda s: s.network.port_loss.update({("b", "eth0"): (1, 1)}), lambda s: s.network.port_loss.clear(),
              TWO_LINKS),
    Simulated("FailoverReady/PortUnverified",
              both(lambda s: s.network.port_loss.update({("b", "eth0"): (1, 1)}), lambda s: s.b.start()),
              lambda s: s.network.port_loss.clear(), TWO_LINKS),
    Simulated("FailoverReady/NoSpareVote",
              lambda s: s.world.hosts["c"].power_off(), lambda s: s.world.hosts["c"].start(), VOTERS),
    Simulated("Available/NoQuorum", lambda s: s.world.partition("a", "b", "c"), lambda s: s.world.heal(), VOTERS),
    Simulated("Degraded/NoQuorum Available/Disagreement",
              lambda s: s.world.partition("ab", "c"), lambda s: s.world.heal(), VOTERS),

    # Commands and edits
    Simulated("Available/NoOwner", lambda s: s.edit(maintenance=("a", "b")), lambda s: s.edit(maintenance=())),
    Simulated("FailoverReady/Cordoned", lambda s: s.set("b", standby=True), lambda s: s.set("b", standby=False)),
    Simulated("FailoverReady/Overridden Degraded/Overridden", force("a", override=True), force("a")),
    Simulated("Programmed/Pending FailoverReady/ConfigurationDiffers",
              lambda s: s.edit("a", monitors=(MONITOR,)), lambda s: s.edit("b", monitors=(MONITOR,))),
    Simulated("Programmed/Deferred",
              lambda s: s.edit(addresses=(SHARED, Address("10.7.0.1", 24, "eht1"))),
              lambda s: s.edit(addresses=(SHARED, Address("10.7.0.1", 24, "eth1")))),
    Elsewhere("Programmed/Refused", "daemon/test_daemon.py::test_refused_configuration_keeps_the_previous_one"),

    # Addresses and routes
    Simulated("Degraded/AddressOccupied", lambda s: s.b.kernel.occupy(SHARED.ip), lambda s: s.b.kernel.occupy()),
    Elsewhere("Degraded/AddressOccupied",
              "daemon/scenarios/failover/test_lan_first_claim.py::test_no_first_claim_in_ipvs_mode_without_strict_arp"),
    Simulated("Available/AddressOccupied Degraded/AddressOccupied",
              both(lambda s: s.world.strangers.add(EXTRA), lambda s: s.edit(addresses=(SHARED, EXTRA))),
              lambda s: s.world.strangers.clear()),
    Simulated("Available/AddressOccupied",  # the repair takes it out of the spec
              both(lambda s: s.world.strangers.add(EXTRA), lambda s: s.edit(addresses=(SHARED, EXTRA))),
              lambda s: s.edit(addresses=(SHARED,))),
    Simulated("Available/AddressOccupied",  # the group moves before the repair
              both(lambda s: s.world.strangers.add(EXTRA), lambda s: s.edit(addresses=(SHARED, EXTRA)), seconds(10),
                   lambda s: s.edit(maintenance=("a",)), seconds(10), lambda s: s.edit(maintenance=())),
              lambda s: s.world.strangers.clear()),
    Simulated("Degraded/AddressFailed",
              both(lambda s: s.a.kernel.refuses.add(SHARED), lambda s: s.a.kernel.remove([SHARED])),
              lambda s: s.a.kernel.refuses.clear(), trial=force("a"), says="force active"),
    Simulated("FailoverReady/HandoverFailed",
              both(lambda s: s.b.kernel.refuses.add(SHARED), force("b")), lambda s: s.b.kernel.refuses.clear(),
              trial=force("b"), says="force active"),
    Simulated("Degraded/RoutingFailed",
              both(lambda s: setattr(s.a.kernel, "refuses_objects", True), lambda s: s.a.kernel.flush_objects()),
              lambda s: setattr(s.a.kernel, "refuses_objects", False), ROUTED, says="30 s"),
    Real("FailoverReady/SubnetDiverted",
         both(on_standby("ip address add 192.168.1.12/24 dev eth1"),
              on_standby("ip route add 192.168.1.0/24 dev eth2 table 52; ip rule add priority 52 lookup 52")),
         on_standby("ip rule del priority 52")),
    Real("Verified/TwoMACs FailoverReady/NotVerified",
         on_client(f"ip address add {INSIDE}/32 dev eth0"), on_client(f"ip address del {INSIDE}/32 dev eth0"),
         ends_s=120),
    Elsewhere("Verified/NoAnswer", "daemon/lan/test_probing.py::test_missing_answer_is_reported"),
    Elsewhere("Verified/WrongMAC", "daemon/lan/test_probing.py::test_answer_of_another_host_is_reported"),
    Elsewhere("Verified/VirtualMACDropped",
              "daemon/lan/test_probing.py::test_dropped_virtual_mac_is_reported_until_ten_checks_have_passed"),
    Elsewhere("Degraded/FenceFailed", "daemon/test_fence.py::test_missing_nft_is_reported"),

    # Checks, host services and hooks
    Simulated("Degraded/MonitorUnreachable FailoverReady/StandbyUnhealthy",
              lambda s: s.b.reaches({MONITOR: False}), lambda s: s.b.reaches({MONITOR: True}), {"monitors": [MONITOR]}),
    Simulated("Degraded/CheckFailed FailoverReady/OwnerUnhealthy",
              lambda s: [host.check("g", "web", passes=False) for host in (s.a, s.b)],
              lambda s: [host.check("g", "web", passes=True) for host in (s.a, s.b)], CHECKED),
    Simulated("Degraded/CheckFailed",  # only an owner runs the check
              lambda s: s.a.check("g", "web", passes=False), lambda s: s.a.check("g", "web", passes=True),
              {"checks": [msgspec.structs.replace(build.check(), when="Owner")]}, says="30 s"),
    Simulated("Ready/Starting FailoverReady/Checking",
              both(lambda s: setattr(s.a.systemd, "job_ms", (20_000, 20_000)), lambda s: s.edit(units=(UNIT,))),
              seconds(0)),
    Simulated("Degraded/ServiceFailed",  # the unit is not installed
              both(lambda s: s.b.systemd.absent.add(UNIT), lambda s: s.edit(units=(UNIT,))),
              lambda s: s.b.systemd.absent.clear()),
    Simulated("Degraded/ServiceFailed",  # it has failed on the previous owner
              both(lambda s: s.a.systemd.fails.add(UNIT), lambda s: s.a.systemd.crash(UNIT)),
              lambda s: s.a.systemd.fails.clear(), {"units": [UNIT]}, trial=force("a"), says="force active"),
    Simulated("FailoverReady/BackingOff",  # the repair takes the unit out of the spec
              both(lambda s: s.a.systemd.fails.add(UNIT), lambda s: s.a.systemd.crash(UNIT)),
              lambda s: s.edit(units=()), {"units": [UNIT]}),
    Simulated("Degraded/ServiceNotAllowed", lambda s: s.edit(units=("kubelet.service",)), lambda s: s.edit(units=())),
    Simulated("Degraded/Several",
              both(lambda s: s.b.reaches({MONITOR: False}), lambda s: s.b.check("g", "web", passes=False)),
              lambda s: s.edit(monitors=(), checks=()), CHECKED | {"monitors": [MONITOR]}),
    Elsewhere("Degraded/ServiceTriggered",
              "daemon/host/test_restore.py::test_activation_is_reported_until_both_units_are_listed"),
    Elsewhere("Degraded/HookFailed",
              "daemon/scenarios/addresses/test_servers.py::test_failed_acquire_is_reported_until_reacquire_succeeds"),
    Elsewhere("Degraded/HookRefused",
              "daemon/host/test_script_permissions.py::test_hook_that_is_not_executable_is_reported"),

    # Gateways
    Simulated("FailoverReady/NotForwarding FastTakeoverArmed/StandbyUnhealthy",
              lambda s: s.world.switch_forwarding_off({"b"}), lambda s: s.world.switch_forwarding_off(set()),
              FAST | FORWARDED),
    Simulated("FailoverReady/ForwardingFailed", lambda s: s.world.dropping.add("a"), lambda s: s.world.dropping.clear(),
              FORWARDED, trial=force("a"), says="drill"),
    Simulated("FailoverReady/ForwardingUnknown",
              lambda s: s.network.cut_on.add(("b", "a", "eth0")), lambda s: s.world.heal(),
              FORWARDED | {"interfaces": ("eth1",)}),
    Simulated("FailoverReady/UplinkDown",
              both(own_uplink("eth1"), seconds(30), lambda s: s.plug("b", "eth1", up=False)),
              lambda s: s.plug("b", "eth1", up=True)),
    Simulated("FailoverReady/UplinkDown",  # the lease is late
              both(own_uplink("eth1"), seconds(30), own_uplink(None)), own_uplink("eth1")),
    Simulated("FailoverReady/UplinkDown",  # the uplink is given up, which looks like ifdown
              both(own_uplink("eth1"), seconds(30), own_uplink(None)),
              lambda s: s.b.kernel.set_default_route(None, has_source_nat=False),
              trial=lambda s: s.b.start(), says="restart"),
    Real("FailoverReady/NextHopUnreachable", on_standby("$SWITCH nomaster"), on_standby("$SWITCH master br1")),
    Real("FailoverReady/VirtualMACUnmatched",
         lambda routers: routers.routers[1].exec("nft", mistakes.RULES.replace('"eth1*"', '"eth1"')),
         on_standby('nft "$RULES"'), {"virtualMAC": {}}),
    Elsewhere("FailoverReady/NoNAT FailoverReady/MTUDiffers FailoverReady/RulesetDiffers",
              "daemon/scenarios/gateway/test_gateway_mistakes.py::test_broken_standby_is_reported_and_moves_nothing"),
    Elsewhere("FailoverReady/UplinkInUse",
              "daemon/scenarios/gateway/test_gateway_uplinks.py::test_mistakes_of_a_standby_are_reported"),
    Elsewhere("FailoverReady/UplinkOverlaps", "daemon/scenarios/gateway/test_gateway_uplinks.py::"
              "test_lease_that_overlaps_the_lan_is_rejected_by_the_script_or_reported"),
    Elsewhere("FailoverReady/NoUplinkAddress", "daemon/scenarios/gateway/test_gateway_uplinks.py::"
              "test_owner_without_an_address_has_time_to_dial_and_then_hands_over"),

    # Connection sync
    Simulated("FailoverReady/NotInSync FastTakeoverArmed/NotInSync",
              lambda s: s.world.stalled_copies.add("b"), lambda s: s.world.stalled_copies.clear(),
              FAST | {"syncs": True}),
    Real("FailoverReady/KernelUnsupported", on_standby("sysctl -qw net.netfilter.nf_conntrack_events=0"),
         on_standby("sysctl -qw net.netfilter.nf_conntrack_events=1")),
    Elsewhere("FailoverReady/NotRunning", "daemon/scenarios/gateway/test_gateway_sync_faults.py::"
              "test_frozen_or_killed_sync_process_is_reported_and_moves_nothing"),
    Elsewhere("FailoverReady/TableTooSmall", "conntrack/test_entry.py::test_standby_with_a_smaller_table_is_reported"),
    Elsewhere("FailoverReady/EntriesRefused",
              "conntrack/test_rest.py::test_refused_entry_is_sent_until_the_standby_accepts_it"),
    Elsewhere("FailoverReady/OwnAddress FailoverReady/UnlistedNetwork",
              "conntrack/test_reports.py::test_hairpin_nat_and_unlisted_clients_are_reported_until_that_ends"),
    Elsewhere("FailoverReady/NATNotSynced", "conntrack/test_reports.py::test_nat_address_of_another_group_is_reported"),
    Elsewhere("FailoverReady/AsymmetricPath",
              "conntrack/test_reports.py::test_replies_that_arrive_at_the_standby_are_reported"),

    # Fast takeover
    Simulated("FastTakeoverArmed/NotEnabled",
              lambda s: s.set("b", fast_takeover_ms=0), lambda s: s.set("b", fast_takeover_ms=300), FAST),
    Simulated("FastTakeoverArmed/NoEchoReply",
              lambda s: s.network.dropping_icmp.add("a"), lambda s: s.network.dropping_icmp.clear(), FAST),
    Simulated("FastTakeoverArmed/Starting",
              lambda s: s.set("ab", fast_takeover_ms=900), seconds(0), FAST),
    Simulated("FastTakeoverArmed/BackingOff",
              both(lambda s: s.world.partition("a", "b"), seconds(1), lambda s: s.world.heal()), seconds(0), FAST),
    Simulated("FastTakeoverArmed/ListingConntrack",
              lambda s: s.a.feed(Listing(active=True)), lambda s: s.a.feed(Listing(active=False)), FAST),
    Simulated("FastTakeoverArmed/SharedDevice",
              both(lambda s: s.b.lower_devices.update(eth2="eth0"), lambda s: s.set("ab", interfaces=("eth0", "eth2"))),
              lambda s: s.set("ab", interfaces=("eth0", "eth1", "eth2")), FAST),

    # The daemon itself
    Real("Degraded/StateNotSaved",
         both(lambda routers: (routers.routers[1].directory / "state").rename(routers.hooks.with_name("away")),
              lambda routers: routers.move_to(routers.routers[1])),
         lambda routers: routers.hooks.with_name("away").rename(routers.routers[1].directory / "state")),
    Elsewhere("Degraded/TaskFailed", "daemon/process/test_background.py::"
              "test_lasting_error_is_logged_once_and_reported_until_the_task_works"),
    Elsewhere("FailoverReady/Other",
              "daemon/test_task_failures.py::test_lasting_error_of_the_inspection_is_reported_and_lowers_no_rank"),
    Elsewhere("Degraded/Throttled", "daemon/test_self_check.py::test_throttling_is_reported_for_ten_minutes"),
    Elsewhere("Degraded/NotRealTime", "daemon/test_self_check.py::test_missing_real_time_ends_with_a_longer_interval"),
    Elsewhere("Degraded/DaemonOutdated",
              "daemon/scenarios/configuration/test_sources.py::test_agent_problems_are_reported"),

    # The operator
    Planned("Accepted/InvalidSpec Programmed/NotAccepted", lambda s: s.edit(interfaces=[]), lambda s: s.edit()),
    Planned("Accepted/SecretNotFound", lambda s: s.set(secret=None), PlannedSite.start_agents),
    Planned("Accepted/InvalidSecret", lambda s: s.set(secret=worlds.secret(secret="")), PlannedSite.start_agents),
    Planned("Accepted/AddressConflict",
            both(lambda s: s.set(other_claims=(worlds.claim("lab", "node1:192.168.0.9", "node1:192.168.0.9"),)),
                 lambda s: s.edit(group(services=("192.168.0.9/24/eth0",)))),
            lambda s: s.set(other_claims=())),
    Planned("Accepted/NodeHasAddress FailoverReady/NodeHasAddress",
            lambda s: s.set(used_addresses=SHARED_ON_NODE), lambda s: s.set(used_addresses=UsedAddresses())),
    Planned("Accepted/NodeNotFound", lambda s: s.edit(group("cluster", "node1", "node2", "ndoe3")), lambda s: s.edit()),
    Planned("Accepted/NoAgent Available/Pending", lambda s: s.create(agents={"node1": None}), PlannedSite.start_agents),
    Planned("Degraded/NotRunning", lambda s: s.create(secret=None), PlannedSite.start_agents),
    Planned("Available/NoAgents", lambda s: s.set(agents={"node1": NO_POD, "node2": NO_POD}), PlannedSite.start_agents),
    Planned("Programmed/Paused", lambda s: s.edit(paused=True), lambda s: s.edit()),
    Planned("Verified/Other", unknown("Answer"), lambda s: s.stated.clear()),
    Planned("Degraded/Other", unknown("Clock"), lambda s: s.stated.clear()),
    Planned("FastTakeoverArmed/Other", lambda s: s.stated.update(fastTakeover={"state": "Novel"}),
            lambda s: s.stated.clear(), {"interfaces": ["eth0", "eth1"], "fastTakeover": {}}),
    Cached("Degraded/OwnerLabelsDisabled", lambda s: s.edit(labelOwner=True), lambda s: s.edit()),
    Cached("Degraded/ServicesDisabled", lambda s: s.edit(namespaceSelector={}), lambda s: s.edit()),
    Cached("Degraded/ForeignExternalIP",
           both(lambda s: s.edit(connectionSync={}), lambda s: s.expose("198.51.100.1")), lambda s: s.expose()),
    Elsewhere("Programmed/RotatingKey",
              "operator/plan/test_removed_node_keys.py::test_rotation_waits_for_the_handover_of_a_removed_owner"),
    Elsewhere("Degraded/HandoverOverdue",
              "operator/plan/test_removed_node_keys.py::test_wait_for_a_removed_owner_ends_and_degraded_names_it"),
    Elsewhere("Degraded/RolloutWaiting",
              "operator/plan/test_rollout.py::test_wait_is_reported_until_the_standby_is_repaired"),
    Elsewhere("Programmed/WriteDenied",
              "operator/live/test_live.py::test_one_refused_write_does_not_prevent_the_others"),
    Elsewhere("Degraded/WriteDenied",
              "operator/live/test_bad_inputs.py::test_denied_write_of_another_controller_shows_only_in_its_cluster"),
    Elsewhere("Available/NotInstalled",
              "e2e/installation/test_uninstall.py::test_uninstall_removes_addresses_and_reinstall_restores_them"),
]
# fmt: on


def rows(kind: type[Row]) -> Any:
    """Return the mark that runs a test with each row of a kind."""
    return pytest.mark.parametrize("row", [row for row in TABLE if isinstance(row, kind)], ids=lambda row: row.reasons)


def faults(site: Any) -> dict[str, str]:
    """Return the message of each condition that is not green, by type and reason."""
    green = {reason for row in TABLE if isinstance(row, NoFault) for reason in row.reasons.split()}
    shown = {f"{condition['type']}/{condition['reason']}": condition["message"] for condition in site.conditions()}
    return {reason: message for reason, message in shown.items() if reason not in green}


def await_green(site: Any, timeout_s: int) -> None:
    for _ in range(timeout_s):
        site.wait(1)
        if not faults(site):
            return
    assert faults(site) == {}


def cause(site: Any, row: Fault, steps: Any = None) -> None:
    """Cause the fault of a green site, and wait until each reason has been shown."""
    await_green(site, NOTICED_S)
    row.cause(steps or site)
    seen: dict[str, str] = {}
    for _ in range(NOTICED_S):
        site.wait(1)
        seen |= faults(site)
        if seen.keys() >= set(row.reasons.split()):
            return
    pytest.fail(f"not all of {row.reasons} are among {seen}")


def test_each_reason_has_a_row() -> None:
    listed = {reason for row in TABLE for reason in row.reasons.split()}
    assert listed == {f"{kind}/{reason}" for kind, reasons in ENUMS.items() for reason in reasons}


def test_named_tests_exist() -> None:
    for row in TABLE:
        if isinstance(row, Elsewhere):
            path, name = row.test.split("::")
            assert f"def {name}(" in (TESTS / path).read_text(), row.test


@pytest.mark.extended
@rows(Simulated)
def test_simulated(row: Simulated) -> None:
    site = SimulatedSite(**row.settings)
    with contextlib.closing(site.world):
        cause(site, row)
        site.wait(20)  # the fault lasts, and may move the group
        assert not row.says or row.says in faults(site)[row.reasons]
        row.repair(site)
        if row.trial is not None:
            site.wait(row.ends_s)
            assert row.reasons in faults(site), "the reason ends without a trial, so its message is wrong"
            row.trial(site)
        await_green(site, row.ends_s)
        site.wait(10)
        assert faults(site) == {}


@rows(Planned)
def test_planned(row: Planned) -> None:
    site = PlannedSite(**row.settings)
    cause(site, row)
    row.repair(site)
    await_green(site, row.ends_s)


@rows(Cached)
def test_cached(row: Cached) -> None:
    site = CachedSite()
    assert row.reasons not in faults(site)
    row.cause(site)
    assert row.reasons in faults(site)
    site.watched.news()
    row.repair(site)
    assert "edge" in site.watched.news(), "the operator must plan again"
    assert row.reasons not in faults(site)


@pytest.mark.netns
@pytest.mark.e2e_long
@pytest.mark.timeout(400)
@rows(Real)
def test_real(tmp_path: Path, row: Real) -> None:
    with mistakes.example(tmp_path, **row.settings) as routers:
        site = RealSite(routers)
        cause(site, row, routers)
        row.repair(routers)
        await_green(site, row.ends_s)
