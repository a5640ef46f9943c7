"""The chart's list of host services that groups may use: how it reaches the daemon, and which values are refused."""

import re

import pytest

from chart.helm import one, render, template
from testbed.shell import TestbedError
from vyos_agent.daemon.config import command_line

pytestmark = pytest.mark.apiserver  # the fixture also installs helm


@pytest.mark.parametrize(
    ("values", "allowed"),
    [
        ("true", ("*",)),
        ('{"enabled": true}', ("*",)),
        ('{"enabled": true, "allow": ["ssh", "openvpn@*"]}', ("ssh", "openvpn@*")),
        ('{"enabled": true, "allow": ["a\\\\x2db.service", "[!a]?c"]}', ("a\\x2db.service", "[!a]?c")),
        ('{"enabled": true, "allow": []}', ()),
    ],
)
def test_list_of_units_is_passed_to_the_daemon(values: str, allowed: tuple[str, ...]) -> None:
    pod = one(render(f"--set-json=agents.hostServices={values}"), "DaemonSet")["spec"]["template"]["spec"]
    arguments = [a.replace("$(NODE_NAME)", "node1") for a in pod["containers"][0]["args"]]
    assert command_line.parse(arguments).host_services == allowed
    assert "dbus" in {v["name"] for v in pod["volumes"]}


@pytest.mark.parametrize(
    ("value", "where"),
    [
        ('{"allow": "ssh"}', "allow': got string, want array"),
        ('{"allow": ["a b"]}', "allow/0': 'a b' does not match"),
        ('{"allow": ["a,b"]}', "allow/0': 'a,b' does not match"),
        ('{"deny": ["ssh"]}', "hostServices': additional properties 'deny' not allowed"),
        ('"yes"', "hostServices': got string, want boolean or object"),
    ],
)
def test_invalid_list_of_units_is_refused(value: str, where: str) -> None:
    with pytest.raises(TestbedError, match=re.escape(where)):
        template(f"--set-json=agents.hostServices={value}")
