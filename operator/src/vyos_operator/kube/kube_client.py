"""The operator's client for the API server: login, lists and writes. kopf watches with the same credentials.

The chart's templates/operator-rbac.yaml grants the permissions. Server-side apply needs both `create` and `patch`.
`helm test` and the last step of `helm uninstall` also use this client, each with its own ServiceAccount.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import logging
import os
import re
import socket
import ssl
import time
from collections.abc import Callable, Iterable
from http import HTTPStatus
from typing import Any

import aiohttp
from kubernetes.aio import client, config

from vyos_api import names
from vyos_api.runtime.log_format import ClusterLogger
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Cache, Version, version
from vyos_operator.kube.resources import Body, Ref, ResourceKind, ResourceWatch
from vyos_operator.kube.sent_events import SentEvents
from vyos_operator.kube.workqueue import Outage, TemporaryError

logger = logging.getLogger(__name__)

APPLY = "application/apply-patch+yaml; charset=utf-8"
"""With the charset, the library sends the body as it is, and does not encode it as JSON (see `_as_yaml`)."""
MERGE = "application/merge-patch+json"
STRATEGIC_MERGE = "application/strategic-merge-patch+json"
METADATA_ONLY = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
METADATA_ONE = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
REQUEST_S = 15
"""Timeout of a request. An apply takes about 0.5 s on a busy API server."""
LIST_PAGE = 500
"""Objects in a page of a list; the default of client-go."""
QUOTED_MAX = 1_024
"""How many characters of the API server's message an error repeats."""
_ENCODED = re.compile(r"[A-Za-z0-9+/]{40,}=*")
"""Base64 that is long enough for a heartbeat key. An admission webhook may repeat the object that it denies."""
OWN_EVENTS = ResourceWatch(
    dataclasses.replace(resources.EVENTS, field_selector=f"reportingController={resources.EVENT_REPORTER}"),
    resources.EVENT_NAMESPACE,
)
"""The Events of VyosClusters. Those of Services are hourly reminders, which a new leader may repeat."""


class ApiError(TemporaryError):
    """An API error response. The message names the object, and has no secret."""

    def __init__(self, what: str, status: int, reason: str, details: str = "") -> None:
        message = f"{what}: {status} {reason}"
        super().__init__(f"{message} ({details})" if details else message)
        self.status = status

    @property
    def denial(self) -> str:
        """The message, unless the error is a conflict with another write, which the next attempt resolves."""
        return "" if self.status == HTTPStatus.CONFLICT else str(self)


class NotFound(ApiError):
    """Status 404 that names an object: it does not exist."""


class Overloaded(ApiError, Outage):
    """Status 429 or 5xx: the API server cannot handle the request now."""


class NotServed(Overloaded):
    """Status 404 that names no object. It comes from a proxy, or the resource's CRD is missing."""


class Unreachable(Outage):
    """The API server does not respond."""


class NotLeading(TemporaryError):
    """Another operator may be the leader, so this one must not write."""


async def configuration() -> client.Configuration:
    """Load the pod's ServiceAccount, or the kubeconfig outside a pod. Raises kubernetes.aio.config.ConfigException."""
    credentials = client.Configuration(client_session_kwargs={"trust_env": False})
    if os.environ.get("KUBERNETES_SERVICE_HOST"):
        config.load_incluster_config(client_configuration=credentials)  # type: ignore[no-untyped-call]
    else:
        await config.load_kube_config(client_configuration=credentials, persist_config=False)  # type: ignore[no-untyped-call]
    return credentials


def connect(credentials: client.Configuration) -> client.ApiClient:
    """Return a client whose requests follow a rotation of the CA, including those of the leader election."""
    api = client.ApiClient(credentials)
    api.configuration.trace_configs = [follow_ca_rotation(api.rest_client.ssl_context, credentials.ssl_ca_cert)]
    return api


def follow_ca_rotation(tls: ssl.SSLContext, ca_file: str | None) -> aiohttp.TraceConfig:
    """Return a hook for a session, which loads `ca_file` into `tls` again when a certificate fails verification.

    When the cluster's CA is rotated, the kubelet updates that file in the pod. The next request then succeeds.
    """

    async def reload(session: Any, context: Any, request: aiohttp.TraceRequestExceptionParams) -> None:
        if ca_file and isinstance(request.exception, aiohttp.ClientConnectorCertificateError):
            with contextlib.suppress(OSError):  # the next failed request reads it again
                tls.load_verify_locations(ca_file)

    hooks = aiohttp.TraceConfig()
    hooks.on_request_exception.append(reload)
    return hooks


