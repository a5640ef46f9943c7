"""Check with thousands of almost valid texts that the API server and the models refuse the same ones.

One dry run contains a thousand texts, and the answer names the refused ones. The seed is fixed. Add a text for which
the results once differed to traps.yaml.
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable
from typing import Any

import pytest

from api import objects
from api.client import Client, Refused
from testbed.programs import bins
from vyos_api import limits
from vyos_api.models import services
from vyos_api.schema import cel_rules, durations

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]

SERVICES = [
    *("192.168.0.123/24/eth0", "10.0.0.1/8/eth0/10.255.255.255", "2001:db8::1/64", "fe80::1/64/eth0", "ssh"),
    *("openvpn@site.service", "1:2:3:4:5:6:7:8/128/br-lan", "::ffff:1.2.3.4/96", "64:ff9b::10.0.0.1/96", "10.0.0.9/32"),
    *("224.0.0.18/4", "127.0.0.1/8", "ff02::1/16", "0.0.0.0/0", "::1/128", "255.255.255.255/32", "169.254.1.1/16"),
]
DURATIONS = ["300ms", "20s", "1m30s", "0.5h", "1.5m", "24h", "1h2m3s4ms", "86400s", "000001s", "5000"]
ADDRESSES = ["192.168.0.1", "2001:db8::1", "::", "::1.2.3.4", "fe80::1%eth0", "1:2:3:4:5:6:7:8", "255.255.255.255"]


def nearly(seeds: list[str], count: int, longest: int) -> list[str]:
    """Return distinct, non-empty texts that differ from the seeds by a few typing errors."""
    chance = random.Random(694)
    letters = "".join(seeds) + "/:.%@- \n\\+0123456789abcdefxsmhßٓ٥" + "/:."
    texts: dict[str, None] = {}
    while len(texts) < count:
        text = list(chance.choice(seeds))
        for _ in range(chance.randint(0, 3)):
            at = chance.randrange(len(text) + 1)
            match chance.randrange(4):
                case 0:
                    text.insert(at, chance.choice(letters))
                case 1:
                    text[at : at + 1] = [chance.choice(letters)]
                case 2:
                    del text[at : at + 1]
                case _:
                    text[at:at] = text[at : at + chance.randint(1, 5)]
        if 0 < len(text) <= longest:
            texts["".join(text)] = None
    return list(texts)


def refused(client: Client, thing: dict[str, Any], item: str) -> set[tuple[int, ...]]:
    """Return the indices of the items that the API server refuses. `item` is a regular expression for their paths."""
    with pytest.raises(Refused) as answer:
        client.create(thing, dry=True)
    matches = (re.match(item + ": ", line) for line in answer.value.lines)
    return {tuple(int(n) for n in m.groups()) for m in matches if m}


def groups(fill: Callable[[int], dict[str, Any]]) -> dict[str, Any]:
    def one(i: int) -> dict[str, Any]:
        plain = {"name": f"g{i}", "primary": "node1", "secondaries": ["node2"], "services": [f"10.1.{i}.1/24"]}
        return plain | fill(i)

    return objects.changed(objects.cluster("edge"), {"spec.groups": [one(i) for i in range(limits.GROUPS)]})


def missed_by_old_servers(accepted: set[str]) -> set[str]:
    """Return the texts with an IPv6 field such as 02001. On Kubernetes 1.31, only the operator refuses them."""
    old = bins.version().startswith(f"v{bins.OLDEST}.")
    return {t for t in accepted if old and ":" in t and re.search(r"\b0[0-9a-f]{4}", t.partition("/")[0])}


def batches(count: int) -> list[Any]:
    """Return the numbers of the batches. `make test` runs only the first quarter."""
    return [pytest.param(n, marks=() if n < count // 4 else pytest.mark.e2e_long) for n in range(count)]


@pytest.mark.parametrize("batch", batches(8))
def test_api_server_and_models_agree_on_services(client: Client, batch: int) -> None:
    size, per_group = limits.CLUSTER_TOTAL, limits.CLUSTER_TOTAL // limits.GROUPS
    texts = nearly(SERVICES, 8 * size, limits.SERVICE_TEXT)[batch * size : (batch + 1) * size]
    rows = [texts[i * per_group :][:per_group] for i in range(limits.GROUPS)]
    thing = groups(lambda i: {"services": rows[i]})
    rejected = refused(client, thing, r"spec\.groups\[(\d+)\]\.services\[(\d+)\]")
    by_server = {rows[i][k] for i, k in rejected}
    by_us = {t for t in texts if not all(rule.holds(t) for rule in services.RULES if rule.holds)}
    assert by_server <= by_us
    # The operator rejects the rest: addresses that no router can have, and some mistakes in IPv6 addresses.
    assert all(":" in t or cel_rules.parse_network("/".join(t.split("/")[:2])) for t in by_us - by_server)
    assert size // 4 < len(by_server) < size


def test_api_server_and_models_agree_on_addresses(client: Client) -> None:
    texts = nearly(ADDRESSES, limits.GROUPS * limits.MONITORS, limits.ADDRESS_TEXT)
    rows = [texts[i * limits.MONITORS :][: limits.MONITORS] for i in range(limits.GROUPS)]
    thing = groups(lambda i: {"monitors": rows[i]})
    rejected = refused(client, thing, r"spec\.groups\[(\d+)\]\.monitors\[(\d+)\]")
    by_server, by_us = {rows[i][k] for i, k in rejected}, {t for t in texts if not services.is_unicast(t)}
    assert by_server ^ by_us == missed_by_old_servers(by_us - by_server)


@pytest.mark.parametrize("batch", batches(16))
def test_api_server_and_models_agree_on_durations(client: Client, batch: int) -> None:
    texts = nearly(DURATIONS, 16 * limits.GROUPS, limits.DURATION_TEXT)[batch * limits.GROUPS :][: limits.GROUPS]
    thing = groups(lambda i: {"failbackDelay": texts[i]})
    rejected = refused(client, thing, r"spec\.groups\[(\d+)\]\.failbackDelay")
    assert {texts[i] for (i,) in rejected} ^ {t for t in texts if not _duration(t)} == set(), (
        "the API server checks the syntax only; the model refuses more"
    )


def _duration(text: str) -> bool:
    try:
        durations.parse(text)
        return True
    except durations.DurationError:
        return False
