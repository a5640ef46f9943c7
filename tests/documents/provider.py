"""Simulate a hosting provider: each server has a /32 behind a router, and an API routes the floating IP."""

from __future__ import annotations

import json
import socketserver
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from documents.recipes import Recipe
from testbed import netns
from testbed.lan.routers import Router, port_name
from vyos_cluster.lab import wiring

PUBLIC_NEXT_HOP = "198.51.100.1"
PRIVATE_NEXT_HOP = "10.0.0.1"
API_URL = f"http://{PUBLIC_NEXT_HOP}"
AUTHORIZATION = "Bearer test-token"
SERVERS = {1001: "node1", 1002: "node2"}
PUBLIC_ADDRESSES = {"node1": "198.51.100.11", "node2": "198.51.100.12", "third": "198.51.100.13"}
PRIVATE_ADDRESSES = {"node1": "10.0.0.11", "node2": "10.0.0.12"}


class Provider:
    """The router and the API. They replace the bridges of the recipe's LAN."""

    def __init__(self, recipe: Recipe) -> None:
        self.is_busy = False
        """Whether the API rejects all calls."""
        self._recipe = recipe
        self._router = recipe.lan.place
        wiring.set_sysctl(self._router, "ipv4/ip_forward", 1)
        for name, address in PUBLIC_ADDRESSES.items():
            self._connect(recipe.lan[name], 0, address, PUBLIC_NEXT_HOP, "default")
        for name, address in PRIVATE_ADDRESSES.items():
            self._connect(recipe.lan[name], 1, address, PRIVATE_NEXT_HOP, "10.0.0.0/24")
        self._start_api()

    def forward_private_network(self, *, enabled: bool) -> None:
        for name in PRIVATE_ADDRESSES:
            wiring.set_sysctl(self._router, f"ipv4/conf/{port_name(name, 1)}/forwarding", int(enabled))

    def route_to(self, name: str) -> None:
        """Route the floating IP to a server."""
        wiring.ip(self._router, "route", "replace", self._recipe.address, "via", PUBLIC_ADDRESSES[name])

    def _connect(self, machine: Router, link: int, address: str, next_hop: str, destination: str) -> None:
        port = port_name(machine.name, link)
        wiring.ip(self._router, "link", "set", port, "nomaster")
        wiring.ip(self._router, "address", "add", next_hop, "peer", address, "dev", port)
        interface = f"eth{link}"
        machine.ip("address", "flush", "dev", interface, "scope", "global")
        machine.ip("address", "add", f"{address}/32", "dev", interface)
        machine.ip("route", "add", destination, "via", next_hop, "dev", interface, "onlink")

    def _start_api(self) -> None:
        assign = self._assign

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                result = assign(self.path, self.headers["Authorization"], body)
                self.send_response(result)
                self.end_headers()

        server = netns.within(self._router, lambda: socketserver.TCPServer((PUBLIC_NEXT_HOP, 80), Handler))
        self._recipe.cleanup.enter_context(server)
        threading.Thread(target=server.serve_forever).start()
        self._recipe.cleanup.callback(server.shutdown)

    def _assign(self, path: str, authorization: str | None, body: bytes) -> HTTPStatus:
        if authorization != AUTHORIZATION:
            return HTTPStatus.UNAUTHORIZED
        if path != f"/floating-ips/{self._recipe.address}/assign":
            return HTTPStatus.NOT_FOUND
        if self.is_busy:
            return HTTPStatus.LOCKED
        self.route_to(SERVERS[json.loads(body)["server"]])
        return HTTPStatus.CREATED
