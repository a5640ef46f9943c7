"""A silent switch port on a real VLAN with a virtual MAC, where the members have no address of their own.

The owner then asks its neighbors from the virtual MAC, so their replies pass three interfaces: the card, the VLAN and
the macvlan. Network namespaces cannot show that, because their kernel may lack VLANs.
"""

import json
import time

import pytest

from testbed.shell import TestbedError, wait
from testbed.vm.api import running
from testbed.vm.machine import Machine
from vm.kinds import drop_echoes
from vm.routers import MOVE_S, Routers, configuration

pytestmark = [pytest.mark.e2e_vm, pytest.mark.timeout(1200)]
VLAN = "eth1.100"
GATEWAY = "10.100.0.1"
CLIENT = "10.100.0.50"
POLL_S = 2.0
WATCH_S = 45
"""Longer than two of the intervals in which a standby asks for the owner on a LAN without heartbeats."""
GROUP = {
    "name": "lan",
    "primary": "r1",
    "secondaries": ["r2"],
    "autoFailback": False,
    "services": [f"{GATEWAY}/24/{VLAN}"],
    "routes": [{"to": "10.200.0.0/24", "via": CLIENT}],
    "virtualMAC": {"vrid": 51},
}
MANIFEST = {
    "apiVersion": "cluster.vyos.io/v1alpha1",
    "kind": "VyosCluster",
    "metadata": {"name": "silent"},
    "spec": {
        "interfaces": ["eth0"],
        "keepaliveInterval": "1s",
        "deadInterval": "10s",
        "initDeadInterval": "60s",
        "preSharedSecret": {"value": "only-for-tests"},
        "groups": [GROUP],
    },
}


def connect(machine: Machine) -> None:
    """Set up the heartbeat link eth0 and the VLAN, which does not even get a link-local address."""
    script = [
        *(drop_echoes(card, machine.mac) for card in ("eth0", "eth1")),
        f"ip address add 10.9.0.{machine.number}/24 dev eth0",
        "echo 1 >/proc/sys/net/ipv4/ip_forward",
        "ip link set eth0 up",
        "ip link set eth1 up",
        f"ip link add link eth1 name {VLAN} type vlan id 100",
        f"ip link set {VLAN} addrgenmode none",
        f"ip link set {VLAN} up",
        "until [ -S /run/vyos-cluster/control.sock ]; do sleep 1; done",
    ]
    machine.exec("sh", "-ec", "\n".join(script), timeout_s=MOVE_S)


def silence(router: Machine) -> None:
    """Lose all frames at the card below the VLAN. Its carrier stays up.

    Outgoing frames go to a MAC address that nobody has. A drop would return an error to the sender, unlike a switch.
    """
    ruleset = """table netdev silent {
        chain in { type filter hook ingress device eth1 priority -1; drop; }
        chain out { type filter hook egress device eth1 priority 0; ether daddr set 02:00:00:00:00:ff; }
    }"""
    router.exec("nft", ruleset)


def is_owner(router: Machine) -> bool:
    (cluster,) = Routers.ask(router, "report")["report"]["clusters"]
    return bool(cluster["groups"][0]["state"] == "Owner")


def problem_states(router: Machine) -> set[str]:
    (cluster,) = Routers.ask(router, "report")["report"]["clusters"]
    return {problem["state"] for problem in cluster["deviations"]}


def is_served(client: Machine) -> bool:
    try:
        client.exec("busybox", "ping", "-c1", "-W1", GATEWAY)
    except TestbedError:
        return False
    return True


def assert_keeps_serving(router: Machine, client: Machine) -> None:
    end_s = time.monotonic() + WATCH_S
    while time.monotonic() < end_s:
        assert is_owner(router)
        assert is_served(client)
        time.sleep(POLL_S)


def test_group_leaves_a_silent_port_and_stays_away() -> None:
    with running("r1", "r2", "client", cards=(0, 1)) as site:
        r1, r2, client = site.machines.values()
        for machine in (r1, r2, client):
            connect(machine)
        client.exec("ip", "address", "add", f"{CLIENT}/24", "dev", VLAN)
        for router in (r1, r2):
            Routers.ask(router, "configure", clusters=[configuration(json.dumps(MANIFEST), router.name)])
        wait(lambda: is_served(client) and is_owner(r1), MOVE_S, "r1 to serve the client", POLL_S)

        silence(r1)
        assert not is_served(client)
        wait(lambda: is_served(client), MOVE_S, "the client to be served again")
        assert_keeps_serving(r2, client)

        # r1 has no address, so it may probe the next hop only just after that has replied to the owner's virtual MAC.
        wait(lambda: "NextHopUnreachable" in problem_states(r1), WATCH_S, "r1 to miss the next hop", POLL_S)
