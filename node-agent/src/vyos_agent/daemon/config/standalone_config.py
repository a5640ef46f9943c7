"""Configure a router without Kubernetes from a manifest file.

The daemon runs this module as a separate process (daemon/config/manifest_reader.py) and never imports it, because the
API's models need more memory than the whole daemon.
"""

from __future__ import annotations

import dataclasses
import json
import shlex
import stat
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from vyos_agent.daemon.config import configure_request
from vyos_agent.daemon.config.configure_request import DesiredCluster
from vyos_agent.daemon.config.manifest_reader import FileError
from vyos_api import text_file
from vyos_api.agent import node_config, node_config_render
from vyos_api.agent.node_config import ConfigError
from vyos_api.keys import heartbeat_key, invisible_characters, secret_strength
from vyos_api.keys.key_set import HeartbeatKey, KeySet
from vyos_api.manifests import idle_fields, manifest_file

KEY_ID = 1
"""The ID of the operator's first key, so that routers with and without Kubernetes can form one cluster."""


def load(
    path: Path,
    node: str,
    peers: Mapping[str, Sequence[str]] | None = None,
    warn: Callable[[str], None] = lambda text: None,
) -> DesiredCluster:
    """Return the manifest's cluster as configured for this node. Raises FileError.

    A node that the manifest does not name also gets a configuration, because a removed member needs one to hand over
    its groups.

    `peers` contains the other members' node addresses, which unicast needs and a manifest does not contain.
    """
    try:
        text = text_file.read(path)
        mode = stat.S_IMODE(path.stat().st_mode)
    except text_file.UnreadableFile as error:
        raise FileError(f"{path}: {error}") from None
    except OSError as error:
        raise FileError(f"{path}: cannot be read: {error.strerror}") from None
    try:
        manifest = manifest_file.read(text)
        for warning in manifest.warnings:
            warn(warning)
        spec = manifest.cluster.spec
        for field, warning in (*idle_fields.anywhere(spec), *idle_fields.without_kubernetes(spec)):
            warn(f"{field}: {warning}")
        config = node_config_render.render(manifest.cluster, node, peers, departing=(node,))
        if config.unicast:
            _check_peer_addresses(path, config, peers or {})
        if config.quorum == "Witness":
            text = "Witness needs the Kubernetes API, which a file cannot name; use Majority or None"
            raise FileError(*_lines(path, [f"spec.quorum: {text}"]))
        key = HeartbeatKey(KEY_ID, "send", heartbeat_key.heartbeat_key(manifest.secret, config.cluster))
        key_set = KeySet(config.uid, (key,))
        desired = configure_request.validate(config, key_set, {}, node)
        risks = "; also, ".join(_secret_risks(path, mode, manifest.secret))
        return dataclasses.replace(
            desired,
            secret_warning=f"{path}: {risks}" if risks else "",
            invisible_in_secret=invisible_characters.describe(manifest.secret),
        )
    except FileError:
        raise
    except manifest_file.ManifestError as error:
        raise FileError(*_lines(path, str(error).splitlines())) from None
    except (ConfigError, ValueError) as error:
        raise FileError(f"{path}: {error}") from None


def _secret_risks(path: Path, mode: int, secret: bytes) -> Iterator[str]:
    """Yield how the secret may differ from the peers', or leak, each with the fix. No text quotes the secret."""
    if lookalike := invisible_characters.warning(secret):
        yield lookalike
    if weakness := secret_strength.warning(secret):
        yield weakness
    # The kubelet keeps the files of a mounted Secret in a directory such as ..2026_09_21_14_12_20.1234, and links to
    # them. Their mode is 0644 by default, but only the pod sees them.
    is_kubernetes_volume = path.resolve().parent.name.startswith("..")
    if mode & stat.S_IROTH and not is_kubernetes_volume:
        yield (
            f"the file has mode {mode:04o}, so every user who can enter its directory can read the pre-shared secret; "
            f"run chmod o-r {shlex.quote(str(path))}"
        )


def _check_peer_addresses(path: Path, config: node_config.NodeConfig, peers: Mapping[str, Sequence[str]]) -> None:
    """Raise FileError if a peer has no address for unicast heartbeats."""
    unknown = [member for member in config.members if member != config.node and member not in config.nodes]
    if not unknown:
        return
    peer = unknown[0]
    if given_ips := peers.get(peer):  # `render` has dropped them
        text = f"--peer {peer}={given_ips[0]} is a shared address; give that member's own address"
    else:
        text = (
            f"the address of {', '.join(unknown)} is unknown: without Kubernetes, use spec.unicastAddresses instead, "
            f"or give --peer {peer}=ADDRESS"
        )
    raise FileError(*_lines(path, [f"spec.unicast: {text}"]))


def _lines(path: Path, problems: list[str]) -> list[str]:
    return [f"{path}: {problem}" for problem in problems]


def main() -> None:
    """Read the arguments of `load` from stdin, and write an entry of a `configure` request, or an error, to stdout.

    Keys never appear on the command line.
    """
    request = json.load(sys.stdin)
    warnings: list[str] = []
    try:
        desired = load(Path(request["path"]), request["node"], request["peers"], warnings.append)
    except FileError as error:
        json.dump({"error": str(error)}, sys.stdout)
        return
    reply = {
        "config": node_config.to_dict(desired.config),
        "keys": node_config.to_dict(desired.keys),
        "warnings": warnings,
        "secretWarning": desired.secret_warning,
        "invisibleInSecret": desired.invisible_in_secret,
    }
    json.dump(reply, sys.stdout)


if __name__ == "__main__":
    main()
