"""The macvlans of one cluster, in a real kernel."""

from __future__ import annotations

import contextlib
import logging
import socket

import pytest

from testbed.netns import ip, run, veth
from vyos_agent.daemon.kernel.addresses.prepared_release import PreparedRelease
from vyos_agent.daemon.kernel.links.link_messages import DOWN_MAX
from vyos_agent.daemon.kernel.links.macvlans import Macvlans, sweep
from vyos_agent.daemon.kernel.rtnetlink import Kernel
from vyos_agent.guardian import process
from vyos_agent.guardian.plan import ReleasePlans
from vyos_api.agent.node_config import Macvlan

pytestmark = [pytest.mark.netns, pytest.mark.usefixtures("own_netns")]

ARP_SETTINGS = ("sysctl", "-n", "net.ipv4.conf.eth0.arp_ignore", "net.ipv4.conf.eth0.arp_announce")


@pytest.mark.parametrize(("up", "deleted_by_others"), [(1, 0), (DOWN_MAX + 1, 0), (1, 1)])
def test_removal_restores_the_settings_of_the_real_interface(
    up: int, deleted_by_others: int, caplog: pytest.LogCaptureFixture
) -> None:
    """The member owns the groups of `up` macvlans, and is a standby for one more."""
    wanted = [Macvlan("eth0", f"00:00:5e:00:01:{vrid:02x}") for vrid in range(1, up + 2)]
    macvlans, original = Macvlans("edge", PreparedRelease(ReleasePlans(), "edge")), run(*ARP_SETTINGS)
    with contextlib.closing(Kernel()) as kernel:
        macvlans.prepare(kernel, wanted, {})
        assert macvlans.set_up(kernel, sorted(macvlans.indexes)[:up]) == {}
        assert run(*ARP_SETTINGS).split() == ["1", "2"]

        macvlans.prepare(kernel, (), {})
        for macvlan in wanted[:deleted_by_others]:
            ip("link", "del", macvlan.name)
        macvlans.set_down_unless(kernel, (), ())
        macvlans.remove_unwanted(kernel)
        assert kernel.macvlans() == []
    assert run(*ARP_SETTINGS) == original
    assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == []


@pytest.mark.parametrize("noticed", [True, False])
@pytest.mark.parametrize("setting", ["rp_filter=1", "rp_filter=2", "arp_ignore=2", "arp_announce=1"])
def test_later_setting_of_the_administrator_outlasts_the_macvlans(setting: str, noticed: bool) -> None:
    run("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.eth0.rp_filter=0")
    wanted = [Macvlan("eth0", f"00:00:5e:00:01:0{vrid}") for vrid in (1, 2)]
    macvlans = Macvlans("edge", PreparedRelease(ReleasePlans(), "edge"))
    with contextlib.closing(Kernel()) as kernel:
        macvlans.prepare(kernel, wanted, {})
        run("sysctl", "-qw", f"net.ipv4.conf.eth0.{setting}")
        if noticed:
            macvlans.prepare(kernel, wanted, {})
        assert len(sweep(kernel, lambda name: False)) == 2, "as after a restart"
    name, value = setting.split("=")
    assert run("sysctl", "-n", f"net.ipv4.conf.eth0.{name}").strip() == value


def test_guardian_deletes_the_macvlans_of_many_lans_together() -> None:
    """Setting them down one after another would delay its leave frame by 13 ms for each. lan0 has two clusters."""
    for number in range(DOWN_MAX):
        veth(f"lan{number}", f"far{number}")
    wanted = [Macvlan(name, "00:00:5e:00:01:01") for name in ("eth0", *(f"lan{n}" for n in range(DOWN_MAX)))]
    plans, original = ReleasePlans(), run(*ARP_SETTINGS)
    release = PreparedRelease(plans, "edge")
    with contextlib.closing(Kernel()) as kernel:
        Macvlans("other", PreparedRelease(plans, "other")).prepare(kernel, [Macvlan("lan0", "00:00:5e:00:01:02")], {})
        Macvlans("edge", release).prepare(kernel, wanted, {})
        release.prepare([(int(socket.AF_INET), 694, (), (), b"")], kept=())
        requests, _, _ = plans.read(0)
        assert process.remove(requests)
        assert {link.details.lower for link in kernel.macvlans()} == {socket.if_nametoindex("lan0")}
    assert run(*ARP_SETTINGS) == original
    assert run("sysctl", "-n", "net.ipv4.conf.lan0.arp_ignore") == "1\n"
