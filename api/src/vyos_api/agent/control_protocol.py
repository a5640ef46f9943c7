"""Requests to the heartbeat daemon over its control socket, and its replies (docs/control-socket.md).

The clients are kube-sync and the command line. There are three views of a daemon: the *report* has what kube-sync
writes to the resource's status, the *status* has the details for the command line, and the *metrics* add counters.

Each message is one line of JSON. Daemon and client may have different versions: unknown fields are ignored, and a field
that is added later needs a default. States, reasons and kinds are plain strings here, because a newer daemon may have
more.
"""

from __future__ import annotations

from typing import Annotated, Any

import msgspec

from vyos_api.states import WitnessAnswer
from vyos_api.status.problems import Problem

TIMEOUT_MS = 30_000
TIMEOUT_MAX_MS = 60_000
"""The maximum timeout of a long poll. During a poll, the daemon does not notice that the client is gone."""
_PORTS_DAMAGE_MAX = 63
"""The most damage of a member whose only faults are some of its ports (docs/protocol.md [PORT-4])."""

Natural = Annotated[int, msgspec.Meta(ge=0)]
Timeout = Annotated[int, msgspec.Meta(ge=0, le=TIMEOUT_MAX_MS)]


class Message(msgspec.Struct, frozen=True, rename="camel"):
    """Base class of all JSON objects on the control socket."""


class Request(Message, frozen=True, tag_field="op", omit_defaults=True):
    """Base class of the requests. Each subclass sets the field `op` with its tag."""


class Answer(Message, frozen=True, kw_only=True):
    """The reply to a successful request."""

    ok: bool = True


class Failure(Message, frozen=True):
    """The reply to a request that failed. `error` is a human-readable message."""

    error: str = ""
    ok: bool = False


def validation_text(error: msgspec.ValidationError) -> str:
    """Return what is wrong with a message. The text begins with the path of the field."""
    text, _, path = str(error).partition(" - at `$")
    where = path.strip("`.")
    return f"{where}: {text}" if where else text


# -- report


class Count(Message, frozen=True):
    """The number of ready items and of all items."""

    ready: int
    all: int

    @property
    def text(self) -> str:
        """Return the form used in the status, such as 1/2."""
        return f"{self.ready}/{self.all}"


class GroupReport(Message, frozen=True):
    """The facts of a group that belong in the resource's status. Each change of them causes a write to the API."""

    name: str
    state: str
    """This member's own state: Listening, Standby, Owner, ..."""
    owner: str | None
    """The owner as this member sees it."""
    epoch: int | None
    since_ms: int
    """Wall-clock time of this member's last change of state."""
    reason: str | None
    addresses: tuple[str, ...]
    """The addresses that the kernel holds."""
    services: tuple[str, ...]
    """The host services that run here."""
    in_sync: bool | None = None
    """Whether this standby has the owner's conntrack entries; None on other members, and without connection sync."""
    connections_lost: bool = False
    """Whether this member owns the group, and took it although it was not in sync."""
    favored: bool = False
    """Whether the member is preferred for the group's Services, because its Node is Ready and a peer's Node is not."""
    uplinks: tuple[str, ...] | None = None
    """The addresses that this owner has from the provider. Empty on a standby; None if the group has no uplinks."""
    undecided: tuple[str, ...] = ()
    """The monitors and health checks without a result here, except the checks of Kubernetes Services, and the host
    services that have not yet run for long enough to count as started."""


class KeyNumbers(Message, frozen=True):
    """The IDs of the heartbeat keys in use. It contains no secrets."""

    send: int
    accept: tuple[int, ...]


class Votes(Message, frozen=True):
    """The votes that a member can count on to own a group."""

    present: int
    needed: int
    witness: str | None
    """A WitnessState; None if the Kubernetes API has no vote."""


class FastTakeoverState(Message, frozen=True):
    """The fast takeover of one member."""

    state: str
    """A value of `Arming`, which is Armed or the reason why the fast takeover is not armed."""
    false_takeovers: int = 0
    """How often this daemon has wrongly declared an owner dead."""
    last_false_takeover_ms: int | None = None
    """The wall-clock time at which the daemon noticed its last false takeover."""
    silence_ms: int | None = None
    """How long the owner was silent before the last false takeover."""


