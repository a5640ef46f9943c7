"""The Debian packages that the demo, the tests and the benchmarks need on this machine.

`install` is the only step that installs any, and `testbed/testbed deps` runs it. A test calls `require`, which changes
nothing. Containerd, runc and sshd are not here: they are only in the nodes' root file system (tree.py).
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from testbed import paths, requirements
from testbed.shell import Unavailable, progress, quiet, run, step, uninterrupted

# Each set maps a package to its purpose
DEMO = {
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
TEST = DEMO | {
    "curl": "the hooks and checks of the guides",
    "git": "copies of the sources as a repository",
    "ipset": "firewall rules that use sets",
    "jq": "the webhook of the guides",
    "keepalived": "comparisons, and migrations from it",
    "lua5.1": "runs the health check for Argo CD, which has this version of Lua",
    "prometheus": "promtool tests the alert rules, and Prometheus runs the dashboard's queries",
}
HOST_PROGRAMS = {
    "bind9-dnsutils": "a DNS client",
    "bird2": "a routing daemon, which announces the routes of the owner",
    "busybox": "a DHCP client, and a host without GNU bash",
    "conntrackd": "the comparison of connection sync",
    "dhcpcd-base": "a DHCP client",
    "dnsmasq-base": "a DHCP and DNS server",
    "etcd-server": "the store of Patroni",
    "fail2ban": "a program that changes the firewall",
    "haproxy": "a server of the recipes",
    "iperf3": "fast streams through a gateway",
    "nginx": "the web server of the FAQ",
    "patroni": "a server of the recipes",
    "postgresql": "a server of the recipes",
    "python3-etcd": "Patroni's client for etcd",
    "radvd": "a router's other software, which shared addresses must not disturb",
    "redis-sentinel": "a server of the recipes",
    "redis-server": "a server of the recipes",
    "systemd": "systemd-networkd as a DHCP client",
    "unbound": "a server of the recipes",
}
"""What the long tests run beside the daemon. `make test-os` has them in its root file system."""
OS = {name: TEST[name] for name in ("debian-archive-keyring", "git", "mmdebstrap")} | {
    "distro-info-data": "tells mmdebstrap which releases exist",
}
VM = DEMO | {
    "debhelper": "builds the Debian package",
    "e2fsprogs": "disks of the virtual machines",
    "qemu-system-x86": "virtual machines",
}
_ONLY_LONG = {
    "cpio": "packs the RAM disk of the arm64 machine",
    "kmod": "indexes the kernel modules of the arm64 machine",
    "lintian": "checks the Debian package",
    "make": "builds programs and packages",
    "python3-venv": "a step of the guides",
    "qemu-system-arm": "emulates the arm64 machine",
    "shellcheck": "checks the scripts of the workflows",
    "skopeo": "copies images",
    "tcpdump": "records DHCP requests",
}
LONG = TEST | HOST_PROGRAMS | OS | VM | _ONLY_LONG
BENCH = TEST | {
    "cluster-glue": "a part of heartbeat",
    "conntrackd": "the comparison of connection sync",
    "heartbeat": "a system to compare with",
    "libssl-dev": "builds the newest keepalived",
    "make": "builds programs and packages",
    "pkgconf": "builds the newest keepalived",
    "resource-agents": "a part of heartbeat",
}
SETS = {"test": TEST, "demo": DEMO, "vm": VM, "os": OS, "long": LONG, "bench": BENCH}
"""The arguments of `testbed/testbed deps`. A skipped test names the first set that has its packages."""
_PURPOSES = LONG | BENCH
# package: the program by which it is recognized on other distributions, if their names differ
_PROGRAMS = {"bird2": "bird", "dhcpcd-base": "dhcpcd", "dnsmasq-base": "dnsmasq", "nftables": "nft"}

POLICY = Path("/usr/sbin/policy-rc.d")
"""A script here that exits with 101 prevents packages from starting services (Debian policy 9.3.3.1)."""
SAVED = ".d.vyos-cluster"
"""The suffix of the machine's own policy during an installation."""
DENY = """#!/bin/sh
# `testbed/testbed deps` of VyosCluster is installing packages. If it was killed, delete this file,
# and rename policy-rc.d.vyos-cluster to policy-rc.d if that exists.
exit 101
"""
UNITS = Path("/etc/systemd/system")


