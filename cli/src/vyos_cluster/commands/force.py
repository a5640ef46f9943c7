"""`vyos-cluster force`: moves groups by hand, with the command names and texts of VyOS.

Over Kubernetes, the command must select the router whose daemon receives the request. For `active`, the user names the
router that takes the group. For `standby`, the default is the group's owner according to the status.
"""

from __future__ import annotations

import dataclasses
import time
from pathlib import Path
from typing import Annotated

import msgspec
import typer

from vyos_agent import control_client
from vyos_api.agent.control_protocol import (
    ClusterStatus,
    ForceAnswer,
    ForceRequest,
    GroupStatus,
    StatusAnswer,
    StatusRequest,
)
from vyos_api.condition_reasons import FailoverReason
from vyos_api.escaping import printable
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.states import Force, State
from vyos_api.status import from_daemon
from vyos_api.status.group_summary import IN_TRANSITION, of_member, problem_line
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.agent_pod import AgentPod, ask
from vyos_cluster.connect.kubectl import Kubectl
from vyos_cluster.connect.options import node_of, selects_target
from vyos_cluster.connect.target import Selection, Target
from vyos_cluster.moves.move_result import REFRESH_MS, MoveJudge, Stage, has_services
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.output.exits import exit_on_error
from vyos_cluster.output.formats import NOT_CONFIGURED

NOT_MOVED = 3
"""Exit code: a group has not moved, has returned, or is not served by its target before the timeout."""
WAIT_S = 30.0
PEER_S = 10.0
"""The timeout of kubectl for a target. It is well below WAIT_S, because the target may have died in the move."""
COMPLETE_S = 1.0
"""How often to read all clusters while some keep changing. A move also proceeds without a change of its report."""
CONFIRMATION = {
    Force.ACTIVE: "Requesting to take over cluster resources",
    Force.STANDBY: "Attempting to release cluster resources",
}
"""The texts of VyOS's `force cluster active` and `force cluster standby`."""
OVERRIDE_LIMITS = "--override does not outrank the quorum or onFailure: Release"
ERRORS = (control_client.ControlError, CommandError)

GroupKey = tuple[str, str]
"""The names of a cluster and of one of its groups."""
Wait = Annotated[
    float, typer.Option("--wait", min=0, max=3600, metavar="SECONDS", help="How long to wait for moves; 0: no wait.")
]
Insist = Annotated[bool, typer.Option("--insist", help="Move a group even if its connections are lost.")]
Override = Annotated[
    bool, typer.Option("--override", help="Move a group whatever the target's ports and rank, and keep it there.")
]
app = typer.Typer(no_args_is_help=True)
as_on_vyos = typer.Typer(no_args_is_help=True, help="The same commands, as they are called on VyOS.")
app.add_typer(as_on_vyos, name="cluster")


@app.callback()
def _about() -> None:
    """Move groups by hand, without an interruption: the owner hands a group over when the other member is ready.

    On a router, the command goes to its own daemon. Over Kubernetes, it goes to the given router or to the group's
    owner. This needs the permission to exec in the agents' pods.

    With --override, a group moves whatever the target's ports and rank. It stays there until another command, or until
    that member dies, loses a carrier or fails another check.

    Exit codes: 0 if the targets serve the groups, or with --wait 0 if the daemon accepted the command; 3 if a move has
    failed or timed out; 1 if the daemon or Kubernetes cannot be queried, the group or router does not exist, or with
    connection sync the target is not in sync within 5 s; 2 for wrong usage.
    """


@app.command()
@as_on_vyos.command()
@selects_target
def active(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Annotated[
        str | None,
        typer.Option("--node", metavar="NODE", help="Over Kubernetes or in a lab: the router that takes the group."),
    ] = None,
    wait: Wait = WAIT_S,
    insist: Insist = False,
    override: Override = False,
) -> None:
    """Take a group, or all groups, from the owner: VyOS's `force cluster active`."""
    node_of(where, node)
    if not isinstance(where, Path) and node is None:
        raise typer.BadParameter("give the router that takes the group with --node")
    _force(Force.ACTIVE, where, node, target, wait, insist=insist, override=override)


@app.command()
@as_on_vyos.command()
@selects_target
def standby(
    target: Target = None,
    *,
    where: Path | Kubectl,
    node: Annotated[
        str | None,
        typer.Option(
            "--node",
            metavar="NODE",
            help="Over Kubernetes or in a lab: the router that hands the group over. The default is the owner.",
        ),
    ] = None,
    wait: Wait = WAIT_S,
    insist: Insist = False,
    override: Override = False,
) -> None:
    """Give a group, or all groups, to the best other member: VyOS's `force cluster standby`.

    If no other member can take a group, it does not move.
    """
    node_of(where, node)
    if not isinstance(where, Path) and (node, target) == (None, None):
        raise typer.BadParameter("give a cluster or group, or a router with --node")
    _force(Force.STANDBY, where, node, target, wait, insist=insist, override=override)


