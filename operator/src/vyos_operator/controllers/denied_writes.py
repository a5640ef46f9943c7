"""Shows in a cluster's status that the API server keeps denying a write of another controller.

For example, RBAC may not let the operator label a Node. Only the cluster controller writes a VyosCluster's status, so
the denial would otherwise be only in the log. The manager wraps each reconciliation in `attempt`. After repeated
denials, this enqueues the affected clusters, whose controller then gets the problem from `_review`.
"""

from __future__ import annotations

import contextlib
import datetime
from collections.abc import Iterator

from vyos_api.condition_reasons import DegradedReason
from vyos_api.status.problems import Problem
from vyos_operator.controllers.cluster.controller import ClusterController
from vyos_operator.controllers.cluster.plan import Assessment
from vyos_operator.controllers.cluster.status import problems
from vyos_operator.controllers.controller import Controller
from vyos_operator.kube.kube_client import ApiError

ATTEMPTS = 3
"""How many attempts in a row must be denied. A single one is normal, as for a pod that was just deleted."""


class DeniedWrites:
    """The denials of one controller."""

    def __init__(self, controller: Controller, clusters: ClusterController) -> None:
        self._controller = controller
        self._clusters = clusters
        self._failures = 0
        self._denials: dict[str, str] = {}
        """The API server's message, by the cluster that shows it."""
        clusters.reviewers.append(self._review)

    @contextlib.contextmanager
    def attempt(self, now: datetime.datetime) -> Iterator[None]:
        """Record the result of the reconciliation in the `with` block."""
        try:
            yield
        except ApiError as error:
            if error.denial:
                self._failures += 1
                if self._failures >= ATTEMPTS:
                    self._show(dict.fromkeys(self._controller.waiting_clusters(now), error.denial))
            raise
        self._failures = 0
        self._show({})

    def _show(self, denials: dict[str, str]) -> None:
        if denials != self._denials:
            self._clusters.watches.enqueue({*self._denials, *denials})
            self._denials = denials

    def _review(self, assessment: Assessment) -> Iterator[Problem]:
        if denial := self._denials.get(assessment.name):
            message = f"The API server denies the operator's {denial}: check RBAC and the admission policies"
            yield problems.observed(DegradedReason.WRITE_DENIED, message)
