"""The work queue, tested in virtual time."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable

import pytest

from virtual_time import run
from vyos_operator.kube import workqueue


def drive(
    script: Callable[[workqueue.WorkQueue], Awaitable[None]], reconcile: Callable[[str], Awaitable[None]]
) -> None:
    async def main() -> None:
        work = workqueue.WorkQueue(workers=2)
        worker = asyncio.create_task(work.run(reconcile))
        await asyncio.sleep(0)
        await script(work)
        worker.cancel()
        with pytest.raises(asyncio.CancelledError):
            await worker

    run(main())


def now() -> float:
    return asyncio.get_running_loop().time()


def test_queued_changes_of_one_cluster_are_merged() -> None:
    looks: list[tuple[str, float]] = []

    async def reconcile(name: str) -> None:
        looks.append((name, round(now(), 3)))

    async def script(work: workqueue.WorkQueue) -> None:
        for _ in range(5):
            work.enqueue("edge")
            await asyncio.sleep(0.01)
        await asyncio.sleep(10)

    drive(script, reconcile)
    assert looks == [("edge", workqueue.SETTLE_S)]


def test_change_during_a_reconcile_causes_another_one_afterwards() -> None:
    running: set[str] = set()
    looks: list[str] = []

    async def reconcile(name: str) -> None:
        assert name not in running
        running.add(name)
        looks.append(name)
        await asyncio.sleep(1)
        running.discard(name)

    async def script(work: workqueue.WorkQueue) -> None:
        work.enqueue("edge")
        await asyncio.sleep(0.5)
        work.enqueue("edge")
        work.enqueue("edge")
        await asyncio.sleep(10)

    drive(script, reconcile)
    assert looks == ["edge", "edge"]


def test_number_of_parallel_reconciles_is_limited() -> None:
    most = 0
    running = 0

    async def reconcile(name: str) -> None:
        nonlocal most, running
        running += 1
        most = max(most, running)
        await asyncio.sleep(1)
        running -= 1

    async def script(work: workqueue.WorkQueue) -> None:
        for number in range(7):
            work.enqueue(f"edge{number}")
        await asyncio.sleep(10)

    drive(script, reconcile)
    assert most == 2


def test_backoff_grows_to_its_maximum_and_success_resets_it(caplog: pytest.LogCaptureFixture) -> None:
    tries: list[float] = []

    async def reconcile(name: str) -> None:
        tries.append(now())
        if len(tries) <= 12:
            raise workqueue.TemporaryError("the API server is away")

    async def script(work: workqueue.WorkQueue) -> None:
        work.enqueue("edge")
        await asyncio.sleep(600)

    drive(script, reconcile)
    waits = [round(b - a, 3) for a, b in itertools.pairwise(tries)]
    assert waits == [0.5, 1, 2, 4, 8, 16, 32, 60, 60, 60, 60, 60]
    assert "TemporaryError: the API server is away" in caplog.text
    assert "Traceback" not in caplog.text


def test_lasting_outage_does_not_flood_the_log(caplog: pytest.LogCaptureFixture) -> None:
    async def reconcile(name: str) -> None:
        raise workqueue.Outage("500 InternalError")

    async def script(work: workqueue.WorkQueue) -> None:
        work.enqueue("edge")
        await asyncio.sleep(3600)

    caplog.set_level("INFO")
    drive(script, reconcile)
    assert 1 <= len(caplog.records) <= 20


def test_change_shortens_a_backoff() -> None:
    tries: list[float] = []

    async def reconcile(name: str) -> None:
        tries.append(now())
        raise workqueue.TemporaryError("no")

    async def script(work: workqueue.WorkQueue) -> None:
        work.enqueue("edge")
        await asyncio.sleep(20)
        before = len(tries)
        for _ in range(20):
            work.enqueue("edge")
            await asyncio.sleep(0.1)
        assert 1 <= len(tries) - before <= 4

    drive(script, reconcile)


def test_internal_error_is_logged_and_does_not_stop_other_clusters(
    caplog: pytest.LogCaptureFixture,
) -> None:
    done: list[str] = []

    async def reconcile(name: str) -> None:
        if name == "bad":
            raise KeyError("ours")
        done.append(name)

    async def script(work: workqueue.WorkQueue) -> None:
        for name in ("bad", "good", "better"):
            work.enqueue(name)
        await asyncio.sleep(1)

    drive(script, reconcile)
    assert sorted(done) == ["better", "good"]
    assert "Traceback" in caplog.text
