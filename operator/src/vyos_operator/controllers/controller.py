"""What all controllers have in common."""

from __future__ import annotations

import abc
import contextlib
import datetime
from collections.abc import Collection, Iterator

from vyos_operator.kube.kube_client import ApiError, KubeClient, Overloaded
from vyos_operator.kube.workqueue import WorkQueue


class Controller(abc.ABC):
    """Brings some objects to their desired state. Only the leader runs `reconcile`; a standby keeps its tables."""

    def __init__(self, queue: WorkQueue) -> None:
        self.queue = queue

    @abc.abstractmethod
    def enqueue_all(self) -> None:
        """Enqueue everything that this controller manages."""

    @abc.abstractmethod
    async def reconcile(self, name: str, api: KubeClient, now: datetime.datetime) -> float | None:
        """Plan and write one item of the queue. Returns the seconds until it is due again, or None.

        The queue retries the item after an exception.
        """

    def waiting_clusters(self, now: datetime.datetime) -> Collection[str]:
        """Return the clusters whose status must say that `reconcile` keeps failing."""
        return ()

    def begin_leading(self) -> None:
        """Start afresh, because the previous leader, which may be this process, may not have completed its work."""
        self.enqueue_all()


@contextlib.contextmanager
def collect(errors: list[ApiError]) -> Iterator[None]:
    """Append an ApiError to `errors` instead of raising it, unless the API server is overloaded."""
    try:
        yield
    except Overloaded:
        raise
    except ApiError as error:
        errors.append(error)
