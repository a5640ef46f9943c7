"""Writes keepalived's configuration for the addresses, the heartbeat links and the intervals of one of our specs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from testbed.keepalived import PRIORITIES, block, global_defs
from testbed.lan.gateway import INSIDE, OUTSIDE
from testbed.programs.keepalived import pid_options

PRIORITY = PRIORITIES["r2"]
"""The file `preferred` adds 1 on one router."""


def text(spec: Mapping[str, Any], directory: Path, *, has_virtual_mac: bool) -> str:
    """Return the configuration of the router whose files are in `directory`."""
    # The first two services are INSIDE and OUTSIDE. The others may be IPv6, which an IPv4 advertisement cannot list.
    more = [" dev ".join(service.rsplit("/", 1)) for service in spec["groups"][0]["services"][2:]]
    inside = f"{INSIDE}/32 dev eth0"
    outside = f"{OUTSIDE}/32 dev eth1"
    if has_virtual_mac:
        instances = {link: _with_virtual_mac(spec, link, [inside, outside, *more]) for link in ("eth0", "eth1")}
    elif "eth2" in spec["interfaces"]:
        instances = {
            "eth0": _instance(spec, "eth0", [inside], more),
            "eth2": [*_instance(spec, "eth2", [outside], []), "dont_track_primary"],
        }
    else:
        instances = {"eth0": _instance(spec, "eth0", [inside, outside], more)}

    lines = global_defs("script_user root")
    lines += block("track_file preferred", [f"file {directory}/preferred", "weight 1"])
    shared = block("track_file", ["preferred"])
    shared += [f"notify_master {directory}/primary", f"notify_backup {directory}/backup"]
    if len(instances) > 1:
        group = block("group", [*instances])
        lines += block("vrrp_sync_group gateway", [*group, "sync_group_tracking_weight", *shared])
    else:
        instances["eth0"] += shared
    for link, instance in instances.items():
        lines += block(f"vrrp_instance {link}", instance)
    return "\n".join(lines) + "\n"


def many_instances(spec: Mapping[str, Any], directory: Path, addresses: Sequence[str], priority: int) -> str:
    """Return a configuration with an instance for each address. A 1 in the file `standby` gives them all up.

    With the weight 0, the master resigns, and the backup takes over at once. If the file only lowered the priority, the
    backup would wait for a dead interval.
    """
    lines = global_defs("script_user root")
    lines += block("track_file standby", [f"file {directory}/standby", "weight 0"])
    for vrid, address in enumerate(addresses, 1):
        instance = _instance(spec, "eth0", [f"{address}/32"], [], vrid, priority)
        lines += block(f"vrrp_instance c{vrid}", [*instance, *block("track_file", ["standby"])])
    return "\n".join(lines) + "\n"


def command(directory: Path) -> list[str]:
    """Return the command that runs keepalived with the file keepalived.conf in `directory`."""
    files = [f"--use-file={directory}/keepalived.conf", *pid_options(directory)]
    # A restarted child would remove the addresses before the backup takes over, which stalls connections.
    return ["keepalived", "--dont-fork", "--dont-respawn", "--vrrp", "--no-syslog", *files]


def _with_virtual_mac(spec: Mapping[str, Any], link: str, addresses: Sequence[str]) -> list[str]:
    """Return an instance with those addresses that belong to the link. Without `dev`, they are on its macvlan."""
    suffix = f" dev {link}"
    advertised, *excluded = (address.removesuffix(suffix) for address in addresses if address.endswith(suffix))
    return [*_instance(spec, link, [advertised], excluded), f"use_vmac {link}v51"]


def _instance(
    spec: Mapping[str, Any],
    link: str,
    advertised: Sequence[str],
    excluded: Sequence[str],
    vrid: int = 51,
    priority: int = PRIORITY,
) -> list[str]:
    return [
        f"interface {link}",
        f"virtual_router_id {vrid}",
        f"priority {priority}",
        f"advert_int {spec['keepaliveInterval'] / 1000:g}",
        f"down_timer_adverts {spec['deadInterval'] // spec['keepaliveInterval']}",
        *block("virtual_ipaddress", advertised),
        *block("virtual_ipaddress_excluded", excluded),
    ]
