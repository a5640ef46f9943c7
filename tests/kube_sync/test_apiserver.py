"""The kube-sync process with a real API server: permissions, admission policy, watches and garbage collection."""

import asyncio
from typing import Any

import pytest

from kube_sync import fakes
from kube_sync.live import CLUSTER, CONFIG_MAP, Operator, own_and_publish, shows
from testbed.apiserver import CLUSTERS, ApiServer
from testbed.instruments.refusing import refusing
from testbed.lan.waiting import until
from vyos_agent.kube_sync.status.status_entries import StatusEntry
from vyos_api import names
from vyos_api.agent import node_config

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]
RSS_MAX_KIB = 64 * 1024
"""The memory that the chart requests for kube-sync."""
REFUSED_S = 10
REQUESTS_PER_S_MAX = 5
"""Maximum for one agent during an outage. The watches and the status are retried, each after at most 1.5 s."""
NOT_WRITTEN = {"observedGeneration": 0}
"""The status of a new cluster, which the API server sets."""


async def test_applied_cluster_is_configured_and_reported(operator: Operator, node: Any) -> None:
    async with node("node1") as one, node("node2") as two:
        created = await asyncio.to_thread(operator.create)
        await until(lambda: one.daemon.requests and one.daemon.generations == {"edge": 1}, what="node1 is configured")
        await until(lambda: two.daemon.requests and two.daemon.generations == {"edge": 1}, what="node2 is configured")
        sent = node_config.from_dict(node_config.NodeConfig, one.daemon.requests[-1]["clusters"][0]["config"])
        assert (sent.node, sent.uid) == ("node1", created["metadata"]["uid"])

        await one.daemon.own("edge", "g1", epoch=1)
        await two.daemon.becomes("edge", "g1", owner="node1", epoch=1)
        await shows(lambda: operator.group().get("owner") == "node1", what="node1 in the status")
        await shows(lambda: operator.node("node2").get("groups", [{}])[0].get("owner") == "node1", what="seen by node2")

        await one.daemon.becomes("edge", "g1", state="Standby", owner="node2", epoch=2, addresses=[])
        await two.daemon.own("edge", "g1", epoch=2, reason="PeerLeft")
        await shows(lambda: operator.group().get("owner") == "node2", what="node2 in the status")
        assert operator.group()["reason"] == "PeerLeft"

        managers = {m["manager"]: m for m in operator.show()["metadata"]["managedFields"] if "subresource" in m}
        assert set(managers) == {"vyos-cluster-group-g1", "vyos-cluster-node-node1", "vyos-cluster-node-node2"}
        assert {m["operation"] for m in managers.values()} == {"Apply"}

        standby = {"name": "g1", "state": "Standby", "owner": "node2"}
        await shows(lambda: operator.node("node1").get("groups") == [standby], what="node1's last entry")
        await shows(
            lambda: operator.node("node2").get("groups", [{}])[0].get("state") == "Owner", what="node2's last entry"
        )
        before = operator.show()["metadata"]["resourceVersion"]
        await asyncio.sleep(1)
        assert operator.show()["metadata"]["resourceVersion"] == before, (
            "a cluster in which nothing changes must cause no writes"
        )
        assert max(one.rss_kib(), two.rss_kib()) <= RSS_MAX_KIB

        await asyncio.to_thread(operator.delete)
        await until(lambda: one.daemon.generations == two.daemon.generations == {}, what="both released")


async def test_edit_and_new_key_reach_the_daemon(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.requests and agent.daemon.generations == {"edge": 1})
        spec = CLUSTER["spec"] | {"ttl": 2}  # type: ignore[operator]
        await asyncio.to_thread(operator.apply, CLUSTER | {"spec": spec})
        await asyncio.to_thread(operator.follow)
        await until(lambda: agent.daemon.generations == {"edge": 2})
        before = len(agent.daemon.requests)
        await asyncio.to_thread(operator.follow, fill=8)
        await until(lambda: len(agent.daemon.requests) > before)
        await shows(lambda: operator.node("node1").get("configGeneration") == 2)


