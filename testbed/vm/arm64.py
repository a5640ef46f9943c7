"""An emulated arm64 machine with Debian's kernel and systemd, and with the project's Debian package.

The host unpacks all packages into a RAM disk, and runs none of their scripts. They would take minutes in the guest, and
on the host they would need binfmt_misc, which affects the whole machine.
"""

import shutil
import sys
from pathlib import Path

from testbed import debian
from testbed.containers import environment
from testbed.netns import ip
from testbed.paths import REPO, digest
from testbed.programs import packages
from testbed.shell import run
from testbed.vm import system
from testbed.vm.api import LOGS
from testbed.vm.machine import Guest

_PACKAGES = [
    *("linux-image-cloud-arm64", "systemd", "dbus-bin", "qemu-guest-agent", "iproute2", "nftables", "python3"),
    *("base-files", "base-passwd", "ca-certificates", "coreutils", "dash", "kmod", "mount", "sed"),
]
_UNUSED = ["boot", "dev", "usr/share/doc", "usr/share/locale", "usr/share/man", *system.BOOT_UNITS]
# The package has /lib, which must stay a link to /usr/lib.
_UNPACK = 'dpkg-deb --fsys-tarfile "$1" | tar --extract --keep-directory-symlink --directory="$2"'
_PACK = 'cd "$1" && find . | cpio --quiet --create --format=newc >"$2"'


def build(folder: Path) -> None:
    """Create `vmlinuz` and `initrd` in a folder, with a Debian package that is built from the working tree."""
    packages.require(["cpio", "debhelper", "kmod", "qemu-system-arm"])
    key = digest(debian.SUITE, *_PACKAGES, *_UNUSED)
    base = system.built("arm64", key, "Debian system of the arm64 machine", _build_debian)
    root = folder / "root"
    run("cp", "-a", str(base / "root"), str(base / "vmlinuz"), str(folder))
    shutil.copytree(system.GUEST, root, dirs_exist_ok=True)

    run("make", f"--directory={REPO}", "deb", "ARCHITECTURES=arm64", f"DIST={folder}")
    (package,) = folder.glob("*_arm64.deb")
    run("sh", "-euc", _UNPACK, "sh", str(package), str(root))
    # This replaces postinst. Without bytecode, the emulated processor would spend minutes on compiling.
    environment.compile_modules(root, root / "usr/lib/vyos-cluster/packages", sys.executable)

    run("sh", "-euc", _PACK, "sh", str(root), str(folder / "initrd"))


def _build_debian(folder: Path) -> None:
    root = system.unpack(folder, _PACKAGES, "arm64", _UNUSED)
    (version,) = (root / "usr/lib/modules").iterdir()
    run("depmod", f"--basedir={root}", version.name)
    environment.compile_modules(root, root / "usr/lib" / environment.VERSION, sys.executable)


class Arm64Machine(Guest):
    """A guest that runs from a RAM disk. Its cards eth0, eth1 and so on are on `bridges` in the namespace `switch`.

    It boots what `build` has created in `folder`. Its journal is copied to `heartbeat_log`.
    """

    memory_mib = 2048  # the kernel limits the unpacked RAM disk, 400 MB, to half of what the packed one leaves free

    def __init__(self, name: str, folder: Path, switch: str, bridges: tuple[str, ...]) -> None:
        super().__init__(name, 1, folder, LOGS)
        self._switch = switch
        self._taps = [f"{name}-{bridge}" for bridge in bridges]
        for tap, bridge in zip(self._taps, bridges, strict=True):
            ip("tuntap", "add", tap, "mode", "tap", netns=switch)
            ip("link", "set", tap, "master", bridge, "up", netns=switch)
        run("mke2fs", "-q", "-t", "ext4", str(self._disk), "16M")

    def _request_reboot(self) -> None:
        self.exec("systemctl", "--no-block", "reboot")

    def _qemu(self) -> list[str]:
        boot = f"console=ttyAMA0 net.ifnames=0 mitigations=off guest={self.name} rdinit=/etc/boot-systemd"
        command = [
            *("nsenter", f"--net=/run/netns/{self._switch}", "qemu-system-aarch64", "-machine", "virt"),
            # The processor of a Raspberry Pi 4. Newer ones have pointer authentication, which is slow to emulate.
            *("-cpu", "cortex-a72"),
            *("-kernel", str(self._folder / "vmlinuz"), "-initrd", str(self._folder / "initrd"), "-append", boot),
        ]
        for tap in self._taps:
            command += [
                *("-netdev", f"tap,id={tap},ifname={tap},script=no,downscript=no"),
                *("-device", f"virtio-net-pci,netdev={tap},romfile="),
            ]
        return command