class ClusterReport(Message, frozen=True):
    """One cluster that the daemon serves."""

    cluster: str
    uid: str
    generation: int
    groups: tuple[GroupReport, ...]
    peers: Count
    monitors: Count
    interfaces: Count
    problems: tuple[Problem, ...] = msgspec.field(name="deviations")
    keys: KeyNumbers | None = None
    drops: dict[str, int] = {}
    """The number of dropped frames by reason."""
    checks: Count | None = None
    """How many health checks pass; None if there are none."""
    votes: Votes | None = None
    """The votes that this member has; None if the members do not vote."""
    catching_up: bool = False
    """Whether this member has just started, and still waits for its first copy of a group's conntrack entries, or for
    a port to pass traffic."""
    fast_takeover: FastTakeoverState | None = None
    """The state of the fast takeover; None without `spec.fastTakeover`."""
    taken_over_ms: dict[str, int] = {}
    """The host services that were enabled and running when this node first managed them, with that wall-clock time."""

    @classmethod
    def not_running(cls, cluster: str, uid: str) -> ClusterReport:
        """Return the report of a cluster that the daemon does not serve."""
        none = Count(0, 0)
        return cls(cluster, uid, 0, (), none, none, none, ())


class Refusal(Message, frozen=True):
    """A configuration that the daemon rejected."""

    cluster: str
    generation: int
    message: str


class Process(Message, frozen=True):
    """Scheduling and memory statistics of the daemon's process."""

    memory_locked: bool
    real_time: bool
    loop_lag_ms: float
    """The longest delay of the event loop in the last minute."""
    loop_late: int
    """How often the event loop was delayed by 20 ms or more."""
    collect_ms: float
    """The longest garbage collection."""


class Report(Message, frozen=True):
    """The whole report of a daemon."""

    revision: int
    node: str
    agent_version: str
    instance: str
    """Identifies a run of the daemon."""
    clusters: tuple[ClusterReport, ...]
    refused: tuple[Refusal, ...]
    process: Process | None = None
    daemon_problems: tuple[Problem, ...] = msgspec.field(default=(), name="weaknesses")
    """Problems of the kind Agent. Their `name` is the affected cluster, or empty for all."""
    listed_units: dict[str, frozenset[str]] = {}
    """The host services that each cluster has had here and is assumed to list, even if it is no longer served."""


class ReportRequest(Request, frozen=True, tag="report"):
    """Return the report. With `after`, first wait until its revision differs from `after`, or until the timeout."""

    after: Natural | None = None
    timeout_ms: Timeout = TIMEOUT_MS


class ReportAnswer(Answer, frozen=True):
    """The reply to `report`."""

    report: Report


# -- configure, force, restart


class ConfigureRequest(Request, frozen=True, tag="configure"):
    """Serve exactly these clusters. `daemon/config/configure_request.py` validates each of them on its own."""

    clusters: Any = None
    unlisted_units: dict[str, frozenset[str]] = {}
    """The entries of `Report.listed_units` that no longer apply, for clusters that are not in `clusters`."""


class ConfigureAnswer(Answer, frozen=True):
    """The reply to `configure`."""

    refused: tuple[Refusal, ...] = ()


class ForceRequest(Request, frozen=True, tag="force"):
    """Take groups, or hand them over."""

    to: str = ""
    """Active or Standby."""
    cluster: str | None = None
    group: str | None = None
    insist: bool = False
    """Move a group even if its target is not in sync."""
    override: bool = False
    """Move a group whatever the target's ports and rank, and keep it there."""
    drop_if_unable: bool = False
    """Drop the request for a group as soon as this member could not take it, because the client reports a failure."""


class ForceAnswer(Answer, frozen=True):
    """The reply to `force`, which lists the affected clusters."""

    clusters: tuple[str, ...]


class RestartRequest(Request, frozen=True, tag="restart"):
    """Restart the daemon."""


class RestartAnswer(Answer, frozen=True):
    """The reply to `restart`, which identifies the daemon instance that is about to exit."""

    instance: str


# -- witness


class WitnessQuestion(Message, frozen=True):
    """A cluster's request for the vote of the Kubernetes API (docs/protocol.md, section 26)."""

    cluster: str
    uid: str
    request: str
    """Identifies the question."""
    grant_ms: int
    """How long the requested vote must last, as a multiple of 1,000. The value 0 returns the vote."""
    generation: int
    """The generation of the requesting member's configuration."""


class WitnessReply(Message, frozen=True):
    """The result of one WitnessQuestion."""

    request: str
    answer: WitnessAnswer


class WitnessRequest(Request, frozen=True, tag="witness"):
    """Deliver the results of earlier questions, and wait for new questions until the timeout."""

    answers: tuple[WitnessReply, ...] = ()
    timeout_ms: Timeout = TIMEOUT_MS


class WitnessQuestions(Answer, frozen=True):
    """The reply to `witness`: at most one question for each cluster."""

    questions: tuple[WitnessQuestion, ...]


# -- status


