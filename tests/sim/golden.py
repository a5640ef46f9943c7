"""Golden transcripts of ordinary events, which show every change of the core's behaviour.

A transcript lists state changes with reasons, held addresses and announcements. Delays are constant instead of random,
so that a line changes only if the core changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from sim.build import config, group
from sim.cluster import UNITS
from sim.machine.host import Host
from sim.machine.kernel import LATE_MS
from sim.world import World
from vyos_agent.core.events import Forced
from vyos_agent.core.model import Config
from vyos_api.agent.node_config import Address, Group
from vyos_api.states import Force

SECOND = Address("192.168.0.124", 24, "eth0")


class Transcript(World):
    """A cluster whose log also has addresses, announcements and services."""

    def __init__(self, configs: Iterable[Config]) -> None:
        super().__init__(configs, seed=1, delay_ms=(1, 1))
        self.netlink_ms = (1, 1)
        for host in self.hosts.values():
            host.kernel.late_ms = (LATE_MS, LATE_MS)
            host.systemd.job_ms = (40, 40)

    def announce(self, host: Host, addresses: Iterable[Address]) -> None:
        addresses = tuple(addresses)
        self.note(host.name, f"announces {', '.join(address.ip for address in addresses)}")
        super().announce(host, addresses)

    def update_holders(self, host: Host) -> None:
        before = self.held[host.name]
        super().update_holders(host)
        after = self.held[host.name]
        for address in sorted(after - before):
            self.note(host.name, f"+ {address.ip}")
        for address in sorted(before - after):
            self.note(host.name, f"- {address.ip}")

    def services_changed(self, host: Host) -> None:
        super().services_changed(host)
        if self.groups["g"].units:
            self.note(host.name, f"runs {', '.join(host.systemd.running) or 'nothing'}")

    def power_on(self) -> None:
        """Start all hosts, 10 ms apart."""
        for i, host in enumerate(self.hosts.values()):
            self.at(self.now + 10 * i, host.start)


Step = tuple[int, str, Callable[[Transcript], object]]
"""How long to wait, what the log says then, and what happens."""


def _run(
    *steps: Step,
    members: str = "ab",
    groups: Iterable[Group] = (),
    dead_ms: int = 3_000,
    interfaces: tuple[str, ...] = ("eth0",),
    begin: Callable[[Transcript], object] = Transcript.power_on,
    end_ms: int = 5_000,
) -> list[str]:
    shared = list(groups) or [group(members=members)]
    world = Transcript([config(m, shared, interfaces=interfaces, dead_ms=dead_ms) for m in members])
    begin(world)
    for wait_ms, what, cause in steps:
        world.run(wait_ms)
        world.note("#", what)
        cause(world)
    world.run(end_ms)
    return world.log


def _host(name: str, action: Callable[[Host], object]) -> Callable[[Transcript], object]:
    return lambda world: action(world.hosts[name])


def _monitor_lost(host: Host) -> None:
    host.reaches({"192.0.2.1": False})


def _carrier_lost(world: Transcript) -> None:
    world.links_without_carrier.add(("a", "eth0"))
    world.hosts["a"].kernel.set_carrier("eth0", False)


def _refusing(world: Transcript) -> None:
    world.power_on()
    world.hosts["a"].kernel.refuses.add(group().addresses[0])


def _failing(world: Transcript) -> None:
    world.power_on()
    world.hosts["a"].systemd.fails.add("ssh.service")


POWER_LOSS: Step = (5_000, "a loses power", _host("a", Host.power_off))
POWER_BACK: Step = (10_000, "a has power again", _host("a", Host.start))
KILL: Step = (5_000, "the agent of a is killed", _host("a", Host.kill))
FREEZE: Step = (5_000, "the agent of a is frozen", _host("a", Host.freeze))
STOP: Step = (5_000, "a is asked to stop", _host("a", Host.terminate))
STORIES: dict[str, Callable[[], list[str]]] = {
    "first_claim": lambda: _run(members="abc", end_ms=3_000),
    "alone": lambda: _run((0, "only b is powered on", _host("b", Host.start)), begin=lambda _: None, end_ms=8_000),
    "power_loss": lambda: _run(POWER_LOSS, POWER_BACK, groups=[group(units=UNITS)], end_ms=10_000),
    "agent_killed": lambda: _run(KILL, end_ms=8_000),
    "agent_restarted": lambda: _run(
        KILL, (300, "and starts again", _host("a", Host.start)), dead_ms=10_000, end_ms=8_000
    ),
    "agent_frozen": lambda: _run(FREEZE, (8_000, "and thawed", _host("a", Host.thaw)), end_ms=8_000),
    "agent_stalled": lambda: _run(
        FREEZE, (1_800, "and thawed, before its peers judge", _host("a", Host.thaw)), end_ms=8_000
    ),
    "sigterm": lambda: _run(STOP, (5_000, "and starts again", _host("a", Host.start)), groups=[group(units=UNITS)]),
    "failback": lambda: _run(POWER_LOSS, POWER_BACK, groups=[group(auto_failback=True, units=UNITS)], end_ms=10_000),
    "force_standby": lambda: _run(
        (5_000, "force standby at a", _host("a", lambda a: a.feed(Forced(Force.STANDBY)))), members="abc"
    ),
    "force_active": lambda: _run(
        (5_000, "force active at c", _host("c", lambda c: c.feed(Forced(Force.ACTIVE, "g")))), members="abc"
    ),
    "monitors_lost": lambda: _run(
        (5_000, "a does not reach the monitor", _host("a", _monitor_lost)),
        (5_000, "neither does b: a tie", _host("b", _monitor_lost)),
        groups=[group(monitors=("192.0.2.1",))],
    ),
    "link_lost": lambda: _run((5_000, "a loses the carrier of eth0", _carrier_lost), interfaces=("eth0", "eth1")),
    "partition": lambda: _run(
        (5_000, "a is cut from b and c", lambda world: world.partition("a", "bc")),
        (8_000, "and they hear each other again", World.heal),
        members="abc",
    ),
    "refused_address": lambda: _run(begin=_refusing, end_ms=8_000),
    "service_fails": lambda: _run(begin=_failing, groups=[group(units=UNITS)], end_ms=8_000),
    "two_groups": lambda: _run(POWER_LOSS, groups=[group("g", "ab"), group("h", "ba", address=SECOND)]),
}
