"""The VRRP configuration of one router, independent of the syntax. Every value includes its position in the file."""

from __future__ import annotations

import dataclasses
import enum
import ipaddress
import re
from collections.abc import Collection
from typing import Any, Generic, TypeVar

from vyos_api.models.virtual_mac import VirtualMac
from vyos_cluster.convert.vrrp.command_lines import Command
from vyos_cluster.convert.vyos.conntrack_sync import ConntrackSync
from vyos_cluster.convert.vyos.words import Word
from vyos_cluster.output.diagnostics import Note, Place, Rank

T = TypeVar("T")
Interface = ipaddress.IPv4Interface | ipaddress.IPv6Interface
Ip = ipaddress.IPv4Address | ipaddress.IPv6Address

PRIORITY = 100
"""The default priority in VRRP (RFC 5798), VyOS and keepalived."""
ADVERT_MS = 1_000
"""Their default interval between advertisements."""
OWNER_PRIORITY = 255
"""The priority of a router whose own address is the virtual one (RFC 5798, 5.2.4)."""


def valid_name(name: str, most: int) -> str:
    """Return the name with only the characters that names of groups, checks and hooks can have."""
    return re.sub(r"[^A-Za-z0-9_-]+", "-", name)[:most].strip("-_")


def free_name(name: str, taken: Collection[str], most: int) -> str:
    """Return the name, with a numeric suffix if the name is already taken."""
    candidate = name
    number = 1
    while candidate in taken:
        number += 1
        candidate = f"{name[: most - len('-9999')]}-{number}"
    return candidate


@dataclasses.dataclass(frozen=True, slots=True)
class Setting(Generic[T]):
    """A value and its position. For a default, this is the position of the object that lacks the option."""

    value: T
    at: Place


@dataclasses.dataclass(frozen=True, slots=True)
class VirtualAddress:
    """A virtual address. Without `interface`, it belongs to the interface of its instance."""

    network: Interface
    at: Place
    interface: str | None = None
    broadcast: str | None = None


class ScriptEvent(enum.StrEnum):
    """State changes that run a script."""

    MASTER = "master"
    BACKUP = "backup"
    FAULT = "fault"
    STOP = "stop"
    ANY = "any"


@dataclasses.dataclass(frozen=True, slots=True)
class Script:
    """A script that runs when the state changes. `option` is its name in the configuration."""

    event: ScriptEvent
    option: str
    command: Command
    at: Place
    subject: tuple[str, ...] = ()
    """The first arguments of a `notify` script: INSTANCE or GROUP, and its name."""
    priority: int = 0
    """The last argument of a `notify` script: the priority of the instance."""


@dataclasses.dataclass(frozen=True, slots=True)
class PingTarget:
    """An address that must reply to pings. `dead_ms` is the time after which it is considered unreachable."""

    address: str
    dead_ms: int
    at: Place


@dataclasses.dataclass(frozen=True, slots=True)
class VrrpCheck:
    """A script that tests the router at intervals, or a tracked interface. Equal checks may differ in position."""

    name: str
    at: Place = dataclasses.field(compare=False)
    command: Command | None = None
    link: str | None = None
    interval_ms: int = 1_000
    timeout_ms: int = 1_000
    fall: int = 1
    rise: int = 1
    weight: int = 0
    """A positive weight is added to the priority on success, a negative weight on failure. 0 makes failure a fault."""
    reverse: bool = False
    """Whether the check passes if the script fails or the link is down."""
    purpose: str = ""
    """A description of the command for notes, if the converter has generated the command."""
    process: str = ""
    """The name of the program, without its directory, if the check is keepalived's `track_process`."""

    @classmethod
    def of_link(cls, interface: Word, weight: int = 0, *, reverse: bool = False) -> VrrpCheck:
        """Return the check of a tracked interface."""
        return cls(interface.text, interface.at, link=interface.text, weight=weight, reverse=reverse)


@dataclasses.dataclass(frozen=True, slots=True)
class InstanceMac:
    """The virtual MAC address of an instance, and the name of the macvlan that has it."""

    mac: VirtualMac
    interface: str
    at: Place


@dataclasses.dataclass(slots=True)
class Tracking:
    """The checks, ping targets and transition scripts of an instance or a sync group."""

    conntrack: ConntrackSync | None = None
    pings: list[PingTarget] = dataclasses.field(default_factory=list)
    checks: list[VrrpCheck] = dataclasses.field(default_factory=list)
    scripts: list[Script] = dataclasses.field(default_factory=list)

    @property
    def weighted(self) -> list[VrrpCheck]:
        """The checks that change the priority."""
        return [check for check in self.checks if check.weight]


