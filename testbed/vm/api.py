"""The interface of the virtual machines for tests.

    with running("r1", "r2", cards=(0, 1, 1)) as site, site.client(0, "10.9.0.100") as client:
        site["r1"].pause()
        site["r1"].resume()

Each machine needs a processor, so only one site runs at a time. A second one waits for the first.
"""

import shutil
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from testbed.paths import REPO, cache, locked
from testbed.programs import packages
from testbed.shell import progress, step
from testbed.vm import system
from testbed.vm.client import Client
from testbed.vm.machine import Guest, Machine

LOGS = REPO / "build/vm"
"""Each machine's kernel log and heartbeat log. They are kept until the next run."""
_GROUP = "239.255.0.1"  # carries the frames of the LANs, on the loopback interface only


class Site:
    """Machines on the same LANs."""

    def __init__(self, names: tuple[str, ...], cards: tuple[int, ...], folder: Path) -> None:
        self._lans = [(_GROUP, port) for port in _free_ports(max(cards) + 1)]
        lans = tuple(self._lans[lan] for lan in cards)
        self.machines = {name: Machine(name, number, lans, folder, LOGS) for number, name in enumerate(names, start=1)}

    def __getitem__(self, name: str) -> Machine:
        return self.machines[name]

    def client(self, lan: int, address: str, *, vlan: int | None = None, to: str = "") -> Client:
        """Return a client on a LAN that asks for an address during a `with` block."""
        return Client(self._lans[lan], address, vlan=vlan, to=to)


@contextmanager
def running(*names: str, cards: tuple[int, ...] = (0,), systemd: bool = False) -> Iterator[Site]:
    """Boot machines with these names, and remove them at the end. The first call builds their system.

    `cards` has the number of the LAN to which each network card is connected. With `systemd`, the machines can run
    host services, and the caller starts the daemon (guest/etc/systemd/system/heartbeat.service).
    """
    with workspace() as folder:
        system.ramdisk()
        site = Site(names, cards, folder)
        for machine in site.machines.values():
            machine.systemd = systemd
        with powered(*site.machines.values()):
            yield site


@contextmanager
def workspace() -> Iterator[Path]:
    """Wait until no other site runs, and return an empty directory for disks and sockets. Remove it at the end."""
    packages.require(packages.VM)
    folder = cache() / "vm/run"
    with locked("vm"):
        for old in (folder, LOGS):  # also after a run that was killed
            shutil.rmtree(old, ignore_errors=True)
            old.mkdir(parents=True)
        try:
            yield folder
        finally:
            shutil.rmtree(folder)
            progress(f"logs of the virtual machines: {LOGS}")


@contextmanager
def powered(*machines: Guest) -> Iterator[None]:
    """Boot machines, and cut their power at the end."""
    names = ", ".join(machine.name for machine in machines)
    try:
        with step(f"boot {names} without hardware virtualization, 1 to 3 minutes"):
            for machine in machines:
                machine.power_on()
            for machine in machines:
                machine.wait_boot()
        yield
    finally:
        for machine in machines:
            machine.power_off()


def _free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) for _ in range(count)]
        for sock in sockets:
            sock.bind(("127.0.0.1", 0))
        return [int(sock.getsockname()[1]) for sock in sockets]
