"""Mutants of the rules about addresses that no member has held."""

from __future__ import annotations

from hack.mutants.kinds import Mutant

_PROTOCOL = "core/test_first_use.py::"

FIRST_USE = (
    Mutant(
        "adds-before-it-probes",
        "an owner adds an address that no member has held only after it has probed the LAN",
        "GroupMachine._configured",
        "address.scoped not in withheld",
        "True",
        _PROTOCOL + "test_first_claim_probes_the_addresses",
    ),
    Mutant(
        "adds-an-address-in-use",
        "an address that a stranger has is not added",
        "GroupMachine.record_probe",
        "mine - {address.scoped for address in taken}",
        "mine",
        _PROTOCOL + "test_address_in_use_by_another_host_is_not_added",
    ),
    Mutant(
        "next-owner-adds-an-address-in-use",
        "the next owner does not add addresses that strangers have",
        "PeerAddresses.update",
        "bits & (1 << i)",
        "False",
        _PROTOCOL + "test_next_owner_does_not_add_an_address_in_use",
    ),
    Mutant(
        "probes-in-a-takeover",
        "a takeover does not wait for a probe",
        "_learn_holders",
        "stated.withheld is not None or machine.owner_tracker.last is None",
        "False",
        _PROTOCOL + "test_takeover_does_not_probe_addresses",
    ),
    Mutant(
        "addresses-of-another-owner-probed",
        "an owner that hears another owner adds the addresses that the other one holds",
        "PeerAddresses.update",
        "owner.entry.ready",
        "False",
        _PROTOCOL + "test_claim_of_another_owner_shows_that_the_address_was_held",
    ),
    Mutant(
        "probes-after-a-restart",
        "an address that an earlier incarnation held is not probed",
        "AddressPlan.record_held",
        "machine.first_use.record_held(addresses)",
        "pass",
        _PROTOCOL + "test_address_that_was_too_old_to_be_adopted_is_not_probed",
    ),
    Mutant(
        "probes-a-moved-address",
        "an address that moves to another group is not probed",
        "Groups.configure",
        "{address.scoped for address in group.addresses} - used",
        "{address.scoped for address in group.addresses}",
        _PROTOCOL + "test_address_moved_to_another_group_is_not_probed",
    ),
    Mutant(
        "adds-an-address-in-use-after-it-moved",
        "an address that a stranger has is not added when it moves to another group",
        "AddressMoves.begin",
        "kept = ...",
        "kept = machine.group.addresses",
        _PROTOCOL + "test_address_in_use_is_not_added_after_moving_to_another_group",
    ),
    Mutant(
        "adds-an-address-in-use-after-a-restart",
        "a restarted owner relies on its kernel if another owner does not state its addresses",
        "GroupMachine._probe_missing",
        "address not in snap.node.held",
        "False",
        "sim/schedules/test_first_claim.py::test_restarted_owner_does_not_add",
    ),
)
