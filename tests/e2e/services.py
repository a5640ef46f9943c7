"""Run pods behind Services, and request them from the client through a shared address."""

from __future__ import annotations

import http.client
import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest

from testbed.api import Testbed
from testbed.containers.images import VERSION
from testbed.product import Manifest, Product
from testbed.shell import scaled
from vyos_api import names

SHARED = "192.168.0.123"
WORD = "the pod on node3"
PATIENCE_S = 60
SERVER = """
import os, socket
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"the pod on {os.environ['NODE']}".encode())
ThreadingTCPServer.address_family = socket.AF_INET6  # it accepts IPv4, too
ThreadingTCPServer(("::", 8080), Handler).serve_forever()
"""
BALANCER: Manifest = {
    "type": "LoadBalancer",
    "loadBalancerClass": names.LOAD_BALANCER_CLASS,
    "allocateLoadBalancerNodePorts": False,
}


def pod(name: str, node: str, app: str = "web") -> Manifest:
    """Return a pod that answers with the name of its node."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "default", "labels": {"app": app}},
        "spec": {
            "nodeName": node,
            "terminationGracePeriodSeconds": 0,
            "containers": [
                {
                    "name": "web",
                    "image": f"localhost/vyos-cluster-agent:{VERSION}",
                    "imagePullPolicy": "Never",
                    "command": ["python3", "-c", SERVER],
                    "env": [{"name": "NODE", "value": node}],
                    "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1},
                }
            ],
        },
    }


def place(product: Product, node: str, name: str = "web", app: str = "web") -> None:
    """Run the pod with this name on this node, and on no other."""
    kubectl = product.testbed.kubectl
    kubectl("delete", "pod", name, "--namespace=default", "--ignore-not-found")
    product.apply(pod(name, node, app))
    ready = ("--for=condition=Ready", f"--timeout={scaled(60)}s")
    kubectl("wait", f"pod/{name}", "--namespace=default", *ready, timeout_s=70)


def ask(testbed: Testbed, port: int, address: str = SHARED, client: str = "client") -> str:
    """Return the answer that a client gets on the shared address, or '' if there is none."""
    with closing(testbed.socket(client, socket.AF_INET, socket.SOCK_STREAM)) as sock:
        sock.settimeout(2)
        try:
            sock.connect((address, port))
            sock.sendall(f"GET / HTTP/1.0\r\nHost: {address}\r\n\r\n".encode())
            reply = http.client.HTTPResponse(sock)
            reply.begin()
            return reply.read().decode().strip()
        except (OSError, http.client.HTTPException):
            return ""


@pytest.fixture
def web(product: Product) -> Iterator[None]:
    """Run the pod to which the Services lead."""
    kubectl = product.testbed.kubectl
    place(product, "node3")
    yield
    for what in (("pod", "web", "second", "shop"), ("service", "web", "web-external", "shop")):
        kubectl("delete", *what, "--namespace=default", "--ignore-not-found")


@contextmanager
def kube_proxy(testbed: Testbed, mode: str) -> Iterator[None]:
    """Run kube-proxy on all nodes in this mode. The testbed normally uses iptables."""
    if mode == "iptables":
        yield
        return

    def switched(node: str) -> bool:
        if mode == "ipvs":
            return "kube-ipvs0" in testbed.exec(node, "ip", "link")
        tables = testbed.exec(node, "nft", "list", "tables")
        return "table ip kube-proxy" in tables and "KUBE-SVC" not in testbed.exec(node, "iptables-save")

    try:
        for node in testbed.nodes:
            testbed.exec(node, "sed", "-i", f"s/^mode: .*/mode: {mode}/", "/etc/kubernetes/kube-proxy.yaml")
            testbed.exec(node, "systemctl", "restart", "kube-proxy")
        testbed.wait(lambda: all(map(switched, testbed.nodes)), PATIENCE_S, f"kube-proxy to use {mode}")
        yield
    finally:
        # kube-proxy does not remove all rules and interfaces of a mode. A boot does, and also restores its settings.
        for node in testbed.nodes:
            testbed.fault.power_off(node)
        testbed.mend()
