"""The client for systemd, with a fake systemd on a real bus that hangs, refuses calls, and disappears."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from dbus_fast import Message, MessageType, Variant
from dbus_fast.aio import MessageBus

from daemon.support import host_services, hosts
from daemon.support.observing import instances
from testbed.lan.waiting import TIMEOUT_S, until, wait
from vyos_agent.daemon.health import probes
from vyos_agent.daemon.host import systemd
from vyos_agent.daemon.host.service_lease import ServiceLease
from vyos_agent.daemon.host.systemd import Systemd, SystemdError, SystemdUnreachable
from vyos_agent.guardian import process as guardian
from vyos_api.agent.node_config import UnitProbe
from vyos_api.states import Serving

pytestmark = pytest.mark.skipif(bool(hosts.why_impossible()), reason=hosts.why_impossible())
UNIT_PATH = "/org/freedesktop/systemd1/unit/a"


class Fake:
    """A fake systemd whose answers the test sets."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.bus: MessageBus | None = None
        self.calls: list[str] = []
        self.hangs: set[str] = set()
        self.refuses: dict[str, str] = {}
        self.active = "active"

    async def start(self) -> None:
        self.bus = await MessageBus(bus_address=self.address).connect()
        self.bus.add_message_handler(self._handle)
        await self.bus.request_name(systemd.SYSTEMD)

    def stop(self) -> None:
        assert self.bus is not None
        self.bus.disconnect()

    def _handle(self, message: Message) -> Message | bool | None:
        if message.message_type is not MessageType.METHOD_CALL:
            return None
        member = message.member or ""
        self.calls.append(member)
        if member in self.hangs:
            return True
        if member in self.refuses:
            return Message.new_error(message, self.refuses[member], "not you")
        signature, body = self._answer(member)
        return Message.new_method_return(message, signature, body)

    def _answer(self, member: str) -> tuple[str, list[Any]]:
        if member == "ListUnitsByNames":
            return "a(ssssssouso)", [[["a.service", "", "loaded", self.active, "running", "", UNIT_PATH, 0, "", "/"]]]
        if member == "GetAll":
            return "a{sv}", [{}]
        if member == "ListUnitsByPatterns":
            return "a(ssssssouso)", [[]]
        return ("", []) if member == "Subscribe" else ("o", ["/org/freedesktop/systemd1/job/1"])


def listens(path: Path) -> bool:
    """Return whether the socket accepts connections. Its file exists slightly earlier."""
    with socket.socket(socket.AF_UNIX) as sock:
        return sock.connect_ex(str(path)) == 0


@pytest.fixture
def address(tmp_path: Path) -> Iterator[str]:
    bus_address = f"unix:path={tmp_path}/bus"
    (tmp_path / "bus.conf").write_text(hosts.BUS_CONF.replace("unix:path=/run/user/bus", bus_address))
    daemon = subprocess.Popen(
        ["dbus-daemon", f"--config-file={tmp_path}/bus.conf", "--nofork", "--nopidfile"], stderr=subprocess.DEVNULL
    )
    wait(lambda: listens(tmp_path / "bus"), "the bus")
    yield bus_address
    daemon.kill()
    daemon.wait()


class Desk:
    def __init__(self, address: str) -> None:
        self.links: list[str | None] = []
        self.fake = Fake(address)
        self.signals = 0
        self.systemd = Systemd(address, self._count_signal, self.links.append)

    def _count_signal(self) -> None:
        self.signals += 1


@pytest.fixture
async def desk(address: str) -> AsyncIterator[Desk]:
    desk = Desk(address)
    await desk.fake.start()
    desk.systemd.start()
    await until(lambda: desk.links)
    assert desk.links == [None]
    yield desk
    await desk.systemd.close()
    desk.fake.stop()


