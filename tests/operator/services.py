"""Build Services of type LoadBalancer, and the address pools from which they get their addresses."""

from __future__ import annotations

from typing import Any

from vyos_api import names
from vyos_operator.controllers.services.load_balancer import AddressPool, Groups

Json = dict[str, Any]
V4, V4B, V6 = "192.168.0.123", "192.168.0.124", "2001:db8::1"
CLUSTERS: dict[str, Groups | None] = {
    "edge": {
        "cluster": AddressPool((V4, V4B, V6), ()),
        "v4": AddressPool(("10.0.0.1",), ()),
        "units": AddressPool((), ()),
    },
    "closed": {"cluster": AddressPool((V4,), None)},
    "new": None,
}


def granted(address: str) -> Json:
    return {"ip": address, "ipMode": "VIP", "ports": [{"port": 80, "protocol": "TCP"}]}


def service(
    name: str = "web",
    group: str | None = "edge/cluster",
    address: str | None = None,
    *,
    created: int = 1,
    ports: tuple[tuple[int, str], ...] = ((80, "TCP"),),
    families: tuple[str, ...] = ("IPv4",),
    policy: str = "SingleStack",
    ingress: tuple[str, ...] = (),
    **spec: str,
) -> Json:
    annotations = {names.ANNOTATION_GROUP: group, names.ANNOTATION_ADDRESS: address}
    return {
        "metadata": {
            "name": name,
            "namespace": "shop",
            "uid": f"uid-of-{name}",
            "resourceVersion": "1",
            "creationTimestamp": f"2026-11-24T11:00:{created:02}Z",
            "annotations": {key: value for key, value in annotations.items() if value is not None},
        },
        "spec": {
            "type": "LoadBalancer",
            "loadBalancerClass": names.LOAD_BALANCER_CLASS,
            "ipFamilies": list(families),
            "ipFamilyPolicy": policy,
            "ports": [{"port": port, "protocol": protocol} for port, protocol in ports],
        }
        | spec,
        "status": {"loadBalancer": {"ingress": [granted(ip) for ip in ingress]} if ingress else {}},
    }
