"""This code reads what each release has written. If a test fails, change the code, and not the sample."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml

from stability import record
from stability.record import AGENT_KEY, CLUSTER, RECORD_HEAD, SECRET, UID
from testbed.lan.gateway import CLIENT, OUTSIDE, SERVER, Gateway, gateway
from testbed.lan.waiting import wait
from vyos_agent import control_client
from vyos_agent.conntrack.stream import PREAMBLE_BYTES, Kind
from vyos_agent.core import wire
from vyos_agent.core.model import Keyring, wire_id
from vyos_agent.daemon.config.resolve import cluster_id
from vyos_api.agent import control_protocol, node_config, node_config_render
from vyos_api.keys import sealed_keys
from vyos_api.keys.heartbeat_key import heartbeat_key
from vyos_api.keys.key_set import KeySet
from vyos_api.models import v1alpha1
from vyos_api.states import State

pytestmark = pytest.mark.parametrize("samples", sorted(record.HERE.glob("[0-9]*")), ids=lambda path: path.name)

ANSWERS: dict[str, type[control_protocol.Answer]] = {
    "configure": control_protocol.ConfigureAnswer,
    "force": control_protocol.ForceAnswer,
    "report": control_protocol.ReportAnswer,
    "status": control_protocol.StatusAnswer,
    "history": control_protocol.HistoryAnswer,
    "metrics": control_protocol.MetricsAnswer,
    "witness": control_protocol.WitnessQuestions,
    "restart": control_protocol.RestartAnswer,
}


def known_part(now: Any, recorded: Any) -> Any:
    """Return JSON without the fields that were added since the recording."""
    if isinstance(now, dict) and isinstance(recorded, dict):
        return {name: known_part(value, recorded[name]) for name, value in now.items() if name in recorded}
    if isinstance(now, list) and isinstance(recorded, list) and len(now) == len(recorded):
        return list(map(known_part, now, recorded))
    return now


def extended(request: Any) -> Any:
    """Return a request as a later release might send it, with an unknown field in each object."""
    if isinstance(request, dict):
        return {name: extended(value) for name, value in request.items()} | ({"later": []} if request else {})
    return [extended(element) for element in request] if isinstance(request, list) else request


def exchanges(samples: Path) -> list[dict[str, Any]]:
    """Return the requests to the control socket with their answers. The first two configure r1 and r2."""
    return [json.loads(line) for line in (samples / "control.jsonl").read_text().splitlines()]


def records(data: bytes) -> Iterator[bytes]:
    while data:
        size = RECORD_HEAD.size + RECORD_HEAD.unpack_from(data)[1]
        yield data[:size]
        data = data[size:]


def configure(routers: Gateway, samples: Path) -> None:
    for router, exchange in zip(routers.routers, exchanges(samples), strict=False):
        router.start()
        assert known_part(router.ask(**extended(exchange["request"])), exchange["answer"]) == exchange["answer"]


def test_no_field_default_or_allowed_value_has_gone_and_no_field_has_become_required(samples: Path) -> None:
    recorded, now = set((samples / "schema.txt").read_text().splitlines()), set(record.schema_facts())
    assert {fact for fact in recorded - now if " requires " not in fact} == set()
    fields = {fact.split()[0] for fact in recorded}
    assert {fact for fact in now - recorded if " requires " in fact and fact.split()[0] in fields} == set()


def test_resource_has_the_same_meaning_for_a_member(samples: Path) -> None:
    resource = v1alpha1.parse(yaml.safe_load((samples / "resource.yaml").read_text()))
    config, text = node_config_render.render(resource, "node1"), (samples / "node-config.json").read_text()
    assert node_config.from_json(node_config.NodeConfig, text) == config
    assert known_part(json.loads(node_config.to_json(config)), json.loads(text)) == json.loads(text)


def test_agent_can_open_the_sealed_keys(samples: Path) -> None:
    opened = sealed_keys.unseal((samples / "sealed-keys.json").read_text(), UID, "node1", AGENT_KEY)
    assert node_config.from_json(KeySet, opened).send.secret == heartbeat_key(SECRET, CLUSTER)


def test_frame_is_accepted_with_the_same_name_and_secret(samples: Path) -> None:
    keyring = Keyring(1, {1: heartbeat_key(SECRET, CLUSTER)})
    frame = wire.unseal((samples / "frame.bin").read_bytes(), cluster_id(CLUSTER), keyring)
    assert isinstance(frame, wire.Frame)
    (group,) = frame.groups
    assert (frame.sender, frame.dead_ms, frame.generation) == (wire_id("r1"), 1_500, 1)
    assert (group.state, group.epoch, group.health.monitors, group.in_sync) == (State.OWNER, 1, 1, True)


def test_clients_read_every_field_of_the_answers(samples: Path) -> None:
    for exchange in exchanges(samples):
        answer = control_client.decode("the sample", json.dumps(exchange["answer"]), ANSWERS[exchange["request"]["op"]])
        assert known_part(json.loads(msgspec.json.encode(answer)), exchange["answer"]) == exchange["answer"]


@pytest.mark.netns
def test_daemons_accept_the_requests_and_the_stream(samples: Path, tmp_path: Path) -> None:
    """The test takes the place of the owner's sync process, and plays the recorded stream to a real standby."""
    sent = (samples / "stream-standby.bin").read_bytes()
    hello = json.loads(next(records(sent[PREAMBLE_BYTES:]))[RECORD_HEAD.size :])
    hello.pop("lifetimeS", None)  # a reserved field, which no recorded release reads
    with gateway(tmp_path) as routers, record.listen_for_standby(routers.routers[0]) as listener:
        r1, r2 = routers.routers
        routers.load_firewall()
        configure(routers, samples)
        with record.standby(listener) as (preamble, stream):
            assert preamble == sent[:PREAMBLE_BYTES]
            assert stream.getpeercert(binary_form=True) == (samples / "stream-certificate.der").read_bytes()
            first = record.read_record(stream)
            assert (first[0], known_part(json.loads(first[RECORD_HEAD.size :]), hello)) == (Kind.HELLO, hello)
            stream.sendall((samples / "stream-owner.bin").read_bytes())
            r2.logged("in sync with r1")
        copies = r2.exec("conntrack", "-L", "-p", "tcp", "-s", CLIENT, "-d", SERVER, "--reply-dst", OUTSIDE)
        assert copies.count("ESTABLISHED") == 2
        routers.settle(r1)
        for exchange in exchanges(samples)[2:]:
            assert (r1.ask(**extended(exchange["request"])) or {}).get("ok"), exchange["request"]
        wait(lambda: r2.state() == "Owner", "the handover")


@pytest.mark.netns
def test_daemon_starts_from_the_state_directory(samples: Path, tmp_path: Path) -> None:
    """It has the configuration, the key and the epoch of its last run, so it continues with the next epoch."""
    with gateway(tmp_path) as routers:
        r1, r2 = routers.routers
        shutil.copytree(samples / "state", r2.directory / "state")
        r2.start()
        r1.start()
        r1.ask(**exchanges(samples)[0]["request"])
        routers.settle()
        assert r2.cluster()["groups"][0]["epoch"] == 3
