"""Run commands against the socket of a complete daemon."""

from __future__ import annotations

from click.testing import Result
from typer.testing import CliRunner

from testbed.lan.routers import Router
from vyos_cluster.__main__ import app

RUNS = "ExecStart=/bin/sleep 1000"


def command(router: Router, *words: str) -> Result:
    result = CliRunner().invoke(app, [*words, f"--socket={router.socket}"], catch_exceptions=False)
    print(router.name, words, result.output)
    return result


def force(router: Router, *words: str) -> tuple[int, int]:
    """Return the exit code, and the number of groups that are reported to have moved."""
    result = command(router, "force", *words)
    return result.exit_code, result.stdout.count("->")
