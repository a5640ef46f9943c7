"""The errors in `uplinks`, none of which CEL finds."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from testbed.product import ROOT
from vyos_api.models import v1alpha1
from vyos_api.schema.validation_errors import InvalidObject

OTHER = {"name": "other", "primary": "node2", "secondaries": ["node3"], "services": ["10.0.0.1/24/eth0"]}


@pytest.mark.parametrize(
    ("edit", "other"),
    [
        ({"uplinks": ["eth2"]}, {}),
        ({"uplinks": ["eth1", "eth1"]}, {}),
        ({"uplinks": ["eth1*"]}, {}),
        ({"routes": [{"to": "0.0.0.0/0", "interface": "eth1"}]}, {}),
        ({}, {"uplinks": ["eth1"]}),
        ({}, {"services": ["203.0.113.9/24/eth1"]}),
        ({}, {"uplinks": ["ppp0"], "services": ["pppoe-wan"]}),
    ],
)
def test_error_names_the_uplink(edit: dict[str, Any], other: dict[str, Any]) -> None:
    cluster = yaml.safe_load((ROOT / "examples/dhcp/gateway.yaml").read_text())
    groups = cluster["spec"]["groups"]
    groups.append(OTHER)
    v1alpha1.parse(cluster)
    groups[:] = groups[0] | edit, OTHER | other
    with pytest.raises(InvalidObject, match=r"spec\.groups\[.\]\.uplinks\[0\]"):
        v1alpha1.parse(cluster)
