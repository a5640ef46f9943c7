"""What a daemon says about a cluster whose saved configuration it cannot use."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from daemon.support.in_process_daemon import Desk, at_work, first, second
from vyos_agent.daemon.config.resolve import cluster_id
from vyos_agent.daemon.state_store import StateStore
from vyos_api.status.from_daemon import stopped_clusters

pytestmark = pytest.mark.usefixtures("own_netns")


def save(directory: Path, node: str = "r1") -> Path:
    """Save the cluster edge as a daemon on `node` does. Returns the file of its configuration."""
    state = StateStore(directory)
    state.start()
    state.save(cluster_id("edge"), msgspec.structs.replace(values.config("r1"), node=node), values.keys())
    state.save_epochs(cluster_id("edge"), "edge", {"cluster": 7})
    state.stop()
    (path,) = directory.glob("*.config")
    return path


async def stopped(desk: Desk) -> dict[str, str]:
    return stopped_clusters(await desk.daemon.reports.status(None, 0))


@pytest.mark.parametrize("pod", [None, "a-new-pod"])
async def test_damaged_file_is_in_the_status_until_the_cluster_is_configured(tmp_path: Path, pod: str | None) -> None:
    path = save(tmp_path)
    path.write_bytes(path.read_bytes()[:-9])
    async with at_work(tmp_path) as desk:
        await desk.daemon.resume(pod)
        assert str(path) in (await stopped(desk))["edge"]
        assert desk.daemon.reports.metrics().refused == 1
        assert (await desk.report())["refused"] == [], "kube-sync would take the node for ready"

        await desk.configure({"config": first()["config"]})  # the operator has not sent the keys yet
        assert list(await stopped(desk)) == ["edge"]
        assert await desk.configure(first()) == []
        assert (await desk.ask("status"))["refused"] == []
    assert len(StateStore(tmp_path).clusters()) == 1


async def test_file_is_named_if_the_name_of_its_cluster_is_lost_too(tmp_path: Path) -> None:
    path = save(tmp_path)
    for damaged in (path, path.with_suffix(".epochs")):
        damaged.write_bytes(b"")
    async with at_work(tmp_path) as desk:
        await desk.daemon.resume()
        (message,) = (await stopped(desk)).values()
        assert str(path) in message


async def test_configuration_of_another_node_is_in_the_status(tmp_path: Path) -> None:
    save(tmp_path, node="r2")
    async with at_work(tmp_path) as desk:
        await desk.daemon.resume()
        assert "r2" in (await stopped(desk))["edge"]


async def test_damaged_file_of_a_deleted_cluster_is_removed(tmp_path: Path) -> None:
    path = save(tmp_path)
    path.write_bytes(b"")
    async with at_work(tmp_path) as desk:
        await desk.daemon.resume()
        await desk.configure(second())
        assert (await desk.ask("status"))["refused"] == []
    assert not path.exists()


async def test_intact_and_foreign_files_are_not_in_the_status(tmp_path: Path) -> None:
    save(tmp_path)
    for name in ("backup.config", "beef.config"):
        (tmp_path / name).touch()
    async with at_work(tmp_path) as desk:
        await desk.daemon.resume()
        assert (await desk.ask("status"))["refused"] == []
        assert desk.served() == ["edge"]
