"""Send requests to the API server, and convert the client library's errors.

Only this module uses the client library. Timeouts are short and the kernel detects dead connections, so that an agent
recovers within seconds after the API server returns.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import datetime
import enum
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any

import httpx2
import lightkube
import msgspec
from lightkube import operators
from lightkube.config.client_adapter import verify_cluster
from lightkube.generic_resource import create_global_resource
from lightkube.resources import coordination_v1
from lightkube.resources.core_v1 import ConfigMap
from lightkube.types import PatchType

from vyos_api import limits, names
from vyos_api.runtime import tcp_keepalive
from vyos_api.runtime.times import micro_timestamp

CONNECT_S = 2.0
READ_S = 5.0
"""Read timeout. An apply to a cluster of 64 nodes and 32 groups took up to 0.6 s on a busy machine."""
WATCH_S = 1.0
"""The minimum time between two watches of the same objects, because a server may close each watch immediately."""
CONFLICT = 409
"""HTTP status: the object has changed since it was read."""

VyosCluster = create_global_resource(names.GROUP, names.VERSION, names.KIND, names.PLURAL)


class WatchedKind(enum.Enum):
    """The kinds of objects watched in the agents' namespace."""

    CONFIG_MAP = "ConfigMap"
    LEASE = "Lease"


@dataclasses.dataclass(frozen=True, slots=True)
class WatchedObject:
    """The fields of a ConfigMap or a Lease that kube-sync uses. A Lease has no `data`."""

    name: str
    labels: Mapping[str, str]
    data: Mapping[str, str] = dataclasses.field(repr=False)
    owner: str = dataclasses.field(default="", kw_only=True)
    """The uid of the VyosCluster to which the object belongs, if any."""


@dataclasses.dataclass(frozen=True, slots=True)
class Lease(WatchedObject):
    """One version of a Lease."""

    uid: str
    version: str
    """The resourceVersion."""
    generation: int
    """The newest generation of the configuration, as recorded by the operator."""
    holder: str
    """The node that holds the Lease; "" if the Lease was never held or has been released."""
    duration_ms: int
    renewed: datetime.datetime | None
    """When the holder renewed the Lease, by the holder's clock."""
    transitions: int

    @property
    def released(self) -> bool:
        """Whether the last holder released the Lease."""
        return not self.holder and self.renewed is not None


@dataclasses.dataclass(frozen=True, slots=True)
class ClusterEvent:
    """What a watch event says about the deletion of a VyosCluster."""

    uid: str
    removed: bool = False
    """Whether the cluster no longer exists."""
    deleting: bool = False
    """Whether it has a deletionTimestamp."""
    finalizers: tuple[str, ...] = ()


@dataclasses.dataclass(slots=True)
class Counts:
    """Results of this process's requests, for /metrics."""

    errors: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    """Failed requests by HTTP status, or "none" if there was no response."""
    writes: int = 0
    success_s: float = 0.0
    """Time of the last successful request in seconds since 1970, 0 if there was none."""


class ApiProblem(Exception):
    """A request failed. `status` is the HTTP status, or None if there was no response."""

    def __init__(self, message: str, status: int | None) -> None:
        super().__init__(message)
        self.status = status


class NoSuchCluster(Exception):
    """There is no VyosCluster of this name."""


