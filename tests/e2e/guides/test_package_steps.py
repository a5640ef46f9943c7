"""Follow two lists of numbered steps on machines with the package, whose group has ssh as a host service.

The first passes an option to the daemon (docs/host-services.md). The second removes the package without locking the
administrator out (docs/operations.md).
"""

import contextlib
import functools
import secrets
import subprocess
from collections.abc import Iterator

import pytest

from documents import reading
from documents.running import marked
from e2e.booting import wait_for_success
from e2e.debian_machines import PAIR, copy_package_sources, fresh_debian, run_online
from e2e.ssh import ssh_command
from testbed import layout
from testbed.api import Testbed
from testbed.machines import nodes, seed
from testbed.shell import in_parallel, quiet

__all__ = ["fresh_debian"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.building, pytest.mark.timeout(900, func_only=True)]

OPERATIONS = "docs/operations.md"
HOST_SERVICES = "docs/host-services.md"
(PURGE,) = (block.script for block in marked(OPERATIONS, *PAIR) if block.anchor == "remove-the-package")
CONFIGURATION = f"""
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: edge}}
spec:
  interfaces: [eth0]
  preSharedSecret: {{value: "{secrets.token_hex(16)}"}}
  groups: [{{name: g, primary: node1, secondaries: [node2], services: [192.168.0.80/24/eth0, ssh]}}]
"""


def shell(node: str, script: str, stdin: str | None = None) -> str:
    return nodes.execute(node, "sh", "-ec", script, stdin=stdin)


def install(node: str) -> None:
    """ssh is disabled, so that only the steps can bring it back."""
    copy_package_sources(node)
    run_online(node, "apt-get update; apt-get install --yes --no-install-recommends openssh-server /srv/dist/*.deb")
    shell(node, "install -D /dev/stdin /root/.ssh/authorized_keys", seed.SSH_KEY.with_suffix(".pub").read_text())
    shell(node, "install --mode=600 /dev/stdin /etc/vyos-cluster/cluster.yaml", CONFIGURATION)
    shell(node, "systemctl disable --now ssh; systemctl enable --now vyos-cluster")


def admitting() -> set[str]:
    """Return the routers on which a new session can be opened."""
    return {node for node in PAIR if quiet(*ssh_command(layout.address(node), "true"))}


@contextlib.contextmanager
def session(node: str) -> Iterator[subprocess.Popen[str]]:
    command = ssh_command(layout.address(node), "sh", "-e")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        try:
            enter(client, "true")
            yield client
        finally:
            client.kill()


def enter(client: subprocess.Popen[str], command: str) -> None:
    print(f"{command} >&2 < /dev/null; echo done", file=client.stdin, flush=True)
    assert client.stdout.readline() == "done\n", f"the session has ended at: {command}"


def pass_option(node: str, option: str) -> None:
    unit = shell(node, reading.quoted(HOST_SERVICES, "systemctl cat vyos-cluster"))
    (line,) = (line for line in unit.splitlines() if line.startswith("ExecStart="))
    shell(node, "cat > /run/drop-in", f"[Service]\nExecStart=\n{line} {option}\n")
    edit = reading.quoted(HOST_SERVICES, "systemctl edit vyos-cluster")
    shell(node, f"EDITOR='cp /run/drop-in' script --quiet --return --command '{edit}' /dev/null")  # it needs a terminal
    shell(node, reading.quoted(HOST_SERVICES, "systemctl restart vyos-cluster"))
    wait_for_success(node, "vyos-cluster status --require-ready")
    assert option in shell(node, "cat /proc/$(systemctl show --value --property=MainPID vyos-cluster)/cmdline")


def test_option_reaches_the_daemon_and_removal_keeps_ssh(fresh_debian: Testbed) -> None:
    testbed = fresh_debian
    in_parallel(*(functools.partial(install, node) for node in PAIR))
    wait_for_success("node1", "vyos-cluster status --require-ready")
    for node in PAIR:
        pass_option(node, reading.quoted(HOST_SERVICES, "--host-services=ssh,openvpn@*"))
    testbed.wait(lambda: admitting() == {"node1"}, 60, "ssh to run only on the owner")

    with contextlib.ExitStack() as sessions:
        first = sessions.enter_context(session("node1"))
        enter(first, reading.quoted(OPERATIONS, "vyos-cluster force standby"))
        testbed.wait(lambda: admitting() == {"node2"}, 60, "ssh to move with the group")
        clients = (first, sessions.enter_context(session("node2")))

        for client in clients:
            enter(client, "sed -i 's/, ssh//' /etc/vyos-cluster/cluster.yaml")
            enter(client, reading.quoted(OPERATIONS, "systemctl reload vyos-cluster"))
        for client in clients:
            enter(client, reading.quoted(OPERATIONS, "systemctl enable --now UNIT").replace("UNIT", "ssh"))
        assert admitting() == set(PAIR)

    for node in PAIR:
        shell(node, PURGE)
    assert admitting() == set(PAIR)
