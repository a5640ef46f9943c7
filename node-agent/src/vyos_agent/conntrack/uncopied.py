"""Find the connections of clients that would not survive a move because they are not copied, and say why.

On an owner, the `EntrySender` passes in the conntrack entries that no standby gets. Most are harmless, such as those of
the node itself, of pods and of Services. The others are kept as examples of a problem in the status, until they end:

    OWN_ADDRESS         NAT to the owner's own address, which does not move
    NAT_NOT_SYNCED      NAT to an address of a group without connection sync
    ASYMMETRIC_PATH     NAT to an address of a group that another member owns
    UNLISTED_NETWORK    a client outside of connectionSync.networks
"""

from __future__ import annotations

import dataclasses
import functools
import ipaddress
import time
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from vyos_agent.conntrack import entry, nat
from vyos_agent.conntrack.entry import Ends
from vyos_agent.conntrack.shared_context import Context
from vyos_agent.sync_protocol import GroupKey, SyncProblem
from vyos_api.condition_reasons import FailoverReason
from vyos_api.problem_kinds import FailoverEffect
from vyos_api.status.finding import Finding

EXAMPLES_MAX = 1_000
"""How many connections are tracked for each group and reason. The problem is reported until all of them have ended."""
RECOUNT_S = 30.0
"""The minimum time between updates of a problem's message, because each update writes to the status."""

Cause = tuple[GroupKey, FailoverReason]


class _Diagnosis(NamedTuple):
    key: GroupKey
    """The client's group."""
    reason: FailoverReason
    address: bytes
    """The address that causes the problem."""


class _Example(NamedTuple):
    address: bytes
    """The address that causes the problem."""
    target: bytes
    """The destination after DNAT; empty without DNAT."""
    seen_s: float
    message: bytes
    """The entry, as the kernel has reported it."""


@dataclasses.dataclass(slots=True)
class _Evidence:
    examples: dict[bytes, _Example] = dataclasses.field(default_factory=dict)
    """The affected connections, by their original tuple."""
    finding: Finding | None = None
    """The text for the status. It stays the same until `recount_s`."""
    recount_s: float = 0.0


