"""Which clusters report a Service's external IPs. tests/chart/test_external_ips.py has a real API server."""

from __future__ import annotations

import pytest

from vyos_operator.kube import resources

from .services import service
from .watched import Watched, body, child
from .worlds import Json, group


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"connectionSync": {}},
        {"routes": [{"to": "0.0.0.0/0", "via": "192.168.0.1"}]},
        {"services": ["192.168.0.123/24/eth0", "203.0.113.2/30/eth1"]},
    ],
)
def test_only_a_gateway_reports_an_address_that_is_neither_shared_nor_allowed(fields: Json) -> None:
    watched = Watched(report_external_ips=True, allowed_external_ips=frozenset({"2001:db8::1"}))
    edge, thief = body("edge", group() | fields), service()
    watched.put(resources.CLUSTERS, edge)
    watched.put(resources.CONFIG_MAPS, child(edge, "node1"))
    watched.news()
    thief["spec"]["externalIPs"] = ["192.168.0.123", "2001:DB8:0::1", "198.51.100.1"]
    watched.put(resources.SERVICES, thief)
    assert "edge" in watched.news()
    assert ("shop/web (198.51.100.1)" in str(watched.plan("edge").status)) == bool(fields)
