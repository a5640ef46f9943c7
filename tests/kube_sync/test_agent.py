"""All loops of kube-sync together, between a fake daemon on a real socket and an API in memory.

tests/kube_sync/test_apiserver.py tests more cases, with a real API server.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any, cast

import msgspec
import pytest

from daemon.support.fakes import Clock
from daemon.support.observing import instances
from kube_sync.fakes import FakeApi, config, config_map, keys, vyos_cluster
from testbed.fake_daemon import Daemon
from testbed.lan.waiting import until
from vyos_agent.kube_sync import configurer, loop_activity
from vyos_agent.kube_sync.api.cluster_cache import Clusters
from vyos_agent.kube_sync.api.kube_client import Api, ApiProblem, ClusterEvent
from vyos_agent.kube_sync.app import KubeSync
from vyos_agent.kube_sync.settings import Settings
from vyos_agent.kube_sync.state import now_ms
from vyos_agent.kube_sync.status import lease_renewal, status_publisher

NODE_MANAGER = "vyos-cluster-node-node1"
GROUP_MANAGER = "vyos-cluster-group-g1"
PAUSE_S = 0.4
"""Time for which a test waits to show that nothing happens."""


@pytest.fixture
def api() -> FakeApi:
    return FakeApi()


@pytest.fixture
def daemon(tmp_path: Path) -> Daemon:
    return Daemon(tmp_path / "control.sock")


@pytest.fixture(autouse=True)
def no_secret_in_the_log(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    caplog.set_level(logging.DEBUG)
    yield
    # `caplog.text` has only the current phase of the test, which is now the teardown.
    log = "\n".join(caplog.handler.format(record) for record in caplog.get_records("call"))
    assert log, "an empty log proves nothing"
    for key in ("BwcHBwcH", "\\x07", "07070707"):  # the bytes 0x07 0x07 … in Base64, in a repr, and in hex
        assert key not in log


@contextlib.asynccontextmanager
async def running(api: FakeApi, daemon: Daemon, relist_s: int = 60) -> AsyncIterator[KubeSync]:
    settings = Settings("node1", "agents", control_socket=str(daemon.path), health_port=0, relist_s=relist_s)
    agent = KubeSync(settings, cast(Api, api))
    task = asyncio.create_task(agent.run(asyncio.Event()))
    try:
        yield agent
        assert not task.done(), task.result()
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


class TestConfigure:
    async def test_cluster_is_added_changed_and_removed(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(configurer, "ASK_AGAIN_MS", 1_000_000)  # the first question must be enough
        caches = instances(monkeypatch, Clusters)
        async with daemon.life(), running(api, daemon) as agent:
            await until(lambda: daemon.requests, what="the empty set, as the daemon runs nothing")
            assert daemon.generations == {}
            api.add(config())
            await until(lambda: daemon.generations == {"edge": 1})
            api.add(config(generation=2))
            await until(lambda: daemon.generations == {"edge": 2})
            api.remove(config())
            await until(lambda: daemon.generations == {})
            await until(lambda: not agent._configurer._gone, what="the deleted cluster to be forgotten")  # noqa: SLF001 - a memory leak
            assert caches[0].last("edge") is None

    async def test_removed_member_learns_when_units_are_no_longer_listed(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        def unlisted() -> set[str]:
            return {unit for request in daemon.requests for unit in request.get("unlistedUnits", {}).get("edge", ())}

        monkeypatch.setattr(configurer, "ASK_AGAIN_MS", 10)
        daemon.listed_units = {"edge": ["ssh.service", "paused.service", "removed.service"]}
        status = {"groups": [{"name": "g1", "services": ["paused.service"]}]}
        api.clusters["edge"] = vyos_cluster(config(groups={"g1": ("node2", "node3")}), status)
        api.clusters["edge"]["spec"]["groups"][0]["services"] = ["ssh"]
        async with daemon.life(), running(api, daemon):
            await until(unlisted)
            assert unlisted() == {"removed.service"}
            del api.clusters["edge"]
            await until(lambda: unlisted() == set(daemon.listed_units["edge"]))

    async def test_deleted_cluster_returns_with_a_backup_of_etcd(self, api: FakeApi, daemon: Daemon) -> None:
        daemon.listed_units = {"edge": ["ssh.service"]}
        api.add(config())
        async with daemon.life(), running(api, daemon) as agent:
            await until(lambda: daemon.generations == {"edge": 1})
            backup = api.clusters.pop("edge")
            api.cluster_events.put_nowait(ClusterEvent(config().uid, removed=True))
            daemon.listed_units = {}
            await until(lambda: agent.shared.report and not agent.shared.report.clusters)
            api.clusters["edge"] = backup
            api.cluster_events.put_nowait(ClusterEvent(config().uid))
            await until(lambda: daemon.generations == {"edge": 1})

    async def test_restarted_agent_gets_its_keys_again(self, api: FakeApi, daemon: Daemon) -> None:
        """The operator encrypts the keys for the new public key. Until then, the daemon keeps those that it has."""
        api.add(config())
        async with daemon.life():
            async with running(api, daemon):
                await until(lambda: daemon.requests)
            before = daemon.requests[-1]["clusters"][0]["keys"]
            daemon.requests.clear()
            async with running(api, daemon):
                await until(lambda: daemon.requests)
        assert daemon.waiting[-1]["clusters"][0]["keys"] is None
        assert daemon.requests[0]["clusters"][0]["keys"] == before
        assert len({e["publicKey"] for e in api.entries(NODE_MANAGER)}) == 2

    async def test_restarted_agent_without_operator_releases_only_deleted_clusters(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        lab = config("lab", uid="uid-2")
        daemon.running = {"edge": config(), "lab": lab}
        monkeypatch.setattr(api, "_seal", lambda *_, **__: None)
        api.add(config())
        api.add(lab)
        async with daemon.life(), running(api, daemon) as agent:
            await until(lambda: agent.shared.ready and daemon.waiting)
            assert daemon.running.keys() == {"edge", "lab"}
            api.remove(lab)
            await until(lambda: daemon.running.keys() == {"edge"})

    async def test_new_cluster_waits_for_its_keys(self, api: FakeApi, daemon: Daemon) -> None:
        """The public key is published first, in an entry that does not count as a report."""
        async with daemon.life(), running(api, daemon) as agent:
            await until(lambda: daemon.requests)
            api.clusters["edge"] = vyos_cluster(config())
            api.put(config_map(config()))
            await until(lambda: api.entries(NODE_MANAGER))
            assert api.entries(NODE_MANAGER)[-1].keys() == {"name", "agentVersion", "publicKey"}
            await asyncio.sleep(PAUSE_S)
            assert daemon.generations == {}
            assert not agent.shared.ready
            api.give_keys("edge", keys())
            await until(lambda: daemon.generations == {"edge": 1} and agent.shared.ready)

    async def test_restarted_daemon_is_configured_again(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with running(api, daemon):
            async with daemon.life():
                await until(lambda: daemon.requests)
            daemon.requests.clear()
            async with daemon.life():
                await until(lambda: daemon.requests)
                assert daemon.generations == {"edge": 1}

    async def test_unchanged_objects_cause_no_requests(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests and len(api.applied) >= 2)
            await asyncio.sleep(PAUSE_S)  # for a request too many
            assert len(daemon.requests) == 1
            assert len(api.applied) == 2, "the public key, and the report"

    async def test_daemon_of_another_node_gets_no_configuration(
        self, api: FakeApi, tmp_path: Path, caplog: pytest.LogCaptureFixture
    ) -> None:
        api.add(config())
        stranger = Daemon(tmp_path / "control.sock", node="node2")
        async with stranger.life(), running(api, stranger):
            await until(lambda: "is node 'node2', not 'node1'" in caplog.text)
            await asyncio.sleep(PAUSE_S)
            assert not stranger.requests
            assert not api.applied

    async def test_configuration_refused_by_the_daemon_is_in_the_status(self, api: FakeApi, daemon: Daemon) -> None:
        daemon.refuse["edge"] = "groups[0]: no"
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests and "groups" in api.entries(NODE_MANAGER)[-1])
            (problem,) = api.entries(NODE_MANAGER)[-1]["deviations"]
            assert (problem["state"], problem["message"].endswith("generation 1: groups[0]: no")) == ("Refused", True)


class TestWhatIsMissing:
    """A missing object does not release a group. Only the deletion of the cluster does."""

    @pytest.fixture(autouse=True)
    def quick(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(configurer, "ASK_AGAIN_MS", 100)

    async def test_unreachable_api_server_releases_no_group(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)
            del api.clusters["edge"]
            api.delete(config_map(config()))
            api.down = True
            await asyncio.sleep(PAUSE_S)
            assert daemon.generations == {"edge": 1}
            api.down = False
            await until(lambda: daemon.generations == {})

    async def test_request_that_timed_out_but_was_applied_is_corrected(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
    ) -> None:
        monkeypatch.setattr(configurer, "TIMEOUT_S", 0.3)
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.running)
            daemon.takes.clear()
            api.put(config_map(msgspec.structs.replace(config(), standby=True)))
            await until(
                lambda: any(r["clusters"][0]["config"].get("standby") for r in daemon.requests), what="a cordon"
            )
            api.put(config_map(config()))
            await until(lambda: "cannot configure the daemon" in caplog.text)
            daemon.takes.set()
            await asyncio.sleep(PAUSE_S)
            await until(lambda: not daemon.running["edge"].standby, what="the end of the cordon")

    async def test_cluster_that_is_being_deleted_is_released(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)
            api.clusters["edge"]["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
            api.delete(config_map(config()))
            await until(lambda: daemon.generations == {})

    async def test_start_without_config_map_keeps_the_configuration(self, api: FakeApi, daemon: Daemon) -> None:
        daemon.running = {"edge": config()}
        api.add(config())
        api.delete(config_map(config()))
        async with daemon.life(), running(api, daemon):
            await asyncio.sleep(PAUSE_S)
            assert not daemon.requests
            api.put(config_map(config()))
            await until(lambda: daemon.requests)
            assert daemon.generations == {"edge": 1}

    async def test_cluster_without_config_map_does_not_block_others(self, api: FakeApi, daemon: Daemon) -> None:
        """The operator does not create the ConfigMap again while the spec is paused or refused."""
        daemon.running = {"edge": config()}
        api.add(config())
        api.delete(config_map(config()))
        api.add(config("lab", uid="uid-9"))
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.running.keys() == {"edge", "lab"}, timeout_s=5)


def group(api: FakeApi) -> dict[str, Any]:
    """Return the first group in this node's last entry, or an empty dict if the entry has only the public key."""
    groups: list[dict[str, Any]] = api.entries(NODE_MANAGER)[-1].get("groups", [{}])
    return groups[0]


