"""Ask the Kubernetes API for its vote, on behalf of the daemon (docs/protocol.md, section 26).

The vote is one Lease for each cluster, which the operator creates. Nothing is watched or written for clusters that do
not use it.

Members that do not hear each other use this vote as a tiebreaker. The daemon has no access to the API, so this process
polls it for questions, and sends the replies with the next poll. A node has the vote if its write to the Lease
succeeds. It may replace another holder only after it has itself seen no renewal for the Lease's duration, so the
clocks of the nodes need not agree.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
from collections.abc import Callable, Mapping

from vyos_agent import control_client
from vyos_agent.kube_sync.api.informer import Informer
from vyos_agent.kube_sync.api.kube_client import CONFLICT, Api, ApiProblem, Lease, WatchedKind, WatchedObject
from vyos_agent.kube_sync.desired import PartialNodeConfig
from vyos_agent.kube_sync.loop_activity import MarkActive
from vyos_agent.kube_sync.state import Attempts, SharedState, Signal, now_ms
from vyos_api import names
from vyos_api.agent.control_protocol import WitnessQuestion, WitnessQuestions, WitnessReply, WitnessRequest
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.runtime.resource_version import is_newer, is_older
from vyos_api.states import Quorum, WitnessAnswer

logger = logging.getLogger(__name__)

POLL_MS = 30_000
GRACE_S = 10.0
"""Additional time for a reply from the daemon, which may hang."""
RELEASED_MS = 1_000
"""The duration of a Lease without a holder, as in the leader election of Kubernetes' Go client."""
ANSWER_MS = 2_500
"""The timeout for one question. The daemon waits for 3 s (daemon/witness.py)."""


@dataclasses.dataclass(frozen=True, slots=True)
class SeenLease:
    """A Lease, and the time at which this process first saw its latest renewal."""

    lease: Lease
    since_ms: int

    def next(self, lease: Lease, at_ms: int) -> SeenLease:
        """Return the state after another version of the Lease was seen. Only a renewal resets `since_ms`.

        The watch may show an older version than the response to a write.
        """
        if lease.uid == self.lease.uid and not is_newer(lease.version, self.lease.version):
            return self
        same = (lease.uid, lease.holder, lease.renewed) == (self.lease.uid, self.lease.holder, self.lease.renewed)
        return SeenLease(lease, self.since_ms if same else at_ms)

    def was_rolled_back(self, lease: Lease, list_version: str) -> bool:
        """Return whether a list has an older `lease`, although it is recent enough to have the one that was seen.

        That follows a restore of etcd with --bump-revision: lists get a higher version, but objects keep their old one.
        """
        return is_older(lease.version, self.lease.version) and not is_older(list_version, self.lease.version)

    def denial_reason(self, question: WitnessQuestion, node: str, at_ms: int) -> str:
        """Return why this node must not become the holder now, or "" if it may ([QUORUM-9], [QUORUM-12])."""
        lease = self.lease
        if lease.owner and lease.owner != question.uid:  # it has none after `kubectl delete --cascade=orphan`
            return "the Lease belongs to another cluster of this name"
        if lease.generation > question.generation:
            return f"this member has generation {question.generation}, and the newest is {lease.generation}"
        has_expired = at_ms - self.since_ms >= max(lease.duration_ms, question.grant_ms)
        if lease.holder == node or has_expired or lease.released:
            return ""
        return f"{lease.holder} holds the Lease" if lease.holder else "the Lease is too new"


