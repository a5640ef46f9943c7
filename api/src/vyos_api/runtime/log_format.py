"""JSON log lines with the same fields in every process. Standard library only."""

from __future__ import annotations

import datetime
import json
import logging
from collections.abc import Mapping, MutableMapping, Sequence
from typing import Any

FIELDS = ("cluster", "group", "epoch", "peer", "reason")
"""Optional fields of a log line, in addition to its time, level, logger and message."""
CHANGES_MAX = 12
"""The most lines for one batch of changes. A move of a hundred VLANs must not bury its cause."""


class JsonFormatter(logging.Formatter):
    """Formatter that writes each record as one line of JSON."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as JSON."""
        moment = datetime.datetime.fromtimestamp(record.created, datetime.UTC)
        line = {
            "time": moment.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "level": record.levelname,
            "logger": record.name,
            "message": record.getMessage(),
        }
        for name in FIELDS:
            value = getattr(record, name, None)
            if value is not None:
                line[name] = value
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)


class ClusterLogger(logging.LoggerAdapter[logging.Logger]):
    """A logger that adds the cluster, and optionally the group, to each line."""

    def __init__(self, logger: logging.Logger, name: str, **fields: str | int | None) -> None:
        """Prefix each message with `name`, which is CLUSTER or CLUSTER/GROUP. `fields` may set the other FIELDS."""
        super().__init__(logger)
        cluster, _, group = name.partition("/")
        self._name = name
        self._fields: Mapping[str, str | int | None] = {"cluster": cluster, "group": group or None, **fields}

    def process(self, msg: Any, kwargs: MutableMapping[str, Any]) -> tuple[Any, MutableMapping[str, Any]]:
        """Add the name and the fields to a record."""
        return f"{self._name}: {msg}", {**kwargs, "extra": self._fields}

    def changes(self, lines: Sequence[str]) -> None:
        """Log a batch of similar changes. Of a large batch, only the first lines are logged, and the last one."""
        if len(lines) > CHANGES_MAX:
            head = lines[: CHANGES_MAX - 2]  # leaves room for the summary and the last line
            *omitted, last = lines[len(head) :]
            lines = [*head, f"and {len(omitted)} similar changes, and then", last]
        for line in lines:
            self.info("%s", line)