class Uncopied:
    """Tracks the client connections that are not synced, by group. Pods and Services are ignored."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._evidence: dict[Cause, _Evidence] = {}
        self._is_endpoint = {b"": False}
        """Whether each DNAT target is a Service endpoint. Only kube-proxy's rules distinguish a Service whose pods
        have hostNetwork from hairpin NAT, and reading them takes too long to do it for each connection."""

    def observe(self, messages: Iterable[bytes]) -> None:
        """Examine events or dumped entries that this node does not send to any standby."""
        now_s = time.monotonic()
        # A diagnosis needs several route lookups, and a busy pod must not delay the copy.
        diagnose = functools.cache(self._diagnose)
        for message in messages:
            original = entry.original(message)
            ends = entry.ends(message)
            if entry.change(message) == entry.DELETED:
                for evidence in self._evidence.values():
                    evidence.examples.pop(original, None)
                continue
            diagnosis = diagnose(ends)
            if diagnosis is None or not self._is_evidence(diagnosis.reason, message):
                continue

            examples = self._evidence.setdefault((diagnosis.key, diagnosis.reason), _Evidence()).examples
            _, destination, reply_source, _ = ends
            target = reply_source if reply_source != destination else b""
            has_room = len(examples) < EXAMPLES_MAX or original in examples
            if has_room and not self._is_endpoint.get(target):
                examples[original] = _Example(diagnosis.address, target, now_s, message)

    def forget_before(self, dump_s: float) -> None:
        """Forget the connections that were missing from the dump that began at `dump_s`."""
        self._retain(lambda example: example.seen_s >= dump_s)

    def forget_ended(self) -> None:
        """Forget the examples that are no longer in the table, because an old entry may end without an event."""
        self._retain(lambda example: self._context.table.has(example.message))

    def _retain(self, is_current: Callable[[_Example], bool]) -> None:
        for evidence in self._evidence.values():
            evidence.examples = {name: kept for name, kept in evidence.examples.items() if is_current(kept)}
        self._evidence = {cause: evidence for cause, evidence in self._evidence.items() if evidence.examples}

    def problems(self, key: GroupKey) -> Iterator[SyncProblem]:
        """Yield the problems of a group that this node owns."""
        for (group, reason), evidence in self._evidence.items():
            if group != key:
                continue
            self._drop_services(evidence)
            addresses = [
                example.address for example in evidence.examples.values() if self._applies(reason, example.address)
            ]
            if not addresses:
                continue
            if evidence.finding is None or time.monotonic() >= evidence.recount_s:
                evidence.finding = self._explain(key, reason, addresses[0], len(addresses))
                evidence.recount_s = time.monotonic() + RECOUNT_S
            is_failing = reason == FailoverReason.ASYMMETRIC_PATH
            effect = FailoverEffect.RISKS_OUTAGE if is_failing else FailoverEffect.LOSES_SOME_CONNECTIONS
            yield SyncProblem(reason, effect, evidence.finding)

    def _drop_services(self, evidence: _Evidence) -> None:
        if unknown := {example.target for example in evidence.examples.values()} - self._is_endpoint.keys():
            if len(self._is_endpoint) > EXAMPLES_MAX:
                self._is_endpoint = {b"": False}
            endpoints = nat.service_endpoints(unknown)
            self._is_endpoint |= {target: target in endpoints for target in unknown}
        evidence.examples = {
            name: kept for name, kept in evidence.examples.items() if not self._is_endpoint.get(kept.target)
        }

    def _diagnose(self, ends: Ends) -> _Diagnosis | None:
        """Return why a connection is not copied; None if that is no problem."""
        context = self._context
        classifier = self._context.classifier
        source, destination, reply_source, reply_destination = ends
        if any(host in classifier.members or host in classifier.shared for host in (source, reply_source)):
            return None

        client = source
        key = self._client_group(source)
        if key is None:
            client = reply_source
            key = self._client_group(reply_source)
        if key is None or not context.owns(key) or classifier.has_replaced_nat(ends):
            return None

        nat_address = reply_destination if reply_destination != source else destination
        if nat_address in classifier.own:
            reason = FailoverReason.OWN_ADDRESS
            address = nat_address
        elif nat_address in classifier.shared and classifier.shared[nat_address] not in context.groups:
            reason = FailoverReason.NAT_NOT_SYNCED
            address = nat_address
        elif reply_destination in classifier.shared:
            reason = FailoverReason.ASYMMETRIC_PATH
            address = nat_address
        elif classifier.group(ends) is None:
            reason = FailoverReason.UNLISTED_NETWORK
            address = client
        else:
            return None
        if not self._applies(reason, address) or self._is_of_kubernetes(ends):
            return None
        return _Diagnosis(key, reason, address)

    def _is_evidence(self, reason: FailoverReason, message: bytes) -> bool:
        if reason == FailoverReason.ASYMMETRIC_PATH:  # older entries may be copies, or left over from a move
            return entry.change(message) == entry.CREATED and self._context.was_settled(time.monotonic())
        if reason == FailoverReason.UNLISTED_NETWORK:  # a broadcast has an entry, too
            return any(local.seen_reply for local in entry.usable([message]))
        return True

    def _applies(self, reason: FailoverReason, address: bytes) -> bool:
        """Return whether an address still causes this problem with the current configuration."""
        context = self._context
        key = self._context.classifier.shared.get(address)
        match reason:
            case FailoverReason.OWN_ADDRESS:
                return address in context.classifier.own
            case FailoverReason.NAT_NOT_SYNCED:
                return key is not None and key not in context.groups
            case FailoverReason.ASYMMETRIC_PATH:
                return key is not None and not context.owns(key)
        return context.classifier.networks.group(address) is None

    def _client_group(self, host: bytes) -> GroupKey | None:
        """Return the synced group that serves a host; None if there is none, or if the user has excluded the host."""
        context = self._context
        if key := context.classifier.networks.group(host):
            return key
        of_subnet = context.classifier.subnets.group(host)
        nearby = [of_subnet] if of_subnet else context.topology.groups_toward(host)
        for key in nearby:
            # A group that lists its clients of this IP version has left this host out on purpose.
            if key in context.groups and (key, len(host)) not in context.topology.listed:
                return key
        return None

    def _is_of_kubernetes(self, ends: Ends) -> bool:
        source, destination, reply_source, reply_destination = ends
        classifier = self._context.classifier
        topology = self._context.topology
        if topology.is_pod(source) or topology.is_pod(reply_source):
            return True
        if topology.is_hosted(source) and not classifier.networks.group(source, shortest=1):
            return True
        # A port forward leads from a shared address to a LAN. Any other DNAT is for a ClusterIP, a NodePort, or a
        # deleted pod whose route no longer exists.
        on_lan = classifier.networks.group(reply_source, shortest=1) or topology.groups_toward(reply_source)
        if destination != reply_source and not (destination in classifier.shared and on_lan):
            return True
        # Without an overlay, the next hop to a pod is its node, on the client's own network.
        route = topology.route(reply_source)
        masqueraded = reply_destination in classifier.own
        return (
            masqueraded
            and route.specific
            and bool(route.next_hop)
            and route.interface == topology.route(source).interface
        )

    def _explain(self, key: GroupKey, reason: FailoverReason, packed: bytes, count: int) -> Finding:
        group = self._context.groups[key]
        address = ipaddress.ip_address(packed)
        if count == 1:
            amount = "1 connection is"
        elif count == EXAMPLES_MAX:
            amount = f"at least {count:,} connections are"
        else:
            amount = f"{count:,} connections are"

        if reason == FailoverReason.UNLISTED_NETWORK:
            hint = "list all clients in connectionSync.networks"
            return Finding(f"{amount} not copied, for hosts such as {address}", hint)
        amount += " using NAT to"
        if reason == FailoverReason.OWN_ADDRESS:
            subnets = [subnet for subnet in map(ipaddress.ip_network, group.subnets) if address in subnet]
            hint = "add an address of that network to the group, and use `snat to`; or see uplinks"
            for shared in group.addresses:
                if any(ipaddress.ip_address(shared) in subnet for subnet in subnets):
                    hint = f"use `snat to {shared}`"
                    break
            return Finding(f"{amount} {group.owner}'s own address {address}", f"{hint}; this ends with them")
        _, other = self._context.classifier.shared[packed]
        has = "no connectionSync" if reason == FailoverReason.NAT_NOT_SYNCED else "another owner"
        return Finding(f"{amount} {address}, whose group {other} has {has}", f"move that address to group {group.name}")
