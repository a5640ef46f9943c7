"""Two routers with systemd on the networks of examples/gateway.yaml, and a machine that is both provider and client."""

import json
import math
import time
from pathlib import Path
from typing import Any

import yaml

from testbed.shell import progress, wait
from testbed.vm.api import Site
from testbed.vm.machine import Machine
from vm import traffic
from vm.kinds import drop_echoes
from vm.routers import MOVE_S, Routers

INTERNET = "198.51.100.1"
_POLL_S = 2.0
_REPORTED_S = 30
"""A daemon reports a problem of a gateway within this time (docs/health-checks.md)."""
_ROUTER = """
ip address add 192.168.0.1{number}/24 dev eth0
ip route add default via 192.168.0.254 metric 1000
echo 1 >/proc/sys/net/ipv4/ip_forward
"""
_OUTSIDE = f"""
ip address add {INTERNET} dev lo
ip netns add client
ip link set eth0 netns client
ip -n client link set eth0 up
ip -n client address add 192.168.0.9/24 dev eth0
ip -n client route add default via 192.168.0.254
"""


def shell(machine: Machine, script: str) -> str:
    """Run shell commands, and return their output. Raises TestbedError if one fails."""
    return machine.exec("sh", "-euc", script)


class Gateway:
    """`owner`, `standby`, and `outside`, which has the provider on eth1 and the client in a namespace."""

    def __init__(self, site: Site) -> None:
        self.owner, self.standby, self.outside = site.machines.values()
        self.routers = (self.owner, self.standby)
        for machine in site.machines.values():
            for card in ("eth0", "eth1"):
                shell(machine, f"{drop_echoes(card, machine.mac)}; ip link set {card} up")
            shell(machine, _OUTSIDE if machine is self.outside else _ROUTER.format(number=machine.number))

    def start(self, manifest: Path, server: str, **group: object) -> None:
        """Start traffic to a server's address, and the daemons. `group` replaces fields of the manifest's group."""
        self.outside.write("/traffic.py", Path(traffic.__file__).read_text())
        shell(self.outside, f"systemd-run python3 /traffic.py server {server}")
        shell(self.outside, f"systemd-run nsenter --net=/run/netns/client python3 /traffic.py client {server}")
        cluster = yaml.safe_load(manifest.read_text())
        cluster["spec"]["groups"][0] |= group
        cluster["spec"] |= {
            # The guests are slow. The frames of a handover on two links would take all of their processor time.
            "interfaces": ["eth0"],
            "keepaliveInterval": "1s",
            "deadInterval": "10s",
            "preSharedSecret": {"value": "only-for-tests"},
            "ignoredChains": ["eth*"],  # those of drop_echoes
        }
        for router in self.routers:
            router.exec("nft", "-f", "-", stdin=manifest.with_name("gateway.nft").read_text())
            router.write("/etc/cluster.yaml", yaml.safe_dump(cluster))
            router.exec("systemctl", "start", "--no-block", "heartbeat")
        for router in self.routers:
            router.exec("systemctl", "start", "heartbeat")  # waits until it is ready
        # The secondary waits one keepalive interval for the primary's first claim. A starting guest may need longer.
        if wait(lambda: self.group(self.owner).get("owner"), MOVE_S, "an owner", _POLL_S) != self.owner.name:
            self.owner, self.standby = self.standby, self.owner
        self._wait_roles()

    def group(self, router: Machine) -> dict[str, Any]:
        """Return a router's report about the group."""
        return dict(self._report(router)["groups"][0])

    def connect(self, count: int) -> traffic.Result:
        """Open more connections. Assert that they, all earlier ones and the UDP flow work."""
        reply = self.outside.exec("socat", "-t150", "-", f"UNIX-CONNECT:{traffic.SOCKET}", stdin=f"{count}\n")
        result = traffic.Result(*json.loads(reply))
        assert result.alive == result.opened
        assert math.isfinite(result.stall_s), "the UDP flow does not work"
        return result

    def move(self) -> None:
        """Hand the group over, and assert that all connections survive."""
        Routers.ask(self.owner, "force", to="Standby")
        self.owner, self.standby = self.standby, self.owner
        self._wait_roles()
        self._assert_survival("planned move")

    def power_off(self) -> None:
        """Cut the owner's power, and assert that all connections survive."""
        self.owner.power_off()
        self.owner, self.standby = self.standby, self.owner
        self._wait_owner()
        self._assert_survival("power-off")

    def assert_no_problems(self) -> None:
        """Watch both routers for as long as they may need to report a problem."""
        end_s = time.monotonic() + _REPORTED_S
        while time.monotonic() < end_s:
            for router in self.routers:
                assert self._report(router)["deviations"] == [], router.name
            time.sleep(_POLL_S)
        (cluster,) = Routers.ask(self.standby, "status")["clusters"]
        assert cluster["groups"][0]["ownerForwarding"] == {"internet": True}

    def _report(self, router: Machine) -> dict[str, Any]:
        return dict(Routers.ask(router, "report")["report"]["clusters"][0])

    def _wait_owner(self) -> None:
        wait(lambda: self.group(self.owner)["services"], MOVE_S, f"{self.owner.name} to run the service", _POLL_S)

    def _wait_roles(self) -> None:
        self._wait_owner()
        wait(lambda: self.group(self.standby).get("inSync"), MOVE_S, f"{self.standby.name} to be in sync", _POLL_S)

    def _assert_survival(self, event: str) -> None:
        result = self.connect(0)
        event += f" ({self.group(self.owner)['reason']})"  # PeerLeft: the guardian ended a handover of a slow guest
        progress(f"{event}: {result.alive} of {result.opened} connections survive; stall {result.stall_s:.1f} s")
