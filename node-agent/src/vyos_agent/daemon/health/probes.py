"""Run a health check once. The caller sets the timeout, and this module limits how many bytes are read.

Servers are not trusted, so no response may cause an unexpected exception or use much memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import re
import socket
import ssl
from collections.abc import Callable

from vyos_agent.daemon.host.systemd import UP, Systemd, SystemdError, SystemdUnreachable
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.process.clock import now
from vyos_api.agent.node_config import HttpProbe, LinkProbe, TcpProbe, UnitProbe

LINE_MAX = 1024
"""Longest status line."""
REST_MAX = 65_536
REST_S = 0.1
"""How much of a response is read after the status line, and for how long. The check does not need the rest, but some
servers log an error if the client does not read it."""
INTERIM_MAX = 4
"""How many interim responses are skipped."""
STATUS = re.compile(rb"HTTP/1\.[01] ([1-5][0-9][0-9])[ \r\n]")
_WRONG_STATUS = "status"
PROXY_RESTART_MS = 30_000
"""How long a restart of kube-proxy may take. A Service whose pod is replaced meanwhile is down for as long."""


async def tcp(probe: TcpProbe) -> str:
    """Connect to a port. Returns what went wrong, or "" for success."""
    loop = asyncio.get_running_loop()
    family = socket.AF_INET6 if ":" in probe.address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC) as sock:
            await loop.sock_connect(sock, (probe.address, probe.port))
    except OSError as error:
        return f"port {probe.port}: {_text(error)}"
    return ""


async def http(probe: HttpProbe) -> str:
    """Send a GET request, and compare the status code. Returns what went wrong, or "" for success."""
    try:
        tls = _unverified() if probe.tls else None
        name = _server_name(probe.host) if probe.tls else None
        reader, writer = await asyncio.open_connection(
            probe.address, probe.port, limit=LINE_MAX, ssl=tls, server_hostname=name
        )
    except (OSError, ValueError) as error:  # ValueError: a host name that TLS cannot send
        return f"port {probe.port}: {_text(error)}"

    try:
        lines = f"GET {probe.path} HTTP/1.1", f"Host: {probe.host}", "User-Agent: vyos-cluster", "Connection: close"
        writer.write("\r\n".join((*lines, "", "")).encode("ascii"))
        status = await _final_status(reader, probe.expect)
        if status is None:
            return f"port {probe.port}: the response is not HTTP"
        await _read_rest(reader)
    except ValueError:  # the first line is too long
        return f"port {probe.port}: the response is not HTTP"
    except OSError as error:
        return f"port {probe.port}: {_text(error)}"
    finally:
        writer.transport.abort()

    if status == probe.expect or (probe.expect is None and 200 <= status < 400):
        return ""
    return f"{_WRONG_STATUS} {status}, not {probe.expect or '200 to 399'}"


class ServiceProbe:
    """Asks kube-proxy whether a Service has a pod on this node.

    kube-proxy gives no response while it restarts, but its rules still lead to the pod. So a success stays valid for a
    while, if `may_restart()`. It does not for good, because the rules no longer follow the pods.
    """

    def __init__(self, probe: HttpProbe, may_restart: Callable[[], bool]) -> None:
        self._probe = probe
        self._may_restart = may_restart
        self._valid_until_ms = 0

    async def __call__(self) -> str:
        """Return what went wrong, or "" for success."""
        problem = await http(self._probe)
        if problem and not problem.startswith(_WRONG_STATUS) and now() < self._valid_until_ms and self._may_restart():
            return ""
        self._valid_until_ms = 0 if problem else now() + PROXY_RESTART_MS
        return problem


async def _final_status(reader: asyncio.StreamReader, expected: int | None) -> int | None:
    """Return the status code after any interim responses, such as 103 (RFC 9110, 15.2); None if it is not HTTP."""
    for _ in range(INTERIM_MAX + 1):
        status_line = STATUS.match(await reader.readline())
        status = int(status_line[1]) if status_line else None
        if status is None or status >= 200 or status == expected:
            break
        await _skip_headers(reader)
    return status


async def _skip_headers(reader: asyncio.StreamReader) -> None:
    """Read up to an empty line, but at most REST_MAX bytes. A Link header may be longer than the reader's limit."""
    latest = b"\n"
    for _ in range(REST_MAX):
        byte = await reader.read(1)
        latest = latest[-2:] + byte
        if not byte or latest.endswith((b"\n\n", b"\n\r\n")):
            return


def link(probe: LinkProbe, links: Callable[[str], Link | None]) -> str:
    """Look up an interface. Returns what is wrong with it, or "" if it has a carrier."""
    interface = links(probe.interface)
    if interface is None:
        return f"{probe.interface} does not exist"
    return "" if interface.up else f"{probe.interface} is down"


async def unit(probe: UnitProbe, systemd: Systemd, limit_s: float) -> str | None:
    """Ask for the state of a unit. Returns what is wrong with it, "" if it is active, or None if systemd is busy."""
    try:
        async with asyncio.timeout(limit_s):
            await systemd.tried()
            row = await systemd.state(probe.name, watch=False)
    except TimeoutError:  # the next attempt to connect may be seconds away
        if systemd.is_busy:
            return None
        return f"cannot ask systemd: {systemd.problem}" if systemd.problem else f"timed out after {limit_s:g} s"
    except (SystemdError, SystemdUnreachable) as error:
        return None if systemd.is_busy else f"cannot ask systemd: {error}"
    if row.active in UP:
        return ""
    return f"{probe.name} does not exist" if row.load == "not-found" else f"{probe.name} is {row.active}"


def _text(error: OSError | ValueError) -> str:
    """Return the cause of an error. asyncio's messages only repeat the address."""
    if isinstance(error, ssl.SSLError) or not isinstance(error, OSError) or error.errno is None:
        return str(error)
    return os.strerror(error.errno)


async def _read_rest(reader: asyncio.StreamReader) -> None:
    left = REST_MAX
    with contextlib.suppress(OSError):  # includes TimeoutError
        async with asyncio.timeout(REST_S):
            while left > 0 and (data := await reader.read(left)):
                left -= len(data)


def _server_name(host: str) -> str:
    """Return the name for TLS: without a port, and without the brackets of an IPv6 address.

    Raises ValueError for a name that TLS cannot send. asyncio would raise it only after opening a socket.
    """
    if host.startswith("["):
        return host[1:].partition("]")[0]
    name = host.partition(":")[0] if host.count(":") == 1 else host
    name.encode("idna")  # only to raise the error
    return name


@functools.cache
def _unverified() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # without loading certificates, which takes time
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
