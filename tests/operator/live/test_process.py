"""The operator's process: start, idle operation, restart, outages, a silent watch, and stop."""

import itertools
import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

import pytest

from testbed.apiserver import ApiServer
from testbed.apiserver import apiserver as run_apiserver
from testbed.instruments.refusing import NO_ANSWER, refusing
from testbed.lan.proxy import Proxy, proxy
from testbed.ports import reserve_port
from vyos_operator.__main__ import POLL_S
from vyos_operator.controllers.cluster.plan import REPORT_GRACE_S

from .. import harness
from ..conftest import ROOT, settled
from ..harness import Agents, Api, Make, Operator, ago, spec, until

pytestmark = pytest.mark.apiserver
Run = Callable[..., AbstractContextManager[Operator]]

WRITES = ("APPLY", "PATCH", "POST", "PUT", "DELETE")


def writes(api: Api) -> dict[str, int]:
    """Return the number of write requests for the operator's objects, from all clients, that the API server counts."""
    metrics = api.server.request("GET", "/metrics").decode()
    counts = {}
    for line in metrics.splitlines():
        if line.startswith("apiserver_request_total{") and any(f'verb="{verb}"' in line for verb in WRITES):
            resource = re.search(r',resource="([a-z]+)"', line)
            if resource and resource[1] in ("vyosclusters", "configmaps", "secrets", "events"):
                counts[line.rsplit(" ", 1)[0]] = int(float(line.rsplit(" ", 1)[1]))
    return counts


def create_working_cluster(api: Api, make: Make) -> Agents:
    """Create a cluster whose members report, and which has an owner."""
    agents = make("edge")
    agents.owns("node1", "cluster", 1, "FirstClaim")
    agents.rests("node1", "node2")
    api.says("edge", "Available", "True", "Available")
    api.says("edge", "Programmed", "True", "Programmed")
    return agents


def test_idle_operator_sends_no_writes(api: Api, run_operator: Run, make: Make) -> None:
    with run_operator(RESYNC_SECONDS="1", AUDIT_SECONDS="1") as operator:
        create_working_cluster(api, make)
        wanted = {"secretKeyRef": {"name": "missing", "key": "psk"}}
        make("refused", spec(preSharedSecret=wanted, address="192.168.0.9/24/eth0"))
        api.says("refused", "Accepted", "False", "SecretNotFound")
        versions, count = settled(api), writes(api)
        time.sleep(5)
        assert writes(api) == count
        assert api.versions() == versions
        assert operator.health() == (200, "ok\n")
        assert 'vyos_cluster_operator_clusters{condition="Accepted",status="True"}' in operator.metrics()
        assert not operator.logged("ERROR")
        assert not operator.logged("Traceback")
        assert operator.logged("all watches are complete")


@pytest.mark.threat("OPERATOR-12")
def test_restart_writes_nothing_and_repeats_no_event(api: Api, run_operator: Run, make: Make) -> None:
    with run_operator() as operator:
        agents = create_working_cluster(api, make)
        # The status may change REPORT_GRACE_S after a move. That time is over, so the restart's speed has no effect.
        agents.owns("node2", "cluster", 2, "PeerDead", since=ago(REPORT_GRACE_S))
        agents.says("node1", 1, {"cluster": ("Standby", "node2")})
        agents.says("node2", 1, {"cluster": ("Owner", "node2")})
        until(lambda: any(e["reason"] == "PeerDead" for e in api.events("edge")), "the Event")
        until(lambda: api.cluster("edge")["status"]["owners"] == "cluster=node2", "the new owner")
        api.says("edge", "Available", "True", "Available")
        before = settled(api)
        operator.stop()
        assert operator.logged("stopped")
    with run_operator() as operator:
        operator.wait_for_reconciliation()
        assert settled(api) == before
        # ... and it works: it sees new changes, and makes up for missed ones
        agents.owns("node1", "cluster", 3, "Failback")
        until(lambda: any(e["reason"] == "Failback" for e in api.events("edge")), "the next Event")
        operator.process.kill()
        operator.process.wait()
    agents.owns("node2", "cluster", 4, "PeerLeft")
    agents.owns("node1", "cluster", 5, "Failback", since=ago(3600))
    agents.rests("node1", "node2")
    with run_operator() as operator:
        operator.wait_for_reconciliation()
        until(lambda: api.cluster("edge")["status"]["owners"] == "cluster=node1", "the status to catch up")
        settled(api)
    notes = [e["note"] for e in api.events("edge") if "epoch 5" in e["note"]]
    assert notes == [], "a move of an hour ago must not cause an Event"


