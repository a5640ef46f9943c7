"""Request the vote of the Kubernetes API, and track when a granted vote expires.

This vote, the *grant*, breaks the tie when a partition splits the members in half. It is a Lease that one member holds
at a time. `QuorumRule` decides when it is needed.

The reply comes through kube-sync. A grant starts when the request was sent, so that no clocks are compared.
"""

from __future__ import annotations

import dataclasses
import math

from vyos_agent.core.effects import AskWitness
from vyos_agent.core.events import WitnessAnswered
from vyos_agent.core.membership.sent_log import VOTE_DRIFT
from vyos_agent.core.model import Config
from vyos_api.states import WitnessAnswer, WitnessState

GRANT_MIN_MS = 10_000
"""The shortest time for which the vote is granted. Each renewal is a write to the API server."""
RENEWALS_PER_GRANT = 3
"""How often a grant is requested again within its duration ([QUORUM-10])."""
RETRY_MS = 1_000
"""How long to wait before the next request if the vote was not granted."""
_STATES = {
    WitnessAnswer.GRANTED: WitnessState.GRANTED,
    WitnessAnswer.REFUSED: WitnessState.REFUSED,
    WitnessAnswer.UNKNOWN: WitnessState.UNREACHABLE,
}


def grant_ms(dead_ms: int) -> int:
    """Return W, the time for which the vote is granted, in whole seconds ([QUORUM-9])."""
    return max(GRANT_MIN_MS, math.ceil(dead_ms / 1_000) * 1_000)


@dataclasses.dataclass(frozen=True, slots=True)
class PendingRequest:
    """A request to the witness that has no reply yet."""

    request: str
    asked_ms: int
    grant_ms: int


class WitnessVote:
    """Tracks this member's requests for the witness's vote, and how long it has that vote."""

    def __init__(self, incarnation: int) -> None:
        self.until_ms = 0
        """Until when this member has the vote."""
        self.state = WitnessState.UNUSED
        self._incarnation = incarnation
        self._count = 0
        self._question: PendingRequest | None = None
        self._next_ms = 0

    def ask(self, now: int, config: Config) -> AskWitness | None:
        """Return the next request, if it is due. Called while the vote is needed."""
        if now < self._next_ms:
            return None
        duration_ms = grant_ms(config.dead_ms)
        self._question = PendingRequest(self._next_id(), now, duration_ms)
        self._next_ms = now + duration_ms // RENEWALS_PER_GRANT
        if now >= self.until_ms:
            self.state = WitnessState.ASKED
        return AskWitness(self._question.request, duration_ms, config.generation)

    def record_reply(self, event: WitnessAnswered, now: int) -> None:
        """Record the witness's reply. Replies to older requests are ignored, as they may have expired ([QUORUM-11])."""
        question = self._question
        if question is None or event.request != question.request:
            return
        self._question = None
        if event.answer is WitnessAnswer.GRANTED:
            # Another member's clock may run faster, so this one stops counting 1 % early.
            self.until_ms = question.asked_ms + question.grant_ms - question.grant_ms // VOTE_DRIFT
        else:
            self._next_ms = now + RETRY_MS
        if event.answer is WitnessAnswer.GRANTED or now >= self.until_ms:
            self.state = _STATES[event.answer]

    def release(self, generation: int) -> AskWitness | None:
        """Return a request to give back a vote that was granted or asked for; None if there is none."""
        if not self.until_ms and self._question is None:
            return None
        self.discard()
        return AskWitness(self._next_id(), 0, generation)  # a duration of 0 gives the vote back

    def _next_id(self) -> str:
        """Return an id for a request that no earlier one had, even before a restart."""
        self._count += 1
        return f"{self._incarnation:016x}-{self._count}"

    def mark_unused(self) -> None:
        """Mark the witness as unused, because its vote would make no difference now. A grant expires by itself."""
        if self._question is None:
            self.state = WitnessState.UNUSED

    def discard(self) -> None:
        """Discard the grant and any unanswered request."""
        self.until_ms = 0
        self._question = None

    def due_ms(self) -> int:
        """When the next request is due, if the vote is needed."""
        return self._next_ms
