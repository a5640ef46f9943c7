"""Leader election: only the operator that holds a Lease writes. The others only keep their caches up to date.

The rules for the Lease are those of `kubernetes.aio.leaderelection`. This module adds what its loop lacks: deadlines
for requests, outages of the API server, and the release of the Lease (docs/decisions/0012-one-operator-writes.md).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable, Coroutine
from http import HTTPStatus
from typing import Any

import aiohttp
from kubernetes.aio import client
from kubernetes.aio.leaderelection.electionconfig import Config
from kubernetes.aio.leaderelection.leaderelection import LeaderElection
from kubernetes.aio.leaderelection.leaderelectionrecord import LeaderElectionRecord
from kubernetes.aio.leaderelection.resourcelock.leaselock import LeaseLock

from vyos_api.runtime.resource_version import is_older
from vyos_operator.kube import kube_client, restore

logger = logging.getLogger(__name__)

LEASE = "vyos-cluster-operator"
"""The name of the Lease, in the operator's namespace."""
LEASE_S = 15
"""The time without a renewal after which another operator takes the Lease."""
RENEW_S = 10
"""The time without a renewal after which the leader stops writing."""
RETRY_S = 2
"""The interval of attempts to acquire or renew the Lease. Like LEASE_S and RENEW_S, it is client-go's default."""
CONNECTED_S = 20
"""How long the API server may be silent before this process is not ready. The probe adds 15 s to that."""
ATTEMPT_S = 3
"""The timeout of one attempt to renew the Lease. It leaves time for a retry within RENEW_S."""


class _Lock(LeaseLock):
    """The library's access to the Lease, which also notes each successful read."""

    _version = ""
    read_s = -math.inf
    """When the Lease could last be read, by the event loop's clock."""

    async def get(self, name: str, namespace: str) -> Any:
        """Read the Lease. It changes every 2 s, so it is the first object that shows a restored etcd."""
        result = await super().get(name, namespace)
        was_read, _ = result
        if not was_read:
            return result
        self.read_s = asyncio.get_running_loop().time()
        if self.lease_reference is not None and self.lease_reference.metadata is not None:
            before = self._version
            self._version = self.lease_reference.metadata.resource_version or ""
            if is_older(self._version, before):
                restore.restart(f"the Lease {name}")
        return result

    async def create(self, name: str, namespace: str, election_record: LeaderElectionRecord) -> bool:
        """Create the Lease with PUT, because RBAC can restrict a PUT to one object name, but not a POST."""
        self.lease_reference = client.V1Lease(metadata=client.V1ObjectMeta(name=name, namespace=namespace))
        return bool(await self.update(name, namespace, election_record))


class Election:
    """Competes for the leader's Lease. `identity` must be unique among running operators."""

    def __init__(self, api: client.ApiClient, namespace: str, identity: str) -> None:
        self._api = api
        self._identity = identity
        self._lock = _Lock(LEASE, namespace, identity, api)
        self._rules = LeaderElection(Config(self._lock, LEASE_S, RENEW_S, RETRY_S, _unused, _unused))
        self._until_s = -math.inf
        """Until when this process may write, by the event loop's clock."""
        self._logged = ""

    @property
    def leading(self) -> bool:
        """Whether this process may write."""
        return asyncio.get_running_loop().time() < self._until_s

    @property
    def connected(self) -> bool:
        """Whether the API server responds to this process, which reads the Lease every RETRY_S, even as a standby."""
        return self.leading or asyncio.get_running_loop().time() < self._lock.read_s + CONNECTED_S

    async def lead(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `work()` each time this process becomes the leader, and cancel it when the Lease cannot be renewed."""
        try:
            while True:
                if not await self._attempt():
                    await asyncio.sleep(RETRY_S)
                    continue
                self._log_once("this operator is the leader")
                async with asyncio.TaskGroup() as group:
                    task = group.create_task(work())
                    await self._keep()
                    task.cancel()
                self._log_once("this operator is no longer the leader: it could not renew the Lease")
        finally:
            await self._release()

    async def _keep(self) -> None:
        """Renew the Lease until RENEW_S after the last success, or until another operator holds it."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(self._until_s) as deadline:
                while self.leading:
                    await asyncio.sleep(RETRY_S)
                    await self._attempt()
                    deadline.reschedule(self._until_s)
        self._until_s = -math.inf

    async def _attempt(self) -> bool:
        """Acquire or renew the Lease if the rules allow it. Returns whether this process holds it."""
        began_s = asyncio.get_running_loop().time()
        try:
            async with asyncio.timeout(ATTEMPT_S):
                held = await self._rules.try_acquire_or_renew()
        except (aiohttp.ClientError, OSError) as error:  # includes TimeoutError
            cause = kube_client.why_unreachable(error, self._api)
            self._log_once(f"cannot read or write the Lease {LEASE}: {cause}", logging.WARNING)
            return False
        if held:
            self._until_s = began_s + RENEW_S
            return True
        record = self._rules.observed_record
        if record is not None and record.holder_identity != self._identity:
            self._until_s = -math.inf
            self._log_once(f"standby: {record.holder_identity} is the leader")
        return False

    async def _release(self) -> None:
        """Give up the Lease, so that another operator takes it at its next attempt.

        A standby checks too, because a cancelled attempt may still have acquired the Lease.
        """
        was_leading = self.leading
        self._until_s = -math.inf
        try:
            # In a task that is being cancelled, `asyncio.timeout` of Python 3.11.2 does not raise TimeoutError.
            await asyncio.wait_for(self._clear_holder(), ATTEMPT_S)
        except (client.ApiException, aiohttp.ClientError, OSError) as error:
            if was_leading:
                cause = f"status {error.status}" if isinstance(error, client.ApiException) else type(error).__name__
                text = f"cannot release the Lease ({cause}); a standby takes over within {LEASE_S + RETRY_S} s"
                self._log_once(text, logging.WARNING)

    async def _clear_holder(self) -> None:
        """Remove this process from the Lease. A cancelled renewal can still arrive, and cause a conflict."""
        leases = self._lock.api_instance
        namespace = self._lock.namespace
        while True:
            lease = await leases.read_namespaced_lease(LEASE, namespace)
            if not lease.spec or lease.spec.holder_identity != self._identity:
                return
            lease.spec.holder_identity = ""
            try:
                await leases.replace_namespaced_lease(LEASE, namespace, lease)
            except client.ApiException as error:
                if error.status != HTTPStatus.CONFLICT:
                    raise
            else:
                self._log_once("released the Lease")
                return

    def _log_once(self, text: str, level: int = logging.INFO) -> None:
        if text != self._logged:
            logger.log(level, text)
        self._logged = text


async def _unused() -> None:
    """Stand in for the callbacks of the library's loop, which is not used."""
