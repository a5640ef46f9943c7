"""Report the shared addresses that would not work on this member. No group moves because of that."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from vyos_agent.core.events import Held
from vyos_agent.daemon.components.component import Component, LocalMember, Notice, Repaired
from vyos_agent.daemon.kernel.addresses.inspector import AddressInspector, Diverted
from vyos_api.condition_reasons import DegradedReason, FailoverReason
from vyos_api.problem_kinds import AddressProblem, FailoverEffect, ProblemKind
from vyos_api.status.problems import Problem


class AddressFaultComponent(Component):
    """The findings of one cluster's `AddressInspector`."""

    def __init__(self, member: LocalMember, new_inspector: Callable[[Callable[[], None]], AddressInspector]) -> None:
        self._member = member
        self._inspector = new_inspector(member.problems_changed)

    def configure(self) -> tuple[()]:
        self._inspector.watch([group.addresses for group in self._member.desired.core.my_groups])
        return ()

    def observe(self, notice: Notice) -> None:
        if isinstance(notice, Held) and notice.failed:
            self._inspector.follow(notice.failed.keys(), lambda addresses: self._member.notify(Repaired(addresses)))

    def problems(self) -> Iterator[Problem]:
        core = self._member.desired.core
        for fault in self._inspector.faults:
            address = fault.address
            group = core.group_of(address)
            if isinstance(fault, Diverted):
                target = fault.interface or "nowhere"
                table = f" from table {fault.table}" if fault.interface else ""
                yield Problem(
                    kind=ProblemKind.GATEWAY,
                    name=fault.subnet,
                    state=FailoverReason.SUBNET_DIVERTED,
                    group=group,
                    effect=FailoverEffect.IMPAIRS_SERVICE,
                    fact=f"{core.me} routes {fault.subnet} to {target} instead of {address.interface}",
                    advice=f"remove that route{table}, or exclude the subnet from the VPN",
                    cause=fault.interface,
                )
            elif not self._member.owns(group):  # an owner reports the kernel's actual error
                yield Problem(
                    kind=ProblemKind.ADDRESS,
                    name=address.text,
                    state=AddressProblem.UNUSABLE,
                    group=group,
                    reason=DegradedReason.ADDRESS_FAILED,
                    effect=FailoverEffect.IMPAIRS_SERVICE,
                    fact=f"{core.me} could not add {address.text} in a failover, because {fault.cause}",
                    advice="correct the node, or the address",
                    cause=fault.cause,
                )

    async def close(self, *, keep: bool) -> None:
        self._inspector.watch([])
