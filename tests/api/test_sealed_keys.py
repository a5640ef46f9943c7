"""Heartbeat keys can be decrypted only by the agent for which they were encrypted, for the same cluster and node."""

from __future__ import annotations

import base64
import json

import pytest

from vyos_api import limits
from vyos_api.agent.node_config import from_json, to_json
from vyos_api.keys import sealed_keys
from vyos_api.keys.key_set import KEY_BYTES, KEYS_MAX, HeartbeatKey, KeySet
from vyos_api.keys.sealed_keys import SealedKeysError

UID = "11111111-2222-3333-4444-555555555555"
KEYS = KeySet(UID, (HeartbeatKey(1, "send", b"\7" * KEY_BYTES), HeartbeatKey(2, "accept", b"\x08" * KEY_BYTES)))
MINE, OTHERS = sealed_keys.new_private_key(), sealed_keys.new_private_key()
SEALED = sealed_keys.seal(KEYS, "node1", sealed_keys.public_key(MINE), "17")


def changed(position: int = 0, cut: int | None = None) -> str:
    """Return SEALED with one changed byte, or cut off."""
    sealed = json.loads(SEALED)
    data = bytearray(base64.b64decode(sealed["ciphertext"]))
    data[position] ^= 1
    return json.dumps(sealed | {"ciphertext": base64.b64encode(data[:cut] if cut is not None else data).decode()})


def test_agent_decrypts_all_keys() -> None:
    assert from_json(KeySet, sealed_keys.unseal(SEALED, UID, "node1", MINE)) == KEYS


def test_encrypted_text_does_not_contain_the_keys() -> None:
    key = base64.b64encode(KEYS.send.secret)
    assert key in to_json(KEYS).encode(), "this is the form in which the key is encrypted"
    assert key not in SEALED.encode()
    assert key not in base64.b64decode(json.loads(SEALED)["ciphertext"])


@pytest.mark.threat("AGENT-9")
@pytest.mark.parametrize(
    ("text", "uid", "node", "private_key", "problem"),
    [
        pytest.param(SEALED, UID, "node1", OTHERS, "for another agent", id="another agent"),
        pytest.param(SEALED, UID, "node2", MINE, "another cluster or node", id="another node"),
        pytest.param(SEALED, "2" + UID[1:], "node1", MINE, "another cluster or node", id="another cluster"),
        pytest.param(changed(0), UID, "node1", MINE, "damaged", id="another ephemeral key"),
        pytest.param(changed(40), UID, "node1", MINE, "damaged", id="another text"),
        pytest.param(changed(-1), UID, "node1", MINE, "damaged", id="another tag"),
        pytest.param(changed(cut=-1), UID, "node1", MINE, "damaged", id="one byte less"),
        pytest.param(changed(cut=7), UID, "node1", MINE, "damaged", id="too short"),
        pytest.param(changed(cut=0), UID, "node1", MINE, "damaged", id="empty"),
        pytest.param(SEALED[:-9], UID, "node1", MINE, "damaged", id="torn"),
        pytest.param("[]", UID, "node1", MINE, "damaged", id="another JSON"),
    ],
)
def test_wrong_recipient_or_damaged_text_is_refused(
    text: str, uid: str, node: str, private_key: bytes, problem: str
) -> None:
    with pytest.raises(SealedKeysError, match=problem):
        sealed_keys.unseal(text, uid, node, private_key)


@pytest.mark.parametrize(
    "key",
    [
        pytest.param("", id="empty"),
        pytest.param("?", id="no Base64"),
        pytest.param("AAAA", id="too short"),
        pytest.param(base64.b64encode(bytes(32)).decode(), id="0"),
        pytest.param(base64.b64encode(b"\1" + bytes(31)).decode(), id="1"),
        pytest.param("4Ot6fDtBuK4WVuP68Z/EatoJjeucMrH9hmIFFl9JuAA=", id="a point of order 8"),
    ],
)
def test_public_key_of_low_order_is_refused(key: str) -> None:
    """With a point of low order (RFC 7748 section 6.1), everyone could calculate the shared secret."""
    with pytest.raises(SealedKeysError, match="publicKey: "):
        sealed_keys.seal(KEYS, "node1", key, "17")


def test_keys_are_encrypted_again_only_for_another_agent_or_secret() -> None:
    assert sealed_keys.is_current(SEALED, sealed_keys.public_key(MINE), "17")
    assert not sealed_keys.is_current(SEALED, sealed_keys.public_key(OTHERS), "17")
    assert not sealed_keys.is_current(SEALED, sealed_keys.public_key(MINE), "18")
    assert not sealed_keys.is_current("{", sealed_keys.public_key(MINE), "17")
    assert not sealed_keys.is_current(None, sealed_keys.public_key(MINE), "17")


def test_sizes_are_within_the_limits() -> None:
    assert len(sealed_keys.public_key(MINE)) == limits.PUBLIC_KEY_TEXT
    most = KeySet(
        UID, tuple(HeartbeatKey(i + 1, "accept" if i else "send", b"\7" * KEY_BYTES) for i in range(KEYS_MAX))
    )
    assert len(sealed_keys.seal(most, "node1", sealed_keys.public_key(MINE), "9" * 20)) < 1024
