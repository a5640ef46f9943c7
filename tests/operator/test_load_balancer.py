"""Which shared addresses a Service of type LoadBalancer gets, or the reason why it gets none."""

from __future__ import annotations

import dataclasses
import datetime
from typing import Any

import pytest

from vyos_api import names
from vyos_api.agent.node_config import Requirement
from vyos_operator.controllers.services import load_balancer
from vyos_operator.controllers.services.controller import ALL as SERVICES
from vyos_operator.controllers.services.load_balancer import AddressPool, Assignment
from vyos_operator.kube import resources

from .services import CLUSTERS, V4, V4B, V6, Json, granted, service
from .watched import Watched, body, child
from .worlds import Golden, group

NOW = datetime.datetime(2026, 11, 24, 12, 0, 0, tzinfo=datetime.UTC)
DUAL = ("IPv4", "IPv6")


def assigned(*bodies: Json) -> dict[str, Assignment]:
    parsed_services = [s for b in bodies if (s := load_balancer.of_body(b)) is not None]
    return {a.service.name: a for a in load_balancer.assign(parsed_services, CLUSTERS)}


@pytest.mark.parametrize(
    ("found", "addresses"),
    [
        pytest.param(service(), (V4, V4B), id="all addresses of the family"),
        pytest.param(service(families=("IPv6",)), (V6,), id="IPv6"),
        pytest.param(service(families=DUAL, policy="RequireDualStack"), (V4, V4B, V6), id="both families"),
        pytest.param(service(families=DUAL[::-1], policy="PreferDualStack"), (V6, V4, V4B), id="the Service's order"),
        pytest.param(service(group="edge/v4", families=DUAL, policy="PreferDualStack"), ("10.0.0.1",), id="one of two"),
        pytest.param(service(address=V4B), (V4B,), id="one address"),
        pytest.param(service(address=f"{V4}, 2001:DB8:0::1", families=DUAL), (V4, V6), id="two, in another spelling"),
        pytest.param(service(group="new/cluster"), (), id="the members have no configuration yet"),
    ],
)
def test_service_gets_addresses(found: Json, addresses: tuple[str, ...]) -> None:
    result = assigned(found)["web"]
    assert (result.addresses, result.rejection) == (addresses, None)


GROUP, ADDRESS = (f"metadata.annotations[{name}]" for name in (names.ANNOTATION_GROUP, names.ANNOTATION_ADDRESS))


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (service(group=None), "InvalidAnnotation"),
        (service(group="edge"), "InvalidAnnotation"),
        (service(group="/cluster"), "InvalidAnnotation"),
        (service(group="edge/cluster/x"), "InvalidAnnotation"),
        (service(group="edge/" + "x" * 300000), "InvalidAnnotation"),
        (service(group="other/cluster"), "GroupNotFound"),
        (service(group="edge/x"), "GroupNotFound"),
        (service(group="closed/cluster"), "NotAllowed"),
        (service(address="web"), "InvalidAnnotation"),
        (service(address=f"{V4},"), "InvalidAnnotation"),
        (service(address=f"{V4}," * 100000), "InvalidAnnotation"),
        (service(address="10.0.0.1"), "NoAddress"),
        (service(group="edge/units"), "NoAddress"),
        (service(group="edge/v4", families=("IPv6",)), "NoAddress"),
        (service(group="edge/v4", families=DUAL, policy="RequireDualStack"), "NoAddress"),
        (service(address=V6), "NoAddress"),
    ],
)
def test_refusal_names_the_field(body: Json, reason: str, golden: Golden) -> None:
    result = assigned(body)["web"]
    assert result.addresses == ()
    assert result.rejection is not None
    assert result.rejection.reason == reason
    golden(result.rejection.message)
    assert len(result.rejection.message) < 1024


@pytest.mark.parametrize(
    ("young", "refused"),
    [
        pytest.param({}, True, id="the same port"),
        pytest.param({"ports": ((443, "TCP"), (80, "TCP"))}, True, id="one of several ports"),
        pytest.param({"ports": ((443, "TCP"),)}, False, id="another port"),
        pytest.param({"ports": ((80, "UDP"),)}, False, id="another protocol"),
        pytest.param({"address": V4B}, False, id="another address"),
        pytest.param({"created": 1}, False, id="the same age: by name"),
    ],
)
def test_older_service_has_precedence(young: Json, refused: bool, golden: Golden) -> None:
    assignments = assigned(service("a-young", **({"created": 2} | young)), service("old", address=V4))
    rejection = assignments["a-young"].rejection
    assert (rejection is not None) == refused
    if rejection is not None:
        assert assignments["old"].addresses == (V4,)
        assert rejection.reason == "PortConflict"
        golden(rejection.message)


def conflict_of(name: str, *bodies: Json) -> str:
    rejection = assigned(*bodies)[name].rejection
    assert rejection is not None
    assert rejection.reason == "PortConflict"
    return rejection.message