class WitnessClient:
    """Acquires, renews and releases the witness Leases when the daemon requests it."""

    def __init__(
        self,
        shared: SharedState,
        api: Api,
        node: str,
        socket: str,
        relist_s: int,
        add_loop: Callable[[str], MarkActive],
    ) -> None:
        self._shared = shared
        self._api = api
        self._node = node
        self._socket = socket
        self._relist_s = relist_s
        self._add_loop = add_loop
        self._seen: dict[str, SeenLease] = {}
        """The Leases by name."""
        self._logged: dict[str, str] = {}
        """The last result that was logged, by cluster."""
        self._changed = Signal()
        self._attempts = Attempts(logger, "cannot receive the daemon's vote requests")

    async def run(self) -> None:
        """Wait until a cluster needs the witness, and then answer questions until cancelled."""
        while not self._needed():
            await self._shared.changed.wait(self._shared.changed.version, POLL_MS)
        informer = Informer(
            self._api, WatchedKind.LEASE, self._relist_s, self.update_leases, self._add_loop(WatchedKind.LEASE.value)
        )
        async with asyncio.TaskGroup() as group:
            group.create_task(informer.run(), name=WatchedKind.LEASE.value)
            group.create_task(self._serve(self._add_loop("witness")), name="witness")

    def _needed(self) -> bool:
        configs = (self._shared.configs or {}).values()
        return any(isinstance(config, PartialNodeConfig) and config.quorum == Quorum.WITNESS for config in configs)

    def update_leases(self, objects: Mapping[str, WatchedObject], list_version: str) -> None:
        """Replace the known Leases with the complete set from the watch, which began at `list_version`."""
        at_ms = now_ms()
        leases = [watched for watched in objects.values() if isinstance(watched, Lease)]
        seen = {}
        for lease in leases:
            before = self._seen.get(lease.name)
            if before is None or before.was_rolled_back(lease, list_version):
                before = SeenLease(lease, at_ms)
            seen[lease.name] = before.next(lease, at_ms)
        self._seen = seen
        self._logged = {cluster: text for cluster, text in self._logged.items() if names.witness_lease(cluster) in seen}
        self._changed.notify()

    async def _serve(self, mark_active: MarkActive) -> None:
        while True:
            mark_active()
            try:
                with contextlib.closing(control_client.AsyncSession(self._socket)) as session:
                    replies: tuple[WitnessReply, ...] = ()
                    while True:
                        mark_active()
                        request = WitnessRequest(replies, timeout_ms=POLL_MS)
                        pending = await session.ask(request, WitnessQuestions, POLL_MS / 1000 + GRACE_S)
                        self._attempts.worked()
                        replies = tuple(await asyncio.gather(*map(self.answer, pending.questions)))
            except control_client.ControlError as error:
                await asyncio.sleep(self._attempts.failed(error) / 1000)

    async def answer(self, question: WitnessQuestion) -> WitnessReply:
        """Answer one question. A write without a reply does not count as a grant, even if it succeeded."""
        try:
            async with asyncio.timeout(ANSWER_MS / 1000):
                vote, why = await self._ask(question)
        except TimeoutError:
            vote = WitnessAnswer.UNKNOWN
            why = "the request to the API server timed out"
        except ApiProblem as problem:
            vote = WitnessAnswer.UNKNOWN
            why = str(problem)
        text = f"{vote} ({why})" if why else str(vote)
        level = logging.DEBUG if text == self._logged.get(question.cluster) else logging.INFO
        self._logged[question.cluster] = text
        ClusterLogger(logger, question.cluster).log(level, "vote of the Kubernetes API: %s", text)
        return WitnessReply(question.request, vote)

    async def _ask(self, question: WitnessQuestion) -> tuple[WitnessAnswer, str]:
        """Try to acquire or release the Lease. Returns the result and its reason."""
        while True:
            version = self._changed.version
            seen = self._seen.get(names.witness_lease(question.cluster))
            if seen is None:
                return WitnessAnswer.UNKNOWN, "no Lease is known yet"
            releases = not question.grant_ms
            if releases and seen.lease.holder != self._node:
                return WitnessAnswer.REFUSED, "this node does not hold the Lease"
            why = "" if releases else seen.denial_reason(question, self._node, now_ms())
            if why:
                return WitnessAnswer.REFUSED, why
            try:
                if releases:
                    written = await self._api.hold_lease(seen.lease, "", RELEASED_MS)
                else:
                    written = await self._api.hold_lease(seen.lease, self._node, question.grant_ms)
            except ApiProblem as problem:
                if problem.status != CONFLICT:
                    raise
                await self._changed.wait(version, ANSWER_MS)  # the watch shows the newer version
                continue
            # The watch may have shown a newer version in the meantime.
            self._seen[written.name] = self._seen.get(written.name, seen).next(written, now_ms())
            return WitnessAnswer.GRANTED, "given back" if releases else ""