@pytest.mark.e2e_long
def test_key_rotation_continues_after_the_operator_is_killed(api: Api, run_operator: Run, make: Make) -> None:
    """Kill the operator after each step of a key change. One member confirms the step while it is down."""
    steps = (({1: "send", 2: "accept"}, (1, (1, 2))), ({1: "accept", 2: "send"}, (2, (1, 2))), ({2: "send"}, (2, (2,))))

    def wait_for_step_and_kill(operator: Operator, numbers: dict[int, str]) -> None:
        until(lambda: api.key_numbers("edge") == numbers, f"the keys {numbers}")
        operator.process.kill()
        operator.process.wait()

    def wait_for_start(operator: Operator) -> None:
        operator.wait_for_reconciliation()
        settled(api)

    api.psk("turning", psk="turning-one")
    agents = make("edge", spec(preSharedSecret={"secretKeyRef": {"name": "turning", "key": "psk"}}))
    agents.owns("node1", "cluster", 1, "FirstClaim")
    agents.rests("node1", "node2")
    with run_operator() as operator:
        api.says("edge", "Programmed", "True", "Programmed")
        api.psk("turning", psk="turning-two")
        wait_for_step_and_kill(operator, steps[0][0])
    for (numbers, answer), (following, _) in itertools.pairwise(steps):
        agents.keys = answer
        agents.rests("node1")
        with run_operator() as operator:
            wait_for_start(operator)
            assert api.key_numbers("edge") == numbers, "node2 has not confirmed the step yet"
            agents.rests("node2")
            wait_for_step_and_kill(operator, following)
    agents.keys = steps[-1][1]
    agents.rests("node1", "node2")
    with run_operator() as operator:
        wait_for_start(operator)  # the condition may be true already
        api.says("edge", "Programmed", "True", "Programmed")
        assert api.key_numbers("edge") == {2: "send"}


def test_edits_and_deletions_during_downtime_are_applied_after_restart(api: Api, run_operator: Run, make: Make) -> None:
    with run_operator():
        create_working_cluster(api, make)
        make("other", spec(address="192.168.0.9/24/eth0"))
        until(lambda: api.config_map("other", "node2"), "the other cluster")
    make("edge", spec(address="192.168.0.124/24/eth0"))
    api.request("DELETE", f"{harness.CLUSTERS}/other")
    api.collect("other")
    with run_operator():
        until(lambda: api.config("edge", "node2")["generation"] == 2, "the edit to arrive")
        settled(api)
        assert api.config_map("other", "node1") is None


@pytest.fixture
def between(api: Api, account: Path, tmp_path: Path) -> Iterator[tuple[Proxy, Path]]:
    """Start a proxy to the API server, and return it with the operator's kubeconfig for it."""
    port = int(api.server.url.rpartition(":")[2])
    with proxy(port) as link:
        through = account.with_name("proxied.conf")
        through.write_text(account.read_text().replace(f":{port}", f":{link.port}"))
        yield link, through


