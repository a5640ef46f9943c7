"""Mutants that break what the documents promise about the heartbeat keys of a node that was removed from the spec."""

from __future__ import annotations

from hack.mutants.kinds import BrokenPromise

CONTROLLER = "operator/src/vyos_operator/controllers/cluster"
TESTS = "operator/plan/test_removed_node_keys.py"

KEY_PROMISES: tuple[BrokenPromise, ...] = (
    BrokenPromise(
        "removed-node-gets-new-key",
        "security.md: a removed node gets no key of a later secret",
        f"{CONTROLLER}/key_sealing.py",
        "sealed_keys.secret_version_of(text) == self._version",
        "text is not None",
        f"{TESTS}::test_removed_node_gets_no_new_key_with_a_new_public_key",
    ),
    BrokenPromise(
        "removed-node-not-awaited",
        "operations.md: a key rotation waits for the handover of a removed owner",
        f"{CONTROLLER}/departures.py",
        "HANDOVER_TIMEOUT_S - abs(elapsed_s)",
        "0.0",
        f"{TESTS}::test_rotation_waits_for_the_handover_of_a_removed_owner",
    ),
    BrokenPromise(
        "removed-node-awaited-forever",
        "security.md: a removed node delays a key rotation by at most a minute",
        f"{CONTROLLER}/plan.py",
        "manifests.removed_at(existing) or timestamp(world.now)",
        "timestamp(world.now)",
        f"{TESTS}::test_wait_does_not_begin_again",
    ),
    BrokenPromise(
        "removed-node-not-named",
        "security.md: Degraded names a removed node that does not hand over",
        f"{CONTROLLER}/plan.py",
        "*_node_address_problems(validated), *overdue]",
        "*_node_address_problems(validated)]",
        f"{TESTS}::test_wait_for_a_removed_owner_ends_and_degraded_names_it",
    ),
)