def can_install() -> bool:
    """Return whether this user can install Debian packages."""
    return not requirements.lacks_root() and shutil.which("apt-get") is not None


def missing(wanted: Iterable[str]) -> list[str]:
    """Return the packages that are not installed."""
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


def require(wanted: Iterable[str]) -> None:
    """Raise Unavailable if a package is missing. The message names the command that installs it."""
    names = set(wanted)
    choices = [choice for choice, packages in SETS.items() if names <= packages.keys()]
    if not choices:
        raise ValueError(f"no set in {__file__} has all of {', '.join(sorted(names))}; add them to one")
    if absent := missing(sorted(names)):
        command = f"testbed/testbed deps {choices[0]}"
        raise Unavailable(f"not installed: {' '.join(absent)}; as root on Debian, run `{command}`")


def install(wanted: Iterable[str]) -> None:
    """List the missing packages, and install them. Their services neither start now nor at the next boot.

    Prints nothing if all are installed. Raises Unavailable if this user cannot install them.
    """
    if can_install():
        with paths.locked("apt"):
            _restore_policy()  # after a run that was killed
    packages = missing(wanted)
    if not packages:
        return
    if not can_install():
        raise Unavailable(f"not installed: {' '.join(packages)}; installing them needs root on Debian or Ubuntu")
    listing = "".join(f"\n  {package:24}{_PURPOSES[package]}" for package in packages)
    progress(f"installing these Debian packages and their dependencies, without starting any service:{listing}")
    env = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    command = ("apt-get", "-qy", "install", "--no-install-recommends", "--no-remove", *packages)
    # apt-get fails while another one runs, as that of a second testbed may.
    with paths.locked("apt"), step("apt-get install"):
        run("apt-get", "-q", "update", env=env)
        run(*command, "--download-only", env=env)
        # After an interrupt, dpkg would continue without the policy. With setsid, Ctrl-C does not reach it either.
        with uninterrupted(), _no_service_starts(), _new_services_disabled():
            run("setsid", "--wait", *command, env=env)


@contextlib.contextmanager
def _no_service_starts() -> Iterator[None]:
    """Replace the machine's policy during a `with` block. Its own may allow services to start."""
    saved = POLICY.with_suffix(SAVED)
    if os.path.lexists(saved):
        raise Unavailable(f"both {POLICY} and its earlier version {saved} exist; remove one")
    if os.path.lexists(POLICY):
        POLICY.rename(saved)
    try:
        POLICY.write_text(DENY)
        POLICY.chmod(0o755)
        yield
    finally:
        _restore_policy()


def _restore_policy() -> None:
    if POLICY.is_file() and POLICY.read_bytes() == DENY.encode():
        POLICY.unlink()
    if os.path.lexists(saved := POLICY.with_suffix(SAVED)) and not os.path.lexists(POLICY):
        saved.rename(POLICY)


@contextlib.contextmanager
def _new_services_disabled() -> Iterator[None]:
    """Disable the services of the packages that a `with` block installs, including those of their dependencies.

    A package enables a unit by links in UNITS. These are deleted here, because a container may lack systemctl.
    """
    old_packages = _installed()
    old_links = set(UNITS.rglob("*"))
    try:
        yield
    finally:
        new_packages = sorted(_installed() - old_packages)
        listed = run("dpkg-query", "--listfiles", *new_packages).splitlines() if new_packages else []
        units = {Path(file).resolve() for file in listed if "/systemd/system/" in file}
        links = [link for link in set(UNITS.rglob("*")) - old_links if link.is_symlink() and link.resolve() in units]
        for link in links:
            link.unlink()
        # systemd also starts an init script that has no unit. update-rc.d also disables a user's unit of that name.
        names = (Path(file).name for file in listed if file.startswith("/etc/init.d/"))
        scripts = [name for name in names if UNITS / f"{name}.service" not in old_links]
        for script in scripts:
            quiet("update-rc.d", script, "disable")  # fails if the script was not enabled
        if disabled := {link.name.removesuffix(".service") for link in links} | set(scripts):
            progress(f"disabled the new services: {' '.join(sorted(disabled))}")


def _installed() -> set[str]:
    """Return the packages whose files are on this machine, even if their configuration has failed."""
    shown = run("dpkg-query", "-W", "-f", "${binary:Package} ${db:Status-Status}\n")
    rows = [line.split() for line in shown.splitlines()]
    return {package for package, status in rows if status not in ("not-installed", "config-files")}