class TestPublish:
    async def test_owner_writes_its_status(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)
            await daemon.own("edge", "g1", epoch=1)
            await until(lambda: api.entries(GROUP_MANAGER))
            assert api.entries(GROUP_MANAGER)[-1]["owner"] == "node1"
            await until(lambda: group(api).get("state") == "Owner")
            await daemon.becomes("edge", "g1", state="Standby", owner="node2", epoch=2, addresses=[])
            await until(lambda: group(api).get("owner") == "node2")
            assert len(api.entries(GROUP_MANAGER)) == 1

    async def test_write_that_timed_out_but_was_applied_is_corrected(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        apply_status = api.apply_status

        async def lose_response(*request: Any) -> None:
            await apply_status(*request)
            monkeypatch.undo()
            await daemon.becomes("edge", "g1", state="Standby")
            raise ApiProblem("ReadTimeout", None)

        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests and group(api).get("state") == "Standby")
            monkeypatch.setattr(api, "apply_status", lose_response)
            await daemon.becomes("edge", "g1", state="Listening")
            await until(lambda: group(api).get("state") == "Listening")
            await until(lambda: group(api).get("state") == "Standby")

    async def test_write_of_another_member_does_not_delay_a_new_owner(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests and group(api).get("state") == "Standby")
            api.clusters["edge"]["metadata"]["resourceVersion"] += "0"
            await daemon.own("edge", "g1", epoch=1)
            await until(lambda: api.entries(GROUP_MANAGER))
            assert api.conflicts == 0

    @pytest.mark.e2e_long
    async def test_status_is_updated_within_5_s_after_an_outage(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: api.entries(NODE_MANAGER))
            api.down = True
            await daemon.own("edge", "g1", epoch=4)
            await asyncio.sleep(3)  # let every backoff reach its maximum
            api.down = False
            await until(lambda: api.entries(GROUP_MANAGER), timeout_s=5)

    async def test_slow_writes_do_not_count_as_a_stuck_loop(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """A restart would not help, and would cause more writes."""
        activity = instances(monkeypatch, loop_activity.LoopActivity)
        clock, apply, health = Clock(), api.apply_status, list[bytes]()
        members = ("node1", "node2")
        member_config = config(groups={"g1": members, "g2": members, "g3": members})
        api.add(member_config)
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)

            async def slow(*what: Any) -> Any:
                clock.ms += 60_000
                health.append((await loop_activity.probes(activity[0], lambda: True)[b"/healthz"]())[1])
                return await apply(*what)

            clock.ms = now_ms()
            monkeypatch.setattr(loop_activity, "now_ms", clock)
            monkeypatch.setattr(api, "apply_status", slow)
            daemon.groups = {("edge", f"g{n}"): {"state": "Owner", "owner": "node1", "epoch": 1} for n in (1, 2)}
            await daemon.own("edge", "g3", epoch=1)
            await until(lambda: len(health) >= 4)
        assert not any(b"publish" in text for text in health)

    async def test_removed_entry_is_written_again(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        async with daemon.life(), running(api, daemon, relist_s=1):
            await until(lambda: len(api.entries(NODE_MANAGER)) == 2, what="the public key, and the report")
            api.clusters["edge"] = {**api.clusters["edge"], "status": {}}
            await until(lambda: len(api.entries(NODE_MANAGER)) == 3)

    @pytest.mark.slow
    async def test_field_of_another_manager_causes_no_repeated_write(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """Server-side apply keeps such a field, so the stored entry never equals the written one."""
        apply = api.apply_status

        async def apply_and_keep_field(name: str, manager: str, document: Any) -> Any:
            await apply(name, manager, document)
            for entry in api.status(name)["nodes"]:
                entry.setdefault("checks", "set by another field manager")
            return await api.cluster(name)

        monkeypatch.setattr(api, "apply_status", apply_and_keep_field)
        api.add(config())
        async with daemon.life(), running(api, daemon, relist_s=1):
            await until(lambda: len(api.entries(NODE_MANAGER)) == 2, what="the public key, and the report")
            await asyncio.sleep(2.5)
            assert len(api.entries(NODE_MANAGER)) == 2

    async def test_recreated_cluster_gets_no_former_entry(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        api.clusters["edge"]["metadata"]["uid"] = "uid-2"
        daemon.running = {"edge": config()}
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.waiting)
            await daemon.own("edge", "g1", epoch=1)
            await asyncio.sleep(PAUSE_S)
            assert not api.applied

    async def test_refused_write_is_logged_once_and_retried(
        self, api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
    ) -> None:
        monkeypatch.setattr(status_publisher, "REJECTED_MAX_MS", 300)
        api.add(config())
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)
            api.refuse[NODE_MANAGER] = ApiProblem("denied by policy", 403)
            await daemon.own("edge", "g1", epoch=1)
            await until(lambda: api.entries(GROUP_MANAGER), what="the other entry, which is not refused")
            await asyncio.sleep(1)
            api.refuse.clear()
            await until(lambda: group(api).get("state") == "Owner")
        loud = [r for r in caplog.records if r.levelno >= logging.WARNING and "denied by policy" in r.getMessage()]
        assert len(loud) <= 2  # one for each of the two updates of the entry


class TestEpochs:
    async def test_higher_epoch_in_the_status_is_sent_to_the_daemon(self, api: FakeApi, daemon: Daemon) -> None:
        shown = {"groups": [{"name": "g1", "owner": "node2", "epoch": 9}]}
        api.add(config(), shown)
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)
            await daemon.own("edge", "g1", epoch=3)
            await until(lambda: daemon.claims == {"edge": {"g1": {"epoch": 9, "owner": "node2"}}})
            assert not api.entries(GROUP_MANAGER)
            requests_before = len(daemon.requests)
            await asyncio.sleep(PAUSE_S)
            assert len(daemon.requests) == requests_before  # the daemon must not be informed again
            await daemon.own("edge", "g1", epoch=10)
            await until(lambda: api.entries(GROUP_MANAGER))

    async def test_refused_epoch_is_read_from_the_status(self, api: FakeApi, daemon: Daemon) -> None:
        api.add(config())
        api.refuse[GROUP_MANAGER] = ApiProblem("the epoch of group g1 must not go back", 422)
        async with daemon.life(), running(api, daemon):
            await until(lambda: api.entries(NODE_MANAGER))
            api.status("edge")["groups"] = [
                {"name": "g1", "owner": "node2", "epoch": 5}
            ]  # written without this agent's watch
            await daemon.own("edge", "g1", epoch=5)
            await until(lambda: daemon.claims == {"edge": {"g1": {"epoch": 5, "owner": "node2"}}})
            api.refuse.clear()
            await daemon.own("edge", "g1", epoch=7)
            await until(lambda: api.entries(GROUP_MANAGER))

    async def test_epochs_of_foreign_groups_are_not_sent_to_the_daemon(self, api: FakeApi, daemon: Daemon) -> None:
        member_config = config(groups={"g1": ("node1", "node2"), "g2": ("node2", "node3")})
        api.add(member_config, {"groups": [{"name": "g2", "owner": "node2", "epoch": 9}]})
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)
            await asyncio.sleep(PAUSE_S)
            assert len(daemon.requests) == 1

    @pytest.mark.parametrize("before", [1, 0])
    async def test_much_higher_epoch_is_written_in_steps(self, api: FakeApi, daemon: Daemon, before: int) -> None:
        api.add(config(), {"groups": [{"name": "g1", "owner": "node2", "epoch": before}]} if before else None)
        async with daemon.life(), running(api, daemon):
            await until(lambda: daemon.requests)
            await daemon.own("edge", "g1", epoch=2500)
            steps = [before + 1000, before + 2000, 2500]
            await until(lambda: [e["epoch"] for e in api.entries(GROUP_MANAGER)] == steps)