def test_silent_watch_fails_the_liveness_probe(
    api: Api, between: tuple[Proxy, Path], make: Make, tmp_path: Path
) -> None:
    link, kubeconfig = between
    with harness.operator(kubeconfig, tmp_path, AUDIT_SECONDS="1") as operator:
        make("edge")
        # This is the last write of the status. The reply to a later one would show the operator the edit.
        api.says("edge", "Degraded", "True", "MemberDown")
        link.freeze()
        time.sleep(1)
        assert operator.health()[0] == 200, "a silent watch is no fault while nothing changes"
        make("edge", spec(address="192.168.0.124/24/eth0"))
        until(lambda: operator.health()[0] == 503, "the probe to fail", 40)
        assert "vyosclusters" in operator.health()[1]
        link.thaw()
        until(lambda: operator.health()[0] == 200, "the probe to succeed again", 40)
        until(lambda: api.config("edge", "node1")["generation"] == 2, "the edit to be carried out")


@pytest.mark.e2e_long
def test_operator_waits_for_an_unavailable_api_server(
    api: Api, between: tuple[Proxy, Path], make: Make, tmp_path: Path
) -> None:
    link, kubeconfig = between
    with harness.operator(kubeconfig, tmp_path, AUDIT_SECONDS="1") as operator:
        make("edge")
        api.says("edge", "Accepted", "True", "Accepted")
        link.cut()
        make("edge", spec(address="192.168.0.124/24/eth0"))
        make("second", spec(address="192.168.0.9/24/eth0"))
        time.sleep(8)
        assert operator.health()[0] == 200
        link.mend()
        until(lambda: api.config("edge", "node1")["generation"] == 2, "the edit to be carried out")
        until(lambda: api.config_map("second", "node1"), "the new cluster to be carried out")
        assert operator.health()[0] == 200


@pytest.mark.e2e_long
@pytest.mark.parametrize(("status", "cause"), [(NO_ANSWER, "NetworkPolicy"), (401, "401"), (403, "403"), (500, "500")])
def test_retries_do_not_bury_the_cause_of_an_outage(
    api: Api, account: Path, tmp_path: Path, status: int, cause: str
) -> None:
    with (
        refusing(api.server) as way,
        harness.operator(way.kubeconfig(account), tmp_path, AUDIT_SECONDS="1") as operator,
    ):
        until(lambda: operator.logged("this operator is the leader"), "the operator to lead")
        healthy_lines = len(operator.log.read_text().splitlines())
        way.refuse(status)
        until(lambda: len(way.refused) > 150, "many retries", 60)
        lines = operator.log.read_text().splitlines()[healthy_lines:]
        assert operator.process.poll() is None
        assert len(lines) <= 30
        assert any(cause in line and "vyos_operator" in line for line in lines[-20:])


def test_cluster_deleted_during_an_outage_frees_its_addresses(
    api: Api, between: tuple[Proxy, Path], make: Make, tmp_path: Path
) -> None:
    """A cluster that was deleted during an outage keeps no address, although no watch reports its deletion."""
    link, kubeconfig = between
    with harness.operator(kubeconfig, tmp_path) as operator:
        make("keeps", spec(address="192.168.0.9/24/eth0"))  # so that no list is empty
        make("edge")
        api.says("edge", "Accepted", "True", "Accepted")
        link.cut()
        api.request("DELETE", f"{harness.CLUSTERS}/edge")
        api.collect("edge")
        make("next")
        link.mend()
        api.says("next", "Accepted", "True", "Accepted")
        until(lambda: api.config_map("next", "node1"), "the next cluster's configuration")
        assert api.config_map("edge", "node1") is None
        assert operator.health()[0] == 200


