"""What administrators and their tools do while a fault of the matrix lasts.

Each operation gets a site that serves its clients, and causes the fault itself. An operation that spares the serving
router may cost the clients 1 s. Any other may cost its downtime, and the time in which a fault must be healed.
"""

from __future__ import annotations

import functools
from collections.abc import Callable

import msgspec

from sim.build import SHARED, check
from sim.cluster import moves, reconfigure
from sim.site import HOSTS, SimulatedSite
from testbed.matrix import faults, trial
from testbed.matrix.faults import PAIR, SINGLES, Fault
from testbed.matrix.judge import NOTICED_S, STEADY_S, Outcome
from vyos_agent.core.events import Forced
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import Force

SPLIT_BEHIND_OWNER = Fault("lan", "split-clients")
"""r1 keeps the NEAR_OWNER hosts, as a virtual machine keeps the other guests when its hypervisor loses the LAN."""
NEAR_OWNER = [f"192.168.0.{number}" for number in range(100, 104)]
STANDING = [
    *(fault for fault in SINGLES if faults.able([fault], PAIR) and not faults.stopped([fault])),
    SPLIT_BEHIND_OWNER,
]
"""The faults during which both daemons run, and a router can serve."""
DOWNTIME_S = 12
"""How long a restart takes. That is longer than announcements hold back a member that is cut off."""
FLAP_MOVES = 3


class OperatedSite(SimulatedSite):
    """The gateway with a health check, a monitor on the clients' side of the LAN, and busy hosts beside r1."""

    def __init__(self, seed: int, fault: Fault, *, cable: bool) -> None:
        super().__init__(seed, cable=cable)
        self.fault = fault
        self.good = min(faults.able([fault], PAIR))
        (self.bad,) = set(PAIR) - {self.good}
        self.world.neighbors.hosts["eth0"] += NEAR_OWNER
        self.world.neighbors.known["r1", "eth0"] = dict.fromkeys(NEAR_OWNER)
        self.cleanup: Callable[[], object] = lambda: None
        """Undoes the operation, together with the repair."""

    def adapt(self, shared: Group) -> Group:
        return msgspec.structs.replace(shared, checks=(*shared.checks, check()), monitors=(HOSTS["visitor"],))

    @property
    def fault_may_cost_s(self) -> float:
        return NOTICED_S if self.good == "r1" else self.limit_s

    def settle(self) -> None:
        """Cause the fault, and wait until it must be healed."""
        self.cause(self.fault)
        self.wait(trial.APART_S)

    def repair(self) -> None:
        self.cleanup()
        super().repair()


def fail_check(site: OperatedSite) -> Outcome:
    """A check that the clients do not need fails on the serving router."""
    site.settle()
    host = site.world.hosts[site.good]
    site.cleanup = lambda: host.check("g", "web", passes=True)

    def operate() -> float:
        host.check("g", "web", passes=False)
        return NOTICED_S

    return trial.judge_operation(site, operate)


def force(site: OperatedSite) -> Outcome:
    """Both commands, without `--override`, ask for a move to the broken router."""
    site.settle()

    def operate() -> float:
        site.world.hosts[site.bad].feed(Forced(Force.ACTIVE))
        site.wait(3)
        site.world.hosts[site.good].feed(Forced(Force.STANDBY))
        return NOTICED_S

    return trial.judge_operation(site, operate)


def restart(site: OperatedSite, *, serving: bool) -> Outcome:
    site.settle()
    host = site.world.hosts[site.good if serving else site.bad]

    def operate() -> float:
        host.terminate()
        site.wait(DOWNTIME_S)
        host.start()
        return DOWNTIME_S + site.limit_s if serving else NOTICED_S

    return trial.judge_operation(site, operate, watch_s=45)  # longer than initDeadInterval


def miss_edit(site: OperatedSite, *, outdated: str) -> Outcome:
    """Only one member gets a further address, and then the fault happens."""
    (updated,) = set(PAIR) - {outdated}
    (shared,) = site.world.hosts[updated].config.groups
    added = Address("192.168.0.124", 24, SHARED.interface)
    groups = (msgspec.structs.replace(shared, addresses=(*shared.addresses, added)),)
    reconfigure(site.world, updated, groups=groups)
    site.cleanup = lambda: reconfigure(site.world, outdated, groups=groups)
    site.wait(5)

    def operate() -> float:
        site.cause(site.fault)
        return site.fault_may_cost_s

    return trial.judge_operation(site, operate)


def flap(site: OperatedSite) -> Outcome:
    """The fault is there for 2 s of every 6, for 90 s. That may cost as much as the lasting fault."""

    def operate() -> float:
        since_ms = site.world.now
        for _ in range(15):
            site.cause(site.fault)
            site.wait(2)
            site.repair()
            site.wait(4)
        assert len(moves(site.world, since_ms)) <= FLAP_MOVES
        return site.fault_may_cost_s

    return trial.judge_operation(site, operate, watch_s=STEADY_S)


OPERATIONS: dict[str, Callable[[OperatedSite], Outcome]] = {
    "check": fail_check,
    "force": force,
    "restart-good": functools.partial(restart, serving=True),
    "restart-bad": functools.partial(restart, serving=False),
    "r1-misses-edit": functools.partial(miss_edit, outdated="r1"),
    "r2-misses-edit": functools.partial(miss_edit, outdated="r2"),
    "flap": flap,
}
