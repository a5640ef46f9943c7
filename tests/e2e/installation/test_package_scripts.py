"""What the Debian package's maintainer scripts start, restart and stop, with the real dpkg and systemd."""

from __future__ import annotations

import secrets

import pytest

from e2e.debian_machines import copy_package_sources, fresh_debian, run_online
from testbed.machines import nodes

__all__ = ["fresh_debian"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.building, pytest.mark.timeout(600, func_only=True)]

NODE = "node1"
DAEMON = "vyos-cluster"
EXPORTER = "vyos-cluster-exporter"
UNITS = (DAEMON, EXPORTER)
INSTALL = "apt-get install --yes --reinstall /srv/dist/vyos-cluster_*.deb"
"""For a package that is installed, dpkg runs the same scripts as in an upgrade."""
CONFIGURATION = f"""
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: edge}}
spec:
  interfaces: [eth0]
  preSharedSecret: {{value: "{secrets.token_hex(16)}"}}
  groups: [{{name: g, primary: node1, secondaries: [node2], services: [192.168.0.80/24/eth0]}}]
"""


def shell(script: str) -> str:
    return nodes.execute(NODE, "sh", "-ec", script, timeout_s=120)


def main_pids() -> dict[str, int]:
    """Return the main process of each unit that runs."""
    pids = {unit: int(shell(f"systemctl show --value --property=MainPID {unit}")) for unit in UNITS}
    return {unit: pid for unit, pid in pids.items() if pid}


@pytest.mark.usefixtures("fresh_debian")
def test_upgrade_restarts_only_the_units_that_run_and_removal_stops_them() -> None:
    copy_package_sources(NODE)
    shell("mkdir /etc/vyos-cluster")
    nodes.execute(NODE, "install", "--mode=600", "/dev/stdin", "/etc/vyos-cluster/cluster.yaml", stdin=CONFIGURATION)
    run_online(NODE, f"apt-get update\n{INSTALL}")
    assert not main_pids(), "a first installation must start nothing"

    shell(f"systemctl enable {DAEMON} {EXPORTER}")
    for running, stopped in ((EXPORTER, DAEMON), (DAEMON, EXPORTER)):
        shell(f"systemctl start {running}; systemctl stop {stopped}")
        before = main_pids()
        shell(INSTALL)
        after = main_pids()
        assert after.keys() == {running}
        assert after[running] != before[running]
    assert shell(f"systemctl is-enabled {DAEMON} {EXPORTER}").split() == ["enabled", "enabled"]

    shell(f"systemctl start {EXPORTER}")
    assert main_pids().keys() == set(UNITS)
    shell("apt-get remove --yes vyos-cluster")
    assert not main_pids()
