"""Run the hook reacquire of one owned group whenever the effect of its hook acquire may be missing.

At a hosting provider, acquire asks an API to route the address here. Two things can undo that. The call fails, so it
must be repeated. Or a peer that did not hear this owner has called the API, too:

    r1 owns the group   |  heartbeats are lost   |  r2 is heard again, and stands by
    r1: acquire         |  r2: acquire           |  r1: reacquire

Such a *repeat* never runs acquire itself, because many scripts restart a service or send a message. The administrator
asks for repeats by installing reacquire. An *ordinary run* is one of acquire: the daemon queues it when the kernel has
the group's addresses.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable

from vyos_agent.daemon.host.hooks import HookResult
from vyos_agent.daemon.process import background
from vyos_api.runtime.backoff import Backoff
from vyos_api.states import HookEvent

FIRST_MS = 2_000
LONGEST_MS = 60_000
"""The first and the longest wait before a repeat. Hetzner allows 3,600 calls an hour, enough for 32 groups."""
PROMPT_S = 2.0
"""After a release, an ordinary run is cancelled at this age. Otherwise it could end after the next owner's."""
SLOW_S = 30.0
"""After this time, `status` lists a run that has not ended. A call to a provider's API takes a few seconds."""
POLL_S = 1.0
"""How often to look whether a missing peer has returned, or a move has ended."""


class AcquireRepeats:
    """The repeats during one ownership. Call `follow` with each ordinary run, and `release` when the ownership ends."""

    def __init__(
        self,
        run: Callable[[], Awaitable[HookResult]],
        followers: Callable[[], frozenset[str]],
        may_run: Callable[[], bool],
        on_change: Callable[[], None],
    ) -> None:
        """`run()` runs reacquire. `followers()` returns the peers that stand by, and agree on this owner.

        `may_run()` is false while another member may be taking the group. `on_change` is called when `failure` changes.
        """
        self.failure = ""
        """What went wrong in the last run; "" if nothing did."""
        self.last_hook = HookEvent.ACQUIRE
        """The hook of that run."""
        self._run = run
        self._followers = followers
        self._may_run = may_run
        self._on_change = on_change
        self._suspects: set[str] = set()
        """The peers that may have run the hook themselves, and have not agreed on this owner since."""
        self._wake = asyncio.Event()
        """Wakes `_await_return`, which would otherwise have to poll for as long as all is well."""
        self._task: asyncio.Task[None] | None = None
        self._queued_s: dict[asyncio.Future[HookResult], float] = {}
        """When each unfinished ordinary run was queued, on the event loop's clock."""
        self._repeat_began_s: float | None = None
        """When the running repeat began, on the same clock."""

    def follow(self, ordinary_run: asyncio.Future[HookResult]) -> None:
        """Continue with the result of a run in the group's queue. That replaces any repeat."""
        self.close()
        self._queued_s[ordinary_run] = asyncio.get_running_loop().time()
        ordinary_run.add_done_callback(self._queued_s.pop)
        self._task = background.start("repeat acquire", lambda: self._repeat(ordinary_run))

    @property
    def unfinished_run(self) -> asyncio.Future[HookResult] | None:
        """The latest ordinary run that has not ended."""
        return next(reversed(self._queued_s), None)

    @property
    def slow_hook(self) -> HookEvent | None:
        """The hook that has not ended after SLOW_S, if there is one."""
        limit_s = asyncio.get_running_loop().time() - SLOW_S
        if any(queued_s <= limit_s for queued_s in self._queued_s.values()):
            return HookEvent.ACQUIRE
        if self._repeat_began_s is not None and self._repeat_began_s <= limit_s:
            return HookEvent.REACQUIRE
        return None

    def suspect(self, peers: Iterable[str]) -> None:
        """Record the peers that are unheard now, or claim the group."""
        self._suspects.update(peers)
        self._wake.set()

    def release(self) -> None:
        """End the repeats, and the ordinary runs that are slow."""
        self.close()
        for ordinary_run, queued_s in self._queued_s.items():
            asyncio.get_running_loop().call_at(queued_s + PROMPT_S, ordinary_run.cancel)

    def close(self) -> None:
        """End the repeats, and kill one that runs: it could take the address from the next owner."""
        if self._task is not None:
            self._task.cancel()

    async def _repeat(self, ordinary_run: asyncio.Future[HookResult]) -> None:
        backoff = Backoff(FIRST_MS, LONGEST_MS)
        result = await asyncio.shield(ordinary_run)
        self._record(HookEvent.ACQUIRE, result or "")
        while True:
            if not self.failure:
                backoff.worked()
                await self._await_return()
            # Back off after a peer's return, too, which gives the peer's own call time to end.
            await asyncio.sleep(backoff.failed() / 1000)
            await _until(self._may_run)
            self._suspects -= self._followers()
            result = await self._timed_repeat()
            if result is None:
                backoff.worked()  # there is no such hook; if it is installed to cure a failure, it must run soon
            else:
                self._record(HookEvent.REACQUIRE, result)

    async def _timed_repeat(self) -> HookResult:
        self._repeat_began_s = asyncio.get_running_loop().time()
        try:
            return await self._run()
        finally:
            self._repeat_began_s = None

    async def _await_return(self) -> None:
        """Wait until a suspect agrees on this owner again."""
        while not self._suspects:
            self._wake.clear()
            await self._wake.wait()
        await _until(lambda: not self._suspects.isdisjoint(self._followers()))

    def _record(self, hook: HookEvent, failure: str) -> None:
        if (hook, failure) != (self.last_hook, self.failure):
            self.last_hook = hook
            self.failure = failure
            self._on_change()


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 (the core reports no event for each change in a peer's frames)
        await asyncio.sleep(POLL_S)
