"""Read the `configure` request, entry by entry, so that an invalid entry does not affect others.

kube-sync sends this request with all clusters that the node should serve. `read` turns each entry into one of these:

* a `DesiredCluster`, if it is valid;
* a `RejectedCluster`, if it is invalid or collides with another entry;
* an `Identity`, if it has no keys yet, which leaves a running cluster of that name unchanged.

The daemon uses the other functions to find conflicts between clusters. A *target* is a node address to which unicast
heartbeats are sent. It must not be a shared address, because that moves between the members.
"""

from __future__ import annotations

import dataclasses
import functools
import itertools
import logging
from collections.abc import Collection, Iterable, Mapping
from typing import Annotated, Any, TypeVar

import msgspec

from vyos_agent.core.events import Hint
from vyos_agent.core.model import Config
from vyos_agent.daemon.config import resolve as configs
from vyos_api import names
from vyos_api.agent import collisions, control_protocol, node_config
from vyos_api.agent.node_config import ConfigError, File, Group, NodeConfig
from vyos_api.escaping import printable
from vyos_api.keys.key_set import KeySet
from vyos_api.limits import EPOCH_MAX, NODE_ADDRESSES
from vyos_api.status.problems import Problem

logger = logging.getLogger(__name__)

T = TypeVar("T")
FIELD_TEXT = 200
"""How many characters of an unknown field's name are logged."""


class InvalidClusters(ValueError):
    """An invalid request. The client gets the message."""


class Identity(msgspec.Struct, frozen=True):
    """The fields that identify a cluster, even if the rest of its configuration is invalid or missing."""

    uid: str
    cluster: str = ""
    generation: int = 0


class RequestedClaim(msgspec.Struct, frozen=True):
    """A group's owner and epoch in the status."""

    epoch: Annotated[int, msgspec.Meta(ge=0, le=EPOCH_MAX)]
    owner: Annotated[str, msgspec.Meta(min_length=1)]


class RequestedCluster(msgspec.Struct, frozen=True):
    """An entry in the request's `clusters`. `config` and `keys` are parsed separately, to log unknown fields."""

    config: Any = None
    keys: Any = None
    claims: dict[str, RequestedClaim] | None = None


@dataclasses.dataclass(frozen=True, slots=True)
class DesiredCluster:
    """One cluster to serve, validated."""

    config: NodeConfig
    keys: KeySet
    core: Config
    """`config` and `keys` in the form that the core uses."""
    claims: Mapping[str, Hint]
    """The epoch and owner of each group, from the cluster's status."""
    unlocated: frozenset[str] = frozenset()
    """Addresses without a configured interface; `core` has the interface that was found."""
    deferred: tuple[Problem, ...] = ()
    """The edits that cannot be applied yet. `config` and `core` do not contain them (`kernel/deferred_edits.py`)."""
    secret_warning: str = dataclasses.field(default="", compare=False)
    """What is wrong with the secret in the manifest file, if anything is. This is only logged."""
    invisible_in_secret: str = dataclasses.field(default="", compare=False)
    """A text such as "ends with a line break", if the secret in the manifest file looks like another one."""

    @property
    def uid(self) -> str:
        """The UID of the VyosCluster. A cluster that is recreated under the same name gets a new UID."""
        return self.config.uid

    @property
    def from_file(self) -> bool:
        """Whether the configuration is from a file, and not from Kubernetes."""
        return self.config.uid == names.FILE_UID


class AppliedGroups(msgspec.Struct, frozen=True):
    """The groups of the last applied configuration. `written` and `in_use` differ only if an edit is deferred."""

    written: tuple[Group, ...] = ()
    in_use: tuple[Group, ...] = ()


@dataclasses.dataclass(frozen=True, slots=True)
class RejectedCluster:
    """Why a cluster does not run as configured. `cluster` and `uid` are empty if they could not be read."""

    cluster: str
    uid: str
    generation: int
    message: str

    @property
    def report(self) -> control_protocol.Refusal:
        """The rejection as the daemon reports it."""
        return control_protocol.Refusal(self.cluster, self.generation, self.message)


def reject(desired: DesiredCluster, message: str) -> RejectedCluster:
    """Return the rejection of a cluster whose configuration could be parsed."""
    return RejectedCluster(printable(desired.config.cluster), desired.uid, desired.config.generation, message)


