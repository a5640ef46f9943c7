"""Queries to Kubernetes through kubectl, which supports every kubeconfig and authentication method.

The commands therefore have exactly the permissions of the user. A VyosCluster may contain a pre-shared secret, which is
never printed.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vyos_api import limits, names
from vyos_api.escaping import printable
from vyos_api.runtime.times import milliseconds
from vyos_cluster.output import waiting
from vyos_cluster.output.diagnostics import CommandError

if TYPE_CHECKING:  # a query of a daemon starts without the models
    from vyos_api.models.v1alpha1 import VyosCluster

PROGRAM = "kubectl"
RESOURCE = f"{names.PLURAL}.{names.GROUP}"
AGENTS = "vyos-cluster-agents"
"""The chart's default for the agents' namespace."""
LIMIT_S = 60.0
"""Time limit for kubectl. Its own --request-timeout applies to each of up to eight requests, and not to `exec`. The
longest request to a daemon takes 30 s (`force --wait`)."""
EXPIRED_S = limits.AGENT_LEASE_S + 15
"""The age at which an agent's Lease has expired, even if this machine's clock is a little ahead."""
API_SERVER = "kubectl: the API server is slow or unreachable; on a router, --socket queries its daemon directly"
"""What a slow kubectl waits for."""
ASKS_FOR_USER = b"Please enter Username:"
"""What kubectl writes to its standard output if the kubeconfig has no credentials. It then waits for a reply."""
POLL_S = 0.2
KLOG_LEVELS = ("E", "W", "I")
"""First letters of the log lines that kubectl's libraries write to stderr (klog: E1128 19:20:00 …)."""


class KubectlError(CommandError):
    """Kubernetes cannot be queried, or rejects the request. The message says why."""


@dataclasses.dataclass(frozen=True, slots=True)
class KubectlResult:
    """The result of kubectl: its exit code, standard output, and the messages from stderr."""

    code: int
    stdout: str
    stderr: str


class _Pipe:
    """A pipe whose text can be read while the program that writes it still runs."""

    def __init__(self) -> None:
        self._read_end, self.write_end = os.pipe()
        os.set_blocking(self._read_end, False)
        self._received = b""
        self._lock = threading.Lock()

    def text(self) -> str:
        """Return all that has been written so far."""
        with self._lock, contextlib.suppress(BlockingIOError):
            while chunk := os.read(self._read_end, 65_536):
                self._received += chunk
        return self._received.decode(errors="replace")

    def close(self) -> None:
        os.close(self._read_end)
        os.close(self.write_end)


