"""Twenty VLANs on a bond in one group, with Debian's stock kernel."""

import json
import time
from contextlib import ExitStack

import pytest

from testbed.shell import wait
from testbed.vm.api import running
from testbed.vm.machine import DATA, Machine
from vm.kinds import drop_echoes
from vm.routers import MOVE_S, QUIET_S, Routers, configuration

pytestmark = [pytest.mark.e2e_vm, pytest.mark.timeout(1200)]
VLANS = range(101, 121)
SERVICES = [text for n in VLANS for text in (f"10.{n}.0.1/24/bond0.{n}", f"fd00:{n}::1/64/bond0.{n}")]
SPEC = {
    "interfaces": [f"bond0.{VLANS[0]}"],
    "keepaliveInterval": "1s",
    "deadInterval": "10s",
    "initDeadInterval": "60s",
    "preSharedSecret": {"value": "only-for-tests"},
    "groups": [{"name": "trunk", "primary": "r1", "secondaries": ["r2"], "services": SERVICES}],
}


def start(machine: Machine) -> None:
    """Create the bond and its VLANs, and configure the daemon."""
    commands = [f"link add bond0 address {machine.mac} type bond mode active-backup miimon 100"]
    commands += ["link set eth0 master bond0", "link set eth1 master bond0", "link set bond0 up"]
    for n in VLANS:
        commands.append(f"link add link bond0 name bond0.{n} up type vlan id {n}")
        commands += (
            f"address add {own} dev bond0.{n}"
            for own in (f"10.{n}.0.1{machine.number}/24", f"fd00:{n}::1{machine.number}/64")
        )
    machine.write(f"{DATA}/trunk", "\n".join(commands) + "\n")
    script = ["modprobe bonding max_bonds=0", *(drop_echoes(f"eth{card}", machine.mac) for card in (0, 1))]
    script += [f"ip -batch {DATA}/trunk", "until [ -S /run/vyos-cluster/control.sock ]; do sleep 1; done"]
    machine.exec("sh", "-ec", "\n".join(script), timeout_s=MOVE_S)
    manifest = {
        "apiVersion": "cluster.vyos.io/v1alpha1",
        "kind": "VyosCluster",
        "metadata": {"name": "trunk"},
        "spec": SPEC,
    }
    Routers.ask(machine, "configure", clusters=[configuration(json.dumps(manifest), machine.name)])


def test_all_vlans_fail_over() -> None:
    with running("r1", "r2", cards=(0, 0)) as site, ExitStack() as stack:
        r1, r2 = site.machines.values()
        targets = [(n, f"10.{n}.0.1" if n % 2 else f"fd00:{n}::1") for n in VLANS]
        clients = [stack.enter_context(site.client(0, address, vlan=n)) for n, address in targets]

        def await_owner(owner: Machine) -> None:
            def answers() -> bool:
                return all(client.macs(time.monotonic() - QUIET_S) == {owner.mac} for client in clients)

            wait(answers, MOVE_S, f"only {owner.name} to answer in all VLANs")

        start(r1)
        start(r2)
        await_owner(r1)
        r1.exec("ip", "link", "set", f"bond0.{VLANS[-1]}", "down")
        await_owner(r2)
        r1.exec("ip", "link", "set", f"bond0.{VLANS[-1]}", "up")
        r2.cable(plugged=False)
        await_owner(r1)
