"""The state directory: saved data is found again, and other files are ignored."""

import dataclasses
import logging
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from testbed.lan.waiting import wait
from vyos_agent.daemon import state_store
from vyos_agent.daemon.state_store import Saved, StateStore
from vyos_agent.daemon.transport.endpoints import endpoints_of

ID = bytes(range(16))


@pytest.fixture
def state(tmp_path: Path) -> Iterator[StateStore]:
    state = StateStore(tmp_path / "a" / "state")
    state.start()
    yield state
    state.stop()


def written(state: StateStore, tmp_path: Path) -> Path:
    """Save a configuration and epochs, and wait until they are on disk."""
    state.save(ID, values.config(), values.keys())
    state.save_epochs(ID, "edge", {"cluster": 7})
    state.stop()
    return tmp_path / "a" / "state"


def test_saved_data_is_loaded(state: StateStore, tmp_path: Path) -> None:
    directory = written(state, tmp_path)
    again = StateStore(directory)
    assert again.clusters() == [Saved(values.config(), values.keys())]
    assert again.epochs(ID) == {"cluster": 7}
    assert again.epochs(bytes(16)) == {}


def test_saved_endpoints_are_loaded(state: StateStore, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    endpoints = endpoints_of(values.desired(unicast=True, nodes={"r2": ("192.0.2.2", "2001:db8::2")}))
    state.save_endpoints(ID, (endpoints, dataclasses.replace(endpoints, port=7000)))
    (tmp_path / "a" / "state" / f"{bytes(16).hex()}.endpoints").write_text("torn")
    directory = written(state, tmp_path)
    again = StateStore(directory)
    again.start()
    assert again.endpoints(ID) == (endpoints, dataclasses.replace(endpoints, port=7000))
    assert again.endpoints(bytes(16)) == ()
    assert "is ignored" in caplog.text
    again.forget(ID)
    again.stop()
    assert again.endpoints(ID) == ()
    assert not list(directory.glob(f"{ID.hex()}*"))


@pytest.mark.threat("LOCAL-1")
def test_only_root_can_read_it(state: StateStore, tmp_path: Path) -> None:
    directory = written(state, tmp_path)
    assert directory.stat().st_mode & 0o777 == 0o700
    assert {p.stat().st_mode & 0o777 for p in directory.iterdir()} == {0o600}
    assert sorted(p.suffix for p in directory.iterdir()) == [".config", ".epochs"], "no temporary file may be left"


def test_newest_data_is_kept_and_deleted_data_is_removed(state: StateStore, tmp_path: Path) -> None:
    for epoch in range(100):
        state.save_epochs(ID, "edge", {"cluster": epoch})
    state.save(ID, values.config(), values.keys())
    state.forget(bytes(16))
    state.stop()
    again = StateStore(tmp_path / "a" / "state")
    assert again.epochs(ID) == {"cluster": 99}
    again.start()
    again.forget(ID)
    again.stop()
    assert list((tmp_path / "a" / "state").iterdir()) == []


@pytest.mark.parametrize(
    ("damage", "words"),
    [
        (lambda data: data[:-20], "it is damaged"),
        (lambda data: data[:40], "it is damaged"),
        (lambda data: b"", "it is not a state file"),
        (lambda data: b"\xff\x00" + data, "it is not a state file"),
        (lambda data: data.replace(b"edge", b"evil", 1), "it is damaged"),
        (lambda data: data.replace(b"vyos-cluster 1", b"vyos-cluster 2", 1), "its version is 2"),
        (lambda data: b"apiVersion: v1\nkind: Secret\n", "it is not a state file"),
    ],
)
def test_damaged_file_is_reported_and_ignored(
    state: StateStore, tmp_path: Path, caplog: pytest.LogCaptureFixture, damage: object, words: str
) -> None:
    directory = written(state, tmp_path)
    for path in directory.iterdir():
        path.write_bytes(damage(path.read_bytes()))  # type: ignore[operator]
    again = StateStore(directory)
    assert again.clusters() == []
    assert again.epochs(ID) == {}
    assert [words in r.getMessage() for r in caplog.records] == [True, True]
    assert "AAECAwQF" not in caplog.text, "the log must not contain a key"


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("last-valid", StateStore.last_valid),
        ("default-routes", StateStore.default_routes),
        ("expected-routes", StateStore.expected_routes),
        ("units", StateStore.units),
        ("shutdown", StateStore.stopped_services),
        ("pod", lambda state: state.is_new_pod("a")),
    ],
)
def test_damaged_file_is_logged_and_a_missing_one_is_not(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, name: str, read: Callable[[StateStore], object]
) -> None:
    without_file = read(StateStore(tmp_path))
    assert not caplog.records
    (tmp_path / name).touch()
    assert read(StateStore(tmp_path)) == without_file
    assert caplog.text.count(str(tmp_path / name)) == 1