@dataclasses.dataclass(frozen=True, slots=True)
class DesiredClusters:
    """The complete set of clusters to serve."""

    clusters: tuple[DesiredCluster, ...]
    rejected: tuple[RejectedCluster, ...]
    unchanged: frozenset[Identity] = frozenset()
    """The clusters that stay as they are, because there is no complete configuration for them yet."""
    from_file: bool = False
    """Whether the clusters are from a file, not from Kubernetes. Neither source removes the clusters of the other."""
    unlisted_units: Mapping[str, Collection[str]] = dataclasses.field(default_factory=dict)
    """See `ConfigureRequest.unlisted_units`."""

    def keeps(self, running: DesiredCluster) -> bool:
        """Return whether a running cluster stays unchanged if `clusters` has no entry with its name."""
        named = any(identity.cluster == running.config.cluster for identity in self.unchanged)
        is_from_other_source = running.from_file != self.from_file
        return named or is_from_other_source


def read(raw: object, node: str, running: Collection[DesiredCluster] = ()) -> DesiredClusters:
    """Read the `clusters` of a request. Raises InvalidClusters if they are not a list of objects.

    If two clusters conflict, one that is `running` wins, then one that takes nothing from another, then the first.
    """
    if not isinstance(raw, list) or not all(isinstance(entry, Mapping) for entry in raw):
        raise InvalidClusters("clusters: must be a list of objects")
    valid: list[DesiredCluster] = []
    rejected: list[RejectedCluster] = []
    unchanged: set[Identity] = set()
    for fields in raw:
        try:
            entry = _convert(fields, RequestedCluster)
            if entry.keys is None:
                unchanged.add(_convert(entry.config, Identity))
                continue
            claims = {group: Hint(claim.epoch, claim.owner) for group, claim in (entry.claims or {}).items()}
            valid.append(validate(_file(NodeConfig, entry.config), _file(KeySet, entry.keys), claims, node))
        except ConfigError as error:
            rejected.append(_reject_invalid(fields.get("config"), str(error)))

    clusters: list[DesiredCluster] = []
    by_name = {desired.config.cluster: desired for desired in running}
    valid.sort(key=lambda desired: (desired.config.cluster not in by_name, _takes_from_another(desired, by_name)))
    for desired in valid:
        try:
            for other in clusters:
                check_no_collision(desired, other)
            clusters.append(desired)
        except ConfigError as error:
            rejected.append(reject(desired, printable(str(error))))
    return DesiredClusters(tuple(clusters), tuple(rejected), frozenset(unchanged))


def _takes_from_another(edited: DesiredCluster, running: Mapping[str, DesiredCluster]) -> bool:
    """Return whether an edit of a running cluster collides with what another one runs now."""
    before = running.get(edited.config.cluster)
    if before is None or before.core.groups == edited.core.groups:
        return False
    return any(_collisions(edited, other) for other in running.values() if other is not before)


def validate(config: NodeConfig, keys: KeySet, claims: Mapping[str, Hint], node: str) -> DesiredCluster:
    """Validate one cluster's configuration and keys. Raises ConfigError."""
    if config.node != node:
        raise ConfigError(f"node: this is for {config.node!r}, and this node is {node!r}")
    core = configs.resolve(config, keys)
    return DesiredCluster(config, keys, core, claims, configs.unlocated(config))


def check_no_collision(new: DesiredCluster, other: DesiredCluster) -> None:
    """Check that two clusters are different and share no address or other kernel object. Raises ConfigError."""
    if new.core.cluster_id == other.core.cluster_id:
        raise ConfigError(f"cluster: {new.config.cluster} is listed twice")
    for collision in _collisions(new, other):
        raise ConfigError(_collision_text(collision, other))


def _collisions(new: DesiredCluster, other: DesiredCluster) -> list[collisions.Collision]:
    # The core's groups have the addresses in canonical spelling.
    new_config = msgspec.structs.replace(new.config, groups=new.core.groups)
    other_config = msgspec.structs.replace(other.config, groups=other.core.groups)
    return list(collisions.between(new_config, other_config))


def _collision_text(collision: collisions.Collision, other: DesiredCluster) -> str:
    return f"{collision.path}: {collision.text} belongs to cluster {other.config.cluster} here; {collision.hint}"


