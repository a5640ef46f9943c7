"""The conditions of a VyosCluster and their reasons, which docs/conditions.md explains. Standard library only."""

from __future__ import annotations

import enum

from vyos_api.states import Arming


class ConditionType(enum.StrEnum):
    """The conditions of a VyosCluster."""

    READY = "Ready"
    """The newest generation is accepted, and each group's owner runs it, with its addresses and host services."""
    ACCEPTED = "Accepted"
    """The spec can be applied as written."""
    PROGRAMMED = "Programmed"
    """Every member runs the newest generation."""
    AVAILABLE = "Available"
    """Every group has exactly one owner, seen by every living member."""
    VERIFIED = "Verified"
    """Only the owner replies for each address on the LAN."""
    FAILOVER_READY = "FailoverReady"
    """Each owner serves its clients, and each standby could replace it."""
    FAST_TAKEOVER_ARMED = "FastTakeoverArmed"
    """The standby would take over after `fastTakeover.timeout`. This condition exists only with that field."""
    DEGRADED = "Degraded"
    """Something is wrong, although the addresses may be served."""
    RECONCILING = "Reconciling"
    """Ready is not True yet (kstatus). This condition exists only while it is True."""
    STALLED = "Stalled"
    """The newest generation is rejected (kstatus). This condition exists only while it is True."""


class ReadyReason(enum.StrEnum):
    """The reasons that only Ready has. Otherwise, it repeats the most important reason of the other conditions."""

    HEALTHY = "Healthy"
    STARTING = "Starting"


class AcceptedReason(enum.StrEnum):
    """Why a spec is accepted or not."""

    ACCEPTED = "Accepted"
    INVALID_SPEC = "InvalidSpec"
    SECRET_NOT_FOUND = "SecretNotFound"  # noqa: S105 (a reason, no password)
    INVALID_SECRET = "InvalidSecret"  # noqa: S105 (a reason, no password)
    ADDRESS_CONFLICT = "AddressConflict"
    NODE_HAS_ADDRESS = "NodeHasAddress"
    NODE_NOT_FOUND = "NodeNotFound"
    NO_AGENT = "NoAgent"


class ProgrammedReason(enum.StrEnum):
    """Why the members run the newest generation or not."""

    PROGRAMMED = "Programmed"
    ROTATING_KEY = "RotatingKey"
    PENDING = "Pending"
    NOT_ACCEPTED = "NotAccepted"
    WRITE_DENIED = "WriteDenied"
    REFUSED = "Refused"
    DEFERRED = "Deferred"
    PAUSED = "Paused"


class AvailableReason(enum.StrEnum):
    """Why the groups are served or not."""

    AVAILABLE = "Available"
    PENDING = "Pending"
    NO_HEARTBEAT_LINK = "NoHeartbeatLink"
    ADDRESS_OCCUPIED = "AddressOccupied"
    NO_QUORUM = "NoQuorum"
    NO_OWNER = "NoOwner"
    SPLIT_BRAIN = "SplitBrain"
    DISAGREEMENT = "Disagreement"
    NO_AGENTS = "NoAgents"
    NOT_REPORTING = "NotReporting"
    NOT_INSTALLED = "NotInstalled"


class VerifiedReason(enum.StrEnum):
    """Whether the addresses respond on the LAN. Agents report problems under these names."""

    VERIFIED = "Verified"
    NOT_CHECKED = "NotChecked"
    NO_ANSWER = "NoAnswer"
    WRONG_MAC = "WrongMAC"
    TWO_MACS = "TwoMACs"
    VIRTUAL_MAC_DROPPED = "VirtualMACDropped"
    OTHER = "Other"


