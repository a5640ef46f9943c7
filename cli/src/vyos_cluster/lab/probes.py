"""The lab's client: it pings each shared address, and prints outages and changes of owners.

It uses the `ping` command with ten requests per second. Like any other client, it depends on its ARP cache.
"""

from __future__ import annotations

import contextlib
import subprocess
import threading
from collections.abc import Callable, Mapping

from vyos_api.states import State
from vyos_cluster.lab.namespaces import Lab
from vyos_cluster.lab.traffic import Connections
from vyos_cluster.output.diagnostics import CommandError

INTERVAL_S = 0.1
LOST_MIN = 3
"""How many requests in a row must get no reply for an outage. A single one may be lost by chance."""
CONNECTIONS = 1_000
SETTLE_S = 1.0
"""How long after a move the connections are checked."""

Echo = Callable[[str], None]


class PingProbe:
    """A `ping` of one address in the client's namespace."""

    def __init__(self, lab: Lab, address: str, echo: Echo) -> None:
        """Start the ping. Raises CommandError if it cannot be started."""
        self._address = address
        self._echo = echo
        # -O reports each missing reply, and -D adds the time. A pause in the output may only mean a busy machine.
        ping = ["env", "LC_ALL=C", "ping", "-n", "-O", "-D", "-i", f"{INTERVAL_S:g}", address]
        command = ["ip", "netns", "exec", lab.lan, *ping]
        try:
            self._ping = subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, bufsize=1, start_new_session=True
            )
        except FileNotFoundError:
            raise CommandError("ip is not installed (Debian: apt-get install iproute2)") from None
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self) -> None:
        assert self._ping.stdout is not None
        replied_s: float | None = None
        lost = 0
        for line in self._ping.stdout:
            if "no answer yet" in line:
                lost += 1
                if lost == LOST_MIN and replied_s is not None:
                    self._echo(f"{self._address} does not answer")
            elif "bytes from" in line:
                at_s = float(line[1 : line.index("]")])  # [1700000000.123456] 64 bytes from ...
                if replied_s is None:
                    self._echo(f"{self._address} answers")
                elif lost >= LOST_MIN:
                    self._echo(f"{self._address} answers again, {at_s - replied_s:.1f} s after its last answer")
                replied_s = at_s
                lost = 0

    def poll(self) -> None:
        """Raise CommandError if the ping has ended."""
        if self._ping.poll() is not None:
            raise CommandError("ping ended; is that of iputils installed? (Debian: apt-get install iputils-ping)")

    def stop(self) -> None:
        """Stop the ping."""
        self._ping.kill()
        self._ping.wait()
        self._thread.join()


class Owners:
    """The owners of the groups according to the running routers. Prints each change."""

    def __init__(self, lab: Lab, routers: tuple[str, ...], addresses: Mapping[str, str], echo: Echo) -> None:
        self._lab = lab
        self._routers = routers
        self._echo = echo
        self._addresses: dict[str, list[str]] = {}
        """The shared addresses, by group."""
        for address, group in addresses.items():
            self._addresses.setdefault(group, []).append(address)
        self._before: dict[str, tuple[str, ...]] = {}
        """The owners that were last printed, by group. A split brain has several."""
        self._running = frozenset(routers)

    def poll(self) -> bool:
        """Query every router, and print what has changed. Returns whether a group has a new owner."""
        owners: dict[str, list[str]] = {group: [] for group in self._addresses}
        reasons: dict[str, str] = {}
        running = set()
        for router in self._routers:
            report = self._lab.report(router)
            if report is None:
                continue
            running.add(router)
            for cluster in report["clusters"]:
                for group in cluster["groups"]:
                    if group["state"] == State.OWNER:
                        owners[group["name"]].append(router)
                        reasons[group["name"]] = group["reason"] or ""

        for router in sorted(self._running ^ running):
            self._echo(f"the daemon of {router} {'is running' if router in running else 'has stopped'}")
        self._running = frozenset(running)

        before = dict(self._before)
        for group, claimants in owners.items():
            now = tuple(claimants)
            if now and now != self._before.get(group):
                self._before[group] = now
                names = " and ".join(now)
                what = ", ".join(self._addresses[group])
                verb = "owns" if len(now) == 1 else "each own"
                self._echo(f"group {group}: {names} {verb} {what} ({reasons[group]})")
        return self._before != before


class GatewayProbe:
    """TCP connections from a host inside a gateway to one outside. Prints how many survive each move."""

    def __init__(self, lab: Lab, server: str, echo: Echo) -> None:
        self._connections = Connections(*lab.hosts, server)
        self._echo = echo
        self._moved = threading.Event()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(server,), daemon=True)
        self._thread.start()

    def moved(self) -> None:
        """Signal a new owner. The first call opens the connections, and each later call checks them."""
        self._moved.set()

    def stop(self) -> None:
        """End the client and the server."""
        self._stopped.set()
        self._moved.set()
        self._connections.close()

    def _run(self, server: str) -> None:
        opened = False
        with contextlib.suppress(EOFError, ValueError):  # `stop` has closed the pipes
            while self._moved.wait() and not self._stopped.wait(SETTLE_S):
                self._moved.clear()
                if opened:
                    self._echo(str(self._connections.check()))
                    continue
                self._connections.open(CONNECTIONS)
                self._echo(f"{self._connections.wait():,} connections to {server} are open through the gateway")
                opened = True
