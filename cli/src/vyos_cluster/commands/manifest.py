"""`vyos-cluster manifest`: the files with which a router starts the heartbeat daemon by itself."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from vyos_api import __version__, names
from vyos_api.manifests import yaml_writer
from vyos_cluster.connect.kubectl import AGENTS
from vyos_cluster.connect.options import DEFAULT_CONFIG, DEFAULT_SOCKET

# The directories are the chart's defaults, so that the daemon of a static pod continues with the state of an agent.
RUN = str(DEFAULT_SOCKET.parent)
STATE = "/var/lib/vyos-cluster"
CONFIG = str(DEFAULT_CONFIG.parent)
KUBE_SYNC_GID = 65532
"""The Unix group of the agent's kube-sync process, which needs access to the control socket."""
CAPABILITIES = ("NET_ADMIN", "NET_RAW", "NET_BIND_SERVICE", "SYS_NICE")
UNIT = """\
[Unit]
Description=VyosCluster heartbeat daemon
Wants=network-online.target
# A shutdown has the reverse order. The handover needs the network, the firewall, and D-Bus for host services.
After=network-online.target nftables.service dbus.service
StartLimitIntervalSec=0

[Service]
Type=notify
# The main process is the guardian. It reports when the daemon, its child, serves the cluster.
# Never allow all processes: a script of any user could then become the main process, which a reload runs as root.
NotifyAccess=main
ExecStart={command}
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
# This fails the reload if the file is invalid. The signal is sent first, so that the status shows the error, too.
# The options are those of the running daemon, because a drop-in may have replaced ExecStart.
ExecReload=/bin/sh -c '(cat /proc/$MAINPID/cmdline && printf -- --check) | xargs -0r env'
# Only the guardian gets SIGTERM, and passes it on. Hooks must run until the groups are handed over.
KillMode=mixed
# A slow machine that is busy booting may need more than the default of 90 s.
TimeoutStartSec=300
Restart=always
RestartSec=1
# The daemon states the priority of each log line. Any other output is an error, such as why it cannot start.
SyslogLevel=err
RuntimeDirectory=vyos-cluster
StateDirectory=vyos-cluster
StateDirectoryMode=0700
OOMScoreAdjust=-900
# A hook's background job is in this unit. If the OOM killer ends it, the daemon must go on.
OOMPolicy=continue
# Hooks and checks inherit these limits, and must work as in root's shell. So there is no mount namespace, which could
# not be set up with a full disk either (docs/security.md).
CapabilityBoundingSet=~CAP_SYS_BOOT CAP_SYS_PACCT CAP_MAC_ADMIN CAP_MAC_OVERRIDE CAP_WAKE_ALARM CAP_BLOCK_SUSPEND
LockPersonality=yes
SystemCallFilter=~@cpu-emulation @obsolete @reboot
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
"""

More = Annotated[
    list[str] | None, typer.Argument(metavar="[-- OPTION...]", help="More options for vyos-cluster-heartbeat.")
]
app = typer.Typer(no_args_is_help=True)


@app.callback()
def _about() -> None:
    """Print a file with which a router starts the heartbeat daemon without an API server."""


@app.command("static-pod")
def static_pod(
    more: More = None,
    image: Annotated[
        str, typer.Option(metavar="IMAGE", help="The agent's image. It must be on the node, or reachable at boot.")
    ] = f"localhost/vyos-cluster-agent:{__version__}",
    namespace: Annotated[str, typer.Option("-n", "--namespace", help="Namespace of the agents.")] = AGENTS,
    host_services: Annotated[
        bool | None,
        typer.Option(help="Required: whether the daemon gets the node's systemd, for host services and hooks."),
    ] = None,
) -> None:
    """Print the pod for the kubelet's directory /etc/kubernetes/manifests. Exit codes: 0, or 2 for wrong usage."""
    if host_services is None:
        raise typer.BadParameter(
            "choose --host-services, which is equivalent to root on the node, or --no-host-services, which leaves out "
            "host services, hooks, exec and unit checks, and fence: Nftables"
        )
    mounts = {"run": RUN, "state": STATE, "config": CONFIG, "systemd-units": names.SYSTEMD_UNITS}
    if host_services:
        mounts["dbus"] = "/run/dbus"
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": "vyos-cluster-heartbeat",
            "namespace": namespace,
            "labels": names.AGENT_LABELS | {names.LABEL_HEARTBEAT: "static"},
        },
        "spec": {
            "hostNetwork": True,
            "priorityClassName": "system-node-critical",
            "priority": 2_000_001_000,  # the value of the PriorityClass, which a kubelet cannot look up
            "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}, "supplementalGroups": [KUBE_SYNC_GID]},
            "containers": [_container(image, mounts, more or [])],
            "volumes": [
                {"name": name, "hostPath": {"path": path, "type": "DirectoryOrCreate"}} for name, path in mounts.items()
            ],
        },
    }
    typer.echo(yaml_writer.dump(pod), nl=False)


def _container(image: str, mounts: dict[str, str], more: list[str]) -> dict[str, Any]:
    """Return the container `heartbeat`. A test checks that it matches the one in the chart's DaemonSet."""
    socket = str(DEFAULT_SOCKET)
    has_systemd = "dbus" in mounts

    def probe(period_s: int, failures: int) -> dict[str, Any]:
        command = ["python3", "-I", "-m", "vyos_agent.kube_sync.probe", socket]
        return {
            "exec": {"command": command},
            "periodSeconds": period_s,
            "timeoutSeconds": 5,
            "failureThreshold": failures,
        }

    return {
        "name": "heartbeat",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["vyos-cluster-heartbeat"],
        "args": [
            "--node=$(NODE_NAME)",
            f"--control={socket}",
            f"--control-gid={KUBE_SYNC_GID}",
            f"--state={STATE}",
            f"--initial-config={CONFIG}/cluster.yaml",
            f"--hooks={CONFIG}/hooks" if has_systemd else "--host-services=",
            *more,
        ],
        "env": [{"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "livenessProbe": probe(period_s=20, failures=3),
        "startupProbe": probe(period_s=2, failures=150),
        "resources": {"requests": {"cpu": "50m", "memory": "32Mi"}, "limits": {"memory": "320Mi"}},
        "securityContext": {
            "runAsUser": 0,
            "runAsGroup": 0,
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": list(CAPABILITIES)},
            **({"appArmorProfile": {"type": "Unconfined"}} if has_systemd else {}),
        },
        "volumeMounts": [
            {"name": name, "mountPath": path, "readOnly": name not in ("run", "state")} for name, path in mounts.items()
        ],
    }


@app.command("systemd-unit")
def systemd_unit(
    more: More = None,
    program: Annotated[
        Path | None, typer.Option(metavar="PATH", help="vyos-cluster-heartbeat. The default is beside this program.")
    ] = None,
) -> None:
    """Print vyos-cluster.service for a router without Kubernetes. Exit codes: 0, or 2 for wrong usage."""
    options = (f"--config={CONFIG}/cluster.yaml", f"--hooks={CONFIG}/hooks", f"--control={DEFAULT_SOCKET}")
    program = program or Path(sys.executable).with_name("vyos-cluster-heartbeat")
    command = shlex.join((str(program), "--node=%l", *options, f"--state={STATE}", *(more or ())))
    typer.echo(UNIT.format(command=command), nl=False)
