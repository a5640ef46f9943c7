"""Accept the streams of standbys. Connections from non-member addresses are closed before the TLS handshake.

A standby connects, names its cluster, authenticates by TLS, and asks for a group in its HELLO record. The `EntrySender`
then takes the stream, and sends that group's conntrack entries.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket

from vyos_agent.conntrack import stream
from vyos_agent.conntrack.entry import Malformed
from vyos_agent.conntrack.sender import EntrySender
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.conntrack.stream import Hello, Kind, Stream
from vyos_api.states import SyncError
from vyos_api.status.finding import Finding

HANDSHAKES_MAX = 64
"""The maximum number of unauthenticated connections. A member opens one connection for each of up to 32 groups.

A member's pods share its address. At the limit, the oldest connection is therefore closed, forwarded connections first.
"""
HELLO_MAX = 4096
BACKLOG = 4096
"""The default of net.core.somaxconn. If a burst fills the queue, a standby's SYN is dropped."""
# The socket options that keep and return the headers of a connection's SYN, from linux/tcp.h.
_SAVE_SYN = 27
_SAVED_SYN = 28
_SYN_BYTES = 512
_IPV4_TTL_AT = 8
_IPV6_HOP_LIMIT_AT = 7


class Listener:
    """The TCP ports of all clusters."""

    def __init__(self, context: Context, sender: EntrySender) -> None:
        self.problems: dict[int, Finding] = {}
        """Why a port is not open."""
        self._context = context
        self._sender = sender
        self._sockets: dict[tuple[int, int], socket.socket] = {}
        self._handshakes: dict[socket.socket, bool] = {}
        """The pending handshakes, oldest first. The value is whether the SYN came directly from a member."""

    def apply_config(self) -> None:
        """Listen on exactly the configured ports. Call it again from time to time if there are `problems`."""
        loop = asyncio.get_running_loop()
        ports = [cluster.port for cluster in self._context.clusters.values()]
        wanted = {(family, port) for port in ports for family in (socket.AF_INET, socket.AF_INET6)}
        for where in self._sockets.keys() - wanted:
            loop.remove_reader(self._sockets[where])
            self._sockets.pop(where).close()
        self.problems = {}
        for family, port in wanted - self._sockets.keys():
            try:
                sock = _listen(family, port)
                self._sockets[family, port] = sock
                loop.add_reader(sock, self._accept, sock)
            except OSError as error:
                if error.errno != errno.EAFNOSUPPORT:
                    fact = f"cannot listen on TCP port {port} ({error.strerror})"
                    self.problems[port] = Finding(fact, "change spec.port")

    def _accept(self, listening: socket.socket) -> None:
        try:
            sock, (scoped_address, *_) = listening.accept()
        except OSError:  # the connection was already reset
            return
        address, _, _ = scoped_address.partition("%")
        if not any(address in cluster.peers for cluster in self._context.clusters.values()):
            self._context.errors[SyncError.STRANGER] += 1
            sock.close()
            return
        self._handshakes[sock] = _is_direct(sock)
        self._context.spawn(self._serve(sock))
        if len(self._handshakes) > HANDSHAKES_MAX:
            oldest = next(iter(self._handshakes))
            forwarded = (pending for pending, is_direct in self._handshakes.items() if not is_direct)
            evicted = next(forwarded, oldest)
            del self._handshakes[evicted]
            with contextlib.suppress(OSError):
                evicted.shutdown(socket.SHUT_RDWR)  # the socket's task then reads EOF and closes it

    async def _serve(self, sock: socket.socket) -> None:
        try:
            async with asyncio.timeout(stream.SILENCE_S):
                cluster, secured = await self._authenticate(sock)
        except (OSError, EOFError, Malformed):
            was_evicted = sock not in self._handshakes
            self._context.errors[SyncError.BUSY if was_evicted else SyncError.UNAUTHENTICATED] += 1
            return
        finally:
            self._handshakes.pop(sock, None)
        with contextlib.closing(secured), contextlib.suppress(OSError, EOFError):
            try:
                kind, body = await secured.receive(stream.SILENCE_S, HELLO_MAX)
                if kind != Kind.HELLO:
                    raise Malformed("the first record must be HELLO")
                hello = stream.decode(body, Hello)
                await self._sender.serve((cluster, hello.group), hello, secured)
            except Malformed:
                self._context.errors[SyncError.GARBAGE] += 1

    async def _authenticate(self, sock: socket.socket) -> tuple[str, Stream]:
        with contextlib.ExitStack() as failed:
            failed.callback(sock.close)
            sock.setblocking(False)
            preamble = b""
            while len(preamble) < stream.PREAMBLE_BYTES:
                more = await asyncio.get_running_loop().sock_recv(sock, stream.PREAMBLE_BYTES - len(preamble))
                if not more:
                    raise EOFError
                preamble += more
            cluster = preamble.removeprefix(stream.MAGIC).hex()
            if cluster not in self._context.credentials:
                raise Malformed("it names no cluster of this node")
            failed.pop_all()  # from here on, asyncio closes the socket
        return cluster, await Stream.secure(sock, self._context.credentials[cluster].server)


def _is_direct(sock: socket.socket) -> bool:
    """Return whether a connection's SYN arrived without being forwarded. Returns False if a SYN cookie was used."""
    try:
        ttl_at = _IPV4_TTL_AT if sock.family == socket.AF_INET else _IPV6_HOP_LIMIT_AT
        headers = sock.getsockopt(socket.IPPROTO_TCP, _SAVED_SYN, _SYN_BYTES)
        return headers[ttl_at] == stream.HOP_LIMIT
    except (OSError, IndexError):
        return False


def _listen(family: int, port: int) -> socket.socket:
    sock = stream.tcp_socket(family)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        sock.bind(("", port))
        sock.setsockopt(socket.IPPROTO_TCP, _SAVE_SYN, 1)
        sock.listen(BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock
