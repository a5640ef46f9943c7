"""Log lines as text or JSON, with the same fields in every process. Standard library only.

A message or an exception may quote a stranger, who must not be able to forge a line. So both formats escape them.
"""

from __future__ import annotations

import datetime
import json
import logging
import re
import sys
import traceback
from collections.abc import Mapping, Sequence
from types import TracebackType
from typing import Any

from vyos_api.escaping import printable

FIELDS = ("cluster", "group", "epoch", "peer", "reason")
"""Optional fields of a log line, in addition to its time, level, logger and message."""
CHANGES_MAX = 12
"""The most lines for one batch of changes. A move of a hundred VLANs must not bury its cause."""
_PYTHONS_OWN = re.compile(r'[ |]*(File "|\n)')
"""The beginning of those parts of a traceback that rightly have several lines: a frame with its source code, or the
sentence between two chained exceptions. In an exception group, they have a margin."""


def traceback_text(error: BaseException) -> str:
    """Return a traceback as Python prints it, but with the text of each exception on one line."""
    lines = []
    for part in traceback.format_exception(error):
        text = part.removesuffix("\n")
        lines += text.split("\n") if _PYTHONS_OWN.match(part) else [text]
    return "\n".join(map(_escaped, lines))


def print_uncaught(_type: type[BaseException], error: BaseException, _traceback: TracebackType | None) -> None:
    """Write the `traceback_text` of the exception that ends a process to stderr. This is a `sys.excepthook`."""
    print(traceback_text(error), file=sys.stderr)


def _escaped(text: str) -> str:
    """Return a printable line that keeps its tabs, which are common in the output of scripts."""
    return "\t".join(map(printable, text.split("\t")))


class TextFormatter(logging.Formatter):
    """Formatter that writes each record as one line of text, followed by its traceback, if it has one."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as text."""
        record.message = _escaped(record.getMessage())
        record.asctime = self.formatTime(record)
        line = self.formatMessage(record)
        error = _exception(record)
        return line if error is None else f"{line}\n{traceback_text(error)}"


class JsonFormatter(logging.Formatter):
    """Formatter that writes each record as one line of JSON."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as JSON."""
        moment = datetime.datetime.fromtimestamp(record.created, datetime.UTC)
        line = {
            "time": moment.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "level": record.levelname,
            "logger": record.name,
            "message": _escaped(record.getMessage()),
        }
        for name in FIELDS:
            value = getattr(record, name, None)
            if value is not None:
                line[name] = value
        if (error := _exception(record)) is not None:
            line["exception"] = traceback_text(error)
        return json.dumps(line)


def _exception(record: logging.LogRecord) -> BaseException | None:
    _, error, _ = record.exc_info or (None, None, None)
    return error


class ClusterLogger(logging.LoggerAdapter[logging.Logger]):
    """A logger that adds the cluster, and optionally the group, to each line."""

    def __init__(self, logger: logging.Logger, name: str, **fields: str | int | None) -> None:
        """Prefix each message with `name`, which is CLUSTER or CLUSTER/GROUP. `fields` may set the other FIELDS."""
        super().__init__(logger)
        cluster, _, group = name.partition("/")
        self._name = name
        self._fields: Mapping[str, str | int | None] = {"cluster": cluster, "group": group or None, **fields}

    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        """Log a message with the name and the fields. The methods for each level call this one."""
        # The name of a rejected cluster may be any text, and a message with arguments is a format string.
        name = self._name.replace("%", "%%") if args else self._name
        kwargs |= {"extra": self._fields, "stacklevel": 2}  # the daemon's rate limit needs the caller's line number
        self.logger.log(level, f"{name}: {msg}", *args, **kwargs)

    def changes(self, lines: Sequence[str]) -> None:
        """Log a batch of similar changes. Of a large batch, only the first lines are logged, and the last one."""
        if len(lines) > CHANGES_MAX:
            head = lines[: CHANGES_MAX - 2]  # leaves room for the summary and the last line
            *omitted, last = lines[len(head) :]
            lines = [*head, f"and {len(omitted)} similar changes, and then", last]
        for line in lines:
            self.info("%s", line)
