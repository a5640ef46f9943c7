"""SIGTERM while kopf starts, without a real API server."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from vyos_api import names

from .. import harness

STOP_S = 5
"""kopf waits this long for requests in progress if it is stopped by its flag and not cancelled."""


class Slow(BaseHTTPRequestHandler):
    """An API server that serves VyosClusters, but does not answer kopf's search for API groups."""

    searched, ended = threading.Event(), threading.Event()

    def do_GET(self) -> None:
        if self.path == "/apis":
            self.searched.set()
            self.ended.wait()
            return
        resources = [{"name": names.PLURAL}, {"name": f"{names.PLURAL}/status"}]
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"resources": resources, "versions": [], "items": []}).encode())


@pytest.fixture
def kubeconfig(tmp_path: Path) -> Iterator[Path]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Slow) as server:
        threading.Thread(target=server.serve_forever).start()
        config = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
            "users": [{"name": "u", "user": {}}],
        }
        path = tmp_path / "kubeconfig"
        path.write_text(json.dumps(config))
        yield path
        Slow.ended.set()
        server.shutdown()


def test_stop_does_not_wait_for_requests(kubeconfig: Path, tmp_path: Path) -> None:
    with harness.operator(kubeconfig, tmp_path) as operator:
        assert Slow.searched.wait(60)
        assert operator.stop() < STOP_S
        assert operator.logged("stopped")