def test_foreign_marker_file_does_not_prevent_the_start(tmp_path: Path) -> None:
    (tmp_path / "backup.adopted").touch()
    (tmp_path / f"{ID.hex()}.adopted").touch()
    state = StateStore(tmp_path)
    state.start()
    state.stop()
    assert state.is_manifest_retired(ID)


def test_valid_file_with_unexpected_content(
    state: StateStore, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    state.save(ID, msgspec.structs.replace(values.config(), interfaces=()), values.keys())
    state.stop()
    assert StateStore(tmp_path / "a" / "state").clusters() == []
    assert "interfaces:" in caplog.text


def test_disk_error_is_reported_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    state = StateStore(tmp_path)
    state.start()
    (tmp_path / f"{ID.hex()}.epochs.new").mkdir()
    with caplog.at_level(logging.ERROR):
        for epoch in range(3):
            state.save_epochs(ID, "edge", {"cluster": epoch})
        state.stop()
    assert caplog.text.count("cannot write") == 1


def test_failed_write_is_repeated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It would otherwise be missing until the next change, which may be months later."""
    monkeypatch.setattr(state_store, "RETRY_S", 0.01)
    state = StateStore(tmp_path)
    state.start()
    obstacle = tmp_path / f"{ID.hex()}.epochs.new"
    obstacle.mkdir()
    state.save_epochs(ID, "edge", {"cluster": 7})
    state.save(ID, values.config(), values.keys())
    wait(state.clusters, "the other file")
    obstacle.rmdir()
    wait(lambda: state.epochs(ID) == {"cluster": 7}, "the epochs")
    state.stop()


@pytest.mark.parametrize("stops", [False, True])
def test_failed_write_is_repeated_despite_other_writes_and_at_the_stop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stops: bool
) -> None:
    monkeypatch.setattr(state_store, "RETRY_S", 3_600 if stops else 0.5)
    state = StateStore(tmp_path)
    state.start()
    obstacle = tmp_path / f"{ID.hex()}.epochs.new"
    obstacle.mkdir()
    state.save_epochs(ID, "edge", {"cluster": 7})
    wait(lambda: state.problem, "the failure")
    obstacle.rmdir()
    if stops:
        state.stop()

    def is_written() -> bool:
        state.save_default_routes({})
        return state.epochs(ID) == {"cluster": 7} and not state.problem

    wait(is_written, "the epochs", 5)
    state.stop()


def test_last_valid_configuration_is_written_only_if_it_has_changed(tmp_path: Path) -> None:
    """A deferred edit is applied again every second."""
    state = StateStore(tmp_path)
    state.start()
    state.save_last_valid(values.config(), values.keys())
    wait(state.last_valid, "the file")
    state.save_last_valid(values.config(generation=2), values.keys())
    wait(lambda: state.last_valid() == Saved(values.config(generation=2), values.keys()), "the change")
    inode = (tmp_path / state_store.LAST_VALID).stat().st_ino
    state.save_last_valid(values.config(generation=2), values.keys())
    state.stop()
    assert (tmp_path / state_store.LAST_VALID).stat().st_ino == inode


def test_missing_directory() -> None:
    state = StateStore(None)
    state.start()
    state.save(ID, values.config(), values.keys())
    assert state.clusters() == []
    assert state.epochs(ID) == {}
    state.stop()
