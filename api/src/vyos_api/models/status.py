"""The models of a VyosCluster's status, which the agents and the operator write.

Entries of `groups` and `nodes` are atomic: each has its own field manager (names.group_manager, names.node_manager),
which replaces it as a whole. The entry of a new owner therefore contains nothing from the previous owner.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Literal, TypeVar

from pydantic import ConfigDict, Field, ValidationError

from vyos_api import limits
from vyos_api.keys.key_set import KEYS_MAX
from vyos_api.schema.cel_rules import Rule
from vyos_api.schema.field_types import LenientModel, ListMap, Many, Ordered, Satisfies


def _is_time(text: str) -> bool:
    try:
        return datetime.datetime.fromisoformat(text).tzinfo is not None
    except ValueError:
        return False


Timestamp = Annotated[
    str,
    Field(max_length=35, json_schema_extra={"format": "date-time"}),
    Satisfies(Rule(cel="", message="must be a time such as 2026-01-02T03:04:05Z", holds=_is_time)),
]
"""RFC 3339, UTC, whole seconds."""
Int64 = Annotated[
    int,
    Field(ge=0, json_schema_extra={"format": "int64"}),
    Satisfies(Rule(cel="", message="must be less than 2^63", holds=lambda number: number < 2**63)),
]
Count = Annotated[str, Field(max_length=16, pattern=r"^[0-9]{1,4}/[0-9]{1,4}$")]
"""The number of ready items and of all items, such as "1/2"."""
_GroupName = Annotated[str, Field(max_length=limits.GROUP_NAME)]
_NodeName = Annotated[str, Field(max_length=limits.NODE_NAME)]
_Service = Annotated[str, Field(max_length=limits.SERVICE_TEXT)]
_Text = Annotated[str, Field(max_length=limits.PROBLEM_TEXT)]
_State = Annotated[str, Field(max_length=limits.STATE_TEXT)]


class Condition(LenientModel):
    """A condition, in the format of metav1.Condition."""

    type: Annotated[str, Field(max_length=limits.CONDITION_TYPE)]
    """The name of the condition, such as Ready or FailoverReady."""
    status: Literal["True", "False", "Unknown"]
    """Whether the condition holds."""
    observed_generation: Int64 = 0
    """The generation of the spec that the condition refers to."""
    last_transition_time: Timestamp
    """When the status of the condition last changed."""
    reason: Annotated[str, Field(min_length=1, max_length=limits.CONDITION_REASON)]
    """A machine-readable reason, such as SplitBrain."""
    message: Annotated[str, Field(max_length=limits.CONDITION_MESSAGE)]
    """The cause and the fix, in plain English."""


class GroupRecord(LenientModel):
    """The owner of a group, written by the owner when it takes the group."""

    model_config = ConfigDict(json_schema_extra={"x-kubernetes-map-type": "atomic"})

    name: _GroupName
    """The name of the group."""
    owner: _NodeName
    """The member that has the group's addresses and services."""
    epoch: Annotated[int, Field(ge=0, le=limits.EPOCH_MAX, json_schema_extra={"format": "int64"})]
    """A counter that every new owner increases. It never decreases."""
    since: Timestamp | None = None
    """When the owner took the group."""
    reason: Annotated[str, Field(max_length=limits.REASON_TEXT)] | None = None
    """Why the owner took the group."""
    addresses: Annotated[Many[_Service], Field(max_length=limits.SERVICES), Ordered] | None = None
    """The addresses that the owner has added."""
    services: Annotated[Many[_Service], Field(max_length=limits.SERVICES), Ordered] | None = None
    """The host services that run on the owner."""
    uplinks: Annotated[Many[_Service], Field(max_length=limits.UPLINK_ADDRESSES), Ordered] | None = None
    """The addresses that the owner has from the provider, as ADDRESS/PREFIX/INTERFACE. Empty while it has none."""
    connections_lost: bool = False
    """Whether the owner took the group although its copy of the conntrack entries was incomplete."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            cel="self.epoch >= oldSelf.epoch",
            message="the epoch of a group must not go back",
            message_cel="'the epoch of group ' + self.name + ' must not go back'",
            at=".epoch",
            holds=None,
        ),
        Rule(
            cel="self.owner == oldSelf.owner || self.epoch > oldSelf.epoch",
            message="a new owner needs a higher epoch",
            message_cel="'a new owner of group ' + self.name + ' needs a higher epoch'",
            at=".owner",
            holds=None,
        ),
    )


class MemberGroup(LenientModel):
    """A group, as seen by one member."""

    name: _GroupName
    """The name of the group."""
    state: _State
    """The member's own state in the group: Listening, Standby, Owner, ..."""
    owner: _NodeName | None = None
    """The owner of the group as seen by this member. Absent if there is none."""
    in_sync: bool | None = None
    """Whether this standby has a complete copy of the owner's conntrack entries. Absent without connectionSync."""
    favored: bool = False
    """Whether the member is preferred for the group's Services, because its Node is Ready and a peer's Node is not."""
    undecided: Annotated[Many[_Text], Field(max_length=limits.UNDECIDED), Ordered] | None = None
    """The monitors and health checks that have no result on the member yet, and host services that are starting."""


