"""The watchdog and the health probe: watches that ended, and watches that miss changes or deletions."""

import asyncio
import contextlib
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import kopf
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from kubernetes.aio import client

import virtual_time
from testbed.lan.waiting import until
from testbed.ports import reserve_port
from vyos_operator import handlers
from vyos_operator.__main__ import IDENTITY
from vyos_operator.http_server import ProcessHealth
from vyos_operator.kube import kopf_support, kube_client, resources, watch_audit
from vyos_operator.kube.cache import Cache, Version
from vyos_operator.kube.kube_client import ApiError, KubeClient, Unreachable
from vyos_operator.kube.resources import Ref, ResourceWatch
from vyos_operator.kube.watch_audit import WatchAudit
from vyos_operator.kube.workqueue import TemporaryError

NODES = ResourceWatch(resources.NODES, None)


class Lists:
    """A fake API server for the watchdog. It returns each answer once, and repeats the last one."""

    def __init__(self, *answers: dict[str, Version] | TemporaryError) -> None:
        self.answers = list(answers)

    async def versions(self, watch: ResourceWatch) -> dict[str, Version]:
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, TemporaryError):
            raise answer
        return answer


def node(name: str, version: int, uid: str = "u") -> dict[str, dict[str, str]]:
    return {"metadata": {"name": name, "uid": uid, "resourceVersion": str(version)}}


def setting(lists: Lists, *shown: dict[str, dict[str, str]]) -> tuple[WatchAudit, Cache, ProcessHealth]:
    cache = Cache()
    for body in shown:
        cache.put(resources.NODES, body)
    liveness = ProcessHealth()
    return WatchAudit(lists, cache, liveness, [NODES], every_s=60), cache, liveness  # type: ignore[arg-type]


def test_complete_watch_passes_the_audit() -> None:
    audit, _, liveness = setting(Lists({"a": ("u", "1")}), node("a", 1))
    virtual_time.run(audit.check(NODES))
    assert liveness.problems == {}


def test_watch_that_lags_briefly_passes_the_audit() -> None:
    audit, cache, liveness = setting(Lists({"a": ("u", "2"), "b": ("u", "3")}), node("a", 1))

    async def script() -> None:
        asyncio.get_running_loop().call_later(1, cache.put, resources.NODES, node("a", 2))
        asyncio.get_running_loop().call_later(1, cache.put, resources.NODES, node("b", 3))
        await audit.check(NODES)

    virtual_time.run(script())
    assert liveness.problems == {}


def test_frequently_changing_object_passes_the_audit() -> None:
    audit, cache, liveness = setting(Lists({"a": ("u", "2")}, {"a": ("u", "9")}), node("a", 1))

    async def script() -> None:
        asyncio.get_running_loop().call_later(1, cache.put, resources.NODES, node("a", 8))
        await audit.check(NODES)

    virtual_time.run(script())
    assert liveness.problems == {}


@pytest.mark.parametrize("shown", [[node("a", 1)], []], ids=["an old version", "nothing"])
def test_watch_with_missed_changes_fails_the_probe_until_it_catches_up(
    shown: list[dict[str, dict[str, str]]], caplog: pytest.LogCaptureFixture
) -> None:
    audit, cache, liveness = setting(Lists({"a": ("u", "2")}), *shown)
    virtual_time.run(audit.check(NODES))
    virtual_time.run(audit.check(NODES))
    assert len(liveness.problems) == 1
    assert len([r for r in caplog.records if r.levelname == "ERROR"]) == 1
    cache.put(resources.NODES, node("a", 2))
    virtual_time.run(audit.check(NODES))
    assert liveness.problems == {}


def test_object_with_a_missed_deletion_is_removed() -> None:
    audit, cache, liveness = setting(Lists({}), node("ghost", 1))
    virtual_time.run(audit.check(NODES))
    assert cache.versions(NODES) == {}
    assert liveness.problems == {}


def test_objects_of_several_namespaces_are_distinguished() -> None:
    services = ResourceWatch(resources.SERVICES, None)
    audit, cache, liveness = setting(Lists({"one/web": ("u", "1")}))
    for namespace in ("one", "two"):
        body = node("web", 1)
        body["metadata"]["namespace"] = namespace
        cache.put(resources.SERVICES, body)
    assert cache.versions(services) == {"one/web": ("u", "1"), "two/web": ("u", "1")}
    virtual_time.run(audit.check(services))
    assert cache.versions(services) == {"one/web": ("u", "1")}
    assert liveness.problems == {}


def test_object_created_after_the_list_is_kept() -> None:
    audit, cache, _ = setting(Lists({}, {"new": ("u", "5")}), node("new", 5))
    virtual_time.run(audit.check(NODES))
    assert cache.versions(NODES) == {"new": ("u", "5")}


