"""Policy for host services: which systemd units of a node a group may start and stop.

A standby member stops the units of its groups. Without the units of NEEDED, a node loses Kubernetes, its network or its
administrator's access, which is worse than the failure that the cluster protects against. A unit must therefore be on
the list of allowed units, and a unit of NEEDED must be on it by its exact name. Standard library only.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Iterable

TYPES = ("service", "socket", "timer", "target", "path", "mount", "automount", "swap", "slice", "device", "scope")
PATTERN = re.compile(r"[A-Za-z0-9:_.\\@*?\[\]!-]+")
"""The characters of a unit's name (systemd.unit(5)) and of a glob."""
NOT_ALLOWED = "NotAllowed"
"""State of a Service problem for a unit that is not allowed."""
TRIGGERED = "Triggered"
"""State of a Service problem for a unit that activation by a socket, path or timer lets run on a standby."""
HINT = "remove it from the group, or allow it (agents.hostServices.allow)"
CHART_HINT = "in the chart, set agents.hostServices.enabled=true"
ENABLE_HINT = f"{CHART_HINT} (static pod: --host-services)"
"""The fix for everything that needs the node's systemd. The chart's values do not apply to a static pod."""
HOOKS_HINT = f"{ENABLE_HINT}; without Kubernetes, give the daemon --hooks"
"""The fix for a daemon that runs no hooks."""
SCRIPT_HINT = (
    "run the script in a pod and use an http check (docs/health-checks.md#a-script-in-a-pod), "
    "or set agents.hostServices.enabled=true; static pod: --host-services; without Kubernetes: --hooks"
)
"""The fix for an `exec` check that a daemon cannot run on its node. The first way needs no privileges."""
NONE_ALLOWED = "no unit is allowed"
"""The cause of a NOT_ALLOWED problem if host services are turned off."""
ALL = ("*",)
"""The list that allows every unit except those of NEEDED."""

NEEDED = (
    # Kubernetes and its containers: without them the node becomes NotReady, and the agent ends
    *("kubelet.*", "kube-*.*", "containerd.*", "crio.*", "cri-o.*", "cri-docker*.*", "docker.*", "etcd.*"),
    *("k3s*.*", "k0s*.*", "rke2*.*", "snap.microk8s.*", "snap.k8s.*"),
    # VyosCluster: its daemon, leases and hooks
    "vyos-cluster-*",
    # systemd and D-Bus: the agent could not control units, and the machine would halt or lose its journal or logins
    *("systemd-*", "init.scope", "dbus.*", "dbus-broker.*", "dbus-daemon.*", "polkit.*", "user@*.*"),
    *("emergency.*", "rescue.*", "getty@*.*", "serial-getty@*.*"),
    # network: heartbeats, the node's own addresses, the rules of kube-proxy and the fence
    *("NetworkManager*.*", "networking.*", "network.*", "ifup@*.*", "ifplugd*.*", "netplan*.*", "wicked*.*"),
    *("connman.*", "dhcpcd*.*", "dhclient*.*", "wpa_supplicant*.*", "iwd.*", "openvswitch*.*", "ovs*.*"),
    *("nftables.*", "iptables.*", "ip6tables.*", "netfilter-persistent.*", "firewalld.*", "ufw.*"),
    # VyOS: its configuration, with all addresses and routes
    *("vyos-router.*", "vyos-configd.*"),
    # disks
    *("multipathd.*", "iscsid.*", "iscsi.*", "open-iscsi.*", "iscsiuio.*", "lvm2-*", "blk-availability.*"),
    *("mdmonitor*.*", "zfs-*", "nvmf-*", "nvmefc-*"),
    # configuration by a cloud provider
    *("cloud-init*.*", "cloud-config.*", "cloud-final.*"),
)
"""Globs of unit names. Such a unit is allowed only if the list contains its exact name, without a wildcard."""
NEEDED_TYPES = ("target", "mount", "automount", "swap", "slice", "scope", "device")
"""All units of these types count as NEEDED, because stopping or starting such a unit can stop many other units."""


def full_name(text: str) -> str:
    """Return a unit name or glob with its type, as systemctl does: `ssh` becomes ssh.service, `openvpn@*` stays."""
    has_type = "." in text and _suffix(text) in TYPES
    is_glob = any(wildcard in text for wildcard in "*?[")
    return text if has_type or is_glob else f"{text}.service"


def patterns(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of allowed units. An empty text allows none. Raises ValueError."""
    globs = tuple(part.strip() for part in text.split(",")) if text.strip() else ()
    for part in globs:
        if not PATTERN.fullmatch(part):
            raise ValueError(f"{part!r} is neither the name of a unit nor a glob (ssh, openvpn@*)")
    return globs


class HostUnits:
    """The policy for one list of allowed units."""

    def __init__(self, allow: Iterable[str] = ALL) -> None:
        self._globs = tuple(full_name(text) for text in allow)
        self.none = not self._globs
        """Whether the list is empty, which allows no unit."""

    def refusal(self, names: Iterable[str], stopped: Iterable[str] = ()) -> str | None:
        """Return why a unit must not be started or stopped, or None if it may.

        `names` are the unit's name and aliases. `stopped` are other units that systemd stops together with it.
        """
        names = sorted(set(names))
        needed = [name for name in names if is_needed(name) and name not in self._globs]
        if needed:
            return f"a node needs {needed[0]}"
        also = [name for name in sorted(stopped) if _matches(name, NEEDED) and name not in self._globs]
        if also:
            return f"systemd stops {also[0]} with it, which a node needs"
        if not any(_matches(name, self._globs) for name in names):
            return NONE_ALLOWED if self.none else "it is not in the list of allowed units"
        return None


def hint(cause: str) -> str:
    """Return the fix for a cause that `HostUnits.refusal` has returned."""
    return f"{ENABLE_HINT} and allow it, or remove it from the group" if cause == NONE_ALLOWED else HINT


def is_needed(name: str) -> bool:
    """Return whether a node needs the unit with this full name."""
    return _suffix(name) in NEEDED_TYPES or _matches(name, NEEDED)


def _suffix(name: str) -> str:
    _, _, suffix = name.rpartition(".")
    return suffix


def _matches(name: str, globs: Iterable[str]) -> bool:
    return any(fnmatch.fnmatchcase(name, glob) for glob in globs)
