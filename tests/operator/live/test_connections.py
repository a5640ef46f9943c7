"""The operator keeps working after its connections have died silently, and after a rotation of the cluster's CA."""

from __future__ import annotations

import ssl
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed import apiserver as apiservers
from testbed.apiserver import ApiServer
from testbed.control_plane.pki import control_plane_pki
from testbed.lan.proxy import Proxy, proxy
from vyos_api.limits import AGENT_LEASE_S
from vyos_operator.kube import election

from .. import harness
from ..harness import OPERATOR_NS, Api, Make, spec, until

pytestmark = [pytest.mark.apiserver, pytest.mark.e2e_long]

LEASE = f"/apis/coordination.k8s.io/v1/namespaces/{OPERATOR_NS}/leases/{election.LEASE}"


@pytest.fixture(scope="module")
def apiserver() -> Iterator[ApiServer]:
    """Run a separate API server, because a test replaces its certificate."""
    with apiservers.apiserver() as server:
        yield server


@pytest.fixture
def network(api: Api, account: Path, make: Make, tmp_path: Path) -> Iterator[Proxy]:
    """Run an operator that has configured the cluster `edge`, and yield its path to the API server."""
    with proxy(port_of(api)) as path:
        kubeconfig = account.with_name("proxied.conf")
        kubeconfig.write_text(account.read_text().replace(api.server.url, f"https://127.0.0.1:{path.port}"))
        with harness.operator(kubeconfig, tmp_path):
            make("edge")
            api.says("edge", "Accepted", "True", "Accepted")
            yield path


def port_of(api: Api) -> int:
    return int(api.server.url.rpartition(":")[2])


def assert_new_cluster_is_configured(api: Api, make: Make) -> None:
    """Only a watch shows a new cluster. It must work again before the agents' Leases would seem to have expired."""
    make("new", spec(address="192.168.0.124/24/eth0"))
    until(lambda: api.config_map("new", "node1"), "the new cluster's ConfigMap", AGENT_LEASE_S)


def test_idle_watches_keep_their_connections(network: Proxy) -> None:
    before = network.accepted
    time.sleep(20)  # longer than TCP keepalive takes to end a dead connection
    assert network.accepted <= before + 1  # one may be for a concurrent request


def test_watches_notice_dead_connections(api: Api, make: Make, network: Proxy) -> None:
    """One of several API servers loses power. New connections reach another one."""
    network.blackhole()
    assert_new_cluster_is_configured(api, make)


def test_watches_and_leader_election_follow_a_rotated_ca(api: Api, make: Make, network: Proxy, tmp_path: Path) -> None:
    """As in Kubernetes' procedure, the CA bundle first gets the new CA, and the API server then a new certificate."""
    server = api.server
    new = control_plane_pki(tmp_path / "pki", names=("IP:127.0.0.1",), url=server.url)
    server.ca_file.write_text(server.ca_file.read_text() + new.crt("ca").read_text())
    server.tls.load_verify_locations(server.ca_file)
    for file in (new.key("apiserver"), new.crt("apiserver")):
        server.ca_file.with_name(file.name).write_bytes(file.read_bytes())
    address = ("127.0.0.1", port_of(api))
    until(lambda: ssl.get_server_certificate(address) == new.crt("apiserver").read_text(), "the new certificate", 90)

    network.cut()
    network.mend()
    assert_new_cluster_is_configured(api, make)
    before = api.request("GET", LEASE)["spec"]["renewTime"]
    until(lambda: api.request("GET", LEASE)["spec"]["renewTime"] != before, "a renewal of the leader's Lease")
