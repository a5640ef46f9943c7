"""Machines with a freshly installed Debian on a persistent disk, for tests that follow a tutorial.

They have the installer's base packages and network configuration, QEMU's guest agent, and a copy of the project with
its Debian package.
"""

import contextlib
from pathlib import Path

from testbed import debian, sources
from testbed.netns import ip
from testbed.paths import REPO, digest
from testbed.programs import packages
from testbed.shell import TestbedError, run
from testbed.vm import stock, system
from testbed.vm.api import LOGS
from testbed.vm.machine import Guest

BRIDGES = ("lan", "uplink", "cable")
"""The networks of the cards enp1s0, enp2s0 and enp3s0."""
_CLONE = "root/vyos-cluster"
_PACKAGES = ["qemu-guest-agent", *stock.BASE_PACKAGES]
_FILES = {
    "etc/fstab": "/dev/vda / ext4 errors=remount-ro 0 1\n",
    "etc/hostname": "",  # it is on the kernel's command line
    "etc/machine-id": "",  # each machine creates its own
    "etc/network/interfaces": "auto lo\niface lo inet loopback\nallow-hotplug enp1s0\niface enp1s0 inet dhcp\n",
    # The agent logs each poll for the result of a command
    "etc/systemd/system/qemu-guest-agent.service.d/quiet.conf": "[Service]\nLogLevelMax=warning\n",
}


def build(folder: Path, commands: str) -> None:
    """Create the disk that the machines copy. `commands` run in its clone, in a chroot with the host's network."""
    key = digest(debian.SUITE, *_PACKAGES)
    base = system.built("fresh", key, "fresh Debian", lambda target: debian.bootstrap(target / "root", _PACKAGES))
    root = folder / "root"
    run("cp", "-a", str(base / "root"), str(root))
    for path, text in _FILES.items():
        (root / path).parent.mkdir(exist_ok=True)
        (root / path).write_text(text)
    sources.copy(root / _CLONE)
    packages.require(["debhelper"])
    run("make", f"--directory={REPO}", "deb", f"DIST={root / _CLONE}/dist")
    stock.pack(root, f"cd /{_CLONE}\n{commands}")


class FreshMachine(Guest):
    """A guest with a copy of the disk in `folder`. Its cards are tap devices on BRIDGES in the namespace `switch`."""

    def __init__(self, name: str, number: int, folder: Path, switch: str) -> None:
        super().__init__(name, number, folder, LOGS)
        self._switch = switch
        run("cp", str(folder / "disk"), str(self._disk))
        for bridge in BRIDGES:
            ip("tuntap", "add", f"{name}-{bridge}", "mode", "tap", netns=switch)
            ip("link", "set", f"{name}-{bridge}", "master", bridge, "up", netns=switch)

    def shell(self, commands: str, stdin: str | None = None) -> str:
        """Run commands in a login shell in the clone, and return their output. Raises TestbedError if one fails."""
        return self.exec("bash", "-lec", f"exec 2>&1; cd /{_CLONE}\n{commands}", stdin=stdin)

    def _request_reboot(self) -> None:
        with contextlib.suppress(TestbedError):  # systemd may stop the agent before it answers
            self.exec("reboot", timeout_s=10)

    def _qemu(self) -> list[str]:
        boot = f"root=/dev/vda ro quiet console=ttyS0 mitigations=off systemd.hostname={self.name}"
        command = [
            *("nsenter", f"--net=/run/netns/{self._switch}", "qemu-system-x86_64", "-machine", "q35"),
            *("-cpu", "Westmere", "-device", "virtio-rng-pci"),  # without AVX, which is slow to emulate
            *("-kernel", str(self._folder / "vmlinuz"), "-initrd", str(self._folder / "initrd"), "-append", boot),
        ]
        for bus, bridge in enumerate(BRIDGES, start=1):
            mac = f"52:54:00:00:{bus:02x}:{self.number:02x}"
            command += [
                *("-netdev", f"tap,id={bridge},ifname={self.name}-{bridge},script=no,downscript=no"),
                *("-device", f"pcie-root-port,id=bus{bus},chassis={bus}"),
                *("-device", f"virtio-net-pci,bus=bus{bus},netdev={bridge},mac={mac},romfile="),
            ]
        return command
