"""The daemon and its sync process in a user namespace, as in an unprivileged container."""

import json
import socket
from pathlib import Path

import pytest

from conntrack.record import load
from daemon.support.lan_pair import MANIFEST, SHARED
from testbed import netns
from testbed.lan.routers import START_S, lan
from testbed.lan.waiting import wait
from vyos_agent.conntrack import entry, table

pytestmark = pytest.mark.netns

CONTAINER = """
ip link add eth0 up type veth peer name switch
ip link set switch up
ip address add 192.168.0.1/24 dev eth0
echo 1 >/proc/sys/net/ipv4/ip_forward
exec "$@"
"""


def test_daemon_serves_and_logs_a_capped_buffer_once(tmp_path: Path) -> None:
    manifest = tmp_path / "cluster.yaml"
    manifest.write_text(MANIFEST + "      connectionSync: {}\n")
    manifest.chmod(0o600)
    with lan(tmp_path, "r1") as network:
        router = network["r1"]
        router.under = ("unshare", "-Urn", "sh", "-ec", CONTAINER, "sh")
        router.start(f"--config={manifest}", "--log-format=json")
        assert router.process is not None
        inside = ("nsenter", "--net", f"--target={router.process.pid}")
        wait(lambda: SHARED in netns.run(*inside, "ip", "address"), "the shared address", START_S)
        wait(lambda: ":694 " in netns.run(*inside, "ss", "-ltn"), "the sync process to listen", START_S)
        assert router.end() == 0
    records = [json.loads(line) for line in router.log.splitlines()]
    assert [record for record in records if record["level"].upper() == "ERROR"] == []
    is_capped = int(Path("/proc/sys/net/core/rmem_max").read_text()) < table.EVENT_BYTES
    assert router.log.count(f"net.core.rmem_max={table.EVENT_BYTES}") == int(is_capped)


def test_error_replies_fit_into_a_capped_buffer(tmp_path: Path) -> None:
    absent = next(iter(entry.usable(message for flow in load().values() for message in entry.split(flow.dump))))
    with lan(tmp_path, "r1") as network:
        conntrack = netns.within(network["r1"].place, table.ConntrackTable)
        sockets = [value for value in vars(conntrack).values() if isinstance(value, socket.socket)]
        try:
            for sock in sockets:  # the sysctl would affect the whole machine
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
            conntrack.delete([absent] * table.BATCH_MAX)
        finally:
            for sock in sockets:
                sock.close()
