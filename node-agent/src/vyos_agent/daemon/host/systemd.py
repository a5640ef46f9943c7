"""Control the host's systemd over D-Bus, without blocking: units, their jobs, and transient units.

The connection is opened when it is first needed, and reopened whenever it is lost. Signals show that a unit must be
checked again; its state comes from systemd's replies. Their content is used only for what no reply shows: the
`RestartHistory` of a service, and the result of a job.

Every local user can send signals on the system bus, so only broadcasts count: the bus passes on a broadcast only if one
of this connection's match rules selects it, and each rule names systemd or the bus itself as the sender.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import errno
import functools
import os
import signal
import socket
import time
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from dbus_fast import Message, MessageType, Variant
from dbus_fast.aio import MessageBus

from vyos_agent.daemon.host.restart_history import RestartHistory
from vyos_agent.daemon.host.watchdog import Watchdog
from vyos_agent.daemon.process import background
from vyos_api.host_units import ENABLE_HINT
from vyos_api.runtime.backoff import Backoff

SYSTEM_BUS = "unix:path=/run/dbus/system_bus_socket"
"""The host's D-Bus socket, unless DBUS_SYSTEM_BUS_ADDRESS is set (dbus-daemon(1)). The chart mounts its directory, so
that a new socket is found after a restart of dbus."""
BUS = "org.freedesktop.DBus"
BUS_PATH = "/org/freedesktop/DBus"
SYSTEMD = "org.freedesktop.systemd1"
PATH = "/org/freedesktop/systemd1"
MANAGER = "org.freedesktop.systemd1.Manager"
PROPERTIES = "org.freedesktop.DBus.Properties"
UNITS = "org.freedesktop.systemd1.Unit"
CALL_S = 10.0
"""Timeout for a reply from systemd."""
BUSY_S = 90.0
"""How long a silent systemd counts as busy, and not as broken. That is its timeout for the generators of a reload."""
RETRY_MS = 200
RETRY_MAX_MS = 5_000
"""The longest delay between attempts to connect."""
STOPPED_WITH = ("RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo")
"""Properties of a unit that list the units which systemd stops with it."""
AFFECTED_MAX = 256
"""The maximum number of dependent units that `Systemd.affected` follows."""
NO_SUCH_UNIT = "org.freedesktop.systemd1.NoSuchUnit"
ABSENT = frozenset({"org.freedesktop.DBus.Error.NoReply", "org.freedesktop.DBus.Error.ServiceUnknown"})
"""Errors with which the bus itself replies while systemd restarts (`systemctl daemon-reexec`)."""
CLOSED = "the bus closed the connection"
AWAITS_RESTART = frozenset({"auto-restart", "auto-restart-queued"})
"""The substates of a service between two runs (Restart=). The second one exists since systemd 254."""
# Each ActiveState of systemd 257 (systemctl(1), "Unit ACTIVE states") is in one of these three sets.
UP = frozenset({"active", "reloading", "refreshing"})
"""The states of a unit that runs. It is refreshing during a `systemctl bind`."""
DOWN = frozenset({"inactive", "failed", "maintenance"})
"""The states of a unit that is stopped. It is in maintenance during a `systemctl clean`."""
CHANGING = frozenset({"activating", "deactivating"})
NOT_RUN = {
    "dependency": "a unit that it requires has failed",
    "assert": "one of its assertions (Assert...=) has failed",
    "canceled": "its start was cancelled by another program or a user",
    "timeout": "its start job has timed out (JobTimeoutSec=)",
}
"""The results of a start job that can leave a unit inactive although it has not run to its end, with their meaning
(org.freedesktop.systemd1(5), JobRemoved). After the result `failed`, the unit is failed, or Restart= runs it again."""

Properties = dict[str, Variant]


def address() -> str:
    """Return the address of the system bus."""
    return os.environ.get("DBUS_SYSTEM_BUS_ADDRESS") or SYSTEM_BUS


def socket_path(bus: str) -> str:
    """Return the path of the bus's socket, or "" if it has none."""
    parts = bus.removeprefix("unix:").split(",")
    return next((part.removeprefix("path=") for part in parts if part.startswith("path=")), "")