class TestReady:
    async def test_ready_when_synced_connected_and_not_listening(self, api: FakeApi, daemon: Daemon) -> None:
        api.down = True
        api.add(config())
        async with running(api, daemon) as agent:
            assert not agent.shared.ready
            async with daemon.life():
                await until(lambda: agent.shared.connected)
                assert not agent.shared.ready
                api.down = False
                await until(lambda: agent.shared.ready)
                await daemon.becomes("edge", "g1", state="Listening")
                await until(lambda: not agent.shared.ready)
                await daemon.becomes("edge", "g1", state="Standby")
                await until(lambda: agent.shared.ready)
            await until(lambda: not agent.shared.ready)

    async def test_ready_only_after_the_daemon_runs_its_configuration(self, api: FakeApi, daemon: Daemon) -> None:
        """The agent is ready only when the daemon runs its configuration.

        A rolling upgrade continues when the agent is ready. A daemon with an empty disk owns nothing until then.
        """
        api.add(config())
        daemon.takes.clear()
        async with daemon.life(), running(api, daemon) as agent:
            await until(lambda: daemon.waiting)
            shared = agent.shared
            assert shared.connected
            assert shared.report is not None
            assert shared.report.clusters == ()
            assert not shared.ready
            daemon.takes.set()
            await until(lambda: shared.ready)
            api.add(config("lab", uid="uid-2"))
            daemon.takes.clear()
            await until(lambda: len(daemon.waiting[-1]["clusters"]) == 2)
            assert not shared.ready, "the agent must not be ready before the daemon runs the new cluster, too"

    async def test_rejected_configuration_does_not_block_an_upgrade(self, api: FakeApi, daemon: Daemon) -> None:
        daemon.refuse["edge"] = "groups[0]: no"
        api.add(config())
        async with daemon.life(), running(api, daemon) as agent:
            await until(lambda: agent.shared.ready)


