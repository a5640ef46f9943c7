"""The heartbeat keys of a cluster, encrypted for the agent of one member.

All agents have the same permissions, so each of them can read what the operator writes for the others. The encryption
is HPKE (RFC 9180, base mode) with X25519, HKDF-SHA256 and ChaCha20-Poly1305. The result can only be decrypted as the
keys of the same cluster and for the same member.
"""

from __future__ import annotations

import base64
import binascii
import functools

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

from vyos_api.agent.node_config import to_json
from vyos_api.keys.key_set import KeySet

SUITE = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.CHACHA20_POLY1305)
CACHED = 256
"""The number of decrypted key sets in the cache. It equals CLUSTERS_MAX, the most clusters on one node."""


class SealedKeysError(ValueError):
    """Keys that cannot be encrypted or decrypted. The message never quotes a key."""


class SealedKeys(msgspec.Struct, frozen=True, rename="camel"):
    """A KeySet that only one agent can read, with the public key and the Secret version used to encrypt it."""

    public_key: str
    """The public key of the agent."""
    secret_version: str
    """The resourceVersion of the Secret with the KeySet. A digest of the KeySet would help to guess weak secrets."""
    ciphertext: bytes


def new_private_key() -> bytes:
    """Return a new private key for an agent."""
    return X25519PrivateKey.generate().private_bytes_raw()


def public_key(private_key: bytes) -> str:
    """Return the public half of a key pair, as in status.nodes."""
    return base64.b64encode(X25519PrivateKey.from_private_bytes(private_key).public_key().public_bytes_raw()).decode()


def seal(keys: KeySet, node: str, recipient: str, secret_version: str) -> str:
    """Encrypt the keys for the agent of `node` with the public key `recipient`. Raises SealedKeysError."""
    try:
        agent = X25519PublicKey.from_public_bytes(base64.b64decode(recipient, validate=True))
        ciphertext = SUITE.encrypt(to_json(keys).encode(), agent, info=_info(keys.uid, node))
    except (binascii.Error, ValueError):  # ValueError: the key is too short, or always gives the same shared secret
        raise SealedKeysError("publicKey: is not a usable X25519 key") from None
    return msgspec.json.encode(SealedKeys(recipient, secret_version, ciphertext)).decode()


def is_current(text: str | None, recipient: str, secret_version: str) -> bool:
    """Return whether `text` was encrypted with this public key, from this version of the Secret."""
    sealed = _read(text)
    return sealed is not None and (sealed.public_key, sealed.secret_version) == (recipient, secret_version)


def secret_version_of(text: str | None) -> str | None:
    """Return the version of the Secret from which `text` was encrypted; None if it is missing or damaged."""
    sealed = _read(text)
    return sealed.secret_version if sealed is not None else None


@functools.lru_cache(maxsize=CACHED)
def unseal(text: str, uid: str, node: str, private_key: bytes) -> bytes:
    """Return the JSON of the KeySet for this cluster and node. Raises SealedKeysError."""
    sealed = _read(text)
    if sealed is None:
        raise SealedKeysError("the encrypted heartbeat keys are damaged")
    try:
        return SUITE.decrypt(sealed.ciphertext, X25519PrivateKey.from_private_bytes(private_key), info=_info(uid, node))
    except InvalidTag:
        if sealed.public_key != public_key(private_key):
            message = "the heartbeat keys are encrypted for another agent, or for a previous run of this one"
        else:
            message = "the encrypted heartbeat keys are damaged, or belong to another cluster or node"
        raise SealedKeysError(message) from None


def _read(text: str | None) -> SealedKeys | None:
    try:
        return msgspec.json.decode(text or "", type=SealedKeys)
    except (msgspec.DecodeError, ValueError):
        return None


def _info(uid: str, node: str) -> bytes:
    """Return the `info` parameter for HPKE. Neither a UID nor the name of a node contains a NUL."""
    return b"\0".join((b"vyos-cluster heartbeat keys v1", uid.encode(), node.encode()))
