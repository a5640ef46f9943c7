"""Builds what the guests boot from: Debian's kernel, and a RAM disk with Debian's packages and the project's.

Both are in the cache, in directories whose names have a hash of everything that determines their content. The caller
holds a lock (api.py), because a build removes earlier versions.
"""

import compileall
import platform
import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from py_compile import PycInvalidationMode

from testbed import debian
from testbed.containers import environment
from testbed.paths import HERE, REPO, cache, digest
from testbed.shell import run, step

GUEST = HERE / "vm/guest"
"""Files that are added to Debian."""
_PACKAGES = [
    # The cloud kernel has no PPP. The shell of BusyBox would run its own `ip` and `setpriv`, which lack options
    *("linux-image-amd64", "busybox-static", "dash", "kmod", "qemu-guest-agent", "socat", "util-linux"),
    *("python3-minimal", f"lib{environment.VERSION}-stdlib", "iproute2", "nftables", "base-passwd", "ca-certificates"),
    *("conntrack", "systemd", "dbus", "ppp", "pppoe", "wireguard-tools", "bash"),
]
BOOT_UNITS = ("usr/lib/systemd/system/*.wants", "usr/lib/systemd/system-generators")
"""What systemd would start at each boot. That would take minutes, so the guests do not have these files."""
# Not needed, and more than half of the size
_UNUSED = [
    *("boot", "dev", "usr/share/[!d]*", "usr/share/doc", "usr/lib/udev", "usr/bin/perl*"),
    *("usr/lib/x86_64-linux-gnu/gconv", "usr/lib/x86_64-linux-gnu/*perl*"),
    *BOOT_UNITS,
]
_MODULES = [
    *("virtio_pci", "virtio_blk", "virtio_console", "virtio_net", "ext4", "crc32c_generic"),
    *("bonding", "8021q", "macvlan", "bridge", "vrf", "veth", "tun", "pppoe", "ppp_async", "wireguard"),
    *("nf_tables", "nft_ct", "nft_nat", "nft_chain_nat", "nft_fib_inet", "nft_flow_offload", "nf_flow_table_inet"),
    *("nf_conntrack_netlink", "nf_nat_ftp", "nft_objref", "nft_masq"),
]
_LOCK = REPO / "requirements/agent.lock"
# newc is the only format that the kernel reads
_PACK = 'chroot "$1" /usr/bin/busybox sh -c "busybox find . | busybox cpio -o -H newc" >"$2"'


def kernel() -> Path:
    """Return the path of Debian's kernel."""
    return _debian() / "vmlinuz"


def ramdisk() -> Path:
    """Return the path of the RAM disk. Build it if needed."""
    sources = (REPO / "api/src", REPO / "node-agent/src", REPO / "pyproject.toml", Path(environment.__file__))
    key = digest(_debian().name, GUEST, *sources, _LOCK, Path(__file__))
    return built("ramdisk", key, "RAM disk of the virtual machines", _build_ramdisk) / "initrd"


def _debian() -> Path:
    """Return the directory with the kernel and the unpacked packages."""
    key = digest(debian.SUITE, *_PACKAGES, *_UNUSED, *_MODULES)
    return built("debian", key, "Debian system of the virtual machines", _build_debian)


def built(name: str, key: str, what: str, build: Callable[[Path], None]) -> Path:
    """Return a directory in the cache. Unless it exists for this key, `build` fills it."""
    folder = cache() / "vm" / f"{name}-{key}"
    if not folder.exists():
        for old in folder.parent.glob(f"{name}-*"):  # earlier versions, and what an interrupted run left
            shutil.rmtree(old)
        incomplete = folder.with_suffix(".incomplete")
        incomplete.mkdir(parents=True)
        with step(f"build the {what}"):
            build(incomplete)
        incomplete.rename(folder)
    return folder


def unpack(folder: Path, packages: list[str], architecture: str, unused: list[str]) -> Path:
    """Unpack Debian's packages to `root` in a folder, and return that directory. Their kernel is `vmlinuz` beside it.

    `unused` has glob patterns, relative to `root`, of the files and directories to remove.
    """
    archive, root = folder / "root.tar", folder / "root"
    debian.extract(archive, packages, architecture)
    root.mkdir()
    run("tar", "-xf", str(archive), "-C", str(root))
    archive.unlink()
    shutil.copy(next((root / "boot").glob("vmlinuz-*")), folder / "vmlinuz")
    for path in [path for pattern in unused for path in root.glob(pattern)]:
        shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
    return root


def _build_debian(folder: Path) -> None:
    root = unpack(folder, _PACKAGES, "amd64", _UNUSED)
    run("chroot", str(root), "/usr/bin/busybox", "--install", "-s", "/usr/bin")
    run("chroot", str(root), "systemd-sysusers")
    (version,) = (root / "usr/lib/modules").iterdir()
    run("chroot", str(root), "depmod", version.name)
    _remove_modules(root, version.name)
    stdlib = root / "usr/lib" / environment.VERSION
    compileall.compile_dir(stdlib, quiet=2, stripdir=str(root), invalidation_mode=PycInvalidationMode.UNCHECKED_HASH)


def _remove_modules(root: Path, version: str) -> None:
    """Remove all kernel modules except _MODULES and those that they need."""
    lines = run("chroot", str(root), "modprobe", "-S", version, "--show-depends", "--all", *_MODULES).splitlines()
    needed = {Path(line.split()[1]).name for line in lines if line.startswith("insmod ")}
    for module in (root / "usr/lib/modules" / version).rglob("*.ko"):
        if module.name not in needed:
            module.unlink()


def _build_ramdisk(folder: Path) -> None:
    run("env", "-C", str(REPO), sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={folder}")
    root, project = folder / "root", folder / "project"
    run("cp", "-a", str(_debian() / "root"), str(root))
    shutil.copytree(GUEST, root, dirs_exist_ok=True)
    (root / "init").symlink_to("usr/bin/busybox")
    environment.create(root, "/usr/bin/python3", platform.machine(), _LOCK)
    environment.add_project(project, next(folder.glob("*.whl")))
    shutil.copytree(project, root, dirs_exist_ok=True)
    run("sh", "-euc", _PACK, "sh", str(root), str(folder / "initrd"))
    shutil.rmtree(root)
    shutil.rmtree(project)