@pytest.mark.parametrize(
    "old",
    [
        pytest.param({}, id="no selection"),
        pytest.param({"address": f"{V4},{V4B}"}, id="all are selected"),
        pytest.param({"loadBalancerIP": V4}, id="an ignored selection"),
    ],
)
def test_port_conflict_says_that_the_service_with_all_addresses_must_select_one(old: Json, golden: Golden) -> None:
    young = service("young", created=2)
    message = conflict_of("young", service("old", ingress=(V4, V4B), **old), young)
    assert "shop/old must" in message
    golden(message)

    narrowed = service("old", address=V4, ingress=(V4, V4B))
    assert V4B in conflict_of("young", narrowed, young)
    assert assigned(narrowed, service("young", created=2, address=V4B))["young"].addresses == (V4B,)


@pytest.mark.parametrize(
    ("others", "young"),
    [
        pytest.param([service("old", "edge/v4")], {"group": "edge/v4"}, id="the other would take a new address, too"),
        pytest.param([service("old", address=V4), service("third", created=3, address=V4B)], {}, id="one each"),
        pytest.param(
            [service("old", address=V4), service("tls", ports=((443, "TCP"),))],
            {"ports": ((80, "TCP"), (443, "TCP"))},
            id="a third Service has another port on all",
        ),
        pytest.param(
            [service("old", address=f"{V4},{V6}", families=DUAL)],
            {"families": DUAL, "policy": "RequireDualStack"},
            id="only one family has a free address",
        ),
    ],
)
def test_port_conflict_asks_for_a_new_address_if_too_few_are_left(
    others: list[Json], young: Json, golden: Golden
) -> None:
    message = conflict_of("young", *others, service("young", created=2, **young))
    assert "administrator" in message
    assert not {"shop/third", "shop/tls"} & set(message.split()), "a tenant learns the name of only one Service"
    golden(message)


@pytest.mark.parametrize("older", [service("older", address=V4), service("older", address=V4, ingress=(V4,))])
def test_service_keeps_its_ports_against_an_older_one(older: Json) -> None:
    """The older one has become a LoadBalancer, or has had only another port of the address until now."""
    for entry in older["status"]["loadBalancer"].get("ingress", ()):
        entry["ports"] = [{"port": 81, "protocol": "TCP"}]
    assignments = assigned(older, service("running", created=2, address=V4, ingress=(V4,)))
    assert (assignments["running"].addresses, assignments["older"].addresses) == ((V4,), ())


@pytest.mark.parametrize(
    ("operator", "allowed"), [("In", "a"), ("NotIn", "b-"), ("Exists", "ab"), ("DoesNotExist", "-")]
)
def test_selector_decides_by_the_labels_of_the_namespace(operator: Any, allowed: str) -> None:
    clusters = {"edge": {"cluster": AddressPool((V4,), (Requirement("team", operator, ("a",)),))}}
    parsed = load_balancer.of_body(service())
    assert parsed is not None
    for team in "ab-":
        labeled = dataclasses.replace(parsed, namespace_labels={} if team == "-" else {"team": team})
        assert bool(load_balancer.assign([labeled], clusters)[0].addresses) == (team in allowed)


@pytest.mark.parametrize("unmet", [None, "team", "zone", "stage"])
def test_namespace_must_meet_every_requirement_of_the_selector(unmet: str | None) -> None:
    keys = ("team", "zone", "stage")
    clusters = {"edge": {"cluster": AddressPool((V4,), tuple(Requirement(key, "In", ("a",)) for key in keys))}}
    parsed = load_balancer.of_body(service())
    assert parsed is not None
    labeled = dataclasses.replace(parsed, namespace_labels={key: "b" if key == unmet else "a" for key in keys})
    (assignment,) = load_balancer.assign([labeled], clusters)
    assert assignment.addresses == (() if unmet else (V4,))


def test_refused_service_does_not_reserve_its_port() -> None:
    assignments = assigned(
        service("first", address=V4),
        service("second", created=2, ports=((80, "TCP"), (443, "TCP")), address=V4),
        service("third", created=3, ports=((443, "TCP"),), address=V4),
    )
    assert [a.addresses for a in assignments.values()] == [(V4,), (), (V4,)]


@pytest.mark.parametrize("spec", [{"type": "ClusterIP"}, {"loadBalancerClass": "metallb"}, {"loadBalancerClass": None}])
def test_services_of_other_load_balancer_classes_are_ignored(spec: Json) -> None:
    assert assigned(service(**spec)) == {}


def plan(*bodies: Json, now: datetime.datetime = NOW) -> load_balancer.ServicesPlan:
    return load_balancer.plan([s for b in bodies if (s := load_balancer.of_body(b))], CLUSTERS, now, "op-0")


