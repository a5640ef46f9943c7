"""A virtual machine: its QEMU process, its faults, and commands inside it."""

import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from testbed.shell import TestbedError, run, wait
from testbed.vm import system
from testbed.vm.client import Lan
from testbed.vm.control import Control

BOOT_S = 900
"""Timeout for a boot without hardware virtualization on a busy machine. An idle one boots in 25 s."""
EXEC_S = 200
"""Timeout for a command in a machine."""
DATA = "/data"
_BOOT_ID = "/proc/sys/kernel/random/boot_id"


class Guest(ABC):
    """A QEMU process with a guest agent. Switch it on with `power_on`. Subclasses add a system and network cards."""

    memory_mib = 1024

    def __init__(self, name: str, number: int, folder: Path, logs: Path) -> None:
        self.name = name
        self.number = number
        self.kernel_log = logs / f"{name}-kernel.log"
        self.heartbeat_log = logs / f"{name}-heartbeat.log"
        self._folder = folder
        self._disk = folder / f"{name}.disk"
        self._process: subprocess.Popen[bytes] | None = None
        self._ended_boot = ""

    def power_on(self) -> None:
        """Start the machine. Returns before it has booted."""
        if self._process is not None:
            raise TestbedError(f"{self.name} is already on")
        # With --pdeathsig, the guest ends with this process, also after kill -9.
        command = ["setpriv", "--pdeathsig=KILL", "--", *self._qemu(), *self._options()]
        with (self._folder / f"{self.name}-qemu.log").open("ab") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def power_off(self) -> None:
        """Cut the power: the machine ends at once."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def reboot(self) -> None:
        """Shut the machine down, and boot it again. Returns at once; then use `wait_boot`."""
        self._ended_boot = self.exec("cat", _BOOT_ID)
        self._request_reboot()

    def pause(self) -> None:
        """Stop the whole machine, with its kernel and clocks."""
        self._monitor("stop")

    def resume(self) -> None:
        """Continue a paused machine."""
        self._monitor("cont")

    def exec(self, *command: str, stdin: str | None = None, timeout_s: float = EXEC_S) -> str:
        """Run a command in the machine as root and return its output."""
        with Control(self._socket("agent"), timeout_s) as agent:
            agent.sync()
            code, out, err = agent.execute(command, stdin)
        if code != 0:
            raise TestbedError(f"{self.name}: {' '.join(command)}: exit code {code}\n{err.strip() or out.strip()}")
        return out

    def write(self, path: str, text: str) -> None:
        """Write a file in the machine."""
        self.exec("dd", f"of={path}", stdin=text)

    def wait_boot(self) -> None:
        """Wait until the machine has booted and started its services."""
        wait(self._booted, BOOT_S, f"{self.name} to boot (log: {self.kernel_log})", every_s=1)

    @abstractmethod
    def _qemu(self) -> list[str]:
        """Return the command of QEMU, with the options for the processor, the kernel and the network cards."""

    @abstractmethod
    def _request_reboot(self) -> None:
        """Ask process 1 to reboot."""

    def _booted(self) -> bool:
        if self._process is None or self._process.poll() is not None:
            raise TestbedError(f"{self.name}: QEMU ended; see {self._folder}/{self.name}-qemu.log")
        try:
            return self.exec("cat", _BOOT_ID, timeout_s=10) != self._ended_boot
        except (TestbedError, OSError):  # the guest agent does not run yet
            return False

    def _monitor(self, command: str, **arguments: object) -> None:
        with Control(self._socket("monitor"), 10) as monitor:
            monitor.ask("qmp_capabilities")
            monitor.ask(command, **arguments)

    def _socket(self, name: str) -> Path:
        return self._folder / f"{self.name}-{name}"

    def _options(self) -> list[str]:
        return [
            *("-accel", "tcg", "-smp", "1", "-m", f"{self.memory_mib}", "-nodefaults", "-display", "none"),
            *("-drive", f"file={self._disk},format=raw,if=virtio"),
            *("-qmp", f"unix:{self._socket('monitor')},server=on,wait=off"),
            *("-chardev", f"file,id=kernel,path={self.kernel_log},append=on", "-serial", "chardev:kernel"),
            *("-device", "virtio-serial"),
            *("-chardev", f"socket,id=agent,path={self._socket('agent')},server=on,wait=off"),
            *("-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"),
            *("-chardev", f"file,id=heartbeat,path={self.heartbeat_log},append=on"),
            *("-device", "virtserialport,chardev=heartbeat,name=heartbeat.log"),
        ]


class Machine(Guest):
    """A guest with a network card for each entry of `cards`, which names the card's LAN. It runs from a RAM disk.

    Its cards are eth0, eth1 and so on, and all have the same MAC address. Its kernel log and the daemon's log are files
    on the host, and are kept while it is off. Its disk is mounted at DATA; all other files are lost when it ends.
    """

    def __init__(self, name: str, number: int, cards: tuple[Lan, ...], folder: Path, logs: Path) -> None:
        super().__init__(name, number, folder, logs)
        self.systemd = False
        """Whether process 1 of the next boot is systemd instead of BusyBox."""
        self.mac = f"52:54:00:00:00:{number:02x}"
        self._cards = cards
        run("mke2fs", "-q", "-t", "ext4", str(self._disk), "16M")

    def cable(self, *cards: int, plugged: bool) -> None:
        """Plug in or unplug the cables of these network cards, or all cables."""
        for card in cards or range(len(self._cards)):
            self._monitor("set_link", name=f"eth{card}", up=plugged)

    def _request_reboot(self) -> None:
        self.exec("busybox", "reboot")

    def _qemu(self) -> list[str]:
        boot = f"console=ttyS0 net.ifnames=0 mitigations=off guest={self.name}"
        if self.systemd:
            boot += " rdinit=/etc/boot-systemd"
        return [
            *("qemu-system-x86_64", "-cpu", "max"),
            *("-kernel", str(system.kernel()), "-initrd", str(system.ramdisk()), "-append", boot),
            *(option for number, lan in enumerate(self._cards) for option in self._card(f"eth{number}", lan)),
        ]

    def _card(self, name: str, lan: Lan) -> tuple[str, ...]:
        group, port = lan
        # Without a ROM, because SeaBIOS would run it at each boot
        device = f"virtio-net-pci,netdev={name},mac={self.mac},romfile="
        return "-netdev", f"socket,id={name},mcast={group}:{port},localaddr=127.0.0.1", "-device", device
