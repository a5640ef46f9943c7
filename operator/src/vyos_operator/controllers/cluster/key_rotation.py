"""The pre-shared secret, and the change from one heartbeat key to the next without losing a heartbeat. Pure.

A key is changed in three steps: all members accept the new key, then send with it, then drop the old one. The next step
follows from the keys in use, the keys that members report, and the secret in the spec. A restarted operator therefore
continues with the same step.

                send with   also accept
    before      key 1
    step 1      key 1       key 2
    step 2      key 2       key 1           once all members report step 1
    step 3      key 2                       once all members report step 2

If a third secret is set meanwhile, the members first drop the key that they do not send with. That abandons a rotation
in step 1, and completes one in step 2.

Two members that are one step apart accept each other's heartbeats. A node that was removed from the spec takes no
further step, so the members take none either while it hands over its groups (`departures`).

No message contains the secret, a part of it or its digest.
"""

from __future__ import annotations

import base64
import binascii
import dataclasses
from collections.abc import Collection, Mapping

from vyos_api import limits, names
from vyos_api.agent.node_config import ConfigError, from_json
from vyos_api.condition_reasons import AcceptedReason
from vyos_api.keys.heartbeat_key import heartbeat_key
from vyos_api.keys.key_set import KEY_ID_MAX, HeartbeatKey, KeySet
from vyos_api.models.status import NodeStatus
from vyos_api.models.v1alpha1 import Spec
from vyos_operator.controllers.cluster.observed import Objection, World


def find(world: World, spec: Spec) -> bytes | Objection:
    """Return the pre-shared secret, or an objection that says why it cannot be used."""
    source = spec.pre_shared_secret
    if source.value is not None:
        return source.value.get_secret_value().encode()
    reference = source.secret_key_ref
    assert reference is not None, "the model takes exactly one of the two"
    path = f"{world.operator_namespace}/{reference.name}"
    field = "spec.preSharedSecret.secretKeyRef"
    if world.secret is None:
        message = f"{field}: there is no Secret {path}: create it with the key {reference.key!r}."
        return Objection(AcceptedReason.SECRET_NOT_FOUND, message)
    data = world.secret.get("data") or {}
    if reference.key not in data:
        message = (
            f"{field}: Secret {path} has no key {reference.key!r}: add it to the Secret, or correct secretKeyRef.key."
        )
        return Objection(AcceptedReason.SECRET_NOT_FOUND, message)
    try:
        secret = base64.b64decode(data[reference.key], validate=True)
    except (binascii.Error, TypeError):
        secret = b""
    what = f"{field}: key {reference.key!r} of Secret {path}"
    if not secret:
        return Objection(AcceptedReason.INVALID_SECRET, f"{what} is empty: store the pre-shared secret there.")
    if len(secret) > limits.SECRET_BYTES:
        message = f"{what} holds {len(secret)} bytes: use a secret of at most {limits.SECRET_BYTES} bytes."
        return Objection(AcceptedReason.INVALID_SECRET, message)
    return secret


def stored_keys(world: World, uid: str) -> KeySet | None:
    """Return the keys in the cluster's key Secret; None if it is missing, unreadable or of a deleted cluster."""
    data = (world.key_secret or {}).get("data") or {}
    try:
        keys = from_json(KeySet, base64.b64decode(data.get(names.KEYS_KEY, ""), validate=True))
    except (ConfigError, binascii.Error, TypeError):
        return None
    return keys if keys.uid == uid else None


FIRST_ID = 1
"""The number of a cluster's first key."""


@dataclasses.dataclass(frozen=True, slots=True)
class Rotation:
    """The keys that the members should use now, and the progress of a change."""

    keys: KeySet
    stage: str = ""
    """The current step, for messages; empty if no change is in progress."""
    awaited: tuple[str, ...] = ()
    """Members that have not reported these keys yet, or removed nodes that have not handed over yet."""


Entries = Mapping[str, NodeStatus | None]
"""The status entry of each member; None if it has not reported."""


def rotate(
    secret: bytes, running: KeySet | None, cluster: str, uid: str, members: Entries, *, removed: Collection[str] = ()
) -> Rotation:
    """Return the next step towards the key derived from `secret`. `members` are the members to wait for.

    Do not include members whose heartbeats do not arrive: they get the new keys when they return. No step is taken
    while there are `removed` nodes to wait for.
    """
    wanted = heartbeat_key(secret, cluster)
    reported_ids = {key_id for entry in members.values() if entry is not None for key_id in entry.accept_keys or ()}
    if running is None:
        return Rotation(KeySet(uid, (HeartbeatKey(_newest(reported_ids), "send", wanted),)))
    # Accepting one more key is harmless, even before all members have read the running ones. But a member may still
    # report the next number for the key of an abandoned rotation, and would seem to have the new key.
    begins = len(running.keys) == 1 and _next_id(running.send.id) not in reported_ids
    keys = running if _missing(running, members) and not begins else _step(running, wanted)
    if removed and keys != running:
        return Rotation(running, "after the handover from a removed node", tuple(sorted(removed)))
    stage = _stage(keys, wanted)
    return Rotation(keys, stage, _missing(keys, members) if stage else ())


def _newest(numbers: Collection[int]) -> int:
    """Return the newest of the key numbers that the members report, for use after the key Secret was deleted.

    That key is assumed to be the wanted one, because no digest of a key is stored. If the pre-shared secret was changed
    at the same time, members reject each other's heartbeats until all of them have the new key.
    """
    return next((number for number in sorted(numbers) if _next_id(number) not in numbers), FIRST_ID)


def _next_id(key_id: int) -> int:
    """Return the number of the following key. After KEY_ID_MAX, the numbers begin again with 1."""
    return key_id % KEY_ID_MAX + 1


def _step(running: KeySet, wanted: bytes) -> KeySet:
    """Return the keys for the next step of a rotation, once all live members have confirmed `running`."""
    send = running.send
    others = tuple(key for key in running.keys if key.use == "accept")
    if send.secret == wanted:  # step 3, or nothing to do
        return KeySet(running.uid, (send,))
    if not others:  # step 1
        return KeySet(running.uid, (send, HeartbeatKey(_next_id(send.id), "accept", wanted)))
    new = next((key for key in others if key.secret == wanted), None)
    if new is None:  # the secret has changed again, so first drop the keys with which no member sends
        return KeySet(running.uid, (send,))
    return KeySet(
        running.uid, (HeartbeatKey(send.id, "accept", send.secret), HeartbeatKey(new.id, "send", wanted))
    )  # step 2


def _stage(keys: KeySet, wanted: bytes) -> str:
    if keys.send.secret == wanted:
        return "step 2 of 3: the members start to send with the new key" if len(keys.keys) > 1 else ""
    if any(key.secret == wanted for key in keys.keys):
        return "step 1 of 3: the members start to accept the new key"
    return "after an earlier change is completed"


def _missing(keys: KeySet, members: Entries) -> tuple[str, ...]:
    """Return the members that have not reported exactly these keys."""
    accepted = {key.id for key in keys.keys}
    return tuple(
        sorted(
            name
            for name, entry in members.items()
            if entry is None or entry.send_key != keys.send.id or set(entry.accept_keys or ()) != accepted
        )
    )
