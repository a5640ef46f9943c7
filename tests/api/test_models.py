"""The models alone: their messages for every invalid object of the tables, and the values that they parse."""

from __future__ import annotations

from typing import Any

import pytest
import yaml
from pydantic import ValidationError

from api import objects
from api.cases import HERE, REFUSED, TRAPS, Case
from vyos_api.models import v1alpha1
from vyos_api.models.v1alpha1 import VyosCluster
from vyos_api.schema.durations import Duration
from vyos_api.schema.validation_errors import InvalidObject


def problems(thing: object) -> tuple[str, ...]:
    with pytest.raises(InvalidObject) as error:
        v1alpha1.parse(thing)
    return tuple(map(str, error.value.problems))


@pytest.mark.parametrize("case", [c for c in REFUSED + TRAPS if c.fields], ids=str)
def test_error_names_the_invalid_field(case: Case) -> None:
    assert [field for field, _ in case.model_errors()] == case.fields


@pytest.mark.parametrize("changes", yaml.safe_load((HERE / "accepted.yaml").read_text()), ids=str)
def test_valid_object_is_accepted(changes: dict[str, Any]) -> None:
    v1alpha1.parse(objects.changed(objects.cluster(), changes))


@pytest.mark.parametrize(
    ("field", "value", "mentioned"),
    [
        ("apiVersion", "cluster.vyos.io/v1", "v1alpha1"),
        ("kind", "Vyos", "VyosCluster"),
        ("metadata", objects.ABSENT, "required"),
        ("metadata.name", objects.ABSENT, "required"),
        ("spec", [], "list"),
        ("spec.port", "694", "'694'"),
        ("spec.port", True, "true"),
        ("spec.unicast", "yes", "'yes'"),
        ("spec.interfaces", "eth0", "list"),
        ("spec.fence", "long" * 60, "long..."),
        ("spec.deadIntervall", 1, "deadInterval"),
        ("spec.dead_interval", 1, "deadInterval"),
        ("spec.groups[1].secondary", ["a"], "secondaries"),
        ("spec.groups[0].backup", ["a"], "field"),
        ("spec.groups[0].services[0]", "192.168.0.0/24", "network"),
        ("spec.groups[0].services[0]", "192.168.0.255/24", "broadcast"),
        ("spec.groups[1].services[0]", "192.168.0.123/25", "spec.groups[0].services[0]"),
        ("spec.groups[1].services[0]", "ssh.service", "spec.groups[0].services[1]"),
    ],
)
def test_errors_of_the_models_only(field: str, value: object, mentioned: str) -> None:
    ((named, message),) = Case({field: value}, [field]).model_errors()
    assert named == field
    assert mentioned in message


def test_link_local_address_can_be_on_several_interfaces() -> None:
    one, two = "fe80::1/64/eth0", "FE80:0::1/64/eth1"
    v1alpha1.parse(objects.changed(objects.cluster(), {"spec.groups[0].services": [one, two]}))
    v1alpha1.parse(
        objects.changed(objects.cluster(), {"spec.groups[0].services": [one], "spec.groups[1].services": [two]})
    )
    for first, second, name in (
        (one, "fe80::1/128/eth0", "fe80::1%eth0"),
        (one, "fe80::1/64", "fe80::1"),
        ("fe80::1/64", two, "fe80::1"),
        ("2001:db8::1/64", "2001:DB8:0::1/64", "2001:db8::1"),
    ):
        (problem,) = problems(objects.changed(objects.cluster(), {"spec.groups[0].services": [first, second]}))
        assert problem.startswith(f"spec.groups[0].services[1]: {name} ")


def test_members_are_counted_over_all_groups() -> None:
    def groups(count: int) -> list[dict[str, Any]]:
        good = {"primary": "node", "services": []}
        return [
            good | {"name": f"g{i}", "secondaries": [f"n{i}-{k}" for k in range(21)], "services": [f"10.0.{i}.1/24"]}
            for i in range(count)
        ]

    v1alpha1.parse(objects.changed(objects.cluster(), {"spec.groups": groups(3)}))
    more = objects.changed(objects.cluster(), {"spec.groups": groups(3), "spec.groups[0].secondaries[21]": "one-more"})
    assert [problem.partition(": ")[0] for problem in problems(more)] == ["spec.groups"]


def test_all_problems_are_reported_together() -> None:
    changes = {"spec.port": 0, "spec.groups[0].services[1]": "10.0.0.1", "spec.keepaliveInterval": "5"}
    assert [p.partition(": ")[0] for p in problems(objects.changed(objects.cluster(), changes))] == [
        "spec.keepaliveInterval",
        "spec.port",
        "spec.groups[0].services[1]",
    ]


@pytest.mark.parametrize("thing", [None, [], "text", 5])
def test_input_that_is_not_an_object(thing: object) -> None:
    assert problems(thing)[0].startswith("the object: ")


@pytest.mark.threat("EDITOR-7")
@pytest.mark.parametrize("value", [5, ["S3cr#t"], {"S3cr#t": 1}, "S3cr#t" * 50])
def test_messages_do_not_quote_the_secret(value: object) -> None:
    thing = objects.changed(objects.cluster(), {"spec.preSharedSecret": {}})
    thing["spec"]["preSharedSecret"]["value"] = value
    problem = problems(thing)
    assert [p.partition(": ")[0] for p in problem] == ["spec.preSharedSecret.value"]
    assert "S3cr#t" not in str(problem)
    with pytest.raises(ValidationError) as error:
        VyosCluster.model_validate(thing)
    assert "S3cr#t" not in str(error.value)


def test_message_does_not_quote_a_secret_in_the_wrong_place() -> None:
    thing = objects.changed(objects.cluster(), {"spec.preSharedSecret": "S3cr#t"})
    assert problems(thing) == ("spec.preSharedSecret: must be an object",)


@pytest.mark.threat("EDITOR-7")
def test_repr_does_not_show_the_secret() -> None:
    parsed = v1alpha1.parse(objects.changed(objects.cluster(), {"spec.preSharedSecret": {"value": "S3cr#t"}}))
    assert "S3cr#t" not in repr(parsed) + str(parsed) + parsed.model_dump_json(by_alias=True)
    assert parsed.spec.pre_shared_secret.value is not None
    assert parsed.spec.pre_shared_secret.value.get_secret_value() == "S3cr#t"


def test_parsed_object_is_serialized_unchanged() -> None:
    thing = objects.cluster()
    parsed = v1alpha1.parse(thing)
    assert parsed.model_dump(mode="json", by_alias=True, exclude_unset=True) == thing
    assert parsed.spec.dead_interval == Duration(20_000, "20s")
    assert parsed.spec.monitor_dead_interval == Duration(20_000, 20_000)


def test_unknown_status_fields_of_newer_releases_are_ignored() -> None:
    status = objects.changed(objects.status(), {"load": 5, "nodes[0].load": 5, "groups[0].load": 5})
    parsed = v1alpha1.parse(objects.cluster(status=status))
    assert parsed.status.nodes[0].name == "node1"


def test_models_are_immutable() -> None:
    one, two = v1alpha1.parse(objects.cluster()), v1alpha1.parse(objects.cluster())
    assert one == two
    assert hash(one.spec) == hash(two.spec)
    with pytest.raises(ValidationError, match="frozen"):
        one.spec.port = 1  # type: ignore[misc]
