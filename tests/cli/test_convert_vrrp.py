"""Conversion of VRRP configurations of VyOS and keepalived to a VyosCluster."""

from __future__ import annotations

import contextlib
import re
import tempfile
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from cli.conftest import Golden
from cli.converting import KEEPALIVED, VYOS, accepted, convert, error_at, run

CASES = Path(__file__).parent / "vrrp_cases"
"""Configurations of two or three routers, NAME.NODE.*, and the expected spec, NAME.yaml."""


def test_golden_vrrp_notes(golden: Golden, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(CASES)
    notes = ""
    for case in sorted(CASES.glob("*.yaml")):
        files = sorted(path.name for path in CASES.glob(f"{case.stem}.*") if path != case)
        done = run(*(f"{file.split('.')[1]}={file}" for file in files))
        assert accepted(done) == yaml.safe_load(case.read_text())["spec"], case.stem
        notes += done.stderr
    assert not re.search("0123abcd|k33palvd|1111", notes), "passwords must not be printed"
    golden(notes)


def test_link_local_address_of_several_instances(tmp_path: Path) -> None:
    (tmp_path / "r").write_text(KEEPALIVED + KEEPALIVED.replace("A {", "B {").replace("eth0", "eth1"))
    (tmp_path / "r").write_text((tmp_path / "r").read_text().replace("10.0.0.1/24", "fe80::1/64"))
    spec = accepted(run(f"r1={tmp_path}/r", f"r2={tmp_path}/r"))
    assert [group["services"] for group in spec["groups"]] == [["fe80::1/64/eth0"], ["fe80::1/64/eth1"]]


BRACES = "interface eth0\naddress 10.0.0.1/24\npriority 150\n"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def services(spec: dict[str, Any]) -> list[str]:
    return [service for group in spec["groups"] for service in group["services"]]


EXPANDED = [  # the text in a virtual_ipaddress, definitions before the instance, and the addresses
    ("$IP", "$IP=10.0.0.1/24\n", ["10.0.0.1/24"]),
    ("${NET}.1/24", "$NET=10.0.${SUB}\n$SUB=7\n", ["10.0.7.1/24"]),
    ("$IP\n$IP=10.0.0.2/24\n$IP", "$IP=10.0.0.1/24\n", ["10.0.0.1/24", "10.0.0.2/24"]),
    ("$ALL", "$ALL= \\\n 10.0.0.1/24 \\\n # none\n 10.0.0.2/24\n", ["10.0.0.1/24", "10.0.0.2/24"]),
    ("~SEQ(N, 1, 3) 10.0.0.${N}/24", "", ["10.0.0.1/24", "10.0.0.2/24", "10.0.0.3/24"]),
    (
        "~SEQ(N, 2) ~SEQx(M, 0x9, 0xa) fd00:${N}::${M}/64",
        "",
        ["fd00:1::9/64", "fd00:1::a/64", "fd00:2::9/64", "fd00:2::a/64"],
    ),
    ("~LST({A, B}, {1, 2}, {3, 4}) 10.0.${A}.${B}/24", "", ["10.0.1.2/24", "10.0.3.4/24"]),
    ("@r1 10.0.0.1/24\n@^r1 10.0.0.1/24\n@r3 10.0.0.9/24", "", ["10.0.0.1/24"]),
    ("$HERE 10.0.0.1/24", "$HERE=@^r3\n", ["10.0.0.1/24"]),
    ("include more/*.conf", "", ["10.0.0.5/24", "10.0.0.6/24"]),
    ('10.0.0.1/24 # "\n! {\n10.0.0.2/24 brd 10.0.0.255 dev "eth1"', "", ["10.0.0.1/24", "10.0.0.2/24/eth1/10.0.0.255"]),
]


@pytest.mark.parametrize(("inside", "before", "expected"), EXPANDED)
def test_macros_loops_conditions_and_includes(folder: Path, inside: str, before: str, expected: list[str]) -> None:
    (folder / "more").mkdir()
    (folder / "more/1.conf").write_text("include 2.txt\n")
    (folder / "more/2.txt").write_text("10.0.0.5/24\n")
    (folder / "more/3.conf").write_text("10.0.0.6/24")
    spec = accepted(convert(folder, before + KEEPALIVED.replace("10.0.0.1/24", inside)))
    assert [service.replace("/eth0", "") for service in services(spec)] == expected


def test_absolute_include_path_is_read_from_this_machine(folder: Path) -> None:
    (folder / "a.conf").write_text("10.0.0.5/24")
    done = convert(folder, KEEPALIVED.replace("10.0.0.1/24", f"include {folder}/a.conf"))
    assert services(accepted(done)) == ["10.0.0.5/24/eth0"]
    assert "r1:5:13: note: " in done.stderr


def test_one_file_with_hostname_conditions_for_all_routers(folder: Path) -> None:
    text = KEEPALIVED.replace("priority 150", "@high priority 150\n@low priority 100")
    (folder / "all").write_text(text)
    done = run("r1.example@low=all", "r2.example@high=all")
    assert accepted(done)["groups"][0]["primary"] == "r2.example"
    done = run("r1=all", "r2=all")
    assert "all:3:3: note: " in done.stderr


INVALID = [
    ("\n" * 20_000 + KEEPALIVED, "1:1"),
    ("$A= \\\n" + "b \\\n" * 1_001, "1:1"),
    ("", "1:1"),
    ("vrrp_instance A {", "1:1"),
    (KEEPALIVED + "}", "8:1"),
    (
        "".join(
            KEEPALIVED.replace("A {", f"A{i} {{").replace("0.1/", f"{i}.1/").replace("eth0", f"eth{i}")
            for i in range(33)
        ),
        f"{32 * 7 + 1}:15",
    ),
    (KEEPALIVED.replace("10.0.0.1", "~SEQ(N, 513) 2001:db8::${N}"), "1:15"),
    ("{\n}", "1:1"),
    (KEEPALIVED.replace("eth0", '"eth0'), "2:13"),
    (KEEPALIVED.replace("eth0", "$IF"), "2:13"),
    (KEEPALIVED.replace("  interface eth0\n", ""), "1:15"),
    (KEEPALIVED.replace("interface eth0", "interface"), "2:3"),
    (KEEPALIVED.replace("150", "300"), "3:12"),
    (KEEPALIVED.replace("interface", "advert_int 0\ninterface"), "2:14"),
    (KEEPALIVED.replace("10.0.0.1/24", "10.0.0.1/40"), "5:5"),
    (KEEPALIVED.replace("10.0.0.1/24", "10.0.0.0/24"), "5:5"),
    (KEEPALIVED.replace("10.0.0.1/24", "10.0.0.1/24 10.0.0.2/24"), "5:17"),
    (KEEPALIVED.replace("10.0.0.1/24", "10.0.0.1/24\n10.0.0.1/32"), "6:1"),
    (KEEPALIVED.replace("10.0.0.1/24", "fe80::1/64 dev a\nfe80::1/64 dev b"), "6:1"),
    (KEEPALIVED.replace("10.0.0.1/24", "10.0.0.1/24 dev a\n10.0.0.1/24 dev b"), "6:1"),
    (KEEPALIVED.replace("10.0.0.1/24", "dev eth0"), "5:5"),
    (KEEPALIVED.replace("10.0.0.1/24", ""), "1:15"),
    (KEEPALIVED.replace("10.0.0.1/24", "include none.conf"), "5:13"),
    ("include r1\n" + KEEPALIVED, "1:9"),
    (KEEPALIVED.replace("10.0.0.1/24", "~SEQ(A, b) $A"), "5:11"),
    (KEEPALIVED.replace("10.0.0.1/24", "~SEQ(A, 99999999999999999999) $A"), "5:5"),
    (KEEPALIVED.replace("10.0.0.1/24", "~LST A"), "5:5"),
    ("$A=$A $A\n$A", ""),
    ("$A= \\\n$A \\\n$A\n$A", ""),
    (KEEPALIVED.replace("priority 150", "use_vmac"), "3:3"),
    (KEEPALIVED + KEEPALIVED, "8:15"),
    (KEEPALIVED + KEEPALIVED.replace("A {", "B {"), "12:5"),
    ("set high-availability vrrp group", "1:28"),
    ("set interfaces ethernet eth0 vrrp vrrp-group 256 priority 2", "1:46"),
    ("set high-availability disable", "1:23"),
    (VYOS.replace("150", "high"), "3:45"),
    (VYOS.replace("10.0.0.1/24", "dhcp"), "2:44"),
    (VYOS + "set high-availability vrrp group A peer-address", "4:36"),
    ("set cluster group A primary r1", "1:1"),
    ("set high-availability vrrp group A interface 'eth0", "1:46"),
]


def test_golden_vrrp_errors(folder: Path, golden: Golden) -> None:
    """The cases without a position are endless macros. They are slow, so only one router has them."""
    golden("".join(error_at(f"r1:{place}", convert(folder, text, None if place else "")) for text, place in INVALID))


@pytest.mark.parametrize("text", [KEEPALIVED, f"high-availability {{\nvrrp {{\ngroup A {{\n{BRACES}}}\n}}\n}}\n"])
def test_byte_order_mark_is_ignored(folder: Path, text: str) -> None:
    assert services(accepted(convert(folder, f"\ufeff{text}"))) == ["10.0.0.1/24/eth0"]


def test_group_requires_two_routers(folder: Path) -> None:
    done = convert(folder, KEEPALIVED, KEEPALIVED.replace("A {", "B {").replace("10.0.0.1", "10.0.0.2"))
    assert [line.partition(": ")[0] for line in done.stderr.splitlines()] == ["r1:1:15", "r2:1:15"]


OPTIONS = [  # an option, and what the conversion says or does
    ("garp_master_repeat 3", {"announcements": {"count": 3}}),
    ("garp_master_refresh 90", {"announcements": {"refresh": "90s"}}),
    ("garp_master_refresh 0", "announcements.refresh"),
    ("preempt_delay 4.5", {"failbackDelay": "4500ms", "autoFailback": True}),
    ("nopreempt", {"autoFailback": False}),
    ("nopreempt\npreempt", {"autoFailback": True}),
    ("preempt\nnopreempt", {"autoFailback": False}),
    ("nopreempt\nstate MASTER", {"autoFailback": True}),
    ("state MASTER\nnopreempt", "nopreempt: "),
    ("state MASTER\npreempt_delay 5", "preempt_delay: "),
    ("nopreempt\npreempt_delay 5", "preemption delay: "),
    ("advert_int 20", {"keepaliveInterval": "7s"}),
    ("advert_int 20", "20s"),
    ("priority 255", "permanently"),
    ("track_script {\n none\n}", "vrrp_script none"),
    ("unicast_src_ip 10.0.0.2\nunicast_peer {\n 10.0.0.3\n}", "from 10.0.0.3"),
    ("no_accept", "firewall"),
    ("strict_mode", "firewall"),
    ("unicast_peer 10.0.0.3", "unicast_peer { }"),
    ("priorty 120", "priorty: "),
]


@pytest.mark.parametrize(("option", "expected"), OPTIONS)
def test_keepalived_options(folder: Path, option: str, expected: str | dict[str, object]) -> None:
    done = convert(folder, KEEPALIVED.replace("  virtual", f"  {option}\n  virtual"))
    spec = accepted(done)
    if isinstance(expected, str):
        assert expected in done.stderr
    else:
        assert expected.items() <= (spec | spec["groups"][0]).items()


def test_keepalived_global_definitions(folder: Path) -> None:
    names = {"vrrp_startup_delay": 45, "vrrp_garp_master_repeat": 2, "vrrp_garp_master_refresh": 30, "vrrp_version": 3}
    block = "\n".join(f"{name} {value}" for name, value in names.items())
    done = convert(folder, f"{KEEPALIVED}global_defs {{\n{block}\n}}\nvirtual_server 10.0.0.1 80 {{\n}}\n")
    spec = accepted(done)
    assert spec["initDeadInterval"] == "45s"
    assert spec["announcements"] == {"count": 2, "refresh": "30s"}
    assert "r1:14:1: note: " in done.stderr


HEALTH_CHECK = {"interval": "5s", "timeout": "5s", "fall": 3, "rise": 1, "onFailure": "Release"}


VYOS_OPTIONS = [
    ("group A virtual-address 10.0.0.3/24", {"services": ["10.0.0.1/24/eth0", "10.0.0.3/24/eth0"]}),
    ("group A excluded-address fd00::1/64 interface eth1", {"services": ["10.0.0.1/24/eth0", "fd00::1/64/eth1"]}),
    ("group A garp master-repeat 3", {"announcements": {"count": 3}}),
    ("global-parameters garp master-refresh 9", {"announcements": {"refresh": "9s"}}),
    ("group A garp master-delay 3", "master-delay: "),
    (
        "group A track interface eth5",
        {"checks": [{"name": "eth5", "link": {"interface": "eth5"}, "onFailure": "Release"}]},
    ),
    ("group A track exclude-vrrp-interface", "exclude-vrrp-interface: "),
    (
        "group A health-check script /bin/ok\nset high-availability vrrp group A health-check interval 5",
        {"checks": [HEALTH_CHECK | {"name": "health-check-A", "exec": {"command": "health-check-A"}}]},
    ),
    ("group A health-check ping 10.0.0.1", "note: 10.0.0.1: "),
    (
        "group A health-check ping 10.0.0.9\nset high-availability vrrp group A health-check interval 5",
        {"monitors": ["10.0.0.9"], "monitorDeadInterval": "15s"},
    ),
    ("group A health-check timeout 5", "timeout: "),
    ("sync-group S member B", "note: B "),
    ("snmp", "snmp: "),
]


@pytest.mark.parametrize(("option", "expected"), VYOS_OPTIONS)
def test_vyos_vrrp_options(folder: Path, option: str, expected: str | dict[str, object]) -> None:
    done = convert(folder, f"{VYOS}set high-availability vrrp {option}\n")
    spec = accepted(done)
    if isinstance(expected, str):
        assert expected in done.stderr
    else:
        assert expected.items() <= (spec | spec["groups"][0]).items()


def test_interface_address_decides_between_equal_priorities(folder: Path) -> None:
    """A complete VyOS configuration contains the addresses by which VRRP decides."""
    own = "set interfaces ethernet eth0 address 10.0.0.{}/24\n"
    done = convert(folder, VYOS + own.format(2), VYOS + own.format(3))
    assert accepted(done)["groups"][0]["primary"] == "r2"
    assert "r2:3:45: note: " in done.stderr


DIFFERENCES = [  # what r2 has instead of a text of r1, and the position of the note
    ("eth0", "ens1", "r2:2:13: note: "),
    ("1/24", "1/25", "r2:5:5: note: "),
    ("10.0.0.1/24", "10.0.0.1/24\n10.0.0.7/24", "r2:6:1: note: "),
    ("interface", "nopreempt\ninterface", "r2:2:3: note: "),
    ("interface", "preempt_delay 9\ninterface", "r2:2:17: note: "),
    ("10.0.0.1/24", "10.0.0.7/24", "r2:5:5: note: "),
]


@pytest.mark.parametrize(("text", "other", "expected"), DIFFERENCES)
def test_differences_between_routers_are_reported(folder: Path, text: str, other: str, expected: str) -> None:
    done = convert(folder, KEEPALIVED, KEEPALIVED.replace("150", "100").replace(text, other))
    accepted(done)
    assert expected in done.stderr


def test_instances_are_matched_by_address_not_by_name(folder: Path) -> None:
    other = KEEPALIVED.replace("0.1/", "1.1/")
    first = KEEPALIVED + other.replace("A {", "B {")
    second = (KEEPALIVED.replace("A {", "B {") + other).replace("150", "100")
    groups = accepted(convert(folder, first, second))["groups"]
    assert [(g["name"], g["services"]) for g in groups] == [("A", ["10.0.0.1/24/eth0"]), ("B", ["10.0.1.1/24/eth0"])]


def test_sync_group_whose_instances_prefer_different_routers(folder: Path) -> None:
    sync = "vrrp_sync_group S {\n group { A B }\n}\n"
    other = KEEPALIVED.replace("A {", "B {").replace("0.1/", "1.1/")
    swapped = KEEPALIVED.replace("150", "100") + other
    done = convert(folder, sync + KEEPALIVED + other.replace("150", "100"), sync + swapped)
    assert accepted(done)["groups"][0]["primary"] == "r1"
    assert "r1:11:15: note: " in done.stderr


def test_group_names_are_made_valid_and_unique(folder: Path) -> None:
    text = KEEPALIVED.replace("A {", "eth0.50-1 {") + KEEPALIVED.replace("A {", "eth0/50-1 {").replace("0.1/", "1.1/")
    done = convert(folder, text)
    assert [group["name"] for group in accepted(done)["groups"]] == ["eth0-50-1", "eth0-50-1-2"]
    assert "r1:1:15: note: " in done.stderr


@pytest.mark.parametrize(
    "arguments", ["r1=a", "a b", "r1=a b", "r1=a r1=b", "r1=- r2=-", "R1=a r2=b", "--hooks d a", "--to vyos r1=a r2=b"]
)
def test_wrong_usage(arguments: str) -> None:
    done = run(*arguments.split())
    assert (done.exit_code, done.stdout) == (2, "")


def test_single_keepalived_conf_is_rejected_with_the_usage() -> None:
    done = run("-", stdin=KEEPALIVED)
    assert (done.exit_code, done.stdout) == (1, "")
    assert "keepalived.conf" in done.stderr


SIGNS = [*"{}\"'\\\n #!$@~,()=./:-01\t\x00\u2028é", "${", "$A", "$A=", "~SEQ(A,", "~LST(A,", "\\\n"]
WORDS = "include ;include *\n;set ;high-availability ;vrrp ;group ;interface ;priority ;A ;10.0.0.1/24;fe80::1%a/64"
PIECES = st.sampled_from([*SIGNS, *WORDS.split(";")])
GOOD = [path.read_text() for path in sorted(CASES.glob("*.*")) if path.suffix != ".yaml"]


def survives(text: str) -> None:
    """Convert a text as the configuration of two routers. It must be refused, or accepted by `lint`."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        Path("r1").write_bytes(text.encode())
        done = run("r1=r1", "r2=r1")
    assert done.exception is None or isinstance(done.exception, SystemExit), done.exception
    assert done.exit_code in (0, 1)
    if done.exit_code == 0:
        accepted(done)
    else:
        assert re.match(r"\S+:\d+:\d+: ", done.stderr)


@given(st.lists(PIECES).map("".join) | st.text())
def test_random_text_causes_no_traceback(text: str) -> None:
    survives(text)


@given(st.sampled_from(GOOD), st.integers(0, 1500), st.integers(0, 100), st.lists(PIECES, max_size=3))
def test_damaged_configuration_causes_no_traceback(text: str, start: int, length: int, put: list[str]) -> None:
    survives(text[:start] + "".join(put) + text[start + length :])
