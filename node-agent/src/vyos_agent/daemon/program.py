"""The heartbeat daemon's signals and lifecycle. `vyos_agent.heartbeat` starts it and its guardian.

The daemon gets its configuration from kube-sync over the control socket, and keeps it in the state directory. On a
router without Kubernetes, it reads one manifest instead. A static pod may begin with a manifest, until kube-sync runs.

    options                       configuration at the start                   later changes
    --control                     the state directory                          kube-sync
    --config                      the manifest, or its last valid version      SIGHUP
    --control --initial-config    the state directory, then the manifest       SIGHUP, until kube-sync takes over

The guardian is the parent process, which releases the addresses if the daemon dies. The daemon asks it for a restart
with the exit code `guardian.RESTART`.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import enum
import logging
import os
import signal
import socket
import sys
from collections.abc import Iterator, Sequence

from vyos_agent import syscalls
from vyos_agent.daemon.config import command_line, configure_request, manifest_reader
from vyos_agent.daemon.config.configure_request import DesiredCluster, DesiredClusters
from vyos_agent.daemon.control import handlers, metrics_socket
from vyos_agent.daemon.control.server import ControlServer, InUse, RequestError
from vyos_agent.daemon.daemon import Daemon
from vyos_agent.daemon.host.services import HostServices
from vyos_agent.daemon.process import logs, realtime
from vyos_agent.daemon.shutdown_watch import ShutdownWatch
from vyos_agent.daemon.state_store import LAST_VALID, StateStore
from vyos_agent.guardian import process as guardian
from vyos_agent.guardian.plan import ReleasePlans
from vyos_api.agent.node_config import ConfigError
from vyos_api.escaping import printable
from vyos_api.host_units import HostUnits
from vyos_api.runtime import log_format

logger = logging.getLogger("vyos_agent.heartbeat")

BAD_USAGE = 2
"""Exit code for an invalid command line or file, as in argparse."""
SIGNALS = frozenset({signal.SIGTERM, signal.SIGINT, signal.SIGHUP})
SWITCH_INTERVAL_S = 0.0005
"""How long a busy worker thread may keep the GIL while the event loop waits for it."""


class End(enum.Enum):
    """How the process ends."""

    STOPPED = enum.auto()
    RESTART = enum.auto()
    BROKEN = enum.auto()


class StartupError(Exception):
    """Something that the daemon needs at start-up is missing; the message says what."""


def main(argv: Sequence[str] | None = None, plans: ReleasePlans | None = None) -> int:
    """Run until a signal or a request ends the daemon. Returns the exit code. `plans` is shared with the guardian."""
    options = command_line.parse(argv)
    log = logs.configure(options.log_level, options.log_format)
    sys.excepthook = log_format.print_uncaught
    try:
        return _check(options) if options.check else _serve(options, plans)
    finally:
        log.finish()


def _check(options: argparse.Namespace) -> int:
    """Return the exit code for `systemctl reload`, which SIGHUP cannot give."""
    try:
        _load(options)
    except manifest_reader.FileError as error:
        print(error, file=sys.stderr)
        return BAD_USAGE
    return 0


def _serve(options: argparse.Namespace, plans: ReleasePlans | None) -> int:
    try:
        desired = _load_as_member(options)
        file_error = ""
    except ValueError as error:
        # The same typo is usually on all routers, and must not keep the gateway down after a power cut.
        is_typo = isinstance(error, manifest_reader.FileError) and os.path.exists(options.config)
        desired = _last_valid(options) if is_typo else None
        file_error = str(error)
        if desired is None:
            print(error, file=sys.stderr)
            return BAD_USAGE

    sys.setswitchinterval(SWITCH_INTERVAL_S)
    try:
        end = asyncio.run(_run(options, desired, plans, file_error), debug=False)
    except StartupError as error:
        print(printable(f"vyos-cluster-heartbeat: {error}"), file=sys.stderr)
        return 1
    if end is End.RESTART:
        return guardian.RESTART
    return 1 if end is End.BROKEN else 0


async def _run(
    options: argparse.Namespace, desired: DesiredCluster | None, plans: ReleasePlans | None, file_error: str = ""
) -> End:
    """Start the daemon, wait for a reason to end, and stop it. Raises StartupError.

    `desired` is the cluster from --config, if any. With a `file_error`, it is the last valid version of that file.
    """
    loop = asyncio.get_running_loop()
    realtime.prepare_loop()
    shutdown = _Shutdown()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, shutdown.request, End.STOPPED, signal.Signals(number).name)
    reload_requested = asyncio.Event()
    loop.add_signal_handler(signal.SIGHUP, reload_requested.set)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)  # a restart blocks them until these handlers exist
    if plans is not None:
        _watch_guardian(plans.guardian, shutdown)

    services = HostServices(allowed=HostUnits(options.host_services))
    state = StateStore(options.state)
    try:
        daemon = Daemon(
            options.node, state, keep_configs=desired is None, services=services, hooks=options.hooks, plans=plans
        )
    except PermissionError as error:  # for its packet socket
        raise StartupError(f"{error}: run it as root, with CAP_NET_ADMIN and CAP_NET_RAW") from None
    daemon.file_unread = options.initial_config is not None
    file = None if options.config is None else str(options.config)
    routes = handlers.handlers(daemon, file=file, restart=lambda: _restart(options, shutdown))
    control = None if options.control is None else ControlServer(options.control, routes, options.control_gid)
    with _startup_errors():
        daemon.start()

    shutdown_watch = ShutdownWatch(options.systemd_units, state, daemon.set_host_shutdown)
    metrics: ControlServer | None = None
    reloading: asyncio.Task[None] | None = None
    try:
        daemon.tuning.begin()
        shutdown_watch.start()  # before any cluster, which must not start during a shutdown
        if control is not None:
            with _startup_errors():
                await control.start()
        if options.metrics_socket is not None:
            metrics = await metrics_socket.start(options.metrics_socket, options.metrics_group, routes)
        if desired is None:
            await daemon.resume(options.pod)
            if options.initial_config is not None:
                await _apply_file(options, daemon)
                await daemon.sweep()  # a missing, ignored or invalid file has caused no `configure`
        else:
            daemon.warn_of_secret(desired)
            await daemon.configure(DesiredClusters((desired,), (), from_file=True))
        if file_error:
            daemon.reject_file(file_error)
        reloading = loop.create_task(_reload(options, daemon, reload_requested))
        daemon.tuning.started()
        daemon.start_self_check()
        if plans is not None:
            with contextlib.suppress(ProcessLookupError):  # `_watch_guardian` reports its end
                os.kill(plans.guardian, guardian.DAEMON_READY)

        await asyncio.wait([shutdown.requested, daemon.broken], return_when=asyncio.FIRST_COMPLETED)
        if daemon.broken.done():
            logger.critical(
                "cannot continue; the kernel removes this node's addresses when their lifetimes end",
                exc_info=daemon.broken.exception(),
            )
            shutdown.end = End.BROKEN
    finally:
        daemon.tuning.end()
        shutdown_watch.close()
        if control is not None:
            await control.stop()
        if metrics is not None:
            await metrics.stop()
        if reloading is not None:  # a reload must not start a cluster again
            reloading.cancel()
            await asyncio.gather(reloading, return_exceptions=True)
        await daemon.stop()
    if shutdown.end is End.RESTART:
        # A signal must not end this process now, because the guardian needs its exit code.
        signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    return shutdown.end


def _watch_guardian(parent: int, shutdown: _Shutdown) -> None:
    """Shut down when the guardian exits, so that systemd or the kubelet restarts both. Raises StartupError."""
    loop = asyncio.get_running_loop()

    def ended() -> None:
        loop.remove_reader(pidfd)
        shutdown.request(End.STOPPED, "the guardian has ended", logging.WARNING)

    try:
        pidfd = syscalls.pidfd_open(parent)
    except OSError as error:
        raise StartupError(f"cannot watch the guardian, which needs Linux 5.3: {error.strerror}") from error
    loop.add_reader(pidfd, ended)


@contextlib.contextmanager
def _startup_errors() -> Iterator[None]:
    try:
        yield
    except (OSError, InUse) as error:
        raise StartupError(error) from error


class _Shutdown:
    """The pending request to stop or restart the daemon. A stop request overrides a restart request."""

    def __init__(self) -> None:
        self.requested: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.end = End.STOPPED

    def request(self, end: End, why: str, level: int = logging.INFO) -> None:
        """Leave all clusters and end as requested. `why` is logged at this level."""
        if self.end is End.BROKEN:
            return
        if not self.requested.done():
            logger.log(level, "%s: leaving", why)
            self.requested.set_result(None)
            self.end = end
        elif self.end is End.RESTART:
            self.end = end


async def _reload(options: argparse.Namespace, daemon: Daemon, requested: asyncio.Event) -> None:
    """Read the manifest again whenever `requested` is set."""
    while await requested.wait():
        requested.clear()
        if not await _apply_file(options, daemon):
            logger.info("SIGHUP: there is no file to read again")


async def _apply_file(options: argparse.Namespace, daemon: Daemon) -> bool:
    """Serve the cluster in the manifest. Returns whether a manifest exists. An invalid one is only reported."""
    path = options.config or options.initial_config
    try:
        desired = await asyncio.to_thread(_load, options)
        daemon.file_unread = False
        if desired is None:
            return False
        if options.config is None and not daemon.takes_file(desired):
            logger.warning("%s is ignored, because Kubernetes has taken over its cluster: delete it", path)
            return True
        if not _is_member(desired):
            logger.warning("%s no longer names %s: handing over its groups", path, desired.config.node)
        daemon.warn_of_secret(desired)
        await daemon.configure(DesiredClusters((desired,), (), from_file=True))
    except manifest_reader.FileError as error:
        daemon.reject_file(str(error))
    except Exception:
        logger.exception("internal error: the configuration was not applied completely")
    return True


async def _restart(options: argparse.Namespace, shutdown: _Shutdown) -> None:
    """Restart the daemon. Raises RequestError if its manifest is invalid.

    A separate process reads the manifest, which takes seconds on a busy router; heartbeats continue in the meantime.
    """
    try:
        await asyncio.to_thread(_load_as_member, options)
    except ValueError as error:
        raise RequestError(f"repair the daemon's file first: {error}") from None
    shutdown.request(End.RESTART, "restart")


def _load_as_member(options: argparse.Namespace) -> DesiredCluster | None:
    """Read --config, if it is given. Raises ValueError if it is invalid or does not name this node as a member."""
    desired = None if options.config is None else _load(options)
    if desired is not None and not _is_member(desired):
        config = desired.config
        text = f"{config.node} is not a member of {config.cluster} (members: {', '.join(config.members)})"
        raise ValueError(printable(f"{options.config}: {text}; {_how_to_join(config.members)}"))
    return desired


def _how_to_join(members: Sequence[str]) -> str:
    """Return the advice for a node that is no member.

    The unit has --node=%l. systemd replaces that with the host name when it loads the unit, and not at each start.
    """
    host_name = socket.gethostname().partition(".")[0].lower()
    if host_name in members:
        return (
            f"the host name is {host_name}, but --node differs: after a rename, run systemctl daemon-reload; "
            "otherwise, correct --node"
        )
    return (
        "name it in primary or secondaries, or correct the host name (hostnamectl set-hostname) or --node, "
        "and then run systemctl daemon-reload"
    )


def _last_valid(options: argparse.Namespace) -> DesiredCluster | None:
    """Return the configuration that an earlier run has read from --config, if this node is a member in it."""
    saved = StateStore(options.state).last_valid()
    if saved is not None and options.node in saved.config.members:
        try:
            return configure_request.validate(saved.config, saved.keys, {}, options.node)
        except ConfigError as error:
            logger.error("state: %s is ignored: %s", options.state / LAST_VALID, error)
    return None


def _is_member(desired: DesiredCluster) -> bool:
    return desired.config.node in desired.config.members


def _load(options: argparse.Namespace) -> DesiredCluster | None:
    """Read the manifest, if there is one. Raises FileError, which is a ValueError."""
    path = options.config or options.initial_config
    if options.config is None and not (path and path.exists()):
        return None
    peers: dict[str, list[str]] = {}
    for name, address in options.peer:
        peers.setdefault(name, []).append(address)
    desired = manifest_reader.load(path, options.node, peers)
    previous = None if _is_member(desired) else _last_valid(options)
    if previous is not None and set(previous.config.members).isdisjoint(desired.config.members):
        # Someone has probably copied an example with its node names. Every router would release its groups.
        raise manifest_reader.FileError(
            f"{path}: spec.groups: no current member remains ({', '.join(previous.config.members)}); use the routers' "
            "names in primary and secondaries, or replace one member at a time"
        )
    return desired
