"""Read the manifest of a router without Kubernetes, in a separate process.

The API's models (pydantic and YAML) need more memory than the whole daemon, but only briefly. The process runs
daemon/config/standalone_config.py; this module parses its output.
"""

from __future__ import annotations

import dataclasses
import json
import logging
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_api.escaping import printable

logger = logging.getLogger(__name__)

READ_S = 60.0
"""Timeout for reading a manifest. Python starts in 0.5 s on an idle router, and much more slowly on a busy one."""


class FileError(ValueError):
    """A manifest that cannot be used; the message has one line for each invalid field."""

    def __init__(self, *lines: str) -> None:
        super().__init__("\n".join(map(printable, lines)))


def load(path: Path, node: str, peers: Mapping[str, Sequence[str]]) -> DesiredCluster:
    """Return the manifest's cluster as configured for this node. Blocks. Raises FileError.

    `peers` contains the other members' node addresses, which unicast needs and a manifest does not contain.
    """
    request = {"path": str(path), "node": node, "peers": {name: list(ips) for name, ips in peers.items()}}
    # Without -P, Python would import from the working directory, to which another user may be able to write.
    command = [sys.executable, "-P", "-m", "vyos_agent.daemon.config.standalone_config"]
    try:
        done = subprocess.run(
            command, input=json.dumps(request).encode(), stdout=subprocess.PIPE, timeout=READ_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise FileError(f"{path}: cannot be read: {type(error).__name__} of the process that reads it") from None
    try:
        reply = json.loads(done.stdout)
    except ValueError:
        raise FileError(f"{path}: cannot be read: the process that reads it ended with {done.returncode}") from None
    if "error" in reply:
        raise FileError(*str(reply["error"]).splitlines())
    for warning in reply.get("warnings", ()):
        logger.warning("%s: %s", path, warning)
    desired = configure_request.read([reply], node)
    if desired.rejected:
        raise FileError(f"{path}: {desired.rejected[0].message}")
    return dataclasses.replace(
        desired.clusters[0],
        secret_warning=reply.get("secretWarning", ""),
        invisible_in_secret=reply.get("invisibleInSecret", ""),
    )
