"""Run the administrator's hooks when a group moves, and delay its addresses while before-acquire runs."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from vyos_agent.core.effects import Acquired, Decided, Effect, Offer, Prepare
from vyos_agent.daemon.components.component import Component, DuplicateAddress, LocalMember, Notice
from vyos_agent.daemon.host import hooks
from vyos_agent.daemon.host.hooks import HookCall, Hooks
from vyos_api.agent.node_config import Address
from vyos_api.states_and_reasons import OWNING, HookEvent, Reason, State


class HookComponent(Component):
    """The hooks of one cluster."""

    def __init__(self, member: LocalMember, programs: Hooks) -> None:
        self._member = member
        self._programs = programs
        self._offers: Mapping[str, Offer] = {}
        self._claims: dict[str, Decided] = {}
        """How this member got each group that it owns."""
        self._acquired: set[str] = set()
        """The owned groups whose acquire hook has run."""
        self._started: set[str] = set()
        """The groups in which this member has had a role since it started."""
        self._preparations: dict[str, asyncio.Future[None]] = {}
        """A future for each offered or owned group. It is done when the addresses stop waiting for before-acquire."""
        self._addresses: dict[str, tuple[Address, ...]] = {}
        """The addresses of each group, including removed groups whose release hook has yet to run."""
        programs.listeners.append(member.preparation_changed)

    def configure(self) -> tuple[()]:
        core = self._member.desired.core
        previous = {name: self._addresses[name] for name in self._addresses.keys() & {*self._claims, *self._offers}}
        self._addresses = previous | {group.name: group.addresses for group in core.groups}
        self._started &= {group.name for group in core.my_groups}
        return ()

    def perform(self, effect: Effect, at_ms: int) -> None:
        match effect:
            case Acquired(group) if group in self._claims:
                self._call(HookEvent.ACQUIRE, group, self._claims[group], AGAIN=str(int(group in self._acquired)))
                self._acquired.add(group)
            case Prepare(offers):
                before, self._offers = self._offers, offers
                for group, offer in before.items():
                    if group not in offers and group not in self._claims and group in self._preparations:
                        self._release(group, Offer(offer.epoch, Reason.CANCELLED, offer.peer))
                for group, offer in offers.items():
                    self._prepare(group, offer)

    def observe(self, notice: Notice) -> None:
        match notice:
            case Decided(group, before, after, reason=reason) if before not in OWNING and after in OWNING:
                self._claims[group] = notice
                self._started.add(group)
                if reason is not Reason.ADOPTED:  # adopted addresses exist already
                    self._prepare(group, notice)
            case Decided(group, before, after) if before in OWNING and after not in OWNING:
                self._claims.pop(group, None)
                self._acquired.discard(group)
                self._release(group, notice)
            case Decided(group, State.LISTENING, State.STANDBY) if group not in self._started:
                self._started.add(group)
                if self._member.node.state(group) not in OWNING:  # a first owner only passes through Standby
                    self._call(HookEvent.STANDBY, group, notice)
            case DuplicateAddress(address, mac):
                config = self._member.desired.config
                variables = {"NODE": config.node, "ADDRESS": address.text, "MAC": mac.hex(":")}
                for configured in self._member.desired.core.groups:
                    if address in configured.addresses:
                        self._programs.call(HookCall(HookEvent.CONFLICT, config.cluster, configured.name, variables))

    def unprepared(self) -> list[str]:
        running = [name for name, preparation in self._preparations.items() if not preparation.done()]
        groups = self._member.desired.core.groups if self._programs.delays_addresses else ()
        begun = {*self._preparations, *self._claims}
        return running + [group.name for group in groups if group.name not in begun]

    async def close(self, *, keep: bool) -> None:
        self._programs.listeners.remove(self._member.preparation_changed)

    def _prepare(self, group: str, move: Offer | Decided) -> None:
        if group in self._preparations or not self._programs.delays_addresses:
            return
        done = self._call(HookEvent.BEFORE_ACQUIRE, group, move)
        # The limit also holds if the hook is still queued, or slow to be killed.
        asyncio.get_running_loop().call_later(hooks.BEFORE_S, done.cancel)
        done.add_done_callback(lambda _: self._member.preparation_changed())
        self._preparations[group] = done

    def _release(self, group: str, move: Offer | Decided) -> None:
        prepared = self._preparations.pop(group, None) is not None
        self._call(HookEvent.RELEASE, group, move)
        if prepared or self._programs.delays_addresses:
            self._member.preparation_changed()

    def _call(self, event: HookEvent, group: str, move: Offer | Decided, **more: str) -> asyncio.Future[None]:
        desired = self._member.desired
        variables = {
            "NODE": desired.config.node,
            "EPOCH": str(move.epoch),
            "REASON": str(move.reason),
            "PEER": move.peer or "",
            "ADDRESSES": " ".join(address.text for address in self._addresses.get(group, ())),
        }
        return self._programs.call(HookCall(event, desired.config.cluster, group, variables | more))
