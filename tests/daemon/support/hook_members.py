"""A stand-in for the cluster around a HookComponent, through which a test moves a group."""

from __future__ import annotations

from types import SimpleNamespace

from daemon.support import values
from vyos_agent.core.effects import Decided
from vyos_agent.daemon.components.hooks import HookComponent
from vyos_agent.daemon.host.hooks import Hooks
from vyos_api.states import Reason, State


def decided(before: State, after: State, reason: Reason = Reason.PEER_DEAD) -> Decided:
    return Decided("cluster", before, after, 7, reason, "r2")


class Cluster:
    """What the component needs of its cluster."""

    def __init__(self, hooks: Hooks) -> None:
        self.desired = values.desired()
        self.node = SimpleNamespace(
            state=lambda group: State.STANDBY, peers=tuple, members=SimpleNamespace(rivals=lambda group: frozenset())
        )
        self.moves = HookComponent(self, hooks)  # type: ignore[arg-type]
        self.moves.configure()
        self.preparation_changed()

    def preparation_changed(self) -> None:
        self.may_add_addresses = "cluster" not in self.moves.unprepared()

    def problems_changed(self) -> None:
        pass

    def decided(self, *args: object, **changes: object) -> None:
        self.moves.observe(decided(*args, **changes))  # type: ignore[arg-type]