def test_only_differences_are_written_and_removals_come_first() -> None:
    gains, loses = service("gains", address=V4B), service("loses", "edge/x", ingress=(V4,))
    done = plan(gains, loses, service("same", address=V4, ingress=(V4,)), service("never", "edge/x"))
    assert [(a.service.name, list(a.ingress)) for a in done.writes] == [
        ("loses", []),
        ("gains", [granted(V4B)]),
    ]


def test_events_about_a_service_are_repeated_every_hour() -> None:
    (event,) = plan(service(group=None)).events
    assert event["metadata"]["namespace"] == "shop"
    assert event["regarding"] == {
        "apiVersion": "v1",
        "kind": "Service",
        "namespace": "shop",
        "name": "web",
        "uid": "uid-of-web",
    }
    assert (event["type"], event["reason"]) == ("Warning", "InvalidAnnotation")

    def name(minutes: int) -> str:
        (found,) = plan(service(group=None), now=NOW + datetime.timedelta(minutes=minutes)).events
        return str(found["metadata"]["name"])

    assert name(0) == name(59) != name(60)


class TestController:
    """Services depend on the configuration that the members have, not on the newest spec, which may be refused."""

    @pytest.fixture
    def watched(self) -> Watched:
        new = Watched(services=True)
        new.put(resources.NAMESPACES, {"metadata": {"name": "shop", "uid": "n", "resourceVersion": "1"}})
        new.news()
        return new

    @staticmethod
    def addresses(watched: Watched) -> list[tuple[str, ...]]:
        return [a.addresses for a in watched.manager.services.plan(NOW).writes]

    def test_service_follows_the_creation_and_removal_of_its_group(self, watched: Watched) -> None:
        edge = body("edge", {**body("x")["spec"]["groups"][0], "namespaceSelector": {}})
        watched.put(resources.SERVICES, service())
        assert watched.news() == {SERVICES}
        assert [e["reason"] for e in watched.manager.services.plan(NOW).events] == ["GroupNotFound"]
        watched.put(resources.CLUSTERS, edge)
        assert watched.news() == {"edge", SERVICES}
        assert watched.manager.services.plan(NOW) == load_balancer.ServicesPlan()
        watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
        assert SERVICES in watched.news()
        assert self.addresses(watched) == [(V4,)]
        watched.put(resources.CLUSTERS, edge | {"metadata": edge["metadata"] | {"resourceVersion": "2"}, "status": {}})
        assert watched.news() == {"edge"}, "a status does not affect Services"
        watched.drop(resources.CLUSTERS, None, "edge", "uid-of-edge")
        assert SERVICES in watched.news()
        assert [e["reason"] for e in watched.manager.services.plan(NOW).events] == ["GroupNotFound"]

    def test_newest_configuration_of_the_members_is_used(self, watched: Watched) -> None:
        new = body(
            "edge",
            {**body("x")["spec"]["groups"][0], "services": [f"{V4B}/24/eth0"], "namespaceSelector": {}},
            generation=4,
        )
        watched.put(resources.SERVICES, service())
        watched.put(resources.CLUSTERS, new)
        watched.put(resources.CONFIG_MAPS, child(new, "node1"))
        watched.put(resources.CONFIG_MAPS, child(body("edge"), "node2"))
        assert self.addresses(watched) == [(V4B,)]
        other = body("edge", uid="another life", generation=9)
        watched.put(resources.CONFIG_MAPS, child(other, "node2", version=2))
        assert self.addresses(watched) == [(V4B,)], "a ConfigMap of a deleted cluster with the same name does not count"

    def test_address_assignment_can_be_disabled(self, watched: Watched) -> None:
        off = Watched()
        off.put(resources.CLUSTERS, body("edge"))
        assert off.news() == {"edge"}
        assert {str(watch) for watch in {*watched.watches} - {*off.watches}} == {"services", "namespaces"}


@pytest.mark.parametrize(("annotation", "keeps_address"), [("edge/cluster", True), ("unconfigured/cluster", False)])
def test_service_keeps_only_an_address_of_the_cluster_whose_config_maps_are_missing(
    annotation: str, keeps_address: bool
) -> None:
    watched = Watched(services=True)
    edge = body("edge", group() | {"namespaceSelector": {}})
    watched.put(resources.NAMESPACES, {"metadata": {"name": "shop"}})
    watched.put(resources.CLUSTERS, edge)
    watched.put(resources.CLUSTERS, body("unconfigured"))
    watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
    watched.put(resources.SERVICES, service(group=annotation, ingress=(V4,)))
    if annotation == "edge/cluster":
        watched.drop(resources.CONFIG_MAPS, "agents", "edge.node1", "cm-node1")
    written = [assignment.addresses for assignment in watched.manager.services.plan(NOW).writes]
    assert written == ([] if keeps_address else [()])
