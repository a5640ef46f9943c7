"""Two routers in virtual machines that own the same groups, and a client for each shared address."""

import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import msgspec

from testbed.shell import TestbedError, progress, wait
from testbed.vm.api import Site
from testbed.vm.client import Client
from testbed.vm.machine import DATA, Machine
from vm.kinds import KINDS, Kind, script
from vyos_agent.daemon.config import standalone_config
from vyos_api.agent import node_config

MOVE_S = 300
"""Timeout for groups to move, and for a daemon to start. On a busy machine, a guest is many times slower than a router.
"""
QUIET_S = 3.0
"""For this long, only one router must answer."""
_POLL_S = 2.0  # a request to the daemon costs a slow guest 0.1 s of processor time
_ASK_AGAIN_S = 5.0
"""An owner ignores a request while the previous owner may still have the addresses."""
_SOCKET = "/run/vyos-cluster/control.sock"
Outages = dict[tuple[str, str], str]
"""Seconds without an answer, by interface kind and fault."""


class Routers:
    """r1 and r2, and the measured outages."""

    def __init__(self, site: Site, clients: dict[Kind, Client], outages: Outages) -> None:
        self.r1, self.r2 = site.machines.values()
        self.site = site
        self.virtual_mac = False
        """Whether `configure` turns it on."""
        self._clients = clients
        self._outages = outages

    @staticmethod
    def ask(machine: Machine, op: str, **fields: Any) -> dict[str, Any]:
        """Send a request to a router's daemon. Raises TestbedError if it does not run."""
        request = msgspec.json.encode({"op": op, **fields}).decode() + "\n"
        reply: dict[str, Any] = msgspec.json.decode(
            machine.exec("socat", "-t60", "-", f"UNIX-CONNECT:{_SOCKET}", stdin=request)
        )
        assert reply["ok"], reply
        return reply

    def configure(self) -> None:
        """Configure both daemons as kube-sync does, and wait until they hear each other on every interface."""
        for machine in (self.r1, self.r2):
            wait(lambda m=machine: self._configured(m), MOVE_S, f"{machine.name}'s daemon", _POLL_S)  # type: ignore[misc]
        self.wait_contact()

    def restart(self) -> None:
        """Restart both daemons, and configure them again."""
        for machine in (self.r1, self.r2):
            guardian, _ = ended = processes(machine)
            machine.exec("kill", guardian)
            wait(lambda m=machine, e=ended: not set(e) & set(processes(m)), MOVE_S, f"{machine.name}'s daemon to end")  # type: ignore[misc]
        self.configure()

    def _configured(self, machine: Machine) -> bool:
        """Configure a router's daemon. Returns whether it runs."""
        clusters = [configuration(kind.manifest(virtual_mac=self.virtual_mac), machine.name) for kind in KINDS]
        try:
            reply = self.ask(machine, "configure", clusters=clusters)
        except TestbedError:
            return False
        assert reply["refused"] == []
        return True

    def wait_contact(self) -> None:
        """Wait until both daemons hear each other on every interface."""
        for machine in (self.r1, self.r2):
            wait(lambda m=machine: not self._silent(m), MOVE_S, f"{machine.name} to hear the other router", _POLL_S)  # type: ignore[misc]

    def _silent(self, machine: Machine) -> list[str]:
        """Return the clusters in which a router does not hear the other one."""
        try:
            clusters = self.clusters(machine)
        except TestbedError as error:  # not started yet
            return [str(error)]
        heard = {report["cluster"] for report in clusters if report["peers"]["ready"] == 1}
        return [kind.cluster for kind in KINDS if kind.cluster not in heard]

    def give(self, owner: Machine) -> None:
        """Hand over all groups to a router, and wait until only that one answers."""
        self.wait_contact()
        wait(lambda: self._owns_all(owner), MOVE_S, f"a handover of all groups to {owner.name}", _ASK_AGAIN_S)
        self.wait_owner(owner)

    def _owns_all(self, machine: Machine) -> bool:
        """Return whether a router owns all groups, and request them if not."""
        owned = all(report["groups"][0]["state"] == "Owner" for report in self.clusters(machine))
        if not owned:
            self.ask(machine, "force", to="Active")
        return owned

    def clusters(self, machine: Machine) -> list[dict[str, Any]]:
        """Return the report of a router about each cluster. Raises TestbedError if its daemon does not run."""
        reports: list[dict[str, Any]] = self.ask(machine, "report")["report"]["clusters"]
        return reports

    def wait_owner(self, owner: Machine) -> None:
        """Wait until only this router answers for each address."""
        for kind, client in self._clients.items():
            wait(
                lambda c=client: c.macs(time.monotonic() - QUIET_S) == {owner.mac},  # type: ignore[misc]
                MOVE_S,
                f"only {owner.name} to answer for {kind.address} ({kind.name})",
            )

    def wait_virtual_macs(self, owner: Machine) -> None:
        """Wait until only this router has macvlans that are up, and each address answers only at its virtual MAC."""
        for machine in (self.r1, self.r2):
            count = sum(1 + kind.ipv4 for kind in KINDS) * (machine is owner)
            wait(
                lambda m=machine, n=count: m.exec("ip", "-o", "link", "show", "up").count("00:00:5e:") == n,  # type: ignore[misc]
                MOVE_S,
                f"{machine.name} to have {count} macvlans up",
                _POLL_S,
            )
        for kind, everyone in self._clients.items():
            with self.site.client(kind.lan, kind.address, vlan=kind.vlan, to=kind.virtual_mac) as direct:
                for client in (everyone, direct):
                    wait(
                        lambda c=client, k=kind: c.macs(time.monotonic() - QUIET_S) == {k.virtual_mac},  # type: ignore[misc]
                        MOVE_S,
                        f"only the virtual MAC to answer for {kind.address} ({kind.name})",
                    )

    def first_claim(self) -> None:
        """Start both routers, and measure the time until each address answers."""
        start_s = time.monotonic()
        self.configure()
        for kind in KINDS:
            self._wait_answer(kind, {self.r1, self.r2}, start_s)
        self._measured("first claim", start_s)

    def take_over(self, fault: str, cause: Callable[[], object], repair: Callable[[], object] = lambda: None) -> None:
        """Cause a fault on r1, which owns all groups. Check that r2 takes them over, and keeps them after the repair.

        The outage of each address is recorded.
        """
        self.give(self.r1)
        progress(f"{fault} ...")
        start_s = time.monotonic()
        cause()
        try:
            for kind in KINDS:
                self._wait_answer(kind, {self.r2}, start_s)
            self._measured(fault, start_s)
        finally:
            repair()
        self.r1.wait_boot()
        self.wait_contact()
        self.wait_owner(self.r2)

    def _wait_answer(self, kind: Kind, machines: set[Machine], since_s: float) -> None:
        client = self._clients[kind]
        names = " or ".join(sorted(machine.name for machine in machines))
        wait(
            lambda: any(client.first_s(machine.mac, since_s) for machine in machines),
            MOVE_S,
            f"{names} to answer for {kind.address} ({kind.name})",
        )

    def _measured(self, fault: str, since_s: float) -> None:
        for kind, client in self._clients.items():
            self._outages[kind.name, fault] = f"{client.outage_ms(since_s) / 1000:.1f}"
        progress(f"{fault}: {', '.join(f'{kind.name} {self._outages[kind.name, fault]} s' for kind in KINDS)}")


