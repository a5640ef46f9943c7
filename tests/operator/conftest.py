"""Fixtures: an API server with the CRD and the operator's permissions, and an operator for each module."""

import contextlib
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

import pytest
import yaml

from testbed.apiserver import ApiServer

from . import harness
from .harness import Agents, Api, Json, Operator, Refused

ROOT = Path(__file__).parents[2]
MESSAGES = Path(__file__).with_name("messages.yaml")


@pytest.fixture(scope="session")
def recorded_messages(pytestconfig: pytest.Config) -> Iterator[dict[str, list[str]]]:
    by_test = yaml.safe_load(MESSAGES.read_text())
    yield by_test
    if pytestconfig.getoption("--rewrite-transcripts"):
        MESSAGES.write_text(yaml.safe_dump(by_test, width=10_000))


@pytest.fixture
def golden(request: pytest.FixtureRequest, recorded_messages: dict[str, list[str]]) -> Iterator[Callable[..., None]]:
    """Return a function that collects messages. After the test, they must equal its entry in messages.yaml."""
    messages: list[str] = []
    yield lambda *texts: messages.extend(texts)
    if request.config.getoption("--rewrite-transcripts"):
        recorded_messages[request.node.name] = messages
    assert messages == recorded_messages.get(request.node.name), "if intended, run with -n 0 --rewrite-transcripts"


@pytest.fixture(scope="module")
def api(apiserver: ApiServer) -> Api:
    """Return the API server with everything that the operator needs. Other modules may have deleted a part of it."""
    apiserver.kubectl("apply", "-f", str(ROOT / "crds/vyosclusters.cluster.vyos.io.yaml"))
    admin = Api(apiserver)
    harness.until(lambda: admin.get(harness.CLUSTERS), "VyosClusters to be served")
    apiserver.kubectl("apply", "-f", "-", stdin=harness.RBAC)
    for node in harness.NODES:
        admin.apply(f"/api/v1/nodes/{node}", {"apiVersion": "v1", "kind": "Node", "metadata": {"name": node}})
        admin.agent(node)
    admin.psk("psk", secret=harness.SECRET)
    return admin


@pytest.fixture(scope="module")
def account(api: Api) -> Path:
    """Return a kubeconfig with a token of the operator's ServiceAccount, and no other credentials."""
    token = api.server.kubectl("create", "token", harness.ACCOUNT, "-n", harness.OPERATOR_NS).strip()
    return api.server.kubeconfig_with_token(token)


@pytest.fixture
def run_operator(account: Path, tmp_path: Path) -> Callable[..., AbstractContextManager[Operator]]:
    """Return a function that starts an operator for one test."""
    return lambda **environment: harness.operator(account, tmp_path, **environment)


@pytest.fixture(scope="module")
def running(account: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    """Run an operator for all tests of a module."""
    with harness.operator(account, tmp_path_factory.mktemp("operator")) as operator:
        yield operator


@pytest.fixture
def make(api: Api) -> Iterator[Callable[..., Agents]]:
    """Return a function that creates a VyosCluster. After the test, the clusters and their children are deleted."""
    made: list[str] = []

    def create(name: str, spec: Json | None = None) -> Agents:
        made.append(name)
        api.apply(f"{harness.CLUSTERS}/{name}", harness.cluster(name, spec or harness.spec()))
        return Agents(api, name)

    yield create
    for name in made:
        with contextlib.suppress(Refused):
            api.request("DELETE", f"{harness.CLUSTERS}/{name}")
        api.collect(name)


def settled(api: Api, quiet_s: float = 1.5) -> dict[str, str]:
    """Wait until nothing has been written for some time, and return the resource versions of all objects."""
    before, since = api.versions(), time.monotonic()
    while time.monotonic() - since < quiet_s:
        time.sleep(0.2)
        now = api.versions()
        if now != before:
            before, since = now, time.monotonic()
    return before
