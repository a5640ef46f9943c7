"""Keep the clusters' questions about the vote of the Kubernetes API until kube-sync answers them.

This process has no API credentials. kube-sync gets the questions through the control socket.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable

from vyos_api.agent.control_protocol import WitnessQuestion
from vyos_api.states_and_reasons import WitnessAnswer

LIMIT_S = 3.0
"""After this time without an answer, the answer is Unknown. The core repeats the question after 3.3 s or more."""


@dataclasses.dataclass(frozen=True, slots=True)
class _Open:
    question: WitnessQuestion
    on_answer: Callable[[WitnessAnswer], None]
    timer: asyncio.TimerHandle


class WitnessQueue:
    """The open questions, at most one for each cluster. Use it in the event loop's thread."""

    def __init__(self) -> None:
        self._open: dict[str, _Open] = {}
        self._asked = asyncio.Event()

    def ask(self, question: WitnessQuestion, on_answer: Callable[[WitnessAnswer], None]) -> None:
        """Replace the cluster's open question. `on_answer` is never called before this method returns."""
        self.forget(question.uid)
        timer = asyncio.get_running_loop().call_later(LIMIT_S, self.answer, question.request, WitnessAnswer.UNKNOWN)
        self._open[question.uid] = _Open(question, on_answer, timer)
        self._asked.set()

    def answer(self, request: str, answer: WitnessAnswer) -> None:
        """Deliver an answer, unless it is too late."""
        found = next((each for each in self._open.values() if each.question.request == request), None)
        if found is not None:
            self.forget(found.question.uid)
            found.on_answer(answer)

    def forget(self, uid: str) -> None:
        """Drop the question of a cluster."""
        found = self._open.pop(uid, None)
        if found is not None:
            found.timer.cancel()
        if not self._open:
            self._asked.clear()

    async def questions(self, timeout_s: float) -> tuple[WitnessQuestion, ...]:
        """Return the open questions as soon as there is one, or none after the timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._asked.wait()
        return tuple(each.question for each in self._open.values())
