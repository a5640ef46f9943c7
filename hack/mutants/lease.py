"""Mutants of the rules about leases, restarts and late nodes."""

from __future__ import annotations

from hack.mutants.kinds import Mutant

_L = "sim/schedules/test_lease.py::"
_Q = "core/test_quiet.py::"
_P = "core/test_blocked_ports.py::"
_T = "sim/schedules/test_time.py::"

LEASE = (
    Mutant(
        "lifetime-below-dead",
        "the lifetime of an address leaves room for two lost frames",
        "lifetime_ms",
        "dead_ms - 2 * keepalive_ms",
        "dead_ms",
        _L + "test_no_second_holder_after_a_kill_with_tolerated_lost_frames",
    ),
    Mutant(
        "kernel-removes-addresses-on-time",
        "the kernel may remove an expired address up to 1.1 s late",
        "KERNEL_LATE_MS",
        "...",
        "0",
        _L + "test_no_second_holder_after_a_kill_with_tolerated_lost_frames",
    ),
    Mutant(
        "newest-dead-only",
        "lifetimes follow the smallest dead interval of the last three frames",
        "FRAMES_REMEMBERED",
        "...",
        "1",
        _L + "test_no_second_holder_if_the_standby_missed_longer_intervals",
    ),
    Mutant(
        "no-top-up",
        "addresses are also renewed between frames if the keepalive interval is long and the lifetime is short",
        "AddressPlan.top_up",
        "0 < lease.top_up_ms <= now",
        "False",
        _L + "test_healthy_owner_keeps_its_address_despite_dead_standbys_and_lost_frames",
    ),
    Mutant(
        "quiet-lease-has-no-limit",
        "the lease of quiet addresses ends before a peer takes over",
        "AddressLease.end_ms",
        "return ...",
        "return self._expiry_ms",
        _Q + "test_lease_of_quiet_addresses_ends_with_the_limit_of_the_guardian",
    ),
    Mutant(
        "refused-owner-keeps-addresses",
        "an owner whose frames are refused removes its quiet addresses",
        "Node._handle_send_failure",
        "now >= lease.limit_ms",
        "False",
        _Q + "test_owner_whose_frames_are_refused_removes_quiet_addresses_at_the_limit",
    ),
    Mutant(
        "resumes-behind-a-blocked-port",
        "a former owner whose only link has come back adds no address until it hears a member",
        "Reachability.may_resume",
        "return ...",
        "return True",
        _P + "test_replugged_owner_resumes_late_if_a_member_may_have_taken_over",
    ),
    Mutant(
        "carrier-is-connectivity",
        "a member whose only link has come back claims nothing until it hears a member",
        "Reachability.may_claim",
        "return ...",
        "return True",
        _P + "test_replugged_standby_claims_only_after_the_initial_dead_interval",
    ),
    Mutant(
        "empty-handed-owner-wins",
        "an owner that holds addresses beats one that withholds all of them",
        "Claim.strength",
        "not self.withholds_all",
        "True",
        _P + "test_owner_keeps_its_addresses_against_a_higher_epoch_without_any",
    ),
    Mutant(
        "no-gate",
        "every addition, renewal and announcement first checks that the node may hold it",
        "AddressPlan.may_hold",
        "return ...",
        "return True",
        _T + "test_announcement_is_dropped_if_the_lease_ends_before_it_is_sent",
    ),
    Mutant(
        "never-late",
        "a node that notices that it ran late suspends its ownership",
        "is_late",
        "return ...",
        "return False",
        _T + "test_member_that_lost_the_newest_frames_claims_nothing",
    ),
    Mutant(
        "late-node-declares-members-dead",
        "a late node declares no member dead for the largest dead interval of any member",
        "StallGuard.finish_recovery",
        "now < self.recovery.until_ms",
        "False",
        _T + "test_member_that_lost_the_newest_frames_claims_nothing",
    ),
    Mutant(
        "resumes-unacknowledged",
        "a suspended owner waits until every member that it hears has acknowledged a newer frame",
        "StallGuard.is_acknowledged",
        "bool(heard) and all(peer.life.complete_ack > self.recovery.ack_floor for peer in heard)",
        "True",
        _T + "test_frozen_owner_that_missed_a_claim_holds_nothing_until_acknowledged",
    ),
    Mutant(
        "lease-does-not-lapse",
        "a node also counts as late if its lease has expired",
        "AddressPlan.has_lapsed",
        "0 < self.lease.end_ms <= now",
        "False",
        _T + "test_late_owner_resumes_when_acknowledged_or_alone",
    ),
    Mutant(
        "missing-carrier-ignored",
        "a node without a carrier on any heartbeat link for a dead interval counts as late",
        "StallGuard.is_isolated",
        "return ...",
        "return False",
        "sim/schedules/test_election.py::test_switch_reboot_moves_no_group",
    ),
    Mutant(
        "adopts-unacknowledged",
        "adopted addresses are not renewed until a living peer has acknowledged this incarnation",
        "_adopt_or_leave",
        "node.awake and node.acknowledged and (...)",
        "node.awake",
        "core/test_leases.py::test_adopted_address_is_not_renewed_before_an_acknowledgement",
    ),
    Mutant(
        "adopts-without-witness",
        "a restarted member adopts only addresses that the kernel still holds with time left",
        "left_behind",
        "{address: ... for address in addresses if ...}",
        "{address: left_ms.get(address, 5_000) for address in addresses}",
        _L + "test_state_file_of_another_node_adopts_nothing",
    ),
    Mutant(
        "standby-before-the-cleanup",
        "a member reports Standby only after its kernel has removed all addresses of the group",
        "_holds_none",
        "return ...",
        "return True",
        _L + "test_restarted_member_reports_standby_only_after_the_cleanup",
    ),
)