@functools.lru_cache(maxsize=256)
def prepared_kills(units: tuple[str, ...]) -> tuple[bytes, ...]:
    """Encode the messages with which another process can kill these units over its own connection."""
    hello = Message(BUS, BUS_PATH, BUS, "Hello", serial=1)
    kills = [
        Message(SYSTEMD, PATH, MANAGER, "KillUnit", signature="ssi", body=[unit, "all", signal.SIGKILL], serial=serial)
        for serial, unit in enumerate(units, 2)
    ]
    return tuple(bytes(message._marshall(False)) for message in (hello, *kills))  # noqa: SLF001 - dbus-fast has no public encoder


class SystemdUnreachable(Exception):
    """systemd cannot be reached; the message says why."""


class SystemdError(Exception):
    """systemd rejected a request. `name` is the name of the D-Bus error."""

    def __init__(self, name: str, text: str) -> None:
        super().__init__(text)
        self.name = name


@dataclasses.dataclass(frozen=True, slots=True)
class UnitState:
    """The state of a unit (a row of ListUnitsByNames)."""

    id: str
    """The unit's name, even if an alias was requested."""
    load: str
    """One of loaded, merged, stub, not-found, masked, bad-setting, error."""
    active: str
    """A state in UP, DOWN or CHANGING."""
    path: str
    job: int
    """The unit's queued or running job, or 0 for none."""
    awaits_restart: bool = False
    """Whether the service has ended, and systemd will start it again (Restart=)."""

    @property
    def at_rest(self) -> bool:
        """Return whether the unit is stopped and has no job."""
        return self.active in DOWN and not self.job


@dataclasses.dataclass(frozen=True, slots=True)
class AffectedUnits:
    """Units that a start or stop of one unit affects."""

    names: frozenset[str]
    """The requested name, the unit's own name, and all aliases."""
    stopped: frozenset[str] = frozenset()
    """The units that systemd stops when this one stops (Requires= and similar) or starts (Conflicts=)."""
    conflicted_by: frozenset[str] = frozenset()
    """The loaded units whose start stops this one."""
    triggered_by: frozenset[str] = frozenset()
    """The sockets, paths and timers that start this unit."""
    triggers: frozenset[str] = frozenset()
    """The units that this socket, path or timer starts."""


NOT_FOUND = UnitState("", "not-found", "inactive", "", 0)


class _WatchedService:
    """Turns the properties of a service into its history."""

    def __init__(self) -> None:
        self.history = RestartHistory()
        self.updates = 0
        self._failure = ""
        self._is_automatic = False
        self._stopped_invocation: bytes | None = None
        """The latest run that began to stop without a failure. Some programs exit with an error after SIGTERM."""

    def update(self, properties: Properties) -> None:
        """Apply a reply or a signal. For each change, systemd signals the result first, and then the state."""
        if {"Result", "ExecMainStatus", "NRestarts"} <= properties.keys():
            result = properties["Result"].value
            self._failure = "" if result == "success" else result_text(result, properties["ExecMainStatus"].value)
            self._is_automatic = properties["NRestarts"].value > 0
            if result == "start-limit-hit":
                self._stopped_invocation = None  # this failure is that of the next start, which gets no id
        if {"InvocationID", "ActiveState", "SubState"} <= properties.keys():
            self.updates += 1
            now_s = time.monotonic()
            invocation = bytes(properties["InvocationID"].value)
            active = properties["ActiveState"].value
            self.history.record_run(invocation, now_s, is_automatic=self._is_automatic)
            if active == "deactivating" and not self._failure:
                self._stopped_invocation = invocation
            has_failed = bool(self._failure) and active in ("deactivating", "failed")
            self.history.was_stopped = invocation == self._stopped_invocation
            has_crashed = has_failed and not self.history.was_stopped
            # The substate auto-restart-queued does not show that a run has ended. systemd is still in it when it
            # signals the id of the next run and the result `success`, which would look like a clean exit of that run.
            if has_crashed or properties["SubState"].value == "auto-restart":
                self.history.record_end(self._failure, now_s)