@pytest.mark.e2e_long
def test_operator_outlasts_the_loss_of_etcds_leader(tmp_path: Path) -> None:
    """Events have no watch cache, so their watch ends with an error event of the code 500."""
    with run_apiserver() as server:
        server.kubectl("apply", "-f", str(ROOT / "crds/vyosclusters.cluster.vyos.io.yaml"))
        server.kubectl("apply", "-f", "-", stdin=harness.RBAC)
        with harness.operator(server.kubeconfig, tmp_path, AGENT_DAEMON_SET="agent") as operator:
            until(lambda: operator.logged("this operator is the leader"), "the operator to lead")
            voter = json.dumps({"peerURLs": [f"http://127.0.0.1:{reserve_port()}"]}).encode()
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            direct.open(f"{server.etcd_url}/v3/cluster/member/add", voter, timeout=10).close()
            with pytest.raises(subprocess.TimeoutExpired):
                operator.process.wait(30)
            operator.process.kill()
            operator.process.wait()


def test_missing_permissions_are_reported_until_granted(api: Api, make: Make, tmp_path: Path) -> None:
    poor = f"system:serviceaccount:{harness.OPERATOR_NS}:poor"
    binding = ["-n", harness.OPERATOR_NS, "--role", harness.ACCOUNT, f"--serviceaccount={harness.OPERATOR_NS}:poor"]
    kubectl = api.server.kubectl
    kubectl("create", "serviceaccount", "poor", "-n", harness.OPERATOR_NS)
    try:
        kubectl("create", "clusterrolebinding", "op-poor", f"--clusterrole={harness.ACCOUNT}", f"--user={poor}")
        kubectl("create", "rolebinding", "poor", *binding)
        token = kubectl("create", "token", "poor", "-n", harness.OPERATOR_NS).strip()
        with harness.operator(api.server.kubeconfig_with_token(token), tmp_path) as operator:
            until(lambda: operator.logged(f"configmaps in {harness.AGENT_NS}: 403"), "the error in the log")
            assert operator.health()[0] == 200
            make("edge")
            kubectl("create", "rolebinding", "poor", "-n", harness.AGENT_NS, *binding[2:])
            kubectl(
                "create", "rolebinding", "poor-events", "-n", "default", f"--role={harness.ACCOUNT}-events", binding[-1]
            )
            api.says("edge", "Accepted", "True", "Accepted")
    finally:
        kubectl("delete", "clusterrolebinding", "op-poor")
        for namespace in (harness.OPERATOR_NS, harness.AGENT_NS):
            kubectl("delete", "rolebinding", "poor", "-n", namespace, "--ignore-not-found")
        kubectl("delete", "rolebinding", "poor-events", "-n", "default", "--ignore-not-found")
        kubectl("delete", "serviceaccount", "poor", "-n", harness.OPERATOR_NS)


def test_operator_waits_for_the_crd(run_operator: Run, tmp_path: Path) -> None:
    with run_apiserver() as server:
        server.kubectl("apply", "-f", "-", stdin=harness.RBAC)
        token = server.kubectl("create", "token", harness.ACCOUNT, "-n", harness.OPERATOR_NS).strip()
        kubeconfig = server.kubeconfig_with_token(token)
        with harness.operator(kubeconfig, tmp_path) as operator:
            until(lambda: operator.logged("does not serve vyosclusters yet"), "the operator to wait")
            assert operator.health() == (200, "ok\n")
            operator.stop()
        with harness.operator(kubeconfig, tmp_path) as operator:
            until(lambda: operator.logged("does not serve vyosclusters yet"), "the operator to wait")
            _stop_during_an_answer(server, kubeconfig, tmp_path)
            api = Api(server)
            api.psk("psk", secret=harness.SECRET)
            until(lambda: api.get(harness.CLUSTERS), "VyosClusters to be served")
            api.apply(f"{harness.CLUSTERS}/edge", harness.cluster("edge", spec()))
            api.says("edge", "Accepted", "True", "NodeNotFound")
            until(lambda: api.config_map("edge", "node2"), "the ConfigMaps")


