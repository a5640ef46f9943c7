"""Remember which host services ran before this node managed them, and which clusters still list them.

A host service is a systemd unit that a standby stops. `UnitRestorer` uses this ledger to start it again later.

A cluster lists a unit until a configuration or kube-sync says otherwise. That a cluster is no longer served here proves
nothing: its other members may still run the unit, which must not run twice.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

import msgspec

from vyos_agent.core.model import Config
from vyos_api.agent.node_config import NodeConfig


class UnitRecord(msgspec.Struct, frozen=True):
    """What a unit was when this node first managed it, and how its last run here went."""

    restore: bool
    """Whether it was enabled and running."""
    since_ms: int | None = None
    """The wall-clock time; None if the record is only assumed."""
    failure: str = ""
    """How the unit failed; empty if it has not, or has started successfully since."""


class SavedUnits(msgspec.Struct, frozen=True):
    """The ledger in the state directory."""

    listed: dict[str, frozenset[str]] = {}
    """The units that each cluster has had on this node and still lists, by the cluster's name."""
    records: dict[str, UnitRecord] = {}
    """The records by the unit's name, as it is listed."""

    @classmethod
    def assumed(cls, configs: Iterable[NodeConfig]) -> SavedUnits:
        """Return a ledger for configurations whose ledger is missing or damaged.

        Their units are already stopped on a standby. Those that are enabled have most likely run, since the boot.
        """
        listed = {}
        for config in configs:
            my_groups = (group for group in config.groups if config.node in group.members)
            if units := frozenset(unit for group in my_groups for unit in group.units):
                listed[config.cluster] = units
        return cls(listed, {unit: UnitRecord(restore=True) for units in listed.values() for unit in units})


class UnitLedger:
    """The ledger of one daemon. `on_change` gets its whole content after each change."""

    def __init__(self, saved: SavedUnits, on_change: Callable[[SavedUnits], None]) -> None:
        self._saved = saved
        self._on_change = on_change

    @property
    def listed(self) -> Mapping[str, frozenset[str]]:
        """See `SavedUnits.listed`."""
        return self._saved.listed

    @property
    def records(self) -> Mapping[str, UnitRecord]:
        """See `SavedUnits.records`."""
        return self._saved.records

    def is_listed(self, names: Collection[str]) -> bool:
        """Return whether a cluster lists any of these names."""
        return any(not units.isdisjoint(names) for units in self.listed.values())

    def list_units(self, cluster: str, config: Config) -> None:
        """Add the units of this member's groups to those that a cluster lists."""
        units = frozenset(unit for group in config.my_groups for unit in group.units)
        self._set_listed(cluster, units.union(self.listed.get(cluster, ())))

    def unlist_missing(self, cluster: str, config: Config) -> None:
        """Remove the units that no group of the configuration has, not even a group of other members."""
        units = frozenset(unit for group in config.groups for unit in group.units)
        self._set_listed(cluster, units.intersection(self.listed.get(cluster, ())))

    def unlist(self, cluster: str, units: Iterable[str]) -> None:
        """Record that a cluster no longer lists these units."""
        self._set_listed(cluster, self.listed.get(cluster, frozenset()).difference(units))

    def record(self, unit: str, record: UnitRecord) -> None:
        """Add a unit's record, unless it has one."""
        self._update(SavedUnits(self._saved.listed, {unit: record, **self.records}))

    def record_run(self, unit: str, failure: str) -> None:
        """Set `UnitRecord.failure`, if the unit still has a record."""
        if unit in self.records:
            record = msgspec.structs.replace(self.records[unit], failure=failure)
            self._update(SavedUnits(self._saved.listed, {**self.records, unit: record}))

    def forget(self, unit: str) -> None:
        """Remove a unit's record."""
        records = {name: record for name, record in self.records.items() if name != unit}
        self._update(SavedUnits(self._saved.listed, records))

    def _set_listed(self, cluster: str, units: frozenset[str]) -> None:
        listed = {**self.listed, cluster: units}
        if not units:
            del listed[cluster]
        self._update(SavedUnits(listed, self._saved.records))

    def _update(self, saved: SavedUnits) -> None:
        if saved != self._saved:
            self._saved = saved
            self._on_change(saved)