@contextmanager
def started(site: Site, outages: Outages) -> Iterator[Routers]:
    """Configure the interfaces and daemons of two booted machines, and wait for the first claims."""
    with ExitStack() as stack:
        clients = {kind: stack.enter_context(site.client(kind.lan, kind.address, vlan=kind.vlan)) for kind in KINDS}
        routers = Routers(site, clients, outages)
        for machine in (routers.r1, routers.r2):
            machine.write(f"{DATA}/interfaces", script(machine.number, machine.mac))
            machine.exec("sh", "-eux", f"{DATA}/interfaces")
        routers.first_claim()
        yield routers


def processes(machine: Machine) -> list[str]:
    """Return the process IDs of the guardian and of the daemon, which it has started."""
    return sorted(machine.exec("cat", "/sys/fs/cgroup/heartbeat/cgroup.procs").split(), key=int)


def configuration(text: str, node: str) -> dict[str, Any]:
    """Return the item of a `configure` request for the text of a manifest."""
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as manifest:
        manifest.write(text)
        manifest.flush()
        item = standalone_config.load(Path(manifest.name), node)
    # The daemon does not save a configuration that is marked as that of a file.
    resource = {"uid": item.config.cluster}
    return {"config": node_config.to_dict(item.config) | resource, "keys": node_config.to_dict(item.keys) | resource}
