"""Debian packages that the machine needs to build and run the testbed. Containerd, runc, systemd and sshd are not
among them: they are only in the nodes' root file system (tree.py), and never run on the machine itself.
"""

import os
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path

from testbed import paths, requirements
from testbed.shell import Unavailable, run, step

# What `make demo` installs. package: purpose
PACKAGES = {
    "buildah": "build images",
    "ca-certificates": "TLS connections to package indexes",
    "conntrack": "lists and deletes tracked connections",
    "debian-archive-keyring": "check Debian's packages on Ubuntu",
    "gcc": "compile the pause program",
    "iproute2": "network namespaces, bridges and veth pairs",
    "iptables": "NAT rules as many routers load them",
    "iputils-ping": "manual checks",
    "libc6-dev": "compile the pause program",
    "mmdebstrap": "root file systems of nodes and images",
    "netavark": "newer versions of buildah do not start without it",
    "netcat-openbsd": "the connection of testbed/README.md",
    "nftables": "drop frames for faults",
    "openssh-client": "keys of the nodes, and logins in tests",
    "openssl": "certificates",
    "procps": "sysctl",
    "util-linux": "unshare, nsenter, setpriv",
}
# What `make test` installs
TEST_PACKAGES = PACKAGES | {
    "bird2": "a routing daemon, which announces the routes of the owner",
    "iperf3": "fast streams through a gateway",
    "lua5.1": "runs the health check for Argo CD, which has this version of Lua",
    "prometheus": "promtool tests the alert rules, and Prometheus runs the dashboard's queries",
    "radvd": "a router's other software, which shared addresses must not disturb",
}
# What testbed/vm needs
VM_PACKAGES = PACKAGES | {
    "e2fsprogs": "disks of the virtual machines",
    "qemu-system-x86": "virtual machines",
}
RECIPE_SERVERS = ("haproxy", "patroni", "postgresql", "redis-sentinel", "redis-server", "unbound")
# package: its service, which must not start because only the programs are needed
SERVICES = {"bird2": "bird.service", "etcd-server": "etcd.service"} | {
    name: f"{name}.service"
    for name in ("conntrackd", "fail2ban", "iperf3", "keepalived", "nginx", "prometheus", "radvd", *RECIPE_SERVERS)
}
UNITS = Path("/etc/systemd/system")
# package: the program by which it is recognized on other distributions, if their names differ
_PROGRAMS = {"bird2": "bird", "dhcpcd-base": "dhcpcd", "dnsmasq-base": "dnsmasq", "nftables": "nft"}


def can_install() -> bool:
    """Return whether this user can install Debian packages."""
    return not requirements.lacks_root() and shutil.which("apt-get") is not None


def missing(wanted: Iterable[str] = tuple(PACKAGES)) -> list[str]:
    """Return the packages that are not installed. The default is those of the testbed."""
    names = list(dict.fromkeys(wanted))
    try:
        shown = subprocess.run(
            ["dpkg-query", "-W", "-f", "${Package} ${db:Status-Status}\n", *names], capture_output=True, text=True
        )
    except FileNotFoundError:
        return [package for package in names if shutil.which(_PROGRAMS.get(package, package)) is None]
    installed = {line.split()[0] for line in shown.stdout.splitlines() if line.endswith(" installed")}
    return [package for package in names if package not in installed]


def version(package: str) -> str:
    """Return the upstream version of an installed package, such as 2.2.7."""
    return run("dpkg-query", "-W", "-f", "${source:Upstream-Version}", package)


def install(wanted: Iterable[str] = tuple(PACKAGES)) -> None:
    """Install the missing packages. Prints nothing if all are installed. Raises Unavailable."""
    packages = missing(wanted)
    if not packages:
        return
    if not can_install():
        raise Unavailable(f"not installed: {' '.join(packages)} (Debian: sudo apt-get install {' '.join(packages)})")
    env = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    for package in SERVICES.keys() & set(packages):
        _mask(UNITS / SERVICES[package])
    # apt-get fails while another one runs, as that of a parallel test may.
    with paths.locked("apt"), step(f"apt-get install {' '.join(packages)}"):
        run("apt-get", "-q", "update", env=env)
        run("apt-get", "-qy", "install", "--no-install-recommends", *packages, env=env)


def _mask(unit: Path) -> None:
    """Prevent systemd from starting a service when its package is installed.

    In a container without systemd, the policy-rc.d of the container image does this.
    """
    if not unit.is_symlink() and not unit.exists():
        unit.parent.mkdir(parents=True, exist_ok=True)
        unit.symlink_to("/dev/null")
