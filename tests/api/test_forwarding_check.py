"""The rules for a forwarding check that the operator and `lint` apply, because they do not fit into the CRD."""

from __future__ import annotations

import re
from typing import Any

import pytest
import yaml

from testbed.gateway import EXAMPLE, SERVER
from testbed.product import ROOT
from vyos_api.models import v1alpha1
from vyos_api.schema.validation_errors import InvalidObject


@pytest.mark.parametrize(
    ("check", "field"),
    [
        ({"onFailure": "Release"}, "onFailure"),
        ({"forwarding": {"addresses": [SERVER], "interface": "eth2"}}, "forwarding.interface"),
        *(
            ({"forwarding": {"addresses": [SERVER, address]}}, "forwarding.addresses[1]")
            for address in ("example.org", "224.0.0.1", "fe80::1", "2001:db8::1", "192.168.0.9", "203.0.113.2")
        ),
    ],
)
def test_check_that_cannot_judge_the_owner_is_rejected(check: dict[str, Any], field: str) -> None:
    cluster = yaml.safe_load((ROOT / EXAMPLE).read_text())
    cluster["spec"]["groups"][0]["checks"][0] |= check
    with pytest.raises(InvalidObject, match=re.escape(f"spec.groups[0].checks[0].{field}: ")):
        v1alpha1.parse(cluster)
