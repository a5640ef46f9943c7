"""The operator's client for the API server: login, lists and writes. kopf watches with the same credentials.

The chart's templates/operator-rbac.yaml grants the permissions. Server-side apply needs both `create` and `patch`.
`helm test` and the last step of `helm uninstall` also use this client, each with its own ServiceAccount.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import aiohttp
from kubernetes.aio import client, config

from vyos_api import names
from vyos_api.runtime.log_format import ClusterLogger
from vyos_operator import manifests
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Store, Version
from vyos_operator.kube.resources import ResourceKind, ResourceWatch
from vyos_operator.kube.workqueue import Outage, Retry
from vyos_operator.load_balancer import Assignment, ServicesPlan
from vyos_operator.observed import Body, Plan, Ref

logger = logging.getLogger(__name__)

APPLY = "application/apply-patch+yaml"
MERGE = "application/merge-patch+json"
STRATEGIC_MERGE = "application/strategic-merge-patch+json"
METADATA_ONLY = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
METADATA_ONE = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
REQUEST_S = 15
"""Timeout of a request. An apply takes about 0.5 s on a busy API server."""
LIST_PAGE = 500
"""Objects in a page of a list; the default of client-go."""
SENT_MAX = 10_000
"""Number of sent Events whose names are remembered. The API server also refuses a second Event with the same name."""


class ApiError(Retry):
    """An error response of the API server. Its text names the object and fields, but no values: they may be secret."""

    def __init__(self, what: str, status: int, reason: str, fields: str = "") -> None:
        super().__init__(f"{what}: {status} {reason}{f' ({fields})' if fields else ''}")
        self.status = status


class NotFound(ApiError):
    """Status 404: the object or the resource does not exist."""


class Overloaded(ApiError, Outage):
    """Status 429 or 5xx: the API server cannot handle the request now."""


class Unreachable(Outage):
    """The API server does not answer."""


class NotLeading(Retry):
    """Another operator may be the leader, so this one must not write."""


async def configuration() -> client.Configuration:
    """Load the pod's ServiceAccount, or the kubeconfig outside a pod. Raises kubernetes.aio.config.ConfigException."""
    found = client.Configuration(client_session_kwargs={"trust_env": False})
    if os.environ.get("KUBERNETES_SERVICE_HOST"):
        config.load_incluster_config(client_configuration=found)  # type: ignore[no-untyped-call]
    else:
        await config.load_kube_config(client_configuration=found, persist_config=False)  # type: ignore[no-untyped-call]
    return found


