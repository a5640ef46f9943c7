"""Run a daemon whose frames are those of a later release (`protocol.frames.extended`).

Use it as a command prefix: `python -m daemon.support.later_release python -m vyos_agent.heartbeat ...`.
"""

from __future__ import annotations

import runpy
import sys

from core.frames import extended
from vyos_agent.core import wire
from vyos_agent.core.model import GroupId, Keyring

_seal, _leave_frame = wire.seal, wire.leave_frame


def seal(frame: wire.Frame, cluster_id: bytes, keyring: Keyring) -> bytes:
    return extended(_seal(frame, cluster_id, keyring), keyring.keys[keyring.send_id])


def leave_frame(data: bytes, released: frozenset[GroupId], key: bytes) -> bytes:
    cluster_id, keyring = data[wire.CLUSTER_ID], Keyring(data[5], {data[5]: key})
    frame = wire.unseal(data, cluster_id, keyring)
    assert isinstance(frame, wire.Frame)
    return extended(_leave_frame(_seal(frame, cluster_id, keyring), released, key), key)


if __name__ == "__main__":
    wire.seal, wire.leave_frame = seal, leave_frame
    del sys.argv[:3]
    runpy.run_module(sys.argv[0], run_name="__main__")
