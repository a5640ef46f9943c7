"""Find the mistakes in a group's list of units: units that are not allowed, and units that systemd starts by itself."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from vyos_agent.daemon.host.systemd import AFFECTED_MAX, UP, AffectedUnits, UnitState
from vyos_api.host_units import HostUnits
from vyos_api.status.finding import Finding


def forbidden(units: Mapping[str, AffectedUnits], allowed: HostUnits) -> dict[str, str]:
    """Return the units that are not allowed, with the reason for each."""
    reasons = {}
    for unit, affected in units.items():
        reason = allowed.refusal(affected.names, affected.stopped)
        if len(affected.stopped) >= AFFECTED_MAX:
            reason = f"systemd stops more than {AFFECTED_MAX} units with it"
        if reason is not None:
            aliases = sorted(affected.names - {unit})
            reasons[unit] = f"{reason} (it is also named {aliases[0]})" if aliases else reason
    return reasons


async def triggered(
    units: Mapping[str, AffectedUnits], read_state: Callable[[str], Awaitable[UnitState]]
) -> dict[str, Finding]:
    """Return the units of which the group lists only a half: the service, or its socket, path or timer."""
    listed = {name for affected in units.values() for name in affected.names}
    findings = {}
    for unit, affected in units.items():
        for trigger in sorted(affected.triggered_by - listed):
            if (await read_state(trigger)).active in UP:
                hint = f"list {trigger} before it, or instead"
                findings[unit] = Finding(f"{trigger} starts it on a standby, too", hint)
        # A socket with Accept=yes starts instances of a template, and only conflicts with the service.
        for rival in sorted(affected.conflicted_by - listed):
            if rival.endswith(".socket") and (await read_state(rival)).active in UP:
                findings[unit] = Finding(f"{rival} replaces it on a standby", f"list {rival} instead")
        for service in sorted(affected.triggers - listed):
            state = await read_state(service)
            if state.active in UP and not state.job and (await read_state(unit)).at_rest:
                findings[unit] = Finding(f"{service} keeps running without it", f"list {service} after it")
    return findings