class ProblemStatus(LenientModel):
    """A problem that a member reports."""

    kind: Annotated[str, Field(max_length=limits.STATE_TEXT)]
    """What is affected: Peer, Monitor, Interface, Address, Service, ..."""
    group: _GroupName = ""
    """The affected group, if the problem concerns only one group."""
    name: _Text = ""
    """The name of the affected object. Absent if the kind has only one object, or if the object is not known."""
    state: _State
    """The state of the affected object, such as Dead or Unreachable."""
    message: _Text = ""
    """The cause and the fix, in plain English."""
    cause: _Text = ""
    """The cause without the fix, such as the MAC address of another host that uses the address."""
    since: Timestamp | None = None
    """When the problem started."""
    effect: _State = ""
    """What the problem means for a failover: None, BlocksTakeover, RanksLower, ImpairsService, LosesConnections,
    LosesSomeConnections or RisksOutage. Any effect but None makes FailoverReady False."""
    reason: _State = ""
    """The reason for a condition, if that is not the state."""
    member: _NodeName = ""
    """The member that has the problem, if that is not the one that reports it."""


class QuorumStatus(LenientModel):
    """The votes that a member has."""

    votes: Annotated[int, Field(ge=0)]
    """The number of votes: the member's own vote, and the votes of the peers that it receives heartbeats from. The vote
    of the Kubernetes API is included if the member has it."""
    needed: Annotated[int, Field(ge=0)]
    """The number of votes that a member needs to own a group."""
    witness: _State | None = None
    """The vote of the Kubernetes API: Unused, Asked, Granted, Refused or Unreachable. Absent if it has no vote."""


class FastTakeoverStatus(LenientModel):
    """The fast takeover of a member."""

    state: _State
    """Armed, or why the member would wait for the dead interval: NotStandby, TooFewLinks, NoEchoReply, ..."""
    false_takeovers: Int64 | None = None
    """How often the member has wrongly declared an owner dead since its agent started. Absent if never."""
    last_false_takeover: Timestamp | None = None
    """When the last false takeover happened."""
    silence_milliseconds: Int64 | None = None
    """How long the owner was silent before the last false takeover."""


class TakenOver(LenientModel):
    """The host services that were enabled and running when a member first managed them."""

    services: _Text
    """Their names, the latest first, separated by commas. A long list is shortened."""
    since: Timestamp
    """When the member took over the latest one."""


class NodeStatus(LenientModel):
    """The report of a member. Its agent updates it when something changes."""

    model_config = ConfigDict(json_schema_extra={"x-kubernetes-map-type": "atomic"})

    name: _NodeName
    """The name of the node."""
    config_generation: Int64 | None = None
    """The generation of the spec that the member uses."""
    agent_version: Annotated[str, Field(max_length=limits.VERSION_TEXT)] | None = None
    """The version of the agent."""
    public_key: Annotated[str, Field(max_length=limits.PUBLIC_KEY_TEXT)] | None = None
    """The X25519 key with which the operator encrypts the heartbeat keys for this member. The agent creates a new one
    at each start."""
    renews_lease: bool = False
    """Whether the agent renews a Lease while this entry is up to date."""
    send_key: Int64 | None = None
    """The ID of the heartbeat key with which the member sends."""
    accept_keys: Annotated[Many[Int64], Field(max_length=KEYS_MAX), Ordered] | None = None
    """The IDs of the heartbeat keys that the member accepts: two while the pre-shared secret is being changed."""
    groups: Annotated[Many[MemberGroup], Field(max_length=limits.GROUPS), Ordered] | None = None
    """The groups that the member belongs to. Absent while the agent has no heartbeat keys."""
    peers: Count | None = None
    """How many of the member's peers are alive, such as 1/2."""
    monitors: Count | None = None
    """How many monitors the member can reach, such as 1/2."""
    checks: Count | None = None
    """How many health checks pass on the member, such as 1/2. Absent if its groups have none."""
    quorum: QuorumStatus | None = None
    """The member's votes. Absent if spec.quorum is None."""
    fast_takeover: FastTakeoverStatus | None = None
    """Whether the member would take over before the dead interval. Absent without spec.fastTakeover."""
    interfaces: Count | None = None
    """How many of the member's heartbeat interfaces are up, such as 1/2."""
    taken_over: TakenOver | None = None
    """The host services that were enabled and running before. They run again once no cluster lists them."""
    problems: Annotated[Many[ProblemStatus], Field(max_length=limits.PROBLEMS), Ordered] | None = Field(
        None, alias="deviations"
    )
    """The problems that the member reports."""

    def state(self, group: str) -> str | None:
        """Return the member's own state in a group; None if it does not report the group."""
        return next((g.state for g in self.groups or () if g.name == group), None)

    def in_sync(self, group: str) -> bool | None:
        """Return whether this standby has the conntrack entries of a group; None if it does not report that."""
        return next((g.in_sync for g in self.groups or () if g.name == group), None)

    def undecided(self, group: str) -> tuple[str, ...]:
        """Return the monitors, health checks and host services of a group that have no result on this member yet."""
        return next((tuple(g.undecided or ()) for g in self.groups or () if g.name == group), ())

    def owner(self, group: str) -> str | None:
        """Return the owner of a group as seen by this member."""
        return next((g.owner for g in self.groups or () if g.name == group), None)


