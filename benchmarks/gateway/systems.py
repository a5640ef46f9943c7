"""The systems that the gateway benchmark compares. All use the intervals of the gateway's spec."""

from __future__ import annotations

import abc
import contextlib
import os
import signal
import time
from pathlib import Path

from testbed import netns
from testbed.lan import disturbances
from testbed.lan.gateway import INSIDE, OUTSIDE, Gateway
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
KEEPALIVED = """global_defs {{
  vrrp_version 3
  vrrp_higher_prio_send_advert true
  script_user root
}}
vrrp_instance gateway {{
  interface eth0
  virtual_router_id 51
  priority {priority}
  advert_int {interval_s:g}
  down_timer_adverts {adverts}
  virtual_ipaddress {{
    {inside}/32 dev eth0
    {outside}/32 dev eth1
  }}
  virtual_ipaddress_excluded {{
{more}
  }}
  notify_master {directory}/primary
  notify_backup {directory}/backup
}}
"""
VMAC = "00:00:5e:00:01:33"
KEEPALIVED_VMAC = """global_defs {{
  vrrp_version 3
  vrrp_higher_prio_send_advert true
}}
vrrp_sync_group gateway {{
  group {{
    lan
    wan
  }}
}}
""" + "".join(
    f"""vrrp_instance {name} {{{{
  interface {link}
  virtual_router_id 51
  use_vmac {link}v51
  priority {{priority}}
  advert_int {{interval_s:g}}
  down_timer_adverts {{adverts}}
  virtual_ipaddress {{{{
    {{{address}}}/32
  }}}}
}}}}
"""
    for name, link, address in (("lan", "eth0", "inside"), ("wan", "eth1", "outside"))
)
SCRIPTS = {"primary": "cfRB", "backup": "tn"}
"""The options with which conntrackd's example script primary-backup.sh calls it in each state, one after another."""


class System(abc.ABC):
    """A way to run the two routers."""

    idle_s: int
    """For how long its CPU time with idle connections is measured."""
    copy_period_s: int | None = None
    """The time between two complete copies at rest; None: it makes none."""

    def __init__(self, routers: Gateway) -> None:
        self.routers = routers

    def holds(self, router: Router) -> bool:
        return f"{OUTSIDE}/" in router.ip("address")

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
    def bring_back(self, router: Router) -> None:
        """Let a router take part again after `disturbances.cut`."""

    @abc.abstractmethod
    def heartbeat_processes(self, router: Router) -> list[int]:
        """Return the process that sends a router's heartbeats, and its parent."""

    @abc.abstractmethod
    def kill(self, router: Router) -> None:
        """Kill the process that sends a router's heartbeats."""

    @abc.abstractmethod
    def copier(self, router: Router) -> int:
        """Return the process that copies the connections."""


class Ours(System):
    idle_s, copy_period_s = CHECK_S, PASS_S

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
            self.routers.await_armed()

    def bring_back(self, router: Router) -> None:
        self.routers.power_off(router)  # if the same daemon came back, the takeover would count as false
        disturbances.reconnect(self.routers)
        for link in self.routers.links:
            self.routers.port(router, "forwarding", link)
        self.routers.start(router)
        self.routers.settle()
        time.sleep(2.5)  # a new sync process lists its table several times, which disarms the fast takeover

    def heartbeat_processes(self, router: Router) -> list[int]:
        assert router.process is not None
        return [router.daemon, router.process.pid]

    def kill(self, router: Router) -> None:
        router.kill_daemon()

    def copier(self, router: Router) -> int:
        return router.sync_process


class Keepalived(System):
    """With conntrackd writing straight into the standby's kernel. With its default cache, connections get lost."""

    idle_s, configuration = 20, KEEPALIVED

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
        self._prefer(routers.routers[0])
        for router in routers.routers:
            files = (f"--{option}={router.directory}/{option}" for option in ("use-file", "pid", "vrrp_pid"))
            routers.run(router, "keepalived", "--dont-fork", "--dont-respawn", "--vrrp", "--no-syslog", *files)
            wait((router.directory / "vrrp_pid").exists, "keepalived's VRRP process")
        self._await(routers.routers[0])
        # vrrp_rt_priority would also set RLIMIT_RTTIME to 10 ms, and the kernel would kill keepalived in a slow reload.
        for router in routers.routers:
            vrrp, _ = self.heartbeat_processes(router)
            with contextlib.suppress(PermissionError):  # our daemon then has no real-time priority either
                os.sched_setscheduler(vrrp, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(2))

    def begin_move(self, router: Router) -> None:
        self._prefer(router)
        for member in self.routers.routers:
            os.kill(int((member.directory / "pid").read_text()), signal.SIGHUP)

    def move_to(self, router: Router) -> None:
        self.begin_move(router)
        self._await(router)

    def await_standby(self) -> None:
        self._await(self.routers.routers[0])

    def bring_back(self, router: Router) -> None:
        disturbances.reconnect(self.routers)

    def heartbeat_processes(self, router: Router) -> list[int]:
        return [int((router.directory / name).read_text()) for name in ("vrrp_pid", "pid")]

    def kill(self, router: Router) -> None:
        os.kill(int((router.directory / "vrrp_pid").read_text()), signal.SIGKILL)

    def copier(self, router: Router) -> int:
        pids = map(int, netns.ip("netns", "pids", router.place).split())
        return min(pid for pid in pids if Path(f"/proc/{pid}/comm").read_text() == "conntrackd\n")

    def _prefer(self, preferred: Router) -> None:
        keepalive_ms, dead_ms = self.routers.spec["keepaliveInterval"], self.routers.spec["deadInterval"]
        services = self.routers.spec["groups"][0]["services"]
        for router in self.routers.routers:
            priority = 254 if router is preferred else 253  # the highest ones have the shortest skew time
            text = self.configuration.format(
                priority=priority,
                interval_s=keepalive_ms / 1000,
                adverts=dead_ms // keepalive_ms,
                inside=INSIDE,
                outside=OUTSIDE,
                directory=router.directory,
                more="\n".join(" dev ".join(text.rsplit("/", 1)) for text in services[2:]),
            )
            (router.directory / "use-file").write_text(text)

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
    configuration = KEEPALIVED_VMAC

    def start(self) -> None:
        self.routers.pin_neighbors(VMAC)
        super().start()


WITH_VIRTUAL_MAC: dict[str, type[System]] = {
    "vyoscluster-vmac": OursWithVirtualMac,
    "keepalived-vmac": KeepalivedWithVirtualMac,
}
SYSTEMS: dict[str, type[System]] = {"vyoscluster": Ours, "keepalived-best": Keepalived}