class KubeClient:
    """The requests that the operator sends to the API server."""

    def __init__(self, api: client.ApiClient, may_write: Callable[[], bool] = lambda: True) -> None:
        """`may_write()`: called before each request that changes something."""
        self._api = api
        self._may_write = may_write
        self._sent: dict[str, None] = {}

    async def close(self) -> None:
        """Close the connections."""
        await self._api.close()  # type: ignore[no-untyped-call]

    async def serves_clusters(self) -> bool:
        """Return whether the API server serves VyosClusters."""
        try:
            found = await self.request("GET", f"/apis/{resources.CLUSTERS.api}", what="discovery")
        except NotFound:
            return False
        return {names.PLURAL, f"{names.PLURAL}/status"} <= {r.get("name") for r in found.get("resources") or ()}

    async def read(self, kind: ResourceKind, namespace: str, name: str) -> dict[str, Any]:
        """Read an object. Raises ApiError or Unreachable."""
        return await self.request("GET", kind.path(namespace, name), what=f"{kind.name} {namespace}/{name}")

    async def versions(self, watch: ResourceWatch) -> dict[str, Version]:
        """List the versions of the objects of a watch, by name. Only metadata is requested."""
        found: dict[str, Version] = {}
        query = {"limit": str(LIST_PAGE)}
        if watch.kind.label_selector:
            query["labelSelector"] = watch.kind.label_selector
        if watch.kind.field_selector:
            query["fieldSelector"] = watch.kind.field_selector
        while True:
            path = watch.kind.path(watch.namespace)
            page = await self.request("GET", path, query, accept=METADATA_ONLY, what=f"list of {watch}")
            for item in page.get("items") or ():
                meta = item["metadata"]
                found[watch.name(meta.get("namespace"), meta["name"])] = (
                    meta.get("uid", ""),
                    meta.get("resourceVersion", ""),
                )
            more = (page.get("metadata") or {}).get("continue")
            if not more:
                return found
            query["continue"] = more

    async def carry_out(self, name: str, plan: Plan, store: Store) -> None:
        """Carry out a plan. A refusal does not prevent the update of the status. The first one is raised at the end."""
        if plan.verify_uid is not None and not await self._exists(name, plan.verify_uid):
            logger.warning("%s: was deleted, but the watch did not show it", name)
            store.drop(resources.CLUSTERS, None, name, plan.verify_uid)
            return
        refusals: list[ApiError] = []
        try:
            for body in plan.apply:
                if body["kind"] == resources.LEASES.name and manifests.node_of_lease(body) is None:
                    # This must succeed before ConfigMaps are written: the Lease says which configuration is the newest,
                    # so that a member with an outdated list of voters does not get the vote (docs/protocol.md
                    # [QUORUM-12]).
                    await self._apply(body, store)
                else:
                    await self._unless_refused(refusals, self._apply(body, store))
            for ref in plan.delete:
                await self._unless_refused(refusals, self._delete(ref, store))
            for manager in plan.prune:
                await self._unless_refused(refusals, self._apply_status(name, None, manager, store))
        except ApiError as error:
            if isinstance(error, Overloaded) and error.status != 500:  # a failing admission webhook also causes a 500
                raise
            refusals.append(error)
        for event in plan.events:
            if not await self._send_event(event):
                break  # the others would fail as well, and the status is more important
        if plan.status is not None:
            await self._unless_refused(refusals, self._apply_status(name, plan.status, names.OPERATOR_MANAGER, store))
        if refusals:
            raise refusals[0]

    async def carry_out_services(self, plan: ServicesPlan, store: Store) -> None:
        """Carry out the plan for all Services. A refused request does not stop the others, as in `carry_out`."""
        refusals: list[ApiError] = []
        for assignment in plan.writes:
            await self._unless_refused(refusals, self._assign(assignment, store))
        for event in plan.events:
            if not await self._send_event(event):
                break
        if refusals:
            raise refusals[0]

    async def patch_pod_status(self, patch: Body, store: Store) -> None:
        """Send a strategic merge patch to the pod that it names. Raises ApiError, Unreachable or NotLeading."""
        meta = patch["metadata"]
        path = resources.PODS.path(meta["namespace"], meta["name"], sub="status")
        what = f"patch of the status of Pod {meta['namespace']}/{meta['name']}"
        store.put(
            resources.PODS, await self.request("PATCH", path, body=patch, content_type=STRATEGIC_MERGE, what=what)
        )

    async def label_nodes(self, changes: Mapping[str, Body], store: Store | None = None) -> None:
        """Merge labels into each named Node. A refusal does not stop the others. The first one is raised at the end."""
        refusals: list[ApiError] = []
        for node, labels in changes.items():
            path, query = resources.NODES.path(name=node), {"fieldManager": names.OPERATOR_MANAGER}
            body, what = {"metadata": {"labels": labels}}, f"patch of the labels of Node {node}"
            try:
                answer = await self.request("PATCH", path, query, body=body, content_type=MERGE, what=what)
            except NotFound:  # deleted meanwhile
                continue
            except ApiError as error:
                refusals.append(error)
                continue
            for key, value in labels.items():
                logger.info("Node %s: label %s %s", node, key, "added" if value else "removed")
            if store is not None:
                store.put(resources.NODES, answer)
        if refusals:
            raise refusals[0]

    async def _assign(self, assignment: Assignment, store: Store) -> None:
        """Write the addresses to the status of a Service. They replace those of any other writer."""
        service = assignment.service
        path = resources.SERVICES.path(service.namespace, service.name, sub="status")
        status = {"loadBalancer": {"ingress": list(assignment.ingress) or None}}
        body = {"metadata": {"uid": service.uid}, "status": status}  # refused if another Service has replaced this one
        what = f"patch of the status of Service {service.path}"
        try:
            answer = await self.request("PATCH", path, body=body, content_type=MERGE, what=what)
        except NotFound:  # deleted meanwhile
            return
        store.put(resources.SERVICES, answer)
        logger.info("Service %s: addresses: %s", service.path, ", ".join(assignment.addresses) or "none")

    async def _exists(self, name: str, uid: str) -> bool:
        """Return whether the cluster with this uid still exists."""
        path = resources.CLUSTERS.path(name=name)
        try:
            found = await self.request("GET", path, accept=METADATA_ONE, what=f"look at {name}")
        except NotFound:
            return False
        return bool(found["metadata"].get("uid") == uid)

    async def _unless_refused(self, refusals: list[ApiError], doing: Awaitable[None]) -> None:
        try:
            await doing
        except Overloaded:
            raise
        except ApiError as error:
            refusals.append(error)

    async def _apply(self, body: Body, store: Store) -> None:
        kind, meta = resources.WRITTEN[body["kind"]], body["metadata"]
        path = kind.path(meta["namespace"], meta["name"])
        query = {"fieldManager": names.OPERATOR_MANAGER, "force": "true"}
        what = f"apply of {kind.name} {meta['namespace']}/{meta['name']}"
        store.put(kind, await self.request("PATCH", path, query, body=body, content_type=APPLY, what=what))
        logger.info("%s: written", what.removeprefix("apply of "))

    async def _delete(self, ref: Ref, store: Store) -> None:
        what = f"{ref.kind.name} {ref.namespace}/{ref.name}"
        body = {"preconditions": {"uid": ref.uid}}
        path = ref.kind.path(ref.namespace, ref.name)
        try:
            answer = await self.request("DELETE", path, body=body, what=f"delete of {what}")
        except ApiError as error:
            if error.status not in (404, 409):  # deleted or replaced; the watch will show it
                raise
            return
        if answer.get("kind") == ref.kind.name:  # a finalizer keeps the object; otherwise, the answer is a Status
            store.put(ref.kind, answer)
            return
        store.drop(ref.kind, ref.namespace, ref.name, ref.uid)
        logger.info("%s: deleted", what)

    async def _apply_status(self, name: str, fields: Body | None, manager: str, store: Store) -> None:
        path = resources.CLUSTERS.path(name=name, sub="status")
        query = {"fieldManager": manager, "force": "true"}
        body = manifests.status(name, fields)
        what = f"apply of the status of {name} as {manager}"
        try:
            answer = await self.request("PATCH", path, query, body=body, content_type=APPLY, what=what)
        except NotFound:  # deleted meanwhile
            return
        store.put(resources.CLUSTERS, answer)

    async def _send_event(self, event: Body) -> bool:
        """Send an Event, unless it was sent before. Returns False if the API server does not accept Events now.

        There is one attempt each time the cluster is reconciled, as long as the Event is recent.
        """
        name, namespace = event["metadata"]["name"], event["metadata"]["namespace"]
        if name in self._sent:
            return True
        try:
            await self.request("POST", resources.EVENTS.path(namespace), body=event, what=f"Event {name}")
            about = event["regarding"]
            if about["kind"] == names.KIND:
                ClusterLogger(logger, about["name"], reason=event["reason"]).info(
                    "%s: %s", event["reason"], event["note"]
                )
            else:
                where = f"{about['kind']} {about['namespace']}/{about['name']}"
                logger.info("%s: %s: %s", where, event["reason"], event["note"], extra={"reason": event["reason"]})
        except Outage as error:
            logger.warning("%s", error)
            return False
        except ApiError as error:
            if error.status != 409:  # it exists
                logger.warning("%s", error)
        self._sent[name] = None
        if len(self._sent) > SENT_MAX:
            del self._sent[next(iter(self._sent))]
        return True

    async def request(
        self,
        method: str,
        path: str,
        query: dict[str, str] | None = None,
        *,
        what: str,
        body: Body | None = None,
        content_type: str = "application/json",
        accept: str = "application/json",
    ) -> dict[str, Any]:
        """Send a request and return the JSON of the answer. Raises ApiError, Unreachable or NotLeading."""
        if method != "GET" and not self._may_write():  # for example, after the process was paused
            raise NotLeading(f"{what}: this operator is no longer the leader")
        headers = {"Accept": accept, "Content-Type": content_type}
        sent = await self._api.param_serialize(
            method, path, query_params=list((query or {}).items()), header_params=headers, body=body,
            auth_settings=["BearerToken"],
        )  # fmt: skip
        timeout = aiohttp.ClientTimeout(total=REQUEST_S)
        try:
            answer = await self._api.call_api(*sent, _request_timeout=timeout)
            data = await answer.read()  # type: ignore[no-untyped-call]
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            if isinstance(error, aiohttp.ClientConnectorCertificateError):
                self._load_authority()
            raise Unreachable(f"{what}: {type(error).__name__}") from None
        if not 200 <= answer.status < 300:
            overloaded = answer.status == 429 or answer.status >= 500
            kind = Overloaded if overloaded else NotFound if answer.status == 404 else ApiError
            raise kind(what, answer.status, *_refusal(data))
        found: dict[str, Any] = json.loads(data)
        return found

    def _load_authority(self) -> None:
        """Read the certificate authority again, because it may have been renewed."""
        authority = self._api.configuration.ssl_ca_cert
        if authority is not None:
            with contextlib.suppress(OSError):  # the next failed request reads it again
                self._api.rest_client.ssl_context.load_verify_locations(authority)


def _refusal(data: bytes) -> tuple[str, str]:
    """Return reason and fields of an error response, without its messages, which may contain secret values."""
    try:
        status = json.loads(data)
        causes = (status.get("details") or {}).get("causes") or ()
        fields = ", ".join(sorted({c.get("field", "") for c in causes} - {""}))
        return status.get("reason") or "no reason given", fields
    except (ValueError, AttributeError):
        return "no reason given", ""
