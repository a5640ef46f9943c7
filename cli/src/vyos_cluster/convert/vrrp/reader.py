"""Options and values that VyOS and keepalived have in common. `vyos` and `keepalived` add what differs."""

from __future__ import annotations

import dataclasses
import ipaddress
import re
from collections.abc import Mapping, Sequence

from vyos_api.agent.node_config import is_link_local
from vyos_api.models.virtual_mac import VirtualMac
from vyos_cluster.convert.vrrp import reasons
from vyos_cluster.convert.vrrp.model import (
    OWNER_PRIORITY,
    ConversionReport,
    Instance,
    InstanceMac,
    Interface,
    Ip,
    Router,
    Setting,
    SyncGroup,
    VirtualAddress,
)
from vyos_cluster.convert.vyos.words import Word
from vyos_cluster.output.diagnostics import InvalidInput, Place, Rank

# The limits of keepalived's options. VyOS has stricter limits.
ADVERT_LEAST_MS = 10
ADVERT_MOST_S = 255
PREEMPT_DELAY_MOST_S = 1_000
DAY_S = 86_400
COUNT_MOST = 1_000_000

INSTANCES_MOST = 1_024
"""The maximum number of instances of a router, and also that of its sync groups. An interface can have 255."""


def without_prefix(address: Word) -> Word:
    """Remove the prefix length from the address of a sender or a peer. keepalived ignores it."""
    ip, _, _ = address.text.partition("/")
    return dataclasses.replace(address, text=ip)


