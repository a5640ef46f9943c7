"""Follow docs/trial.md on two machines that already run keepalived, and compare each fault with its row of the table.

The test differs from a reader only in this:

* It fills in SECRET, and downloads the package's dependencies over this machine's network.
* Its faults end sooner, and its night has one minute.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import secrets
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from documents import reading
from documents.running import marked
from e2e.booting import wait_for_boot, wait_for_success
from e2e.debian_machines import PAIR, copy_package_sources, fresh_debian, run_online
from testbed import layout
from testbed.api import Testbed
from testbed.machines import bare, network, nodes
from testbed.shell import in_parallel, quiet, step, wait

__all__ = ["fresh_debian"]
pytestmark = [pytest.mark.e2e_long, pytest.mark.building, pytest.mark.timeout(900, func_only=True)]

PAGE = "docs/trial.md"
VIP = "192.168.0.80"
SECRET = secrets.token_hex(16)
VALUES = marked(PAGE, "values")[0].script + f"SECRET={SECRET}\n"
INSTALL, REMOVE = (block.script for block in marked(PAGE, *PAIR))
STATUS = marked(PAGE, "status")[0].script
PING = marked(PAGE, "client")[0].script
KEEPALIVED_VIP = "192.168.0.81"
KEEPALIVED_CONF = f"""vrrp_instance existing {{
    interface eth0
    virtual_router_id 51
    virtual_ipaddress {{
        {KEEPALIVED_VIP}/24
    }}
}}
"""
FAULT_S = 10
"""Long enough for a takeover, and for one that must not happen."""
BLOCKED_S = 30
"""How long spanning tree blocks a port after its carrier has returned."""
NIGHT_S = 60
TAKEOVER_MISSES = range(2, 7)
"""The page's "about 3 replies", with room for a busy machine."""


class Row:
    """A row of the page's table, with the machines that are its A and B."""

    def __init__(self, number: int, owner: str) -> None:
        (line,) = re.findall(rf"^\| {number}\. .+", reading.text(PAGE), re.MULTILINE)
        self.title, action, _, status = line.strip("| ").split(" | ")
        self.a = owner
        (self.b,) = set(PAIR) - {owner}
        self.commands = reading.INLINE.findall(action)
        (quotation,) = reading.INLINE.findall(status)
        self.status = quotation.replace("A ", f"{self.a} ").replace("B ", f"{self.b} ")


class Trial:
    """The two machines, and the log of the client's ping."""

    def __init__(self, testbed: Testbed, ping_log: Path) -> None:
        self.testbed = testbed
        self.ping_log = ping_log

    @contextlib.contextmanager
    def row(self, number: int, misses: range) -> Iterator[Row]:
        """Yield a row whose fault the caller causes and repairs. Meanwhile, ping may miss so many replies."""
        (owner,) = self.testbed.holders(VIP)
        row = Row(number, owner)
        missed_before = self.missed_replies()
        with step(row.title):
            yield row
            wait_until_ready()
            self.wait_for_reply()
        missed = self.missed_replies() - missed_before
        print(f"{row.title}: ping has missed {missed} replies")
        assert missed in misses

    def assert_status(self, row: Row, node: str) -> None:
        """Wait for the fault's effect. The node must then say what the row says, and the server have the address."""
        time.sleep(FAULT_S)  # a fixed time, because in some rows nothing may change
        assert row.status in shell(node, STATUS).splitlines()[0]
        assert self.testbed.holders(VIP) == {row.status.split()[0]}

    def missed_replies(self) -> int:
        return self.ping_log.read_text().count("no answer yet")

    def wait_for_reply(self) -> None:
        replies = self.ping_log.read_text().count("bytes from")
        wait(lambda: self.ping_log.read_text().count("bytes from") > replies, 30, "a reply to ping", every_s=0.2)


def test_each_fault_shows_what_its_row_says(fresh_debian: Testbed, tmp_path: Path) -> None:
    on_both(start_keepalived)
    wait(lambda: len(fresh_debian.holders(KEEPALIVED_VIP)) == 1, 30, "keepalived to elect a master")
    with keepalived_undisturbed(fresh_debian):
        on_both(lambda node: run_online(node, f"{VALUES}cd /srv/dist\n{INSTALL}"))
        wait_until_ready()

    with ping(tmp_path) as ping_log:
        trial = Trial(fresh_debian, ping_log)
        trial.wait_for_reply()
        with keepalived_undisturbed(fresh_debian):
            move_and_stop(trial)
        pull_cables(trial)
        reboot_and_cut_power(trial)
        reboot_switch(trial)
        time.sleep(FAULT_S)  # keepalived recovers from the switch's reboot, too
        with keepalived_undisturbed(fresh_debian):
            rest(trial)

    with keepalived_undisturbed(fresh_debian):
        on_both(remove)
    assert not fresh_debian.holders(VIP)