class CandidateReport(Message, frozen=True):
    """The ranking criteria of one member, as it reports them."""

    name: str
    state: str | None
    """The member's state in the group; None if nothing is known about the member."""
    rank: int
    candidate: bool
    """Whether the member reports that it could take the group."""
    ready: bool
    """Whether the member is ready for a handover, is heard directly, and has the same generation as this node."""
    monitors: int | None
    """The member's number of reachable or undecided monitors; None if its monitors or checks differ from ours."""
    checks: int | None = None
    """The number of health checks that the member passes; None if its monitors or checks differ from ours."""
    in_sync: bool | None = None
    """Whether the member has the group's conntrack entries; None without connection sync."""
    unserved: int = 0
    """How many of the member's failed checks belong to Kubernetes Services. They weigh less than monitors."""
    favored: bool = False
    """Whether the member is preferred for the group's Services, because its Node is Ready and a peer's Node is not."""
    handicap: tuple[int, ...] = ()
    """The member's damage, and then its forwarding problems (docs/protocol.md [GATEWAY-3]); empty if it has neither."""
    worse_in: str = ""
    """The first RankingCriterion in which the member is behind the best one; empty for that one."""
    holds_addresses: bool | None = None
    """Whether the kernel of this owner has the addresses; None for other members."""
    awaits_services: bool = False
    """Whether the member owns the group, and its host services do not run."""

    @property
    def unable_to_forward(self) -> bool:
        """Whether the member has a forwarding problem. One broken port among several, such as a VLAN, is none."""
        if not self.handicap:
            return False
        damage, *forwarding_problems = self.handicap
        return damage > _PORTS_DAMAGE_MAX or any(forwarding_problems)


class HandoverReport(Message, frozen=True):
    """A planned move that is under way."""

    target: str
    reason: str
    given: bool
    """Whether the owner has given the group to the target. Before that, it has only asked the target."""


class CheckStatus(Message, frozen=True):
    """The result of one health check on this node."""

    passes: bool | None
    """Whether the check passes; None until it has a result."""
    problem: str = ""


class ConnectionCounts(Message, frozen=True):
    """The connection sync of one group on this node."""

    entries: int | None = None
    """How many connections the group has on its owner; None while no copy is made. Connections that end during a
    complete copy are counted until the next complete copy."""
    lag_ms: int | None = None
    """The round-trip time of the stream to this standby or, on the owner, to the slowest standby."""
    sent: int = 0
    received: int = 0
    """The number of conntrack updates since the sync process started."""
    refused: int = 0
    """The number of received conntrack entries that could not be written."""


class GroupStatus(GroupReport, frozen=True, kw_only=True):
    """Everything that the daemon knows about a group. The command line and the metrics are derived from it.

    Counters, and other facts that change in a steady state, belong here and not in GroupReport.
    """

    members: tuple[str, ...]
    """The group's members in order of preference."""
    maintenance: tuple[str, ...]
    failback_ms: int | None
    """The failback delay; None if autoFailback is off."""
    resources: tuple[str, ...]
    """The configured addresses, then the host services."""
    objects: tuple[str, ...] = ()
    """The configured virtual MAC addresses, routes and rules."""
    monitors: dict[str, bool | None]
    """Whether this node reaches each monitor; None while undecided."""
    checks: dict[str, CheckStatus] = {}
    """The health checks by name."""
    service_state: str | None
    """The state of the host services here; None if there are none, or if nothing is known yet."""
    waits: tuple[str, ...]
    """Why this member does not claim a group without an owner, as clauses."""
    handover: HandoverReport | None
    candidates: tuple[CandidateReport, ...]
    """All members, best first."""
    connections: ConnectionCounts | None = None
    """The counters of connection sync; None without connection sync."""
    owner_forwarding: dict[str, bool | None] = {}
    """Whether the present owner passes each forwarding check, as this standby observes it; None without a result."""
    kept_because: str = ""
    """Why this member keeps the group although it has a fault, as a clause; empty otherwise."""
    settle_ms: int = 0
    """How long a check with `when: Owner` may need to fail on a new owner. Until then, the check passes."""
    forwarding_ms: int = 0
    """How long a forwarding check may need to fail on a new owner."""
    peer_problems: dict[str, str] = {}
    """Why connections would not survive a move, by member. A standby has only the owner's message."""
    standby_problems: tuple[Problem, ...] = ()
    """What the heartbeats and the sync stream show about the other standbys."""
    overridden: bool = False
    """Whether the owner has the group by `force --override`."""


class PeerStatus(Message, frozen=True):
    """One other member, and the links on which its heartbeats arrived within its dead interval."""

    name: str
    state: str
    links: tuple[str, ...]
    has_failed: bool = False
    """Whether the member has left because its daemon crashed or hangs, and not because it was stopped."""


