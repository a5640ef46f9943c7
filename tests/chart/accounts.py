"""Send requests to the API server as a service account, as an administrator, or anonymously."""

from __future__ import annotations

import json
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx2

from chart.api_requests import Try
from testbed.apiserver import ApiServer


@dataclass(frozen=True)
class AccountClient:
    """A client with a token, or without one."""

    client: httpx2.Client

    def send(self, attempt: Try, **query: str) -> httpx2.Response:
        """Make the request, and return the server's answer."""
        content = json.dumps(attempt.body) if attempt.body is not None else None
        return self.client.request(
            attempt.method,
            self.client.base_url.join(attempt.path).copy_merge_params(query),
            content=content,
            headers={"Content-Type": attempt.content},
        )


@contextmanager
def account_client(api: ApiServer, token: str = "", *, admin: bool = False) -> Iterator[AccountClient]:
    tls = ssl.create_default_context(cafile=str(api.ca_file))
    if admin:
        folder = Path(api.kubeconfig).parent
        tls.load_cert_chain(folder / "admin.crt", folder / "admin.key")
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    with httpx2.Client(base_url=api.url, headers=headers, verify=tls, trust_env=False, timeout=20) as client:
        yield AccountClient(client)