def move_and_stop(trial: Trial) -> None:
    with trial.row(1, misses=range(2)) as row:
        shell(row.a, row.commands[0])
        trial.assert_status(row, row.b)
    with trial.row(2, misses=range(2)) as row:
        stop, start = row.commands
        shell(row.a, stop)
        trial.assert_status(row, row.b)
        shell(row.a, start)
    assert trial.testbed.holders(VIP) == {row.b}


def pull_cables(trial: Trial) -> None:
    fault = trial.testbed.fault
    with trial.row(3, misses=range(1)) as row:
        fault.pull(row.b)
        trial.assert_status(row, row.a)
        fault.plug(row.b)
    with trial.row(4, misses=TAKEOVER_MISSES) as row:
        fault.pull(row.a)
        trial.assert_status(row, row.b)
        fault.plug(row.a)
    assert trial.testbed.holders(VIP) == {row.b}


def reboot_and_cut_power(trial: Trial) -> None:
    with trial.row(5, misses=range(2)) as row:
        previous_id = nodes.boot_id(row.a)
        quiet(*nodes.command(row.a, "sh", "-c", row.commands[0]))  # the shutdown may kill the command
        wait_for_boot(row.a, previous_id)
        trial.assert_status(row, row.b)
    with trial.row(6, misses=TAKEOVER_MISSES) as row:
        nodes.power_off(row.a)
        trial.assert_status(row, row.b)
        bare.power_on(row.a)
        wait_for_boot(row.a)
    assert trial.testbed.holders(VIP) == {row.b}


def reboot_switch(trial: Trial) -> None:
    """All ports lose their carrier. When it returns, spanning tree first blocks them."""
    fault = trial.testbed.fault
    outage_s = FAULT_S + BLOCKED_S
    with trial.row(7, misses=range(BLOCKED_S, outage_s + 15)) as row:
        for machine in (*PAIR, "client"):
            fault.pull(machine)
        fault.partition(*layout.PORTS)
        time.sleep(FAULT_S)
        for machine in (*PAIR, "client"):
            fault.plug(machine)
        time.sleep(BLOCKED_S)
        fault.heal()
    assert row.status in shell(row.a, STATUS)
    assert len(trial.testbed.holders(VIP)) == 1


def rest(trial: Trial) -> None:
    with trial.row(8, misses=range(1)) as row:
        histories = [shell(node, row.commands[0]) for node in PAIR]
        time.sleep(NIGHT_S)
        trial.assert_status(row, row.b)
        assert [shell(node, row.commands[0]) for node in PAIR] == histories


def remove(node: str) -> None:
    shell(node, f"cd /root\n{REMOVE}")
    log = shell(node, f"cat /root/trial-{node}.log")
    bundle = shell(node, f"tar --extract --to-stdout --file /root/trial-{node}.tar.gz")
    assert VIP in log
    assert VIP in bundle
    assert SECRET not in log + bundle
    assert not shell(node, "find /etc /usr /var/lib /run -name '*vyos-cluster*'")
    assert "vyos" not in shell(node, "getent passwd; getent group")


def start_keepalived(node: str) -> None:
    copy_package_sources(node)
    run_online(node, "apt-get update; apt-get install --yes --no-install-recommends keepalived")
    nodes.execute(node, "tee", "/etc/keepalived/keepalived.conf", stdin=KEEPALIVED_CONF)
    shell(node, "systemctl restart keepalived")


@contextlib.contextmanager
def keepalived_undisturbed(testbed: Testbed) -> Iterator[None]:
    """Assert that keepalived's master keeps its address, and that neither instance logs anything."""

    def observe() -> tuple[set[str], list[str]]:
        return testbed.holders(KEEPALIVED_VIP), [shell(node, "journalctl -u keepalived") for node in PAIR]

    before = observe()
    yield
    assert observe() == before


@contextlib.contextmanager
def ping(folder: Path) -> Iterator[Path]:
    """Run the page's ping on the client, and yield its log."""
    log = folder / "ping.log"
    log.touch()
    command = network.inside(layout.netns("client"), "sh", "-c", VALUES + PING)
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, start_new_session=True) as pipeline:
        try:
            yield log
        finally:
            os.killpg(pipeline.pid, signal.SIGTERM)


def wait_until_ready() -> None:
    for node in PAIR:
        wait_for_success(node, "vyos-cluster status --require-ready")


def on_both(action: Callable[[str], object]) -> None:
    in_parallel(*(functools.partial(action, node) for node in PAIR))


def shell(node: str, script: str) -> str:
    return nodes.execute(node, "sh", "-ec", script)
