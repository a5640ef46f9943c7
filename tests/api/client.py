"""Plain HTTP requests to the API server, so that tests see exactly what was sent and answered."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlencode

import urllib3

from testbed.apiserver import CLUSTERS, ApiServer

APPLY = "application/apply-patch+yaml"
MERGE = "application/merge-patch+json"
_REMARK = "some validation rules were not checked because the object was invalid"
"""A cause that the API server adds when it skipped CEL rules because of other errors."""


class Refused(Exception):
    """The API server refused a request: its status code, and one line for each cause, as kubectl prints them."""

    def __init__(self, code: int, response: dict[str, Any]) -> None:
        causes = response.get("details", {}).get("causes", [])
        self.code = code
        lines = {f"{c['field']}: {c['message']}" for c in causes if _REMARK not in c["message"]}
        self.lines = sorted(lines) or [response.get("message", "")]
        self.fields = sorted(line.partition(": ")[0] for line in self.lines)
        super().__init__(f"{code}: {self.lines}")


class Client:
    """A connection to an API server as its admin.

    The API server closes idle connections; urllib3 then opens a new one.
    """

    def __init__(self, server: ApiServer) -> None:
        self._connection = urllib3.connection_from_url(server.url, ssl_context=server.tls, timeout=30, retries=False)

    def close(self) -> None:
        self._connection.close()

    def request(
        self, method: str, path: str, body: Any = None, content: str = "application/json", **options: Any
    ) -> dict[str, Any]:
        """Send a request, and return the answer. Raise Refused if the API server refuses it."""
        query = f"?{urlencode(options)}" if options else ""
        response = self._connection.request(
            method, path + query, body=json.dumps(body), headers={"Content-Type": content}
        )
        text = response.data
        # the answer for a resource that is not served yet is the plain text "404 page not found"
        document: dict[str, Any] = json.loads(text) if text.startswith(b"{") else {"message": text.decode()}
        if response.status >= 400:
            raise Refused(response.status, document)
        return document

    def create(self, thing: dict[str, Any], *, dry: bool = False) -> dict[str, Any]:
        """Create a VyosCluster with strict field validation, as kubectl does: unknown fields are errors."""
        return self.request("POST", CLUSTERS, thing, fieldValidation="Strict", **({"dryRun": "All"} if dry else {}))

    def get(self, name: str) -> dict[str, Any]:
        """Return the VyosCluster with this name."""
        return self.request("GET", f"{CLUSTERS}/{name}")

    def replace_status(self, thing: dict[str, Any], *, dry: bool = False) -> dict[str, Any]:
        """Replace the whole status of a VyosCluster."""
        path = f"{CLUSTERS}/{thing['metadata']['name']}/status"
        return self.request("PUT", path, thing, fieldValidation="Strict", **({"dryRun": "All"} if dry else {}))

    def apply_status(self, name: str, manager: str, **document: Any) -> dict[str, Any]:
        """Apply a status server-side and with force, as the agents and the operator do."""
        head = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": name}}
        path = f"{CLUSTERS}/{name}/status"
        return self.request("PATCH", path, head | document, APPLY, fieldManager=manager, force="true")

    def merge(self, name: str, change: dict[str, Any], *, status: bool = False) -> dict[str, Any]:
        """Apply a merge patch to a VyosCluster or to its status."""
        return self.request("PATCH", f"{CLUSTERS}/{name}" + ("/status" if status else ""), change, MERGE)

    def delete(self, name: str) -> None:
        self.request("DELETE", f"{CLUSTERS}/{name}")
