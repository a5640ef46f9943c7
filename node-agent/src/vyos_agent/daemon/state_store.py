"""Keep what the daemon must know after a restart, such as configurations and epochs, in a directory with mode 0700.

With that, a daemon serves its clusters after a restart even if the Kubernetes API is down. Each cluster has one file
of each kind, named by its ID in hex and a suffix such as `.config`. A file has two lines:

    vyos-cluster 1 sha256=DIGEST-OF-THE-SECOND-LINE
    {"cluster":"edge","epochs":{"lan":7}}

Damaged, foreign or newer files are reported and ignored. A thread writes the files, because a disk may take seconds;
only the latest content of each file is written.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import os
import re
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Annotated, TypeVar

import msgspec

from vyos_agent.daemon.config.configure_request import AppliedGroups
from vyos_agent.daemon.host.unit_ledger import SavedUnits
from vyos_agent.daemon.kernel.expected_routes import Expectation
from vyos_agent.daemon.lan.address_record import AddressRecord
from vyos_agent.daemon.process import realtime
from vyos_agent.daemon.process.host_shutdown import StoppedServices
from vyos_agent.daemon.sole_ownership import SoleOwnership
from vyos_agent.daemon.transport.endpoints import Endpoints
from vyos_api.agent.control_protocol import validation_text
from vyos_api.agent.node_config import NodeConfig
from vyos_api.keys.key_set import KeySet

logger = logging.getLogger(__name__)

TITLE = "vyos-cluster"
VERSION = 1
CONFIG = ".config"
EPOCHS = ".epochs"
ENDPOINTS = ".endpoints"
GROUPS = ".groups"
ADDRESSES = ".addresses"
SOLE = ".sole"
RETIRED = ".adopted"
"""Suffix of the marker file for a cluster that Kubernetes has taken over from a manifest. It is never deleted."""
POD = "pod"
LAST_VALID = "last-valid"
"""The file with the configuration that was last read from --config."""
UNITS = "units"
"""The file with the ledger of host services. It outlives the files of their clusters."""
DEFAULT_ROUTES = "default-routes"
"""The file with the interfaces that the host's default routes have used last."""
EXPECTED_ROUTES = "expected-routes"
"""The file with the interfaces that should have the host's default routes."""
SHUTDOWN = "shutdown"
"""The file with the evidence of the host's last shutdown."""
FILE_MAX = 4 << 20
"""Maximum size of a state file in bytes. The largest configuration is smaller."""
RETRY_S = 30.0
"""How often files that could not be written are written again, for example because the disk was full."""
STOP_S = 3.0
"""How long `stop` waits for the disk."""
_CLUSTER_ID = re.compile("[0-9a-f]{32}")


class StateError(ValueError):
    """A state file that cannot be used; the message says why."""


class Saved(msgspec.Struct, frozen=True):
    """The configuration of one cluster that was last accepted."""

    config: NodeConfig
    keys: KeySet


class _SavedEpochs(msgspec.Struct, frozen=True):
    cluster: str
    epochs: Mapping[str, Annotated[int, msgspec.Meta(ge=0)]]


class _Pod(msgspec.Struct, frozen=True):
    uid: str = ""


class _SavedDefaultRoutes(msgspec.Struct, frozen=True):
    interfaces: Mapping[int, str]


class _SavedExpectedRoutes(msgspec.Struct, frozen=True):
    routes: Mapping[int, Expectation]


class _SavedEndpoints(msgspec.Struct, frozen=True):
    endpoints: tuple[Endpoints, ...]


Body = TypeVar("Body", bound=msgspec.Struct)