def test_deleted_object_with_a_finalizer_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    """It still exists, and the watch does not show it again. Without it, the audit would fail until a restart."""
    cache = Cache()
    api = KubeClient(Mock(), cache)
    meta = {"name": "edge.node1", "namespace": "agents", "uid": "u", "resourceVersion": "1", "finalizers": ["a/b"]}
    cache.put(resources.CONFIG_MAPS, {"kind": "ConfigMap", "metadata": meta})
    leaving = {"kind": "ConfigMap", "metadata": meta | {"resourceVersion": "2", "deletionTimestamp": "2026"}}
    monkeypatch.setattr(api, "request", AsyncMock(return_value=leaving))
    virtual_time.run(api.delete(Ref(resources.CONFIG_MAPS, "agents", "edge.node1", "u")))
    assert cache.versions(ResourceWatch(resources.CONFIG_MAPS, "agents")) == {"edge.node1": ("u", "2")}


@pytest.mark.parametrize("error", [Unreachable("list of nodes: TimeoutError"), ApiError("list", 500, "InternalError")])
def test_unanswered_list_does_not_fail_the_audit(error: TemporaryError) -> None:
    audit, cache, liveness = setting(Lists(error), node("a", 1))
    virtual_time.run(audit.check(NODES))
    assert liveness.problems == {}
    assert cache.versions(NODES)
    audit, cache, liveness = setting(Lists({"a": ("u", "2")}, error), node("a", 1))
    virtual_time.run(audit.check(NODES))
    assert liveness.problems == {}


def test_audit_is_repeated_and_sooner_after_a_difference() -> None:
    audit, _, liveness = setting(Lists({"a": ("u", "1")}))
    times: list[float] = []

    async def script() -> None:
        task = asyncio.create_task(audit.run())
        while len(times) < 200:
            times.append(len(liveness.problems))
            await asyncio.sleep(1)
        task.cancel()

    virtual_time.run(script())
    assert times[:65] == [0] * 65
    assert times[66:] == [1] * 134


def test_audit_runs_soon_after_a_watch_restart() -> None:
    audit, cache, _ = setting(Lists({}), node("a", 1))

    async def script() -> None:
        task = asyncio.create_task(audit.run())
        await asyncio.sleep(30)
        audit.relisted()
        await asyncio.sleep(watch_audit.SETTLE_S + watch_audit.GRACE_S + 0.1)
        assert cache.versions(NODES) == {}
        task.cancel()

    virtual_time.run(script())


def test_no_reconcile_before_all_watches_are_complete(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    audit, cache, _ = setting(Lists(Unreachable("list of nodes: TimeoutError"), {"a": ("u", "5")}))

    async def script() -> float:
        loop = asyncio.get_running_loop()
        loop.call_later(3, cache.put, resources.NODES, node("a", 4))
        await audit.complete()
        return loop.time()

    assert 3 <= virtual_time.run(script()) < 4, (
        "an old version of the object is enough, because the watch shows later changes"
    )
    assert "list of nodes: TimeoutError" in caplog.text
    assert "all watches are complete" in caplog.text


def test_differences() -> None:
    assert not watch_audit.compare({"a": ("u", "1")}, {"a": ("u", "1")})
    difference = watch_audit.compare({"a": ("u", "2"), "b": ("u", "1")}, {"a": ("u", "1"), "c": ("u", "1")})
    assert difference == watch_audit.Difference({"a": ("u", "1"), "b": None}, {"c": ("u", "1")})
    assert watch_audit.lasting(difference, difference) == difference
    assert not watch_audit.lasting(difference, watch_audit.Difference({"a": ("u", "2")}, {"c": ("v", "1")}))


def new_authority(folder: Path, name: str) -> tuple[Path, Path]:
    """Create a self-signed certificate for 127.0.0.1. Returns it and its key."""
    certificate, key = folder / name, folder / f"{name}.key"
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", "-days", "1"]
    files = ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", str(key), "-out", str(certificate)]
    subprocess.run([*command, *files], check=True, capture_output=True)
    return certificate, key


async def test_renewed_certificate_authority_is_accepted_without_a_restart(tmp_path: Path) -> None:
    """The kubelet updates the file in the pod. Until it has, the new certificate must be rejected."""
    trusted, _ = new_authority(tmp_path, "old")
    renewed, key = new_authority(tmp_path, "new")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(renewed, key)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}")
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
    url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    api = KubeClient(kube_client.connect(client.Configuration(host=url, ssl_ca_cert=str(trusted))))
    try:
        with pytest.raises(Unreachable, match="Certificate"):
            await api.versions(NODES)
        trusted.write_bytes(trusted.read_bytes() + renewed.read_bytes())
        with pytest.raises(Unreachable, match="Certificate"):
            await api.versions(NODES)
        assert await api.versions(NODES) == {}
    finally:
        await api.close()
        server.close()


