"""Test objects: a valid VyosCluster with every field set, functions that change it, and valid ones at every limit."""

from __future__ import annotations

import copy
import re
from typing import Any

ABSENT = "$absent"
"""A value for `changed` that removes the field."""

EPOCH = 7
SINCE = "2026-01-02T03:04:05Z"


def spec() -> dict[str, Any]:
    """Return a spec with every field set."""
    return {
        "interfaces": ["eth0", "eth1"],
        "keepaliveInterval": "5s",
        "deadInterval": "20s",
        "monitorDeadInterval": 20000,
        "initDeadInterval": "1m",
        "mcastGroup": "239.1.2.3",
        "port": 694,
        "ttl": 1,
        "announcements": {"count": 5, "interval": "200ms", "refresh": "60s"},
        "onCordon": "Standby",
        "unicast": True,
        "fence": "Nftables",
        "quorum": "Witness",
        "conflictPolicy": "Report",
        "preSharedSecret": {"secretKeyRef": {"name": "edge-psk", "key": "secret"}},
        "groups": [
            {
                "name": "cluster",
                "primary": "node1",
                "secondaries": ["node2", "node3"],
                "autoFailback": True,
                "failbackDelay": "30s",
                "monitors": ["192.168.0.1", "2001:db8::1"],
                "checks": [
                    {"name": "dns", "tcp": {"port": 53, "address": "192.168.0.53"}, "onFailure": "Release"},
                    {
                        "name": "web",
                        "http": {
                            "port": 8443,
                            "path": "/healthz",
                            "address": "::1",
                            "host": "www.example.org",
                            "scheme": "HTTPS",
                            "expect": 204,
                        },
                        "interval": "5s",
                        "timeout": 500,
                        "fall": 2,
                        "rise": 5,
                        "when": "Owner",
                    },
                    {"name": "bgp", "exec": {"command": "check-bgp"}},
                    {"name": "uplink", "link": {"interface": "wan1"}},
                    {"name": "proxy", "unit": {"name": "haproxy"}, "members": ["node2"]},
                ],
                "routes": [
                    {
                        "to": "0.0.0.0/0",
                        "via": "203.0.113.1",
                        "interface": "wan0",
                        "from": "192.168.0.123",
                        "onLink": True,
                        "metric": 5,
                        "table": 100,
                    },
                    {"to": "2001:db8:1::/48", "type": "blackhole"},
                ],
                "rules": [{"from": "10.0.2.0/24", "to": "10.0.3.1", "mark": 7, "table": 100, "priority": 1000}],
                "connectionSync": {"networks": ["10.0.0.0/8", "2001:db8::/32"], "interface": "eth0"},
                "namespaceSelector": {
                    "matchLabels": {"team": "shop"},
                    "matchExpressions": [{"key": "stage", "operator": "NotIn", "values": ["test"]}],
                },
                "labelOwner": False,
                "maintenance": ["node3"],
                "services": ["192.168.0.123/24/eth0", "ssh"],
            },
            {"name": "v6", "primary": "node2", "secondaries": ["node1"], "services": ["2001:db8::123/64"]},
        ],
    }


def status() -> dict[str, Any]:
    """Return a status with every field set."""
    return {
        "observedGeneration": 1,
        "owners": "cluster=node1",
        "members": "2/2",
        "conditions": [
            {
                "type": "Accepted",
                "status": "True",
                "observedGeneration": 1,
                "lastTransitionTime": SINCE,
                "reason": "Accepted",
                "message": "",
            }
        ],
        "groups": [
            {
                "name": "cluster",
                "owner": "node1",
                "epoch": EPOCH,
                "since": SINCE,
                "reason": "FirstClaim",
                "addresses": ["192.168.0.123/24/eth0"],
                "services": ["ssh.service"],
            }
        ],
        "nodes": [
            {
                "name": "node1",
                "configGeneration": 1,
                "sendKey": 1,
                "acceptKeys": [1, 2],
                "agentVersion": "0.1.0",
                "groups": [{"name": "cluster", "state": "Owner", "owner": "node1"}],
                "peers": "1/2",
                "monitors": "2/2",
                "checks": "2/3",
                "quorum": {"votes": 2, "needed": 2, "witness": "Unused"},
                "interfaces": "2/2",
                "deviations": [{"kind": "Peer", "name": "node3", "state": "Dead", "since": SINCE}],
            }
        ],
    }


def cluster(name: str = "edge", **parts: Any) -> dict[str, Any]:
    """Return a VyosCluster with every field of the spec set; `parts` are further top-level fields."""
    head = {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": {"name": name}}
    return head | {"spec": spec()} | parts


def changed(thing: dict[str, Any], changes: dict[str, Any]) -> dict[str, Any]:
    """Return a copy with some fields changed, such as {"spec.groups[0].name": "x"}. `grown` expands the values."""
    result = copy.deepcopy(thing)
    for path, value in changes.items():
        keys = [int(k) if k.isdigit() else k for k in re.findall(r"[^.\[\]]+", path)]
        at: Any = result
        for key in keys[:-1]:
            at = at[key]
        if value == ABSENT:
            del at[keys[-1]]
        elif isinstance(at, list) and keys[-1] == len(at):
            at.append(grown(value))
        else:
            at[keys[-1]] = grown(value)
    return result


def grown(value: Any) -> Any:
    """Expand short forms of long values: {repeat: a, times: 3} is "aaa", {numbered: "n%d", times: 2} is [n0, n1]."""
    if isinstance(value, list):
        return [grown(v) for v in value]
    if not isinstance(value, dict):
        return value
    if value.keys() == {"repeat", "times"}:
        return value["repeat"] * value["times"]
    if value.keys() == {"numbered", "times"}:
        return [grown(_number(value["numbered"], i)) for i in range(value["times"])]
    return {k: grown(v) for k, v in value.items()}


def _number(value: Any, i: int) -> Any:
    if isinstance(value, str):
        return value.replace("%d", str(i))
    if isinstance(value, list):
        return [_number(v, i) for v in value]
    return {k: _number(v, i) for k, v in value.items()} if isinstance(value, dict) else value
