"""A cache of the watched objects. It knows their versions; each user keeps what it needs of them in a `Table`.

An object arrives from a watch, or in the response to one of our writes. Each table of its kind parses it into a row,
and calls its `on_change` only if that row differs. For example, a table with the labels of Nodes stays silent when a
kubelet updates its Node's status.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any, Generic, NamedTuple, TypeVar

from vyos_api.runtime.resource_version import is_newer
from vyos_operator.kube.resources import Body, ResourceKind, ResourceWatch

Row = TypeVar("Row")


class ObjectKey(NamedTuple):
    """What identifies an object among those of its kind."""

    namespace: str
    """Empty if the object has none."""
    name: str


Version = tuple[str, str]
"""An object's uid and resourceVersion."""


class Table(Generic[Row]):
    """One row for each object of a watch, with what one user needs of it. `Cache.table` creates it."""

    def __init__(
        self,
        watch: ResourceWatch,
        parse: Callable[[Body], Row | None],
        on_change: Callable[[ObjectKey, Row | None, Row | None], None],
        index: Callable[[Row], str | None],
    ) -> None:
        self.watch = watch
        self.on_change = on_change
        self._parse = parse
        self._index = index
        self._rows: dict[ObjectKey, Row] = {}
        self._indexed: dict[str, dict[ObjectKey, Row]] = {}

    @property
    def rows(self) -> Mapping[ObjectKey, Row]:
        """All rows."""
        return self._rows

    def get(self, name: str) -> Row | None:
        """Return the row of an object in the watched namespace, or of one without a namespace."""
        return self._rows.get(ObjectKey(self.watch.namespace or "", name))

    def of(self, value: str) -> Collection[Row]:
        """Return the rows with this value in the index, such as the pods of a Node."""
        return self._indexed.get(value, {}).values()

    def replace(self, key: ObjectKey, body: Body | None) -> tuple[Row | None, Row | None]:
        """Store an object, or remove it if `body` is None. Returns its previous and its new row."""
        before = self._rows.pop(key, None)
        after = None if body is None else self._parse(body)
        if before is not None and (value := self._index(before)):
            del self._indexed[value][key]
            if not self._indexed[value]:
                del self._indexed[value]
        if after is not None:
            self._rows[key] = after
            if value := self._index(after):
                self._indexed.setdefault(value, {})[key] = after
        return before, after


class Cache:
    """Passes each new version of an object to the tables that watch it."""

    def __init__(self) -> None:
        self._versions: dict[ResourceKind, dict[ObjectKey, Version]] = {}
        self._tables: dict[ResourceKind, list[Table[Any]]] = {}

    @property
    def watches(self) -> list[ResourceWatch]:
        """The watches that the tables need."""
        return list(dict.fromkeys(table.watch for tables in self._tables.values() for table in tables))

    def table(
        self,
        watch: ResourceWatch,
        parse: Callable[[Body], Row | None],
        on_change: Callable[[ObjectKey, Row | None, Row | None], None],
        *,
        index: Callable[[Row], str | None] = lambda row: None,
    ) -> Table[Row]:
        """Add a table, before the watches start.

        `parse` returns an object's row, or None to leave it out. `on_change(key, before, after)` is called when a row
        has changed, after all tables have the new version.
        """
        table = Table(watch, parse, on_change, index)
        self._tables.setdefault(watch.kind, []).append(table)
        return table

    def put(self, kind: ResourceKind, body: Body) -> None:
        """Store an object from a watch or from the response to a write, unless it is no newer than the cached one."""
        meta = body["metadata"]
        versions = self._versions.setdefault(kind, {})
        key = ObjectKey(meta.get("namespace") or "", meta["name"])
        uid, resource_version = version(body)
        if key in versions:
            _, cached_version = versions[key]
            if not is_newer(resource_version, cached_version):
                return  # the response to a write can overtake the watch

        versions[key] = (uid, resource_version)
        without_managed_fields = {field: value for field, value in meta.items() if field != "managedFields"}
        self._replace(kind, key, {**body, "metadata": without_managed_fields})

    def drop(self, kind: ResourceKind, namespace: str | None, name: str, uid: str) -> None:
        """Remove an object, unless another one with the same name has replaced it."""
        key = ObjectKey(namespace or "", name)
        versions = self._versions.get(kind, {})
        if key not in versions:
            return
        cached_uid, _ = versions[key]
        if cached_uid == uid:
            del versions[key]
            self._replace(kind, key, None)

    def versions(self, watch: ResourceWatch) -> dict[str, Version]:
        """Return the versions of the objects that a watch has shown, by name."""
        versions = self._versions.get(watch.kind, {})
        return {watch.name(*key): known for key, known in versions.items() if watch.covers(key.namespace)}

    def _replace(self, kind: ResourceKind, key: ObjectKey, body: Body | None) -> None:
        tables = (table for table in self._tables.get(kind, ()) if table.watch.covers(key.namespace))
        # Update all tables first, because a callback may read another table.
        changes = [(table, table.replace(key, body)) for table in tables]
        for table, (before, after) in changes:
            if before != after:
                table.on_change(key, before, after)


def version(body: Body) -> Version:
    """Return the uid and resourceVersion of an object."""
    return body["metadata"].get("uid", ""), body["metadata"].get("resourceVersion", "")
