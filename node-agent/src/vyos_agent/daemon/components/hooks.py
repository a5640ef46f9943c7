"""Run the administrator's hooks when a group moves, and delay its addresses while before-acquire runs.

This component decides which hook is due, and `Hooks` runs the executables. For one group, the order is:

    standby          once, if this member starts as a standby
    before-acquire   when the group is offered to this member in a handover, or else when it claims the group
    acquire          when the core reports `Acquired`
    reacquire        when `AcquireRepeats` says so, for example after a failure of acquire
    release          when it loses the group, or when the offer for which before-acquire ran is withdrawn

The hook conflict runs when another host replies for one of the addresses.

It also reports the scripts that root refuses to run because of their permissions (`script_permissions`). An acquire
that was refused runs when the permissions have been repaired: otherwise, the report would end with its work undone.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from vyos_agent.core.effects import Acquired, Decided, Effect, Offer, Prepare
from vyos_agent.daemon.components.component import Change, Component, DuplicateAddress, LocalMember, Notice
from vyos_agent.daemon.host import hooks
from vyos_agent.daemon.host.acquire_repeats import SLOW_S, AcquireRepeats
from vyos_agent.daemon.host.hooks import HookCall, HookResult, Hooks
from vyos_api.agent.node_config import Address, ExecProbe
from vyos_api.condition_reasons import DegradedReason
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import AWAY, OWNING, HookEvent, Reason, State
from vyos_api.status.problems import Problem

_NEEDED_BY_CLIENTS = (HookEvent.BEFORE_ACQUIRE, HookEvent.ACQUIRE)
"""The hooks without which clients may not reach a new owner, as when one moves the address in a provider's network."""


class _ExecCheck(NamedTuple):
    """A check that this member runs from the directory of the hooks."""

    group: str
    name: str
    command: str
    is_only_on_owner: bool


