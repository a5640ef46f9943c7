"""Run commands against the socket of a complete daemon."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import Result
from typer.testing import CliRunner

from daemon.support import hosts
from testbed.lan.routers import Lan, Router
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


@pytest.fixture
def machines(routers: Lan, tmp_path: Path) -> Iterator[dict[str, hosts.Host]]:
    """Give each router a systemd with the unit vpn."""
    if why := hosts.why_impossible():
        pytest.skip(why)
    with contextlib.ExitStack() as stack:
        by_name = {name: stack.enter_context(hosts.host(tmp_path / f"h{name}")) for name in routers.routers}
        for name, machine in by_name.items():
            machine.service("vpn", RUNS)
            routers[name].environment["DBUS_SYSTEM_BUS_ADDRESS"] = machine.address
        yield by_name
