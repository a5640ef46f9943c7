from __future__ import annotations

import pytest

from vyos_api.agent.node_config import Address
from vyos_api.models import services
from vyos_api.models.services import ServiceError, Unit


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("192.168.0.123/24/eth0", Address("192.168.0.123", 24, "eth0")),
        ("192.168.0.123/24", Address("192.168.0.123", 24)),
        ("10.0.0.1/8/eth0/10.255.255.255", Address("10.0.0.1", 8, "eth0", "10.255.255.255")),
        ("2001:DB8:0:0::1/64/eth0.5", Address("2001:db8::1", 64, "eth0.5")),
        ("1:2:3:4:5:6:7:8/128", Address("1:2:3:4:5:6:7:8", 128)),
        ("ssh", Unit("ssh.service")),
        ("ssh.service", Unit("ssh.service")),
        ("backup.timer", Unit("backup.timer")),
        ("node.exporter", Unit("node.exporter.service")),
        ("service", Unit("service.service")),
        ("openvpn@site", Unit("openvpn@site.service")),
    ],
)
def test_parse_service(text: str, expected: Address | Unit) -> None:
    assert services.parse(text) == expected


@pytest.mark.parametrize("text", ["192.168.0.123/24/eth0", "10.0.0.1/8/eth0/10.255.255.255", "2001:db8::1/64"])
def test_service_is_written_as_parsed(text: str) -> None:
    service = services.parse(text)
    assert isinstance(service, Address)
    assert service.text == text


@pytest.mark.parametrize("rule", services.RULES, ids=lambda r: r.message)
def test_each_rule_refuses_a_case_of_its_own(rule: services.Rule) -> None:
    """Each rule is the only one that refuses some case. No rule is therefore hidden by another one."""
    bad = {
        "a host": "ssh daemon",
        "an IP service needs": "192.168.0.123",
        "an IP service is": "router.lan/24",
        "PREFIX": "10.0.0.1/33",
        "ADDRESS must be a unicast": "127.0.0.1/8",
        "ADDRESS must be a host's": "192.168.0.0/24",
        "INTERFACE": "10.0.0.1/8/eth0:1",
        "BROADCAST": "2001:db8::1/64/eth0/10.255.255.255",
    }
    text = next(t for start, t in bad.items() if rule.message.startswith(start))
    with pytest.raises(ServiceError) as error:
        services.parse(text)
    assert str(error.value) == rule.message
