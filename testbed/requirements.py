"""What this machine allows: `make demo` chooses its form by that, and `make test` its phases.

Each `lacks_*` function returns what is missing and how to get it, or None. None of them installs anything.
"""

from __future__ import annotations

import contextlib
import functools
import os
import platform
import shutil
import subprocess
from pathlib import Path

from testbed.machines import cgroups

DOCKER_S = 3
"""How long Docker may take to respond, so that `make demo` has chosen within 5 s."""
_CAPABILITIES = {"CAP_NET_ADMIN": 12, "CAP_SYS_ADMIN": 21}  # linux/capability.h
_ALL_USERS = ["0", "0", "4294967295"]  # /proc/self/uid_map outside of a user namespace
_SOURCES = {
    "git": "package git",
    "helm": "helm.sh/docs/intro/install",
    "ip": "package iproute2",
    "kind": "go install sigs.k8s.io/kind@v0.30.0",
    "kubectl": "kubernetes.io/docs/tasks/tools",
    "mount": "package mount or util-linux",
    "nft": "package nftables",
    "nsenter": "package util-linux",
    "openssl": "package openssl",
    "ping": "package iputils-ping or iputils",
    "setpriv": "package util-linux",
    "unshare": "package util-linux",
}
# sysctl: the value that forbids user namespaces, and one that allows them
_USER_NAMESPACE_SYSCTLS = {
    "user.max_user_namespaces": ("0", "15000"),
    "user.max_net_namespaces": ("0", "15000"),
    "kernel.unprivileged_userns_clone": ("0", "1"),  # Debian, Arch Linux
    "kernel.apparmor_restrict_unprivileged_userns": ("1", "0"),  # Ubuntu 24.04
}
_INIT = """
exec 3</run
mount -t tmpfs -o mode=755 run /run
for kept in media user; do  # they may have the clone and TMPDIR
  [ -d /proc/self/fd/3/$kept ] || continue
  mkdir /run/$kept
  mount --no-canonicalize --rbind /proc/self/fd/3/$kept /run/$kept
done
exec 3<&-
ip link set lo up
"$@"
exit  # bash stays PID 1, and reaps the orphans
"""


def cage(*options: str) -> list[str]:
    """Return the prefix that runs a command as root of a new PID namespace. `options` are those of unshare.

    Nothing in it outlives the command, or the thread that has started it, even after SIGKILL.
    """
    user = ["--map-root-user"] if lacks_root() else []
    unshare = ["unshare", *user, *options, "--pid", "--fork", "--mount-proc", "--kill-child"]
    return ["setpriv", "--pdeathsig=KILL", "--", *unshare, "--"]


def sandbox() -> list[str]:
    """Return the prefix that runs a command in a `cage` with its own network and /run."""
    return [*cage("--net"), "bash", "-ec", _INIT, "sandbox"]


def lacks_programs(*programs: str) -> str | None:
    """Check that programs are in PATH."""
    absent = [f"{program} ({_SOURCES[program]})" for program in programs if shutil.which(program) is None]
    return f"not installed: {', '.join(absent)}" if absent else None


def lacks_capabilities() -> str | None:
    """Check that this process can create network namespaces. The root of `sandbox` can."""
    if platform.system() != "Linux":
        return "it needs Linux"
    if os.geteuid() != 0:
        return "it needs root"
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    absent = [name for name, bit in _CAPABILITIES.items() if not int(status["CapEff"], 16) >> bit & 1]
    return f"root lacks {' and '.join(absent)} here, as in a container without --privileged" if absent else None


def lacks_root() -> str | None:
    """Check that this process is the root of the machine, with its capabilities."""
    if reason := lacks_capabilities():
        return reason
    users = Path("/proc/self/uid_map")
    if users.exists() and users.read_text().split() != _ALL_USERS:
        return "it needs root outside of a user namespace"
    return None


@functools.cache
def lacks_sandbox() -> str | None:
    """Check that `sandbox` works, and that a LAN can be built in it."""
    if platform.system() != "Linux":
        return "it needs Linux"
    if reason := lacks_programs("ip", "mount", "nsenter", "setpriv", "unshare"):
        return reason
    if error := _error_in_sandbox("ip netns add trial; ip -n trial link set lo up"):
        return f"namespaces are not allowed ({error}): {_how_to_allow_namespaces()}"
    if error := _error_in_sandbox("ip link add type bridge; ip link add type veth"):
        return f"the kernel creates no bridge or veth pair ({error}): run `sudo modprobe -a bridge veth`"
    if error := _error_in_sandbox("ip address add fd00::1 dev lo"):
        return f"IPv6 is disabled ({error}): boot without ipv6.disable=1"
    return None


def lacks_firewall(ruleset: Path) -> str | None:
    """Check that an nftables ruleset can be loaded in `sandbox`."""
    if reason := lacks_programs("nft"):
        return reason
    error = _error_in_sandbox('nft -f "$0"', str(ruleset))
    return f"nft cannot load the firewall ({error})" if error else None


def _error_in_sandbox(script: str, *arguments: str) -> str | None:
    command = [*sandbox(), "sh", "-ec", script, *arguments]
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    return (result.stderr.partition("\n")[0] or f"exit code {result.returncode}") if result.returncode else None


def _how_to_allow_namespaces() -> str:
    for name, (forbidding, allowing) in _USER_NAMESPACE_SYSCTLS.items():
        with contextlib.suppress(OSError):  # this kernel has no such setting
            if Path("/proc/sys", *name.split(".")).read_text().strip() == forbidding:
                return f"run `sudo sysctl {name}={allowing}`, or use sudo"
    if os.geteuid() == 0:
        return "run this as an ordinary user, or start the container with --privileged"
    return "use sudo, or start the container with --privileged"


def lacks_api_server() -> str | None:
    """Check that etcd, kube-apiserver, kubectl and helm can be downloaded and run."""
    if (platform.system(), platform.machine()) != ("Linux", "x86_64"):
        return "its Kubernetes programs need Linux on x86-64"
    return lacks_programs("openssl", "setpriv")


def lacks_lab() -> str | None:
    """Check that testbed/lab can run."""
    return lacks_api_server() or lacks_sandbox()


def lacks_testbed() -> str | None:
    """Check that the testbed can run, once it has installed its Debian packages."""
    if reason := lacks_root():
        return reason
    if shutil.which("apt-get") is None or platform.machine() != "x86_64":
        return "it needs Debian or Ubuntu on x86-64, with apt-get"
    return cgroups.lacks_controllers()


@functools.cache
def has_docker() -> bool:
    """Return True if the machine's Docker should be used: it responds, and VYOS_CLUSTER_KIND is not `own`."""
    if os.environ.get("VYOS_CLUSTER_KIND") == "own":
        return False
    silent = subprocess.DEVNULL
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        return subprocess.call(["docker", "version"], stdin=silent, stdout=silent, stderr=silent, timeout=DOCKER_S) == 0
    return False


def lacks_kind() -> str | None:
    """Check that kind can run, on the machine's Docker or on a private daemon (testbed/kind/README.md)."""
    if has_docker():
        return lacks_programs("kind", "kubectl", "helm")
    if lacks_testbed() or cgroups.IS_V2:
        return "it needs Docker, which is not installed or does not respond"
    return None


def is_ci() -> bool:
    """Return whether a test that cannot run is a failure. CI services set this variable."""
    return os.environ.get("CI", "").lower() in ("true", "1")
