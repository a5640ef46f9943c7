"""Fixtures: the chart's objects on the API server, two agents, and a stand-in for the operator."""

import asyncio
import contextlib
import os
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from chart import helm
from chart.helm import AGENT_NAMESPACE
from kube_sync.live import Agent, Operator
from testbed.apiserver import ApiServer
from testbed.fake_daemon import Daemon
from testbed.lan.proxy import Proxy
from testbed.ports import reserve_port


@pytest.fixture(scope="module")
def agents(apiserver: ApiServer) -> Iterator[dict[str, Path]]:
    """Return a kubeconfig for each node's agent."""
    with helm.agents(apiserver, "node1", "node2") as kubeconfigs:
        yield kubeconfigs


@pytest.fixture
def operator(apiserver: ApiServer, agents: dict[str, Path]) -> Any:
    made = Operator(apiserver)
    made.delete()
    stop = threading.Event()
    sealing = threading.Thread(target=made.seal, args=(stop,))
    sealing.start()
    yield made
    stop.set()
    sealing.join()
    made.delete()


@pytest.fixture
def node(
    apiserver: ApiServer, agents: dict[str, Path], tmp_path: Path
) -> Callable[..., contextlib.AbstractAsyncContextManager[Agent]]:
    @contextlib.asynccontextmanager
    async def start(
        name: str = "node1", *, reachable: bool = True, relist_s: int = 60, way_port: int = 0
    ) -> AsyncIterator[Agent]:
        folder = tmp_path / name
        folder.mkdir(exist_ok=True)
        upstream = way_port or urlsplit(apiserver.url).port
        assert upstream is not None
        way = Proxy(("127.0.0.1", upstream))
        kubeconfig = agents[name].with_name(f"proxied-{name}.conf")
        kubeconfig.write_text(agents[name].read_text().replace(apiserver.url, f"https://127.0.0.1:{way.port}"))
        daemon = Daemon(folder / "control.sock", name)
        environ = {
            "PATH": os.environ["PATH"],
            "KUBECONFIG": str(kubeconfig),
            "NODE_NAME": name,
            "AGENT_NAMESPACE": AGENT_NAMESPACE,
            "CONTROL_SOCKET": str(daemon.path),
            "HEALTH_PORT": str(reserve_port()),
            "RELIST_SECONDS": str(relist_s),
            "LOG_LEVEL": "DEBUG",
        }
        with contextlib.closing(way), await asyncio.to_thread(open, folder / "log", "wb") as log:
            async with daemon.life():
                if not reachable:
                    way.cut()
                process = await asyncio.create_subprocess_exec(
                    sys.executable, "-m", "vyos_agent.kube_sync", env=environ, stdout=log, stderr=log
                )
                try:
                    yield Agent(daemon, process, way, folder / "log")
                finally:
                    if process.returncode is None:
                        process.kill()
                    await process.wait()
        text = (folder / "log").read_text()
        assert "BwcHBwcH" not in text  # the key in Base64
        assert "Traceback" not in text

    return start
