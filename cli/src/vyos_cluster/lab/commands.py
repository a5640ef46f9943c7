"""Command line of `vyos-cluster lab`."""

from __future__ import annotations

import os
import re
import shutil
import signal
import sys
import threading
import time
from pathlib import Path
from types import FrameType
from typing import Annotated

import typer

from vyos_api import text_file
from vyos_cluster.lab import layout
from vyos_cluster.lab.namespaces import DEFAULT_NAME, Lab
from vyos_cluster.lab.probes import GatewayProbe, Owners, PingProbe
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.output.exits import exit_on_error

PROGRAM = "vyos-cluster"
POLL_S = 0.1
SLOW_MS = 5_000
"""Dead intervals above this are long for a demonstration, so `lab up` recommends --fast."""
NAME = re.compile(r"[a-z0-9][-a-z0-9]{0,19}")

app = typer.Typer(no_args_is_help=True)
Name = Annotated[str, typer.Option("--name", help="Name of the lab, if there are several.")]
Router = Annotated[str, typer.Argument(metavar="ROUTER", help="A member of the cluster, such as node1.")]
Port = Annotated[str, typer.Argument(metavar="INTERFACE", help="One of its interfaces, such as eth0.")]


@app.callback()
def _about() -> None:
    """Try failover on this machine: real daemons in network namespaces, and a client that pings. Needs root.

    In one terminal: vyos-cluster lab up examples/gateway.yaml. In another: vyos-cluster lab kill node1.

    The Debian package has the folder examples in /usr/share/doc/vyos-cluster.
    """


@app.command()
def up(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Manifest of a VyosCluster. It needs no Secret.")],
    fast: Annotated[
        bool, typer.Option("--fast", help="Set the keepalive interval to 200 ms and the dead interval to 3 s.")
    ] = False,
    name: Name = DEFAULT_NAME,
) -> None:
    """Create the routers, start their daemons, and print what happens. Press Ctrl-C to remove everything."""
    with exit_on_error("lab"):
        _up(_lab(name), file, fast=fast)


@app.command()
def down(name: Name = DEFAULT_NAME) -> None:
    """Stop a lab, or remove what a killed one left behind."""
    with exit_on_error("lab"):
        lab = _lab(name)
        was_running = lab.end_owner()
        had_leftovers = lab.sweep()
        typer.echo("The lab was removed." if was_running or had_leftovers else f"There is no lab named {name}.")


@app.command()
def kill(
    router: Router,
    guardian: Annotated[bool, typer.Option("--guardian", help="Kill the guardian too, as in a container.")] = False,
    name: Name = DEFAULT_NAME,
) -> None:
    """Kill a router's daemon (SIGKILL). Its guardian releases the addresses, and another router takes over."""
    with exit_on_error("lab"):
        _lab(name).kill(router, guardian=guardian)


@app.command()
def start(router: Router, name: Name = DEFAULT_NAME) -> None:
    """Start a router's daemon again."""
    with exit_on_error("lab"):
        _lab(name).start(router)


@app.command()
def cut(router: Router, interface: Port, name: Name = DEFAULT_NAME) -> None:
    """Disconnect the cable of an interface."""
    with exit_on_error("lab"):
        _lab(name).cable(router, interface, plugged=False)


@app.command()
def mend(router: Router, interface: Port, name: Name = DEFAULT_NAME) -> None:
    """Connect the cable of an interface again."""
    with exit_on_error("lab"):
        _lab(name).cable(router, interface, plugged=True)


def _lab(name: str) -> Lab:
    if not NAME.fullmatch(name):
        raise CommandError(f"--name {name}: must be 1 to 20 lower-case letters, digits and '-'")
    if os.geteuid() != 0:
        raise CommandError("network namespaces need root; run this with sudo, or `make demo KEEP=1` in a clone")
    return Lab(name)


def _up(lab: Lab, file: Path, *, fast: bool) -> None:
    try:
        text = text_file.read(file)
    except text_file.UnreadableFile as error:
        raise CommandError(f"{file}: {error}") from None
    planned = layout.plan(text, fast=fast)

    over = threading.Event()
    began_s = time.monotonic()
    lock = threading.Lock()

    def echo(text: str) -> None:
        with lock:
            typer.echo(f"{time.monotonic() - began_s:6.1f} s  {text}")
            sys.stdout.flush()

    def stop(_number: int, _frame: FrameType | None) -> None:
        over.set()

    with lab.owned():
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, stop)
        lab.sweep()
        lab.directory.mkdir(mode=0o700, parents=True)

        probes: list[PingProbe] = []
        gateway: GatewayProbe | None = None
        try:
            for note in planned.notes:
                echo(f"note: {note}")
            if planned.dead_ms > SLOW_MS:
                echo(f"note: a failure is detected after {planned.dead_ms / 1000:g} s; --fast reduces this to 3 s")
            lab.build(planned)
            echo(f"running: {', '.join(planned.routers)}. Press Ctrl-C to remove the lab.")
            option = "" if lab.name == DEFAULT_NAME else f" --name {lab.name}"
            kill = f"{_program()} lab kill {planned.routers[0]}{option}"
            echo(f"To see a failover, run this in another terminal: {kill}")

            probes += [PingProbe(lab, address, echo) for address in planned.addresses]
            owners = Owners(lab, planned.routers, planned.addresses, echo)
            if planned.gateway is not None:
                _, outside = planned.gateway
                gateway = GatewayProbe(lab, str(outside.host.ip), echo)

            while not over.wait(POLL_S):
                has_new_owner = owners.poll()
                if has_new_owner and gateway is not None:
                    gateway.moved()
                for probe in probes:
                    probe.poll()
        finally:
            # A further Ctrl-C would reach the `ip` commands of the removal. They inherit an ignored signal.
            signal.signal(signal.SIGINT, signal.SIG_IGN)
            for probe in probes:
                probe.stop()
            if gateway is not None:
                gateway.stop()
            lab.sweep()
    typer.echo("The lab was removed.")


def _program() -> str:
    """Return the name of this program, or its path if the program is not in PATH."""
    return PROGRAM if shutil.which(PROGRAM) or Path(sys.argv[0]).name != PROGRAM else sys.argv[0]