class FailoverReason(enum.StrEnum):
    """Whether clients are served now, and after a failover. Agents report problems under these names.

    Of several problems, the condition has the reason that is first in this list.
    """

    READY = "Ready"
    NOT_REPORTING = "NotReporting"
    CHECKING = "Checking"
    OWNER_UNHEALTHY = "OwnerUnhealthy"
    NO_STANDBY = "NoStandby"
    STANDBY_UNHEALTHY = "StandbyUnhealthy"
    NO_SPARE_VOTE = "NoSpareVote"
    PORT_FAILED = "PortFailed"
    HEARTBEATS_LOST = "HeartbeatsLost"
    NOT_RUNNING = "NotRunning"
    KERNEL_UNSUPPORTED = "KernelUnsupported"
    CONFIGURATION_DIFFERS = "ConfigurationDiffers"
    NOT_FORWARDING = "NotForwarding"
    NO_NAT = "NoNAT"
    SUBNET_DIVERTED = "SubnetDiverted"
    UPLINK_DOWN = "UplinkDown"
    UPLINK_IN_USE = "UplinkInUse"
    UPLINK_OVERLAPS = "UplinkOverlaps"
    NO_UPLINK_ADDRESS = "NoUplinkAddress"
    NEXT_HOP_UNREACHABLE = "NextHopUnreachable"
    FORWARDING_FAILED = "ForwardingFailed"
    FORWARDING_UNKNOWN = "ForwardingUnknown"
    VIRTUAL_MAC_UNMATCHED = "VirtualMACUnmatched"
    MTU_DIFFERS = "MTUDiffers"
    RULESET_DIFFERS = "RulesetDiffers"
    TABLE_TOO_SMALL = "TableTooSmall"
    ENTRIES_REFUSED = "EntriesRefused"
    NOT_IN_SYNC = "NotInSync"
    ASYMMETRIC_PATH = "AsymmetricPath"
    OWN_ADDRESS = "OwnAddress"
    NAT_NOT_SYNCED = "NATNotSynced"
    UNLISTED_NETWORK = "UnlistedNetwork"
    NODE_HAS_ADDRESS = "NodeHasAddress"
    NOT_VERIFIED = "NotVerified"
    OVERRIDDEN = "Overridden"
    CORDONED = "Cordoned"
    HANDOVER_FAILED = "HandoverFailed"
    BACKING_OFF = "BackingOff"
    PORT_UNVERIFIED = "PortUnverified"
    OTHER = "Other"


class DegradedReason(enum.StrEnum):
    """The reasons of the condition Degraded."""

    HEALTHY = "Healthy"
    NOT_RUNNING = "NotRunning"
    MEMBER_DOWN = "MemberDown"
    INTERFACE_DOWN = "InterfaceDown"
    NO_HEARTBEAT_LINK = "NoHeartbeatLink"
    ADDRESS_OCCUPIED = "AddressOccupied"
    MONITOR_UNREACHABLE = "MonitorUnreachable"
    CHECK_FAILED = "CheckFailed"
    SERVICE_FAILED = "ServiceFailed"
    SERVICE_NOT_ALLOWED = "ServiceNotAllowed"
    SERVICE_TRIGGERED = "ServiceTriggered"
    HOOK_FAILED = "HookFailed"
    HOOK_REFUSED = "HookRefused"
    ADDRESS_FAILED = "AddressFailed"
    ROUTING_FAILED = "RoutingFailed"
    HEARTBEATS_LOST = "HeartbeatsLost"
    NO_QUORUM = "NoQuorum"
    FENCE_FAILED = "FenceFailed"
    TASK_FAILED = "TaskFailed"
    STATE_NOT_SAVED = "StateNotSaved"
    THROTTLED = "Throttled"
    NOT_REAL_TIME = "NotRealTime"
    DAEMON_OUTDATED = "DaemonOutdated"
    OVERRIDDEN = "Overridden"
    ROLLOUT_WAITING = "RolloutWaiting"
    HANDOVER_OVERDUE = "HandoverOverdue"
    SPLIT_BRAIN = "SplitBrain"
    PEER_UNHEARD = "PeerUnheard"
    FOREIGN_EXTERNAL_IP = "ForeignExternalIP"
    OWNER_LABELS_DISABLED = "OwnerLabelsDisabled"
    SERVICES_DISABLED = "ServicesDisabled"
    WRITE_DENIED = "WriteDenied"
    OTHER = "Other"
    SEVERAL = "Several"


class ServiceReason(enum.StrEnum):
    """The reasons of the Events about a Service of type LoadBalancer."""

    INVALID_ANNOTATION = "InvalidAnnotation"
    """An annotation is missing or cannot be read."""
    GROUP_NOT_FOUND = "GroupNotFound"
    """There is no such VyosCluster or group."""
    NO_ADDRESS = "NoAddress"
    """The group does not have the selected address, or none of the Service's IP family."""
    NOT_ALLOWED = "NotAllowed"
    """The group's namespaceSelector does not select the Service's namespace."""
    PORT_CONFLICT = "PortConflict"
    """Another Service has the same address, port and protocol."""
    SERVICES_DISABLED = "ServicesDisabled"
    """The operator is installed without operator.services.enabled."""
    FIELD_IGNORED = "FieldIgnored"
    """A field or an annotation has no effect. This costs the Service no address."""
    NO_POD_ON_STANDBY = "NoPodOnStandby"
    """With externalTrafficPolicy Local, only the group's owner can serve the Service."""
    SERVICE_DOWN = "ServiceDown"
    """With externalTrafficPolicy Local, the group's owner has found no ready pod for longer than a move takes."""


ConditionReason = (
    ReadyReason
    | AcceptedReason
    | ProgrammedReason
    | AvailableReason
    | VerifiedReason
    | FailoverReason
    | Arming
    | DegradedReason
)
"""Every reason that a condition may have."""
