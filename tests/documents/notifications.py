"""The webhook recipe of docs/monitoring.md, and a server for it."""

import contextlib
import http.server
import json
import socketserver
import threading
from collections.abc import Iterator

from documents.running import marked

PAGE = "docs/monitoring.md"


def webhook_script(url: str) -> str:
    return marked(PAGE, "webhook")[0].script.replace("https://chat.example.org", url)


@contextlib.contextmanager
def webhook(address: str, status: int = 200) -> Iterator[tuple[str, list[str]]]:
    """Run a server that responds with this status. Yield its URL, and the list of the texts that it receives."""
    messages: list[str] = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["text"])
            self.send_response_only(status)
            self.end_headers()

    with socketserver.TCPServer((address, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://{address}:{server.server_address[1]}", messages
        finally:
            server.shutdown()
