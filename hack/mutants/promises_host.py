"""Mutants that break what the documents promise about host services, hooks and the systemd unit."""

from __future__ import annotations

from hack.mutants.kinds import BrokenPromise

_HOST = "node-agent/src/vyos_agent/daemon/host/"
_UNIT = "cli/src/vyos_cluster/commands/manifest.py"

_ALLOWED = "daemon/host/test_allowed_units.py::"
_HOOKS = "daemon/host/test_hooks.py::"
_LIMITS = "daemon/host/test_hook_timeouts.py::"
_MOVES = "daemon/scenarios/failover/test_lan_moves.py::"
_UNIT_TESTS = "daemon/host/test_unit.py::"
_SERVICES = "daemon/host/test_services.py::"

HOST_PROMISES = (
    BrokenPromise(
        "lease-two-timeouts",
        "host-services.md: a service stops before the next owner starts it",
        _HOST + "service_lease.py",
        '"while read -r renewal',
        '"while sleep 1',
        _MOVES + "test_host_service_never_runs_on_two_members",
    ),
    BrokenPromise(
        "lease-too-long",
        "host-services.md: the lease ends before the dead interval",
        _HOST + "service_lease.py",
        "dead_ms - 2 * keepalive_ms - MARGIN_MS",
        "dead_ms + MARGIN_MS",
        _SERVICES + "test_systemd_stops_services_whose_lease_is_not_renewed",
    ),
    BrokenPromise(
        "lease-stops-nothing",
        "host-services.md: systemd stops the services of a dead daemon",
        _HOST + "service_lease.py",
        'Variant("as", list(units))',
        'Variant("as", [])',
        _SERVICES + "test_systemd_stops_services_whose_lease_is_not_renewed",
    ),
    BrokenPromise(
        "lease-timer-too-long",
        "platforms.md: the timer that replaces the socket ends in time, too",
        _HOST + "service_lease.py",
        "life * USEC_PER_MS",
        "2 * life * USEC_PER_MS",
        _SERVICES + "test_host_without_gnu_bash",
    ),
    BrokenPromise(
        "lease-needs-bash",
        "platforms.md: no service stops because a host has no bash",
        _HOST + "service_lease.py",
        "self._lease(READ, stopper_name) | {",
        "self._lease(READ, stopper_name) or {",
        _SERVICES + "test_host_without_gnu_bash",
    ),
    BrokenPromise(
        "lease-outlives-the-guardians-call",
        "host-services.md: the guardian has the services of a dead daemon stopped",
        _HOST + "systemd.py",
        '"all", signal.SIGKILL]',
        '"all", signal.SIGCONT]',
        _MOVES + "test_guardian_ends_the_service_lease",
    ),
    BrokenPromise(
        "service-waits-for-a-hung-bus",
        "host-services.md: only the owner runs the unit, even while D-Bus hangs",
        _HOST + "units.py",
        "self._systemd.silence_s > STOP_REPLY_S / 2",
        "False",
        _SERVICES + "test_released_services_stop_without_a_bus",
    ),
    BrokenPromise(
        "service-runs-on-a-standby",
        "host-services.md: each standby stops the unit",
        _HOST + "units.py",
        "if not await self._cluster.spares(unit):",
        "if self._progress[unit].running_since_s != NOT_YET_S:",
        _SERVICES + "test_service_is_stopped_at_start",
    ),
    BrokenPromise(
        "service-stops-the-kubelet",
        "host-services.md: a unit is rejected if systemd would stop a protected unit with it",
        _HOST + "unit_audit.py",
        "refusal(affected.names, affected.stopped)",
        "refusal(affected.names)",
        _ALLOWED + "test_unit_whose_stop_would_stop_a_needed_unit",
    ),
    BrokenPromise(
        "service-under-an-alias",
        "host-services.md: the aliases of a protected unit are protected",
        _HOST + "systemd.py",
        'frozenset({unit, state.id, *_listed(first, "Names")})',
        "frozenset({unit})",
        _ALLOWED + "test_alias_that_is_added_later",
    ),
    BrokenPromise(
        "hook-in-a-foreign-directory",
        "security.md: the directory of the hooks must belong to root",
        _HOST + "script_permissions.py",
        "_not_only_roots(directory) or _not_only_roots(path)",
        "_not_only_roots(path)",
        _HOOKS + "test_nothing_is_run_from_a_directory",
    ),
    BrokenPromise(
        "hook-of-another-user",
        "security.md: a hook must belong to root",
        _HOST + "script_permissions.py",
        "status.st_uid != 0",
        "False",
        _HOOKS + "test_hook_that_does_not_belong_to_root",
    ),
    BrokenPromise(
        "hook-writable-by-its-group",
        "security.md: only root may be able to write to a hook",
        _HOST + "script_permissions.py",
        "(stat.S_IWGRP | stat.S_IWOTH)",
        "stat.S_IWOTH",
        _HOOKS + "test_hook_writable_by_others",
    ),
    BrokenPromise(
        "hook-inherits-the-environment",
        "host-services.md: a hook gets only the documented variables",
        _HOST + "child_process.py",
        "env=environment,",
        "env=os.environ | environment,",
        _HOOKS + "test_hook_gets_documented_arguments",
    ),
    BrokenPromise(
        "hook-children-survive",
        "host-services.md: a hook is killed with its child processes",
        _HOST + "child_process.py",
        "in _family(process.pid)",
        "in [process.pid]",
        _HOOKS + "test_slow_hook_is_killed_with_its_children",
    ),
    BrokenPromise(
        "hook-output-in-the-status",
        "security.md: the output of a script goes only to the journal",
        _HOST + "child_process.py",
        "await self._fault(argv[0], process.returncode)",
        "str(tail)",
        _HOOKS + "test_output_of_a_check_is_logged_only",
    ),
    BrokenPromise(
        "hook-before-acquire-unlimited",
        "host-services.md: before-acquire is killed after 2 s",
        _HOST + "hooks.py",
        "BEFORE_S if call.event == HookEvent.BEFORE_ACQUIRE else HOOK_S",
        "HOOK_S",
        _LIMITS + "test_before_acquire",
    ),
    BrokenPromise(
        "hook-runs-ten-minutes",
        "host-services.md: a hook is killed after 2 min",
        _HOST + "hooks.py",
        "HOOK_S = 120.0",
        "HOOK_S = 600.0",
        _LIMITS + "test_hook_gets_two_minutes",
    ),
    BrokenPromise(
        "hook-holds-up-the-next",
        "host-services.md: a hook gets only 10 s once another one waits",
        _HOST + "hooks.py",
        "CONTENDED_S = 10.0",
        "CONTENDED_S = 20.0",
        _LIMITS + "test_waiting_hook",
    ),
    BrokenPromise(
        "hook-acquire-outlasts-the-release",
        "host-services.md: a release kills an acquire that takes more than 2 s",
        _HOST + "acquire_repeats.py",
        "PROMPT_S = 2.0",
        "PROMPT_S = 8.0",
        _LIMITS + "test_release",
    ),
    BrokenPromise(
        "hook-killed-by-a-stranger",
        "security.md: an address conflict kills no hook",
        _HOST + "hooks.py",
        "call.event == HookEvent.CONFLICT",
        "False",
        _HOOKS + "test_waiting_conflict_hook_shortens_no_hook",
    ),
    BrokenPromise(
        "unit-trusts-all-processes",
        "security.md: no other user can choose what a reload runs",
        _UNIT,
        "NotifyAccess=main",
        "NotifyAccess=all",
        _UNIT_TESTS + "test_unprivileged_process",
    ),
    BrokenPromise(
        "unit-may-change-apparmor",
        "security.md: the unit denies changes to AppArmor's policy",
        _UNIT,
        " CAP_MAC_ADMIN",
        "",
        _UNIT_TESTS + "test_scripts_can_neither",
    ),
)