class _Transport(httpx2.AsyncHTTPTransport):
    """An HTTP transport that works around two problems of lightkube.

    lightkube repeats a watch without a delay, and raises a KeyError for an error response without a Content-Type, which
    load balancers send.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._next_watch_s: dict[str, float] = {}

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if "watch" in request.url.params:
            objects = f"{request.url.path}?{request.url.params.get('fieldSelector', '')}"
            await asyncio.sleep(self._next_watch_s.get(objects, 0.0) - time.monotonic())
            self._next_watch_s[objects] = time.monotonic() + WATCH_S
        response = await super().handle_async_request(request)
        response.headers.setdefault("Content-Type", "")
        return response


class Api:
    """The API client of one node's agent. Every method raises ApiProblem if the request fails."""

    def __init__(self, config: lightkube.SingleConfig, namespace: str, node: str) -> None:
        self.counts = Counts()
        self._server = config.cluster.server
        if config.user is None:
            raise lightkube.ConfigError("the client's configuration names no user")
        authority = config.cluster.certificate_auth
        self._authority = str(config.abs_file(authority)) if authority else None
        self._tls = verify_cluster(config.cluster, config.user, config.abs_file, trust_env=False)

        def client(idle_s: float) -> lightkube.AsyncClient:
            # Each cluster with host services keeps a connection for its watch, so a limit would block all requests.
            pool = httpx2.Limits(max_connections=None, max_keepalive_connections=20, keepalive_expiry=idle_s)
            return lightkube.AsyncClient(
                config,
                namespace=namespace,
                timeout=httpx2.Timeout(READ_S, connect=CONNECT_S),
                trust_env=False,
                transport=_Transport(
                    verify=self._tls, trust_env=False, socket_options=tcp_keepalive.SOCKET_OPTIONS, limits=pool
                ),
            )

        # Renewals keep their connection open, to avoid a TLS handshake each time. Other requests usually follow a fault
        # that may have broken an idle connection, so their connections expire quickly.
        self._client = client(idle_s=5)
        self._renewals = client(idle_s=limits.AGENT_LEASE_S)
        self._watched: dict[WatchedKind, tuple[Any, Any]] = {
            WatchedKind.CONFIG_MAP: (ConfigMap, {names.LABEL_NODE: names.short(node)}),
            WatchedKind.LEASE: (
                coordination_v1.Lease,
                {names.LABEL_CLUSTER: operators.exists(), names.LABEL_NODE: operators.not_exists()},
            ),
        }
        """The resource and the label selector of each kind."""

    async def list(self, kind: WatchedKind) -> tuple[str, dict[str, WatchedObject]]:
        """Return the resource version to watch from, and all objects by name."""
        with self._problems():
            resource, labels = self._watched[kind]
            listing = self._client.list(resource, labels=labels)
            objects = [_object(listed) async for listed in listing]
            return listing.resourceVersion, {watched.name: watched for watched in objects}

    async def watch(self, kind: WatchedKind, version: str, timeout_s: int) -> AsyncIterator[tuple[str, WatchedObject]]:
        """Yield changes after `version` as ("ADDED" | "MODIFIED" | "DELETED", object), until the caller stops."""
        with self._problems():
            resource, labels = self._watched[kind]
            watching: Any = self._client.watch(
                resource, labels=labels, resource_version=version, server_timeout=timeout_s
            )
            async with contextlib.aclosing(watching) as events:
                async for event, changed in events:
                    yield event, _object(changed)

    async def watch_cluster(self, name: str) -> AsyncIterator[ClusterEvent]:
        """Yield the state of a VyosCluster if it exists, and then each change, until the caller stops."""
        with self._problems():
            watching: Any = self._client.watch(VyosCluster, fields={"metadata.name": name})
            async with contextlib.aclosing(watching) as events:
                async for event, changed in events:
                    meta = changed.metadata
                    yield ClusterEvent(
                        meta.uid,
                        removed=event == "DELETED",
                        deleting=bool(meta.deletionTimestamp),
                        finalizers=tuple(meta.finalizers or ()),
                    )

    async def cluster(self, name: str) -> Mapping[str, Any]:
        """Return a VyosCluster. Raises NoSuchCluster."""
        with self._problems():
            try:
                return await self._client.get(VyosCluster, name)
            except lightkube.ApiError as error:
                raise _absence(error, name) or error from None

    async def apply_status(self, name: str, manager: str, document: Mapping[str, Any]) -> Mapping[str, Any]:
        """Apply a change to a VyosCluster's status, and return the VyosCluster. Raises NoSuchCluster."""
        with self._problems():
            try:
                patched: Mapping[str, Any] = await self._client.patch(
                    VyosCluster.Status,
                    name,
                    dict(document),
                    patch_type=PatchType.APPLY,
                    field_manager=manager,
                    force=True,
                )
                self.counts.writes += 1
                return patched
            except lightkube.ApiError as error:
                raise _absence(error, name) or error from None

    async def hold_lease(self, lease: Lease, holder: str, duration_ms: int) -> Lease:
        """Set the holder of a Lease. The request fails with status 409 if the Lease has changed since it was read.

        If `holder` is "", any member may then take the Lease immediately.
        """
        now = datetime.datetime.now(datetime.UTC)
        if lease.renewed is not None:  # renewTime must increase even if the clock was set back
            now = max(now, lease.renewed + datetime.timedelta(microseconds=1))
        renewed = micro_timestamp(now)
        spec = {"holderIdentity": holder, "leaseDurationSeconds": duration_ms // 1000, "renewTime": renewed}
        if holder and lease.holder != holder:
            spec |= {"acquireTime": renewed, "leaseTransitions": lease.transitions + 1}
        change = {"metadata": {"uid": lease.uid, "resourceVersion": lease.version}, "spec": spec}
        with self._problems():
            patched = await self._client.patch(
                coordination_v1.Lease, lease.name, change, patch_type=PatchType.MERGE, field_manager=names.LEASE_MANAGER
            )
            self.counts.writes += 1
            return _lease(patched)

    async def renew_agent_lease(self, node: str) -> None:
        """Renew the Lease of a node's agent. The status is 404 if the operator has not created it."""
        now = micro_timestamp(datetime.datetime.now(datetime.UTC))
        spec = {"holderIdentity": node, "leaseDurationSeconds": limits.AGENT_LEASE_S, "renewTime": now}
        with self._problems():
            await self._renewals.patch(
                coordination_v1.Lease,
                names.agent_lease(node),
                {"spec": spec},
                patch_type=PatchType.MERGE,
                field_manager=names.node_manager(node),
            )

    async def close(self) -> None:
        """Close all connections."""
        await self._client.close()
        await self._renewals.close()

    @contextlib.contextmanager
    def _problems(self) -> Iterator[None]:
        """Count the result of the enclosed request, and convert its errors to ApiProblem."""
        try:
            yield
            self.counts.success_s = time.time()
        except lightkube.ApiError as error:
            raise self._problem(error.status.message or "no message", error.status.code) from error
        except httpx2.HTTPStatusError as error:
            raise self._problem(str(error), error.response.status_code) from error
        except (httpx2.HTTPError, lightkube.ConfigError, OSError, msgspec.MsgspecError) as error:
            if self._authority is not None and "CERTIFICATE_VERIFY_FAILED" in str(error):
                self._tls.load_verify_locations(self._authority)  # the certificate authority may have been renewed
            message = f"{type(error).__name__}: {error}".removesuffix(": ")
            if isinstance(error, httpx2.ConnectError | httpx2.ConnectTimeout) and "CERTIFICATE" not in message:
                message += (
                    f": cannot reach the API server at {self._server}: check that it runs, this node's firewall, "
                    "and kube-proxy or the chart value agents.apiServer"
                )
            raise self._problem(message, None) from error

    def _problem(self, message: str, status: int | None) -> ApiProblem:
        self.counts.errors["none" if status is None else str(status)] += 1
        return ApiProblem(message, status)


def _object(resource: Any) -> WatchedObject:
    if isinstance(resource, coordination_v1.Lease):
        return _lease(resource)
    meta = resource.metadata
    return WatchedObject(name=meta.name, labels=meta.labels or {}, data=resource.data or {}, owner=_owner(meta))


def _owner(meta: Any) -> str:
    return next((owner.uid for owner in meta.ownerReferences or () if owner.kind == names.KIND), "")


def _lease(resource: Any) -> Lease:
    meta = resource.metadata
    spec = resource.spec
    generation = (meta.annotations or {}).get(names.ANNOTATION_GENERATION, "")
    return Lease(
        name=meta.name,
        labels=meta.labels or {},
        data={},
        uid=meta.uid,
        version=meta.resourceVersion,
        owner=_owner(meta),
        generation=int(generation) if generation.isdecimal() else 0,
        holder=(spec and spec.holderIdentity) or "",
        duration_ms=1000 * ((spec and spec.leaseDurationSeconds) or 0),
        renewed=spec and spec.renewTime,
        transitions=(spec and spec.leaseTransitions) or 0,
    )


def _absence(error: lightkube.ApiError, name: str) -> NoSuchCluster | None:
    """Interpret a 404 that names the cluster. Any other one comes from a proxy, or means that the CRD is missing."""
    details = error.status.details
    is_missing = error.status.code == 404 and details is not None and details.name == name
    return NoSuchCluster(name) if is_missing else None
