"""A TCP server that replies to each request with a name: its argument, or else the client's address.

The routers run a copy of this file, so it needs only the standard library.
"""

import contextlib
import socket
import sys
import threading

PORT = 8080


def _reply(connection: socket.socket, name: str) -> None:
    with connection, contextlib.suppress(OSError):
        while connection.recv(1):
            connection.sendall(f"{name}\n".encode())


def main() -> None:
    with socket.create_server(("", PORT)) as listener:
        while True:
            connection, (source, _) = listener.accept()
            name = sys.argv[1] if sys.argv[1:] else source
            threading.Thread(target=_reply, args=(connection, name), daemon=True).start()


if __name__ == "__main__":
    main()