def result_text(result: str, status: int) -> str:
    """Describe how a service ended, from systemd's result and the exit status of the main process."""
    return f"{result}, status {status}" if status else result


class Systemd:
    """The connection to systemd. Call `start` and `close` once.

    Requests raise SystemdUnreachable or SystemdError.
    """

    watchdog = Watchdog
    """Creates the standard input of a unit that must fail when this process hangs."""

    def __init__(self, address: str, on_unit: Callable[[], None], on_link: Callable[[str | None], None]) -> None:
        """`on_unit` is called when a unit may have changed. `on_link` gets a connection error, or None on success."""
        self._address = address
        self._on_unit = on_unit
        self._on_link = on_link
        self._bus: MessageBus | None = None
        self._error = "not connected yet"
        self._silent_since_s: float | None = None
        """Since when systemd owes a reply and has sent none, or when the connection was lost."""
        self._unanswered: set[int] = set()
        """The serials of the requests to systemd that have no reply yet, even if their callers no longer wait."""
        self._watched: set[str] = set()
        self._services: dict[str, _WatchedService] = {}
        """By path. They outlast the connection, so that a `daemon-reexec` does not hide a crash loop."""
        self._unfinished_jobs: dict[str, tuple[str, str]] = {}
        """By watched unit, the path and the result of its latest job that has ended with a result in NOT_RUN."""
        self._task: asyncio.Task[None] | None = None
        self._tried = asyncio.Event()
        """Set while connected, and briefly after a failed attempt to connect."""

    def start(self) -> None:
        """Connect now, and again whenever the connection is lost."""
        if self._task is None:
            self._task = background.start("connection to systemd", self._stay_connected)

    async def close(self) -> None:
        """Close the connection permanently."""
        if self._task is None:
            return
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        self._task = None

    @property
    def problem(self) -> str:
        """Why there is no connection, or "" while there is one."""
        return self._error if self._bus is None else ""

    @property
    def is_busy(self) -> bool:
        """Whether a reply is outstanding, as during a `daemon-reload` or a restart of the bus, for less than BUSY_S.

        That says nothing about the units, which keep running. Any thread may ask.
        """
        return 0 < self.silence_s < BUSY_S

    @property
    def silence_s(self) -> float:
        """For how long a reply has been outstanding; 0 if none is."""
        since_s = self._silent_since_s
        return 0 if since_s is None else time.monotonic() - since_s

    async def tried(self) -> None:
        """Wait for a connection or for the end of the next attempt: at most RETRY_MAX_MS plus CALL_S."""
        if self._bus is None:
            await self._tried.wait()

    # -- requests

    async def state(self, unit: str, *, watch: bool = True) -> UnitState:
        """Return the unit's state. With `watch`, its signals are received from now on."""
        (rows,) = await self._call("ListUnitsByNames", "as", [[unit]])
        if not rows:
            return NOT_FOUND  # systemd does not accept the name
        name, _, load, active, substate, _, path, job, _, _ = rows[0]
        if watch and path not in self._watched:
            await self._watch(path, name)
        return UnitState(name, load, active, path, job, substate in AWAITS_RESTART)

    def history(self, state: UnitState) -> RestartHistory:
        """Return the history of a watched service, which signals keep up to date. That of any other unit is empty."""
        service = self._services.get(state.path)
        return service.history if service else RestartHistory()

    async def affected(self, unit: str) -> AffectedUnits:
        """Return the unit's names, and the other units that systemd stops when this unit starts or stops."""
        state = await self.state(unit, watch=False)
        if state.load == NOT_FOUND.load:
            return AffectedUnits(frozenset({unit, state.id} - {""}))

        # A stop propagates, so follow the dependencies. `waiting - stopped` has the units that are not visited yet.
        first = await self._properties(state.path)
        stopped = set(_listed(first, "Conflicts"))
        waiting = set(_listed(first, *STOPPED_WITH))
        while waiting - stopped and len(stopped) < AFFECTED_MAX:
            other = min(waiting - stopped)
            stopped.add(other)
            path = (await self.state(other, watch=False)).path
            if path:
                properties = await self._properties(path)
                stopped |= {*_listed(properties, "Names")} - waiting
                waiting |= {*_listed(properties, *STOPPED_WITH)}
        return AffectedUnits(
            names=frozenset({unit, state.id, *_listed(first, "Names")}),
            stopped=frozenset(stopped),
            conflicted_by=frozenset(_listed(first, "ConflictedBy")),
            triggered_by=frozenset(_listed(first, "TriggeredBy")),
            triggers=frozenset(_listed(first, "Triggers")),
        )

    async def is_enabled(self, unit: str) -> bool:
        """Return whether the unit is enabled now. Its property UnitFileState may be as old as the last reload."""
        state = await self.state(unit, watch=False)
        try:
            (file_state,) = await self._call("GetUnitFileState", "s", [state.id])
        except SystemdError:
            return False  # it has no unit file
        if file_state == "generated":  # from an init script or a Quadlet, which its generator enables by a dependency
            return bool(_listed(await self._properties(state.path), "WantedBy", "RequiredBy"))
        return file_state in ("enabled", "enabled-runtime")

    async def start_unit(self, unit: str) -> str:
        """Queue a start, and return the path of its job."""
        (job,) = await self._call("StartUnit", "ss", [unit, "replace"])
        return str(job)

    def why_not_run(self, state: UnitState, job: str) -> str:
        """Return why this start job has ended without running a watched unit, or "" if systemd has not said so."""
        latest_job, result = self._unfinished_jobs.get(state.id, ("", ""))
        return NOT_RUN[result] if job and job == latest_job else ""

    async def stop_unit(self, unit: str) -> None:
        """Queue a stop."""
        await self._call("StopUnit", "ss", [unit, "replace"])

    async def thaw_if_frozen(self, state: UnitState) -> None:
        """End a `systemctl freeze`. systemd does not stop a frozen unit, and one that is killed cannot start again."""
        with contextlib.suppress(SystemdError):  # systemd before 246 has no freezer
            if await self._property(state.path, "Unit", "FreezerState") == "frozen":
                await self._call("ThawUnit", "s", [state.id])

    async def restart_unit(self, unit: str) -> None:
        """Queue a restart."""
        await self._call("RestartUnit", "ss", [unit, "replace"])

    async def kill_unit(self, unit: str, number: int) -> None:
        """Send a signal to all processes of a unit."""
        await self._call("KillUnit", "ssi", [unit, "all", number])

    async def reset_failed(self, unit: str) -> None:
        """Reset a unit's failed state and its count of starts."""
        with contextlib.suppress(SystemdError):
            await self._call("ResetFailedUnit", "s", [unit])

    async def start_transient(
        self,
        unit: str,
        properties: Properties,
        aux: Sequence[tuple[str, Properties]] = (),
        stdin: socket.socket | None = None,
    ) -> None:
        """Create a transient unit and queue its start. `aux` units are created, but not started."""
        descriptors = []
        if stdin is not None:
            descriptors.append(stdin.fileno())
            properties = properties | {"StandardInputFileDescriptor": Variant("h", 0)}  # an index into that list
        body = [unit, "replace", _pairs(properties), [[name, _pairs(more)] for name, more in aux]]
        await self._call("StartTransientUnit", "ssa(sv)a(sa(sv))", body, descriptors)

    async def names(self, pattern: str) -> list[str]:
        """Return the names of loaded units that match a pattern."""
        (rows,) = await self._call("ListUnitsByPatterns", "asas", [[], [pattern]])
        return [str(name) for name, *_ in rows]

    async def is_oneshot(self, unit: str) -> bool:
        """Return whether the unit is a service that runs once and ends."""
        state = await self.state(unit)
        try:
            return str(await self._property(state.path, "Service", "Type")) == "oneshot"
        except SystemdError:
            return False  # not a service: a mount or a target

    async def should_be_active(self, state: UnitState) -> bool:
        """Return whether a oneshot service has RemainAfterExit=, and no condition has skipped its latest start."""
        properties = await self._properties(state.path, interface="")
        return bool(properties["RemainAfterExit"].value and properties["ConditionResult"].value)

    async def result(self, unit: str) -> tuple[str, int]:
        """Return how a service ended: systemd's result and the exit status of the main process."""
        state = await self.state(unit, watch=False)
        result = await self._property(state.path, "Service", "Result")
        status = await self._property(state.path, "Service", "ExecMainStatus")
        return str(result), int(status)

    async def has_processes(self, unit: str) -> bool:
        """Return whether any process is in the unit's cgroup now."""
        (processes,) = await self._call("GetUnitProcesses", "s", [unit])
        return bool(processes)

    async def _property(self, path: str, kind: str, name: str) -> Any:
        message = Message(SYSTEMD, path, PROPERTIES, "Get", signature="ss", body=[f"{SYSTEMD}.{kind}", name])
        (value,) = await self._send(message)
        return value.value

    async def _properties(self, path: str, interface: str = UNITS) -> Properties:
        (properties,) = await self._send(Message(SYSTEMD, path, PROPERTIES, "GetAll", signature="s", body=[interface]))
        return dict(properties)

    async def _watch(self, path: str, name: str) -> None:
        changed = f"type='signal',sender='{SYSTEMD}',path='{path}',interface='{PROPERTIES}',member='PropertiesChanged'"
        removed = f"type='signal',sender='{SYSTEMD}',interface='{MANAGER}',member='JobRemoved',arg2='{name}'"
        for rule in (changed, removed):
            await self._match(rule)
        if name.endswith(".service"):
            service = self._services.setdefault(path, _WatchedService())
            updates = service.updates
            properties = await self._properties(path, interface="")  # all interfaces, at one instant
            if service.updates == updates:  # a signal may be newer than the reply
                service.update(properties)
        self._watched.add(path)

    async def _match(self, rule: str) -> None:
        await self._send(Message(BUS, BUS_PATH, BUS, "AddMatch", signature="s", body=[rule]))

    async def _call(self, member: str, signature: str, body: list[Any], descriptors: Sequence[int] = ()) -> list[Any]:
        return await self._send(
            Message(SYSTEMD, PATH, MANAGER, member, signature=signature, body=body, unix_fds=list(descriptors))
        )

    async def _send(self, message: Message) -> list[Any]:
        bus = self._bus
        if bus is None:
            raise SystemdUnreachable(self._error)
        if message.destination == SYSTEMD:
            message.serial = bus.next_serial()
            self._unanswered.add(message.serial)
            self._begin_silence()
        return await _call_on(bus, message)

    def _begin_silence(self) -> None:
        if self._silent_since_s is None:
            self._silent_since_s = time.monotonic()

    # -- connection

    async def _stay_connected(self) -> None:
        backoff = Backoff(RETRY_MS, RETRY_MAX_MS)
        while True:
            try:
                async with _connected(self._address, self._on_message) as bus:
                    self._bus = bus
                    backoff.worked()
                    self._tried.set()
                    self._on_link(None)
                    await _end(bus)
                self._error = CLOSED
            except Exception as error:  # includes any error that dbus-fast raises for invalid data
                self._error = _text(error)
                if self._bus is None and self._error == CLOSED:  # during the handshake
                    self._error = "the bus rejects this user"
            finally:
                if self._bus is not None:
                    self._begin_silence()
                self._bus = None
                self._watched.clear()
                self._unanswered.clear()
                self._tried.set()  # wakes those who wait now; later callers wait for the next attempt
                self._tried.clear()
            self._on_link(self._error)
            await asyncio.sleep(backoff.failed() / 1000)

    def _on_message(self, message: Message) -> None:
        if message.message_type in (MessageType.METHOD_RETURN, MessageType.ERROR):
            self._on_reply(message)
        elif message.message_type is MessageType.SIGNAL and not message.destination:
            self._on_broadcast(message)

    def _on_reply(self, reply: Message) -> None:
        self._unanswered.discard(reply.reply_serial)
        if reply.sender != BUS:
            self._silent_since_s = time.monotonic() if self._unanswered else None

    def _on_broadcast(self, message: Message) -> None:
        if message.member == "PropertiesChanged":
            interface, properties, _ = message.body
            if message.path in self._services:
                self._services[message.path].update(properties)
            if interface == UNITS:
                self._on_unit()
        elif message.member == "JobRemoved":
            _, job, unit, result = message.body
            if result in NOT_RUN:
                self._unfinished_jobs[unit] = (job, result)
            self._on_unit()
        elif message.member == "NameOwnerChanged":
            new_owner = message.body[2]  # after the name and its old owner
            if new_owner and self._bus is not None:
                self._bus.disconnect()  # systemd was restarted and has lost this process's subscription