class Reader:
    """Adds options to a router. `words` is the name of an option and its values. Invalid values are only reported."""

    explanations: Mapping[str, str]
    """Why options are not converted, by name."""
    ranks: Mapping[str, Rank]
    """The ranks of those options that affect who owns a group."""

    def __init__(self, router: Router, report: ConversionReport) -> None:
        self.router = router
        self.report = report

    def not_converted(self, option: Word) -> None:
        """Report an option that a VyosCluster does not have."""
        explanation = self.explanations.get(option.text, reasons.NO_OPTION)
        self.report.add_note(option.at, f"{option.text}: {explanation}", self.ranks.get(option.text, Rank.DETAIL))

    def add_instance(self, name: Word) -> Instance:
        """Add an instance with the defaults. Raises InvalidInput if there are too many."""
        if len(self.router.instances) >= INSTANCES_MOST:
            raise InvalidInput((name.at, f"a router can have at most {INSTANCES_MOST} instances"))
        return self.router.instances.setdefault(name.text, Instance.named(name))

    def add_sync_group(self, name: Word) -> SyncGroup:
        """Return the sync group of this name, adding it if it is new. Raises InvalidInput if there are too many."""
        group = self.router.sync_groups.setdefault(name.text, SyncGroup(name))
        if len(self.router.sync_groups) > INSTANCES_MOST:
            raise InvalidInput((name.at, f"a router can have at most {INSTANCES_MOST} sync groups"))
        return group

    def instance_option(self, instance: Instance, words: Sequence[Word]) -> bool:
        """Read an instance option that both VyOS and keepalived have. Returns False for any other option."""
        match words[0].text:
            case "interface":
                instance.interface = self.value(words)
            case "priority":
                instance.priority = self.integer(words, 1, 255) or instance.priority
            case "advert_int" | "advertise-interval":
                instance.advert_ms = self.seconds(words, ADVERT_MOST_S, ADVERT_LEAST_MS) or instance.advert_ms
            case "nopreempt" | "no-preempt":
                instance.preempt = Setting(False, words[0].at)
            case "preempt_delay" | "preempt-delay":
                instance.preempt_delay_ms = self.seconds(words, PREEMPT_DELAY_MOST_S) or instance.preempt_delay_ms
            case "virtual_router_id" | "vrid":
                vrid = self.integer(words, 1, 255)
                instance.vrid = Setting(vrid.value, words[0].at) if vrid else None
            case "mcast_src_ip" | "unicast_src_ip" | "hello-source-address":
                instance.source = self.ip([without_prefix(word) for word in words])
                instance.source_option = words[0]
            case _:
                return False
        return True

    def ignore_interface(self, instance: Instance, option: Word) -> None:
        """Apply an option that turns off the tracking of the instance's own interface."""
        instance.tracks_interface = False
        self.report.add_note(option.at, f"{option.text}: {reasons.PRIMARY_LINK}")

    def virtual_mac(self, instance: Instance, option: Word, name: str, address: str | None = None) -> None:
        """Set an instance's virtual MAC address, after its other options are read. `name` is the macvlan's name."""
        if instance.vrid is None:
            self.report.add_error(option.at, f"{option.text} needs the ID of the virtual router; add it")
            return
        try:
            mac = VirtualMac(address=address) if address else VirtualMac(vrid=instance.vrid.value)
        except ValueError:
            self.report.add_error(option.at, f"{option.text} needs a unicast MAC address, not {address!r}")
            return
        instance.virtual_mac = InstanceMac(mac, name, option.at)

    def finish(self) -> None:
        """Complete the router after its last option."""
        instances = self.router.instances.values()
        for instance in instances:
            if instance.priority.value == OWNER_PRIORITY and not instance.preempt.value:
                self.report.add_note(instance.preempt.at, f"a router with priority {OWNER_PRIORITY} always preempts")
                instance.preempt = Setting(True, instance.preempt.at)

        # VRRP's macvlans will no longer exist, so replace each reference to a macvlan with its parent interface.
        parents = {
            instance.virtual_mac.interface: instance.interface.text
            for instance in instances
            if instance.virtual_mac and instance.interface
        }
        for instance in instances:
            for network, address in instance.addresses.items():
                if address.interface in parents:
                    instance.addresses[network] = dataclasses.replace(address, interface=parents[address.interface])
            for _, item in instance.routing:
                if item.value.get("interface") in parents:
                    item.value["interface"] = parents[item.value["interface"]]
        for tracking in self.router.trackings:
            for index, check in enumerate(tracking.checks):
                if check.link in parents:
                    parent = parents[check.link]
                    tracking.checks[index] = dataclasses.replace(check, name=parent, link=parent)

    def permanent_address(self, at: Place, condition: str) -> None:
        """Report a virtual address that may also be configured permanently on the router."""
        text = "remove it from the configuration of the interface, or no member takes the group"
        self.report.add_note(at, f"{condition}, by hand: {text}", Rank.REQUIRED)

    def owner_priority(self, instance: Instance) -> None:
        """Add a note for priority 255. It marks an address owner, but is often used simply as the highest priority."""
        if instance.priority.value == OWNER_PRIORITY:
            condition = f"priority {OWNER_PRIORITY}: if this router has a virtual address permanently"
            self.permanent_address(instance.priority.at, condition)

    def announcements(self, words: Sequence[Word]) -> None:
        """Read the number of gratuitous ARP packets, or the interval at which they are repeated."""
        if words[0].text.endswith("repeat"):
            if count := self.integer(words, 0, COUNT_MOST):
                self.router.announcements.append(count)
        elif refresh := self.seconds(words, DAY_S):
            self.router.refresh_ms.append(refresh)

    def value(self, words: Sequence[Word]) -> Word | None:
        """Return the first value of an option."""
        if len(words) < 2:
            self.report.add_error(words[0].at, f"{words[0].text} needs a value")
            return None
        return words[1]

    def integer(self, words: Sequence[Word], least: int, most: int) -> Setting[int] | None:
        """Parse the value of an option as an integer within these bounds."""
        word = self.value(words)
        if word is None:
            return None
        if re.fullmatch(r"[-+]?[0-9]{1,9}", word.text) and least <= int(word.text) <= most:
            return Setting(int(word.text), word.at)
        text = f"{words[0].text} must be a whole number from {least} to {most}"
        self.report.add_error(word.at, f"{text}, not {word.text!r}")
        return None

    def seconds(self, words: Sequence[Word], most_s: int, least_ms: int = 0) -> Setting[int] | None:
        """Parse the value of an option as seconds, and return it in milliseconds."""
        word = self.value(words)
        if word is None:
            return None
        if match := re.fullmatch(r"(?=\.?[0-9])([0-9]{0,9})(?:\.([0-9]{0,9}))?", word.text):
            whole, decimals = match.groups(default="")
            value_ms = int(whole or 0) * 1_000 + int(decimals[:3].ljust(3, "0"))
            if least_ms <= value_ms <= most_s * 1_000:
                return Setting(value_ms, word.at)
        text = f"{words[0].text} must be {least_ms / 1_000:g} to {most_s} seconds"
        self.report.add_error(word.at, f"{text}, not {word.text!r}")
        return None

    def ip(self, words: Sequence[Word]) -> Ip | None:
        """Parse the value of an option as an IP address without a prefix length."""
        word = self.value(words)
        if word is None:
            return None
        try:
            return ipaddress.ip_address(word.text)
        except ValueError:
            self.report.add_error(word.at, f"{words[0].text} must be an IP address, not {word.text!r}")
            return None

    def address(
        self, instance: Instance, word: Word, interface: str | None = None, broadcast: str | None = None
    ) -> None:
        """Add a virtual address. Without a prefix length, it is a single host, as in keepalived."""
        try:
            network: Interface = ipaddress.ip_interface(word.text)
        except ValueError:
            text = "a virtual address must be an IP address with a prefix length, such as 192.0.2.1/24"
            self.report.add_error(word.at, f"{text}, not {word.text!r}")
            return
        if "/" not in word.text:
            text = f"an address without a prefix length is a /{network.network.prefixlen}"
            self.report.add_note(word.at, f"{text}; add the prefix length if that is wrong")

        known = instance.addresses.get(network)
        if interface and known and known.interface not in (None, interface):
            text = (
                f"{network.ip} is also on {known.interface} ({known.at.text()}), but an instance can have it only once"
            )
            hint = "use an instance for each interface" if is_link_local(str(network.ip)) else "remove one"
            self.report.add_error(word.at, f"{text}; {hint}")
        # A repetition without an interface must not replace an address that has one.
        if interface or known is None or not known.interface:
            instance.addresses[network] = VirtualAddress(network, word.at, interface, broadcast)