@dataclasses.dataclass(slots=True)
class Instance:
    """A virtual router: `vrrp_instance` of keepalived, `group` of VyOS."""

    name: Word
    priority: Setting[int]
    advert_ms: Setting[int]
    preempt: Setting[bool]
    preempt_delay_ms: Setting[int]
    interface: Word | None = None
    tracks_interface: bool = True
    """Whether the instance has a fault while `interface` is down."""
    vrid: Setting[int] | None = None
    virtual_mac: InstanceMac | None = None
    source: Ip | None = None
    """The address from which the router sends advertisements, if it is known."""
    source_option: Word | None = None
    """The option that names `source`."""
    peers: list[Word] = dataclasses.field(default_factory=list)
    """The receivers of unicast advertisements."""
    addresses: dict[Interface, VirtualAddress] = dataclasses.field(default_factory=dict)
    routing: list[tuple[str, Setting[dict[str, Any]]]] = dataclasses.field(default_factory=list)
    """The items of the fields `routes` and `rules`, each with the name of its field."""
    tracking: Tracking = dataclasses.field(default_factory=Tracking)
    bonus: int = 0
    """What the checks of the instance and of its sync group add to the priority while they pass."""

    @property
    def best_priority(self) -> int:
        """The priority while all checks pass."""
        if self.priority.value == OWNER_PRIORITY:
            return OWNER_PRIORITY
        return min(self.priority.value + self.bonus, OWNER_PRIORITY - 1)

    def interface_of(self, address: VirtualAddress) -> str | None:
        """Return the interface of one of this instance's virtual addresses."""
        return address.interface or (self.interface.text if self.interface else None)

    @classmethod
    def named(cls, name: Word) -> Instance:
        """Return an instance with the defaults."""
        at = name.at
        return cls(
            name,
            priority=Setting(PRIORITY, at),
            advert_ms=Setting(ADVERT_MS, at),
            preempt=Setting(True, at),
            preempt_delay_ms=Setting(0, at),
        )


@dataclasses.dataclass(slots=True)
class SyncGroup:
    """Instances that are always in the same state."""

    name: Word
    members: list[Word] = dataclasses.field(default_factory=list)
    tracking: Tracking = dataclasses.field(default_factory=Tracking)


@dataclasses.dataclass(slots=True)
class Router:
    """The VRRP configuration of a router. `node` is its name in Kubernetes."""

    node: str
    at: Place
    instances: dict[str, Instance] = dataclasses.field(default_factory=dict)
    sync_groups: dict[str, SyncGroup] = dataclasses.field(default_factory=dict)
    has_disabled_instances: bool = False
    """Whether the file has instances that are left out of `instances` on purpose."""
    startup_ms: Setting[int] | None = None
    announcements: list[Setting[int]] = dataclasses.field(default_factory=list)
    """Numbers of gratuitous ARP packets after a takeover."""
    refresh_ms: list[Setting[int]] = dataclasses.field(default_factory=list)
    """Intervals at which gratuitous ARP packets are repeated."""

    @property
    def trackings(self) -> list[Tracking]:
        """The tracking options of all instances and sync groups."""
        return [i.tracking for i in self.instances.values()] + [g.tracking for g in self.sync_groups.values()]


@dataclasses.dataclass(slots=True)
class ConversionReport:
    """The notes and errors of a conversion."""

    notes: list[Note] = dataclasses.field(default_factory=list)
    errors: list[tuple[Place, str]] = dataclasses.field(default_factory=list)
    where: dict[str, Place] = dataclasses.field(default_factory=dict)
    """The positions from which the fields of the manifest come."""

    def add_note(self, at: Place, text: str, rank: Rank = Rank.DETAIL) -> None:
        """Add a note."""
        self.notes.append(Note(at, text, rank=rank))

    def add_command_notes(self, at: Place, command: Command) -> None:
        """Add the notes about a command that a hook or the executable of a check will run."""
        for warning in command.root_warnings:
            self.add_note(at, warning, Rank.RUNS_AS_ROOT)
        if command.needs_shell:
            text = "no shell runs this command, as in keepalived, so its program gets |, || or && as an argument"
            self.add_note(at, f"{text}; if you meant the operator, write sh -c '...', and convert again")

    def add_error(self, at: Place, text: str) -> None:
        """Add an error. With any error, nothing is converted."""
        self.errors.append((at, text))

    def combined(self) -> list[Note]:
        """Return the notes sorted by rank and position. Equal notes are merged, and list all their positions."""
        places: dict[tuple[Rank, str], list[Place]] = {}
        for note in sorted(set(self.notes)):
            places.setdefault((note.rank, note.text), []).append(note.at)
        return [
            Note(first, f"{text} (also {', '.join(at.text() for at in others)})" if others else text, rank=rank)
            for (rank, text), (first, *others) in places.items()
        ]
