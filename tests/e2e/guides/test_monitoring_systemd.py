"""Follow docs/monitoring.md on two machines with the package, and switch the standby off and on.

Prometheus and the webhook run on the client. The alert rules and the hook have their real delays.
"""

import contextlib
import functools
import json
import os
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from chart.stack import process
from documents import reading
from documents.notifications import PAGE, webhook, webhook_script
from documents.reading import ROOT
from documents.running import marked
from e2e.booting import wait_for_boot, wait_for_success
from e2e.debian_machines import PAIR, copy_package_sources, run_online
from testbed import layout, lifecycle, netns
from testbed.machines import bare, network, nodes
from testbed.programs import packages
from testbed.shell import TestbedError, exit_code, in_parallel, quiet, run, step, wait
from vyos_agent.daemon.host import verdict_hook

pytestmark = [pytest.mark.e2e_long, pytest.mark.timeout(1200)]

NUMBER = "3"
ENABLE, LISTEN = (block.script for block in marked(PAGE, *PAIR))
MANIFEST = f"""
apiVersion: v1
kind: Secret
metadata: {{name: web-psk, namespace: vyos-cluster}}
stringData: {{secret: "{secrets.token_hex(16)}"}}
---
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: web}}
spec:
  interfaces: [eth0]
  keepaliveInterval: 500ms
  deadInterval: 5s
  preSharedSecret:
    secretKeyRef: {{name: web-psk, key: secret}}
  groups:
    - {{name: vip, primary: node1, secondaries: [node2], services: [192.168.0.80/24/eth0]}}
"""


def shell(node: str, script: str) -> str:
    return nodes.execute(node, "sh", "-ec", script).strip()


def curl(*arguments: str) -> list[str]:
    return network.inside(layout.netns("client"), "curl", "--silent", "--fail", "--noproxy", "*", *arguments)


def install(node: str, dist: Path, hook: str) -> None:
    bare.install(node)
    root = nodes.disk(node) / "upper"
    shutil.copytree(dist, root / "srv/dist")
    interfaces = f"rename enp1s0=eth0\nauto eth0\niface eth0 inet static\n address {layout.address(node)}/24\n"
    (root / "etc/network/interfaces").write_text(interfaces)
    bare.power_on(node)
    wait_for_boot(node)
    copy_package_sources(node)
    script = "apt-get update; apt-get install --yes --no-install-recommends curl jq /srv/dist/vyos-cluster_*.deb"
    run_online(node, script)
    for name, mode, text in (("cluster.yaml", "600", MANIFEST), ("hooks/verdict-changed", "700", hook)):
        nodes.execute(node, "install", f"--mode={mode}", "/dev/stdin", f"/etc/vyos-cluster/{name}", stdin=text)


def enable_exporter(node: str) -> None:
    assert shell(node, "systemctl show --value -p ActiveState vyos-cluster-exporter") == "inactive"
    assert shell(node, "systemctl show --value -p UnitFileState vyos-cluster-exporter") == "disabled"
    shell(node, ENABLE)
    wait_for_success(node, "curl --fail 127.0.0.1:9695/metrics")
    assert not quiet(*curl(f"{layout.address(node)}:9695/metrics"))
    shell(node, f"ADDRESS={layout.address(node)}\n{LISTEN}")


def assert_exporter_only_reads(node: str) -> None:
    user = shell(node, "ps -o user:32= $(systemctl show --value -p MainPID vyos-cluster-exporter)")
    client = f"runuser -u {user} -- /usr/lib/vyos-cluster/bin/python3 -I -m vyos_agent.control_client /run/vyos-cluster"
    shell(node, f"{client}/metrics.sock metrics")
    with pytest.raises(TestbedError, match="Permission denied"):
        shell(node, f"{client}/control.sock metrics")
    assert not json.loads(shell(node, f"{client}/metrics.sock restart || true"))["ok"]


