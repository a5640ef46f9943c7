"""An API server refuses all requests, or only Events, for some time. The operator catches up soon afterwards."""

import datetime
import time
from pathlib import Path

import pytest

from testbed.instruments.refusing import NO_ANSWER, refusing

from .. import harness
from ..harness import Api, Make, spec, until

pytestmark = pytest.mark.apiserver

ILL_S = 20
"""Long enough for an exponential backoff to exceed CATCH_UP_S by far."""
CATCH_UP_S = 8.0
"""The goal is 5 s. The rest allows for a busy machine."""
EVENTS = "/apis/events.k8s.io/"
PER_S_MAX = 10
"""Maximum number of requests per second during the outage, including watches."""


@pytest.mark.e2e_long
@pytest.mark.parametrize("status", [429, 500])
def test_refused_writes_are_repeated_when_the_server_recovers(
    api: Api, account: Path, make: Make, tmp_path: Path, status: int
) -> None:
    clusters = [f"edge{number}" for number in range(12)]
    with (
        refusing(api.server) as way,
        harness.operator(way.kubeconfig(account), tmp_path, AUDIT_SECONDS="3600") as operator,
    ):
        for number, name in enumerate(clusters):
            make(name, spec(address=f"192.168.0.{100 + number}/24/eth0"))
        for name in clusters:
            api.says(name, "Accepted", "True", "Accepted")
        time.sleep(1)
        way.refuse(status, watches=False)
        for name in clusters:  # the operator notices this, but cannot create the objects again yet
            api.collect(name)
        time.sleep(ILL_S)
        refused = [at for at, _, _ in way.refused]
        assert operator.process.poll() is None
        assert operator.health()[0] == 200
        assert len(refused) >= len(clusters), "the operator must have tried"
        assert len(refused) / ILL_S <= PER_S_MAX
        way.mend()
        well_s = time.time()
        for name in clusters:
            until(lambda name=name: api.config_map(name, "node2"), f"{name} to have its ConfigMaps", 90)  # type: ignore[misc]
        took_s = max(created_s(api, name) for name in clusters) - well_s
        print(f"{status}: {len(refused)} requests in {ILL_S} s; all written {took_s:.1f} s after the end")
        assert took_s <= CATCH_UP_S


@pytest.mark.parametrize("status", [429, pytest.param(NO_ANSWER, marks=pytest.mark.e2e_long)])
def test_failed_events_do_not_delay_the_status(
    api: Api, account: Path, make: Make, tmp_path: Path, status: int
) -> None:
    with refusing(api.server) as way, harness.operator(way.kubeconfig(account), tmp_path):
        way.refuse(status, only=EVENTS, watches=False)
        agents = make("edge")
        api.says("edge", "Accepted", "True", "Accepted")
        tried = len(way.refused)
        assert tried, "the operator must try to create the Event of the acceptance before it writes the status"
        agents.owns("node1", "cluster", 1, "FirstClaim")
        agents.says("node1", 1, {"cluster": ("Owner", "node1")})
        agents.says("node2", 1, {"cluster": ("Standby", "node1")})
        api.says("edge", "Available", "True", "Available")
        assert len(way.refused) > tried, "the operator must also have tried to create the Event of the move"
        assert {path.partition("?")[0] for _, _, path in way.refused} == {f"{EVENTS}v1/namespaces/default/events"}
        assert event_reasons(api) == []
        way.mend()
        agents.says("node2", 1, {"cluster": ("Standby", "node1")}, {"node3": harness.ago(1)})
        until(lambda: event_reasons(api), "the Event of the recent move")
        assert event_reasons(api) == ["FirstClaim"], (
            "the Event of the acceptance must not be created late, because the status has shown it for long"
        )


def created_s(api: Api, name: str) -> float:
    """Return when the API server created a cluster's last ConfigMap, in seconds since 1970."""
    config_map = api.config_map(name, "node2")
    assert config_map is not None
    return datetime.datetime.fromisoformat(config_map["metadata"]["creationTimestamp"]).timestamp()


def event_reasons(api: Api) -> list[str]:
    """Return the reasons of the Events of this cluster, without those of earlier clusters with the same name."""
    uid = api.cluster("edge")["metadata"]["uid"]
    return [event["reason"] for event in api.events("edge") if event["regarding"]["uid"] == uid]
