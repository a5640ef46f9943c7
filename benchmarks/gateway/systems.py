"""The systems that the gateway benchmark compares. All use the intervals of the gateway's spec."""

from __future__ import annotations

import abc
import time
from pathlib import Path

import yaml

from benchmarks import cost, signals
from benchmarks.false_takeovers import Takeovers
from benchmarks.gateway import keepalived_conf
from testbed.lan.gateway import OUTSIDE, Gateway
from testbed.lan.routers import Router
from testbed.lan.waiting import wait
from vyos_agent.conntrack.entry import PASS_S
from vyos_agent.conntrack.schedule import CHECK_S

CONNTRACKD = """Sync {{
  Mode FTFW {{
    DisableExternalCache on
  }}
  UDP {{
    IPv4_address {own}
    IPv4_Destination_Address {other}
    Port 3780
    Interface eth0
    SndSocketBuffer 16777216
    RcvSocketBuffer 16777216
    Checksum on
  }}
}}
General {{
  HashSize 131072
  HashLimit 1048576
  LockFile {directory}/conntrackd.lock
  UNIX {{
    Path {directory}/conntrackd.sock
  }}
  NetlinkBufferSize 16777216
  NetlinkBufferSizeMaxGrowth 67108864
  Filter From Kernelspace {{
    Address Ignore {{
      IPv4_address {own}
      IPv4_address {other}
    }}
  }}
}}
"""
VMAC = "00:00:5e:00:01:33"
SCRIPTS = {"primary": "cfRB", "backup": "tn"}
"""The options with which conntrackd's example script primary-backup.sh calls it in each state, one after another."""


class System(abc.ABC):
    """A way to run the two routers."""

    start_s: int
    """The time from its start until the rest."""
    idle_s: int
    """For how long its CPU time with idle connections is measured."""
    copy_period_s: int | None = None
    """The time between two complete copies at rest; None: it makes none."""
    takeovers: Takeovers
    """`trials.running` sets this after the start."""

    def __init__(self, routers: Gateway) -> None:
        self.routers = routers

    def holds(self, router: Router) -> bool:
        return f"{OUTSIDE}/" in router.ip("address")

    def kill(self, router: Router, fault: str) -> None:
        """Kill the process that sends a router's heartbeats, its parent, or both."""
        child, parent = self.heartbeat_processes(router)
        signals.kill(signals.victims(fault, parent, [child]))

    def dead_ms(self) -> float:
        """Return for how long the standby waits after the last heartbeat."""
        return float(self.routers.spec["deadInterval"])

    @abc.abstractmethod
    def start(self) -> None:
        """Start both routers, and wait until the first one forwards."""

    @abc.abstractmethod
    def begin_move(self, router: Router) -> None:
        """Request a planned move."""

    @abc.abstractmethod
    def move_to(self, router: Router) -> None:
        """Make a planned move, and wait for its end."""

    @abc.abstractmethod
    def await_standby(self) -> None:
        """Wait until the standby would take over as fast as it can."""

    @abc.abstractmethod
    def heartbeat_processes(self, router: Router) -> list[int]:
        """Return the process that sends a router's heartbeats, and its parent."""

    @abc.abstractmethod
    def files(self) -> dict[str, str]:
        """Return the text of the first router's configuration files, by name."""

    @abc.abstractmethod
    def copier(self, router: Router) -> int:
        """Return the process that copies the connections."""


class Ours(System):
    start_s = cost.OUR_START_S
    idle_s = CHECK_S
    copy_period_s = PASS_S

    def start(self) -> None:
        self.routers.spec["groups"][0]["connectionSync"] = {}
        self.routers.start_all()
        self.routers.await_copies()

    def begin_move(self, router: Router) -> None:
        assert (router.ask("force", to="Active") or {}).get("ok")

    def move_to(self, router: Router) -> None:
        self.routers.move_to(router)

    def await_standby(self) -> None:
        self.routers.await_copies()
        if "fastTakeover" in self.routers.spec:
            time.sleep(2.5)  # a new sync process lists its table several times, which disarms the fast takeover
            self.routers.await_armed()

    def heartbeat_processes(self, router: Router) -> list[int]:
        assert router.process is not None
        return [router.daemon, router.process.pid]

    def kill(self, router: Router, fault: str) -> None:
        super().kill(router, fault)
        assert router.process is not None
        router.process.wait()  # the guardian ends with its child
        router.process = None

    def files(self) -> dict[str, str]:
        manifest = yaml.safe_load((self.routers.routers[0].directory / "cluster.yaml").read_text())
        return {"cluster.yaml": yaml.safe_dump(manifest, sort_keys=False, default_flow_style=None)}

    def copier(self, router: Router) -> int:
        return router.sync_process