class _SendsDescriptors(MessageBus):
    """A connection that can send file descriptors, but receives none.

    Any user can attach descriptors to a signal. dbus-fast leaves them open, and does not even show those of a message
    that it cannot decode. It has one setting for both directions, and reads it for its writer before the
    authentication, and for its reader afterwards. Without the setting, the reader uses recv(2), and the kernel closes
    the descriptors.
    """

    async def _authenticate(self) -> None:
        await super()._authenticate()
        self._negotiate_unix_fd = False


@contextlib.asynccontextmanager
async def _connected(address: str, on_message: Callable[[Message], None]) -> AsyncIterator[MessageBus]:
    """Connect and subscribe to systemd's signals; the connection is closed at the end."""
    bus = None  # a cancelled `connect` closes the socket itself, but may not reset `bus.connected`
    try:
        async with asyncio.timeout(CALL_S):
            bus = await _SendsDescriptors(bus_address=address, negotiate_unix_fd=True).connect()
            bus.add_message_handler(on_message)
            await _call_on(bus, Message(SYSTEMD, PATH, MANAGER, "Subscribe"))
            rule = f"type='signal',sender='{BUS}',member='NameOwnerChanged',arg0='{SYSTEMD}'"
            await _call_on(bus, Message(BUS, BUS_PATH, BUS, "AddMatch", signature="s", body=[rule]))
        yield bus
    finally:
        if bus is not None and bus.connected:
            bus.disconnect()
            with contextlib.suppress(Exception):
                await asyncio.shield(_end(bus))


