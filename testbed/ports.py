"""TCP ports for servers that tests start in the machine's own network namespace."""

import socket


def reserve_port() -> int:
    """Return a TCP port of the loopback interface that is reserved for a minute.

    A port that is merely free can be given to another socket before the server has started. So this leaves a closed
    connection in TIME_WAIT on it. The kernel then picks the port for no other socket, but a server with SO_REUSEADDR
    can bind it. Go and asyncio set that option.
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port: int = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)):
            accepted, _ = listener.accept()
            accepted.close()
        return port
