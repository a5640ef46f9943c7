"""Options that select whether a command queries the daemon of this router or Kubernetes.

`kubectl vyos-cluster` queries Kubernetes unless --socket is given. `vyos-cluster` queries the daemon unless --api,
--context or --kubeconfig is given. Options override VYOS_CLUSTER_SOCKET. On a machine that is no router, it queries a
running lab, in which --node selects the router. Without a lab, the commands that only read query Kubernetes.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any

import typer

from vyos_agent.control_client import NoDaemon
from vyos_api import names
from vyos_api.states import State
from vyos_cluster.connect.kubectl import AGENTS, Kubectl
from vyos_cluster.output import waiting
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.output.exits import exit_on_error

PLUGIN = "kubectl-"
"""Prefix of the names of kubectl plugins."""
DEFAULT_SOCKET = Path("/run/vyos-cluster/control.sock")
"""The control socket of the chart's agents, the static pod and the systemd unit."""
DEFAULT_CONFIG = Path("/etc/vyos-cluster/cluster.yaml")
"""The configuration of the systemd unit. A machine that has it is a router, even while its daemon is stopped."""
UNIT_FILES = tuple(Path(root, "systemd/system/vyos-cluster.service") for root in ("/etc", "/lib", "/usr/lib"))
"""Where an administrator or the Debian package installs the systemd unit."""
_READ_ONLY = ("status", "explain", "watch", "history", "support-bundle")
"""The commands that may guess the Kubernetes cluster. A wrong guess must not move a group."""
_ON_STANDBY = ("active", "watch")
"""The commands that prefer a lab's standby: one takes a group over, and the other must outlive the owner."""
_AWAITED = {
    "active": "the result of the move",
    "standby": "the result of the move",
    "drill": "the drill's moves and checks",
    "restart": "the daemon to restart",
    "watch": None,
    "support-bundle": None,
}
"""What a command waits for if it is slow although its requests are prompt. With None, it shows its own progress."""


def selects_target(command: Callable[..., None]) -> Callable[..., None]:
    """Replace a command's parameter `where` with the options of `_where`, and pass it the result of `_where`.

    typer derives a command's options from its signature. So this decorator shows typer a signature with --socket, --api
    and the others, and the command receives one value: the path of a control socket, or a `Kubectl`.
    """
    options = inspect.signature(_where, eval_str=True).parameters

    @functools.wraps(command)
    def run(**given: Any) -> None:
        with waiting.for_command(_AWAITED.get(given["ctx"].info_name, "replies")):
            run_on_target(**given)

    def run_on_target(**given: Any) -> None:
        ctx = given["ctx"]
        where = _where(**{name: given.pop(name) for name in options})
        if where is None:
            command_name = ctx.command_path.removeprefix(f"{ctx.find_root().command_path} ")
            with exit_on_error(command_name):
                where = _lab_socket(ctx, named(given.get("node"), "--node"), given.get("target"))
                if where is None:
                    where = _current_context(ctx)
            if isinstance(where, Path):
                given.pop("node", None)  # it has selected the socket
        command(where=where, **given)

    parameters: list[inspect.Parameter] = []
    for parameter in inspect.signature(command, eval_str=True).parameters.values():
        parameters += options.values() if parameter.name == "where" else [parameter]
    run.__dict__["__signature__"] = inspect.Signature([p.replace(kind=p.KEYWORD_ONLY) for p in parameters])
    return run


def _where(
    ctx: typer.Context,
    socket: Annotated[
        Path | None,
        typer.Option(
            "--socket",
            envvar="VYOS_CLUSTER_SOCKET",
            help="Query the daemon of this router through this control socket.",
            show_default=str(DEFAULT_SOCKET),
        ),
    ] = None,
    api: Annotated[
        bool, typer.Option("--api", help="Query Kubernetes. This is the default of kubectl vyos-cluster.")
    ] = False,
    context: Annotated[
        str | None,
        typer.Option("--context", metavar="CONTEXT", help="Query Kubernetes with this context of the kubeconfig."),
    ] = None,
    kubeconfig: Annotated[
        Path | None, typer.Option("--kubeconfig", metavar="FILE", help="Query Kubernetes with this kubeconfig.")
    ] = None,
    namespace: Annotated[
        str,
        typer.Option(
            "-n", "--namespace", metavar="NAMESPACE", help="Namespace of the agents. (A VyosCluster has no namespace.)"
        ),
    ] = AGENTS,
) -> Path | Kubectl | None:
    """Return the control socket to query, or the kubectl for Kubernetes. Raises typer.BadParameter.

    The result is None if no option selects either, and this machine is no router.
    """
    for option, value in (("--context", context), ("--kubeconfig", kubeconfig)):
        if value in ("", Path()):
            raise typer.BadParameter(f"{option} is empty: give a value, or omit the option")
    kubernetes_options = {"--api": api, "--context": context, "--kubeconfig": kubeconfig}
    given = [option for option, value in kubernetes_options.items() if value]
    source = ctx.get_parameter_source("socket")
    socket_on_command_line = source is not None and source.name == "COMMANDLINE"
    if given and socket_on_command_line:
        raise typer.BadParameter(f"--socket queries this router, {given[0]} queries Kubernetes: give one of them")
    named(namespace, "--namespace")

    is_plugin = (ctx.find_root().info_name or "").startswith(PLUGIN)
    if given or (is_plugin and not socket_on_command_line):
        return Kubectl(context, kubeconfig, namespace)
    if socket is None and not DEFAULT_SOCKET.parent.exists():  # other users may not see the socket itself
        return None
    return socket or DEFAULT_SOCKET


