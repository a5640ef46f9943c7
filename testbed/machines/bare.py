"""Nodes with a freshly installed Debian. They have cables, but no addresses, container runtime or Kubernetes."""

import shutil
import tempfile
from pathlib import Path

from testbed import debian
from testbed.machines import nodes
from testbed.paths import HERE, cache, digest, locked
from testbed.shell import step
from testbed.tree import node_tree

# What Debian's installer adds to a minimal system, as far as it matters to a router
_PACKAGES = ["systemd-sysv", "dbus", "ifupdown", "isc-dhcp-client", "iputils-ping", "kmod", "procps", "ca-certificates"]
_UNITS = "etc/systemd/system"


def install(node: str) -> None:
    """Give a node an empty disk with the installer's settings. Boot it with `power_on`."""
    nodes.wipe(node)
    journal = "etc/systemd/journald.conf.d/testbed.conf"
    files = {
        "etc/hostname": f"{node}\n",
        "etc/hosts": f"127.0.0.1 localhost\n127.0.1.1 {node}\n",
        "etc/machine-id": "",
        "etc/network/interfaces": "auto lo\niface lo inet loopback\nallow-hotplug enp1s0\niface enp1s0 inet dhcp\n",
        journal: (HERE / "node" / journal).read_text(),
    }
    for name, text in files.items():
        file = nodes.disk(node) / "upper" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)


def power_on(node: str) -> None:
    """Switch a node on. Its interfaces are down, and are named enp1s0 to enp3s0."""
    nodes.power_on(node, bare_tree=tree())


def tree(*more_packages: str) -> Path:
    """Return the directory with the root file system. Build it if it is not in the cache."""
    prepared = node_tree()
    out = prepared.with_name(f"bare-{digest(prepared.name, *_PACKAGES, *more_packages)}")
    with locked("tree"):
        if not out.exists():
            with step("root file system of bare nodes"), tempfile.TemporaryDirectory(dir=cache()) as work:
                root = Path(work) / "root"
                debian.bootstrap(root, [*_PACKAGES, *more_packages])
                for folder in ("opt/k8s", "opt/images", "mnt/old", "etc/ssh"):  # for node-init
                    (root / folder).mkdir(parents=True, exist_ok=True)
                # Mask the same units as on other nodes. Sysctls are safe, because only the node's own are writable.
                for unit in (prepared / _UNITS).iterdir():
                    if unit.is_char_device() and unit.name != "systemd-sysctl.service":
                        shutil.copy(unit, root / _UNITS, follow_symlinks=False)
                root.rename(out)
    return out