def reject_shared_units(
    request: DesiredClusters, running: Collection[DesiredCluster], listed: Mapping[str, Collection[str]]
) -> DesiredClusters:
    """Return the request, with each cluster rejected that would begin to manage a host service of another one.

    `listed` has the units that each cluster, by its name, already manages on this node. They cause no rejection: the
    state directory may have two clusters with one unit, and an upgrade must not take their addresses away.
    """
    rejected_names = {rejection.cluster for rejection in request.rejected}
    kept = [desired for desired in running if request.keeps(desired) or desired.config.cluster in rejected_names]
    by_name = {desired.config.cluster: desired for desired in (*kept, *request.clusters)}
    for desired, other in itertools.product(reversed(request.clusters), by_name.values()):  # the first cluster wins
        if other is desired:
            continue
        for collision in collisions.shared_units(desired.config, other.config):
            if collision.text not in listed.get(desired.config.cluster, ()):
                accepted = tuple(entry for entry in request.clusters if entry is not desired)
                rejected = (*request.rejected, reject(desired, _collision_text(collision, other)))
                # Begin again, because this cluster now keeps the units of its previous configuration.
                remaining = dataclasses.replace(request, clusters=accepted, rejected=rejected)
                return reject_shared_units(remaining, running, listed)
    return request


def shared_ips(clusters: Iterable[DesiredCluster]) -> set[str]:
    """Return the shared addresses of these clusters, without prefix length and interface."""
    groups = (group for desired in clusters for group in desired.core.groups)
    return {address.ip for group in groups for address in group.addresses}


def node_targets(running: Iterable[DesiredCluster]) -> dict[str, str]:
    """Return the node addresses that these clusters use for heartbeats, and the name of a cluster for each."""
    targets = {}
    for desired in running:
        for ips in desired.config.nodes.values():
            for ip in ips:
                targets[ip] = desired.config.cluster
    return targets


def check_shares_no_target(new: DesiredCluster, targets: Mapping[str, str]) -> None:
    """Raise ConfigError if another cluster sends heartbeats to a shared address of the cluster `new`."""
    for ip in sorted(shared_ips([new]) & targets.keys()):
        if targets[ip] != new.config.cluster:
            raise ConfigError(f"groups: cluster {targets[ip]} sends heartbeats to {ip}; share another address")


def without_targets(desired: DesiredCluster, shared: set[str], previous: DesiredCluster | None) -> DesiredCluster:
    """Remove shared addresses from the unicast targets. Affected members fall back to their previous node addresses.

    The operator also removes these addresses, but it does not know clusters from files.
    """
    if not desired.config.unicast:
        return desired
    nodes = dict(desired.config.nodes)
    known = previous.config.nodes if previous else {}
    for member in desired.config.members:
        if member not in nodes or shared.intersection(nodes[member]):
            configured = nodes.pop(member, ())
            candidates = dict.fromkeys((*configured, *known.get(member, ())))
            if own := tuple(ip for ip in candidates if ip not in shared):
                nodes[member] = own[:NODE_ADDRESSES]
    if nodes == desired.config.nodes:
        return desired
    return dataclasses.replace(desired, config=msgspec.structs.replace(desired.config, nodes=nodes))


def shares(new: DesiredCluster, other: DesiredCluster) -> bool:
    """Return whether two clusters are the same, or use the same address, unit, macvlan, uplink, route or rule."""

    def used(desired: DesiredCluster) -> set[object]:
        return {claim.identity for group in desired.core.groups for claim in collisions.claims(group)}

    return new.core.cluster_id == other.core.cluster_id or not used(new).isdisjoint(used(other))


def _convert(raw: object, shape: type[T]) -> T:
    try:
        return msgspec.convert(raw, shape)
    except msgspec.ValidationError as error:
        raise ConfigError(control_protocol.validation_text(error)) from None


def _file(kind: type[File], raw: object) -> File:
    """Parse a NodeConfig or a KeySet, and log its unknown fields. Raises ConfigError."""
    parsed = node_config.from_dict(kind, raw)
    for field in node_config.unknown_fields(raw, node_config.to_dict(parsed)):
        _log_unknown(field[:FIELD_TEXT])
    return parsed


@functools.lru_cache(maxsize=64)
def _log_unknown(field: str) -> None:
    """Log the name of an unknown field, once."""
    logger.warning("%s: is ignored, because this release does not know it (the operator is newer)", field)


def _identity(config: object) -> Identity:
    try:
        return msgspec.convert(config, Identity)
    except msgspec.ValidationError:
        return Identity(uid="")


def _reject_invalid(config: object, message: str) -> RejectedCluster:
    identity = _identity(config)
    return RejectedCluster(printable(identity.cluster), identity.uid, identity.generation, printable(message))