def listed(*names: str) -> list[dict[str, object]]:
    """Return resources as the discovery of an API server lists them."""
    verbs = ["list", "watch", "patch"]
    return [{"name": n, "kind": n, "singularName": n, "namespaced": False, "verbs": verbs} for n in names]


@contextlib.asynccontextmanager
async def watching(monkeypatch: pytest.MonkeyPatch, *statuses: int) -> AsyncIterator[list[int]]:
    """Let kopf watch Nodes. Each watch ends immediately, with the next status or the last one. Yields those sent."""
    extensions = {
        "name": "apiextensions.k8s.io",
        "preferredVersion": {"version": "v1"},
        "versions": [{"version": "v1"}],
    }
    answers: dict[str, object] = {
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": [extensions]},
        "/api/v1": {"resources": listed("nodes", "namespaces", "events")},
        "/apis/apiextensions.k8s.io/v1": {"resources": listed("customresourcedefinitions")},
        "/api/v1/nodes": {"metadata": {"resourceVersion": "1"}, "items": []},
    }
    watches: list[int] = []

    async def serve(request: web.Request) -> web.Response:
        if "watch" in request.query:
            watches.append(statuses[min(len(watches), len(statuses) - 1)])
            return web.Response(status=watches[-1])
        return web.json_response(answers[request.path])

    app = web.Application()
    app.router.add_get("/{path:.*}", serve)
    async with TestServer(app) as server:
        credentials = client.Configuration(host=str(server.make_url("")).rstrip("/"))
        monkeypatch.setattr(kube_client, "configuration", AsyncMock(return_value=credentials))
        registry = handlers.register(Cache(), [NODES], lambda: None)
        running = kopf.operator(registry=registry, identity=IDENTITY, clusterwide=True, standalone=True)
        task = asyncio.create_task(running)
        try:
            await until(lambda: 200 in watches or task.done())
            assert not task.done(), task.exception()
            yield watches
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


async def test_watch_survives_a_rejected_token(monkeypatch: pytest.MonkeyPatch) -> None:
    """A starting API server can reject valid tokens for some seconds."""
    monkeypatch.setattr(handlers, "LOGIN_AGAIN_S", 0.01)
    monkeypatch.setattr(kopf_support, "WATCH_S", 0.01)
    async with watching(monkeypatch, 401, 401, 200) as watches:
        assert watches[:3] == [401, 401, 200]


async def test_watches_that_end_at_once_are_not_repeated_without_a_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    async with watching(monkeypatch, 200) as watches:
        await asyncio.sleep(0.5)
        assert len(watches) == 1


async def test_probe_responses() -> None:
    liveness = ProcessHealth()
    port = reserve_port()

    def ask(path: str = "/healthz", address: str = "127.0.0.1") -> tuple[int, str]:
        try:
            with urllib.request.urlopen(f"http://{address}:{port}{path}", timeout=5) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()

    async with liveness.served("127.0.0.2", port, lambda: b""):
        assert (await asyncio.to_thread(ask, address="127.0.0.2"))[0] == 200
        with pytest.raises(urllib.error.URLError, match="refused"):
            await asyncio.to_thread(ask)
    async with liveness.served("", port, lambda: b"some_total 1\n"):
        assert (await asyncio.to_thread(ask, address="127.0.0.2"))[0] == 200
        assert await asyncio.to_thread(ask, "/metrics") == (200, "some_total 1\n")
        assert await asyncio.to_thread(ask) == (200, "ok\n")
        assert (await asyncio.to_thread(ask, "/readyz"))[0] == 503
        liveness.ready(lambda: "")
        assert await asyncio.to_thread(ask, "/readyz") == (200, "ok\n")
        liveness.set_problem("watch of nodes", "it is silent")
        assert await asyncio.to_thread(ask) == (503, "watch of nodes: it is silent\n")
        assert (await asyncio.to_thread(ask, "/readyz"))[0] == 503
        liveness.clear_problem("watch of nodes")
        assert await asyncio.to_thread(ask) == (200, "ok\n")
        assert (await asyncio.to_thread(ask, "/"))[0] == 404
    assert watch_audit.GRACE_S < 10


def test_denied_list_is_reported_until_a_list_succeeds() -> None:
    audit, _, liveness = setting(Lists(ApiError("list of nodes", 403, "Forbidden"), {}))
    virtual_time.run(audit.check(NODES))
    assert "403" in audit.denial
    assert not liveness.problems, "a restart does not help"
    virtual_time.run(audit.check(NODES))
    assert not audit.denial