class StateStore:
    """The state directory. If no directory is configured, nothing is written to disk."""

    def __init__(self, directory: Path | None) -> None:
        self._directory = directory
        self._ready = threading.Condition()
        """Guards `_todo` and `_stopping`, and wakes the writing thread."""
        self._todo: dict[Path, bytes | None] = {}
        """The content that each file should get. None deletes the file."""
        self._stopping = False
        self._failing: dict[Path, str] = {}
        """The error of each file whose last write has failed."""
        self._ignored: dict[Path, str] = {}
        """The fault of each file that could not be read."""
        # The files' contents by cluster ID, so that the event loop need not read the disk:
        self._addresses: dict[bytes, AddressRecord] = {}
        self._sole: dict[bytes, SoleOwnership | None] = {}
        self._retired: set[str] = set()
        """These IDs are in hex, as in the names of the files."""
        self._configs: dict[bytes, Saved] = {}
        self._endpoints: dict[bytes, _SavedEndpoints] = {}
        self._groups: dict[bytes, AppliedGroups] = {}
        self._last_valid: Saved | None = None
        self._thread = threading.Thread(target=self._run, name="state", daemon=True)

    def start(self) -> None:
        """Create the directory and start the writing thread. Raises OSError."""
        if self._directory is not None:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._addresses = self._read_all(ADDRESSES, AddressRecord)
            self._endpoints = self._read_all(ENDPOINTS, _SavedEndpoints)
            self._groups = self._read_all(GROUPS, AppliedGroups)
            self._sole.update(self._read_all(SOLE, SoleOwnership))
            self._retired = {path.stem for path in self._files(RETIRED)}
            self._thread.start()

    def stop(self) -> None:
        """Write the pending files and those that have failed, for at most STOP_S."""
        with self._ready:
            self._stopping = True
            self._ready.notify()
        if self._thread.is_alive():
            self._thread.join(STOP_S)

    @property
    def problem(self) -> str:
        """The error from writing a state file, or "" if there is none."""
        failing = self._failing.copy()  # the writing thread may change it
        return next((f"cannot write to {path.parent}: {why}" for path, why in failing.items()), "")

    # -- reading at start-up

    def is_new_pod(self, pod: str) -> bool:
        """Return whether a different pod last used the directory, and record `pod` as its user. Call this once."""
        if self._directory is None:
            return False
        before = self._load(self._file(POD), _Pod) or _Pod()
        self._write(self._file(POD), _Pod(pod))
        return before.uid != pod

    def is_manifest_retired(self, cluster_id: bytes) -> bool:
        """Return whether Kubernetes has ever configured a cluster that a manifest on this node also describes."""
        return cluster_id.hex() in self._retired

    def clusters(self) -> list[Saved]:
        """Return all valid configurations, and log the invalid ones."""
        self._configs = self._read_all(CONFIG, Saved)
        return list(self._configs.values())

    def unusable_configs(self) -> dict[bytes, str]:
        """Return the path and the fault of each configuration that `clusters` has ignored, by cluster ID."""
        ignored = (path for path in self._ignored if path.suffix == CONFIG and _CLUSTER_ID.fullmatch(path.stem))
        return {bytes.fromhex(path.stem): f"{path} is ignored: {self._ignored[path]}" for path in ignored}

    def cluster_name(self, cluster_id: bytes) -> str:
        """Return the name of a cluster without its configuration, or "" if that is unknown."""
        saved = self._load(self._path(cluster_id, EPOCHS), _SavedEpochs)
        return "" if saved is None else saved.cluster

    def last_valid(self) -> Saved | None:
        """Return the configuration of `save_last_valid`, or None if there is no usable one."""
        return self._load(self._file(LAST_VALID), Saved)

    def units(self) -> SavedUnits:
        """Return the ledger of host services. Without a usable one, derive it from the saved configurations."""
        if (ledger := self._load(self._file(UNITS), SavedUnits)) is not None:
            return ledger
        clusters = (self._load(path, Saved) for path in (self._file(LAST_VALID), *self._files(CONFIG)))
        return SavedUnits.assumed([saved.config for saved in clusters if saved is not None])

    def default_routes(self) -> Mapping[int, str]:
        """Return the interfaces of `save_default_routes`; none if there is no usable file."""
        saved = self._load(self._file(DEFAULT_ROUTES), _SavedDefaultRoutes)
        return {} if saved is None else saved.interfaces

    def expected_routes(self) -> Mapping[int, Expectation]:
        """Return the record of `save_expected_routes`; none if there is no usable file."""
        saved = self._load(self._file(EXPECTED_ROUTES), _SavedExpectedRoutes)
        return {} if saved is None else saved.routes

    def stopped_services(self) -> StoppedServices | None:
        """Return the record of `save_stopped_services`, or None if there is no usable one."""
        return self._load(self._file(SHUTDOWN), StoppedServices)

    def epochs(self, cluster_id: bytes) -> dict[str, int]:
        """Return the highest epoch that this node knew of, for each group."""
        saved = self._load(self._path(cluster_id, EPOCHS), _SavedEpochs)
        return {} if saved is None else dict(saved.epochs)

    def addresses(self, cluster_id: bytes, uid: str) -> AddressRecord:
        """Return which addresses a cluster has held; none if the record is of an earlier cluster with its name."""
        record = self._addresses.get(cluster_id)
        return record if record is not None and record.uid == uid else AddressRecord(uid)

    def sole_ownership(self, cluster_id: bytes) -> SoleOwnership | None:
        """Return which groups this member has last served without a living peer, if any."""
        return self._sole.get(cluster_id)

    def endpoints(self, cluster_id: bytes) -> tuple[Endpoints, ...]:
        """Return the endpoints and keys in use, newest first. There are several if a change was in progress."""
        return self._endpoints.get(cluster_id, _SavedEndpoints(())).endpoints

    def groups(self, cluster_id: bytes) -> AppliedGroups:
        """Return the groups that were last applied; none for a new cluster."""
        return self._groups.get(cluster_id, AppliedGroups())

    def _read_all(self, kind: str, shape: type[Body]) -> dict[bytes, Body]:
        """Return the valid files of one kind by cluster ID, and log the invalid ones."""
        contents = {}
        for path in self._files(kind):
            if not _CLUSTER_ID.fullmatch(path.stem):
                self._ignore(path, "its name is not the ID of a cluster")
            elif (body := self._load(path, shape)) is not None:
                contents[bytes.fromhex(path.stem)] = body
        return contents

    def _load(self, path: Path | None, shape: type[Body]) -> Body | None:
        """Return the content of a file, or None if it is missing or unusable. An unusable one is logged."""
        if path is None:
            return None
        try:
            return _read(path, shape)
        except FileNotFoundError:
            pass
        except OSError as error:
            self._ignore(path, error.strerror or str(error))
        except StateError as error:
            self._ignore(path, str(error))
        return None

    def _ignore(self, path: Path, fault: str) -> None:
        if self._ignored.get(path) != fault:
            logger.error("state: %s is ignored: %s", path, fault)
            self._ignored[path] = fault

    # -- writing in the background

    def save(self, cluster_id: bytes, config: NodeConfig, keys: KeySet) -> None:
        """Store an accepted configuration, unless the file has it already."""
        self._save_if_changed(self._configs, cluster_id, CONFIG, Saved(config, keys))

    def save_last_valid(self, config: NodeConfig, keys: KeySet) -> None:
        """Store the configuration from --config, for a start at which that file is invalid."""
        if self._directory is not None and self._last_valid != Saved(config, keys):
            self._last_valid = Saved(config, keys)
            self._write(self._directory / LAST_VALID, self._last_valid)

    def save_units(self, units: SavedUnits) -> None:
        """Store the ledger of host services."""
        self._write(self._file(UNITS), units)

    def save_default_routes(self, interfaces: Mapping[int, str]) -> None:
        """Store the interface of the host's default route by IP version, for a start at which it has no carrier."""
        self._write(self._file(DEFAULT_ROUTES), _SavedDefaultRoutes(interfaces))

    def save_expected_routes(self, routes: Mapping[int, Expectation]) -> None:
        """Store the interface that should have the default route by IP version, for a start before its lease."""
        self._write(self._file(EXPECTED_ROUTES), _SavedExpectedRoutes(routes))

    def save_stopped_services(self, record: StoppedServices | None) -> None:
        """Store the evidence of a shutdown, for a restart of the daemon during it. None deletes the record."""
        self._write(self._file(SHUTDOWN), record)

    def save_epochs(self, cluster_id: bytes, cluster: str, epochs: Mapping[str, int]) -> None:
        """Store the highest epoch of each group. The name `cluster` is stored only for messages and for people."""
        self._write(self._path(cluster_id, EPOCHS), _SavedEpochs(cluster, dict(epochs)))

    def save_addresses(self, cluster_id: bytes, record: AddressRecord) -> None:
        """Store which addresses a cluster has held, so that no other host can keep it from adding them again."""
        self._save_if_changed(self._addresses, cluster_id, ADDRESSES, record)

    def save_sole_ownership(self, cluster_id: bytes, record: SoleOwnership | None) -> None:
        """Store which groups this member serves without a living peer. None deletes the record."""
        self._sole[cluster_id] = record
        self._write(self._path(cluster_id, SOLE), record)

    def save_endpoints(self, cluster_id: bytes, endpoints: tuple[Endpoints, ...]) -> None:
        """Store the endpoints and keys in use, so that a change in progress continues after a restart."""
        self._save_if_changed(self._endpoints, cluster_id, ENDPOINTS, _SavedEndpoints(endpoints))

    def save_groups(self, cluster_id: bytes, groups: AppliedGroups) -> None:
        """Store the applied groups, so that an edit can be deferred across a restart."""
        self._save_if_changed(self._groups, cluster_id, GROUPS, groups)

    def retire_manifest(self, cluster_id: bytes) -> None:
        """Record that the manifest of a cluster is out of date, so that it does not revive a deleted cluster."""
        self._retired.add(cluster_id.hex())
        self._write(self._path(cluster_id, RETIRED), _Pod())  # only the file's existence matters

    def forget(self, cluster_id: bytes) -> None:
        """Delete the files of a cluster that this node no longer serves."""
        for cache in (self._configs, self._endpoints, self._groups, self._addresses, self._sole):
            cache.pop(cluster_id, None)
        for kind in (CONFIG, EPOCHS, ENDPOINTS, GROUPS, ADDRESSES, SOLE):
            self._write(self._path(cluster_id, kind), None)

    def _save_if_changed(self, cache: dict[bytes, Body], cluster_id: bytes, kind: str, body: Body) -> None:
        if cache.get(cluster_id) != body:
            cache[cluster_id] = body
            self._write(self._path(cluster_id, kind), body)

    def _write(self, path: Path | None, body: msgspec.Struct | None) -> None:
        if path is None:
            return
        with self._ready:
            self._todo[path] = None if body is None else _text(body)
            self._ready.notify()

    # -- the writing thread

    def _run(self) -> None:
        realtime.use_worker_priority()
        failed: dict[Path, bytes | None] = {}
        retry_s = 0.0
        is_last_pass = False
        while not is_last_pass:
            with self._ready:
                if not self._todo and not self._stopping:
                    self._ready.wait(retry_s - time.monotonic() if failed else None)
                is_last_pass = self._stopping
                due = self._todo
                self._todo = {}
            if is_last_pass or time.monotonic() >= retry_s:
                due = failed | due  # newer content wins
                retry_s = time.monotonic() + RETRY_S
            for path, text in reversed(due.items()):
                try:
                    if text is None:
                        _remove(path)
                    else:
                        _replace(path, text)
                    if self._failing.pop(path, None) is not None:
                        logger.info("state: %s is up to date again", path)
                    failed.pop(path, None)
                except OSError as error:
                    failed[path] = text
                    if path not in self._failing:
                        self._failing[path] = error.strerror or ""
                        logger.error("state: cannot write %s: %s (logged once)", path, error.strerror)

    def _path(self, cluster_id: bytes, kind: str) -> Path | None:
        return None if self._directory is None else self._directory / f"{cluster_id.hex()}{kind}"

    def _file(self, name: str) -> Path | None:
        return None if self._directory is None else self._directory / name

    def _files(self, kind: str) -> Iterator[Path]:
        if self._directory is not None:
            yield from sorted(self._directory.glob(f"*{kind}"))


