"""The heartbeat key of a cluster, derived from the users' pre-shared secret. Standard library only.

The derivation is HKDF-SHA256 (RFC 5869) with the cluster's name as salt. Two clusters with the same secret therefore
have different keys. The operator sends only the key to the agents, never the secret.
"""

from __future__ import annotations

import hashlib
import hmac

from vyos_api.keys.key_set import KEY_BYTES

INFO = b"vyos-cluster heartbeat v1"
"""HKDF's context string. Any other use of the same secret needs a different one."""


def heartbeat_key(secret: bytes, cluster: str) -> bytes:
    """Return the key of KEY_BYTES bytes for the cluster of this name (RFC 5869: extract, then one block of expand)."""
    prk = hmac.digest(cluster.encode(), secret, hashlib.sha256)
    return hmac.digest(prk, INFO + b"\x01", hashlib.sha256)[:KEY_BYTES]
