"""The work queue during an outage of the API server: how often it retries, and how soon it catches up afterwards."""

import asyncio
from typing import Any
from unittest.mock import Mock

import pytest

from virtual_time import run
from vyos_operator.kube import resources, workqueue
from vyos_operator.kube.kube_client import ApiError, KubeClient, Overloaded

from ..watched import Watched, body
from ..worlds import NOW, secret

ILL_S = 600


@pytest.mark.parametrize("names", [1, 12, 1000])
def test_outage_causes_few_requests_and_recovery_is_fast(names: int) -> None:
    tries: list[float] = []
    done: dict[str, float] = {}

    async def main() -> None:
        loop = asyncio.get_running_loop()

        async def reconcile(name: str) -> None:
            if loop.time() < ILL_S:
                tries.append(loop.time())
                raise workqueue.Outage("429 TooManyRequests")
            await asyncio.sleep(0.002)
            done[name] = loop.time()

        work = workqueue.WorkQueue()
        task = asyncio.create_task(work.run(reconcile))
        for number in range(names):
            work.enqueue(f"edge{number}")
        await asyncio.sleep(ILL_S + 60)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    run(main())
    assert len(done) == names
    assert max(done.values()) - ILL_S <= 5, "all names must be done within 5 s after the outage"
    later = [at for at in tries if at > 10]
    assert len(later) / (ILL_S - 10) <= 5, "the queue must send at most 5 requests per second during the outage"


def test_one_failing_object_does_not_delay_the_others() -> None:
    """One object that always fails does not delay the others.

    An admission webhook that fails for it also answers 500.
    """
    tries: list[float] = []

    async def main() -> None:
        loop, looked = asyncio.get_running_loop(), asyncio.Event()

        async def reconcile(name: str) -> None:
            if name == "poison":
                tries.append(loop.time())
                raise workqueue.Outage("500")
            looked.set()

        work = workqueue.WorkQueue()
        task = asyncio.create_task(work.run(reconcile))
        work.enqueue("poison")
        for _ in range(600):
            await asyncio.sleep(1)
            looked.clear()
            work.enqueue("well")
            async with asyncio.timeout(1):
                await looked.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    run(main())
    assert len(tries) / 600 < 1


@pytest.mark.parametrize(
    ("kind", "error"),
    [
        pytest.param("ConfigMap", Overloaded("apply", 500, "InternalError"), id="an admission webhook fails"),
        pytest.param("Lease", ApiError("apply", 403, "Forbidden"), id="the Lease is refused"),
    ],
)
def test_denied_write_is_reported_in_the_status(kind: str, error: ApiError, monkeypatch: pytest.MonkeyPatch) -> None:
    statuses: list[Any] = []

    async def request(method: str, path: str, *_: Any, body: Any = None, **more: Any) -> Any:
        if method == "GET":
            return {}
        if body["kind"] == kind:
            raise error
        if path.endswith("/status"):
            statuses.append(body["status"])
        return body

    watched, api = Watched(), KubeClient(Mock())
    watched.put(resources.CLUSTERS, body("edge", quorum="Witness"))
    watched.put(resources.SECRETS, secret(secret="x"))
    monkeypatch.setattr(api, "request", request)
    with pytest.raises(ApiError) as caught:
        run(watched.manager.clusters.reconcile("edge", api, NOW))
    assert caught.value is error, "the queue must try again"
    (programmed,) = (c for status in statuses for c in status["conditions"] if c["type"] == "Programmed")
    assert (programmed["reason"], str(error) in programmed["message"]) == ("WriteDenied", True)
