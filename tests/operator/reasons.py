"""The reasons that each condition can have."""

import enum

from vyos_api.condition_reasons import (
    AcceptedReason,
    AvailableReason,
    ConditionType,
    DegradedReason,
    FailoverReason,
    ProgrammedReason,
    ReadyReason,
    VerifiedReason,
)
from vyos_api.states import Arming

ENUMS: dict[str, type[enum.StrEnum]] = {
    ConditionType.READY: ReadyReason,
    ConditionType.ACCEPTED: AcceptedReason,
    ConditionType.PROGRAMMED: ProgrammedReason,
    ConditionType.AVAILABLE: AvailableReason,
    ConditionType.VERIFIED: VerifiedReason,
    ConditionType.FAILOVER_READY: FailoverReason,
    ConditionType.FAST_TAKEOVER_ARMED: Arming,
    ConditionType.DEGRADED: DegradedReason,
}
