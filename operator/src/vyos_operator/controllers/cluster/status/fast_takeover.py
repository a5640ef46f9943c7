"""Whether a standby would take over before the dead interval, for the condition FastTakeoverArmed. Pure."""

from __future__ import annotations

from vyos_api.agent.node_config import NodeConfig
from vyos_api.models.status import Status
from vyos_api.states import Arming
from vyos_operator.controllers.cluster.status.health import ClusterHealth


def arming(running: NodeConfig, health: ClusterHealth, status: Status) -> tuple[str, Arming, str]:
    """Return the status, reason and message of FastTakeoverArmed. With two groups, both members may be standbys."""
    living = (entry for entry in status.nodes if entry.name in health.living and entry.name in running.members)
    states = {entry.name: entry.fast_takeover.state if entry.fast_takeover else Arming.NOT_ENABLED for entry in living}
    standbys = {name: state for name, state in states.items() if state != Arming.NOT_STANDBY}
    for name, state in standbys.items():
        if state != Arming.ARMED:
            reason = Arming.named(state)
            return "False", reason, f"{name} would wait for the dead interval. {reason.text}"
    if not standbys or len(states) < len(running.members):
        message = "The members do not report both an owner and a standby: see the FailoverReady condition."
        return "False", Arming.NOT_STANDBY, message
    names = " and ".join(sorted(standbys))
    return "True", Arming.ARMED, f"{names} would take over after {running.fast_takeover_ms} ms without an echo reply."
