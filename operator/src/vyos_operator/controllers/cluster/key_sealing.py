"""Encrypts the heartbeat keys of a cluster for each member, and adds them to the member's ConfigMap.

The source is the observed key Secret, which only the operator can read. A ConfigMap gets new keys as soon as the watch
shows the changed Secret. Pure, except that the same keys are encrypted differently each time.

A node that is no longer a member may be compromised, so it gets no key that it does not have yet. Its ConfigMap keeps
its encrypted keys. They are encrypted again, for a restarted agent, only while the Secret is the same version.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from vyos_api import names
from vyos_api.keys import sealed_keys
from vyos_api.keys.sealed_keys import SealedKeysError
from vyos_api.models.status import Status
from vyos_operator.controllers.cluster import key_rotation, manifests
from vyos_operator.controllers.cluster.observed import World
from vyos_operator.kube.resources import Body


class Sealed(NamedTuple):
    """A ConfigMap with its encrypted keys."""

    config_map: Body
    unusable_keys: tuple[str, ...] = ()
    """The ConfigMap's member if its public key cannot be used. It then keeps the heartbeat keys that it has."""


class Sealing:
    """The keys for the members of one cluster."""

    def __init__(self, world: World, status: Status, members: Collection[str]) -> None:
        self._members = members
        self._keys = key_rotation.stored_keys(world, world.cluster["metadata"].get("uid", ""))
        self._version: str = (world.key_secret or {}).get("metadata", {}).get("resourceVersion", "")
        self._public_keys = {entry.name: entry.public_key for entry in status.nodes if entry.public_key}

    def add(self, config_map: Body, existing: Body | None) -> Sealed:
        """Return a ConfigMap with its member's keys, encrypted again only if necessary."""
        text = ((existing or {}).get("data") or {}).get(names.SEALED_KEYS_KEY)
        node = (config_map["metadata"].get("annotations") or {}).get(names.ANNOTATION_NODE, "")
        public_key = self._public_keys.get(node, "")
        is_member = node in self._members
        may_have_keys = is_member or sealed_keys.secret_version_of(text) == self._version
        is_current = sealed_keys.is_current(text, public_key, self._version)
        unusable_keys: tuple[str, ...] = ()
        if self._keys is not None and public_key and may_have_keys and not is_current:
            try:
                text = sealed_keys.seal(self._keys, node, public_key, self._version)
            except SealedKeysError:
                if is_member:
                    unusable_keys = (node,)
        return Sealed(config_map if text is None else manifests.with_sealed_keys(config_map, text), unusable_keys)
