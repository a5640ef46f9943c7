"""Compares the watches with what the API server lists, because a watch can end without an error (kopf issue 1276).

Every AUDIT_SECONDS, the versions of all watched objects are listed. A watch is always slightly behind, so a difference
counts only if it remains after GRACE_S and the watch has shown nothing new about that object. Changes that a watch has
missed make the liveness probe fail, so that the kubelet restarts the process. Objects whose deletion was missed are
removed from the cache: kopf does not report them when it lists again after a long disconnection.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
from collections.abc import Iterable, Mapping
from http import HTTPStatus

from vyos_api.runtime.resource_version import is_older
from vyos_operator.http_server import ProcessHealth
from vyos_operator.kube import restore
from vyos_operator.kube.cache import Cache, Version
from vyos_operator.kube.kube_client import ApiError, KubeClient
from vyos_operator.kube.resources import ResourceWatch
from vyos_operator.kube.workqueue import TemporaryError

logger = logging.getLogger(__name__)

GRACE_S = 5.0
"""How far a watch may be behind: usually milliseconds, but seconds when a thousand objects change at once."""
SETTLE_S = 1.0
"""The delay of an audit after a watch has started to list again."""
POLL_S = 0.2
"""The interval at which `complete` checks whether the first listing is complete, which takes about a second."""

Versions = Mapping[str, Version]


@dataclasses.dataclass(frozen=True, slots=True)
class Difference:
    """The objects that differ between a list and a watch, each with its cached version, if any."""

    missed: dict[str, Version | None]
    """Listed objects that the watch has not shown in their listed version."""
    deleted: dict[str, Version]
    """Objects that the watch has shown, but that are not listed."""

    def __bool__(self) -> bool:
        return bool(self.missed or self.deleted)


def compare(listed: Versions, cached: Versions) -> Difference:
    """Compare a list with a watch."""
    return Difference(
        missed={name: cached.get(name) for name, version in listed.items() if cached.get(name) != version},
        deleted={name: version for name, version in cached.items() if name not in listed},
    )


def lasting(before: Difference, after: Difference) -> Difference:
    """Return the differences that two audits have in common, for objects without a watch event in between."""
    return Difference(
        missed={name: cached for name, cached in after.missed.items() if (name, cached) in before.missed.items()},
        deleted={name: cached for name, cached in after.deleted.items() if before.deleted.get(name) == cached},
    )


class WatchAudit:
    """Compares lists with watches periodically."""

    def __init__(
        self,
        api: KubeClient,
        cache: Cache,
        liveness: ProcessHealth,
        watches: Iterable[ResourceWatch],
        *,
        every_s: float,
    ) -> None:
        self._api = api
        self._cache = cache
        self._liveness = liveness
        self._watches = tuple(watches)
        self._every_s = every_s
        self._listed = asyncio.Event()
        self._denials: dict[ResourceWatch, str] = {}

    @property
    def denial(self) -> str:
        """The API server's message if it has denied the last list of any watch; otherwise ""."""
        return next(iter(self._denials.values()), "")

    def relisted(self) -> None:
        """Schedule an audit, because a watch that lists again does not report objects that were deleted meanwhile."""
        self._listed.set()

    async def complete(self) -> None:
        """Wait until every watch has shown all existing objects. Before that, decisions would lack information."""
        for watch in self._watches:
            logged = ""
            while True:
                try:
                    missed = compare(await self._api.versions(watch), self._cache.versions(watch)).missed
                    if all(cached is not None for cached in missed.values()):
                        break
                except TemporaryError as error:
                    if str(error) != logged:
                        logger.warning("waiting for the watch of %s: %s", watch, error)
                    logged = str(error)
                await asyncio.sleep(POLL_S)
        logger.info("all watches are complete")

    async def run(self) -> None:
        """Audit periodically until cancelled. An audit runs early after a problem, or when a watch has listed again."""
        while True:
            has_problem = self._liveness.problems or self._denials
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(self._every_s, GRACE_S) if has_problem else self._every_s):
                    await self._listed.wait()
                    await asyncio.sleep(SETTLE_S)  # the other watches are likely to list again as well
            self._listed.clear()
            for watch in self._watches:
                await self.check(watch)

    async def check(self, watch: ResourceWatch) -> None:
        """Compare one watch with the API server's list, and again after GRACE_S if they differ."""
        topic = f"watch of {watch}"
        try:
            difference = await self._lasting_difference(watch)
        except TemporaryError as error:
            logger.warning("cannot compare the %s with a list: %s", topic, error)
            if isinstance(error, ApiError) and error.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
                self._denials[watch] = str(error)
            return
        self._denials.pop(watch, None)
        for name, (uid, _) in difference.deleted.items():
            logger.warning("%s: %s was deleted, but the watch missed the event", topic, name)
            namespace, _, object_name = name.rpartition("/")
            self._cache.drop(watch.kind, namespace or watch.namespace, object_name, uid)
        if missed := difference.missed:
            examples = ", ".join(sorted(missed)[:3])
            self._liveness.set_problem(topic, f"the watch missed changes to {len(missed)} objects ({examples})")
        else:
            self._liveness.clear_problem(topic)

    async def _lasting_difference(self, watch: ResourceWatch) -> Difference:
        """Return what a watch has missed for GRACE_S. Restarts the process if etcd was restored from a backup."""
        # Read the cache first. The list can then be older than it only after a restore.
        cached = self._cache.versions(watch)
        listed = await self._api.versions(watch)
        for name in listed.keys() & cached.keys():
            _, listed_version = listed[name]
            _, cached_version = cached[name]
            if is_older(listed_version, cached_version):
                restore.restart(f"{name} ({watch})")

        before = compare(listed, self._cache.versions(watch))
        if not before:
            return before
        await asyncio.sleep(GRACE_S)
        listed = await self._api.versions(watch)
        after = compare(listed, self._cache.versions(watch))
        return lasting(before, after)