async def test_recreated_cluster_replaces_the_deleted_one(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await own_and_publish(operator, agent)
        first = operator.show()["metadata"]["uid"]
        await asyncio.to_thread(operator.delete)
        await asyncio.to_thread(operator.apply, CLUSTER)
        await asyncio.sleep(0.5)
        assert operator.status() == NOT_WRITTEN, (
            "the daemon of the deleted cluster must not write into the new one's status"
        )
        await asyncio.to_thread(operator.follow)
        # Until the agent has the new ConfigMap with its keys, the daemon runs no cluster of this name
        await until(lambda: {c.uid for c in agent.daemon.running.values()} - {first}, what="the new cluster runs")
        await agent.daemon.own("edge", "g1", epoch=1)
        await shows(lambda: operator.group().get("epoch") == 1)


@pytest.mark.e2e_long
async def test_change_before_the_agent_sees_the_recreated_cluster(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await own_and_publish(operator, agent)
        await asyncio.to_thread(operator.api.request, "DELETE", f"{CLUSTERS}/edge")
        await asyncio.to_thread(operator.apply, CLUSTER)
        await agent.daemon.own("edge", "g1", epoch=9)  # its ConfigMap still belongs to the deleted cluster
        await asyncio.sleep(1)
        assert operator.status() == NOT_WRITTEN


@pytest.mark.e2e_long
async def test_late_node_entry_in_a_recreated_cluster_is_replaced(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await own_and_publish(operator, agent)
        late = StatusEntry(names.node_manager("node1"), "nodes", operator.node("node1"))
        await asyncio.to_thread(operator.delete)
        await asyncio.to_thread(operator.apply, CLUSTER)
        path = f"{CLUSTERS}/edge/status?fieldManager={late.manager}&force=true"
        body = late.document("edge", "")
        await asyncio.to_thread(operator.api.request, "PATCH", path, body, "application/apply-patch+yaml")
        assert operator.node("node1") == late.value
        await asyncio.to_thread(operator.follow)
        await shows(lambda: operator.node("node1") != late.value)


async def test_agent_recovers_from_an_api_server_outage(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.generations == {"edge": 1})
        agent.proxy.cut()
        await agent.daemon.own("edge", "g1", epoch=3)
        await asyncio.sleep(4)
        assert agent.daemon.generations == {"edge": 1}
        agent.proxy.mend()
        await shows(lambda: operator.group().get("epoch") == 3, what="the status catches up")
        await asyncio.to_thread(operator.delete)
        await until(lambda: agent.daemon.generations == {})


@pytest.mark.e2e_long
async def test_agent_recovers_from_an_api_server_that_hangs(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.generations == {"edge": 1})
        agent.proxy.hang()
        await agent.daemon.own("edge", "g1", epoch=3)
        await asyncio.sleep(7)
        agent.proxy.cut()
        agent.proxy.mend()
        await shows(lambda: operator.group().get("epoch") == 3, what="the status catches up")


@pytest.mark.e2e_long
async def test_agent_recovers_from_refused_requests(operator: Operator, node: Any, apiserver: ApiServer) -> None:
    await asyncio.to_thread(operator.create)
    with refusing(apiserver) as way:
        async with node(way_port=way.port) as agent:
            await until(lambda: agent.daemon.generations == {"edge": 1})
            way.refuse(500)
            await agent.daemon.own("edge", "g1", epoch=3)
            await asyncio.sleep(REFUSED_S)
            assert agent.daemon.generations == {"edge": 1}
            assert len(way.refused) / REFUSED_S <= REQUESTS_PER_S_MAX
            way.mend()
            await shows(lambda: operator.group().get("epoch") == 3, what="the status catches up")
            assert agent.process.returncode is None


@pytest.mark.e2e_long
async def test_next_list_finds_changes_missed_by_a_silent_watch(operator: Operator, node: Any) -> None:
    async with node(relist_s=3) as agent:
        await until(lambda: agent.daemon.requests)
        agent.proxy.hang()
        await asyncio.to_thread(operator.create)
        await asyncio.sleep(1)
        agent.proxy.thaw()
        await until(lambda: agent.daemon.generations == {"edge": 1})


@pytest.mark.e2e_long
async def test_start_without_api_server(operator: Operator, node: Any) -> None:
    created = await asyncio.to_thread(operator.create)
    async with node(reachable=False) as agent:
        agent.daemon.running = {"edge": fakes.config(uid=created["metadata"]["uid"])}
        await asyncio.sleep(2.5)
        assert not agent.daemon.requests
        agent.proxy.mend()
        await until(lambda: agent.daemon.requests and agent.daemon.generations == {"edge": 1})


async def test_start_after_the_cluster_was_deleted(operator: Operator, node: Any) -> None:
    async with node(reachable=False) as agent:
        agent.daemon.running = {"edge": fakes.config(uid="of-old")}
        agent.proxy.mend()
        await until(lambda: agent.daemon.requests and agent.daemon.generations == {})


async def test_deleted_config_map_releases_no_group(operator: Operator, node: Any, apiserver: ApiServer) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.requests)
        await asyncio.to_thread(apiserver.request, "DELETE", CONFIG_MAP)
        await until(lambda: "its ConfigMap is missing" in agent.log.read_text())
        await asyncio.sleep(1)
        assert agent.daemon.generations == {"edge": 1}


async def test_node_removed_from_the_spec_releases_its_groups(
    operator: Operator, node: Any, apiserver: ApiServer
) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await until(lambda: agent.daemon.requests and agent.daemon.generations)
        group = CLUSTER["spec"]["groups"][0] | {"primary": "node3"}  # type: ignore[index]
        spec = CLUSTER["spec"] | {"groups": [group]}  # type: ignore[operator]
        await asyncio.to_thread(operator.apply, CLUSTER | {"spec": spec})
        await asyncio.to_thread(apiserver.request, "DELETE", CONFIG_MAP)
        await until(lambda: agent.daemon.generations == {})


async def test_clean_stop_on_sigterm(operator: Operator, node: Any) -> None:
    await asyncio.to_thread(operator.create)
    async with node() as agent:
        await agent.daemon.own("edge", "g1", epoch=1)
        await shows(lambda: operator.group())
        agent.process.terminate()
        await agent.daemon.becomes("edge", "g1", state="Yielding", owner=None, addresses=[])
        await shows(lambda: operator.node("node1").get("groups") == [{"name": "g1", "state": "Yielding"}])
        assert agent.process.returncode is None, "kube-sync must wait until the daemon has ended"
        agent.process.terminate()
        async with asyncio.timeout(30):
            await agent.process.wait()
