"""keepalived with conntrackd, and the cluster that `vyos-cluster convert` makes of it, when the owner loses power.

The same number of connections must survive. With `-s`, both numbers are printed.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from benchmarks.gateway.systems import CONNTRACKD
from daemon.support.keepalived_conf import GLOBAL, block, instance
from testbed.lan.gateway import INSIDE, OUTSIDE, Gateway, gateway
from testbed.lan.routers import START_S, Router
from testbed.lan.waiting import wait
from testbed.programs import packages
from testbed.programs.keepalived import pid_options
from vyos_cluster.__main__ import app

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long, pytest.mark.host_programs, pytest.mark.timeout(300)]

COUNT = 200
NOTIFY = 'notify_master "/usr/sbin/conntrackd -C ${DIRECTORY}/conntrackd.conf -R"'
BOTH = block("group", "V1", "V2")
LAN, WAN = instance(address=f"{INSIDE}/24"), instance(vrid=2, link=1, address=f"{OUTSIDE}/24")
VYOS = f"""set high-availability vrrp group V1 interface eth0
set high-availability vrrp group V1 address {INSIDE}/24
set high-availability vrrp group V1 priority PRIORITY
set high-availability vrrp group V2 interface eth1
set high-availability vrrp group V2 address {OUTSIDE}/24
set high-availability vrrp group V2 priority PRIORITY
set high-availability vrrp sync-group G member V1
set service conntrack-sync failover-mechanism vrrp sync-group G
set service conntrack-sync interface eth0
"""


@dataclasses.dataclass(frozen=True)
class Site:
    keepalived: str
    nat: bool = False
    vyos: str = ""
    """The same configuration for VyOS. If there is one, it is converted instead."""
    survivors: int = COUNT


SITES = {
    "no sync": Site(block("vrrp_sync_group G", BOTH) + LAN + WAN, survivors=0),
    "host addresses": Site(block("vrrp_sync_group G", BOTH, NOTIFY) + (LAN + WAN).replace("/24", "")),
    "NAT in another group": Site(instance(NOTIFY, address=f"{INSIDE}/24") + WAN, nat=True, vyos=VYOS),
    "controlled by a group of the standby": Site(
        block("vrrp_sync_group G", BOTH)
        + (LAN.replace("/24", "") + WAN)
        + instance(NOTIFY, vrid=3, address="10.3.0.1/24", priorities="@r1 priority 90")
    ),
}


def keepalived_conf(site: Site, router: Router) -> str:
    return f"$DIRECTORY={router.directory}\n{GLOBAL}{site.keepalived}"


def start_original(site: Site, routers: Gateway) -> None:
    for router, other in zip(routers.routers, reversed(routers.routers), strict=True):
        if NOTIFY in site.keepalived:
            own, peer = (routers.own_address(end).partition("/")[0] for end in (router, other))
            path = router.directory / "conntrackd.conf"
            path.write_text(CONNTRACKD.format(own=own, other=peer, directory=router.directory))
            routers.run(router, "conntrackd", "-C", str(path))
            wait((router.directory / "conntrackd.sock").exists, "conntrackd")
        (router.directory / "use-file").write_text(keepalived_conf(site, router))
        files = [f"--use-file={router.directory}/use-file", *pid_options(router.directory)]
        routers.run(router, "keepalived", "--dont-fork", "--vrrp", "--no-syslog", f"--config-id={router.name}", *files)


def start_converted(site: Site, routers: Gateway) -> None:
    for router, priority in zip(routers.routers, ("150", "100"), strict=True):
        text = site.vyos.replace("PRIORITY", priority) or keepalived_conf(site, router)
        (router.directory / "source").write_text(text)
    done = CliRunner().invoke(app, ["convert", *(f"{r.name}={r.directory}/source" for r in routers.routers)])
    assert done.exit_code == 0, done.output
    routers.spec = yaml.safe_load(done.stdout)["spec"] | {"preSharedSecret": routers.spec["preSharedSecret"]}
    for router in routers.routers:
        routers.start(router)
    primaries = {group["name"]: routers.lan[group["primary"]] for group in routers.spec["groups"]}
    wait(lambda: all(router.state(name) == "Owner" for name, router in primaries.items()), "the primaries", START_S)


def survivors(site: Site, start: Callable[[Site, Gateway], None], directory: Path) -> int:
    def has_addresses(router: Router) -> bool:
        return all(f"{address}/" in router.ip("address") for address in (INSIDE, OUTSIDE))

    with gateway(directory) as routers:
        owner, standby = routers.routers
        routers.load_firewall(*([] if site.nat else ["flush chain inet gateway postrouting"]))
        start(site, routers)
        wait(lambda: has_addresses(owner) and routers.traffic.passes(), "the first owner", START_S)
        connections = routers.connect(COUNT)
        listing = ("conntrack", "-L", "-p", "tcp", "--dport", "7000", "--state", "ESTABLISHED")
        wait(lambda: len(standby.exec(*listing).splitlines()) == site.survivors, "the copies", START_S)
        routers.power_off(owner)
        wait(lambda: has_addresses(standby), "the takeover", START_S)
        return connections.check().survived


@pytest.mark.parametrize("name", SITES)
def test_as_many_connections_survive(name: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    packages.require(["keepalived", "conntrackd", "conntrack"])
    site = SITES[name]
    theirs, ours = (survivors(site, s, tmp_path_factory.mktemp("site")) for s in (start_original, start_converted))
    print(f"\n{name}: of {COUNT} connections, {theirs} survive with keepalived, and {ours} here")
    assert theirs == ours == site.survivors
