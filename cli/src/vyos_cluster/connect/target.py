"""The argument with which every command selects clusters and groups."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Annotated, NamedTuple

import typer

from vyos_api.agent.control_protocol import Report, StatusAnswer
from vyos_api.status.from_daemon import stopped_clusters
from vyos_cluster.output.diagnostics import CommandError

if TYPE_CHECKING:  # a query of a daemon starts without the models
    from vyos_api.models.v1alpha1 import VyosCluster


def _checked(target: str | None) -> str | None:
    if target is not None and (not target or target.startswith(("/", "-")) or target.count("/") > 1):
        raise typer.BadParameter(f"{target!r} is neither CLUSTER, GROUP nor CLUSTER/GROUP")
    return target


Target = Annotated[
    str | None,
    typer.Argument(
        metavar="CLUSTER[/GROUP]", help="A cluster, or one of its groups. GROUP alone works, too.", callback=_checked
    ),
]


class Selection(NamedTuple):
    """A filter on the names of a cluster and a group. None matches any name."""

    cluster: str | None = None
    group: str | None = None

    def has(self, cluster: str, group: str | None = None) -> bool:
        """Return whether this group, or any group of this cluster, may be selected."""
        return self.cluster in (None, cluster) and (group is None or self.group in (None, group))


ALL = Selection()


def select(
    target: str | None, known: Collection[tuple[str, str]], node: str | None, errors: Sequence[str] = ()
) -> Selection:
    """Resolve the argument CLUSTER[/GROUP] against the `known` clusters and groups. Raises CommandError.

    `node` is the queried router, or None for Kubernetes. `errors` says why some clusters are missing from `known`.

    A name without a slash may mean a cluster or a group. It is ambiguous only if the two readings select different
    groups. For example, `edge` is fine if edge/edge is the only group, but not if there are edge/lan and core/edge.
    """
    if target is None:
        return ALL
    cluster, slash, group = target.partition("/")
    readings = [Selection(cluster, group or None)] if slash else [Selection(target), Selection(None, target)]
    matches: dict[frozenset[tuple[str, str]], Selection] = {}
    for reading in readings:
        if groups := frozenset(pair for pair in known if reading.has(*pair)):
            matches.setdefault(groups, reading)

    if len(matches) > 1:
        raise CommandError(f"{target} is both a cluster and a group: write {target}/ or CLUSTER/{target}")
    if not matches:
        missing = f"there is no cluster or group {target}" if node is None else f"{node} is not a member of {target}"
        names = ", ".join(map("/".join, known))
        if names:
            missing += f"; choose from {names}"
        raise CommandError("; ".join([missing, *errors]))
    [selection] = matches.values()
    return selection


def select_on_daemon(target: str | None, reply: StatusAnswer | Report) -> Selection:
    """Resolve the argument CLUSTER[/GROUP] against the groups of one daemon. Raises CommandError."""
    stopped = stopped_clusters(reply)
    if target is not None and (why := stopped.get(target.partition("/")[0])):
        raise CommandError(why)
    known = [(c.cluster, g.name) for c in reply.clusters for g in c.groups]
    return select(target, known, reply.node, list(stopped.values()))


def select_in_resources(target: str | None, clusters: Iterable[VyosCluster], errors: Sequence[str]) -> Selection:
    """Resolve the argument CLUSTER[/GROUP] against the result of `Kubectl.clusters`. Raises CommandError."""
    return select(target, [(c.metadata.name, g.name) for c in clusters for g in c.spec.groups], None, errors)