def why_unreachable(error: Exception, api: client.ApiClient) -> str:
    """Describe a request that got no response, and what to check. The error's own text may quote the headers."""
    if isinstance(error, aiohttp.ClientSSLError):
        advice = "check that its certificate is valid for this address (chart value operator.apiServer), and the clock"
    elif isinstance(error, aiohttp.ClientConnectorError) and isinstance(error.os_error, socket.gaierror):
        advice = "check this name (chart value operator.apiServer), and that a NetworkPolicy does not block DNS"
    else:
        advice = (
            "check that it runs, that no NetworkPolicy or firewall blocks this pod's egress to its endpoints, "
            "and kube-proxy on this node or the chart value operator.apiServer"
        )
    return f"{type(error).__name__}: cannot reach the API server at {api.configuration.host}: {advice}"


class KubeClient:
    """The requests that the operator sends to the API server."""

    def __init__(
        self, api: client.ApiClient, cache: Cache | None = None, may_write: Callable[[], bool] = lambda: True
    ) -> None:
        """Wrap a connection. Writes put their results into `cache`, and raise NotLeading unless `may_write()`."""
        self._cache = cache or Cache()
        self._api = api
        self._may_write = may_write
        self._sent = SentEvents(self._own_event_names)

    async def close(self) -> None:
        """Close the connections."""
        await self._api.close()  # type: ignore[no-untyped-call]

    async def serves_clusters(self) -> bool:
        """Return whether the API server serves VyosClusters."""
        try:
            discovery = await self.request("GET", f"/apis/{resources.CLUSTERS.api}", what="discovery")
        except NotServed:
            return False
        return {names.PLURAL, f"{names.PLURAL}/status"} <= {r.get("name") for r in discovery.get("resources") or ()}

    async def read(self, kind: ResourceKind, namespace: str, name: str) -> dict[str, Any]:
        """Read an object. Raises ApiError or Unreachable."""
        return await self.request("GET", kind.path(namespace, name), what=f"{kind.name} {namespace}/{name}")

    async def versions(self, watch: ResourceWatch) -> dict[str, Version]:
        """List the versions of the objects of a watch, by name. Only metadata is requested."""
        versions: dict[str, Version] = {}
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
                versions[watch.name(meta.get("namespace"), meta["name"])] = version(item)
            continue_token = (page.get("metadata") or {}).get("continue")
            if not continue_token:
                return versions
            query["continue"] = continue_token

    async def patch(self, kind: ResourceKind, patch: Body, *, sub: str = "", content_type: str = MERGE) -> None:
        """Patch the object that `patch` names, and cache the result. Raises ApiError, Unreachable or NotLeading."""
        namespace = patch["metadata"].get("namespace")
        name = patch["metadata"]["name"]
        path = kind.path(namespace, name, sub)
        query = {"fieldManager": names.OPERATOR_MANAGER}
        what = f"patch of {kind.name} {'/'.join(filter(None, (namespace, name, sub)))}"
        response = await self.request("PATCH", path, query, body=patch, content_type=content_type, what=what)
        self._cache.put(kind, response)

    async def cluster_exists(self, name: str, uid: str) -> bool:
        """Return whether the cluster with this uid still exists."""
        path = resources.CLUSTERS.path(name=name)
        try:
            cluster = await self.request("GET", path, accept=METADATA_ONE, what=f"read of VyosCluster {name}")
        except NotFound:
            return False
        return bool(cluster["metadata"].get("uid") == uid)

    async def apply(self, body: Body) -> None:
        """Create or update an object with server-side apply, and cache the result."""
        kind = resources.WRITTEN[body["kind"]]
        meta = body["metadata"]
        path = kind.path(meta["namespace"], meta["name"])
        query = {"fieldManager": names.OPERATOR_MANAGER, "force": "true"}
        what = f"{kind.name} {meta['namespace']}/{meta['name']}"
        response = await self.request("PATCH", path, query, body=body, content_type=APPLY, what=f"apply of {what}")
        self._cache.put(kind, response)
        logger.info("%s: written", what)

    async def delete(self, ref: Ref) -> None:
        """Delete an object, and update the cache."""
        what = f"{ref.kind.name} {ref.namespace}/{ref.name}"
        body = {"preconditions": {"uid": ref.uid}}
        path = ref.kind.path(ref.namespace, ref.name)
        try:
            response = await self.request("DELETE", path, body=body, what=f"delete of {what}")
        except ApiError as error:
            if isinstance(error, NotFound) or error.status == HTTPStatus.CONFLICT:
                return  # deleted or replaced; the watch will show it
            raise
        if response.get("kind") == ref.kind.name:  # a finalizer keeps the object; otherwise, the response is a Status
            self._cache.put(ref.kind, response)
            return
        self._cache.drop(ref.kind, ref.namespace, ref.name, ref.uid)
        logger.info("%s: deleted", what)

    async def apply_status(self, name: str, fields: Body | None, manager: str) -> None:
        """Apply a cluster's status as a field manager. If `fields` is None, remove all fields of that manager."""
        path = resources.CLUSTERS.path(name=name, sub="status")
        query = {"fieldManager": manager, "force": "true"}
        body: dict[str, Any] = {**resources.CLUSTERS.type_meta, "metadata": {"name": name}}
        if fields is not None:
            body["status"] = fields
        what = f"apply of the status of {name} as {manager}"
        try:
            response = await self.request("PATCH", path, query, body=body, content_type=APPLY, what=what)
        except NotFound:  # deleted meanwhile
            return
        self._cache.put(resources.CLUSTERS, response)

    def begin_leading(self) -> None:
        """Note that another operator may have sent Events."""
        self._sent.mark_incomplete()

    async def send_events(self, events: Iterable[Body]) -> None:
        """Create the Events that were not sent before. An outage leaves the rest to the next reconciliation.

        `kubectl describe` and `kubectl get` show these Events in the order of their names. So the time is inserted
        before the digest that ends each name.
        """
        for event in events:
            subject, _, digest = event["metadata"]["name"].rpartition(".")
            namespace = event["metadata"]["namespace"]
            try:
                if await self._sent.contains(digest):
                    continue
                name = f"{subject}.{time.time_ns():016x}.{digest}"
                body = {**event, "metadata": {**event["metadata"], "name": name}}
                await self.request("POST", resources.EVENTS.path(namespace), body=body, what=f"Event {name}")
                _log_event(event["regarding"], event["reason"], event["note"])
            except Outage as error:
                logger.warning("%s", error)
                self._sent.mark_incomplete()  # the Event may have been created, and only the response lost
                return
            except ApiError as error:
                logger.warning("%s", error)
            self._sent.add(digest)

    async def _own_event_names(self) -> Iterable[str]:
        """List the Events that any operator has created; none if the API server denies that. Raises Outage."""
        try:
            return await self.versions(OWN_EVENTS)
        except Outage:
            raise
        except ApiError as error:
            logger.warning("recent Events may be repeated: %s", error)
            return ()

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
        """Send a request and return the decoded response. Raises ApiError, Unreachable or NotLeading.

        `what` describes the request in error messages.
        """
        if method != "GET" and not self._may_write():  # for example, after the process was paused
            raise NotLeading(f"{what}: this operator is no longer the leader")
        headers = {"Accept": accept, "Content-Type": content_type}
        serialized = await self._api.param_serialize(
            method, path, query_params=list((query or {}).items()), header_params=headers,
            body=_as_yaml(body) if content_type == APPLY else body, auth_settings=["BearerToken"],
        )  # fmt: skip
        timeout = aiohttp.ClientTimeout(total=REQUEST_S)
        try:
            response = await self._api.call_api(*serialized, _request_timeout=timeout)
            data = await response.read()  # type: ignore[no-untyped-call]
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise Unreachable(f"{what}: {why_unreachable(error, self._api)}") from None
        if not 200 <= response.status < 300:
            # A message about a VyosCluster may repeat its preSharedSecret.value.
            raise _api_error(what, response.status, data, may_quote=f"/{names.PLURAL}/" not in path)
        decoded: dict[str, Any] = json.loads(data)
        return decoded