class ClusterStatus(Message, frozen=True):
    """One cluster as this member sees it."""

    cluster: str
    generation: int
    groups: tuple[GroupStatus, ...]
    peers: tuple[PeerStatus, ...]
    interfaces: dict[str, bool]
    monitors: dict[str, bool | None]
    """Whether this node reaches the monitors of all its groups, by canonical address; None while undecided."""
    problems: tuple[Problem, ...] = msgspec.field(name="deviations")
    votes: Votes | None = None
    """The votes that this member has; None if the members do not vote."""
    fast_takeover: FastTakeoverState | None = None
    """The state of the fast takeover; None without `spec.fastTakeover`."""
    drops: dict[str, int] = {}
    """The number of dropped frames by reason, as in ClusterReport."""
    large_sets: tuple[str, ...] = ()
    """The sets and maps of nftables that have too many elements to be compared with those of other members."""
    notices: tuple[Problem, ...] = ()
    """What may or may not be a fault, such as a slow hook. It is only shown, and is in no report."""
    hooks_off: bool = False
    """Whether the daemon has no directory of hooks. That is no problem, because it cannot tell whether any exist."""


class StatusRequest(Request, frozen=True, tag="status"):
    """Return the state of all clusters. `after` and `timeout_ms` work as in ReportRequest."""

    after: Natural | None = None
    timeout_ms: Timeout = TIMEOUT_MS
    changes_only: bool = False
    """Whether a reply with a higher revision than `after` omits the clusters whose report has not changed since."""


class StatusAnswer(Answer, frozen=True):
    """The reply to `status`, a snapshot of one moment."""

    node: str
    revision: int
    """The revision of the report."""
    clusters: tuple[ClusterStatus, ...]
    refused: tuple[Refusal, ...]
    daemon_problems: tuple[Problem, ...] = msgspec.field(default=(), name="weaknesses")


# -- history


class Move(Message, frozen=True):
    """One change of ownership in which this member took part."""

    group: str
    kind: str
    """What this member did: Taken, Adopted, Given, Kept or Released."""
    reason: str
    """The Reason for which the move began."""
    outcome: str | None
    """The Reason with which a handover ended."""
    peer: str | None
    """The other member, such as the previous owner."""
    epoch: int
    at_ms: int
    """The wall-clock time of the decision."""
    steps_ms: dict[str, int]
    """The time of each step, relative to the decision, such as {"lastBeat": -1004, "addresses": 3}."""
    explanation: str = ""
    """A sentence with the cause, if the daemon knows more than the text of `reason`. Programs must not parse it."""


class ClusterHistory(Message, frozen=True):
    """The last moves of one cluster, newest first."""

    cluster: str
    since_ms: int
    groups: tuple[str, ...]
    moves: tuple[Move, ...]


class HistoryRequest(Request, frozen=True, tag="history"):
    """Return the last moves."""

    cluster: str | None = None
    group: str | None = None


class HistoryAnswer(Answer, frozen=True):
    """The reply to `history`."""

    node: str
    clusters: tuple[ClusterHistory, ...]


# -- metrics


class Transitions(Message, frozen=True):
    """The number of this member's changes to one state for one reason."""

    group: str
    state: str
    reason: str
    count: int


class PeerGaps(Message, frozen=True):
    """A non-cumulative histogram of the intervals between one peer's heartbeats."""

    counts: tuple[int, ...]
    sum_ms: int


class Gaps(Message, frozen=True):
    """The intervals between heartbeats."""

    bounds_ms: tuple[int, ...]
    peers: dict[str, PeerGaps]


class Silences(Message, frozen=True):
    """A non-cumulative histogram of the time until the owner replies to a ping. The last bucket is unbounded."""

    bounds_ms: tuple[int, ...]
    counts: tuple[int, ...]
    sum_ms: float


class ClusterMetrics(ClusterStatus, frozen=True, kw_only=True):
    """The status of one cluster, and its counters.

    The `members`, `resources`, `objects` and `candidates` of its groups are empty. No metric needs them, and they may
    have megabytes.
    """

    transitions: tuple[Transitions, ...]
    send_errors: dict[str, dict[str, int]]
    gaps: Gaps
    silences: Silences | None = None


class Metrics(Message, frozen=True):
    """Counters and current values for monitoring."""

    node: str
    agent_version: str
    refused: int
    """The number of configurations that the daemon has rejected."""
    process: Process
    clusters: tuple[ClusterMetrics, ...]
    sync_errors: dict[str, int] = {}
    """How often connection sync has rejected a peer, lost events or ended, by reason."""
    daemon_problems: tuple[Problem, ...] = msgspec.field(default=(), name="weaknesses")


class MetricsRequest(Request, frozen=True, tag="metrics"):
    """Return the metrics."""


class MetricsAnswer(Answer, frozen=True):
    """The reply to `metrics`."""

    metrics: Metrics