def _text(body: msgspec.Struct) -> bytes:
    payload = msgspec.json.encode(body) + b"\n"
    return f"{TITLE} {VERSION} sha256={hashlib.sha256(payload).hexdigest()}\n".encode() + payload


def _read(path: Path, shape: type[Body]) -> Body:
    """Return the content of a state file. Raises OSError or StateError."""
    with path.open("rb") as file:
        data = file.read(FILE_MAX + 1)
    head, _, payload = data.partition(b"\n")
    words = head.decode(errors="replace").split(" ")
    if len(words) != 3 or words[0] != TITLE:
        raise StateError("it is not a state file of this daemon")
    _, version, digest = words
    if version != str(VERSION):
        raise StateError(f"its version is {version}, this daemon reads {VERSION}")
    if digest != f"sha256={hashlib.sha256(payload).hexdigest()}":
        raise StateError("it is damaged (the digest does not match)")
    try:
        return msgspec.json.decode(payload, type=shape)
    except msgspec.ValidationError as error:
        raise StateError(validation_text(error)) from None
    except msgspec.DecodeError:
        raise StateError("it is not valid JSON") from None


def _replace(path: Path, text: bytes) -> None:
    """Replace a file atomically, even if the power fails."""
    new = path.with_suffix(path.suffix + ".new")
    fd = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    with open(fd, "wb") as file:
        os.fchmod(fd, 0o600)
        file.write(text)
        file.flush()
        os.fsync(fd)
    new.replace(path)
    _sync(path.parent)


def _remove(path: Path) -> None:
    with contextlib.suppress(FileNotFoundError):
        path.unlink()
        _sync(path.parent)


def _sync(directory: Path) -> None:
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