class Keepalived(System):
    """With conntrackd writing straight into the standby's kernel. With its default cache, connections get lost."""

    start_s = cost.OTHERS_START_S
    idle_s = 20
    has_virtual_mac = False

    def dead_ms(self) -> float:
        skew = (256 - keepalived_conf.PRIORITY) / 256  # in advertisement intervals: RFC 9568, section 6.1
        return super().dead_ms() + skew * float(self.routers.spec["keepaliveInterval"])

    def start(self) -> None:
        routers = self.routers
        for router, other in zip(routers.routers, reversed(routers.routers), strict=True):
            own, peer = (routers.own_address(end).partition("/")[0] for end in (router, other))
            path = router.directory / "conntrackd.conf"
            path.write_text(CONNTRACKD.format(own=own, other=peer, directory=router.directory))
            for state, options in SCRIPTS.items():
                (router.directory / state).write_text(
                    "#!/bin/sh\n" + "".join(f"conntrackd -C {path} -{o}\n" for o in options)
                )
                (router.directory / state).chmod(0o700)
            routers.run(router, "conntrackd", "-C", str(path))
            wait((router.directory / "conntrackd.sock").exists, "conntrackd")
        self.begin_move(routers.routers[0])
        for router in routers.routers:
            path = router.directory / "keepalived.conf"
            path.write_text(keepalived_conf.text(routers.spec, router.directory, has_virtual_mac=self.has_virtual_mac))
            routers.run(router, *keepalived_conf.command(router.directory))
            wait((router.directory / "vrrp_pid").exists, "keepalived's VRRP process")
        self._await(routers.routers[0])

    def begin_move(self, router: Router) -> None:
        for member in self.routers.routers:
            (member.directory / "preferred").write_text("1" if member is router else "0")

    def move_to(self, router: Router) -> None:
        self.begin_move(router)
        self._await(router)

    def await_standby(self) -> None:
        self._await(self.routers.routers[0])

    def heartbeat_processes(self, router: Router) -> list[int]:
        return [int((router.directory / name).read_text()) for name in ("vrrp_pid", "pid")]

    def files(self) -> dict[str, str]:
        directory = self.routers.routers[0].directory
        names = ("keepalived.conf", "conntrackd.conf", *SCRIPTS)
        return {name: (directory / name).read_text().replace(f"{directory}/", "") for name in names}

    def copier(self, router: Router) -> int:
        return min(pid for pid in router.pids() if Path(f"/proc/{pid}/comm").read_text() == "conntrackd\n")

    def _await(self, owner: Router) -> None:
        wait(
            lambda: all(self.holds(r) == (r is owner) for r in self.routers.routers) and self.routers.traffic.passes(),
            "keepalived",
        )


class OursWithVirtualMac(Ours):
    def start(self) -> None:
        self.routers.spec["groups"][0]["virtualMAC"] = {"vrid": 51}
        self.routers.pin_neighbors(VMAC)
        super().start()


class KeepalivedWithVirtualMac(Keepalived):
    has_virtual_mac = True

    def start(self) -> None:
        # It also advertises on the uplink, where the firewall would drop VRRP, and apply SNAT to it.
        self.routers.load_firewall(
            "add rule inet gateway allow_input ip protocol vrrp accept",
            "insert rule inet gateway postrouting ip protocol vrrp accept",
        )
        self.routers.pin_neighbors(VMAC)
        super().start()


WITH_VIRTUAL_MAC: dict[str, type[System]] = {
    "vyoscluster-vmac": OursWithVirtualMac,
    "keepalived-vmac": KeepalivedWithVirtualMac,
}
SYSTEMS: dict[str, type[System]] = {"vyoscluster": Ours, "keepalived-best": Keepalived}