async def test_last_report_of_a_stopping_daemon_is_written(api: FakeApi, daemon: Daemon) -> None:
    api.add(config())
    settings = Settings("node1", "agents", control_socket=str(daemon.path), health_port=0)
    stop = asyncio.Event()
    agent = KubeSync(settings, cast(Api, api))

    def reported(state: str) -> bool:
        report = agent.shared.report
        return report is not None and [c.groups[0].state for c in report.clusters] == [state]

    async with daemon.life():
        task = asyncio.create_task(agent.run(stop))
        await until(lambda: daemon.generations == {"edge": 1})
        stop.set()
        await daemon.own("edge", "g1", epoch=1)
        await until(lambda: reported("Owner"))
        await daemon.becomes("edge", "g1", state="Yielding", owner=None, addresses=[])
        await until(lambda: reported("Yielding"))
        assert not task.done()
    async with asyncio.timeout(30):
        await task
    assert api.entries(NODE_MANAGER)[-1]["groups"] == [{"name": "g1", "state": "Yielding"}]


async def test_lease_is_not_renewed_while_the_entry_is_refused(
    api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lease_renewal, "RENEW_S", 0.01)
    api.add(config())
    async with daemon.life(), running(api, daemon):
        await until(lambda: api.renewals and daemon.requests)
        api.refuse[NODE_MANAGER] = ApiProblem("denied", 403)
        await daemon.own("edge", "g1", 1)
        await until(lambda: api.entries(GROUP_MANAGER))
        before = api.renewals
        await asyncio.sleep(PAUSE_S)
        assert api.renewals <= before + 1  # a renewal may have been waiting for the daemon's reply
        api.refuse.clear()
        await until(lambda: api.renewals > before + 1)


async def test_lease_is_not_renewed_while_the_daemon_hangs(
    api: FakeApi, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lease_renewal, "RENEW_S", 0.01)
    api.add(config())
    async with daemon.life(), running(api, daemon):
        await until(lambda: api.renewals and daemon.requests)
        daemon.responds.clear()
        before = api.renewals
        await asyncio.sleep(PAUSE_S)
        assert api.renewals <= before + 1  # the daemon may have responded just before it hung
        daemon.responds.set()
        await until(lambda: api.renewals > before + 1)
