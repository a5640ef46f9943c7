"""The network of `make bench WHAT=growth`."""

import ipaddress
import re

from benchmarks.gateway import growth
from testbed.lan import campus
from testbed.paths import REPO


def test_no_lan_is_in_a_network_that_the_example_firewall_closes() -> None:
    firewall = (REPO / "examples/gateway.nft").read_text()
    pods, services = map(ipaddress.ip_network, re.findall(r"define (?:PODS|SERVICES) = (\S+)", firewall))
    shared = map(ipaddress.ip_address, campus.addresses(max(growth.LANS)))
    assert not [ip for ip in shared if ip in pods or ip in services]