@contextlib.contextmanager
def prometheus(folder: Path) -> Iterator[None]:
    (config,) = (block.text for block in reading.fences(PAGE) if block.language == "yaml")
    for node in PAIR:
        config = config.replace(node, layout.address(node))
    config += yaml.safe_dump({"global": {"scrape_interval": "3s", "evaluation_interval": "1s"}})
    (folder / "prometheus.yaml").write_text(config)
    (folder / "alerts.yaml").write_text(shell("node1", "cat /usr/share/vyos-cluster/alerts.yaml"))
    options = (f"--config.file={folder}/prometheus.yaml", f"--storage.tsdb.path={folder}/data")
    with process(folder / "prometheus.log", *network.inside(layout.netns("client"), "prometheus", *options)):
        wait(lambda: quiet(*curl("127.0.0.1:9090/-/ready")), 60, "Prometheus", every_s=1)
        yield


def query(expression: str) -> list[object]:
    response = run(*curl("127.0.0.1:9090/api/v1/query", "--data-urlencode", f"query={expression}"))
    return list(json.loads(response)["data"]["result"])


def wait_for_series(expression: str) -> None:
    with step(expression):
        wait(lambda: query(expression), 120, expression, every_s=1)


def verdict() -> str:
    return shell("node1", "vyos-cluster status").splitlines()[0]


def switch_standby_off_and_on(messages: list[str]) -> None:
    wait_for_series("count(vyos_cluster_agent_up == 0) == 2")
    for node in PAIR:
        shell(node, "systemctl enable --now vyos-cluster")
    wait_for_series("sum(vyos_cluster_agent_up) == 2")
    wait_for_success("node1", "vyos-cluster status --require-ready")
    assert_exporter_only_reads("node1")
    time.sleep(verdict_hook.SETTLE_S + 2 * verdict_hook.POLL_S)  # a wrong message would be sent by then
    assert not messages, messages

    nodes.power_off("node2")
    wait_for_series('ALERTS{alertname="VyosClusterPeerDead",alertstate="firing",peer="node2"}')
    assert len(messages) == 1, messages
    assert verdict() in messages[0], messages

    bare.power_on("node2")
    wait_for_series("sum(vyos_cluster_agent_up) == 2")
    wait_for_series('absent(ALERTS{alertstate="firing"})')
    time.sleep(verdict_hook.TRANSIT_S + verdict_hook.SETTLE_S)  # likewise, also by node2
    _, repair = messages
    assert verdict() in repair, messages
    # These two depend on the privileges and the load of the machine that runs the test.
    alerts = query('ALERTS{alertname!~"VyosClusterAgentWeak|VyosClusterLoopLag"}')
    assert not alerts, alerts
    print(*messages, sep="\n")

    shell("node2", "systemctl stop vyos-cluster")
    wait_for_series('ALERTS{alertname="VyosClusterPeerLeft"} and on () ALERTS{alertname="VyosClusterAgentSilent"}')
    shell("node2", "systemctl start vyos-cluster")
    wait_for_series("sum(vyos_cluster_agent_up) == 2")
    shell("node2", "apt-get purge --yes vyos-cluster")
    wait_for_series("up == 0")


def main() -> None:
    lifecycle.check()
    assert not lifecycle.is_up(), f"testbed {NUMBER} is in use"
    packages.require(["debhelper", "prometheus", "curl"])
    with contextlib.ExitStack() as undo:
        work = Path(undo.enter_context(tempfile.TemporaryDirectory()))
        run("make", f"--directory={ROOT}", "deb", f"DIST={work}/dist")
        undo.callback(lifecycle.down)
        lifecycle.start_networks()
        address = layout.address("client")
        url, messages = netns.within(layout.netns("client"), lambda: undo.enter_context(webhook(address)))
        with step("two machines with the package"):
            in_parallel(*(functools.partial(install, node, work / "dist", webhook_script(url)) for node in PAIR))
            in_parallel(*(functools.partial(enable_exporter, node) for node in PAIR))
        undo.enter_context(prometheus(work))
        switch_standby_off_and_on(messages)


def test_lost_standby_fires_an_alert_and_sends_one_message_each_way() -> None:
    """These machines need no Kubernetes. A process can use only one testbed, and this one's may be running."""
    environment = os.environ | {layout.CHOICE: NUMBER, "PYTHONPATH": f"{ROOT}:{ROOT / 'tests'}"}
    with subprocess.Popen([sys.executable, "-P", __file__], env=environment) as child:
        try:
            assert child.wait() == 0
        finally:
            child.terminate()


if __name__ == "__main__":
    sys.exit(exit_code(PAGE, main, "interrupted"))
