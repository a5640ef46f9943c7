"""What `convert` makes of the options that decide how a VRRP router behaves: tracking, scripts, routes and MACs."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Any

import pytest
from typer.testing import Result

from cli.converting import VYOS, accepted, backup, convert, instance, pair, run, tracked

SET = "set high-availability vrrp"
WRAPPER = "/opt/vyatta/sbin/vyatta-cfg-cmd-wrapper"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def group(done: Result) -> dict[str, Any]:
    return dict(accepted(done)["groups"][0])


def noted(done: Result, place: str) -> bool:
    """Return whether a note is about this line, such as r1:4."""
    return f"{place}:" in done.stderr


SYNC_GROUP = "vrrp_sync_group S {\ngroup { A A1 }\n}\n"


@pytest.mark.parametrize(
    ("script", "test"),
    [
        ("/usr/bin/killall -0 bird", {"unit": {"name": "bird"}}),
        ("pgrep -x named", {"unit": {"name": "named"}}),
        ("systemctl is-active --quiet kea.service", {"unit": {"name": "kea.service"}}),
        ("/bin/sh -c '/etc/init.d/squid status >/dev/null 2>&1'", {"unit": {"name": "squid"}}),
        ("</dev/tcp/localhost/53", {"tcp": {"address": "127.0.0.1", "port": 53}}),
        ("killall -0 bird named", {"exec": {"command": "s"}}),
        ("killall bird", {"exec": {"command": "s"}}),
        ("sh -c 'pidof bird && birdc show status'", {"exec": {"command": "s"}}),
    ],
)
def test_common_scripts_need_no_executable(script: str, test: dict[str, Any]) -> None:
    times = {"interval": "5s", "timeout": "5s", "fall": 3, "rise": 1}
    done = pair(tracked(script, "interval 5\nfall 3"))
    assert group(done)["checks"] == [{"name": "s", **test, **times, "onFailure": "Release"}]


@pytest.mark.parametrize(("script", "lacks_shell"), [("ss -l | grep -q :53", True), ("sh -c 'ss | grep :53'", False)])
def test_pipe_without_a_shell_is_reported(script: str, lacks_shell: bool) -> None:
    assert ("sh -c" in pair(tracked(script)).stderr) == lacks_shell


def test_routers_keep_their_own_checks() -> None:
    assert [check["members"] for check in group(pair(instance(), tracked("/a")))["checks"]] == [["r2"]]
    checks = group(pair(tracked("/a"), tracked("/b")))["checks"]
    assert [(check["exec"]["command"], check["members"]) for check in checks] == [("s", ["r1"]), ("s-2", ["r2"])]


def test_groups_keep_their_own_health_scripts() -> None:
    one = f"{VYOS}{SET} group A health-check script /a\n"
    other = one.replace(" A ", " A. ").replace("0.1/", "1.1/").replace("script /a", "script /b")
    groups = accepted(pair(one + other))["groups"]
    assert len({converted["checks"][0]["exec"]["command"] for converted in groups}) == 2


@pytest.mark.parametrize(
    ("options", "links"),
    [
        ("track_interface {\neth0\neth1\neth2 weight -60\n}", {"eth1": "Release", "eth2": None}),
        (
            "virtual_routes {\n10.8.0.0/16 dev eth1\n10.9.0.0/16 dev eth2 no_track\n}",
            {"eth0": "Release", "eth1": "Release"},
        ),
        ("notify_backup /a", {"eth0": "Release"}),
        ("virtual_ipaddress_excluded {\n10.8.0.1/24 dev eth1\n}", {"eth0": "Release"}),
        ("interface eth1", {"eth1": "Release"}),
        ("interface eth1\ndont_track_primary", {}),
    ],
)
def test_links_whose_loss_moves_the_addresses_are_checked(options: str, links: dict[str, str | None]) -> None:
    done = pair(instance(options).replace("10.0.0.1/24", "10.0.0.1/24 dev eth0"))
    assert {check["link"]["interface"]: check.get("onFailure") for check in group(done).get("checks", [])} == links
    assert len(accepted(done)["interfaces"]) == 1


@pytest.mark.parametrize(
    ("weight", "option", "differs"), [(-51, "", False), (51, "", False), (-50, "", True), (-51, "nopreempt", True)]
)
def test_weight_that_moved_nothing_is_reported(weight: int, option: str, differs: bool) -> None:
    done = pair(tracked("systemctl is-active a", f"weight {weight}").replace("eth0", f"eth0\n{option}"))
    assert "onFailure" not in group(done)["checks"][0]
    assert noted(done, "r1:10") == differs


def test_positive_weight_counts_for_the_order() -> None:
    assert group(pair(instance(), tracked("/a", "weight +60")))["primary"] == "r2"


def test_weight_of_a_script_counts_in_a_sync_group_only_if_it_says_so() -> None:
    text = tracked("/a", "weight -60") + instance("track_script {\ns\n}", 1) + SYNC_GROUP
    assert "checks" not in group(pair(text))
    done = pair(text.replace("group {", "sync_group_tracking_weight\ngroup {"))
    assert [(c["name"], c.get("onFailure")) for c in group(done)["checks"]] == [("s", None)]


@pytest.mark.parametrize("option", ["track_interface {\neth1 weight -60\n}", "track_process {\neth1\n}"])
def test_weight_of_a_link_or_process_counts_in_a_sync_group_if_each_member_has_one(option: str) -> None:
    """tests/daemon/scenarios/keepalived/test_like_keepalived.py shows both results with keepalived."""
    first = SYNC_GROUP + "vrrp_track_process eth1 {\nprocess app\nweight -60\n}\n" + instance(option)
    assert [(c["name"], c.get("onFailure")) for c in group(pair(first + instance(option, 1)))["checks"]] == [
        ("eth1", None)
    ]
    assert "checks" not in group(pair(first + instance(number=1)))


@pytest.mark.parametrize(
    ("options", "primary"), [("state MASTER", "r2"), ("priority 100\nstate MASTER", "r1"), ("", "r1")]
)
def test_state_master_without_a_priority_has_the_highest(options: str, primary: str) -> None:
    assert group(pair(instance(), instance(options).replace("priority 150", "")))["primary"] == primary


def test_weight_in_one_instance_of_a_sync_group_that_uses_weights_is_reported() -> None:
    sync = SYNC_GROUP.replace("group {", "sync_group_tracking_weight\ngroup {")
    done = pair(instance("track_interface {\neth1 weight -60\n}") + instance(number=1) + sync)
    assert [check["name"] for check in group(done)["checks"]] == ["eth1"]
    assert "r1:5:1: note: [changes the owner]" in done.stderr


def test_different_weighted_links_in_the_instances_of_a_sync_group_are_reported() -> None:
    tracks = "track_interface {{\n{} weight -60\n}}".format
    done = pair(instance(tracks("eth1")) + instance(tracks("eth2"), 1) + SYNC_GROUP)
    assert [check["name"] for check in group(done)["checks"]] == ["eth1", "eth2"]
    assert "r1:5:1: note: [changes the owner]" in done.stderr


def test_sync_group_with_another_name_on_each_router_keeps_the_scripts_and_checks_of_both() -> None:
    def router(name: str) -> str:
        tracking = "}\ntrack_interface {\neth1\n}\nnotify echo\n}"
        return instance() + instance(number=1) + SYNC_GROUP.replace("}\n}", tracking).replace(" S ", f" {name} ")

    converted = group(pair(router("S"), router("T"), "--hooks", "hooks"))
    assert {(check["name"], "members" in check) for check in converted["checks"]} == {("eth0", False), ("eth1", False)}
    assert execute("acquire", "r1", "S").stdout == "GROUP S MASTER 0\n"
    assert execute("acquire", "r2", "S").stdout == "GROUP T MASTER 0\n"


def test_sync_groups_with_one_name_and_other_members_stay_apart() -> None:
    instances = "".join(instance(number=number) for number in range(4))
    groups = accepted(pair(instances + SYNC_GROUP, instances + SYNC_GROUP.replace("A A1", "A2 A3")))["groups"]
    assert [len(converted["services"]) for converted in groups] == [2, 2]


def test_too_many_checks_lose_weighted_ones_first() -> None:
    done = pair(instance("track_interface {\neth9 weight -60\n~SEQ(N, 8) eth${N}\n}"))
    assert [check["name"] for check in group(done)["checks"]] == [f"eth{n}" for n in range(1, 9)]
    assert noted(done, "r1:5")


def test_equal_priorities_do_not_preempt() -> None:
    assert group(convert(Path(), instance(), instance()))["autoFailback"] is False
    Path("r3").write_text(backup(instance()))
    assert "back from r3" in run("r1=r1", "r2=r2", "r3=r3").stderr


def test_priority_255_always_preempts() -> None:
    assert group(pair(instance("priority 255\nnopreempt"), instance()))["autoFailback"] is True


@pytest.mark.parametrize(("own", "permanent"), [("10.0.0.1", True), ("10.0.0.2", False)])
def test_permanent_address_is_found_in_a_vyos_configuration(own: str, permanent: bool) -> None:
    done = pair(VYOS.replace("150", "255") + f"set interfaces ethernet eth0 address {own}/24\n", VYOS)
    assert ("permanently" in done.stderr) == permanent


@pytest.mark.parametrize(("advert", "dead"), [("1", "3700ms"), ("0.1", "400ms")])
def test_dead_interval_tolerates_a_lost_heartbeat_if_that_costs_little(advert: str, dead: str) -> None:
    text = instance(f"advert_int {advert}")
    assert accepted(pair(text.replace("150", "250"), text.replace("150", "240")))["deadInterval"] == dead


@pytest.mark.parametrize(
    ("field", "line", "item"),
    [
        ("routes", "default gw 10.0.0.9 metric 5", {"to": "0.0.0.0/0", "via": "10.0.0.9", "metric": 5}),
        ("routes", "default via fd00::9 table main", {"to": "::/0", "via": "fd00::9", "table": 254}),
        (
            "routes",
            "src 10.0.0.1 to 10.8.0.0/16 dev eth0 scope link",
            {"to": "10.8.0.0/16", "interface": "eth0", "from": "10.0.0.1"},
        ),
        ("routes", "blackhole 10.8.0.0/16", {"to": "10.8.0.0/16", "type": "blackhole"}),
        ("routes", "10.8.0.0/16 via 10.0.0.8 or 10.0.0.9", None),
        ("routes", "10.8.0.0/16 via 10.0.0.8 table uplink", None),
        ("routes", "10.8.0.0/16", None),
        ("rules", "from 10.8.0.0/16 lookup 7 pref 90", {"from": "10.8.0.0/16", "table": 7, "priority": 90}),
        ("rules", "from all fwmark 0x10 table 7", {"from": "0.0.0.0/0", "mark": 16, "table": 7, "priority": 16384}),
        ("rules", "not from 10.8.0.0/16 table 7", None),
    ],
)
def test_routes_and_rules_are_carried_or_reported(field: str, line: str, item: dict[str, Any] | None) -> None:
    done = pair(instance(f"virtual_{field} {{\n{line}\n}}"))
    assert group(done).get(field) == ([item] if item else None)
    assert noted(done, "r1:5") == (item is None)


def test_later_rule_is_tried_first_as_in_keepalived() -> None:
    done = pair(instance("virtual_rules {\nfrom 10.8.0.0/16 table 7\nfrom 10.8.1.0/24 table 8\n}"))
    assert [rule["priority"] for rule in group(done)["rules"]] == [16384, 16383]


def test_route_of_one_router_or_of_two_groups_is_reported() -> None:
    route = "virtual_routes {\ndefault via 10.0.0.9\n}"
    done = pair(instance(route), instance())
    assert "routes" not in group(done)
    assert noted(done, "r1:5")
    done = pair(instance(route) + instance(route, 1))
    assert ["routes" in converted for converted in accepted(done)["groups"]] == [True, False]
    assert noted(done, "r1:15")


@pytest.mark.parametrize(
    ("option", "mac", "renamed"),
    [
        ("use_vmac", {"vrid": 9}, "vrrp.9 is called eth0v9v4"),
        ("use_vmac gw 02:00:00:00:07", {"address": "02:00:00:00:07:09"}, "gw is called eth0v0709"),
    ],
)
def test_virtual_mac(option: str, mac: dict[str, Any], renamed: str) -> None:
    done = pair(instance(f"{option}\nvirtual_router_id 9"))
    assert group(done)["virtualMAC"] == mac
    assert renamed in done.stderr


def test_macvlan_of_keepalived_stands_for_its_interface() -> None:
    options = "use_vmac\nvirtual_router_id 9\nvirtual_routes {\n10.8.0.0/16 dev vrrp.9\n}"
    converted = group(pair(instance(options).replace("0.1/24", "0.1/24 dev vrrp.9")))
    assert (converted["services"], converted["routes"][0]["interface"]) == (["10.0.0.1/24/eth0"], "eth0")
    assert [check["link"] for check in converted["checks"]] == [{"interface": "eth0"}]


def test_sync_group_gets_a_mac_that_no_other_group_has_on_its_interfaces() -> None:
    vmac = "use_vmac\nvirtual_router_id {}".format
    done = pair(instance(vmac(1)) + instance(vmac(2), 1, "eth1") + instance(vmac(1), 2, "eth1") + SYNC_GROUP)
    assert [converted["virtualMAC"] for converted in accepted(done)["groups"]] == [{"vrid": 2}, {"vrid": 1}]
    assert [noted(done, f"r1:{line}") for line in (7, 16, 25)] == [True, False, False]


def peers(*addresses: str) -> str:
    return instance("unicast_peer {\n" + "\n".join(addresses) + "\n}")


def test_unicast_addresses_follow_from_the_peers_of_the_others() -> None:
    own = ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
    for number, address in enumerate(own):
        Path(f"r{number}").write_text(peers(*(other for other in own if other != address)))
    spec = accepted(run("r0=r0", "r1=r1", "r2=r2"))
    assert spec["unicastAddresses"] == [{"node": f"r{n}", "interface": "eth0", "address": a} for n, a in enumerate(own)]


@pytest.mark.parametrize("addresses", [("10.0.0.11 10.0.0.12",) * 2, ("fe80::12", "fe80::11"), ("10.0.0.12", "")])
def test_unicast_uses_the_nodes_if_an_address_is_unknown(addresses: tuple[str, str]) -> None:
    assert accepted(pair(*(peers(*listed.split()) for listed in addresses)))["unicast"] is True


@pytest.mark.parametrize(
    "text",
    [
        instance('notify_master "/etc/conntrackd/primary-backup.sh primary"'),
        instance('notify_master "/bin/sh /etc/keepalived/primary-backup.sh primary"'),
        instance('notify_master "systemctl start conntrackd"\nnotify_backup "systemctl stop conntrackd"'),
        tracked("pidof conntrackd"),
        tracked("/usr/sbin/conntrackd -s"),
        instance() + "vrrp_sync_group S {\nA\nnotify /etc/conntrackd/role\n}\n",
        f"{VYOS}set service connsync failover-mechanism vrrp sync-group S\n",
    ],
)
def test_conntrackd_becomes_connection_sync(text: str) -> None:
    done = pair(text, None, "--hooks", "hooks")
    assert group(done)["connectionSync"] == {"networks": ["0.0.0.0/0"]}
    assert group(done)["services"] == ["10.0.0.1/24/eth0"]
    assert not list(Path("hooks").iterdir())


def test_all_groups_copy_connections_if_one_controls_conntrackd() -> None:
    ipv6 = instance(number=2).replace("10.0.2.1/24", "fe80::1/64")
    groups = accepted(pair(instance() + instance("notify /etc/conntrackd/role", 1) + ipv6))["groups"]
    assert [g["connectionSync"].get("networks") for g in groups] == [None, ["0.0.0.0/0", "10.0.1.0/24"], ["::/0"]]
    assert "connectionSync" not in group(pair(instance('notify_backup "/usr/sbin/conntrack -F"')))


@pytest.mark.parametrize(
    ("master", "backup", "units"),
    [
        ("/bin/systemctl restart a b", "systemctl stop b.service a", ["a", "b"]),
        ("sh -c 'service a start && /etc/init.d/b start'", "sh -c 'service a stop; service b stop'", ["a", "b"]),
        ("systemctl restart a", "systemctl restart a", []),
        ("systemctl start a b", "systemctl stop a", []),
        ("systemctl stop a", "systemctl start a", []),
        ("systemctl start docker", "systemctl stop docker", []),
    ],
)
def test_units_that_run_only_on_the_master_become_host_services(master: str, backup: str, units: list[str]) -> None:
    done = pair(instance(f'notify_master "{master}"\nnotify_backup "{backup}"'), None, "--hooks", "hooks")
    assert group(done)["services"][1:] == units
    assert Path("hooks/acquire").exists() == (not units)


def test_unit_of_one_router_or_of_two_groups_is_no_host_service() -> None:
    options = 'notify_master "systemctl start a"\nnotify_backup "systemctl stop a"'
    assert group(pair(instance(options), instance()))["services"][1:] == []
    assert group(pair(instance(options) + instance(options, 1)))["services"][1:] == []


def execute(file: str, node: str = "r1", group: str = "A", **facts: str) -> subprocess.CompletedProcess[str]:
    """Run a file of the directory of hooks as the daemon does."""
    environment = {f"VYOS_CLUSTER_{name}": value for name, value in (facts | {"NODE": node}).items()}
    command = [f"hooks/{file}", file, "edge", group]
    return subprocess.run(command, env=environment | {"PATH": os.defpath}, capture_output=True, text=True, check=False)


def test_hooks_call_the_scripts_as_keepalived_does() -> None:
    options = 'notify_master "printf [%s] \'a b\' $(id)"\nnotify_backup "echo off"\nnotify_fault "echo hidden"'
    sync = SYNC_GROUP.replace("}\n}", '}\nnotify "echo sync"\n}').replace(" A A1 ", " A1 ")
    other = instance(number=1) + sync
    done = pair(instance(f"{options}\nnotify echo") + other, instance("notify echo") + other, "--hooks", "hooks")
    assert "hidden" not in done.stderr
    assert execute("acquire").stdout == "[a b][$(id)]INSTANCE A MASTER 150\n"
    assert execute("acquire", AGAIN="1").stdout == ""
    after_failure = execute("acquire", AGAIN="1", RETRY="1")
    assert (after_failure.stdout, after_failure.returncode) == ("", 1)
    os.symlink("acquire", "hooks/reacquire")
    assert execute("reacquire", AGAIN="1", RETRY="1").stdout == execute("acquire").stdout
    assert execute("reacquire", AGAIN="1", RETRY="0").stdout == ""
    assert execute("acquire", "r2").stdout == "INSTANCE A MASTER 100\n"
    assert execute("acquire", group="S").stdout == "sync GROUP S MASTER 0\n"
    as_backup = "off\nINSTANCE A BACKUP 150\n"
    assert execute("standby").stdout == execute("release", REASON="HandedOver").stdout == as_backup
    assert execute("release", REASON="LinkLost").stdout == f"hidden\nINSTANCE A FAULT 150\n{as_backup}"
    assert execute("release", REASON="Leaving").stdout == "INSTANCE A STOP 150\n"


def test_transition_script_of_vyos_runs_in_a_shell() -> None:
    accepted(pair(f"{VYOS}{SET} group A transition-script master 'echo a && echo b'\n", None, "--hooks", "hooks"))
    assert execute("acquire").stdout == "a\nb\n"


@pytest.mark.parametrize(("options", "codes"), [("", [1, 0]), ("weight 0 reverse", [0, 1])])
def test_executable_has_the_result_of_the_script(options: str, codes: list[int]) -> None:
    done = pair(tracked("test -e 'is up'", options, "release"), None, "--hooks", "hooks")
    name = group(done)["checks"][0]["exec"]["command"]
    assert name != "release", "the daemon would run it as a hook"
    before = execute(name).returncode
    Path("is up").touch()
    assert [before, execute(name).returncode] == codes


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ("weight 0 reverse", 0),
        pytest.param("user nobody", 1, marks=pytest.mark.root("a second user")),
    ],
)
def test_pgrep_does_not_find_the_executable_that_runs_it(options: str, code: int) -> None:
    name = f"absent{os.getpid()}"
    accepted(pair(tracked(f"pgrep -f {name}", options, name), None, "--hooks", "hooks"))
    assert execute(name).returncode == code


@pytest.mark.parametrize("unit", ["conntrackd", "keepalived", "haproxy"])
def test_tracked_process_that_will_not_run_on_standbys_is_dropped(unit: str) -> None:
    process = f"vrrp_track_process p {{\nprocess /usr/sbin/{unit}\nfull_command\n}}\n"
    options = 'notify_master "systemctl start haproxy"\nnotify_backup "systemctl stop haproxy"\ntrack_process {\np\n}'
    assert [check["name"] for check in group(pair(process + instance(options)))["checks"]] == ["eth0"]


@pytest.mark.parametrize("unit", ["conntrackd", "keepalived", "haproxy"])
def test_check_of_a_unit_that_will_not_run_on_standbys_is_dropped(unit: str) -> None:
    notify = 'notify_master "systemctl start haproxy"\nnotify_backup "systemctl stop haproxy"\n  virtual_ip'
    done = pair(tracked(f"pidof {unit}").replace("  virtual_ip", notify))
    assert ([check for check in group(done).get("checks", []) if "unit" in check], noted(done, "r1:9")) == ([], True)


def test_routers_without_ipv4_addresses_get_an_ipv6_group() -> None:
    assert ":" in accepted(pair(instance().replace("10.0.0.1/24", "fd00::1/64")))["mcastGroup"]


def test_scripts_keep_their_user() -> None:
    text = tracked("/a", "user bob staff") + instance("notify_master /b", 1) + "global_defs {\nscript_user eve\n}\n"
    accepted(pair(text, None, "--hooks", "hooks"))
    assert "--reuid bob --regid staff --init-groups -- /a" in Path("hooks/s").read_text()
    assert "--reuid eve --regid $(id -g eve) --init-groups -- /b" in Path("hooks/acquire").read_text()


def test_only_files_of_an_earlier_conversion_are_replaced() -> None:
    accepted(pair(instance("notify /a"), None, "--hooks", "hooks"))
    Path("hooks/conflict").write_text("mine")
    accepted(pair(instance("notify_master /a"), None, "--hooks", "hooks"))
    assert sorted(os.listdir("hooks")) == ["acquire", "conflict"]
    assert Path("hooks/acquire").stat().st_mode & 0o777 == 0o700
    done = pair(instance("notify_master /a"), None, "--hooks", "hooks", "--name", "other")
    assert (done.exit_code, done.stdout) == (2, "")


def test_too_many_groups_are_joined_by_interface_order_and_preemption() -> None:
    def text(first: str) -> str:
        special = instance("nopreempt", 40) + instance(first, 41) + instance("track_interface {\nwan\n}", 42)
        return "".join(instance("", n, f"eth{n // 33}") for n in range(35)) + special

    done = pair(text("priority 1"), text(""))
    sizes = {converted["name"]: len(converted["services"]) for converted in accepted(done)["groups"]}
    assert sizes == {"A": 33, "A33": 2, "A40": 1, "A41": 1, "A42": 1}
    assert noted(done, "r1:9")


@pytest.mark.parametrize(
    "text",
    [
        "".join(f"vyos@r1# {line}\n[edit]\n" for line in VYOS.splitlines()),
        f"#!/bin/vbash\n{WRAPPER} begin\n{VYOS}commit\n{WRAPPER} end\necho done\n",
        VYOS.replace("set ", f"sudo {WRAPPER} set ").replace("eth0", "'eth0'  # it's the LAN"),
        f'W="{WRAPPER}"\nLAN=eth0\n$W begin\n$W delete high-availability\n'
        + VYOS.replace("set ", "${W} set ").replace("eth0", '"$LAN"'),
        f'set -e\nif [ "$EUID" -eq 0 ]\nthen echo "no"\nexit\nfi\nuntil ping a; do sleep 1; done\n{VYOS}echo "a";\n',
        f"configure\n{VYOS}commit\nsave\nexit\n",
        "vyos@r1# show high-availability\n vrrp {\n  group A {\ninterface eth0\naddress 10.0.0.1/24\n  }\n }\n[edit]\n",
    ],
)
def test_saved_sessions_of_vyos_are_read(text: str) -> None:
    assert group(pair(text))["services"] == ["10.0.0.1/24/eth0"]


@pytest.mark.parametrize(
    ("line", "is_rejected"),
    [
        (f'{SET} group A health-check script "$DIR/check"', True),
        (f'{SET} group A authentication password "$PASSWORD"', False),
        ('set interfaces pppoe pppoe0 authentication username "$USER"', False),
    ],
)
def test_unknown_variable_is_rejected_only_where_its_value_is_needed(line: str, is_rejected: bool) -> None:
    assert pair(f"{VYOS}{line}\n").exit_code == int(is_rejected)


@pytest.mark.parametrize(
    ("options", "more", "on_failure", "failures"),
    [
        ("weight -30", "", None, [0, 0, 0, 1]),
        ("weight 30 reverse\ninit_file 1 overwrite", "", None, [1, 0, 0, 1]),
        ("", "", None, [1, 2, 1, 0]),
        ("weight 0", "", "Release", [0, 1, 0, 1]),
        ("weight 0 reverse", "", "Release", [1, 0, 1, 0]),
        ("weight -1000", "", "Release", [0, 0, 0, 1]),
        ("", SYNC_GROUP, "Release", [0, 1, 0, 1]),
        ("weight -254", SYNC_GROUP, None, [0, 0, 0, 0]),
    ],
)
def test_tracked_file(options: str, more: str, on_failure: str | None, failures: list[int]) -> None:
    """`failures`: how many checks fail without the file, and with -1, 0 and 1 in it."""
    text = f'track_file f {{\nfile "a b"\n{options}\n}}\n' + instance("track_file {\nf\n}") + instance(number=1) + more
    checks = group(pair(text, None, "--hooks", "hooks")).get("checks", [])
    assert all(check.get("onFailure") == on_failure for check in checks)
    for content, count in zip((None, "-1\n", "0\n", "1"), failures, strict=True):
        if content:
            Path("a b").write_text(content)
        assert sum(execute(check["exec"]["command"]).returncode for check in checks) == count


@pytest.mark.parametrize("members", ["A\nA1", "A A1", "group A A1"])
def test_members_outside_the_block_of_a_sync_group_are_reported(members: str) -> None:
    done = pair(f"vrrp_sync_group S {{\n{members}\n}}\n" + instance() + instance(number=1))
    assert len(accepted(done)["groups"]) == 2
    assert "group { }" in done.stderr


EDGEOS = """interfaces {
    switch switch0 {
        vif 10 {
            vrrp {
                vrrp-group 7 {
                    preempt false
                    priority 150
                    rfc3768-compatibility
                    run-transition-scripts {
                        master /bin/echo
                    }
                    sync-group S
                    virtual-address 10.0.0.1/24
                }
                vrrp-group 8 {
                    disable
                }
            }
        }
    }
    ethernet eth1 {
        vrrp {
            vrrp-group 7 {
                preempt true
                sync-group S
                virtual-address 10.0.1.1/24
            }
        }
    }
}
"""


def test_vrrp_below_the_interfaces() -> None:
    (converted,) = accepted(pair(EDGEOS, None, "--hooks", "hooks"))["groups"]
    assert converted["services"] == ["10.0.0.1/24/switch0.10", "10.0.1.1/24/eth1"]
    assert (converted["primary"], converted["autoFailback"], converted["virtualMAC"]) == ("r1", False, {"vrid": 7})
    assert execute("acquire", group="S").stdout == "master switch0.10 7\n"


STOPS = (
    "pidof haproxy || systemctl stop keepalived",
    "if ! pidof haproxy; then sudo /bin/systemctl --no-block stop nginx keepalived.service; fi",
    "systemctl disable --now keepalived",
    "echo down; service keepalived stop",
    "/etc/init.d/keepalived stop",
    "killall -0 nginx || killall keepalived",
    "pkill -15 -f /usr/sbin/keepalived",
    "kill -9 $(head -1 /var/run/keepalived.pid)",
    "kill `pidof keepalived`",
    "pgrep keepalived | head -1 | xargs kill",
    "file=/run/keepalived.pid; pid=$(cat $file); kill $pid",
)
DOES_NOT_STOP = (
    "killall -q -0 keepalived && true",
    "kill -s 0 $(cat /run/keepalived.pid)",
    "pkill -HUP keepalived",
    "systemctl is-active keepalived || systemctl stop nginx",
    "exit 1 # systemctl stop keepalived",
    "logger do not stop keepalived",
    "kill $(cat /etc/keepalived/app.pid) >> /var/log/keepalived.log",
)


@pytest.mark.parametrize("code", [*STOPS, *DOES_NOT_STOP])
def test_check_that_stops_keepalived_gets_a_warning(code: str, tmp_path: Path) -> None:
    Path("bin").mkdir()
    for path in ("bin/check", "copied.sh"):
        Path(path).write_bytes(b"#!/bin/sh\n# not UTF-8: \xbc\xec\n" + code.encode())
    for command in (f"/bin/sh -c '{code}'", f"{tmp_path}/bin/check 80", "timeout 2 /bin/bash /absent/copied.sh"):
        done = pair(tracked(command))
        assert "exec" in group(done)["checks"][0]
        assert ("[changes the owner] s:" in done.stderr) == (code in STOPS), command
