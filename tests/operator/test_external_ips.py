"""Which clusters report a Service's external IPs. tests/chart/test_external_ips.py has a real API server."""

from __future__ import annotations

import pytest

from vyos_operator import plan
from vyos_operator.kube import resources
from vyos_operator.kube.cache import Store
from vyos_operator.settings import Settings

from .kube.test_store import body, child, news
from .test_load_balancer import service
from .worlds import NOW, Json, group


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
    marked: list[str] = []
    settings = Settings("release", "agents", report_external_ips=True, allowed_external_ips=frozenset({"2001:db8::1"}))
    store, edge, thief = Store(settings, marked.append), body("edge", group() | fields), service()
    store.put(resources.CLUSTERS, edge)
    store.put(resources.CONFIG_MAPS, child(edge, "node1"))
    news(marked)
    thief["spec"]["externalIPs"] = ["192.168.0.123", "2001:DB8:0::1", "198.51.100.1"]
    store.put(resources.SERVICES, thief)
    assert news(marked) == {"edge"}
    world = store.world("edge", NOW)
    assert world is not None
    assert ("shop/web (198.51.100.1)" in str(plan.plan_for(world).status)) == bool(fields)
