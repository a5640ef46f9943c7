"""The memory that the daemon shares with its guardian, and what the guardian does by itself."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from testbed.netns import ip
from vyos_agent.daemon.kernel import rtnetlink
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.rtnetlink import KernelAddress
from vyos_agent.guardian import plan as release_plan
from vyos_agent.guardian import process as guardian
from vyos_agent.guardian.plan import Plan, PreparedDatagram, ReleasePlans
from vyos_api.agent.node_config import Address

FRAME = (2, 694, ("192.0.2.1", 694), (), b"frame")
SHARED, OTHER = Address("192.0.2.7", 24, "eth0"), Address("192.0.2.8", 24, "eth0")


def plan(word: bytes) -> Plan:
    return (word,), (FRAME,), ("", ())


def test_newest_plan_is_used() -> None:
    plans = ReleasePlans()
    first, second = plans.open(), plans.open()
    assert (first, second) == (0, 1)
    assert plans.read(0) is None
    for word in (b"a", b"b", b"c"):
        assert plans.write(0, plan(word))
        assert plans.read(0) == plan(word)
    assert plans.read(1) is None


@pytest.mark.rule("GUARD-7")
@pytest.mark.parametrize("written", [0, 3, 15, 17, 30])
def test_incomplete_plan_is_ignored(written: int) -> None:
    plans = ReleasePlans()
    memory = memoryview(plans.run_by_ms.obj)  # all of the shared memory
    used = 2 * (release_plan.TABLE_BYTES + release_plan.COPY_BYTES)
    for word in (b"former", b"present", b"unfinished"):
        before = bytes(memory[:used])
        plans.write(0, plan(word))
    changed = [i for i, (old, new) in enumerate(zip(before, memory[:used], strict=True)) if old != new]
    for at in changed[written:]:  # as if the daemon had died after so many bytes
        memory[at] = before[at]
    assert plans.read(0) == plan(b"present")


def test_oversized_plan_cancels_the_release(caplog: pytest.LogCaptureFixture) -> None:
    plans = ReleasePlans()
    release = PreparedRelease(plans, "edge")
    release.prepare([FRAME], ())
    release.end_turn(5_000)
    assert plans.run_by_ms[0] == 5_000
    release.prepare([(*FRAME[:4], bytes(release_plan.COPY_BYTES))], ())
    assert plans.run_by_ms[0] == 0
    assert "too many addresses" in caplog.text


def test_too_many_clusters_for_the_shared_memory(caplog: pytest.LogCaptureFixture) -> None:
    plans = ReleasePlans()
    releases = [PreparedRelease(plans, f"c{i}") for i in range(release_plan.PLANS_MAX + 1)]
    assert "c256" in caplog.text
    releases[-1].prepare([FRAME], ())
    releases[-1].end_turn(1)
    assert not any(plans.run_by_ms)
    releases[3].close()
    assert plans.open() == 3


def test_plan_has_every_address_that_the_kernel_may_have() -> None:
    plans = ReleasePlans()
    release = PreparedRelease(plans, "edge")
    mine, other = (KernelAddress(2, address.ip, 24) for address in (SHARED, OTHER))

    def removed() -> set[bytes]:
        stored = plans.read(0)
        return set(stored[0]) if stored is not None else set()

    release.prepare([FRAME], ())
    release.cover({mine})
    release.cover({other}, more=True)
    assert removed() == {rtnetlink.removal(mine), rtnetlink.removal(other)}
    release.prepare([FRAME], [other.identity])
    assert removed() == {rtnetlink.removal(mine)}
    release.cover({other})
    assert removed() == set()


def test_link_local_address_is_kept_on_one_interface_only() -> None:
    plans = ReleasePlans()
    release = PreparedRelease(plans, "edge")
    kept, other = (KernelAddress(index, "fe80::1", 64) for index in (2, 3))
    release.cover({kept, other})
    release.prepare([FRAME], [kept.identity])
    stored = plans.read(0)
    assert stored is not None
    assert set(stored[0]) == {rtnetlink.removal(other)}


def test_release_is_noticed_at_the_end_of_a_turn() -> None:
    plans = ReleasePlans()
    release = PreparedRelease(plans, "edge")
    assert not release.begin_turn()
    plans.releases[0] += 1
    assert release.begin_turn()
    plans.releases[0] += 1  # another one during the turn
    release.end_turn(1)
    assert release.done
    assert release.begin_turn()
    release.end_turn(1)
    assert not release.done


PROGRAM = """
import os, signal, sys, time
from vyos_agent.guardian import process as guardian
plans = guardian.start()
{daemon}
"""


def run(daemon: str, *signals: signal.Signals) -> subprocess.Popen[str]:
    command = [sys.executable, "-c", PROGRAM.format(daemon=daemon)]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    for number in signals:
        assert process.stdout.readline() == "ready\n"
        process.send_signal(number)
    return process


@pytest.mark.parametrize(
    ("daemon", "code"),
    [
        ("sys.exit(0)", 0),
        ("sys.exit(2)", 2),
        ("os.kill(os.getpid(), signal.SIGKILL)", 137),
        ("os.fork() or os._exit(7)\ntime.sleep(0.1)\nsys.exit(3)", 3),
    ],
)
def test_guardian_ends_with_the_daemons_exit_code(daemon: str, code: int) -> None:
    with run(daemon) as process:
        assert process.wait(20) == code


def test_guardian_forwards_signals() -> None:
    # Many short sleeps: Python handles a signal that arrives just before a sleep only after it.
    daemon = (
        "signal.signal(signal.SIGTERM, lambda *_: sys.exit(5))\nprint('ready', flush=True)\n"
        "for _ in range(400): time.sleep(0.05)"
    )
    with run(daemon, signal.SIGTERM) as process:
        assert process.wait(20) == 5


def test_restart_keeps_the_process_id_of_the_guardian(tmp_path: Path) -> None:
    flag = tmp_path / "flag"
    daemon = (
        f"print(os.getppid(), flush=True)\nif not os.path.exists({str(flag)!r}):\n"
        f"    open({str(flag)!r}, 'w')\n    sys.exit(guardian.RESTART)"
    )
    process = run(daemon)
    out, _ = process.communicate(timeout=20)
    assert process.returncode == 0
    assert out.split() == [str(process.pid)] * 2


def test_guardian_memory_is_limited() -> None:
    """The guardian may need 6 MiB in addition to the memory that it shares with the daemon."""
    with run("print('ready', flush=True)\ntime.sleep(20)") as process:
        assert process.stdout is not None
        process.stdout.readline()
        lines = Path(f"/proc/{process.pid}/smaps_rollup").read_text().splitlines()[1:]
        kib = {line.split(":")[0]: int(line.split()[1]) for line in lines}
        assert kib["Private_Dirty"] + kib["Private_Clean"] < 6 * 1024
        process.send_signal(signal.SIGTERM)


@pytest.mark.rule("GUARD-1")
@pytest.mark.usefixtures("own_netns")
def test_missing_address_counts_as_removed_but_other_errors_do_not() -> None:
    absent = rtnetlink.removal(KernelAddress(1, "192.0.2.7", 32))
    assert guardian.remove(tuple([absent] * 70))
    assert not guardian.remove((absent, with_unknown_type(absent)))


def with_unknown_type(request: bytes) -> bytes:
    """Return a netlink request that the kernel rejects."""
    return request[:4] + b"\xff\0" + request[6:]


@pytest.mark.rule("GUARD-1")
@pytest.mark.usefixtures("own_netns")
@pytest.mark.parametrize("is_rejected", [False, True])
def test_guardian_notifies_the_peers_only_after_the_removal(monkeypatch: pytest.MonkeyPatch, is_rejected: bool) -> None:
    ip("addr", "add", f"{SHARED.ip}/24", "dev", "lo")
    removal = rtnetlink.removal(KernelAddress(1, SHARED.ip, 24))
    if is_rejected:
        removal = with_unknown_type(removal)
    plans = ReleasePlans()
    plans.write(0, plan(removal))
    plans.schedule(0, 1)
    held_at_each_frame: list[bool] = []

    def send(datagrams: Sequence[PreparedDatagram]) -> None:
        held_at_each_frame.extend(SHARED.ip in ip("addr") for _ in datagrams)

    system = guardian.SystemCalls()
    monkeypatch.setattr(system, "send", send)
    guardian.Guardian(0, plans, system).release_all()
    assert (SHARED.ip in ip("addr")) == is_rejected
    assert held_at_each_frame == ([] if is_rejected else [False] * guardian.REPEATS)
