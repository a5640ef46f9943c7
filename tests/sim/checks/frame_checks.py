"""Check what hosts state in their frames: claims, epochs, and the state Standby.

A claim is counted by the frames, not by the internal state of a node: two claims with one epoch are two frames.
"""

from __future__ import annotations

import collections
import typing
from collections.abc import Callable, Sequence

from sim.checks import bounds
from sim.checks.excuses import gives_up
from vyos_agent.core.model import group_id
from vyos_agent.core.wire import Frame
from vyos_agent.core.wire_entries import GroupEntry, Handover
from vyos_api.states import OWNING, State

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

CLAIMS_MAX = 256
"""Number of epochs that are remembered for each group."""


class Broken(AssertionError):
    """An invariant was violated."""

    def __init__(self, name: str, quote: str, detail: str, log: Sequence[str]) -> None:
        self.name = name
        text = "\n".join(log)
        super().__init__(f"{name}: {detail}\n  must: {quote}\n{text}")
        self._made_of = (name, quote, detail, tuple(log))

    def __reduce__(self) -> tuple[object, ...]:
        """Support pickling, to return the exception from another process."""
        return (type(self), self._made_of)


class FrameChecks:
    """The earlier statements of all hosts, with which later ones must agree."""

    def __init__(self, fail: Callable[[str, str, str], None]) -> None:
        self._fail = fail
        self._claims: dict[int, collections.OrderedDict[int, tuple[str, int]]] = collections.defaultdict(
            collections.OrderedDict
        )
        """The claimant of each epoch and the time of its first claim, by group."""
        self._offers: collections.OrderedDict[tuple[int, int, int], int] = collections.OrderedDict()
        """The target to which an epoch was offered, by (incarnation of the owner, group, epoch)."""
        self._epochs: dict[tuple[str, int], tuple[int, int]] = {}
        """The host's incarnation and the highest epoch that it has sent, by (host, group)."""

    def check_frame(self, world: World, host: Host, frame: Frame) -> None:
        """Check one part of a frame."""
        for entry in frame.groups:
            if entry.candidate and entry.state is State.STANDBY and not frame.leaving:
                world.history.candidates.setdefault((entry.group, host.name), world.now)
            else:
                world.history.candidates.pop((entry.group, host.name), None)
            self._epoch(host, frame, entry)
            if entry.state in OWNING:
                self._claim(world, host, entry)
            elif entry.state is State.STANDBY:
                self._standby(world, host, entry)
            if entry.handover is Handover.GO:
                self._offer(host, frame, entry)

    def forget(self, name: str) -> None:
        """Forget the host's earlier statements."""
        self._epochs = {key: known for key, known in self._epochs.items() if key[0] != name}

    def _epoch(self, host: Host, frame: Frame, entry: GroupEntry) -> None:
        life, epoch = self._epochs.get((host.name, entry.group), (0, 0))
        if life == frame.incarnation and entry.epoch < epoch:
            self._fail("epochs go up", "an epoch never decreases", f"{host.name} sent {epoch}, then {entry.epoch}")
        if life == frame.incarnation and entry.epoch == epoch:
            return
        self._epochs[host.name, entry.group] = (frame.incarnation, entry.epoch)

    def _claim(self, world: World, host: Host, entry: GroupEntry) -> None:
        claims = self._claims[entry.group]
        before = claims.get(entry.epoch)
        if before is None or before[0] == host.name:
            if before is None:
                claims[entry.epoch] = (host.name, world.now)
                if len(claims) > CLAIMS_MAX:
                    claims.popitem(last=False)
            return
        other, at_ms = before
        limits = bounds.of(world)
        heard_ms = world.quiet.joined_ms + limits.settled_ms
        new_ms = world.quiet.same_ms + limits.exchange_ms  # before that, one of the two may not have known the group
        if at_ms <= world.quiet.whole_ms + limits.settled_ms:
            new_ms += limits.settled_ms  # reports from members without the group do not count
        if at_ms > max(heard_ms, new_ms):
            self._fail(
                "one claim an epoch",
                "if all members hear each other directly or through a neighbour, an epoch of a group has one claimant",
                f"{host.name} claims epoch {entry.epoch}, which {other} claimed at {at_ms}",
            )
        claims[entry.epoch] = (host.name, world.now)

    def _standby(self, world: World, host: Host, entry: GroupEntry) -> None:
        assert host.node is not None
        if not world.held[host.name]:
            return
        held = world.held[host.name] - host.node.relocated
        for group in host.node.config.groups:  # the daemon may not have processed the newest configuration yet
            name = group.name
            if group_id(group) == entry.group and any(
                not gives_up(world, host, address) for address in held & set(group.addresses)
            ):
                self._fail(
                    "standby means swept",
                    "a member reports Standby only after it has removed all addresses of the group",
                    f"{host.name} reports Standby for {name} and holds its address",
                )

    def _offer(self, host: Host, frame: Frame, entry: GroupEntry) -> None:
        key = (frame.incarnation, entry.group, entry.epoch + 1)
        target = self._offers.setdefault(key, entry.target)
        if len(self._offers) > CLAIMS_MAX:
            self._offers.popitem(last=False)
        if target != entry.target:
            self._fail(
                "one offer an epoch",
                "an epoch is offered to one member only; an owner that takes a group back skips the offered epoch",
                f"{host.name} offers epoch {entry.epoch + 1} to two members",
            )