async def _end(bus: MessageBus) -> None:
    await bus.wait_for_disconnect()  # type: ignore[no-untyped-call]


async def _call_on(bus: MessageBus, message: Message) -> list[Any]:
    try:
        async with asyncio.timeout(CALL_S):
            reply: Message | None = await bus.call(message)
    except TimeoutError:
        bus.disconnect()
        raise SystemdUnreachable(f"{message.member} timed out after {CALL_S:g} s") from None
    except Exception as error:  # dbus-fast raises whatever ended the connection
        raise SystemdUnreachable(_text(error)) from None
    if reply is None:
        raise SystemdUnreachable("the connection was closed")
    if reply.message_type is MessageType.ERROR:
        text = str(reply.body[0]) if reply.body else reply.error_name or "no reason given"
        if reply.error_name in ABSENT:
            bus.disconnect()
            raise SystemdUnreachable(text)
        raise SystemdError(reply.error_name or "", text)
    return list(reply.body)


def _listed(properties: Properties, *names: str) -> list[str]:
    """Return the units in those of the named properties that exist."""
    units = []
    for name in names:
        if name in properties:
            units += properties[name].value
    return units


def _pairs(properties: Properties) -> list[list[Any]]:
    return [[name, value] for name, value in properties.items()]


def _text(error: BaseException) -> str:
    if isinstance(error, OSError) and error.errno == errno.ENOENT:
        return f"there is no system bus in /run/dbus; {ENABLE_HINT}"
    if isinstance(error, ConnectionResetError | EOFError):
        return CLOSED
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
