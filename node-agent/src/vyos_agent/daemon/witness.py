"""Queue the clusters' requests for the witness's vote until kube-sync has got the result from the Kubernetes API.

With `quorum: Witness`, the Kubernetes API breaks the tie between two equal sides of a partition. This process has no
API credentials, so kube-sync asks for it: a cluster calls `ask`, kube-sync long-polls `questions` through the control
socket, and its next request delivers the result to `answer`.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable

from vyos_agent.daemon.process import background
from vyos_api.agent.control_protocol import WitnessQuestion
from vyos_api.states import WitnessAnswer

LIMIT_S = 3.0
"""Timeout of a vote request, after which its result is Unknown. The core repeats a request after 3.3 s or more."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Pending:
    question: WitnessQuestion
    on_result: Callable[[WitnessAnswer], None]
    timer: asyncio.TimerHandle


class WitnessQueue:
    """The pending requests for the witness's vote, at most one for each cluster. Use it in the event loop's thread."""

    def __init__(self) -> None:
        self._pending: dict[str, _Pending] = {}
        self._asked = asyncio.Event()

    def ask(self, question: WitnessQuestion, on_result: Callable[[WitnessAnswer], None]) -> None:
        """Replace the cluster's pending vote request. `on_result` is never called before this method returns."""
        self.forget(question.uid)
        timer = asyncio.get_running_loop().call_later(LIMIT_S, self.answer, question.request, WitnessAnswer.UNKNOWN)
        self._pending[question.uid] = _Pending(question, on_result, timer)
        self._asked.set()

    def answer(self, request: str, answer: WitnessAnswer) -> None:
        """Deliver the result of a vote request, unless the request has timed out or was replaced."""
        pending = next((entry for entry in self._pending.values() if entry.question.request == request), None)
        if pending is not None:
            self.forget(pending.question.uid)
            pending.on_result(answer)

    def forget(self, uid: str) -> None:
        """Drop the pending vote request of a cluster."""
        pending = self._pending.pop(uid, None)
        if pending is not None:
            pending.timer.cancel()
        if not self._pending:
            self._asked.clear()

    async def questions(self, timeout_s: float) -> tuple[WitnessQuestion, ...]:
        """Return the pending vote requests as soon as there is one, or none after the timeout."""
        await background.wait(self._asked, timeout_s)
        return tuple(entry.question for entry in self._pending.values())
