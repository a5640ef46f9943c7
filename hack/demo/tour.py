"""What `make demo` shows: a resource, its ConfigMaps and its status, and a failover after a power cut.

The testbed and the lab show a NAT gateway, whose connections survive. kind, which has only one LAN, and a lab without
nftables show a floating IP.
"""

from __future__ import annotations

import argparse
import contextlib
import shlex
import sys
import time
from pathlib import Path

import yaml

from testbed import api, gateway, layout, requirements
from testbed.api import Cluster, Testbed
from testbed.cli import INSTALL
from testbed.kind import cluster as kind_cluster
from testbed.kind.cluster import Kind
from testbed.lab import cluster as lab_cluster
from testbed.lab.cluster import Lab
from testbed.product import AGENTS_NAMESPACE, ROOT, Manifest, Release, secret_for
from testbed.programs import packages
from testbed.shell import TestbedError, exit_code, progress
from vyos_api import names
from vyos_cluster.lab import wiring
from vyos_cluster.lab.traffic import Connections

CONNECTIONS = 1_000
BEFORE_S = 5
"""How long the connections are open before the power cut. In the 3 s after a claim, the members list their conntrack
tables several times, and each listing disarms the fast takeover for a moment (docs/protocol.md [SYNC-17])."""
SHELL_HELP = """
You are in the lab. `exit` removes it. Try:
  kubectl get vyosclusters          vyos-cluster show cluster status
  kubectl edit vyoscluster          vyos-cluster force standby
  power off node2                   on node1 ip address
  power on node2                    on client ping {address}
  vyos-cluster lab cut node1 eth0   vyos-cluster status
  vyos-cluster lab mend node1 eth0  vyos-cluster explain
Without a kubelet, `kubectl exec` and `kubectl logs` do not work; the logs are in $LOGS.
Only `power on` starts a pod, so the DaemonSet and the Deployment count none.
"""


def main() -> int:
    """Run the tour and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("form")
    parser.add_argument("--keep", action="store_true")
    arguments = parser.parse_args()
    tours = {"testbed": _on_testbed, "kind": _on_kind, "lab": lambda: _in_lab(keep=arguments.keep)}
    return exit_code("demo", tours[arguments.form], "interrupted")


def _on_testbed() -> None:
    packages.install(packages.DEMO)
    with api.running() as testbed:
        progress("installing the chart: the operator, and an agent on every router ...")
        Release(testbed).install()
        with gateway.prepared() as connections:
            result = _show_gateway(testbed, connections)
    progress("everything was removed. To try it yourself, run `testbed/testbed up`, and then install the chart:")
    progress(f"  {INSTALL}")
    progress(result)


def _on_kind() -> None:
    if not requirements.has_docker():  # the testbed then builds the images, and starts its own daemon
        packages.install(packages.DEMO)
    with kind_cluster.running() as kind:
        progress("installing the chart: the operator, and an agent on every node ...")
        kind.install()
        result = _show_floating_ip(kind, kind.example())
    progress(result)


def _in_lab(*, keep: bool) -> None:
    progress("no kubelet and no container runs here: the lab starts the chart's operator and agents as processes.")
    progress("etcd, the API server, the CRD, RBAC, the admission policies and the routers' networks are real.")
    if why_no_nat := requirements.lacks_firewall(ROOT / gateway.FIREWALL):
        progress(f"showing a floating IP instead of a NAT gateway; {why_no_nat}")
    with contextlib.ExitStack() as stack:
        lab = stack.enter_context(lab_cluster.running(as_gateway=not why_no_nat))
        if why_no_nat:
            example = yaml.safe_load(kind_cluster.EXAMPLE.read_text())
            address, result = _first_address(example), _show_floating_ip(lab, example)
        else:
            stack.enter_context(gateway.surroundings())
            with gateway.connections() as connections:
                address, result = gateway.SERVER, _show_gateway(lab, connections)
        if not keep:
            progress("to try it yourself, run `make demo KEEP=1`")
        progress(result)
        if keep:
            _open_shell(lab, address)


def _open_shell(lab: Lab, address: str) -> None:
    progress("switching the power on again ...")
    for node in lab.nodes:
        if lab.on_since_s(node) is None:
            lab.power_on(node)
    (resource,) = lab.get("vyosclusters")["items"]
    Release(lab).wait_condition(resource["metadata"]["name"], "FailoverReady")
    print(SHELL_HELP.format(address=address), flush=True)
    lab.shell()


def _show_gateway(cluster: Testbed | Lab, connections: Connections) -> str:
    """Cut the power of a NAT gateway, and return the result. Raises TestbedError if a connection is lost."""
    progress(f"{' and '.join(gateway.ROUTERS)} have loaded {gateway.FIREWALL}: NAT and a stateful firewall")
    example = yaml.safe_load((ROOT / gateway.EXAMPLE).read_text())
    example["spec"]["fastTakeover"] = {"timeout": "100ms"}  # for physical machines (docs/tuning.md)
    _apply(cluster, example)
    owner = cluster.wait_holder(gateway.PUBLIC)
    connections.open(CONNECTIONS)
    if (opened := connections.wait()) < CONNECTIONS:
        raise TestbedError(f"only {opened:,} of {CONNECTIONS:,} connections have opened")
    opened_s = time.monotonic()
    _show_state(cluster)
    _show_addresses(owner)
    progress(f"a client at {layout.address('client')} has {opened:,} TCP connections to {gateway.SERVER}")
    time.sleep(max(0, opened_s + BEFORE_S - time.monotonic()))
    Release(cluster).wait_condition(gateway.NAME, "FastTakeoverArmed")
    dead_interval = example["spec"]["deadInterval"]
    progress(f"cutting the power of {owner}; without fastTakeover, clients would wait about {dead_interval} ...")
    cluster.power_off(owner)
    successor = cluster.wait_holder(gateway.PUBLIC, other_than=owner)
    survival = connections.check()
    _show_addresses(successor)
    _show_takeover(cluster, example, successor)
    if survival.lost_s:
        raise TestbedError(f"only {survival}")
    return f"{successor} has taken over: {survival}"


def _show_floating_ip(cluster: Kind | Lab, example: Manifest) -> str:
    """Cut the power of an address's owner, and return the result. Raises TestbedError if a step takes too long."""
    _apply(cluster, example)
    _show_state(cluster)
    address = _first_address(example)
    owner = cluster.wait_holder(address)
    cluster.wait(lambda: cluster.answers(address), 10, f"{address} to reply")
    progress(f"{address} replies to a client; cutting the power of {owner} ...")
    cut_s = time.monotonic()
    cluster.power_off(owner)
    successor = cluster.wait_holder(address, other_than=owner)
    cluster.wait(lambda: cluster.answers(address), 10, f"{address} to reply")
    outage_s = time.monotonic() - cut_s
    _show_takeover(cluster, example, successor)
    return f"{successor} has taken over: {address} replies again, {outage_s:.1f} s after the power cut"


