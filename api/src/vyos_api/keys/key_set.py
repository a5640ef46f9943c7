"""The file with a cluster's heartbeat keys. The functions of `node_config` read and write it, as they do a NodeConfig.

The heartbeat process imports this module, so it needs no library except msgspec.
"""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta

from vyos_api.agent.node_config import VERSION

KEY_BYTES = 32
"""Length of a heartbeat key: one SHA-256 output. RFC 2104 section 3 advises at least the length of the hash."""
KEY_ID_MAX = 255
"""The highest key ID, because the ID is one byte in the header of a frame."""
KEYS_MAX = 4
"""Maximum number of keys. A rotation needs two keys, and overlapping rotations need more."""


class HeartbeatKey(msgspec.Struct, frozen=True):
    """A heartbeat key. `use` is "send" for exactly one key of a set, and "accept" for the others."""

    id: Annotated[int, Meta(ge=1, le=KEY_ID_MAX)]
    use: Annotated[str, Meta(pattern="^(send|accept)$")]
    secret: Annotated[bytes, Meta(min_length=KEY_BYTES, max_length=KEY_BYTES)] = msgspec.field(name="key")

    def __repr__(self) -> str:
        return f"HeartbeatKey(id={self.id}, use={self.use!r})"


class KeySet(msgspec.Struct, frozen=True, tag_field="version", tag=VERSION):
    """The heartbeat keys of a cluster: one to send with, and others that are accepted during a rotation."""

    uid: str
    keys: Annotated[tuple[HeartbeatKey, ...], Meta(min_length=1, max_length=KEYS_MAX)]

    def __post_init__(self) -> None:
        if len({k.id for k in self.keys}) != len(self.keys):
            raise ValueError("keys: two keys have the same id")
        send_keys = [key for key in self.keys if key.use == "send"]
        if len(send_keys) != 1:
            raise ValueError('keys: exactly one key must have the use "send"')

    @property
    def send(self) -> HeartbeatKey:
        """The key that authenticates sent frames."""
        return next(k for k in self.keys if k.use == "send")
