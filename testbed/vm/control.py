"""Connections to QEMU and to the agent in a guest. Both answer JSON commands on a Unix socket.

QEMU's protocol is QMP; the guest runs Debian's qemu-guest-agent.
"""

import base64
import itertools
import json
import socket
import time
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from testbed.shell import TestbedError

_POLL_S = 0.05
_identifiers = itertools.count(1)


class Control:
    """One connection, to be used in a `with` block. Its time limit applies to all commands together."""

    def __init__(self, path: Path, timeout_s: float) -> None:
        self._path = path
        self._end_s = time.monotonic() + timeout_s
        self._socket = socket.socket(socket.AF_UNIX)
        self._received = b""

    def __enter__(self) -> Self:
        try:
            self._socket.connect(str(self._path))
        except OSError:
            self._socket.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._socket.close()

    def ask(self, command: str, **arguments: Any) -> Any:
        """Send a command and return its result. Raises TestbedError, also if there is no answer in time."""
        self._socket.sendall(json.dumps({"execute": command, "arguments": arguments}).encode() + b"\n")
        while True:
            reply = self._line(command)
            if "error" in reply:
                raise TestbedError(f"{self._path.name}: {command}: {reply['error']['desc']}")
            if "return" in reply:  # otherwise, it is QEMU's greeting or an event
                return reply["return"]

    def sync(self) -> None:
        """Skip the guest agent's answers to earlier connections, and wait until it answers this one."""
        number = next(_identifiers)
        reply = self.ask("guest-sync", id=number)
        while reply != number:
            reply = self._line("guest-sync").get("return")

    def execute(self, command: tuple[str, ...], stdin: str | None) -> tuple[int, str, str]:
        """Run a program in the guest, and return its exit code, output and error output."""
        given = {} if stdin is None else {"input-data": base64.b64encode(stdin.encode()).decode()}
        started = self.ask("guest-exec", path=command[0], arg=command[1:], **given, **{"capture-output": True})
        while not (status := self.ask("guest-exec-status", pid=started["pid"]))["exited"]:
            time.sleep(_POLL_S)
        out, err = (
            base64.b64decode(status.get(name, "")).decode(errors="replace") for name in ("out-data", "err-data")
        )
        return status.get("exitcode", -status.get("signal", 0)), out, err

    def _line(self, command: str) -> dict[str, Any]:
        while b"\n" not in self._received:
            left_s = self._end_s - time.monotonic()
            if left_s <= 0:
                raise TestbedError(f"{self._path.name}: no answer to {command} in time")
            self._socket.settimeout(left_s)
            try:
                data = self._socket.recv(1 << 16)
            except TimeoutError:
                continue
            if not data:
                raise TestbedError(f"{self._path.name}: the connection ended during {command}")
            self._received += data
        line, _, self._received = self._received.partition(b"\n")
        reply: dict[str, Any] = json.loads(line)
        return reply