def _force(
    to: Force,
    where: Path | Kubectl,
    node: str | None,
    target: str | None,
    wait_s: float,
    *,
    insist: bool,
    override: bool,
) -> None:
    with exit_on_error("force"):
        daemon, selection = agent_pod.select_daemon(where, node, target)
        before = ask(daemon, StatusRequest(), StatusAnswer)
        if target is None and not before.clusters:
            stopped = "; ".join(from_daemon.stopped_clusters(before).values())
            raise CommandError(stopped or f"{NOT_CONFIGURED.strip()} on {before.node}")
        ask(daemon, ForceRequest(to, *selection, insist, override, drop_if_unable=bool(wait_s)), ForceAnswer)
        typer.echo(CONFIRMATION[to])
        if not wait_s:
            return
        moves = _ForcedMoves(to, daemon, before, selection, override=override)
        try:
            moves.follow(wait_s)
        except ERRORS as error:
            raise CommandError(f"the request was accepted, but its result is unknown: {error}") from None
    if not moves.show(wait_s):
        raise typer.Exit(NOT_MOVED)


class _ForcedMoves:
    """The moves that one request to a daemon has caused."""

    def __init__(
        self, to: Force, daemon: Path | AgentPod, before: StatusAnswer, selection: Selection, *, override: bool
    ) -> None:
        self._to = to
        self._daemon = daemon
        self._override = override
        self._status = before
        self._of_peers: dict[str, StatusAnswer] = {}
        """The replies of other members since `_status` was read."""
        self._unreachable: set[str] = set()
        self._judges = {
            key: MoveJudge(group, [member for member in group.members if _is_target(to, before.node, member)])
            for key, group in _groups(before).items()
            if selection.has(*key)
        }
        self._refusals: dict[GroupKey, str] = {}

    def follow(self, wait_s: float) -> None:
        """Wait until each move has a result, or until the timeout. Raises one of ERRORS."""
        end_s = time.monotonic() + wait_s
        complete_s = time.monotonic() + COMPLETE_S
        while True:
            changes_only = time.monotonic() < min(complete_s, end_s - COMPLETE_S)
            reply = self._poll(changes_only=changes_only)
            if not changes_only:
                complete_s = time.monotonic() + COMPLETE_S
            self._of_peers = {}
            for key in _groups(reply):
                self._refusals.pop(key, None)
            self._refusals |= _refusals(self._to, reply, override=self._override)
            if gone := self._judges.keys() - _groups(self._status).keys():
                raise CommandError(f"{reply.node} is no longer a member of {'/'.join(min(gone))}")
            for cluster in reply.clusters:
                for group in cluster.groups:
                    if (cluster.cluster, group.name) in self._judges:
                        self._judge(cluster, group)
            is_over = all(judge.result.is_final or key in self._refusals for key, judge in self._judges.items())
            if is_over or time.monotonic() >= end_s:
                return

    def _poll(self, *, changes_only: bool) -> StatusAnswer:
        """Update `_status`, and return the reply, which may have only the changed clusters."""
        after = self._status.revision
        reply = ask(self._daemon, StatusRequest(after, REFRESH_MS, changes_only), StatusAnswer)
        unchanged = self._status.clusters if changes_only and reply.revision > after else ()
        by_name = {cluster.cluster: cluster for cluster in (*unchanged, *reply.clusters)}
        self._status = msgspec.structs.replace(reply, clusters=tuple(by_name.values()))
        return reply

    def _judge(self, cluster: ClusterStatus, group: GroupStatus) -> None:
        key = (cluster.cluster, group.name)
        judge = self._judges[key]
        node = self._status.node
        # Heartbeats say little about host services, and nothing about uplinks.
        if group.owner and group.owner in judge.targets and (has_services(group) or group.uplinks is not None):
            nearest = self._nearest(group.owner)
            if (own := _groups(nearest).get(key)) and own.owner == group.owner:
                node = nearest.node
                cluster = next(other for other in nearest.clusters if other.cluster == cluster.cluster)
                group = own
        judge.update(from_daemon.summary(node, cluster, group), group, time.monotonic())

    def show(self, wait_s: float) -> bool:
        """Print the owner of each group, and the reasons for failed moves. Returns whether all have worked."""
        for key, judge in self._judges.items():
            typer.echo(f"{'/'.join(key)}: {_owner_change(judge)}")
        failures = {key: self._failure(key, wait_s) for key in self._judges}
        for key, judge in self._judges.items():
            if message := failures[key] or judge.result.detail:
                typer.echo(f"vyos-cluster force: {'/'.join(key)}: {message}", err=True)
        return not any(failures.values())

    def _failure(self, key: GroupKey, wait_s: float) -> str:
        """Return why a group is not served as requested; empty if it is."""
        judge = self._judges[key]
        if judge.result.is_served:
            # `force standby` does nothing to a group that another member owns.
            is_concerned = self._to is Force.ACTIVE or judge.before.owner == self._status.node
            if self._override and is_concerned and not judge.latest.overridden:
                return f"the group has no override, and may move again: {OVERRIDE_LIMITS}"
            return ""
        if judge.result.stage is Stage.FAILED:
            reason = judge.result.detail
        elif judge.result.stage is Stage.CLAIMED:
            reason = f"timed out after {wait_s:g} s: {judge.result.detail}"
        elif key in self._refusals:
            reason = f"the group has not moved: {self._refusals[key]}"
        else:
            reason = f"the group has not moved within {wait_s:g} s"
            if self._override:
                reason += f"; {OVERRIDE_LIMITS}"
            if any(from_daemon.candidate_of(judge.latest, member).in_sync is False for member in judge.targets):
                reason += "; a member that is not in sync gets the group only with --insist"
        causes = (f"On {member}: {printable(line)}" for member in judge.targets for line in self._causes(key, member))
        return "\n  ".join([reason, *causes])

    def _causes(self, key: GroupKey, member: str) -> list[str]:
        """Return the problems of a member that should have taken a group."""
        if from_daemon.candidate_of(self._judges[key].latest, member).state is None:
            return ["its heartbeats do not arrive"]
        status = self._nearest(member)
        return [
            problem_line(problem)
            for cluster in status.clusters
            for group in cluster.groups
            if (cluster.cluster, group.name) == key
            for problem in of_member(member, group.name, from_daemon.problems(status.node, cluster, group))
            if problem.state != FailoverReason.NOT_IN_SYNC  # a result of a move, and never why it has failed
        ]

    def _nearest(self, member: str) -> StatusAnswer:
        """Return a member's own status if Kubernetes reaches it, and otherwise that of the commanded daemon."""
        is_known = member in (self._status.node, *self._of_peers, *self._unreachable)
        if isinstance(self._daemon, AgentPod) and not is_known:
            kubectl = dataclasses.replace(self._daemon.kubectl, limit_s=PEER_S)
            try:
                self._of_peers[member] = ask(agent_pod.of_node(kubectl, member), StatusRequest(), StatusAnswer)
            except ERRORS:
                self._unreachable.add(member)
        return self._of_peers.get(member, self._status)


