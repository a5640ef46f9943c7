"""Health checks of a group: their results on this node, and their part in the ranking of members.

The daemon runs the checks and decides when one has failed. Here, a failed check either ranks this member below those
that pass more checks (`onFailure: Demote`), or excludes it from the candidates (`onFailure: Release`).
"""

from __future__ import annotations

from vyos_agent.core.events import Checked, Rechecked, Results
from vyos_api.agent.node_config import OBJECTS_CHECK, Group


class CheckResults:
    """The results of this node's checks, as the daemon reports them."""

    def __init__(self) -> None:
        self._results: Results = {}
        self._recovering: frozenset[tuple[str, str]] = frozenset()
        self.rechecked: dict[str, Rechecked] = {}
        """The result of the last recheck of each group."""
        self.refused: frozenset[str] = frozenset()
        """The groups with a route, rule or macvlan that the kernel has rejected, which fails a check ([CHECK-8])."""
        self.deferred: frozenset[str] = frozenset()
        """The groups that have this check without any object, so that their list of checks equals that of the peers."""

    def report(self, checked: Checked) -> None:
        """Record all results."""
        self._results = checked.results
        self._recovering = checked.recovering

    def recovering(self, group: Group) -> frozenset[str]:
        """Return the names of the group's `common_checks` that count as failed, but work again."""
        return frozenset(check.name for check in group.common_checks if (group.name, check.name) in self._recovering)

    def of(self, group: Group) -> dict[str, bool | None]:
        """Return the result of each check that this node runs on itself. An undecided check has the value None."""
        results = self._results.get(group.name, {})
        has_objects = group.has_objects or group.name in self.deferred
        built_in = {OBJECTS_CHECK: group.name not in self.refused} if has_objects else {}
        return {check.name: results.get(check.name) for check in group.checks if not check.of_forwarding} | built_in

    def own(self, group: Group) -> dict[str, bool | None]:
        """Return all results except for the checks of Kubernetes Services, which tenants control ([CHECK-9])."""
        of_services = {check.name for check in group.checks if check.of_service}
        return {name: passes for name, passes in self.of(group).items() if name not in of_services}

    def passed_count(self, group: Group) -> int:
        """Return how many checks have not failed, not counting those of Services ([CHECK-2])."""
        return len([name for name, passes in self.own(group).items() if passes is not False])

    def unserved_count(self, group: Group) -> int:
        """Return how many checks of Services have not passed."""
        results = self._results.get(group.name, {})
        return len([check for check in group.checks if check.of_service and not results.get(check.name)])

    def has_proxy(self, group: Group) -> bool:
        """Whether the group has Kubernetes Services, and kube-proxy replies."""
        return bool(group.proxy_check and self._results.get(group.name, {}).get(group.proxy_check.name))

    def may_serve(self, group: Group) -> bool:
        """Whether kube-proxy passes its own check, or that of a Service. Its port for health may be another one."""
        return any(self._results.get(group.name, {}).get(check.name) for check in group.all_checks if check.of_service)

    def has_all_results(self, group: Group) -> bool:
        """Whether each of the group's own checks has a result."""
        return None not in self.own(group).values()

    def lag_ms(self, group: Group) -> int | None:
        """Return how much later the other members may notice the same check failures ([CHECK-4]).

        Another member's run may start an interval later, and last until its timeout. Returns None if only link checks
        fail, because link checks are not polled.
        """
        results = self.of(group)
        failed = [check for check in group.checks if results.get(check.name) is False and not check.of_service]
        if failed and all(check.immediate for check in failed):
            return None
        return max((check.interval_ms + check.timeout_ms for check in failed if not check.immediate), default=0)

    def healthy(self, group: Group) -> bool | None:
        """Return whether this member passes every check that an owner must pass; None if a result is missing."""
        results = self.of(group)
        required = [results.get(check.name) for check in group.checks if check.on_failure == "Release"]
        if False in required:
            return False
        if None in required:
            return None
        return True