class Status(LenientModel):
    """The observed state."""

    observed_generation: Int64 | None = None
    """The newest generation of the spec that the operator has processed."""
    owners: Annotated[str, Field(max_length=limits.OWNERS_TEXT)] | None = None
    """The owner of each group as GROUP=OWNER, for kubectl get. OWNER may be <none> or <unknown>. Long lists are
    shortened."""
    addresses: Annotated[str, Field(max_length=limits.ADDRESSES_TEXT)] | None = None
    """The first three shared addresses in the members' configuration, for kubectl get. A last item such as +5 counts
    the others."""
    members: Count | None = None
    """How many members are ready, such as 1/2."""
    unknown_members: Annotated[Many[_NodeName], Field(max_length=limits.MEMBERS), Ordered] | None = None
    """The members whose agent does not run or cannot report. Ignore what they have written to nodes and groups."""
    conditions: Annotated[Many[Condition], Field(max_length=limits.CONDITIONS), ListMap("type")] = ()
    """The conditions Ready, Accepted, Programmed, Available, Verified, FailoverReady and Degraded, and with
    fastTakeover FastTakeoverArmed. Reconciling and Stalled exist only while they are True."""
    groups: Annotated[Many[GroupRecord], Field(max_length=limits.GROUPS), ListMap("name")] = ()
    """The owner of each group."""
    nodes: Annotated[Many[NodeStatus], Field(max_length=limits.MEMBERS), ListMap("name")] = ()
    """The report of each member."""


_KEY_EXCHANGE = ("name", "publicKey", "sendKey", "acceptKeys")


def read_status(raw: Mapping[str, Any]) -> tuple[Status, frozenset[str]]:
    """Parse a status that the API server has admitted. Returns it, and the nodes whose entry cannot be read.

    The API server admits some values that Python rejects, such as a time in the year 0, and every agent can write
    them. That must not hide what the others report. An unreadable entry of a node is reduced to its key exchange, so
    that a change of the secret can go on. That of a group loses its time. Anything else that is unreadable is omitted.
    """
    nodes = []
    unreadable = set()
    for entry in raw.get("nodes") or ():
        node = _parse(NodeStatus, entry)
        if node is None:
            unreadable.add(entry["name"])
            key_exchange = {field: entry.get(field) for field in _KEY_EXCHANGE}
            node = _parse(NodeStatus, {**key_exchange, "groups": []})
        nodes.append(node)
    groups = [
        _parse(GroupRecord, entry) or _parse(GroupRecord, {**entry, "since": None}) for entry in raw.get("groups") or ()
    ]
    conditions = [_parse(Condition, entry) for entry in raw.get("conditions") or ()]
    lists = {
        "nodes": tuple(filter(None, nodes)),
        "groups": tuple(filter(None, groups)),
        "conditions": tuple(filter(None, conditions)),
    }
    summary = _parse(Status, {field: value for field, value in raw.items() if field not in lists}) or Status()
    return summary.model_copy(update=lists), frozenset(unreadable)


_Model = TypeVar("_Model", bound=LenientModel)


def _parse(model: type[_Model], raw: Mapping[str, Any]) -> _Model | None:
    try:
        return model.model_validate(raw)
    except ValidationError:
        return None
