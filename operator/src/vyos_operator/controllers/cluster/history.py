"""What the operator remembers of a VyosCluster beyond its latest version.

`watches` keeps one history for each cluster, and copies from it into the input of each plan (`World`). It is only in
memory, so a restarted operator begins without it.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from typing import Any, NamedTuple

from vyos_api.problem_kinds import ProblemKind
from vyos_api.states import Liveness
from vyos_operator.controllers.cluster.redundancy import RedundancyEvents
from vyos_operator.controllers.cluster.spec.address_conflicts import AddressOnNode
from vyos_operator.controllers.cluster.spec.render_cache import Rendering
from vyos_operator.controllers.cluster.status.witness_changes import WitnessChanges
from vyos_operator.kube.resources import Body


class _Ownership(NamedTuple):
    """The owner of a group according to the status, and the previous one if it is known."""

    owner: str
    epoch: int
    previous: str | None


class _DeathReport(NamedTuple):
    """A member's report that its peer `subject` is dead. `since` is only compared, as a router's clock may be wrong."""

    reporter: str
    subject: str
    since: str | None


def _death_reports(cluster: Body) -> set[_DeathReport]:
    return {
        _DeathReport(entry["name"], problem.get("name", ""), problem.get("since"))
        for entry in (cluster.get("status") or {}).get("nodes") or ()
        for problem in entry.get("deviations") or ()
        if problem["kind"] == ProblemKind.PEER and problem["state"] == Liveness.DEAD
    }


class ObservedHistory:
    """The facts of one cluster, for as long as it has the same uid. Call `update` with each of its versions."""

    def __init__(self, body: Body) -> None:
        self.uid: str = body["metadata"].get("uid", "")
        self.rendering = Rendering(body)
        self.reserved: frozenset[AddressOnNode] = frozenset()
        """The addresses in ConfigMaps that are about to be written."""
        self.witness = WitnessChanges()
        self.redundancy = RedundancyEvents()
        self.contradicted_since_s: float | None = None
        """The monotonic time since which the members' reports contradict the Available condition."""
        self.down: frozenset[str] = frozenset()
        """The members that a plan has found to be down, and whose return has had no Event yet."""
        self.suspected: set[str] = set()
        """The members that a peer has reported as dead. `watches` removes a member when it renews its Lease."""
        self._death_reports: set[_DeathReport] = set()
        self._body = body
        self._owners: dict[str, _Ownership] = {}

    def update(self, body: Body, now: datetime.datetime) -> None:
        """Record a version. The spec is parsed again only if its generation has changed."""
        if body["metadata"].get("generation") != self._body["metadata"].get("generation"):
            self.rendering = Rendering(body)
        self._body = body
        self.witness.observe(body, now)
        death_reports = _death_reports(body)
        self.suspected.update(report.subject for report in death_reports - self._death_reports)
        self.suspected.intersection_update(report.subject for report in death_reports)
        self._death_reports = death_reports
        for entry in (body.get("status") or {}).get("groups") or ():
            group = entry["name"]
            epoch = entry["epoch"]
            before = self._owners.get(group)
            if before is None or epoch != before.epoch:
                # Each new owner adds 1 to the epoch. A larger step means that an intermediate owner was not recorded.
                previous = before.owner if before is not None and epoch == before.epoch + 1 else None
                self._owners[group] = _Ownership(entry["owner"], epoch, previous)

    @property
    def previous_owners(self) -> dict[str, str]:
        """The previous owner of each group whose owner has changed. The status has only the current one."""
        return {group: ownership.previous for group, ownership in self._owners.items() if ownership.previous}

    @property
    def requested(self) -> frozenset[AddressOnNode]:
        """The addresses that the spec asks for; none while the cluster is being deleted."""
        return frozenset() if "deletionTimestamp" in self._body["metadata"] else self.rendering.requested

    @property
    def reporters(self) -> list[str]:
        """The nodes that have a status entry, even if a rejected spec omits them."""
        return [entry["name"] for entry in (self._body.get("status") or {}).get("nodes") or ()]

    @property
    def secret(self) -> str | None:
        """The name of the Secret that the spec refers to, even if the spec is invalid."""
        value: Any = self._body.get("spec")
        for key in ("preSharedSecret", "secretKeyRef", "name"):
            value = value.get(key) if isinstance(value, Mapping) else None
        return value if isinstance(value, str) else None