class HookComponent(Component):
    """The hooks of one cluster."""

    def __init__(self, member: LocalMember, programs: Hooks) -> None:
        self._member = member
        self._programs = programs
        self._offers: Mapping[str, Offer] = {}
        self._claims: dict[str, Decided] = {}
        """How this member got each group that it owns."""
        self._acquired: dict[str, AcquireRepeats] = {}
        """The owned groups whose acquire hook has run."""
        self._refused_acquires: dict[str, bool] = {}
        """The owned groups whose latest acquire was refused, each with whether an earlier one ran for this move."""
        self._started: set[str] = set()
        """The groups in which this member has had a role since it started."""
        self._preparations: dict[str, asyncio.Future[HookResult]] = {}
        """A future for each offered or owned group. It is done when the addresses stop waiting for before-acquire."""
        self._addresses: dict[str, tuple[Address, ...]] = {}
        """The addresses of each group, including removed groups whose release hook has yet to run."""
        programs.listeners.append(self._scripts_changed)

    def configure(self) -> tuple[()]:
        core = self._member.desired.core
        unreleased = {*self._claims, *self._offers}
        previous = {name: addresses for name, addresses in self._addresses.items() if name in unreleased}
        self._addresses = previous | {group.name: group.addresses for group in core.groups}
        self._started &= {group.name for group in core.my_groups}
        cluster = self._member.desired.config.cluster
        self._programs.check_commands[cluster] = [check.command for check in self._exec_checks()]
        return ()

    def perform(self, effect: Effect, at_ms: int) -> None:
        match effect:
            case Acquired(group) if group in self._claims:
                self._acquire(group)
            case Prepare(offers):
                before = self._offers
                self._offers = offers
                for group, offer in before.items():
                    is_withdrawn = group not in offers and group not in self._claims
                    if is_withdrawn and group in self._preparations:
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
                self._refused_acquires.pop(group, None)
                self._programs.drop_conflicts(self._member.desired.config.cluster, group)
                if group in self._acquired:
                    self._acquired.pop(group).release()
                self._release(group, notice)
            case Decided(group, State.LISTENING, State.STANDBY) if group not in self._started:
                self._started.add(group)
                if self._member.node.state(group) not in OWNING:  # a first owner only passes through Standby
                    self._call(HookEvent.STANDBY, group, notice)
            case Change.REPORT if self._acquired:
                self._find_suspects()
                self._run_refused_acquires()
            case DuplicateAddress(address, mac):
                config = self._member.desired.config
                variables = {"NODE": config.node, "ADDRESS": address.text, "MAC": mac.hex(":")}
                for configured in self._member.desired.core.groups:
                    if address in configured.addresses:
                        self._programs.call(HookCall(HookEvent.CONFLICT, config.cluster, configured.name, variables))

    def unprepared(self) -> list[str]:
        running = [name for name, preparation in self._preparations.items() if not preparation.done()]
        # The core must know in advance that a group has to wait, so those whose hook has not begun are listed too.
        groups = self._member.desired.core.groups if self._programs.delays_addresses else ()
        begun = {*self._preparations, *self._claims}
        return running + [group.name for group in groups if group.name not in begun]

    def problems(self) -> Iterator[Problem]:
        yield from self._refused_hooks()
        yield from self._refused_owner_checks()
        for group, repeats in self._acquired.items():
            if repeats.failure:
                cure = "it is repeated until it succeeds"
                if repeats.last_hook is HookEvent.ACQUIRE:
                    cure = "a successful hook reacquire clears this, so install one if there is none"
                yield Problem(
                    kind=ProblemKind.HOOK,
                    name=HookEvent.ACQUIRE,
                    state="Failed",
                    group=group,
                    reason=DegradedReason.HOOK_FAILED,
                    effect=FailoverEffect.RISKS_OUTAGE,
                    fact=f"the hook {repeats.last_hook} has failed on {self._member.desired.config.node} "
                    f"({repeats.failure})",
                    advice=f"read its output there with {hooks.READ_OUTPUT}; {cure}",
                    cause=repeats.failure,
                )

    def notices(self) -> Iterator[Problem]:
        """Yield what may be no problem: slow hooks, misnamed scripts, and directories that a group can change."""
        yield from self.misnamed_hooks()
        yield from self._group_writable_directories()
        for group, repeats in self._acquired.items():
            if hook := repeats.slow_hook:
                yield Problem(
                    kind=ProblemKind.HOOK,
                    name=hook,
                    state="HookSlow",
                    group=group,
                    effect=FailoverEffect.NONE,
                    fact=f"the hook {hook} has not ended on {self._member.desired.config.node} after {SLOW_S:g} s, "
                    "so clients may not reach the group yet",
                    advice=f"read its output there with {hooks.READ_OUTPUT}; it is killed after {hooks.HOOK_S:g} s",
                )

    def misnamed_hooks(self) -> Iterator[Problem]:
        """Yield the scripts with nearly the name of a hook. They are only notices, because a hook may call them."""
        for hook, file in self._programs.misnamed.items():
            yield Problem(
                kind=ProblemKind.HOOK,
                name=hook,
                state="HookMisnamed",
                effect=FailoverEffect.NONE,
                fact=f"{self._member.desired.config.node} does not run {file} as a hook",
                advice=f"if it is one, rename it to {hook}",
                cause=file,
            )

    async def close(self, *, keep: bool) -> None:
        for repeats in self._acquired.values():
            repeats.close()
        self._programs.listeners.remove(self._scripts_changed)
        self._programs.check_commands.pop(self._member.desired.config.cluster, None)

    def _scripts_changed(self) -> None:
        self._member.preparation_changed()
        self._member.problems_changed()
        self._run_refused_acquires()

    def _refusal(self, script: str) -> str:
        """Return why root refuses to run an existing script, or ""."""
        permissions = self._programs.permissions.get(script)
        return "" if permissions is None else permissions.refusal

    def _exec_checks(self) -> Iterator[_ExecCheck]:
        core = self._member.desired.core
        for group in core.my_groups:
            for check in group.checks:
                if isinstance(check.probe, ExecProbe) and check.runs_on(core.me):
                    yield _ExecCheck(group.name, check.name, check.probe.command, check.when == "Owner")

    def _refused_hooks(self) -> Iterator[Problem]:
        """Yield one problem for each cause."""
        if not self._member.desired.core.my_groups:
            return
        by_refusal: dict[str, list[HookEvent]] = {}
        for hook in HookEvent:
            if refusal := self._refusal(hook):
                by_refusal.setdefault(refusal, []).append(hook)

        for refusal, refused in by_refusal.items():
            risks_outage = any(hook in _NEEDED_BY_CLIENTS for hook in refused)
            noun = "hook" if len(refused) == 1 else "hooks"
            yield Problem(
                kind=ProblemKind.HOOK,
                name=refused[0],
                state=DegradedReason.HOOK_REFUSED,
                effect=FailoverEffect.RISKS_OUTAGE if risks_outage else FailoverEffect.NONE,
                fact=f"{self._member.desired.config.node} does not run the {noun} {', '.join(refused)}, because "
                f"{refusal}",
                advice=self._programs.permissions[refused[0]].repair,
                cause=refusal,
            )

    def _refused_owner_checks(self) -> Iterator[Problem]:
        """Yield the refused checks with `when: Owner` of a standby, which would fail only after a takeover."""
        me = self._member.desired.core.me
        for check in self._exec_checks():
            refusal = self._refusal(check.command)
            if refusal and check.is_only_on_owner and check.group not in self._claims:
                permissions = self._programs.permissions[check.command]
                if permissions.is_broken_link:
                    continue  # its target may be on a volume that only the owner mounts
                yield Problem(
                    kind=ProblemKind.HOOK,
                    name=check.name,
                    state=DegradedReason.HOOK_REFUSED,
                    group=check.group,
                    effect=FailoverEffect.RISKS_OUTAGE,
                    fact=f"{me} would fail the check {check.name} as the owner, because {refusal}",
                    advice=permissions.repair,
                    cause=refusal,
                )

    def _group_writable_directories(self) -> Iterator[Problem]:
        commands = [check.command for check in self._exec_checks()]
        by_directory: dict[Path, list[str]] = {}
        for script, permissions in self._programs.permissions.items():
            if script in (*HookEvent, *commands):
                for directory in permissions.group_writable:
                    by_directory.setdefault(directory, []).append(script)

        for directory, scripts in by_directory.items():
            yield Problem(
                kind=ProblemKind.HOOK,
                name=scripts[0],
                state="GroupWritable",
                effect=FailoverEffect.NONE,
                fact=f"the group or the ACL of {directory} lets other users replace {', '.join(scripts)}, which "
                f"root runs on {self._member.desired.config.node}",
                advice="run chmod g-w on it, or move the script",
                cause=str(directory),
            )

    def _acquire(self, group: str) -> None:
        claim = self._claims[group]
        has_run = self._refused_acquires.pop(group, group in self._acquired)
        if group in self._acquired and not has_run:
            self._acquired.pop(group).close()  # so that this run gets AGAIN=0
        result = self._call_acquire(group, claim)

        def remember_refusal(_: object) -> None:
            is_skipped = not result.cancelled() and result.result() is None
            if is_skipped and self._refusal(HookEvent.ACQUIRE) and self._claims.get(group) is claim:
                self._refused_acquires.setdefault(group, has_run)

        result.add_done_callback(remember_refusal)
        if group not in self._acquired:
            self._acquired[group] = AcquireRepeats(
                run=lambda: self._programs.run(
                    self._hook_call(HookEvent.REACQUIRE, group, claim, **self._repetition(group))
                ),
                followers=lambda: self._member.node.members.followers(group),
                may_run=lambda: self._member.node.state(group) is State.OWNER,
                on_change=self._member.problems_changed,
            )
        self._acquired[group].follow(result)
        self._find_suspects()

    def _run_refused_acquires(self) -> None:
        """Run each acquire that was refused, once it may run, unless another member is taking the group."""
        if HookEvent.ACQUIRE not in self._programs.permissions or self._refusal(HookEvent.ACQUIRE):
            return
        for group in list(self._refused_acquires):
            if self._member.node.state(group) is State.OWNER:
                self._acquire(group)

    def _call_acquire(self, group: str, claim: Decided) -> asyncio.Future[HookResult]:
        """Queue acquire. Behind an unfinished run, RETRY is known only when that one ends, or is killed for this one.

        With RETRY=0, a script that runs once per move would succeed at once, and so hide the failure.
        """
        call = self._hook_call(HookEvent.ACQUIRE, group, claim, **self._repetition(group))
        variables = dict(call.facts)

        def set_retry(previous: asyncio.Future[HookResult]) -> None:
            if not previous.cancelled():
                variables["RETRY"] = "1" if previous.result() else "0"

        if group in self._acquired and (unfinished := self._acquired[group].unfinished_run):
            unfinished.add_done_callback(set_retry)
        return self._programs.call(dataclasses.replace(call, facts=variables))

    def _repetition(self, group: str) -> dict[str, str]:
        """Return the variables that tell acquire and reacquire about the earlier runs."""
        if group not in self._acquired:
            return {"AGAIN": "0"}
        return {"AGAIN": "1", "RETRY": "1" if self._acquired[group].failure else "0"}

    def _find_suspects(self) -> None:
        """Report the members that may have run their own acquire hook: those that are unheard, or claim the group."""
        unheard = {peer.name for peer in self._member.node.peers() if peer.state in AWAY}
        for group in self._member.desired.core.groups:
            if group.name in self._acquired:
                rivals = self._member.node.members.rivals(group.name)
                self._acquired[group.name].suspect(unheard.intersection(group.members) | rivals)

    def _prepare(self, group: str, move: Offer | Decided) -> None:
        if group in self._preparations or not self._programs.delays_addresses:
            return
        done = asyncio.shield(self._call(HookEvent.BEFORE_ACQUIRE, group, move))
        # The limit also holds if the hook is still queued, or slow to be killed.
        asyncio.get_running_loop().call_later(hooks.BEFORE_S, done.cancel)
        done.add_done_callback(lambda _: self._member.preparation_changed())
        self._preparations[group] = done

    def _release(self, group: str, move: Offer | Decided) -> None:
        prepared = self._preparations.pop(group, None) is not None
        self._call(HookEvent.RELEASE, group, move)
        if prepared or self._programs.delays_addresses:
            self._member.preparation_changed()

    def _call(self, event: HookEvent, group: str, move: Offer | Decided) -> asyncio.Future[HookResult]:
        return self._programs.call(self._hook_call(event, group, move))

    def _hook_call(self, event: HookEvent, group: str, move: Offer | Decided, **more: str) -> HookCall:
        desired = self._member.desired
        variables = {
            "NODE": desired.config.node,
            "EPOCH": str(move.epoch),
            "REASON": str(move.reason),
            "PEER": move.peer or "",
            "ADDRESSES": " ".join(address.text for address in self._addresses.get(group, ())),
        }
        return HookCall(event, desired.config.cluster, group, variables | more)