@dataclasses.dataclass(frozen=True, slots=True)
class Kubectl:
    """kubectl with its options for the cluster. None uses the default of the kubeconfig."""

    context: str | None = None
    kubeconfig: Path | None = None
    namespace: str = AGENTS
    """The namespace of the agents."""
    limit_s: float = LIMIT_S

    def run_unchecked(self, *arguments: str, stdin: str | None = None, awaited: str = API_SERVER) -> KubectlResult:
        """Run kubectl, and return its result even if it fails. Raises KubectlError if it cannot run or times out.

        If it is slow, stderr says that the command waits for `awaited`. A credential plugin may ask the user to log in
        instead. Its prompt is then shown, and without `stdin`, it can read the reply from the terminal.
        """
        command = [PROGRAM]
        if self.context is not None:
            command.append(f"--context={self.context}")
        if self.kubeconfig is not None:
            command.append(f"--kubeconfig={self.kubeconfig}")
        command += arguments

        try:
            with contextlib.closing(_Pipe()) as stderr:
                return self._run(command, stdin, stderr, awaited)
        except FileNotFoundError:
            raise KubectlError(f"there is no {PROGRAM} in PATH, which is needed to query Kubernetes") from None
        except (OSError, ValueError) as error:  # an argument with a NUL, or longer than the system allows
            raise KubectlError(f"{PROGRAM} cannot be run: {error}") from None

    def _run(self, command: list[str], stdin: str | None, stderr: _Pipe, awaited: str) -> KubectlResult:
        try:
            with (
                waiting.for_program(awaited, lambda: _prompts(stderr.text())),
                subprocess.Popen(
                    command,
                    stdin=None if stdin is None else subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=stderr.write_end,
                ) as process,
            ):
                try:
                    stdout = self._output(process, stdin)
                finally:
                    process.kill()
        except subprocess.TimeoutExpired:
            fix = "--socket queries a router directly"
            if _prompts(stderr.text()):
                fix = f"if it has asked you to log in, do that with `{PROGRAM} get {names.PLURAL}` first"
            raise KubectlError(f"{PROGRAM} timed out after {self.limit_s:g} s; {fix}") from None
        if stdout.startswith(ASKS_FOR_USER):
            what = f"{PROGRAM} asks for a user name, because the kubeconfig has no credentials for this context"
            raise KubectlError(f"{what}; check its user with `{PROGRAM} config view`, or select another with --context")
        return KubectlResult(process.returncode, stdout.decode(errors="replace"), _error_message(stderr.text()))

    def _output(self, process: subprocess.Popen[bytes], stdin: str | None) -> bytes:
        """Return kubectl's standard output when it ends, or asks for a user name. Raises TimeoutExpired."""
        if stdin is not None:  # this input ends, so kubectl cannot wait for a reply
            return process.communicate(stdin.encode(errors="replace"), self.limit_s)[0]
        end_s = time.monotonic() + self.limit_s
        while True:
            try:
                return process.communicate(timeout=POLL_S)[0]
            except subprocess.TimeoutExpired as unfinished:
                if unfinished.stdout and unfinished.stdout.startswith(ASKS_FOR_USER):
                    return unfinished.stdout
                if time.monotonic() >= end_s:
                    raise

    def run(self, *arguments: str) -> str:
        """Run kubectl, and return its standard output. Raises KubectlError if it fails."""
        result = self.run_unchecked(*arguments)
        if result.code:
            raise KubectlError(result.stderr or f"{PROGRAM} ended with exit code {result.code} and no message")
        return result.stdout

    def get(self, *arguments: str) -> dict[str, Any]:
        """Run `kubectl get`, and return the parsed object. Raises KubectlError."""
        text = self.run("get", *arguments, "--output=json")
        try:
            parsed = json.loads(text)
        except ValueError:
            parsed = None
        if not isinstance(parsed, dict):
            raise KubectlError(f"{PROGRAM} get did not return a JSON object")
        return parsed

    def current_context(self) -> str | None:
        """Return the name of the kubeconfig's current context; None without one, or without kubectl."""
        try:
            return self.run("config", "current-context").strip() or None
        except KubectlError:
            return None

    def clusters(self) -> tuple[list[VyosCluster], list[str]]:
        """Return the usable VyosClusters, and an error for each cluster that is invalid or has no chart installed.

        The API server accepts some errors that only the operator finds. Such a cluster is usable if it still runs an
        earlier spec. Raises KubectlError, also if no cluster is usable.
        """
        from vyos_cluster.connect import resource_parser  # it loads the models, which a router does not need

        clusters, errors = resource_parser.usable(self.get(RESOURCE).get("items", []))
        if errors and not clusters:
            raise KubectlError("; ".join(errors))

        has_reports = any(cluster.status.nodes for cluster in clusters)
        expired = self._expired_leases() if has_reports else set()
        return [_with_unknown_members(cluster, expired) for cluster in clusters], errors

    def _expired_leases(self) -> set[str]:
        """Return the names of the agents' expired Leases; none if the user may not list them.

        The operator also reports expired Leases, but not while it cannot reach the API server either.
        """
        where = (f"--namespace={self.namespace}", f"--selector={names.LABEL_NODE}")
        try:
            leases = self.get("leases", *where, "--show-managed-fields")["items"]
        except KubectlError:
            return set()
        oldest_ms = (time.time() - EXPIRED_S) * 1000
        return {
            meta["name"]
            for meta in (lease["metadata"] for lease in leases)
            # These times come from the API server's clock, whereas renewTime comes from a router's clock.
            if all(milliseconds(write.get("time")) < oldest_ms for write in meta.get("managedFields", ()))
        }


def _with_unknown_members(cluster: VyosCluster, expired_leases: set[str]) -> VyosCluster:
    """Add the members whose Lease has expired to `status.unknownMembers`, so that their stale reports are ignored."""
    status = cluster.status
    expired = {entry.name for entry in status.nodes if names.agent_lease(entry.name) in expired_leases}
    unknown = tuple(sorted(expired.union(status.unknown_members or ())))
    return cluster.model_copy(update={"status": status.model_copy(update={"unknown_members": unknown})})


def _prompts(stderr: str) -> str:
    """Return the lines that may ask the user for something: all but kubectl's logs and the API server's warnings."""
    lines = (line for line in stderr.replace("\r\n", "\n").split("\n") if not _logged(line))
    text = "\n".join(printable(line.expandtabs()) for line in lines if not line.startswith("Warning: "))
    return text if text.strip() else ""


def _error_message(stderr: str) -> str:
    """Return kubectl's messages in one line, without the log lines of its libraries."""
    lines: Sequence[str] = [line for line in stderr.splitlines() if line.strip() and not _logged(line)]
    return printable(" ".join(lines or stderr.split()))


def _logged(line: str) -> bool:
    return line.startswith(KLOG_LEVELS) and line[1:5].isdigit()
