"""The API server rejects the token for the next page of a list, as it does after some minutes."""

from __future__ import annotations

import asyncio
import threading

import kopf
import pytest
from aiohttp import test_utils, web
from kubernetes.aio import client

from vyos_operator import handlers
from vyos_operator.kube import kube_client, resources
from vyos_operator.kube.cache import Cache
from vyos_operator.kube.resources import ResourceWatch

RESOURCES = [
    {"name": plural, "singularName": "", "kind": kind, "namespaced": False, "verbs": ["list", "watch"]}
    for plural, kind in (("nodes", "Node"), ("namespaces", "Namespace"))  # kopf waits until it knows the latter
]
DISCOVERY = {"/api": {"versions": ["v1"]}, "/apis": {"groups": []}, "/api/v1": {"resources": RESOURCES}}
EXPIRED = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "Expired", "code": 410}


def page(node: str, token: str) -> web.Response:
    item = {"metadata": {"name": node, "uid": node, "resourceVersion": "1"}}
    metadata = {"resourceVersion": "1", "continue": token}
    return web.json_response({"kind": "NodeList", "apiVersion": "v1", "metadata": metadata, "items": [item]})


@pytest.mark.parametrize("expirations", [0, 2])
async def test_operator_lists_again_only_if_the_token_has_expired(
    expirations: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    lists = 0
    stop = threading.Event()

    async def respond(request: web.Request) -> web.Response:
        nonlocal lists
        if request.path != "/api/v1/nodes":
            return web.json_response(DISCOVERY.get(request.path, {}))
        if "watch" in request.query:
            return web.Response()
        if "continue" not in request.query:
            lists += 1
            return page("first", "token")
        return web.json_response(EXPIRED, status=410) if lists <= expirations else page("last", "")

    def stop_when_complete(*_: object) -> None:
        if len(nodes.rows) == 2:
            stop.set()

    async def configuration() -> client.Configuration:
        return client.Configuration(host=str(server.make_url("")))

    monkeypatch.setattr(kube_client, "configuration", configuration)
    cache = Cache()
    watch = ResourceWatch(resources.NODES)
    nodes = cache.table(watch, lambda body: body["metadata"]["name"], stop_when_complete)
    application = web.Application()
    application.router.add_get("/{path:.*}", respond)
    async with test_utils.TestServer(application) as server:
        registry = handlers.register(cache, [watch], lambda: None)
        operator = kopf.operator(registry=registry, clusterwide=True, standalone=True, stop_flag=stop)
        deadline = asyncio.get_running_loop().call_later(20, stop.set)
        try:
            # In this thread, kopf would take over the signals, and cancel the server's tasks.
            await asyncio.to_thread(asyncio.run, operator)
        finally:
            deadline.cancel()
            stop.set()
    assert (set(nodes.rows.values()), lists) == ({"first", "last"}, expirations + 1)