def _lab_socket(ctx: typer.Context, node: str | None, target: str | None) -> Path | None:
    """Return the control socket of a router in the lab, if one runs, and name that on stderr. Raises CommandError."""
    from vyos_cluster.lab import discovery  # it loads the models, which a router does not need

    preferred = State.STANDBY if ctx.info_name in _ON_STANDBY else State.OWNER
    daemon = discovery.find(node, target, preferred)
    if daemon is None:
        return None
    typer.echo(f"(querying {daemon.node} of the lab)", err=True)
    return daemon.socket


def _current_context(ctx: typer.Context) -> Kubectl:
    """Return kubectl with its current context, and name that on stderr. Raises CommandError."""
    may_guess = ctx.info_name in _READ_ONLY and not _may_exist(DEFAULT_CONFIG)
    context = Kubectl().current_context() if may_guess else None
    if context is None and _may_exist(DEFAULT_CONFIG):
        raise CommandError(f"no daemon runs at {DEFAULT_SOCKET}: {_why_no_daemon()}")
    if context is None and _has_unit():
        raise CommandError(
            f"no daemon runs here: write {DEFAULT_CONFIG}, and run systemctl enable --now vyos-cluster; "
            "or give --api to query Kubernetes"
        )
    if context is None:
        raise CommandError(
            f"no daemon runs at {DEFAULT_SOCKET}, or in a lab of this user: "
            "give --socket (or VYOS_CLUSTER_SOCKET) on a router, or --api, --context or --kubeconfig"
        )
    typer.echo(f"(no daemon runs here: querying Kubernetes, context {context})", err=True)
    return Kubectl(context, namespace=ctx.params["namespace"])


@contextlib.contextmanager
def advice_if_stopped(socket: Path) -> Iterator[None]:
    """Add advice to the error if no daemon listens at the default socket, as while its unit keeps failing."""
    try:
        yield
    except NoDaemon as error:
        if socket != DEFAULT_SOCKET:
            raise
        raise NoDaemon(f"{error}: {_why_no_daemon()}") from None


def notice_if_slow(socket: Path) -> contextlib.AbstractContextManager[None]:
    """Name the daemon on stderr if it does not reply promptly to the request in the block."""
    awaited = f"the daemon at {socket}: it is busy, or hangs"
    if socket == DEFAULT_SOCKET and _has_unit():
        # A busy daemon may still serve, and the command ends it without a handover.
        awaited += f"; if the other members show it as down, {names.KILL_DAEMON} restarts it"
    return waiting.for_request(awaited)


def _why_no_daemon() -> str:
    """Return the advice for a router on which no daemon listens at the default socket."""
    if not _has_unit():
        return "check this node's agent pod, give --socket, or give --api to query Kubernetes"
    # Only the daemon knows every reason. `lint` does not know the unit's options, such as --node and --peer.
    return (
        "run systemctl start vyos-cluster; if that fails, journalctl -u vyos-cluster -n 20 shows the error, "
        f"such as a mistake in {DEFAULT_CONFIG}"
    )


def _has_unit() -> bool:
    return any(map(_may_exist, UNIT_FILES))


def _may_exist(path: Path) -> bool:
    try:
        return path.exists()
    except PermissionError:
        return True


def node_of(where: Path | Kubectl, node: str | None) -> str | None:
    """Check the option --node, which is valid only for Kubernetes, and return it. Raises typer.BadParameter."""
    if isinstance(where, Path) and node is not None:
        raise typer.BadParameter("--node is for Kubernetes only; --socket queries this router itself")
    return named(node, "--node")


def named(name: str | None, what: str) -> str | None:
    """Check a name from the command line, and return it. `what` is the argument's name for the error message.

    An empty name is a mistake, and kubectl would take a name that begins with '-' for an option.
    """
    if name is not None and (not name or name.startswith("-") or "/" in name or "," in name):
        raise typer.BadParameter(f"{what}: {name!r} is not a valid name")
    return name
