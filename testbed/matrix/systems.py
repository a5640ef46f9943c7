"""The configurations that the matrix tries. Each prepares the routers, starts them, and says what they report."""

from __future__ import annotations

import functools
import string
from pathlib import Path

import msgspec

from testbed import keepalived
from testbed.lan.gateway import INSIDE, OUTSIDE, SERVER, Gateway
from testbed.lan.mistakes import FAR, prepare_hosts
from testbed.lan.routers import Router
from testbed.matrix import status
from testbed.matrix.faults import PAIR, Fault
from testbed.programs.keepalived import PID_FILES, pid_options
from vyos_agent.daemon.config import standalone_config
from vyos_api.agent.control_protocol import Report
from vyos_cluster.lab import wiring

KEEPALIVED_TEMPLATE = Path(__file__).with_name("keepalived.conf.template")
KEEPALIVED_GLOBALS = ("script_user root", "enable_script_security", "vrrp_garp_master_refresh 60")
"""The last one corrects the neighbors' ARP entries after there were two masters."""
IDLE_HOST = "192.168.0.52"
"""A host of the LAN that is always on. It is none of the clients whose losses are counted."""


class Recommended:
    """examples/gateway.yaml, with its firewall."""

    title = "the gateway"
    members: tuple[str, ...] = PAIR
    shared, destination, target = INSIDE, FAR, "198.51.100.9"
    """The clients' gateway, what they ping, and what the check pings."""
    limit_s = 15
    keeps_connections = is_ours = True

    def __init__(self, routers: Gateway) -> None:
        self.routers, self.group = routers, routers.spec["groups"][0]

    @staticmethod
    def has_part(fault: Fault) -> bool:
        """Return whether this system uses what the fault breaks."""
        return True

    def prepare(self) -> None:
        self.group["routes"] = [{"to": "0.0.0.0/0", "via": SERVER}]
        self.group["connectionSync"] = {}
        self.group["checks"] = [
            {"name": "uplink", "link": {"interface": "eth1"}},
            {"name": "internet", "forwarding": {"addresses": [self.target]}},
        ]
        prepare_hosts(self.routers, (self.destination, self.target))
        for router in self.routers.routers:
            router.exec("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=1")

    def start(self, router: Router) -> None:
        self.routers.start(router)

    def reports(self, running: list[Router]) -> set[str]:
        """Return what is not green."""
        reports = []
        for router in running:
            reply = router.ask("report")
            assert reply is not None, f"{router.name} does not reply"
            reports.append(msgspec.convert(reply["report"], Report))
        return self._status.problems(reports)

    @functools.cached_property
    def _status(self) -> status.Collector:
        return status.Collector(standalone_config.load(self.routers.routers[0].directory / "cluster.yaml", "r1").config)


class Plain(Recommended):
    """One link and one address, which the clients ping."""

    title = "a floating IP on one link"
    destination = INSIDE
    keeps_connections = False

    @staticmethod
    def has_part(fault: Fault) -> bool:
        return fault.part.endswith("lan") or (fault.part in PAIR and fault.kind != "no-forward")

    def prepare(self) -> None:
        self.routers.spec["interfaces"] = ["eth0"]
        self.group["services"] = [f"{INSIDE}/24/eth0"]


class Ipv6(Recommended):
    """The gateway without shared IPv4 addresses."""

    title = "only IPv6"
    shared, destination, target = "fd00::1", "2001:db8:9::1", "2001:db8:9::9"

    def prepare(self) -> None:
        super().prepare()
        self.routers.spec["mcastGroup"] = "ff02::4:2"
        self.group["services"] = [f"{self.shared}/64/eth0", "fd01::1/64/eth1"]
        self.group["routes"] = [{"to": "::/0", "via": "fd01::14"}]
        self.routers.server.ip("route", "add", "fd00::/64", "via", "fd01::1")


class VirtualMac(Recommended):
    title = "a virtual MAC"

    def prepare(self) -> None:
        super().prepare()
        self.group["virtualMAC"] = {"vrid": 51}


class Fast(Recommended):
    title = "fast takeover"

    def prepare(self) -> None:
        super().prepare()
        self.routers.spec["fastTakeover"] = {"timeout": "300ms"}


class Three(Recommended):
    """Three members. A switch takes the place of the direct cable."""

    title = "three routers"
    members = (*PAIR, "r3")


class SecondLan(Recommended):
    """The clients' LAN has neither heartbeats nor a check. Both are on another LAN, eth3."""

    title = "clients on a LAN without heartbeats"

    def prepare(self) -> None:
        super().prepare()
        switch = self.routers.lan.place
        wiring.add_bridge(switch, "br3")
        for router in self.routers.routers:
            own = self.routers.own_address(router, 3)
            wiring.connect(router.place, "eth3", own, switch=switch, bridge="br3", port=f"p3-{router.name}")
        self.routers.links = range(4)
        self.routers.spec["interfaces"] = ["eth3", "eth2"]
        self.group["services"].insert(0, "192.168.3.1/24/eth3")


class Keepalived(Recommended):
    """The best configuration that we know for these faults. It runs without conntrackd."""

    keeps_connections = is_ours = False

    def prepare(self) -> None:
        super().prepare()
        for router in self.routers.routers:
            own = self.routers.own_address(router, 1)
            setup = router.directory / "setup.sh"
            setup.write_text(
                "# The backup needs an address of its own to ping the internet.\n"
                f"ip address add {own} dev eth1\n"
                f"ip route replace default via {SERVER} metric 1000\n"
                f"nft insert rule inet gateway postrouting ip saddr {own.partition('/')[0]} accept\n"
                "# One lost ARP request must not fail the check of the LAN.\n"
                "sysctl -qw net.ipv4.neigh.eth0.retrans_time_ms=100\n"
            )
            router.exec("sh", "-e", str(setup))
            configuration = string.Template(KEEPALIVED_TEMPLATE.read_text()).substitute(
                global_defs="\n".join(keepalived.global_defs(*KEEPALIVED_GLOBALS)),
                priority=keepalived.PRIORITIES[router.name],
                inside=INSIDE,
                outside=OUTSIDE,
                target=self.target,
                host=IDLE_HOST,
            )
            (router.directory / "keepalived.conf").write_text(configuration)

    def start(self, router: Router) -> None:
        files = [f"--use-file={router.directory}/keepalived.conf", *pid_options(router.directory)]
        for name in PID_FILES:
            (router.directory / name).unlink(missing_ok=True)  # a killed keepalived leaves it behind
        self.routers.run(router, "keepalived", "--dont-fork", "--vrrp", "--no-syslog", "--log-console", *files)

    def reports(self, running: list[Router]) -> set[str]:
        return set()


SYSTEMS: dict[str, type[Recommended]] = {
    "gateway": Recommended,
    "plain": Plain,
    "ipv6": Ipv6,
    "virtual-mac": VirtualMac,
    "fast": Fast,
    "three": Three,
    "second-lan": SecondLan,
    "keepalived": Keepalived,
}