async def test_hanging_systemd_counts_as_disconnected(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    desk.fake.hangs.add("ListUnitsByNames")
    with monkeypatch.context() as patch:  # only for this call, because others are answered later on a busy machine
        patch.setattr(systemd, "CALL_S", 0.2)
        with pytest.raises(SystemdUnreachable, match="ListUnitsByNames"):
            await desk.systemd.state("a.service")
    await until(lambda: len(desk.links) >= 3)
    assert desk.links[-1] is None, "the client must connect again"
    desk.fake.hangs.clear()
    assert (await desk.systemd.state("a.service")).active == "active"


async def test_silent_systemd_counts_as_busy_for_90_s(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 0.0
    monkeypatch.setattr(systemd, "time", SimpleNamespace(monotonic=lambda: now_s))
    desk.fake.hangs.add("ListUnitsByNames")
    request = asyncio.create_task(desk.systemd.state("a.service"))
    await asyncio.sleep(0)  # the request is sent
    now_s += 89
    assert desk.systemd.is_busy
    now_s += 1
    assert not desk.systemd.is_busy
    request.cancel()


async def test_refusal_has_the_dbus_error_name(desk: Desk) -> None:
    desk.fake.refuses["StartUnit"] = "org.freedesktop.DBus.Error.AccessDenied"
    with pytest.raises(SystemdError, match="not you") as refusal:
        await desk.systemd.start_unit("a.service")
    assert refusal.value.name == "org.freedesktop.DBus.Error.AccessDenied"


async def test_subscription_is_renewed_after_a_systemd_restart(desk: Desk) -> None:
    desk.fake.stop()
    await asyncio.sleep(0.1)
    with pytest.raises((SystemdUnreachable, SystemdError)):
        await desk.systemd.state("a.service")
    await desk.fake.start()
    await until(lambda: desk.fake.calls.count("Subscribe") >= 2)
    await until(lambda: desk.links[-1] is None)


async def test_pending_call_is_not_refused_by_a_systemd_restart(desk: Desk) -> None:
    """A refusal counts as a failure of the host services, and moves the group."""
    desk.fake.hangs.add("ListUnitsByNames")
    call = asyncio.create_task(desk.systemd.state("a.service"))
    await until(lambda: "ListUnitsByNames" in desk.fake.calls)
    desk.fake.stop()
    with pytest.raises(SystemdUnreachable):
        await call
    await desk.fake.start()
    await until(lambda: desk.links[1:] and desk.links[-1] is None)


@pytest.fixture
def buses(monkeypatch: pytest.MonkeyPatch) -> list[MessageBus]:
    """Return the connections to the bus, in the order of their creation."""
    return instances(monkeypatch, MessageBus)


async def test_pending_call_ends_with_the_connection(buses: list[MessageBus], desk: Desk) -> None:
    desk.fake.hangs.add("ListUnitsByNames")
    call = asyncio.create_task(desk.systemd.state("a.service"))
    await until(lambda: "ListUnitsByNames" in desk.fake.calls)
    _, client = buses
    client.disconnect()
    with pytest.raises(SystemdUnreachable):
        await asyncio.wait_for(call, 30)


async def test_close_right_after_the_answer_to_hello(buses: list[MessageBus], address: str) -> None:
    """dbus-fast then closes its socket, but still reports a connection, and never its end."""
    client = Systemd(address, lambda: None, lambda _: None)
    client.start()
    async with asyncio.timeout(TIMEOUT_S):
        while not (buses and buses[0].unique_name):  # noqa: ASYNC110 - this must run before `connect` continues
            await asyncio.sleep(0)
        await client.close()


async def test_missing_bus(tmp_path: Path) -> None:
    desk = Desk(f"unix:path={tmp_path}/nothing")
    desk.systemd.start()
    await until(lambda: desk.links)
    assert "/run/dbus" in str(desk.links[0])
    with pytest.raises(SystemdUnreachable, match="/run/dbus"):
        await desk.systemd.state("a.service")
    await desk.systemd.close()


async def test_refused_lease_is_reported_once(desk: Desk, caplog: pytest.LogCaptureFixture) -> None:
    desk.fake.refuses["StartTransientUnit"] = "org.freedesktop.DBus.Error.AccessDenied"
    lease = ServiceLease(desk.systemd, "edge", "cluster")
    for _ in range(3):
        await lease.arm(("a.service",), 1500)
    lease.renew(10_000, 500)
    assert caplog.text.count("not you") == 1
    assert "RestartUnit" not in desk.fake.calls


async def test_file_descriptors_are_closed(address: str) -> None:
    before = len(os.listdir("/proc/self/fd"))
    for _ in range(5):
        desk = Desk(address)
        await desk.fake.start()
        desk.systemd.start()
        await until(lambda d=desk: d.links)
        await desk.systemd.close()
        desk.fake.stop()
        with contextlib.suppress(Exception):
            assert desk.fake.bus is not None
            await desk.fake.bus.wait_for_disconnect()
    assert len(os.listdir("/proc/self/fd")) <= before + 1


@pytest.mark.parametrize(
    ("active", "is_running", "at_rest"),
    [
        ("active", True, False),
        ("reloading", True, False),
        ("refreshing", True, False),
        ("activating", False, False),
        ("deactivating", False, False),
        ("inactive", False, True),
        ("failed", False, True),
        ("maintenance", False, True),
    ],
)
async def test_each_active_state_of_systemd_257(desk: Desk, active: str, is_running: bool, at_rest: bool) -> None:
    desk.fake.active = active
    assert (await probes.unit(UnitProbe("a.service"), desk.systemd, TIMEOUT_S) == "") == is_running
    assert (await desk.systemd.state("a.service")).at_rest == at_rest


# -- signals


def signal_of_run(result: str, restarts: int, run: int, active: str, substate: str) -> Message:
    """Return a signal with the state of a.service. `run` stands for the InvocationID."""
    properties = {
        "Result": Variant("s", result),
        "ExecMainStatus": Variant("i", 0 if result == "success" else 1),
        "NRestarts": Variant("u", restarts),
        "InvocationID": Variant("ay", run.to_bytes(16)),
        "ActiveState": Variant("s", active),
        "SubState": Variant("s", substate),
    }
    body = [systemd.UNITS, properties, []]
    return Message.new_signal(UNIT_PATH, systemd.PROPERTIES, "PropertiesChanged", "sa{sv}as", body)


def crash_signal(destination: str | None = None) -> Message:
    """Return the signal that a.service has failed, and waits for its restart."""
    signal = signal_of_run("exit-code", 1, 1, "activating", "auto-restart")
    signal.destination = destination
    return signal


async def deliver(desk: Desk, sender: MessageBus, *messages: Message) -> None:
    """Send messages, and return when the client has read all that the bus passes on to it."""
    for message in messages:
        await sender.send(message)
    await sender.call(Message(systemd.BUS, systemd.BUS_PATH, systemd.BUS, "GetId"))
    await desk.systemd.names("*")


CRASH_ON_257 = [
    # seconds, Result, the run that InvocationID names, ActiveState, SubState
    (0.0, "exit-code", "previous", "activating", "auto-restart"),
    (0.0, "exit-code", "previous", "activating", "auto-restart-queued"),
    (0.0, "success", "this", "activating", "auto-restart-queued"),
    (0.0, "success", "this", "active", "running"),
    (0.5, "exit-code", "this", "failed", "failed-before-auto-restart"),
    (0.5, "exit-code", "this", "activating", "auto-restart"),
]
CLEAN_EXIT_ON_257 = [
    (0.0, "success", "previous", "activating", "auto-restart"),
    (0.0, "success", "previous", "activating", "auto-restart-queued"),
    (0.0, "success", "this", "activating", "auto-restart-queued"),
    (0.0, "success", "this", "active", "running"),
    (0.5, "success", "this", "inactive", "dead-before-auto-restart"),
    (0.5, "success", "this", "activating", "auto-restart"),
]
"""What systemd 257.13 has signaled for each automatic run of a service with Restart=always and RestartSec=3."""
RUN_PERIOD_S = 3.7


@pytest.mark.parametrize(("signals", "is_loop"), [(CRASH_ON_257, True), (CLEAN_EXIT_ON_257, False)])
async def test_crash_loop_in_the_signals_of_systemd_257(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, signals: list[tuple[float, str, str, str, str]], is_loop: bool
) -> None:
    history = desk.systemd.history(await desk.systemd.state("a.service"))
    now_s = 0.0
    monkeypatch.setattr(systemd, "time", SimpleNamespace(monotonic=lambda: now_s))
    for run in range(1, 9):
        for after_s, result, which, active, substate in signals:
            now_s = run * RUN_PERIOD_S + after_s
            invocation = run if which == "this" else run - 1
            await deliver(desk, desk.fake.bus, signal_of_run(result, run, invocation, active, substate))
    assert history.is_looping(now_s) == is_loop
    assert history.has_exited_cleanly != is_loop


async def test_host_service_that_is_refreshing_keeps_running(desk: Desk, address: str) -> None:
    """That is its state during a `systemctl bind`, which the user manager of these tests does not offer."""
    desk.fake.active = "refreshing"
    services = host_services.Desk(SimpleNamespace(address=address), "a.service")
    services.serve("a.service")
    await until(lambda: services.state)
    assert services.state is Serving.RUNNING
    desk.fake.active = "inactive"
    await services.close()


@pytest.fixture
async def client_name(buses: list[MessageBus], desk: Desk) -> str:
    """Return the client's name on the bus, which `busctl list` shows to every user."""
    _, client = buses
    assert client.unique_name
    return client.unique_name


@pytest.fixture
async def stranger(address: str, client_name: str) -> AsyncIterator[MessageBus]:
    bus = await MessageBus(bus_address=address, negotiate_unix_fd=True).connect()
    yield bus
    bus.disconnect()
    await bus.wait_for_disconnect()


@pytest.mark.threat("LOCAL-7")
async def test_only_the_signals_of_systemd_count(client_name: str, desk: Desk, stranger: MessageBus) -> None:
    history = desk.systemd.history(await desk.systemd.state("a.service"))
    new_owner = [systemd.SYSTEMD, "", stranger.unique_name]
    restart = Message.new_signal(systemd.BUS_PATH, systemd.BUS, "NameOwnerChanged", "sss", new_owner)
    restart.destination = client_name
    await deliver(desk, stranger, crash_signal(), crash_signal(client_name), restart)
    assert (history.failure, desk.signals, desk.links) == ("", 0, [None])

    await deliver(desk, desk.fake.bus, crash_signal())
    assert history.failure
    assert desk.signals == 1


@pytest.mark.threat("LOCAL-7")
@pytest.mark.parametrize("kind", [MessageType.SIGNAL, MessageType.METHOD_CALL])
async def test_received_descriptors_are_closed(
    client_name: str, desk: Desk, stranger: MessageBus, kind: MessageType
) -> None:
    before = len(os.listdir("/proc/self/fd"))
    with open(os.devnull) as file:  # noqa: ASYNC230 - this file never blocks
        descriptors = [file.fileno()] * 16
        message = Message(client_name, "/", "a.b", "C", kind, signature="h", body=[0], unix_fds=descriptors)
        await deliver(desk, stranger, message)
    assert len(os.listdir("/proc/self/fd")) <= before


@pytest.mark.threat("LOCAL-7")
async def test_descriptors_of_a_message_that_cannot_be_decoded_are_closed(
    client_name: str, desk: Desk, stranger: MessageBus
) -> None:
    """dbus-daemon passes on this many nested variants, but dbus-fast drops the connection."""
    nested = Variant("ay", b"x")
    for _ in range(63):
        nested = Variant("v", nested)
    before = len(os.listdir("/proc/self/fd"))
    with open(os.devnull) as file:  # noqa: ASYNC230 - this file never blocks
        descriptors = [file.fileno()] * 16
        signal = Message(client_name, "/", "a.b", "C", MessageType.SIGNAL, signature="v", body=[nested])
        signal.unix_fds = descriptors
        await stranger.send(signal)
        await until(lambda: desk.links[1:] and desk.links[-1] is None)
    assert len(os.listdir("/proc/self/fd")) <= before


async def test_request_stays_outstanding_despite_signals_and_other_replies(desk: Desk) -> None:
    """What systemd has sent just before the bus froze may be read after the next request has been sent."""
    await desk.systemd.state("a.service")
    assert not desk.systemd.is_busy
    desk.fake.hangs.add("StopUnit")
    stop = asyncio.create_task(desk.systemd.stop_unit("a.service"))
    await until(lambda: "StopUnit" in desk.fake.calls)
    await desk.fake.bus.send(crash_signal())
    await until(lambda: desk.signals)
    assert desk.systemd.is_busy
    await desk.systemd.state("a.service")
    assert desk.systemd.is_busy
    stop.cancel()


async def test_guardian_ends_a_lease_without_the_daemon(tmp_path: Path) -> None:
    """The services stop at once, although their lease is a minute long."""
    with hosts.host(tmp_path / "host") as machine:
        unit = machine.service("sleeper", "ExecStart=/bin/sleep 1000").removesuffix("\n")
        machine.ctl("start", unit)
        client = Systemd(machine.address, lambda: None, lambda _: None)
        client.start()
        await client.tried()
        lease = ServiceLease(client, "edge", "cluster")
        await lease.arm((unit,), 60_000)
        assert lease.unit is not None
        assert machine.active(unit) == "active"
        path, messages = systemd.socket_path(machine.address), systemd.prepared_kills((lease.unit, "nothing.service"))
        await asyncio.to_thread(guardian.call, path, messages)
        wait(lambda: machine.active(unit) == "inactive", "the lease's end to stop the service")
        lease.abandon()
        await client.close()
