"""Run the gateway of examples/gateway.yaml on the testbed, and check its traffic and its conditions."""

from __future__ import annotations

import contextlib
import socket
import time
from collections.abc import Iterator

import yaml

from e2e.services import pod
from testbed import gateway
from testbed.api import Testbed
from testbed.gateway import NAME, ROUTERS, SERVER
from testbed.product import ROOT, Manifest, Product, secret_for
from vyos_cluster.lab.traffic import Connections

GREEN = {"Accepted": "True", "Programmed": "True", "Available": "True", "FailoverReady": "True", "Degraded": "False"}
REPORTED_S = 12
"""Until a problem would be in the status. A daemon looks for some of them every 10 s."""
UDP_CLIENT = f"""
import os, select, socket, time
if os.fork() == 0:
    os.closerange(0, 3)
    sock, last_reply = socket.socket(type=socket.SOCK_DGRAM), b""
    for _ in range(1200):
        sock.sendto(last_reply, ("{SERVER}", 5060))
        time.sleep(0.1)
        while select.select([sock], [], [], 0)[0]:
            last_reply = sock.recv(100)
"""
"""Sends from one port without a pause, in the background. Each datagram repeats the last reply."""


def example() -> Manifest:
    """Return the example's cluster, open to the Services of all namespaces."""
    cluster: Manifest = yaml.safe_load((ROOT / gateway.EXAMPLE).read_text())
    cluster["spec"]["groups"][0]["namespaceSelector"] = {}
    return cluster


@contextlib.contextmanager
def running(product: Product, cluster: Manifest) -> Iterator[Connections]:
    """Run a gateway whose routers are prepared as the guide says, and have a pod `web-NODE` each."""
    kubectl, pods = product.testbed.kubectl, [f"pod/web-{router}" for router in ROUTERS]
    product.apply(secret_for(cluster), *(pod(f"web-{router}", router) for router in ROUTERS))
    try:
        with gateway.prepared() as traffic, product.cluster(cluster):
            kubectl("wait", "--namespace=default", "--for=condition=Ready", *pods)
            product.wait_condition(NAME, "FailoverReady")
            yield traffic
    finally:
        kubectl("delete", "--namespace=default", *pods)


def pod_address(testbed: Testbed, router: str) -> str:
    return str(testbed.get(f"pod/web-{router}", "--namespace=default")["status"]["podIP"])


def wait_round_trip(server: socket.socket, word: bytes, timeout_s: float) -> None:
    """Reply to UDP_CLIENT with a word until it repeats that word."""
    end_s, request = time.monotonic() + timeout_s, b""
    while request != word:
        left_s = end_s - time.monotonic()
        assert left_s > 0, f"the pod gets no reply through {word!r}"
        server.settimeout(left_s)
        with contextlib.suppress(OSError):  # a timeout, or no route to a sender without NAT
            request, sender = server.recvfrom(100)
            server.sendto(word, sender)


def alarms(product: Product, name: str = NAME) -> list[dict[str, str]]:
    """Return the conditions that are not green."""
    conditions = product.status(name)["conditions"]
    return [entry for entry in conditions if entry["status"] != GREEN.get(entry["type"], entry["status"])]


def assert_stays_green(product: Product, name: str = NAME) -> None:
    for _ in range(REPORTED_S):
        time.sleep(1)
        assert not [alarm["message"] for alarm in alarms(product, name)]
