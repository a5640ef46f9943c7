"""The invariant that a standby takes over if the members say that it could.

One run gives a site a random past of faults, commands and repairs. As soon as the site has then been ready for READY_S,
its owner gets a random fault, which must be healed in the time of the fault matrix. `checks.failover_ready` has more
kinds of clusters, but only cuts the power, which hardly any guard delays.

A fault that only an owner can notice, such as a kernel that rejects an address, is always repaired before the test.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable

import msgspec

from sim.build import SHARED, check
from sim.cluster import reconfigure, transcript
from sim.machine.host import Host
from sim.site import SimulatedSite
from sim.world import World
from testbed.matrix import judge
from testbed.matrix.faults import PAIR, SINGLES, Fault
from testbed.matrix.status import NOT_READY
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Group
from vyos_api.states import Force
from vyos_api.status import from_daemon

READY_S = 2
PATIENCE_S = 100
"""A site that is not ready within this time has promised nothing."""
DETECTION_S = 30
"""How long a lasting fault may go unreported (docs/health-checks.md)."""
BLOCKED_S = 30
"""How long spanning tree blocks a port."""
MONITOR = "198.51.100.7"
UNIT = "named.service"


def dangers(world: World, name: str) -> set[str]:
    """Return the reasons for which `vyos-cluster status --require-ready` fails on a member."""
    agent = world.hosts[name].agent
    assert agent is not None
    (cluster,) = agent.status().clusters
    problems = from_daemon.problems(name, cluster, cluster.groups[0])
    return {problem.reason for problem in problems if problem.endangers_failover}


class RandomSite(SimulatedSite):
    """A gateway or a server pair with a health check, a monitor and a host service."""

    def __init__(self, seed: str) -> None:
        self.rng = random.Random(seed)
        self.is_gateway = self.rng.random() < 0.6
        self.in_kubernetes = self.rng.random() < 0.5
        super().__init__(self.rng.getrandbits(32), plain=not self.is_gateway)
        self.world.have_dropped.update(PAIR)  # the past may blame either member

    def adapt(self, shared: Group) -> Group:
        return msgspec.structs.replace(
            shared,
            checks=(*shared.checks, check()),
            monitors=(MONITOR,),
            units=(UNIT,),
            auto_failback=self.rng.random() < 0.4,
        )

    @property
    def owner(self) -> Host:
        return self.world.hosts[min(self.holders(), default="r1")]

    @property
    def standby(self) -> Host:
        return next(host for host in self.world.hosts.values() if host is not self.owner)

    @property
    def ports(self) -> list[str]:
        return ["lan", "wan"] if self.is_gateway else ["lan"]

    def is_ready(self) -> bool:
        """Whether FailoverReady is True or, without Kubernetes, `--require-ready` succeeds on both members."""
        if not self.holders() or not all(host.runs for host in self.world.hosts.values()):
            return False
        if self.in_kubernetes:
            return not any(text.startswith(NOT_READY) for text in self.reports())
        return not any(dangers(self.world, name) for name in PAIR)

    def pause(self) -> None:
        self.wait(self.rng.choice([1, 4, 8, 15, 40]))

    def has(self, fault: Fault) -> bool:
        return self.is_gateway or fault.part.endswith("lan") or (fault.part in PAIR and fault.kind != "no-forward")


def _break_software(site: RandomSite, host: Host, kind: str) -> None:
    site.world.note("!", f"{kind} fails on {host.name}")
    match kind:
        case "check":
            host.check("g", "web", passes=False)
        case "monitor":
            host.reaches({MONITOR: False})
        case "service":
            host.systemd.fails.add(UNIT)
            host.systemd.crash(UNIT)
        case "firewall":
            site.world.dropping.add(host.name)


def _software_faults(site: RandomSite) -> list[str]:
    return ["check", "monitor", "service", "firewall"] if site.is_gateway else ["check", "monitor", "service"]


# -- the past


def software_fault(site: RandomSite) -> None:
    host = site.owner
    _break_software(site, host, site.rng.choice(_software_faults(site)))
    site.pause()
    host.check("g", "web", passes=True)
    host.reaches({MONITOR: True})
    host.systemd.fails.clear()
    site.world.dropping.clear()


def network_fault(site: RandomSite) -> None:
    site.cause(site.rng.choice([fault for fault in SINGLES if site.has(fault)]))
    site.pause()
    site.repair()


def command(site: RandomSite) -> None:
    host = site.rng.choice([site.owner, site.standby])
    host.feed(Forced(site.rng.choice(list(Force)), override=site.rng.random() < 0.3))
    site.wait(2)


def failed_handovers(site: RandomSite) -> None:
    target = site.standby
    target.kernel.refuses.add(SHARED)
    for _ in range(site.rng.randint(1, 3)):
        if site.rng.random() < 0.7:
            target.feed(Forced(Force.ACTIVE))
            site.wait(3)
        else:
            software_fault(site)
    target.kernel.refuses.clear()
    site.rng.choice([restart, drill])(site)


def restart(site: RandomSite) -> None:
    host = site.rng.choice([site.owner, site.standby, site.standby])
    host.terminate()
    site.wait(3)
    host.start()
    site.wait(1)


def drill(site: RandomSite) -> None:
    for _ in range(2):
        site.standby.feed(Forced(Force.ACTIVE))
        site.wait(3)


def cordon(site: RandomSite) -> None:
    host = site.rng.choice([site.owner, site.standby])
    reconfigure(site.world, host.name, standby=True, generation=host.config.generation)
    site.pause()
    if site.rng.random() < 0.7:
        reconfigure(site.world, host.name, standby=False, generation=host.config.generation)


PAST: list[Callable[[RandomSite], None]] = [
    software_fault, network_fault, command, failed_handovers, restart, drill, cordon,
]  # fmt: skip


# -- what may still last when the owner fails


def blocked_ports(site: RandomSite) -> None:
    """The standby boots, or is plugged in again, behind spanning tree."""
    name = site.standby.name
    port = f"{name}.{site.rng.choice(site.ports)}"
    site.cause(site.rng.choice([Fault(name, "off"), Fault(port, "carrier")]))
    site.wait(8)
    site.repair()
    blocked = Fault(port, "silent")
    site.cause(blocked)
    site.world.at(site.world.now + 1000 * BLOCKED_S, lambda: site.end(blocked))


def lasting_fault(site: RandomSite) -> None:
    site.cause(site.rng.choice([fault for fault in SINGLES if site.has(fault)]))
    site.wait(DETECTION_S)


def other_monitors(site: RandomSite) -> None:
    config = site.standby.config
    groups = (msgspec.structs.replace(config.groups[0], monitors=(MONITOR, "198.51.100.8")),)
    reconfigure(site.world, config.me, groups=groups, generation=config.generation)
    site.wait(DETECTION_S)


def run(seed: str) -> bool:
    """Return whether the site became ready. Raises AssertionError if its owner's fault was then not healed."""
    site = RandomSite(seed)
    with contextlib.closing(site.world):
        judge.await_service(site)
        steps = site.rng.choices(PAST, k=site.rng.randint(1, 4))
        if site.rng.random() < 0.4:
            steps += site.rng.choices([blocked_ports, lasting_fault, other_monitors], weights=[5, 2, 1])
        for step in steps:
            site.world.note("!", step.__name__)
            step(site)
        if not _await_ready(site):
            return False

        owner = site.owner
        began_s = site.now_s()
        fault = _break_owner(site, owner)
        site.wait(site.limit_s + judge.STEADY_S)
        is_served = all(replied for client in site.clients for _, replied in client.results(began_s + site.limit_s))
        successors = [site.world.hosts[name] for name in site.holders() - {owner.name}]
        is_healed = is_served and any(UNIT in host.systemd.running for host in successors)
        past = ", ".join(step.__name__ for step in steps)
        assert is_healed, f"{seed}: ready after {past}, but {fault} is not healed\n{transcript(site.world)}"
        return True


def _await_ready(site: RandomSite) -> bool:
    ready_s = 0
    for _ in range(PATIENCE_S):
        site.wait(1)
        ready_s = ready_s + 1 if site.is_ready() else 0
        if ready_s > READY_S:
            return True
    return False


def _break_owner(site: RandomSite, owner: Host) -> str:
    """Cause a fault, and return its name. docs/limits.md gives no time for a lossy port."""
    if site.rng.random() < 0.5:
        kind = site.rng.choice(_software_faults(site))
        _break_software(site, owner, kind)
        return kind
    of_owner = (fault for fault in SINGLES if fault.router == owner.name and site.has(fault))
    fault = site.rng.choice([fault for fault in of_owner if fault.kind != "loss"])
    site.cause(fault)
    return str(fault)