def _first_address(example: Manifest) -> str:
    return str(example["spec"]["groups"][0]["services"][0].partition("/")[0])


def _apply(cluster: Cluster, example: Manifest) -> None:
    release, text = Release(cluster), yaml.safe_dump(example, sort_keys=False, default_flow_style=None)
    release.apply(secret_for(example))
    print(f"\n$ kubectl apply -f - <<END\n{text}END")
    print(cluster.kubectl("apply", "-f", "-", stdin=text), end="", flush=True)
    for condition in ("Ready", "FailoverReady"):
        release.wait_condition(example["metadata"]["name"], condition)


def _show_state(cluster: Cluster) -> None:
    _show(cluster, "kubectl", "-n", AGENTS_NAMESPACE, "get", "configmaps", "-l", names.LABEL_NODE)
    _show(cluster, "vyos-cluster", "show", "cluster", "status", "--api")
    _show(cluster, "kubectl", "get", "vyosclusters")


def _show_takeover(cluster: Cluster, example: Manifest, successor: str) -> None:
    release, name = Release(cluster), example["metadata"]["name"]
    release.wait_owner(name, example["spec"]["groups"][0]["name"], successor)
    cluster.wait(lambda: release.status(name)["members"] == "1/2", 30, "the status to show the loss of a member")
    _show(cluster, "kubectl", "get", "vyosclusters")
    print(flush=True)
    for event in release.events(name):
        progress(f"  event {event['reason']}: {event['message']}")


def _show(cluster: Cluster, program: str, *arguments: str) -> None:
    """Print a command and its output."""
    print(f"\n$ {program} {shlex.join(arguments)}", flush=True)
    in_venv = Path(sys.executable).with_name(program)
    print(cluster.run(str(in_venv) if in_venv.exists() else program, *arguments).rstrip(), flush=True)


def _show_addresses(node: str) -> None:
    for command in ("ip -brief -4 address show dynamic", "ip route show default"):
        print(f"\n{node}$ {command}\n{wiring.execute(layout.netns(node), *command.split()).rstrip()}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