def _owner_change(judge: MoveJudge) -> str:
    owner = judge.latest.owner
    if owner is None:
        return "has no owner"
    if owner == judge.before.owner:
        return f"stays on {owner}"
    return f"{judge.before.owner or 'nobody'} -> {owner}" if judge.result.is_served else f"is on {owner}"


def _is_target(to: Force, node: str, member: str) -> bool:
    """Return whether a request to the daemon on `node` may move a group to this member."""
    return member == node if to is Force.ACTIVE else member != node


def _refusals(to: Force, status: StatusAnswer, *, override: bool) -> dict[GroupKey, str]:
    """Return why no member can take a group as requested, for each such group."""
    refusals = {}
    for cluster in status.clusters:
        for group in cluster.groups:
            if any(member.state in IN_TRANSITION for member in group.candidates):
                continue  # the final owner is not known yet
            targets = [member for member in group.members if _is_target(to, status.node, member)]
            reasons = {member: from_daemon.why_not_candidate(status.node, cluster, group, member) for member in targets}
            has_candidate = not all(reasons.values())
            overridable = any(_could_override(cluster, group, status.node, member) for member in targets)
            if group.owner in targets or has_candidate or (override and overridable):
                continue
            clauses = [f"{member} cannot take it, because {' and '.join(why)}" for member, why in reasons.items()]
            if overridable:
                clauses.append("to move it despite a port or a rank, add --override")
            refusals[cluster.cluster, group.name] = "; ".join(clauses)
    return refusals


def _could_override(cluster: ClusterStatus, group: GroupStatus, node: str, member: str) -> bool:
    """Whether nothing that the daemon on `node` knows would keep `--override` from moving a group to a member."""
    if member in group.maintenance or from_daemon.candidate_of(group, member).state != State.STANDBY:
        return False
    own = [problem for problem in cluster.problems if member == node and problem.concerns(group.name)]
    return all(problem.effect != FailoverEffect.BLOCKS_TAKEOVER for problem in own)


def _groups(status: StatusAnswer) -> dict[GroupKey, GroupStatus]:
    return {(cluster.cluster, group.name): group for cluster in status.clusters for group in cluster.groups}