def _as_yaml(body: Body | None) -> str:
    """Encode a body as JSON that is also valid YAML, whatever texts an agent or a user has put into it.

    YAML needs control characters escaped, but rejects the surrogate pairs with which JSON escapes an emoji.
    """
    text = json.dumps(body, ensure_ascii=False)
    return re.sub(r"[\x7f-\uffff]", lambda character: f"\\u{ord(character[0]):04x}", text)


def _log_event(regarding: Body, reason: str, note: str) -> None:
    if regarding["kind"] == names.KIND:
        ClusterLogger(logger, regarding["name"], reason=reason).info("%s: %s", reason, note)
    else:
        subject = f"{regarding['kind']} {regarding['namespace']}/{regarding['name']}"
        logger.info("%s: %s: %s", subject, reason, note, extra={"reason": reason})


def _api_error(what: str, status: int, data: bytes, *, may_quote: bool) -> ApiError:
    """Return the exception for an error response. Its message is quoted only with `may_quote`, and without keys."""
    try:
        response = json.loads(data)
        causes = (response.get("details") or {}).get("causes") or ()
        fields = ", ".join(sorted({cause.get("field", "") for cause in causes} - {""}))
        names_object = bool((response.get("details") or {}).get("name"))
        reason = response.get("reason")
        message = str(response.get("message") or "")
    except (ValueError, AttributeError):
        names_object = False
        reason = None
        message = ""
        fields = ""
    kind = ApiError
    if status == HTTPStatus.NOT_FOUND:
        kind = NotFound if names_object else NotServed
    if status == HTTPStatus.TOO_MANY_REQUESTS or status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        kind = Overloaded
    details = _ENCODED.sub("...", message)[:QUOTED_MAX] if may_quote else ""
    return kind(what, status, reason or "no reason given", details or fields)
