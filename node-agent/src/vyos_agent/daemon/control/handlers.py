"""Handle the requests on the control socket by calling the daemon (docs/control-socket.md).

The clients are kube-sync and the command line. `server.py` parses each request, and calls its handler. A handler
returns the reply, or raises RequestError with a message for the client.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable

import msgspec

from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.control.server import Handlers, RequestError
from vyos_agent.daemon.daemon import Daemon
from vyos_api.agent import control_protocol as protocol
from vyos_api.states import Force


def handlers(daemon: Daemon, *, file: str | None, restart: Callable[[], Awaitable[None]]) -> Handlers:
    """Return the handler for each type of request. `file` is the manifest, if the configuration comes from one."""
    in_order = asyncio.Lock()

    async def configure(request: protocol.ConfigureRequest) -> protocol.ConfigureAnswer:
        if file is not None:
            raise RequestError(
                f"this daemon is configured by {file}; edit that, and run systemctl reload vyos-cluster or send SIGHUP"
            )
        try:
            async with in_order:  # in a thread, because reading hundreds of clusters would delay heartbeats
                desired = await asyncio.to_thread(configure_request.read, request.clusters, daemon.node, daemon.running)
        except configure_request.InvalidClusters as error:
            raise RequestError(str(error)) from None
        desired = dataclasses.replace(desired, unlisted_units=request.unlisted_units)
        rejections = await daemon.configure(desired)
        return protocol.ConfigureAnswer(tuple(rejection.report for rejection in rejections))

    async def report(request: protocol.ReportRequest) -> protocol.ReportAnswer:
        return protocol.ReportAnswer(await daemon.reports.report(request.after, request.timeout_ms / 1000))

    async def status(request: protocol.StatusRequest) -> protocol.StatusAnswer:
        return await daemon.reports.status(request.after, request.timeout_ms / 1000, changes_only=request.changes_only)

    async def history(request: protocol.HistoryRequest) -> protocol.HistoryAnswer:
        cluster = request.cluster
        group = request.group
        histories = daemon.reports.history(cluster)
        if group is not None:
            histories = tuple(_of_group(history, group) for history in histories if group in history.groups)
        is_filtered = cluster is not None or group is not None
        if is_filtered and not histories:
            raise RequestError(_not_a_member(daemon, cluster, group))
        return protocol.HistoryAnswer(daemon.node, histories)

    async def metrics(request: protocol.MetricsRequest) -> protocol.MetricsAnswer:
        return protocol.MetricsAnswer(daemon.reports.metrics())

    async def force(request: protocol.ForceRequest) -> protocol.ForceAnswer:
        commands = [command.value for command in Force]
        if request.to not in commands:
            raise RequestError(f"to: must be {' or '.join(commands)}")
        command = Force(request.to)
        if not request.insist:  # a move to a member that is not in sync would lose connections
            why = await daemon.await_targets(command, request.cluster, request.group, override=request.override)
            if why:
                raise RequestError(f"{'; '.join(why)}. Nothing has moved: try again later, or lose them with --insist")
        options = {"override": request.override, "drop_if_unable": request.drop_if_unable}
        concerned = daemon.force(command, request.cluster, request.group, needs_copy=not request.insist, **options)
        if not concerned:
            raise RequestError(_not_a_member(daemon, request.cluster, request.group))
        return protocol.ForceAnswer(tuple(concerned))

    async def witness(request: protocol.WitnessRequest) -> protocol.WitnessQuestions:
        for reply in request.answers:
            daemon.witness.answer(reply.request, reply.answer)
        return protocol.WitnessQuestions(await daemon.witness.questions(request.timeout_ms / 1000))

    async def begin_restart(request: protocol.RestartRequest) -> protocol.RestartAnswer:
        await restart()
        return protocol.RestartAnswer(daemon.reports.instance)

    return {
        protocol.ConfigureRequest: configure,
        protocol.ReportRequest: report,
        protocol.StatusRequest: status,
        protocol.HistoryRequest: history,
        protocol.MetricsRequest: metrics,
        protocol.ForceRequest: force,
        protocol.RestartRequest: begin_restart,
        protocol.WitnessRequest: witness,
    }


def _of_group(cluster: protocol.ClusterHistory, group: str) -> protocol.ClusterHistory:
    moves = tuple(move for move in cluster.moves if move.group == group)
    return msgspec.structs.replace(cluster, groups=(group,), moves=moves)


def _not_a_member(daemon: Daemon, cluster: str | None, group: str | None) -> str:
    known = ", ".join(
        f"{history.cluster}/{name}" for history in daemon.reports.history(None) for name in history.groups
    )
    what = "/".join(filter(None, (cluster, group))) or "any group"
    message = f"{daemon.node} is not a member of {what}"
    if known:
        message += f"; its groups are {known}"
    return message
