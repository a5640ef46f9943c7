"""Record the samples of this release from real daemons, as root: `PYTHONPATH=tests python -m stability.record`."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import socket
import ssl
import struct
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from api import objects
from testbed import netns
from testbed.lan.gateway import GROUP, SERVER, Gateway, gateway
from testbed.lan.routers import START_S, Router
from testbed.lan.waiting import wait
from testbed.product import ROOT
from vyos_agent.conntrack.stream import PREAMBLE_BYTES, Kind
from vyos_agent.conntrack.tls import Credentials
from vyos_api import __version__
from vyos_api.agent import node_config, node_config_render
from vyos_api.keys import sealed_keys
from vyos_api.keys.heartbeat_key import heartbeat_key
from vyos_api.keys.key_set import HeartbeatKey, KeySet
from vyos_api.models import v1alpha1

HERE = Path(__file__).parent
CRD = ROOT / "crds/vyosclusters.cluster.vyos.io.yaml"
CLUSTER, SECRET, UID = "edge", b"only for tests", "8d2f6c1e-4b7a-4f0e-9c3d-5a6b7c8d9e0f"
AGENT_KEY = bytes(range(32))
"""The private key of the agent for which the heartbeat keys are sealed."""
PORT = 694
RECORD_HEAD = struct.Struct("!BI")
REQUESTS: list[dict[str, Any]] = [
    {"op": "force", "to": "Standby", "cluster": CLUSTER, "group": GROUP, "insist": True, "dropIfUnable": True},
    {"op": "report", "after": 0, "timeoutMs": 100},
    {"op": "status", "after": 0, "timeoutMs": 100},
    {"op": "history", "cluster": CLUSTER, "group": GROUP},
    {"op": "metrics"},
    {"op": "witness", "answers": [{"request": "0011223344556677-1", "answer": "Granted"}], "timeoutMs": 100},
    {"op": "restart"},
]


def schema_facts() -> Iterator[str]:
    """Yield a line for each field of the CRD, and for each default, allowed value and required field."""

    def facts(path: str, schema: dict[str, Any]) -> Iterator[str]:
        yield f"{path} type {schema.get('type', 'any')}"
        yield from (f"{path} allows {value}" for value in schema.get("enum", ()))
        yield from (f"{path} requires {name}" for name in schema.get("required", ()))
        if "default" in schema:
            yield f"{path} default {json.dumps(schema['default'], sort_keys=True)}"
        for name, part in schema.get("properties", {}).items():
            yield from facts(f"{path}.{name}", part)
        if "items" in schema:
            yield from facts(f"{path}[]", schema["items"])

    for version in yaml.safe_load(CRD.read_text())["spec"]["versions"]:
        yield from facts(version["name"], version["schema"]["openAPIV3Schema"])


def credentials() -> Credentials:
    return Credentials([heartbeat_key(SECRET, CLUSTER)])


def read_record(stream: ssl.SSLSocket) -> bytes:
    """Return the next record of a connection stream, with its kind and length."""
    record = b""
    while missing := RECORD_HEAD.size + (RECORD_HEAD.unpack_from(record)[1] if len(record) >= 5 else 0) - len(record):
        record += (more := stream.recv(missing))
        assert more, "the stream has ended"
    return record


def listen_for_standby(owner: Router) -> socket.socket:
    """Occupy the port of connection sync. Call it before the daemon has a cluster."""
    listener = netns.within(owner.place, lambda: socket.create_server(("", PORT)))
    listener.settimeout(START_S)
    return listener


@contextlib.contextmanager
def standby(listener: socket.socket) -> Iterator[tuple[bytes, ssl.SSLSocket]]:
    """Accept a standby's stream. Yields what it has sent before the handshake, too."""
    with listener.accept()[0] as sock:
        preamble = sock.recv(PREAMBLE_BYTES, socket.MSG_WAITALL)
        sock.settimeout(START_S)
        with credentials().server.wrap_socket(sock, server_side=True) as stream:
            yield preamble, stream


