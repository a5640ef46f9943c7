"""A converted configuration has exactly one owner, or its first notes say what to do."""

from __future__ import annotations

import itertools
import re
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner, Result

from cli.converting import VYOS, accepted, instance, pair, run, tracked
from documents import reading
from testbed.lan.routers import START_S, lan
from testbed.lan.waiting import wait
from vyos_cluster.__main__ import app

HOST_SERVICES = "agents.hostServices.enabled"
ONLY_VRRP = """set firewall ipv4 input filter default-action drop
set firewall ipv4 input filter rule 1 protocol vrrp
set firewall ipv4 input filter rule 1 action accept
"""
TWO_WEIGHTS = "vrrp_script t {\nscript /b\nweight 10\n}\n" + tracked("/a", "weight 5").replace("\ns\n", "\ns\nt\n")


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def first_notes(done: Result) -> list[str]:
    """Return the notes before the first one without a label."""
    assert done.exit_code == 0, done.output
    return list(itertools.takewhile(lambda line: ": note: [" in line, done.stderr.splitlines()))


@pytest.mark.parametrize("text", [ONLY_VRRP + VYOS, instance()])
def test_first_note_names_the_port_of_the_heartbeats(text: str) -> None:
    assert re.search("UDP.* 694 .*eth0", first_notes(pair(text))[0])


@pytest.mark.parametrize(
    ("text", "needed"),
    [
        (tracked("/usr/bin/true"), True),
        (tracked("pidof haproxy"), True),
        (instance("notify_master /a"), True),
        (instance('notify_master "systemctl start a"\nnotify_backup "systemctl stop a"'), True),
        (tracked("</dev/tcp/localhost/53"), False),
    ],
)
def test_first_notes_name_the_chart_value_if_it_is_needed(text: str, needed: bool) -> None:
    assert any(HOST_SERVICES in note for note in first_notes(pair(text))) == needed


def test_cluster_block_with_a_unit_names_the_chart_value() -> None:
    assert HOST_SERVICES in first_notes(run("-", stdin=reading.fences("docs/from-vyos.md")[0].text))[0]


@pytest.mark.parametrize(
    ("first", "second", "place"),
    [
        (TWO_WEIGHTS.replace("150", "100"), None, "r1:13:"),
        (tracked("/a", "weight -90"), tracked("/a", "weight -10"), "r1:9:"),
        (tracked("/a", "weight -10"), None, "r1:9:"),
        (instance("track_bfd {\nb\n}"), None, "r1:4:"),
    ],
)
def test_change_of_the_owner_comes_right_after_the_firewall(first: str, second: str | None, place: str) -> None:
    assert first_notes(pair(first, second))[1].startswith(place)


@pytest.mark.parametrize(("network", "prefix"), [("10.0.0.", "/24"), ("fd00::", "/64")])
def test_prefix_length_of_unicast_addresses_is_ignored(network: str, prefix: str) -> None:
    def router(own: int, peer: int) -> str:
        return instance(f"unicast_src_ip {network}{own}{prefix}\nunicast_peer {{\n{network}{peer}{prefix}\n}}")

    addresses = accepted(pair(router(11, 12), router(12, 11)))["unicastAddresses"]
    assert {item["node"]: item["address"] for item in addresses} == {"r1": f"{network}11", "r2": f"{network}12"}


@pytest.mark.netns
@pytest.mark.root("a second user")
def test_script_of_another_user_passes_with_the_capabilities_of_the_unit(tmp_path: Path) -> None:
    done = pair(tracked("sh -c 'id -un | grep -x nobody'", "user nobody"), None, "--hooks", "hooks")
    cluster = yaml.safe_load(done.stdout)
    cluster["spec"]["preSharedSecret"] = {"value": "S3cr#t"}
    Path("cluster.yaml").write_text(yaml.safe_dump(cluster))
    unit = CliRunner().invoke(app, ["manifest", "systemd-unit"]).stdout
    capabilities = ",".join(f"-{name.lower()}" for name in re.findall(r"CAP_(\w+)", unit))
    Path("lan").mkdir()
    with lan(tmp_path / "lan", "r1", "r2") as network:
        for router in (network["r1"], network["r2"]):
            router.under = ("setpriv", f"--bounding-set={capabilities}", "--inh-caps=-all")
            router.start(f"--config={tmp_path}/cluster.yaml", f"--hooks={tmp_path}/hooks")
        wait(lambda: "10.0.0.1/24" in network["r1"].ip("address"), "r1 to hold the address", START_S)
        wait(lambda: "10.0.0.1/24" not in network["r2"].ip("address"), "r2 to stand by")