def _stop_during_an_answer(server: ApiServer, kubeconfig: Path, tmp_path: Path) -> None:
    """Start an operator, serve the CRD, and let the operator receive that answer and SIGTERM at the same moment."""
    port = int(server.url.rpartition(":")[2])
    with proxy(port) as between:
        through = kubeconfig.with_name("proxied.conf")
        through.write_text(kubeconfig.read_text().replace(f":{port}", f":{between.port}"))
        with harness.operator(through, tmp_path) as operator:
            until(lambda: operator.logged("does not serve vyosclusters yet"), "the operator to wait")
            between.freeze()
            serve(server)
            time.sleep(POLL_S + 1)  # the next request is in the proxy
            operator.process.send_signal(signal.SIGSTOP)
            between.thaw()
            time.sleep(0.5)  # the answer is in the operator's socket
            operator.process.send_signal(signal.SIGTERM)
            operator.process.send_signal(signal.SIGCONT)
            assert operator.process.wait(timeout=20) == 0


def serve(server: ApiServer) -> None:
    server.kubectl("apply", "-f", str(ROOT / "crds/vyosclusters.cluster.vyos.io.yaml"))


def test_unreachable_api_server_is_reported(account: Path, tmp_path: Path) -> None:
    port = reserve_port()
    unreachable = account.with_name("unreachable.conf")
    unreachable.write_text(re.sub(r"127\.0\.0\.1:\d+", f"127.0.0.1:{port}", account.read_text()))
    with harness.operator(unreachable, tmp_path) as operator:
        until(lambda: operator.logged("waiting: discovery: ClientConnectorError"), "the operator to wait")
        assert operator.health()[0] == 200
        operator.stop()


NOBODY = """
import pwd, runpy
def getpwuid(uid):
    raise KeyError("getpwuid(): uid not found")
pwd.getpwuid = getpwuid
runpy.run_module("vyos_operator", run_name="__main__")
"""
"""Simulates a container's user 65532, which has no entry in /etc/passwd, while USER is not set."""


def test_startup_errors_are_reported_in_one_line(tmp_path: Path) -> None:
    port = reserve_port()
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path),
        "OPERATOR_NAMESPACE": "a",
        "AGENT_NAMESPACE": "b",
        "LIVENESS_PORT": str(port),
    }

    def ends(**more: str) -> str:
        command = [sys.executable, "-m", "vyos_operator"]
        process = subprocess.run(
            command, env=environment | more, capture_output=True, text=True, check=False, timeout=30
        )
        assert process.returncode == 1
        assert "Traceback" not in process.stderr
        return process.stderr

    assert "ServiceAccount" in ends()
    assert "AGENT_NAMESPACE" in ends(AGENT_NAMESPACE="")
    assert "LIVENESS_ADDRESS" in ends(LIVENESS_ADDRESS="192.0.2.1")
    with socket.create_server(("0.0.0.0", 0)) as taken:
        assert "LIVENESS_PORT" in ends(LIVENESS_PORT=str(taken.getsockname()[1]))


def test_operator_runs_with_a_user_id_without_a_name(account: Path, tmp_path: Path) -> None:
    with harness.operator(account, tmp_path, program=("-c", NOBODY), LOG_FORMAT="json") as operator:
        until(lambda: operator.logged("all watches are complete"), "the operator to be ready")
        for line in operator.log.read_text().splitlines():
            assert set(json.loads(line)) == {"time", "level", "logger", "message"}


@pytest.mark.e2e_long
def test_operator_without_the_api_server_is_alive_but_not_ready(between: tuple[Proxy, Path], tmp_path: Path) -> None:
    link, kubeconfig = between
    with harness.operator(kubeconfig, tmp_path) as operator:
        until(lambda: operator.logged("this operator is the leader"), "the operator to lead")
        assert operator.health("/readyz")[0] == 200
        link.hang()
        until(lambda: operator.health("/readyz")[0] == 503, "the readiness probe to fail", 40)
        assert operator.health()[0] == 200
        link.thaw()
        until(lambda: operator.health("/readyz")[0] == 200, "the readiness probe to succeed", 40)