def _record_api(folder: Path) -> None:
    resource = objects.cluster(metadata={"name": CLUSTER, "uid": UID, "generation": 1}, status=objects.status())
    resource["spec"]["groups"][1] |= {"virtualMAC": {"vrid": 51}, "services": ["2001:db8::123/64/eth0"]}
    resource["spec"]["groups"][1] |= {"uplinks": ["ppp0"], "labelOwner": True, "connectionSync": {}}
    resource["spec"]["ignoredChains"] = ["f2b-table"]
    (folder / "resource.yaml").write_text(yaml.safe_dump(resource, sort_keys=False))
    (folder / "schema.txt").write_text("".join(f"{fact}\n" for fact in schema_facts()))
    config = node_config_render.render(v1alpha1.parse(resource), "node1")
    (folder / "node-config.json").write_text(node_config.to_json(config) + "\n")
    sealed = sealed_keys.seal(_keys(), "node1", sealed_keys.public_key(AGENT_KEY), "1")
    (folder / "sealed-keys.json").write_text(sealed + "\n")


def _keys() -> KeySet:
    return KeySet(UID, (HeartbeatKey(id=1, use="send", secret=heartbeat_key(SECRET, CLUSTER)),))


def _record_daemons(folder: Path, routers: Gateway) -> None:
    (r1, r2), exchanges = routers.routers, []

    def ask(router: Router, request: dict[str, Any]) -> None:
        exchanges.append({"node": router.name, "request": request, "answer": router.ask(**request)})

    head = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster"}
    cluster = v1alpha1.parse(head | {"metadata": {"name": CLUSTER, "uid": UID, "generation": 1}, "spec": routers.spec})
    routers.load_firewall()
    with listen_for_standby(r1) as listener:
        for router in routers.routers:
            router.start()
            config = node_config.to_dict(node_config_render.render(cluster, router.name))
            ask(router, {"op": "configure", "clusters": [{"config": config, "keys": node_config.to_dict(_keys())}]})
        with standby(listener) as (preamble, stream):
            requests = read_record(stream) + read_record(stream)
    (folder / "stream-standby.bin").write_bytes(preamble + requests)
    (folder / "stream-certificate.der").write_bytes(*credentials().trusted)
    routers.settle(r1)
    routers.await_copies()
    routers.connect(2)
    (folder / "frame.bin").write_bytes(_capture(routers))
    os.kill(frozen := r2.sync_process, signal.SIGSTOP)  # the owner serves one stream for each member
    (folder / "stream-owner.bin").write_bytes(_copy(r2, routers.own_address(r1)[:-3], preamble, requests))
    os.kill(frozen, signal.SIGCONT)
    routers.await_copies()
    ask(r1, REQUESTS[0])
    routers.settle(r2)
    for request in REQUESTS[1:]:
        ask(r1, request)
    (folder / "control.jsonl").write_text("".join(f"{json.dumps(exchange)}\n" for exchange in exchanges))
    wait(lambda: list((r2.directory / "state").glob("*.epochs")), "the epochs to be saved")
    r2.end()
    shutil.copytree(r2.directory / "state", folder / "state")


def _capture(routers: Gateway) -> bytes:
    """Return a heartbeat of the first router, as the client receives it."""
    sender = socket.inet_aton(routers.own_address(routers.routers[0])[:-3])
    ipv4 = socket.htons(0x0800)
    with netns.within(routers.client.place, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, ipv4)) as sock:
        sock.settimeout(START_S)
        return next(p[28:] for p in iter(lambda: sock.recv(2048), b"") if p[12:16] == sender and p[28:32] == b"VYCB")


def _copy(member: Router, owner: str, preamble: bytes, requests: bytes) -> bytes:
    """Return the owner's records until it has sent a complete copy and a PONG."""
    with netns.within(member.place, lambda: socket.create_connection((owner, PORT), START_S)) as sock:
        sock.sendall(preamble)
        with credentials().client.wrap_socket(sock) as stream:
            stream.sendall(requests)
            records = [read_record(stream)]
            while not {Kind.END, Kind.PONG} <= {record[0] for record in records}:
                records.append(read_record(stream))
    return b"".join(records)


def main() -> None:
    """Write the samples to a new directory."""
    folder = HERE / __version__.rpartition(".")[0]
    folder.mkdir()
    _record_api(folder)
    group: dict[str, Any] = {"connectionSync": {}, "routes": [{"to": "198.51.100.0/24", "via": SERVER}]}
    group |= {"monitors": [SERVER], "checks": [{"name": "uplink", "link": {"interface": "eth1"}}]}
    group["checks"].append({"name": "internet", "forwarding": {"addresses": [SERVER]}})
    spec: dict[str, Any] = {"interfaces": ["eth0", "eth1"], "fastTakeover": {"timeout": "500ms"}, "group": group}
    with tempfile.TemporaryDirectory() as work, gateway(Path(work), **spec) as routers:
        _record_daemons(folder, routers)


if __name__ == "__main__":
    main()
